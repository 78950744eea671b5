//! Quotes names and paths in the commands that messages suggest, which operators paste into a shell.
//!
//! Quoting does not stop a word from being read as a flag. Vendors choose their own names, so commands refer
//! to them with [`crate::fat::names::argument`] instead.

/// Returns `text` as one word of a POSIX shell.
#[must_use]
pub fn word(text: &str) -> String {
    let is_plain = |character: char| character.is_alphanumeric() || "/._-:".contains(character);
    match !text.is_empty() && text.chars().all(is_plain) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}
