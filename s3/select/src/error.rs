//! The errors of an S3 Select query.

use std::io;

macro_rules! codes {
    ($($name:ident $meaning:literal;)*) => {
        /// A code from Amazon S3's "List of SELECT Object Content Error Codes".
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Code {
            $(#[doc = $meaning] $name,)*
        }

        impl Code {
            /// Returns the code as it appears in the response.
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }
        }
    };
}

codes! {
    AmbiguousFieldName "An unquoted name matches more than one field.";
    CastFailed "A value cannot be converted to the required type.";
    CSVEscapingRecordDelimiter "A quoted field contains a record delimiter, which the request does not allow.";
    CSVParsingError "The object is not valid CSV.";
    EvaluatorInvalidArguments "An operator or function received invalid arguments.";
    EvaluatorInvalidTimestampFormatPattern "The `TO_STRING` pattern is invalid.";
    EvaluatorLikePatternInvalidEscapeSequence "The escape character precedes a character that cannot be escaped.";
    EvaluatorNegativeLimit "`LIMIT` is negative.";
    ExpressionTooLong "The statement is too long, or exceeds the work limit for a record.";
    IncorrectSqlFunctionArgumentType "An argument has the wrong type.";
    IntegerOverflow "A number is out of its type's range.";
    InternalError "The host failed or aborted the query. The host holds the cause.";
    InvalidColumnIndex "A column number is invalid.";
    InvalidCompressionFormat "The compression type is unknown or does not match the object.";
    InvalidDataSource "`FROM` specifies something other than `S3Object`.";
    InvalidExpressionType "The expression type is not SQL.";
    InvalidFileHeaderInfo "The `FileHeaderInfo` value is unknown.";
    InvalidJsonType "The JSON type is unknown.";
    InvalidKeyPath "A path is invalid.";
    InvalidQuoteFields "The `QuoteFields` value is unknown.";
    InvalidRequestParameter "An option has an invalid value.";
    InvalidTextEncoding "The object is not UTF-8.";
    JSONParsingError "The object is not valid JSON.";
    LexerInvalidChar "The statement contains a character that is not valid in SQL.";
    LexerInvalidLiteral "A string, number or timestamp literal is invalid.";
    LikeInvalidInputs "An operand of `LIKE` is not text.";
    MissingHeaders "A column name is not among the CSV object's headers.";
    MissingRequiredParameter "The request is missing a required element.";
    ObjectSerializationConflict "The request specifies more than one format.";
    OverMaxParquetBlockSize "A Parquet footer or its pages need too much memory.";
    OverMaxRecordSize "A record is too large.";
    ParquetParsingError "The object is not valid Parquet.";
    ParquetUnsupportedCompressionCodec "Pages use a codec other than Snappy, GZIP or Zstandard.";
    ParseAsteriskIsNotAloneInSelectList "`*` is combined with other columns.";
    ParseEmptySelect "The select list is empty.";
    ParseExpectedDatePart "A date part is missing.";
    ParseExpectedExpression "An expression is missing.";
    ParseExpectedTypeName "A type name is missing.";
    ParseSelectMissingFrom "`FROM` is missing.";
    ParseUnexpectedToken "The statement contains an unexpected token.";
    TruncatedInput "The compressed object is corrupt or truncated.";
    UnsupportedFunction "The function does not exist.";
    UnsupportedParquetType "A column has an unsupported type or encoding.";
    UnsupportedScanRangeInput "The object's format does not support scan ranges.";
    UnsupportedSqlOperation "The statement has a clause that S3 Select does not support.";
    UnsupportedSqlStructure "The statement is nested too deeply, or has an aggregate in the wrong place.";
}

impl Code {
    /// Creates an error with this code.
    pub fn error(self, message: impl Into<String>) -> Error {
        Error {
            code: self,
            message: message.into(),
        }
    }
}

/// The reason a query failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The machine-readable code.
    pub code: Code,
    /// The human-readable message. Names and values in it are truncated.
    pub message: String,
}

pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Prefixes the message with the record's 1-based number among the scanned records.
    pub(super) fn in_record(self, number: u64) -> Self {
        self.code.error(format!("Record {number}: {}", self.message))
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        Self::other(error)
    }
}

impl From<io::Error> for Error {
    /// The readers of the host and of this crate wrap an [`Error`]. Any other I/O error comes from a
    /// decompressor.
    fn from(error: io::Error) -> Self {
        error.downcast::<Self>().unwrap_or_else(|error| {
            Code::TruncatedInput.error(format!("The object cannot be decompressed: {error}."))
        })
    }
}
