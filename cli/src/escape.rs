//! Keeps what others wrote from steering the terminal. Letters, marks and joiners of every script pass.
//!
//! Escapes are those of JSON, so a JSON document means the same after [`lines`].

/// `text` on one line, with control characters written out.
pub fn line(text: &str) -> String {
    escaped(text, &[])
}

/// `text` with its line ends and tabs, and other control characters written out.
pub fn lines(text: &str) -> String {
    escaped(text, &['\n', '\t'])
}

fn escaped(text: &str, kept: &[char]) -> String {
    let mut safe = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            _ if kept.contains(&character) || !is_control(character) => safe.push(character),
            '\n' | '\r' | '\t' => safe.extend(character.escape_default()),
            _ => safe.push_str(&format!("\\u{:04x}", u32::from(character))),
        }
    }
    safe
}

/// C0, DEL and C1, and what turns the direction of writing, ends a line or cannot be seen. All have four hexadecimal digits.
fn is_control(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{ad}' | '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}'
        )
        || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}')
}

/// `word` as a shell must be given it, for commands that are printed to be pasted.
pub fn for_shell(word: &str) -> String {
    let is_plain = |character: char| character.is_alphanumeric() || "/._-:".contains(character);
    match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}
