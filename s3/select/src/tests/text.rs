//! Tests of CSV and JSON input and output.

use super::ALL;
use super::engine::{bzip2, csv, dialect, gzip, outcome, request};
use crate::limits::RECORD_BYTES_MAX;
use crate::options::{Compression, CsvDialect, Format, Header, Output, Request, ScanRange};

const TWO: &str = r#"{"a":"1","b":"ü"}{"a":"3","b":""}"#;

fn all(format: Format, object: impl AsRef<[u8]>) -> String {
    outcome(&request(ALL, format), object)
}

#[test]
fn handles_line_endings_byte_order_marks_and_blank_lines() {
    let lines = "{\"a\": \"1\", \"\\u0062\": \"\\u00fc\"}\n\n{\"a\": \"3\", \"b\": \"\"}";
    let table = "\"a\",b\n# a note, with a \"\n1,\"ü\"\n\n3,";
    for (format, text) in [(csv(|_| {}), table), (Format::JsonLines, lines)] {
        for line_end in ["\n", "\r\n", "\r"] {
            for (before, after) in [("", ""), ("\u{feff}", "\n"), ("\n", "\n\n \t\n")] {
                let saved = format!("{before}{text}{after}").replace('\n', line_end);
                assert_eq!(all(format.clone(), &saved), TWO, "{saved:?}");
            }
        }
        assert_eq!(all(format.clone(), ""), "");
        assert_eq!(all(format, b"\xFF\xFEa\0"), "InvalidTextEncoding");
    }
    assert_eq!(all(csv(|_| {}), b"a\n\xFC\n"), "InvalidTextEncoding");
}

#[test]
fn applies_every_csv_option() {
    let odd = CsvDialect {
        field_delimiter: "§".into(),
        record_delimiter: "^~".into(),
        quote: Some('ع'),
        escape: Some('\\'),
    };
    for (format, object, expected) in [
        (
            csv(|it| it.dialect = odd),
            "a§b^~ع§\\عع§\\~^~",
            r#"{"a":"§ع","b":"\\~"}"#,
        ),
        (csv(|_| {}), "a\n\"x\"\",\",5\"", r#"{"a":"x\",","_2":"5\""}"#),
        (csv(|it| it.dialect.quote = None), "a\n\"", r#"{"a":"\""}"#),
        (
            csv(|it| it.header = Header::None),
            "a\n1",
            r#"{"_1":"a"}{"_1":"1"}"#,
        ),
        (csv(|it| it.header = Header::Ignore), "a\n1", r#"{"_1":"1"}"#),
        (csv(|it| it.comment = None), "#\n#1", r##"{"#":"#1"}"##),
        (
            csv(|it| it.quoted_record_delimiter = true),
            "a\n\"1\r\n\n#\"",
            r##"{"a":"1\r\n\n#"}"##,
        ),
        (csv(|_| {}), "a\n\"1\n2\"", "CSVEscapingRecordDelimiter"),
        (csv(|_| {}), "a\n ", r#"{"a":" "}"#),
        (csv(|_| {}), "a\n\"1", "CSVParsingError"),
    ] {
        assert_eq!(all(format, object), expected, "{object}");
    }
}

#[test]
fn output_quotes_and_escapes_special_characters() {
    let record = r#"{"z":"a,b","\"":"'\"\\","n":"\n","l":[1.10,12345678901234567890123],"e":null}"#;
    assert_eq!(all(Format::JsonLines, record), record);
    let written = |dialect, always_quote| {
        outcome(
            &Request {
                output: Output::Csv {
                    dialect,
                    always_quote,
                },
                ..request(ALL, Format::JsonLines)
            },
            record,
        )
    };
    assert_eq!(
        written(dialect(), false),
        "\"a,b\",\"'\"\"\\\",\"\n\",\"[1.10,12345678901234567890123]\",\n"
    );
    let odd = CsvDialect {
        field_delimiter: ";".into(),
        record_delimiter: "\r\n".into(),
        quote: Some('\''),
        escape: Some('\\'),
    };
    assert_eq!(
        written(odd, true),
        "'a,b';'\\'\"\\\\';'\n';'[1.10,12345678901234567890123]';''\r\n"
    );
}

#[test]
fn scan_ranges_that_partition_object_partition_its_records() {
    for (format, object) in [
        (csv(|_| {}), "\u{feff}a,b\r\n1,ü\r\n3,"),
        (
            csv(|it| it.dialect.record_delimiter = "\r\n".into()),
            "a,b\r\n1,ü\r\n3,\r\n",
        ),
        (Format::JsonLines, &format!("\u{feff}{}", TWO.replace('}', "}\n"))),
    ] {
        let part = |range| {
            outcome(
                &Request {
                    range: Some(range),
                    ..request(ALL, format.clone())
                },
                object,
            )
        };
        let bytes = object.len() as u64;
        let each: Vec<String> = (0..bytes + 2)
            .map(|at| part(ScanRange::Between(at, at)))
            .collect();
        assert_eq!(each.concat(), TWO);
        assert_eq!(
            each[object.trim_end().rfind('\n').unwrap() + 1],
            r#"{"a":"3","b":""}"#
        );
        for at in 0..bytes {
            assert_eq!(
                part(ScanRange::Between(0, at)) + &part(ScanRange::Last(bytes - at - 1)),
                TWO,
                "{at}"
            );
        }
    }
}

#[test]
fn compressed_objects_are_read_completely_or_fail() {
    for (compression, pack) in [
        (Compression::Gzip, gzip as fn(&[u8]) -> Vec<u8>),
        (Compression::Bzip2, bzip2),
    ] {
        let read = |format, object: &[u8]| {
            outcome(
                &Request {
                    compression: Some(compression),
                    ..request(ALL, format)
                },
                object,
            )
        };
        let two_streams = [pack("\u{feff}a,b\n1,".as_bytes()), pack("ü\n3,\n".as_bytes())].concat();
        assert_eq!(read(csv(|_| {}), &two_streams), TWO);
        assert_eq!(all(csv(|_| {}), &two_streams), "InvalidCompressionFormat");
        for format in [csv(|_| {}), Format::JsonLines] {
            let long = pack(format!("1{}\n", " ".repeat(99)).repeat(2000).as_bytes());
            assert_eq!(read(format.clone(), &long[..long.len() - 3]), "TruncatedInput");
            assert_eq!(read(format, b"1\n"), "InvalidCompressionFormat");
        }
    }
}

#[test]
fn limits_record_size_but_not_document_size() {
    let long = "x".repeat(2 * RECORD_BYTES_MAX);
    for object in [
        long.clone(),
        ",".repeat(200_000),
        format!("\"{}", format!("{long:.999}\n").repeat(2000)),
    ] {
        assert_eq!(
            all(csv(|it| it.quoted_record_delimiter = true), object),
            "OverMaxRecordSize"
        );
    }
    let items = vec![format!("\"{long:.999}\""); 1200].join(",");
    let document = format!(r#"{{"other": [{items}], "items": [{items}]}}"#);
    let count = request("SELECT COUNT(*) FROM S3Object[*].items[*]", Format::JsonDocument);
    assert_eq!(outcome(&count, &document), r#"{"_1":1200}"#);
    assert_eq!(all(Format::JsonDocument, &document), "OverMaxRecordSize");
    for (object, code) in [
        (format!("\"{long}"), "OverMaxRecordSize"),
        ("[".repeat(20_000) + &"]".repeat(20_000), "JSONParsingError"),
        ("{} {\"a\": ".to_owned(), "JSONParsingError"),
    ] {
        assert_eq!(outcome(&count, &object), code);
        assert_eq!(all(Format::JsonDocument, &object), code);
    }
}
