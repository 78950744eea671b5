//! Test helpers for text encodings.

/// Returns `text` in the encodings that Notepad, PowerShell and other tools write, each with a label.
pub fn encodings(text: &str) -> Vec<(&'static str, Vec<u8>)> {
    let lines = text.replace('\n', "\r\n");
    let with_bom = format!("\u{feff}{lines}");
    let units = || with_bom.encode_utf16();
    vec![
        ("UTF-8", text.as_bytes().to_vec()),
        ("with CR", text.replace('\n', "\r").into_bytes()),
        ("with CRLF", lines.as_bytes().to_vec()),
        ("with a byte order mark", with_bom.as_bytes().to_vec()),
        ("UTF-16 LE", units().flat_map(u16::to_le_bytes).collect()),
        ("UTF-16 BE", units().flat_map(u16::to_be_bytes).collect()),
    ]
}
