//! Formats responses as CSV that spreadsheets interpret correctly.

use anyhow::Context as _;
use chrono::Month;
use csv::Writer;

/// A column's heading, and the function that returns its cell for an entry. User-supplied text must pass
/// through [`escape_text`].
pub(super) type Column<T> = (&'static str, fn(&T) -> String);

/// Returns the CSV text, with a heading line and one line per entry.
pub(super) fn format<T>(entries: &[T], columns: &[Column<T>]) -> anyhow::Result<String> {
    let mut writer = Writer::from_writer(Vec::new());
    writer.write_record(columns.iter().map(|(head, _)| head))?;
    for entry in entries {
        writer.write_record(columns.iter().map(|(_, cell)| cell(entry)))?;
    }
    let bytes = writer.into_inner().context("cannot write CSV")?;
    let text = String::from_utf8(bytes)?;
    // Without a byte order mark, spreadsheets decode UTF-8 with the system's legacy encoding. Other programs
    // do not need the mark, so it is omitted for pure ASCII.
    Ok(match text.is_ascii() {
        true => text,
        false => format!("\u{feff}{text}"),
    })
}

/// Returns the cell for an RFC 3339 timestamp. Any other text is unchanged.
pub(super) fn time(text: &str) -> String {
    spreadsheet_time(text).unwrap_or_else(|| text.to_owned())
}

/// Converts a timestamp to a format that spreadsheets recognize: `2026-12-20 14:00:05.250`, in UTC.
fn spreadsheet_time(text: &str) -> Option<String> {
    let (day, time) = text.strip_suffix('Z')?.split_once('T')?;
    let is_digits = |text: &str, separator: char| {
        let digit =
            |character: char| character.is_ascii_digit() || character == separator || character == '.';
        text.chars().all(digit)
    };
    let is_time = day.len() == 10 && is_digits(day, '-') && is_digits(time, ':');
    is_time.then(|| format!("{day} {time}"))
}

/// Characters that separate columns in some locales, or that separate rows in spreadsheets that ignore quotes
/// in the middle of a line.
const CELL_SEPARATORS: [char; 4] = [';', '\t', '\n', '\r'];

/// Inserts an apostrophe before each part of `text` that a spreadsheet would evaluate as a formula. A
/// spreadsheet that uses `;` or a tab as its separator splits the text there and drops its quotes.
fn escape_formulas(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for part in text.split_inclusive(CELL_SEPARATORS) {
        let word = part.trim_start_matches([' ', '"']);
        if !escaped.is_empty() && word.starts_with(['=', '+', '-', '@']) {
            escaped.push('\'');
        }
        escaped.push_str(part);
    }
    escaped
}

/// Prefixes `text` with an apostrophe if a spreadsheet would interpret it as a formula, a number, a date or a
/// boolean.
pub(super) fn escape_text(text: &str) -> String {
    let begins_formula = text.starts_with(['=', '+', '-', '@', '\t', '\r', '\'']);
    let number_like = |character: char| character.is_ascii_digit() || " .,:/-+eE%".contains(character);
    let is_number = text.starts_with(|first: char| first.is_ascii_digit()) && text.chars().all(number_like);
    let lowercase = text.to_ascii_lowercase();
    // Matches dates such as `mar-1` and `2-dec`.
    let word = lowercase.trim_matches(|character: char| !character.is_ascii_alphabetic());
    // Spreadsheets recognize the name of a month in full or abbreviated.
    let mut months = (1..=12_u8).filter_map(|number| Month::try_from(number).ok());
    let is_month = word.len() >= 3 && months.any(|month| month.name().to_lowercase().starts_with(word));
    let is_date = is_month && word.len() < lowercase.len();
    let is_boolean = matches!(lowercase.as_str(), "true" | "false");
    match begins_formula || is_number || is_date || is_boolean {
        true => format!("'{}", escape_formulas(text)),
        false => escape_formulas(text),
    }
}

#[cfg(test)]
mod tests {
    use super::{Column, escape_text, format, spreadsheet_time};

    #[test]
    fn escapes_names_that_spreadsheets_would_reinterpret() {
        for (name, cell) in [
            ("store-1", "store-1"),
            ("10.0.0.5-disk", "10.0.0.5-disk"),
            ("=1+1", "'=1+1"),
            ("@SUM(A1)", "'@SUM(A1)"),
            ("-3", "'-3"),
            ("007", "'007"),
            ("1-2", "'1-2"),
            ("1E5", "'1E5"),
            ("mar-1", "'mar-1"),
            ("2 Sept", "'2 Sept"),
            ("May", "May"),
            ("marble-1", "marble-1"),
            ("TRUE", "'TRUE"),
            ("Ann; Bob", "Ann; Bob"),
            ("x;=1+2;y", "x;'=1+2;y"),
            ("=1;\"=2\t @A1", "'=1;'\"=2\t' @A1"),
            (";\n-3", ";\n'-3"),
            ("", ""),
        ] {
            assert_eq!(escape_text(name), cell);
        }
    }

    #[test]
    fn converts_only_timestamps_to_spreadsheet_format() {
        assert_eq!(
            spreadsheet_time("2026-12-20T14:00:05.250Z").as_deref(),
            Some("2026-12-20 14:00:05.250")
        );
        for other in ["2026-12-20", "TZ", "STANDARD", "T1Z", ""] {
            assert_eq!(spreadsheet_time(other), None, "{other}");
        }
    }

    #[test]
    fn adds_byte_order_mark_for_non_ascii_text() -> anyhow::Result<()> {
        let columns: [Column<(&str, Option<u64>)>; 2] = [
            ("name", |(name, _)| escape_text(name)),
            ("bytes", |(_, bytes)| {
                bytes.map(|bytes| bytes.to_string()).unwrap_or_default()
            }),
        ];
        assert_eq!(format(&[("a", Some(7))], &columns)?, "name,bytes\na,7\n");
        assert_eq!(
            format(&[("Kühe", None)], &columns)?,
            "\u{feff}name,bytes\nKühe,\n"
        );
        Ok(())
    }
}
