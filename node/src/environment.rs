//! Reads environment variables.

use ullage_model::text;

/// Returns the trimmed value of an environment variable, or `None` if it is unset or empty.
pub fn variable(name: &str) -> Option<String> {
    let value = std::env::var(name).ok()?;
    // Environment files saved on Windows leave a trailing carriage return.
    Some(text::trimmed(&value).to_owned()).filter(|value| !value.is_empty())
}
