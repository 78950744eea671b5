//! Escapes untrusted text so that it cannot control the terminal. Letters, combining marks and joiners of all
//! scripts are left unchanged.
//!
//! The escape sequences are those of JSON, so a JSON document has the same meaning after [`lines`].

/// Escapes all control characters, so that `text` fits on one line.
#[must_use]
pub fn line(text: &str) -> String {
    escaped(text, &[])
}

/// Escapes all control characters except newlines and tabs.
#[must_use]
pub fn lines(text: &str) -> String {
    escaped(text, &['\n', '\t'])
}

fn escaped(text: &str, allowed: &[char]) -> String {
    let mut safe = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            _ if allowed.contains(&character) || !is_control(character) => safe.push(character),
            '\n' | '\r' | '\t' => safe.extend(character.escape_default()),
            _ => safe.push_str(&format!("\\u{:04x}", u32::from(character))),
        }
    }
    safe
}

/// Matches C0, DEL, C1, bidirectional controls, line separators and invisible characters. Each fits in a
/// four-digit `\u` escape.
fn is_control(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{ad}' | '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}'
        )
        || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}')
}
