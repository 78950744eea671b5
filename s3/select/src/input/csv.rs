//! The CSV reader. Delimiters and quotes can be any characters, including multi-byte ones.

use super::{Consumer, Record, Scan, Text, read_line};
use crate::limits::{RECORD_BYTES_MAX, RECORD_VALUES_MAX};
use crate::names::NameIndex;
use crate::options::{CsvDialect, CsvInput, Header};
use crate::sql::tree::Name;
use crate::value::{Field, Value, too_large};
use crate::{Code, Error, Result};
use std::io::BufRead as _;
use std::rc::Rc;

/// The number of headers listed in the error for an unknown column.
const HEADERS_SHOWN: usize = 10;

pub(super) fn scan(scan: &Scan<'_>, options: &CsvInput, consumer: &mut Consumer<'_>) -> Result<()> {
    // The header and the line ending are detected at the start of the object, regardless of the scan range.
    let (mut text, offset) = scan.text(0..scan.host.object_bytes())?;
    let delimiter = line_end(&options.dialect.record_delimiter, text.fill_buf()?);
    let mut reader = Reader {
        options,
        text,
        delimiter,
        line: Vec::new(),
        offset,
        lines: 0,
        has_several_headers: false,
    };
    let mut row = Row::default();
    if options.header != Header::None && !reader.read(&mut row)? {
        return Ok(());
    }
    reader.has_several_headers = row.ends.len() > 1;
    if options.header == Header::Use {
        row.names = row.texts().map(Rc::from).collect();
    }
    let index = NameIndex::new(row.names.iter().map(|name| &**name));
    for name in &scan.statement.columns {
        scan.host.advance(0)?;
        row.columns.push(column(name, &row.names, &index)?);
    }
    if scan.range() != (0..scan.host.object_bytes()) {
        let range = scan.range_of_lines(delimiter.as_bytes())?;
        reader.offset = range.start.max(reader.offset).min(range.end);
        (reader.text, _) = scan.text(reader.offset..range.end)?;
    }
    while reader.read(&mut row)? {
        let unnamed = row.names.len()..row.ends.len();
        row.names
            .extend(unnamed.map(|index| Rc::from(format!("_{}", index + 1))));
        if consumer(Record::Csv(&row))?.is_break() {
            break;
        }
    }
    Ok(())
}

/// Returns the requested record delimiter. If that is a line ending and the object's first lines use a
/// different one, returns the detected line ending instead.
fn line_end<'a>(requested: &'a str, beginning: &[u8]) -> &'a str {
    // The last byte may be the first half of CRLF.
    let has_return = beginning
        .split_last()
        .is_some_and(|(_, before)| before.contains(&b'\r'));
    match (requested, beginning.contains(&b'\n'), has_return) {
        ("\n" | "\r\n", false, true) => "\r",
        ("\r\n", true, false) => "\n",
        _ => requested,
    }
}

/// Resolves a column name to a 0-based field index.
fn column(name: &Name, headers: &[Rc<str>], index: &NameIndex) -> Result<usize> {
    let candidates = || index.candidates(&name.text).map(|at| (at, &*headers[at]));
    if let Some(index) = name.find(candidates())? {
        return Ok(index);
    }
    if let Some(position) = name.position() {
        return position
            .checked_sub(1)
            .ok_or_else(|| Code::InvalidColumnIndex.error("Column positions start at _1."));
    }
    if let Some((index, _)) = candidates().find(|(_, header)| name.matches(header.trim())) {
        return Ok(index);
    }
    let listed_headers: Vec<String> = headers
        .iter()
        .take(HEADERS_SHOWN)
        .map(|header| format!("\"{header:.64}\""))
        .collect();
    let advice = if listed_headers.is_empty() {
        "Set FileHeaderInfo to USE, or refer to columns as _1, _2 and so on".to_owned()
    } else {
        format!(
            "With this FieldDelimiter, the first headers are {}",
            listed_headers.join(", ")
        )
    };
    let quotes = if name.is_quoted {
        " Double quotes denote a column name; use single quotes for string literals."
    } else {
        ""
    };
    Err(Code::MissingHeaders.error(format!(
        "The object has no column \"{:.64}\".{quotes} {advice}.",
        name.text
    )))
}

/// The most recently read record.
#[derive(Default)]
pub(crate) struct Row {
    /// The unquoted fields, concatenated.
    text: String,
    /// The end offset of each field in `text`.
    ends: Vec<usize>,
    /// The field names. There are at least as many names as fields.
    names: Vec<Rc<str>>,
    /// The field index for each of the statement's columns.
    columns: Vec<usize>,
}

impl Row {
    /// Returns the field for one of the statement's columns, or `None` if the record is too short.
    pub(crate) fn column(&self, column: usize) -> Option<&str> {
        self.field(self.columns[column])
    }

    pub(crate) fn fields(&self) -> Rc<[Field]> {
        self.names
            .iter()
            .cloned()
            .zip(self.texts().map(|text| Value::Text(text.into())))
            .collect()
    }

    fn clear(&mut self) {
        self.text.clear();
        self.ends.clear();
    }

    fn texts(&self) -> impl Iterator<Item = &str> {
        (0..self.ends.len()).map(|index| self.field(index).unwrap_or_default())
    }

    fn field(&self, index: usize) -> Option<&str> {
        let end = *self.ends.get(index)?;
        Some(&self.text[index.checked_sub(1).map_or(0, |before| self.ends[before])..end])
    }

    /// Appends the fields of a line, which may start inside a quoted field. Returns whether the line ends
    /// inside one.
    fn split(&mut self, mut line: &str, mut is_quoted: bool, dialect: &CsvDialect) -> bool {
        let delimiter = dialect.field_delimiter.as_str();
        let single = delimiter.parse::<char>().ok();
        while self.ends.len() <= RECORD_VALUES_MAX {
            if let Some(quote) = dialect.quote
                && let Some(inside) = if is_quoted {
                    Some(line)
                } else {
                    line.strip_prefix(quote)
                }
            {
                let Some(rest) = self.unquote(inside, quote, dialect.escape) else {
                    return true;
                };
                (line, is_quoted) = (rest, false);
            }
            let parts = single.map_or_else(|| line.split_once(delimiter), |single| line.split_once(single));
            self.text.push_str(parts.map_or(line, |(field, _)| field));
            self.ends.push(self.text.len());
            match parts {
                Some((_, rest)) => line = rest,
                None => break,
            }
        }
        false
    }

    /// Appends the text up to the closing quote. Returns the text after it, or `None` if there is no closing
    /// quote.
    fn unquote<'l>(&mut self, inside: &'l str, quote: char, escape: Option<char>) -> Option<&'l str> {
        let mut characters = inside.chars();
        loop {
            let character = characters.next()?;
            if character == quote && !characters.as_str().starts_with(quote) {
                return Some(characters.as_str());
            }
            let escapes = character == quote || Some(character) == escape;
            self.text
                .push(if escapes { characters.next()? } else { character });
        }
    }
}

struct Reader<'a> {
    options: &'a CsvInput,
    text: Text<'a>,
    delimiter: &'a str,
    line: Vec<u8>,
    /// The offset of the next line, in decompressed bytes.
    offset: u64,
    /// The number of lines read so far.
    lines: u64,
    has_several_headers: bool,
}

impl Reader<'_> {
    /// Reads the next record into `row`, skipping empty lines and comments. Returns false at the end of the
    /// input.
    fn read(&mut self, row: &mut Row) -> Result<bool> {
        row.clear();
        let mut is_quoted = false;
        loop {
            read_line(&mut self.text, self.delimiter.as_bytes(), &mut self.line)?;
            if self.line.is_empty() {
                let open = "has a quoted field that is still open at the end of the object. Check QuoteCharacter and QuoteEscapeCharacter";
                return if is_quoted {
                    Err(self.line_error(Code::CSVParsingError, open))
                } else {
                    Ok(false)
                };
            }
            self.offset += self.line.len() as u64;
            self.lines += 1;
            let whole = std::str::from_utf8(&self.line).map_err(|_| {
                self.line_error(
                    Code::InvalidTextEncoding,
                    "is not valid UTF-8. Save the object as UTF-8",
                )
            })?;
            let mut line = whole.strip_suffix(self.delimiter).unwrap_or(whole);
            if self.delimiter == "\n" {
                line = line.trim_end_matches('\r');
            }
            if !is_quoted
                && (line.is_empty() || self.options.comment.is_some_and(|mark| line.starts_with(mark)))
            {
                continue;
            }
            is_quoted = row.split(line, is_quoted, &self.options.dialect);
            if row.text.len() > RECORD_BYTES_MAX || row.ends.len() > RECORD_VALUES_MAX {
                return Err(too_large());
            }
            // A line with only white space can be skipped safely only if there are multiple headers.
            if self.has_several_headers && row.ends.len() == 1 && !is_quoted && line.trim_ascii().is_empty() {
                row.clear();
                continue;
            }
            if !is_quoted {
                return Ok(true);
            }
            if !self.options.quoted_record_delimiter && whole.ends_with(self.delimiter) {
                let what = "ends inside a quoted field. If fields span multiple lines, set AllowQuotedRecordDelimiter to TRUE";
                return Err(self.line_error(Code::CSVEscapingRecordDelimiter, what));
            }
            row.text.push_str(&whole[line.len()..]);
        }
    }

    fn line_error(&self, code: Code, what: &str) -> Error {
        code.error(format!(
            "Line {} of the scanned input, before byte {}, {what}.",
            self.lines, self.offset
        ))
    }
}
