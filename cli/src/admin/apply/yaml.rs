//! Reads the YAML (or JSON) of `ullage admin apply`.
//!
//! YAML guesses the type of an unquoted scalar, which turns the account `000000000002` into the number 2 and the tag value `no`
//! into `false`. Policies compare text, so a [`Node`] records where each scalar is in the source and takes its text from there.
//!
//! Documents contain secret keys. Errors therefore give the line, the column and the cause, and never an excerpt.

use serde::de::{DeserializeOwned, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_saphyr::{
    Error, Location, MessageFormatter as _, NonFiniteFloatPolicy, Options, Spanned, UserMessageFormatter,
};
use std::fmt;
use ullage_model::parse_error::{describe_type, is_field_name, redact};

/// How a condition operator reads its values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operand {
    Text,
    /// YAML's `yes` and `no` mean `true` and `false`.
    Boolean,
    /// `1e+06` is written out.
    Number,
}

impl Operand {
    fn of(operator: &str) -> Self {
        match operator.rsplit(':').next().unwrap_or_default() {
            "Bool" | "BoolIfExists" | "Null" => Self::Boolean,
            name if name.starts_with("Numeric") || name.starts_with("Date") => Self::Number,
            _ => Self::Text,
        }
    }
}

/// Any YAML value with its position.
#[derive(Debug, Deserialize)]
#[serde(transparent)]
pub(super) struct Node(Spanned<Content>);

#[derive(Debug)]
enum Content {
    /// An empty value, `~` or `null`.
    Empty,
    Text(String),
    Number,
    Boolean(bool),
    List(Vec<Node>),
    Mapping(Vec<(Spanned<String>, Node)>),
}

/// Parses `source`. Returns `None` if it contains nothing but comments.
pub(super) fn parse<T: DeserializeOwned>(source: &str) -> Result<Option<T>, String> {
    let mut options = Options::default();
    // The limits on the expanded size stop alias bombs. The ratio would also reject one anchor that is used 100 times.
    options.budget = serde_saphyr::budget! { enforce_alias_anchor_ratio: false };
    // `Null` is a condition operator.
    options.null_as_string = true;
    options.non_finite_float_policy = NonFiniteFloatPolicy::PassThrough;
    options.with_snippet = false;
    serde_saphyr::from_str_with_options(source, options).map_err(|error| {
        let cause = cause(error.original_error());
        match error.location() {
            Some(location) => at(location, &cause),
            None => cause,
        }
    })
}

fn at(location: Location, cause: &str) -> String {
    format!("line {}, column {}: {cause}", location.line(), location.column())
}

fn cause(error: &Error) -> String {
    match error {
        Error::Budget { .. }
        | Error::AliasReplayCounterOverflow { .. }
        | Error::AliasReplayLimitExceeded { .. }
        | Error::AliasExpansionLimitExceeded { .. }
        | Error::AliasReplayStackDepthExceeded { .. } => {
            "the document is too large or too deeply nested once its aliases are expanded; split it"
                .to_owned()
        }
        // In `{secret_key: a,b}`, the second half of the secret is read as a field.
        Error::SerdeUnknownField { expected, .. } if expected.contains(&"secret_key") => {
            format!("unknown field, expected one of {}", expected.join(", "))
        }
        Error::DuplicateMappingKey { key, .. } => match key.as_deref().filter(|key| is_field_name(key)) {
            Some(key) => format!("duplicate key `{key}`"),
            None => "duplicate key".to_owned(),
        },
        Error::MultipleDocuments { .. } => {
            "a second YAML document starts here; apply one at a time".to_owned()
        }
        Error::InvalidScalar { ty, .. } => format!("expected {}", describe_type(ty)),
        Error::Unexpected { expected, .. } => {
            format!(
                "expected {}",
                expected.trim_end_matches(" start").replace("sequence", "list")
            )
        }
        Error::UnknownAnchor { .. } => "unknown alias; quote a value that starts with `*`".to_owned(),
        Error::UnsupportedTag { .. }
        | Error::RoboticsTagDisabled { .. }
        | Error::TaggedStructFieldName { .. }
        | Error::TaggedScalarCannotDeserializeIntoString { .. } => {
            "unexpected YAML tag; quote a value that starts with `!`".to_owned()
        }
        Error::ExternalMessage { msg, .. } if msg.starts_with("unexpected character") => {
            "unexpected character; quote a value that starts with punctuation".to_owned()
        }
        other => redact(&UserMessageFormatter.format_message(other)),
    }
}

impl Node {
    /// Returns an error message that starts with the position of this value.
    pub(super) fn error(&self, cause: &str) -> String {
        at(self.0.referenced, cause)
    }

    /// Converts a policy, or a part of one, to JSON in which every scalar is a string with the text from `source`.
    pub(super) fn to_json(&self, source: &str) -> Result<Value, String> {
        self.convert(source, Operand::Text)
    }

    fn convert(&self, source: &str, operand: Operand) -> Result<Value, String> {
        Ok(match &self.0.value {
            Content::Empty => Value::Null,
            Content::Text(text) => text.as_str().into(),
            Content::Boolean(value) if operand == Operand::Boolean => value.to_string().into(),
            Content::Number | Content::Boolean(_) => {
                let text = self.text_in(source);
                let text = text.ok_or_else(|| self.error("put this value in quotes"))?;
                match text.parse::<f64>() {
                    Ok(number) if operand == Operand::Number => number.to_string().into(),
                    _ => text.into(),
                }
            }
            Content::List(items) => {
                let items = items.iter().map(|item| item.convert(source, operand));
                Value::Array(items.collect::<Result<_, _>>()?)
            }
            Content::Mapping(entries) => {
                let entries = entries.iter().map(|(key, value)| {
                    let operand = match value.0.value {
                        Content::Mapping(_) => Operand::of(&key.value),
                        _ => operand,
                    };
                    Ok((key.value.clone(), value.convert(source, operand)?))
                });
                Value::Object(entries.collect::<Result<_, String>>()?)
            }
        })
    }

    fn text_in<'a>(&self, source: &'a str) -> Option<&'a str> {
        let span = self.0.defined.span();
        let start = usize::try_from(span.byte_offset()?).ok()?;
        let length = usize::try_from(span.byte_len()?).ok()?;
        source.get(start..)?.get(..length)
    }

    /// Whether this is text from several lines, which YAML has joined with spaces.
    fn joins_lines(&self, source: &str) -> bool {
        matches!(&self.0.value, Content::Text(text) if text.contains(' '))
            && self
                .text_in(source)
                .is_some_and(|typed| typed.trim().contains('\n'))
    }

    /// Rejects empty values, which are usually template variables that were not set. Only `headings` may be empty.
    pub(super) fn reject_empty_values(&self, headings: &[&str]) -> Result<(), String> {
        match &self.0.value {
            Content::Empty => Err(self.error("this list entry is empty; give it a value or remove it")),
            Content::List(items) => items
                .iter()
                .try_for_each(|item| item.reject_empty_values(headings)),
            Content::Mapping(entries) => entries.iter().try_for_each(|(key, value)| match value.0.value {
                Content::Empty if headings.contains(&key.value.as_str()) => Ok(()),
                Content::Empty => {
                    let name = match is_field_name(&key.value) {
                        true => format!("`{}`", key.value),
                        false => "this key".to_owned(),
                    };
                    Err(at(
                        key.referenced,
                        &format!("{name} is empty; give it a value or remove it"),
                    ))
                }
                _ => value.reject_empty_values(headings),
            }),
            Content::Text(_) | Content::Number | Content::Boolean(_) => Ok(()),
        }
    }

    /// Rejects a value that has absorbed the `secret_key` after it, as YAML does when the colon or a comma is missing. Later
    /// messages quote names and policies, and would print the secret with them. Also rejects a secret that has absorbed the
    /// line after it, which may be the user's policy.
    pub(super) fn reject_absorbed_secrets(&self, source: &str) -> Result<(), String> {
        let is_field = |word: &str| word.starts_with("secret_key") || word.starts_with("secretKey");
        match &self.0.value {
            Content::Text(text) if text.split_whitespace().skip(1).any(is_field) => Err(self.error(
                "this value runs into the `secret_key` after it; check the indentation, the colon and the commas",
            )),
            Content::List(items) => items.iter().try_for_each(|item| item.reject_absorbed_secrets(source)),
            Content::Mapping(entries) => entries.iter().try_for_each(|(key, value)| {
                if is_field(&key.value) && value.joins_lines(source) {
                    return Err(value.error("this value continues on the next line; check the indentation and the colon there"));
                }
                value.reject_absorbed_secrets(source)
            }),
            _ => Ok(()),
        }
    }
}

impl<'de> Deserialize<'de> for Content {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ContentVisitor)
    }
}

struct ContentVisitor;

impl<'de> Visitor<'de> for ContentVisitor {
    type Value = Content;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<Content, E> {
        Ok(Content::Empty)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Content, E> {
        Ok(Content::Boolean(value))
    }

    fn visit_u64<E>(self, _: u64) -> Result<Content, E> {
        Ok(Content::Number)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Content, E> {
        Ok(Content::Number)
    }

    fn visit_u128<E>(self, _: u128) -> Result<Content, E> {
        Ok(Content::Number)
    }

    fn visit_i128<E>(self, _: i128) -> Result<Content, E> {
        Ok(Content::Number)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Content, E> {
        Ok(Content::Number)
    }

    fn visit_str<E>(self, text: &str) -> Result<Content, E> {
        Ok(Content::Text(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Content, A::Error> {
        let items = std::iter::from_fn(|| access.next_element().transpose());
        items.collect::<Result<_, _>>().map(Content::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Content, A::Error> {
        let entries = std::iter::from_fn(|| access.next_entry().transpose());
        entries.collect::<Result<_, _>>().map(Content::Mapping)
    }
}
