//! The limits of a single query. They are documented for users in `docs/using-s3/select.md`.

/// Maximum length of a statement, as in Amazon S3.
pub const EXPRESSION_BYTES_MAX: usize = 256 * 1024;
/// Maximum number of tokens in a statement. Each uses up to about 200 bytes of memory once parsed.
pub const TOKENS_MAX: usize = 100_000;
/// Maximum nesting depth of an expression, a JSON record or a Parquet schema. This limits all recursion,
/// including in `Drop`.
pub const DEPTH_MAX: usize = 100;
/// Maximum size of an input or output record, as in Amazon S3.
pub const RECORD_BYTES_MAX: usize = 1024 * 1024;
/// Maximum number of values in a record, including nested ones. Each uses up to about 150 bytes of memory,
/// however short it is in the object.
pub const RECORD_VALUES_MAX: usize = 128 * 1024;
/// The work budget for one record. A step corresponds roughly to examining one byte.
pub const RECORD_STEPS_MAX: usize = 64 * RECORD_BYTES_MAX;
/// The cost of allocating one byte. This limits the allocations of expressions to 8 MiB per record.
pub const STEPS_PER_NEW_BYTE: usize = 8;
/// The amount of output that is buffered before it is sent, and the amount of text that is read at once.
pub const BUFFER_BYTES: usize = 64 * 1024;
/// Maximum size of a Parquet footer.
pub const FOOTER_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Maximum number of columns and groups in a Parquet schema.
pub const SCHEMA_FIELDS_MAX: usize = 10_000;
/// Maximum memory in bytes for a Parquet footer and all open pages: one dictionary page and one data page per
/// column that is read.
pub const PARQUET_MEMORY_MAX: usize = 256 * 1024 * 1024;
