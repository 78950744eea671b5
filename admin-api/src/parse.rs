//! The parsers that route declarations name for query parameters and bodies.
//!
//! A query parser gets the parameter's name and its value, which is `None` if the parameter is absent.

use crate::error::InvalidRequest;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use std::fmt::Display;
use std::str::FromStr;
use ullage_model::{parse_error, text, units};

type Parsed<T> = Result<T, InvalidRequest>;

/// Parses a JSON body in UTF-8 or UTF-16, with or without a byte order mark.
///
/// The error does not quote the body, which may contain a secret.
pub fn json<T: DeserializeOwned>(body: &[u8]) -> Result<T, InvalidRequest> {
    let invalid = |error: &dyn Display| InvalidRequest(format!("cannot parse the request body: {error}"));
    let text = text::decode(body).map_err(|error| invalid(&error))?;
    serde_json::from_str(&text).map_err(|error| invalid(&parse_error::redact(&error.to_string())))
}

/// Like [`json`], but the body may be empty.
pub(crate) fn optional_json<T: DeserializeOwned + Default>(body: &[u8]) -> Parsed<T> {
    if body.is_empty() {
        Ok(T::default())
    } else {
        json(body)
    }
}

/// For `deserialize_with`: distinguishes a field that is `null` (`Some(None)`) from one that is absent (the default, `None`).
pub(crate) fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Option<u32>>, D::Error> {
    Option::deserialize(deserializer).map(Some)
}

pub(crate) fn required(name: &str, value: Option<&str>) -> Parsed<String> {
    not_empty(name, value)?.ok_or_else(|| InvalidRequest(format!("the parameter {name} is missing")))
}

pub(crate) fn optional(_name: &str, value: Option<&str>) -> Parsed<Option<String>> {
    Ok(value.map(str::to_owned))
}

/// An empty value counts as absent.
pub(crate) fn not_empty(name: &str, value: Option<&str>) -> Parsed<Option<String>> {
    with(name, value, |text| Ok(text.to_owned()))
}

/// Every value other than `true` is false.
pub(crate) fn flag(_name: &str, value: Option<&str>) -> Parsed<bool> {
    Ok(value == Some("true"))
}

/// Every value other than `false` is true.
pub(crate) fn opt_out(_name: &str, value: Option<&str>) -> Parsed<Option<bool>> {
    Ok(value.map(|text| text != "false"))
}

pub(crate) fn strict_flag(name: &str, value: Option<&str>) -> Parsed<bool> {
    let flag = value.map_or(Ok(false), str::parse);
    flag.map_err(|_| InvalidRequest(format!("{name} must be true or false")))
}

pub(crate) fn backup_place(name: &str, value: Option<&str>) -> Parsed<Option<String>> {
    with(name, value, |text| match text.len() {
        ..=4096 => Ok(text.to_owned()),
        bytes => Err(format!("{bytes} bytes is too long: the limit is 4096")),
    })
}

pub(crate) fn byte_offset(name: &str, value: Option<&str>) -> Parsed<Option<u64>> {
    let offset = value.map(str::parse).transpose();
    offset.map_err(|_| InvalidRequest(format!("{name} must be a number of bytes")))
}

pub(crate) fn number<T: FromStr>(name: &str, value: Option<&str>) -> Parsed<Option<T>> {
    with(name, value, |text| {
        text.trim()
            .parse()
            .map_err(|_| format!("{text:?} is not a whole number"))
    })
}

pub(crate) fn milliseconds(name: &str, value: Option<&str>) -> Parsed<Option<u64>> {
    with(name, value, units::parse_milliseconds)
}

/// Parses a fraction or a percentage, and returns a number from 0 to 1.
pub(crate) fn share(name: &str, value: Option<&str>) -> Parsed<Option<f64>> {
    Ok(with(name, value, units::parse_share)?.map(units::as_share))
}

/// Applies `parse` to a value that is not empty, and names the parameter in its error.
pub(crate) fn with<T>(
    name: &str,
    value: Option<&str>,
    parse: fn(&str) -> Result<T, String>,
) -> Parsed<Option<T>> {
    let parsed = value.filter(|text| !text.is_empty()).map(parse).transpose();
    parsed.map_err(|error| InvalidRequest(format!("{name}: {error}")))
}
