//! The parameters of an S3 Select query.

/// An S3 Select query.
#[derive(Clone, Debug)]
pub struct Request {
    /// The SQL statement.
    pub expression: String,
    pub format: Format,
    /// The compression of the whole object. Always `None` for Parquet.
    pub compression: Option<Compression>,
    /// Scan only the records that start in this range. Not supported with compression, with quoted record
    /// delimiters, or for JSON other than JSON Lines.
    pub range: Option<ScanRange>,
    pub output: Output,
}

#[derive(Clone, Debug)]
pub enum Format {
    Csv(CsvInput),
    /// One JSON value per line.
    JsonLines,
    /// JSON values that may span multiple lines.
    JsonDocument,
    Parquet,
}

/// The compression of a whole object. Concatenated streams are supported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// RFC 1952.
    Gzip,
    Bzip2,
}

/// A range of 0-based byte offsets in an object.
#[derive(Clone, Copy, Debug)]
pub enum ScanRange {
    /// The first and last byte, inclusive.
    Between(u64, u64),
    /// This many bytes at the end of the object.
    Last(u64),
}

/// The delimiter and quote characters of a CSV format.
#[derive(Clone, Debug)]
pub struct CsvDialect {
    /// Must not be empty.
    pub field_delimiter: String,
    /// Must not be empty.
    pub record_delimiter: String,
    pub quote: Option<char>,
    /// Inside quotes, makes the next character literal. Without an escape character, quotes are doubled.
    pub escape: Option<char>,
}

/// The options for reading CSV.
#[derive(Clone, Debug)]
pub struct CsvInput {
    pub dialect: CsvDialect,
    pub header: Header,
    /// Lines that start with this character are skipped.
    pub comment: Option<char>,
    /// Whether quoted fields may contain the record delimiter.
    pub quoted_record_delimiter: bool,
}

/// How the first CSV record is treated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Header {
    /// It is ordinary data.
    None,
    /// It is skipped.
    Ignore,
    /// It contains the column names.
    Use,
}

/// The output format.
#[derive(Clone, Debug)]
pub enum Output {
    Csv {
        dialect: CsvDialect,
        /// Whether to quote all fields rather than only those that need it.
        always_quote: bool,
    },
    /// One JSON object per record.
    Json {
        /// Written after each record.
        record_delimiter: String,
    },
}
