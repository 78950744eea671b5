//! Parsing of network addresses in settings. Operators write HOST:PORT, often with a URL scheme in front.
//! These functions check and strip the scheme, so that the code that resolves or binds an address always gets
//! HOST:PORT.

use core::net::Ipv6Addr;
use serde::de::Error;
use serde::{Deserialize, Deserializer};

/// Returns the HOST:PORT of an address at which services communicate over TLS.
///
/// # Errors
/// Fails if the address has a scheme other than `https`.
pub fn parse_tls(address: &str) -> Result<&str, String> {
    match split_scheme(address) {
        ("" | "https", address) => Ok(address),
        ("http", _) => Err(format!(
            "{address} specifies plain HTTP, but services connect to each other only over TLS. Remove http://"
        )),
        _ => Err(unknown_scheme_error(address)),
    }
}

/// Returns the HOST:PORT of an address that serves plain HTTP.
///
/// # Errors
/// Fails if the address has a scheme other than `http`.
pub fn parse_plain(address: &str) -> Result<&str, String> {
    match split_scheme(address) {
        ("" | "http", address) => Ok(address),
        ("https", _) => Err(format!(
            "{address} specifies TLS, but this endpoint serves only plain HTTP. Remove https://, and put \
             a TLS proxy in front of it"
        )),
        _ => Err(unknown_scheme_error(address)),
    }
}

/// Returns the host part of the base domain for virtual-hosted-style bucket names. Both `http` and `https`
/// are accepted, because a proxy may terminate TLS. A leading `*.`, as written in certificates and DNS
/// records, is removed.
///
/// # Errors
/// Fails if the domain has any other scheme, or if no host name can be below it.
pub fn domain(domain: &str) -> Result<&str, String> {
    let ("" | "http" | "https", host) = split_scheme(domain) else {
        return Err(unknown_scheme_error(domain));
    };
    let host = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    let host = host.strip_prefix("*.").unwrap_or(host).trim_matches('.');
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    if !host.split('.').all(is_label) || host.parse::<core::net::Ipv4Addr>().is_ok() {
        return Err(format!(
            "{domain:?} is not a domain name. Use ASCII names such as s3.example.com, separated by commas"
        ));
    }
    Ok(host)
}

/// Splits an address into its lower-case scheme (empty if there is none) and the rest. Schemes other than
/// `http` and `https` are returned as `?`.
fn split_scheme(address: &str) -> (&'static str, &str) {
    let address = address.trim();
    let Some((scheme, rest)) = address.split_once("://") else {
        return ("", address);
    };
    let known = ["http", "https"].into_iter();
    let scheme = known.into_iter().find(|known| scheme.eq_ignore_ascii_case(known));
    (scheme.unwrap_or("?"), rest.strip_suffix('/').unwrap_or(rest))
}

fn unknown_scheme_error(address: &str) -> String {
    format!("{address} has an unsupported scheme. Use HOST:PORT")
}

/// Returns whether two HOST:PORT strings are the same address, ignoring case, a trailing dot in the host
/// name, and differences in IP address notation. Does no DNS lookup.
#[must_use]
pub fn is_same(one: &str, other: &str) -> bool {
    let ip = |address: &str| address.parse::<core::net::SocketAddr>().ok();
    if let (Some(one), Some(other)) = (ip(one), ip(other)) {
        return one == other;
    }
    let parts = |address: &str| {
        let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
        (
            host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase(),
            port.parse::<u16>().ok(),
        )
    };
    one == other || (parts(one) == parts(other) && parts(one).1.is_some())
}

/// A settings field that holds one address, an optional address, or a list of addresses.
pub trait Addresses: Sized {
    /// Applies `parse` to each address, and stops at the first error.
    fn try_map(self, parse: fn(&str) -> Result<&str, String>) -> Result<Self, String>;
}

impl Addresses for String {
    fn try_map(self, parse: fn(&str) -> Result<&str, String>) -> Result<Self, String> {
        parse(&self).map(str::to_owned)
    }
}

impl Addresses for Option<String> {
    fn try_map(self, parse: fn(&str) -> Result<&str, String>) -> Result<Self, String> {
        self.map(|address| address.try_map(parse)).transpose()
    }
}

impl Addresses for Vec<String> {
    fn try_map(self, parse: fn(&str) -> Result<&str, String>) -> Result<Self, String> {
        self.into_iter().map(|address| address.try_map(parse)).collect()
    }
}

/// Applies [`parse_tls`], for use with `deserialize_with`.
pub fn deserialize_secured<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Addresses + Deserialize<'de>,
{
    T::deserialize(deserializer)?
        .try_map(parse_tls)
        .map_err(D::Error::custom)
}

/// Applies [`parse_plain`], for use with `deserialize_with`.
pub fn deserialize_plain<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Addresses + Deserialize<'de>,
{
    T::deserialize(deserializer)?
        .try_map(parse_plain)
        .map_err(D::Error::custom)
}

/// Expands `:PORT`, which means all of the machine's addresses, to `[::]:PORT`.
#[must_use]
pub fn with_wildcard_host(address: String) -> String {
    match address.strip_prefix(':').map(str::parse::<u16>) {
        Some(Ok(port)) => format!("[::]:{port}"),
        _ => address,
    }
}

/// Adds the brackets that an IPv6 host needs, so that an operator can join a machine's address and a port
/// without knowing the address family.
#[must_use]
pub fn with_ipv6_brackets(address: String) -> String {
    match address.rsplit_once(':') {
        Some((host, port)) if host.parse::<Ipv6Addr>().is_ok() => format!("[{host}]:{port}"),
        _ => address,
    }
}

/// Deserializes an advertised address with [`parse_tls`] and [`with_ipv6_brackets`].
pub fn deserialize_secured_reached<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    deserialize_secured(deserializer).map(with_ipv6_brackets)
}

/// Deserializes a TLS listen address with [`parse_tls`] and [`with_wildcard_host`].
pub fn deserialize_secured_listener<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    deserialize_secured(deserializer).map(with_wildcard_host)
}

/// Deserializes a plain HTTP listen address with [`parse_plain`] and [`with_wildcard_host`].
pub fn deserialize_plain_listener<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    deserialize_plain(deserializer).map(with_wildcard_host)
}

#[cfg(test)]
mod tests {
    use super::{
        deserialize_plain, deserialize_plain_listener, deserialize_secured, deserialize_secured_listener,
        domain, is_same, parse_plain, parse_tls, with_ipv6_brackets,
    };
    use serde::de::IntoDeserializer;
    use serde::de::value::{Error, SeqDeserializer};

    #[test]
    fn accepts_matching_scheme() {
        for address in [
            "metad-1:9310",
            " metad-1:9310 ",
            "https://metad-1:9310",
            "HTTPS://metad-1:9310/",
        ] {
            assert_eq!(parse_tls(address), Ok("metad-1:9310"), "{address}");
        }
        for address in ["[::1]:9311", "http://[::1]:9311", "Http://[::1]:9311/"] {
            assert_eq!(parse_plain(address), Ok("[::1]:9311"), "{address}");
        }
        assert_eq!(parse_tls(""), Ok(""));
    }

    #[test]
    fn rejects_conflicting_scheme_with_reason() {
        let refused = parse_tls("http://metad-1:9310").expect_err("plain HTTP");
        assert!(
            refused.contains("TLS") && refused.contains("http://metad-1:9310"),
            "{refused}"
        );
        let refused = parse_plain("https://127.0.0.1:9001").expect_err("TLS");
        assert!(
            refused.contains("plain HTTP") && refused.contains("proxy"),
            "{refused}"
        );
        for read in [parse_tls, parse_plain, domain] {
            assert!(read("ftp://metad-1:9310").is_err());
        }
    }

    #[test]
    fn bare_port_listens_on_all_addresses() {
        for (written, address) in [
            (":9310", "[::]:9310"),
            ("0.0.0.0:9310", "0.0.0.0:9310"),
            ("[::1]:9310", "[::1]:9310"),
            (":port", ":port"),
        ] {
            let read: Result<String, Error> = deserialize_secured_listener(written.into_deserializer());
            assert_eq!(read.as_deref(), Ok(address));
        }
        let read: Result<String, Error> = deserialize_plain_listener("http://:9311".into_deserializer());
        assert_eq!(read.as_deref(), Ok("[::]:9311"));
        let refused: Result<String, Error> = deserialize_plain_listener("https://:9311".into_deserializer());
        assert!(refused.is_err());
    }

    #[test]
    fn equivalent_spellings_of_address_compare_equal() {
        for (one, other) in [
            ("metad-1:9310", "Metad-1:9310"),
            ("metad-1.example.com.:9310", "metad-1.example.com:9310"),
            ("[::1]:9310", "[0:0:0:0:0:0:0:1]:9310"),
            ("10.0.0.1:9310", "10.0.0.1:9310"),
        ] {
            assert!(is_same(one, other) && is_same(other, one), "{one} {other}");
        }
        for (one, other) in [
            ("metad-1:9310", "metad-1:9311"),
            ("metad-1:9310", "metad-10:9310"),
            ("10.0.0.1:9310", "10.0.0.10:9310"),
            ("metad-1:port", "METAD-1:port"),
        ] {
            assert!(!is_same(one, other), "{one} {other}");
        }
    }

    #[test]
    fn adds_brackets_to_ipv6_address_with_port() {
        for (written, address) in [
            ("fd00:10::5:9320", "[fd00:10::5]:9320"),
            ("::1:9320", "[::1]:9320"),
            ("[fd00::5]:9320", "[fd00::5]:9320"),
            ("10.0.0.5:9320", "10.0.0.5:9320"),
            ("vendor-1:9320", "vendor-1:9320"),
            ("", ""),
        ] {
            assert_eq!(with_ipv6_brackets(written.to_owned()), address);
        }
    }

    #[test]
    fn domain_is_reduced_to_host_name() {
        for text in [
            "s3.example.com",
            "https://s3.example.com/",
            "http://s3.example.com:9000",
            "s3.example.com:9000",
            "*.s3.example.com",
        ] {
            assert_eq!(domain(text), Ok("s3.example.com"), "{text}");
        }
        for text in [
            "a.test b.test",
            "a.test;b.test",
            "a.test/s3",
            "a..test",
            "*",
            "10.0.0.1",
            "[::1]",
            "bücher.test",
        ] {
            assert!(domain(text).is_err(), "{text}");
        }
    }

    #[test]
    fn deserializes_single_address_and_list() {
        let one: Result<String, Error> = deserialize_plain("http://a:1".into_deserializer());
        assert_eq!(one.as_deref(), Ok("a:1"));
        let many = SeqDeserializer::<_, Error>::new(["https://a:1", " b:2"].into_iter());
        let many: Result<Vec<String>, Error> = deserialize_secured(many);
        assert_eq!(many, Ok(vec!["a:1".to_owned(), "b:2".to_owned()]));
        let refused: Result<String, Error> = deserialize_secured("http://a:1".into_deserializer());
        assert!(refused.is_err());
    }
}
