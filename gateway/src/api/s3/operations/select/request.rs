//! Parses the XML body of a select. Clients send keywords in any case, and empty elements for options that
//! they leave unset.

use super::select_error;
use ullage_s3_protocol::xml::Element;
use ullage_s3_protocol::{Result, S3Error};
use ullage_s3_select::Code;
use ullage_s3_select::options::{
    Compression, CsvDialect, CsvInput, Format, Header, Output, Request, ScanRange,
};

/// The maximum length of a delimiter, enough for CRLF.
const DELIMITER_CHARACTERS_MAX: usize = 2;

/// Returns the request, and whether the client wants progress events.
pub(super) fn read(document: &[u8]) -> Result<(Request, bool)> {
    // Amazon's examples use `SelectRequest`, and some clients send it.
    let root = Element::parse(document, "SelectObjectContentRequest")
        .or_else(|error| Element::parse(document, "SelectRequest").map_err(|_| error))?;
    let expression = non_empty_text(&root, "Expression")?.ok_or_else(|| missing("Expression"))?;
    keyword(
        &root,
        "ExpressionType",
        &[("SQL", ())],
        Code::InvalidExpressionType,
    )?
    .ok_or_else(|| missing("ExpressionType"))?;
    let required = |name| root.child(name)?.ok_or_else(|| missing(name));
    let input = required("InputSerialization")?;
    let compressions = [
        ("NONE", None),
        ("GZIP", Some(Compression::Gzip)),
        ("BZIP2", Some(Compression::Bzip2)),
    ];
    let request = Request {
        expression: expression.to_owned(),
        format: format(input)?,
        compression: keyword(
            input,
            "CompressionType",
            &compressions,
            Code::InvalidCompressionFormat,
        )?
        .flatten(),
        range: root.child("ScanRange")?.map(scan_range).transpose()?,
        output: output(required("OutputSerialization")?)?,
    };
    check_option_combination(&request)?;
    let progress = root.child("RequestProgress")?;
    Ok((
        request,
        progress.map_or(Ok(false), |progress| flag(progress, "Enabled"))?,
    ))
}

fn check_option_combination(request: &Request) -> Result<()> {
    let can_be_split = match &request.format {
        Format::Parquet if request.compression.is_some() => {
            let message =
                "CompressionType must be NONE for Parquet, which compresses its columns internally.";
            return Err(select_error(Code::InvalidCompressionFormat.error(message)));
        }
        Format::Csv(csv) => !csv.quoted_record_delimiter,
        Format::JsonDocument => false,
        Format::JsonLines | Format::Parquet => true,
    };
    if request.range.is_some() && (!can_be_split || request.compression.is_some()) {
        let message = "ScanRange requires CompressionType NONE and is supported only for Parquet, JSON LINES, and CSV without AllowQuotedRecordDelimiter.";
        return Err(select_error(Code::UnsupportedScanRangeInput.error(message)));
    }
    Ok(())
}

fn format(input: &Element) -> Result<Format> {
    let chosen = choice(input, &["CSV", "JSON", "Parquet"])?;
    let headers = [
        ("NONE", Header::None),
        ("IGNORE", Header::Ignore),
        ("USE", Header::Use),
    ];
    Ok(match chosen.name.as_str() {
        "CSV" => Format::Csv(CsvInput {
            dialect: dialect(chosen)?,
            header: keyword(chosen, "FileHeaderInfo", &headers, Code::InvalidFileHeaderInfo)?
                .unwrap_or(Header::None),
            comment: character(chosen, "Comments", Some('#'))?,
            quoted_record_delimiter: flag(chosen, "AllowQuotedRecordDelimiter")?,
        }),
        "JSON" => {
            let types = [("DOCUMENT", Format::JsonDocument), ("LINES", Format::JsonLines)];
            keyword(chosen, "Type", &types, Code::InvalidJsonType)?.unwrap_or(Format::JsonDocument)
        }
        _ => Format::Parquet,
    })
}

fn output(output: &Element) -> Result<Output> {
    let chosen = choice(output, &["CSV", "JSON"])?;
    if chosen.name == "JSON" {
        return Ok(Output::Json {
            record_delimiter: delimiter(chosen, "RecordDelimiter", "\n")?,
        });
    }
    let quoting = [("ALWAYS", true), ("ASNEEDED", false)];
    Ok(Output::Csv {
        dialect: dialect(chosen)?,
        always_quote: keyword(chosen, "QuoteFields", &quoting, Code::InvalidQuoteFields)?.unwrap_or(false),
    })
}

fn dialect(csv: &Element) -> Result<CsvDialect> {
    Ok(CsvDialect {
        field_delimiter: delimiter(csv, "FieldDelimiter", ",")?,
        record_delimiter: delimiter(csv, "RecordDelimiter", "\n")?,
        quote: character(csv, "QuoteCharacter", Some('"'))?,
        escape: character(csv, "QuoteEscapeCharacter", None)?,
    })
}

fn scan_range(range: &Element) -> Result<ScanRange> {
    let invalid_range = || {
        invalid(
            "ScanRange requires Start, End or both. They must be non-negative byte offsets, and Start must not be greater than End."
                .to_owned(),
        )
    };
    let offset = |name| {
        non_empty_text(range, name)?
            .map(|text| text.trim().parse::<u64>().map_err(|_| invalid_range()))
            .transpose()
    };
    match (offset("Start")?, offset("End")?) {
        (Some(first), None) => Ok(ScanRange::Between(first, u64::MAX)),
        (Some(first), Some(last)) if first <= last => Ok(ScanRange::Between(first, last)),
        (None, Some(count)) => Ok(ScanRange::Last(count)),
        _ => Err(invalid_range()),
    }
}

/// Returns the only child that has one of these names.
fn choice<'a>(parent: &'a Element, names: &[&str]) -> Result<&'a Element> {
    let mut chosen = parent
        .children
        .iter()
        .filter(|child| names.contains(&child.name.as_str()));
    let code = match (chosen.next(), chosen.next()) {
        (Some(one), None) => return Ok(one),
        (None, _) => Code::MissingRequiredParameter,
        _ => Code::ObjectSerializationConflict,
    };
    Err(select_error(code.error(format!(
        "{} must contain exactly one of {}.",
        parent.name,
        names.join(", ")
    ))))
}

fn non_empty_text<'a>(parent: &'a Element, name: &'static str) -> Result<Option<&'a str>> {
    Ok(parent.text_of(name)?.filter(|text| !text.is_empty()))
}

fn keyword<T: Clone>(
    parent: &Element,
    name: &'static str,
    keywords: &[(&str, T)],
    code: Code,
) -> Result<Option<T>> {
    let Some(text) = non_empty_text(parent, name)? else {
        return Ok(None);
    };
    let found = keywords
        .iter()
        .find(|(keyword, _)| keyword.eq_ignore_ascii_case(text.trim()));
    found.map(|(_, value)| Some(value.clone())).ok_or_else(|| {
        let keywords: Vec<&str> = keywords.iter().map(|(keyword, _)| *keyword).collect();
        select_error(code.error(format!(
            "{name} must be {}, not '{text:.64}'.",
            keywords.join(" or ")
        )))
    })
}

fn flag(parent: &Element, name: &'static str) -> Result<bool> {
    Ok(keyword(
        parent,
        name,
        &[("TRUE", true), ("FALSE", false)],
        Code::InvalidRequestParameter,
    )? == Some(true))
}

/// Amazon's examples write line endings and tabs as backslash escapes.
fn delimiter(parent: &Element, name: &'static str, default: &str) -> Result<String> {
    let text = non_empty_text(parent, name)?.unwrap_or(default);
    let text = text
        .replace("\\n", "\n")
        .replace("\\r", "\r")
        .replace("\\t", "\t");
    if text.chars().count() > DELIMITER_CHARACTERS_MAX {
        return Err(invalid(format!(
            "{name} must not be longer than {DELIMITER_CHARACTERS_MAX} characters."
        )));
    }
    Ok(text)
}

/// An empty element means that no such character is used.
fn character(parent: &Element, name: &'static str, default: Option<char>) -> Result<Option<char>> {
    match parent.text_of(name)? {
        None => Ok(default),
        Some("") => Ok(None),
        Some(text) => text
            .parse()
            .map(Some)
            .map_err(|_| invalid(format!("{name} must be one character."))),
    }
}

fn missing(name: &str) -> S3Error {
    select_error(
        Code::MissingRequiredParameter.error(format!("The request is missing the required element {name}.")),
    )
}

fn invalid(message: String) -> S3Error {
    select_error(Code::InvalidRequestParameter.error(message))
}
