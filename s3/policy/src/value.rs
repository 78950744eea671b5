//! Parses the values that conditions compare: numbers, times, IP addresses, booleans and ARNs.

use chrono::NaiveDate;
use ipnet::IpNet;
use std::net::IpAddr;

/// Parses a decimal number, with or without an exponent.
pub(super) fn number(text: &str) -> Option<f64> {
    let valid = |byte: u8| byte.is_ascii_digit() || matches!(byte, b'+' | b'-' | b'.' | b'e' | b'E');
    let number: f64 = text.trim().parse().ok()?;
    (text.trim().bytes().all(valid) && number.is_finite()).then_some(number)
}

/// Parses `true` or `false`, ignoring case.
pub(super) fn boolean(text: &str) -> Option<bool> {
    match text {
        _ if text.eq_ignore_ascii_case("true") => Some(true),
        _ if text.eq_ignore_ascii_case("false") => Some(false),
        _ => None,
    }
}

/// Parses a time into milliseconds since 1970. Accepts seconds since 1970, or one of the W3C profiles of ISO
/// 8601 (`2013`, `2013-12`, `2013-12-31`, `2013-12-31T23:59Z`, `2013-12-31T23:59:59Z`, optionally with a
/// fraction or an offset).
pub(super) fn date(text: &str) -> Option<i64> {
    let text = text.trim();
    if text.len() > 4 && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse::<i64>().ok()?.checked_mul(1000);
    }
    // JSON encoders may write whole seconds as `1.7e9` or `1700000000.0`.
    if text.contains(['.', 'e', 'E'])
        && let Some(seconds) = number(text)
    {
        return date(&seconds.to_string().parse::<u64>().ok()?.to_string());
    }
    let (day, time) = match text.split_once(['T', 't']) {
        Some((day, time)) => (day, Some(time)),
        None => (text, None),
    };
    let mut fields = day.split('-');
    let year = digits(fields.next()?, 4)?;
    let month = fields.next().map_or(Some(1), |text| digits(text, 2))?;
    let day = fields.next().map_or(Some(1), |text| digits(text, 2))?;
    if fields.next().is_some() {
        return None;
    }
    let (clock, offset_minutes) = match time {
        None => ("00:00:00", 0),
        Some(time) => zone(time)?,
    };
    let (clock, fraction) = clock.split_once('.').unwrap_or((clock, ""));
    let mut fields = clock.split(':');
    let hour = digits(fields.next()?, 2)?;
    let minute = if time.is_some() {
        digits(fields.next()?, 2)?
    } else {
        0
    };
    let second = fields.next().map_or(Some(0), |text| digits(text, 2))?;
    if year < 1970 || second > 60 {
        return None;
    }
    let day = NaiveDate::from_ymd_opt(i32::try_from(year).ok()?, month, day)?;
    // A leap second counts as the second before it.
    let whole = day.and_hms_opt(hour, minute, second.min(59))?;
    if !fraction.bytes().all(|byte| byte.is_ascii_digit()) || fraction.len() > 9 {
        return None;
    }
    let ms: i64 = format!("{fraction:0<3}").get(..3)?.parse().ok()?;
    let seconds = whole.and_utc().timestamp();
    seconds
        .checked_sub(offset_minutes.checked_mul(60)?)?
        .checked_mul(1000)?
        .checked_add(ms)
}

/// Splits `23:59:59+01:00` into the time of day and the offset in minutes. A time without a zone is invalid.
fn zone(time: &str) -> Option<(&str, i64)> {
    if let Some(clock) = time.strip_suffix(['Z', 'z']) {
        return Some((clock, 0));
    }
    let at = time.rfind(['+', '-'])?;
    let (clock, offset) = time.split_at(at);
    let (hours, minutes) = offset[1..].split_once(':')?;
    let minutes = digits(hours, 2)? * 60 + digits(minutes, 2)?;
    let sign = if offset.starts_with('-') { -1 } else { 1 };
    Some((clock, sign * i64::from(minutes)))
}

fn digits(text: &str, count: usize) -> Option<u32> {
    (text.len() == count && text.bytes().all(|byte| byte.is_ascii_digit())).then(|| text.parse().ok())?
}

/// A CIDR block such as `192.0.2.0/24` or `2001:db8::/32`, or a single address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network(IpNet);

impl Network {
    /// Parses an address with an optional prefix length. Returns `None` if either is invalid.
    pub fn parse(text: &str) -> Option<Self> {
        // The library's parser rejects a prefix length such as `024`, which a stored policy may have.
        let Some((address, bits)) = text.split_once('/') else {
            return Some(Self(text.parse::<IpAddr>().ok()?.into()));
        };
        let is_number = bits.len() <= 3 && bits.bytes().all(|byte| byte.is_ascii_digit());
        let network = IpNet::new(address.parse().ok()?, bits.parse().ok()?).ok()?;
        is_number.then_some(Self(network))
    }

    /// Returns whether `address` is in this network. IPv4 and IPv6 never match each other.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address)
    }

    /// Returns whether the network is too large to count as a restriction (Amazon, "The meaning of public":
    /// broader than /8 for IPv4, or /32 for IPv6).
    pub(super) fn is_broad(&self) -> bool {
        match self.0 {
            IpNet::V4(network) => network.prefix_len() < 8,
            IpNet::V6(network) => network.prefix_len() < 32,
        }
    }
}

pub(super) fn address(text: &str) -> Option<IpAddr> {
    text.parse().ok()
}

/// Splits an ARN into its six components.
pub(super) fn arn_parts(text: &str) -> Option<[&str; 6]> {
    let mut parts = text.splitn(6, ':');
    let mut next = || parts.next();
    let parts = [next()?, next()?, next()?, next()?, next()?, next()?];
    (parts[0] == "arn").then_some(parts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn parses_all_time_formats() {
        let day = 1_388_448_000_000;
        for (text, expected) in [
            ("2013-12-31", Some(day)),
            ("2013-12", Some(day - 30 * 86_400_000)),
            ("2014", Some(day + 86_400_000)),
            ("2013-12-31T00:00Z", Some(day)),
            ("2013-12-31T01:02:03Z", Some(day + 3_723_000)),
            ("2013-12-31T01:02:03.5Z", Some(day + 3_723_500)),
            ("2013-12-31T01:00:00+01:00", Some(day)),
            ("2013-12-30T23:00:00-01:00", Some(day)),
            ("1388448000", Some(day)),
            ("2013-12-31T01:02:03", None),
            ("2013-12-30T23:59:60Z", Some(day - 1000)),
            ("2013-12-30T23:59:61Z", None),
            ("2013-12-30T24:00:00Z", None),
            ("1969-12-31", None),
            ("2013-13-31", None),
            ("2013-02-30", None),
            ("2013-12-31-01", None),
            ("yesterday", None),
            ("", None),
        ] {
            assert_eq!(date(text), expected, "{text}");
        }
    }

    #[test]
    fn networks_contain_their_addresses() {
        let check = |network: &str, address: &str, expected: bool| {
            let network = Network::parse(network).unwrap();
            assert_eq!(
                network.contains(address.parse().unwrap()),
                expected,
                "{network:?} {address}"
            );
        };
        check("192.0.2.0/24", "192.0.2.255", true);
        check("192.0.2.0/24", "192.0.3.0", false);
        check("192.0.2.9/024", "192.0.2.1", true);
        check("192.0.2.9", "192.0.2.9", true);
        check("192.0.2.9", "192.0.2.8", false);
        check("0.0.0.0/0", "8.8.8.8", true);
        check("0.0.0.0/0", "::1", false);
        check("2001:db8::/32", "2001:db8:1::1", true);
        check("::/0", "2001:db8:1::1", true);
        check("2001:db8::/32", "2001:db9::1", false);
        for bad in [
            "192.0.2.0/33",
            "192.0.2/24",
            "x",
            "",
            "1.2.3.4/",
            "1.2.3.4/+8",
            "::/129",
        ] {
            assert_eq!(Network::parse(bad), None, "{bad}");
        }
    }

    proptest! {
        #[test]
        fn parsing_never_panics(text in "[-0-9TZ:.+/a-f]{0,40}|.{0,40}") {
            let _ = (number(&text), boolean(&text), date(&text), Network::parse(&text), arn_parts(&text));
        }
    }
}
