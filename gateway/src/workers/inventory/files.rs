//! Encodes inventory entries as gzipped CSV without a header row, or as Parquet.

use crate::workers::snake_case;
use flate2::write::GzEncoder;
use parquet::basic::Compression;
use parquet::data_type::{BoolType, ByteArray, ByteArrayType, DataType, Int64Type};
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::{SerializedColumnWriter, SerializedFileWriter};
use parquet::schema::parser::parse_message_type;
use std::io;
use std::sync::Arc;
use ullage_s3_protocol::inventory::Format;
use ullage_s3_protocol::inventory::fields::{Cell, Field, Kind};
use ullage_s3_protocol::percent::{self, Slash};
use ullage_s3_protocol::time::UnixMs;

/// One entry, with a cell for each field. A cell is `None` if the field does not apply.
pub(super) type Row = Vec<Option<Cell>>;

/// Returns the schema in the form that the manifest uses.
pub(super) fn schema(format: Format, fields: &[&Field]) -> String {
    match format {
        Format::Csv => fields
            .iter()
            .map(|field| field.name)
            .collect::<Vec<_>>()
            .join(", "),
        Format::Parquet => {
            let columns: String = fields.iter().copied().map(parquet_column).collect();
            format!("message s3.inventory {{{columns} }}")
        }
    }
}

/// Encodes a whole file. This is too slow to run on an async worker thread.
pub(super) fn encode(format: Format, fields: &[&Field], rows: &[Row]) -> io::Result<Vec<u8>> {
    match format {
        Format::Csv => to_csv(fields, rows),
        Format::Parquet => to_parquet(fields, rows).map_err(io::Error::other),
    }
}

fn to_csv(fields: &[&Field], rows: &[Row]) -> io::Result<Vec<u8>> {
    let gzip = GzEncoder::new(Vec::new(), flate2::Compression::default());
    let mut csv = csv::WriterBuilder::new()
        .quote_style(csv::QuoteStyle::Always)
        .from_writer(gzip);
    for row in rows {
        csv.write_record(
            row.iter()
                .zip(fields)
                .map(|(cell, field)| match (cell, field.kind) {
                    (None, _) => String::new(),
                    (Some(Cell::Text(name)), Kind::Name) => percent::encode(name, Slash::Keep),
                    (Some(Cell::Text(text)), _) => text.clone(),
                    (Some(Cell::Number(ms)), Kind::Time) => UnixMs(*ms).iso8601(),
                    (Some(Cell::Number(number)), _) => number.to_string(),
                    (Some(Cell::Flag(flag)), _) => flag.to_string(),
                }),
        )?;
    }
    csv.into_inner()
        .map_err(csv::IntoInnerError::into_error)?
        .finish()
}

/// Returns a field's line of the Parquet schema. Names are in snake case: `LastModifiedDate` becomes
/// `last_modified_date`, and `ETag` becomes `e_tag`.
fn parquet_column(field: &Field) -> String {
    let name = snake_case(field.name);
    match field.kind {
        Kind::Name => format!(" required binary {name} (UTF8);"),
        Kind::Text => format!(" optional binary {name} (UTF8);"),
        Kind::Number => format!(" optional int64 {name};"),
        Kind::Time => format!(" optional int64 {name} (TIMESTAMP_MILLIS);"),
        Kind::Flag => format!(" optional boolean {name};"),
    }
}

fn to_parquet(fields: &[&Field], rows: &[Row]) -> Result<Vec<u8>, ParquetError> {
    let schema = parse_message_type(&schema(Format::Parquet, fields))?;
    let properties = WriterProperties::builder()
        .set_compression(Compression::SNAPPY)
        .build();
    let mut file = SerializedFileWriter::new(Vec::new(), Arc::new(schema), Arc::new(properties))?;
    let mut group = file.next_row_group()?;
    for (index, field) in fields.iter().enumerate() {
        let column = group.next_column()?;
        let column = column.ok_or_else(|| ParquetError::General(format!("no column for {}", field.name)))?;
        let cells = rows.iter().map(|row| row[index].as_ref());
        match field.kind {
            Kind::Name | Kind::Text => write_column::<ByteArrayType>(
                column,
                cells.map(|cell| match cell? {
                    Cell::Text(text) => Some(ByteArray::from(text.as_str())),
                    _ => None,
                }),
            ),
            Kind::Number | Kind::Time => write_column::<Int64Type>(
                column,
                cells.map(|cell| match cell? {
                    Cell::Number(number) => i64::try_from(*number).ok(),
                    _ => None,
                }),
            ),
            Kind::Flag => write_column::<BoolType>(
                column,
                cells.map(|cell| match cell? {
                    Cell::Flag(flag) => Some(*flag),
                    _ => None,
                }),
            ),
        }?;
    }
    group.close()?;
    file.into_inner()
}

fn write_column<T: DataType>(
    mut column: SerializedColumnWriter<'_>,
    cells: impl Iterator<Item = Option<T::T>>,
) -> Result<(), ParquetError> {
    let (mut values, mut definition_levels) = (Vec::new(), Vec::new());
    for cell in cells {
        definition_levels.push(i16::from(cell.is_some()));
        values.extend(cell);
    }
    column
        .typed::<T>()
        .write_batch(&values, Some(&definition_levels), None)?;
    column.close()
}
