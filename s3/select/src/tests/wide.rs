//! Statements that name 10,000 columns.

use super::engine::{csv, outcome, request};
use crate::options::Format;
use parquet::data_type::Int32Type;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;
use std::sync::Arc;

const COLUMNS: usize = 10_000;

fn joined(separator: &str, item: impl Fn(usize) -> String) -> String {
    (0..COLUMNS).map(item).collect::<Vec<_>>().join(separator)
}

fn parquet_file() -> Vec<u8> {
    let schema = format!(
        "message m {{ {} }}",
        joined(" ", |n| format!("required int32 Column_{n};"))
    );
    let schema = Arc::new(parse_message_type(&schema).unwrap());
    let mut writer = SerializedFileWriter::new(Vec::new(), schema, Arc::default()).unwrap();
    let mut group = writer.next_row_group().unwrap();
    for value in 0..i32::try_from(COLUMNS).unwrap() {
        let mut column = group.next_column().unwrap().unwrap();
        column
            .typed::<Int32Type>()
            .write_batch(&[value, value], None, None)
            .unwrap();
        column.close().unwrap();
    }
    group.close().unwrap();
    writer.into_inner().unwrap()
}

/// Scanning all fields for each name would exceed the per-record work limit.
#[test]
fn selects_ten_thousand_named_columns_from_every_format() {
    let select = |path: &str| {
        format!(
            "SELECT {} FROM S3Object s",
            joined(",", |n| format!("{path}column_{n}"))
        )
    };
    let expected = |quote: &str| {
        format!(
            "{{{}}}",
            joined(",", |n| format!("\"column_{n}\":{quote}{n}{quote}"))
        )
        .repeat(2)
    };
    let record = format!("{{{}}}", joined(",", |n| format!("\"Column_{n}\":{n}")));
    let row = joined(",", |n| n.to_string());
    let table = format!("{}\n{row}\n{row}\n", joined(",", |n| format!("Column_{n}")));
    for (path, format, object, quote) in [
        ("", csv(|_| ()), table.into_bytes(), "\""),
        ("", Format::JsonLines, record.repeat(2).into_bytes(), ""),
        (
            "s.a.",
            Format::JsonLines,
            format!("{{\"a\":{record}}}").repeat(2).into_bytes(),
            "",
        ),
        ("", Format::Parquet, parquet_file(), ""),
    ] {
        let result = outcome(&request(&select(path), format), object);
        assert!(result == expected(quote), "{path}: {result:.100}");
    }
}

#[test]
fn indexed_lookups_follow_case_sensitivity_rules() {
    let record = format!(
        "{{{},\"Größe\":1,\"twin\":2,\"TWIN\":3}}",
        joined(",", |n| format!("\"c{n}\":0"))
    );
    let indexed = format!("WHERE {} = 0", joined(" + ", |n| format!("c{n}")));
    for (column, expected) in [
        ("\"Größe\"", r#"{"x":1}"#),
        ("GRÖßE", r#"{"x":1}"#),
        ("\"größe\"", "{}"),
        ("\"TWIN\"", r#"{"x":3}"#),
        ("twin", "AmbiguousFieldName"),
    ] {
        let sql = format!("SELECT {column} AS x FROM S3Object {indexed}");
        assert_eq!(
            outcome(&request(&sql, Format::JsonLines), &record),
            expected,
            "{column}"
        );
    }
}
