//! Parses and formats a vendor's traffic limits and its `--lost-after` timeout.

use ullage_admin_api::vendors::Vendor;
use ullage_model::units::{format_bytes, format_rate, parse_duration};

/// Parses the value of `--lost-after` into milliseconds; 0 selects the cluster's timeout. Other numbers need
/// a unit.
pub(super) fn parse_lost_after(text: &str) -> Result<u64, String> {
    if matches!(text.trim(), "default" | "0") {
        return Ok(0);
    }
    Ok(u64::try_from(parse_duration(text)?.as_millis()).unwrap_or(u64::MAX))
}

/// Returns the `LIMITS` column for an entry of `/v1/vendors`, or `None` if the vendor has no limits.
pub(super) fn in_table(vendor: &Vendor) -> Option<String> {
    let mut parts = Vec::new();
    if let Some(traffic) = &vendor.traffic {
        parts.extend(
            traffic
                .upload_rate
                .map(|rate| format!("up {}", format_rate(rate))),
        );
        parts.extend(
            traffic
                .download_rate
                .map(|rate| format!("down {}", format_rate(rate))),
        );
        if let Some(limit) = traffic.monthly_limit {
            let used = format_bytes(traffic.sent_bytes.saturating_add(traffic.received_bytes));
            parts.push(format!("{used} of {} this month", format_bytes(limit)));
        }
    }
    parts.extend(
        vendor
            .lost_after_ms
            .map(|ms| format!("lost after {}", format_duration(ms / 1000))),
    );
    (!parts.is_empty()).then(|| parts.join(", "))
}

/// Formats a duration in the largest unit that gives a whole number.
fn format_duration(seconds: u64) -> String {
    let mut units = [(86_400, "d"), (3600, "h"), (60, "min")].into_iter();
    let (length, unit) = units
        .find(|(length, _)| seconds.is_multiple_of(*length))
        .unwrap_or((1, "s"));
    format!("{}{unit}", seconds / length)
}

#[cfg(test)]
mod tests {
    use super::parse_lost_after;
    use crate::admin::client::decoded;
    use serde_json::{Value, json};
    use ullage_admin_api::vendors::ListVendors;

    fn in_table(vendor: &Value) -> Option<String> {
        super::in_table(&decoded::<ListVendors>(json!([vendor])).typed[0])
    }

    #[test]
    fn lost_after_needs_a_unit() {
        assert_eq!(parse_lost_after("14h"), Ok(50_400_000));
        assert_eq!(parse_lost_after("default"), Ok(0));
        assert!(parse_lost_after("14").is_err());
    }

    #[test]
    fn shows_only_the_limits_that_are_set() {
        assert_eq!(in_table(&json!({ "traffic": { "sent_bytes": 5 } })), None);
        let traffic =
            json!({ "upload_rate": 625_000, "monthly_limit": 100_u64 << 30, "sent_bytes": 20_u64 << 30 });
        assert_eq!(
            in_table(&json!({ "traffic": traffic, "lost_after_ms": 50_400_000 })).as_deref(),
            Some("up 5 Mbit/s, 20 GiB of 100 GiB this month, lost after 14h")
        );
    }
}
