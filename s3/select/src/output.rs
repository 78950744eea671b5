//! Writes the result as CSV or JSON. The record size limit is checked after each field.

use super::limits::{BUFFER_BYTES, RECORD_BYTES_MAX};
use super::options::{CsvDialect, Output};
use super::value::{Value, json_string, too_large};
use super::{Host, Result};

/// Writes records field by field, and sends them in batches.
pub(super) struct Writer<'a> {
    output: &'a Output,
    host: &'a dyn Host,
    record: String,
    has_field: bool,
    batch: Vec<u8>,
}

impl<'a> Writer<'a> {
    pub(super) fn new(output: &'a Output, host: &'a dyn Host) -> Self {
        Self {
            output,
            host,
            record: String::new(),
            has_field: false,
            batch: Vec::new(),
        }
    }

    pub(super) fn field(&mut self, name: &str, value: &Value) -> Result<()> {
        match self.output {
            Output::Json { .. } if matches!(value, Value::Missing) => return Ok(()),
            Output::Json { .. } => {
                self.record.push(if self.has_field { ',' } else { '{' });
                json_string(name, &mut self.record);
                self.record.push(':');
                value.write_json(&mut self.record)?;
            }
            Output::Csv {
                dialect,
                always_quote,
            } => {
                if self.has_field {
                    self.record.push_str(&dialect.field_delimiter);
                }
                let text = value.to_text()?;
                match dialect.quote {
                    Some(quote) if *always_quote || needs_quotes(&text, quote, dialect) => {
                        self.quoted(&text, quote, dialect);
                    }
                    _ => self.record.push_str(&text),
                }
            }
        }
        self.has_field = true;
        if self.record.len() > RECORD_BYTES_MAX {
            Err(too_large())
        } else {
            Ok(())
        }
    }

    fn quoted(&mut self, text: &str, quote: char, dialect: &CsvDialect) {
        let escape = dialect.escape.unwrap_or(quote);
        self.record.push(quote);
        for character in text.chars() {
            if character == quote || character == escape {
                self.record.push(escape);
            }
            self.record.push(character);
        }
        self.record.push(quote);
    }

    pub(super) fn end_record(&mut self) -> Result<()> {
        let delimiter = match self.output {
            Output::Csv { dialect, .. } => &dialect.record_delimiter,
            Output::Json { record_delimiter } => {
                self.record.push_str(if self.has_field { "}" } else { "{}" });
                record_delimiter
            }
        };
        self.batch.extend_from_slice(self.record.as_bytes());
        self.batch.extend_from_slice(delimiter.as_bytes());
        self.record.clear();
        self.has_field = false;
        if self.batch.len() >= BUFFER_BYTES {
            self.flush()
        } else {
            Ok(())
        }
    }

    pub(super) fn flush(&mut self) -> Result<()> {
        if self.batch.is_empty() {
            return Ok(());
        }
        self.host.send(std::mem::take(&mut self.batch))
    }
}

/// A single character of a multi-character delimiter requires quoting, because it could form a complete
/// delimiter with the text after the field.
fn needs_quotes(text: &str, quote: char, dialect: &CsvDialect) -> bool {
    let mut special = dialect
        .field_delimiter
        .chars()
        .chain(dialect.record_delimiter.chars());
    text.contains([quote, '\n', '\r']) || special.any(|character| text.contains(character))
}
