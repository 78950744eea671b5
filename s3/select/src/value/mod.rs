//! SQL values, their serialization, and casts between their types.

pub(super) mod decimal;
pub(super) mod number;
pub(super) mod timestamp;

use super::limits::{RECORD_BYTES_MAX, RECORD_VALUES_MAX};
use super::{Code, Error, Result};
use number::Number;
use std::borrow::Cow;
use std::rc::Rc;
use timestamp::Timestamp;

/// The name and value of an object's field.
pub(super) type Field = (Rc<str>, Value);

/// An SQL value. Large contents are reference-counted, so clones are cheap.
#[derive(Clone, Debug)]
pub(super) enum Value {
    /// The result of a path that matches nothing.
    Missing,
    Null,
    Bool(bool),
    Number(Number),
    Text(Rc<str>),
    Timestamp(Timestamp),
    List(Rc<[Value]>),
    /// Fields are in input order.
    Object(Rc<[Field]>),
}

/// The target type of a cast.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Type {
    Bool,
    Int,
    Float,
    Decimal,
    String,
    Timestamp,
}

impl Value {
    pub(super) fn int(number: i64) -> Self {
        Self::Number(Number::Int(number))
    }

    pub(super) fn is_unknown(&self) -> bool {
        matches!(self, Self::Missing | Self::Null)
    }

    /// Describes the value for an error message.
    pub(super) fn describe(&self) -> String {
        match self {
            Self::Missing => "MISSING".to_owned(),
            Self::Null => "NULL".to_owned(),
            Self::Bool(truth) => truth.to_string(),
            Self::Number(number) => format!("the number {number}"),
            Self::Text(text) => format!("the text '{text:.64}'"),
            Self::Timestamp(time) => format!("the timestamp {time}"),
            Self::List(_) => "a list".to_owned(),
            Self::Object(_) => "an object".to_owned(),
        }
    }

    /// Formats the value as a CSV field. Lists and objects are formatted as JSON.
    pub(super) fn to_text(&self) -> Result<Cow<'_, str>> {
        Ok(match self {
            Self::Missing | Self::Null => Cow::Borrowed(""),
            Self::Text(text) => Cow::Borrowed(&**text),
            Self::Number(number) => number.to_string().into(),
            Self::Timestamp(time) => time.to_string().into(),
            Self::Bool(_) | Self::List(_) | Self::Object(_) => {
                let mut json = String::new();
                self.write_json(&mut json)?;
                json.into()
            }
        })
    }

    /// Fails as soon as `out` exceeds the maximum record size.
    pub(super) fn write_json(&self, out: &mut String) -> Result<()> {
        match self {
            Self::Missing | Self::Null => out.push_str("null"),
            // JSON cannot represent NaN or infinity.
            Self::Number(Number::Float(float)) if !float.is_finite() => out.push_str("null"),
            Self::Bool(truth) => out.push_str(if *truth { "true" } else { "false" }),
            Self::Number(number) => out.push_str(&number.to_string()),
            Self::Text(text) => json_string(text, out),
            Self::Timestamp(time) => json_string(&time.to_string(), out),
            Self::List(items) => {
                out.push('[');
                for (index, item) in items.iter().enumerate() {
                    out.push_str(if index > 0 { "," } else { "" });
                    item.write_json(out)?;
                }
                out.push(']');
            }
            Self::Object(fields) => {
                out.push('{');
                for (index, (name, value)) in fields.iter().enumerate() {
                    out.push_str(if index > 0 { "," } else { "" });
                    json_string(name, out);
                    out.push(':');
                    value.write_json(out)?;
                }
                out.push('}');
            }
        }
        if out.len() > RECORD_BYTES_MAX {
            Err(too_large())
        } else {
            Ok(())
        }
    }

    /// Implements `CAST`. NULL and MISSING are returned unchanged.
    pub(super) fn cast(&self, to: Type) -> Result<Self> {
        let number = || match self {
            Self::Bool(truth) => Some(Number::Int(i64::from(*truth))),
            other => other.to_number(),
        };
        let cast = match (self, to) {
            (Self::Missing | Self::Null, _) | (Self::Text(_), Type::String) => Some(self.clone()),
            (_, Type::String) => Some(Self::Text(self.to_text()?.into())),
            (_, Type::Timestamp) => self.to_timestamp().map(Self::Timestamp),
            (_, Type::Bool) => self
                .to_bool()
                .or_else(|| number().map(|it| !it.is_zero()))
                .map(Self::Bool),
            (_, Type::Int) => number().and_then(Number::to_int).map(Self::int),
            (Self::Text(text), Type::Float) => text.trim().parse().ok().map(Number::Float).map(Self::Number),
            (_, Type::Float) => number().map(|it| Self::Number(Number::Float(it.to_float()))),
            (_, Type::Decimal) => number()
                .and_then(Number::to_decimal)
                .map(Number::Decimal)
                .map(Self::Number),
        };
        cast.ok_or_else(|| {
            let to = format!("{to:?}").to_uppercase();
            let advice = match self {
                Self::Text(text) if text.is_empty() => {
                    " Cast NULLIF(column, '') to get NULL for empty fields."
                }
                _ => "",
            };
            Code::CastFailed.error(format!("Cannot cast {} to {to}.{advice}", self.describe()))
        })
    }

    /// Returns the value as a number, parsing it if it is text.
    pub(super) fn to_number(&self) -> Option<Number> {
        match self {
            Self::Number(number) => Some(*number),
            Self::Text(text) => Number::parse(text.trim()),
            _ => None,
        }
    }

    /// Returns the value as a timestamp, parsing it if it is text.
    pub(super) fn to_timestamp(&self) -> Option<Timestamp> {
        match self {
            Self::Timestamp(time) => Some(*time),
            Self::Text(text) => Timestamp::parse(text.trim()),
            _ => None,
        }
    }

    /// Returns the value as a boolean, parsing it if it is text.
    pub(super) fn to_bool(&self) -> Option<bool> {
        match self {
            Self::Bool(truth) => Some(*truth),
            Self::Text(text) if text.trim().eq_ignore_ascii_case("true") => Some(true),
            Self::Text(text) if text.trim().eq_ignore_ascii_case("false") => Some(false),
            _ => None,
        }
    }
}

pub(super) fn json_string(text: &str, out: &mut String) {
    if text
        .bytes()
        .any(|byte| byte < b' ' || byte == b'"' || byte == b'\\')
    {
        out.push_str(&serde_json::Value::from(text).to_string());
    } else {
        out.extend(["\"", text, "\""]);
    }
}

pub(super) fn too_large() -> Error {
    Code::OverMaxRecordSize.error(format!(
        "An input or output record exceeds {RECORD_BYTES_MAX} bytes or {RECORD_VALUES_MAX} values. \
         Check RecordDelimiter, select fewer columns, or use a path to select smaller JSON records, as \
         in FROM S3Object[*].items[*]."
    ))
}
