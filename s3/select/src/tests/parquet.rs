//! Tests with valid and corrupted files written by the `parquet` crate. Types and nesting are tested with
//! pyarrow in the real-client tests.

use super::ALL;
use super::engine::{InMemory, outcome, request};
use crate::limits::RECORD_VALUES_MAX;
use crate::options::{Format, Request, ScanRange};
use parquet::basic::{Compression, Encoding, GzipLevel};
use parquet::data_type::{ByteArray, ByteArrayType, Int64Type};
use parquet::file::properties::{WriterProperties, WriterPropertiesBuilder, WriterVersion};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;
use std::sync::Arc;

/// Returns a file with two row groups of `rows` rows, each with a number and a list of words, and the same
/// data as JSON.
fn file(
    properties: WriterPropertiesBuilder,
    rows: usize,
    words: impl Fn(usize) -> usize,
) -> (Vec<u8>, String) {
    let schema =
        "message m { required int64 n; required group words (LIST) { repeated binary array (UTF8); } }";
    let schema = Arc::new(parse_message_type(schema).unwrap());
    let mut writer = SerializedFileWriter::new(Vec::new(), schema, Arc::new(properties.build())).unwrap();
    let mut json = String::new();
    for range in [0..rows, rows..2 * rows] {
        let (mut numbers, mut texts, mut definitions, mut repetitions) = (vec![], vec![], vec![], vec![]);
        for row in range {
            let number = (row as i64).wrapping_pow(9);
            let list: Vec<String> = (0..words(row))
                .map(|word| format!("w{}", row + word % 3))
                .collect();
            json += &serde_json::json!({"n": number, "words": list}).to_string();
            numbers.push(number);
            texts.extend(list.iter().map(|word| ByteArray::from(word.as_str())));
            for entry in 0..list.len().max(1) {
                definitions.push(i16::from(!list.is_empty()));
                repetitions.push(i16::from(entry > 0));
            }
        }
        let mut group = writer.next_row_group().unwrap();
        let mut column = group.next_column().unwrap().unwrap();
        column
            .typed::<Int64Type>()
            .write_batch(&numbers, None, None)
            .unwrap();
        column.close().unwrap();
        let mut column = group.next_column().unwrap().unwrap();
        column
            .typed::<ByteArrayType>()
            .write_batch(&texts, Some(&definitions), Some(&repetitions))
            .unwrap();
        column.close().unwrap();
        group.close().unwrap();
    }
    (writer.into_inner().unwrap(), json)
}

fn plain() -> WriterPropertiesBuilder {
    WriterProperties::builder().set_dictionary_enabled(false)
}

fn writer_configurations() -> [WriterPropertiesBuilder; 5] {
    [
        WriterProperties::builder(),
        plain().set_compression(Compression::SNAPPY),
        plain().set_writer_version(WriterVersion::PARQUET_2_0),
        plain()
            .set_writer_version(WriterVersion::PARQUET_2_0)
            .set_compression(Compression::GZIP(GzipLevel::default())),
        plain()
            .set_encoding(Encoding::DELTA_LENGTH_BYTE_ARRAY)
            .set_column_encoding("n".into(), Encoding::BYTE_STREAM_SPLIT),
    ]
}

#[test]
fn reads_every_encoding_and_scan_ranges_partition_row_groups() {
    for properties in writer_configurations() {
        let small_pages = properties
            .set_write_batch_size(100)
            .set_data_page_row_count_limit(300);
        let (object, json) = file(small_pages, 701, |row| row % 4);
        let parts = [ScanRange::Between(0, 4), ScanRange::Between(5, u64::MAX)].map(|range| {
            outcome(
                &Request {
                    range: Some(range),
                    ..request(ALL, Format::Parquet)
                },
                &object,
            )
        });
        assert_eq!(parts.concat(), json);
        assert_eq!(parts[0].matches('{').count(), 701);
    }
}

#[test]
fn reads_only_referenced_columns() {
    let (object, _) = file(plain(), 50, |_| 200);
    let host = InMemory {
        object: &object,
        ..InMemory::default()
    };
    assert_eq!(
        host.outcome(&request("SELECT COUNT(N) FROM S3Object", Format::Parquet)),
        r#"{"_1":100}"#
    );
    assert!(host.read_bytes.get() < object.len() as u64 / 20);
    assert_eq!(host.reserved_bytes.get(), 1 << 20);
}

#[test]
fn corrupted_bytes_do_not_panic() {
    let request = request("SELECT * FROM S3Object LIMIT 100", Format::Parquet);
    let mut outcomes = std::collections::BTreeSet::new();
    for properties in writer_configurations() {
        let (object, _) = file(properties, 4, |row| row % 3);
        for at in 0..object.len() {
            // The last replacement encodes a size of 2 GiB.
            for bytes in [
                &[0][..],
                &[0xFF],
                &[object[at] ^ 2],
                &[0xFE, 0xFF, 0xFF, 0xFF, 0x0F],
            ] {
                outcomes.insert(outcome(
                    &request,
                    [&object[..at], bytes, &object[at + 1..]].concat(),
                ));
            }
        }
    }
    for code in [
        "ParquetParsingError",
        "OverMaxParquetBlockSize",
        "ParquetUnsupportedCompressionCodec",
    ] {
        assert!(outcomes.contains(code), "{code}");
    }
}

#[test]
fn rejects_long_lists_and_deeply_nested_footers() {
    let request = request(ALL, Format::Parquet);
    let (object, _) = file(WriterProperties::builder(), 1, |row| row * RECORD_VALUES_MAX);
    assert_eq!(outcome(&request, object), "OverMaxRecordSize");

    let with_footer = |footer: &[u8]| {
        outcome(
            &request,
            [b"PAR1", footer, &(footer.len() as u32).to_le_bytes(), b"PAR1"].concat(),
        )
    };
    // A schema of single-child groups nested around an integer, with no row groups.
    let nested = |depth: usize| {
        let list = [0x29, 0xFC, depth as u8 | 0x80, (depth >> 7) as u8];
        with_footer(
            &[
                &list[..],
                &b"\x48\x01g\x15\x02\0".repeat(depth - 1),
                b"\x15\x02\x38\x01n\0\x29\x0C\0",
            ]
            .concat(),
        )
    };
    assert_eq!(nested(100), "");
    assert_eq!(nested(9000), "ParquetParsingError");
    assert_eq!(with_footer(&vec![0x1C; 100_000]), "ParquetParsingError");
}

/// The file is from polars 2.2.0: `DataFrame({"n": range(40), "city": ["Oslo", "Bergen", None, "Tromsø"] * 10}).write_parquet(…)`.
#[test]
fn reads_zstandard_from_polars_and_reports_corruption() {
    let object = include_bytes!("polars.parquet");
    let request = request("SELECT * FROM S3Object WHERE n > 37", Format::Parquet);
    assert_eq!(
        outcome(&request, object),
        r#"{"n":38,"city":null}{"n":39,"city":"Tromsø"}"#
    );

    let frame = object
        .windows(4)
        .position(|bytes| bytes == b"\x28\xb5\x2f\xfd")
        .unwrap();
    let damaged =
        |at: usize, byte: u8| outcome(&request, [&object[..at], &[byte], &object[at + 1..]].concat());
    assert_eq!(damaged(frame, 0), "ParquetParsingError");
    // Sizes in frames and page headers that are too small or too large must not cause a panic.
    for (at, byte) in object.iter().enumerate() {
        for byte in [0, 0xFF, byte ^ 2] {
            damaged(at, byte);
        }
    }
}
