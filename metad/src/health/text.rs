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

pub(super) fn estimate(seconds: u64) -> String {
    match seconds {
        0..60 => "less than a minute".to_owned(),
        _ => format!("about {}", duration(seconds)),
    }
}
