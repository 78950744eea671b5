//! Phrases that several findings use.

use ullage_model::units::count;

/// "1 chunk has", "2 chunks have".
pub(super) fn chunks_have(number: u64) -> String {
    format!(
        "{} {}",
        count(number, "chunk"),
        if number == 1 { "has" } else { "have" }
    )
}

/// Formats a duration, rounded down.
pub(super) fn duration(seconds: u64) -> String {
    match seconds {
        0..60 => count(seconds, "second"),
        60..7200 => count(seconds / 60, "minute"),
        7200..172_800 => count(seconds / 3600, "hour"),
        _ => count(seconds / 86_400, "day"),
    }
}

/// Formats the time that `bytes` take at `rate` bytes per second. Returns `None` if the rate is zero.
pub(super) fn time_left(bytes: u64, rate: u64) -> Option<String> {
    Some(match bytes.checked_div(rate)? {
        0..60 => "less than a minute".to_owned(),
        seconds => format!("about {}", duration(seconds)),
    })
}

#[cfg(test)]
mod tests {
    use super::time_left;

    #[test]
    fn estimates_the_time_left_only_while_bytes_move() {
        assert_eq!(time_left(100, 0), None);
        assert_eq!(time_left(100, 10).as_deref(), Some("less than a minute"));
        assert_eq!(time_left(600, 10).as_deref(), Some("about 1 minute"));
        assert_eq!(time_left(1 << 20, 10).as_deref(), Some("about 29 hours"));
    }
}
