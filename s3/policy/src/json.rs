//! A JSON parser for policies. It preserves the order of fields and the original text of numbers, and rejects
//! duplicate fields, which different parsers would interpret differently.

use super::{PolicyError, Result};
use serde::de::{Deserialize, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use std::fmt;
use ullage_model::text::strip_byte_order_mark;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Json {
    Null,
    Bool(bool),
    Number(String),
    Text(String),
    List(Vec<Json>),
    Object(Vec<(String, Json)>),
}

impl Json {
    /// Parses a document, ignoring the byte order mark that some editors add.
    ///
    /// # Errors
    /// If the text is not JSON, is nested too deeply, or has a duplicate field.
    pub(super) fn parse(text: &str) -> Result<Self> {
        let read = |text: &str| {
            serde_json::from_str::<Self>(text)
                .map_err(|error| PolicyError::new(format!("Policies must be valid JSON: {error}.")))
        };
        // Parse the original text first, so that errors report the correct column.
        read(strip_byte_order_mark(text))?;
        read(&quote_inexact_numbers(strip_byte_order_mark(text)))
    }

    /// Returns the name of the value's type, for error messages.
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "a boolean",
            Self::Number(_) => "a number",
            Self::Text(_) => "a string",
            Self::List(_) => "a list",
            Self::Object(_) => "an object",
        }
    }

    pub(super) fn text(&self, element: &str) -> Result<&str> {
        match self {
            Self::Text(text) => Ok(text),
            other => Err(PolicyError::new(format!(
                "{element} must be a string, not {}.",
                other.kind()
            ))),
        }
    }

    pub(super) fn fields(&self, element: &str) -> Result<&[(String, Json)]> {
        match self {
            Self::Object(fields) => Ok(fields),
            other => Err(PolicyError::new(format!(
                "{element} must be an object, not {}.",
                other.kind()
            ))),
        }
    }

    /// Returns the elements of a list, or any other value as a one-element slice.
    pub(super) fn one_or_more(&self) -> &[Json] {
        match self {
            Self::List(values) => values,
            value => std::slice::from_ref(value),
        }
    }

    /// Returns a single string or a non-empty list of strings.
    ///
    /// # Errors
    /// If the value is anything else.
    pub(super) fn texts(&self, element: &str) -> Result<Vec<&str>> {
        let values = self.one_or_more();
        if values.is_empty() {
            return Err(PolicyError::new(format!("{element} must not be empty.")));
        }
        values.iter().map(|value| value.text(element)).collect()
    }
}

/// Puts quotes around the numbers in valid JSON whose text a parser would change, such as `1.10` and `1e3`. Conditions compare
/// the text, and treat a number and a string alike.
pub fn quote_inexact_numbers(json: &str) -> String {
    let mut quoted = String::with_capacity(json.len());
    let mut rest = json;
    while let Some(start) = rest.find(|it: char| it == '"' || it == '-' || it.is_ascii_digit()) {
        let (before, token) = rest.split_at(start);
        let is_string = token.starts_with('"');
        let length = if is_string {
            let mut is_escaped = true;
            let end = token.bytes().position(|byte| {
                let is_end = byte == b'"' && !is_escaped;
                is_escaped = byte == b'\\' && !is_escaped;
                is_end
            });
            end.map(|end| end + 1)
        } else {
            token.find(|it: char| !it.is_ascii_digit() && !"+-.eE".contains(it))
        };
        let (token, after) = token.split_at(length.unwrap_or(token.len()));
        let is_exact = is_string
            || token
                .parse::<i64>()
                .is_ok_and(|number| number.to_string() == token);
        let quote = if is_exact { "" } else { "\"" };
        quoted.extend([before, quote, token, quote]);
        rest = after;
    }
    quoted + rest
}

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Self, D::Error> {
        deserializer.deserialize_any(JsonVisitor)
    }
}

struct JsonVisitor;

impl<'de> Visitor<'de> for JsonVisitor {
    type Value = Json;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> std::result::Result<Json, E> {
        Ok(Json::Null)
    }

    fn visit_bool<E>(self, value: bool) -> std::result::Result<Json, E> {
        Ok(Json::Bool(value))
    }

    fn visit_u64<E>(self, value: u64) -> std::result::Result<Json, E> {
        Ok(Json::Number(value.to_string()))
    }

    fn visit_i64<E>(self, value: i64) -> std::result::Result<Json, E> {
        Ok(Json::Number(value.to_string()))
    }

    fn visit_f64<E>(self, value: f64) -> std::result::Result<Json, E> {
        Ok(Json::Number(value.to_string()))
    }

    fn visit_str<E>(self, value: &str) -> std::result::Result<Json, E> {
        Ok(Json::Text(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> std::result::Result<Json, A::Error> {
        let mut values = Vec::new();
        while let Some(value) = access.next_element()? {
            values.push(value);
        }
        Ok(Json::List(values))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> std::result::Result<Json, A::Error> {
        let mut fields: Vec<(String, Json)> = Vec::new();
        let mut seen = std::collections::BTreeSet::new();
        while let Some((name, value)) = access.next_entry::<String, Json>()? {
            if !seen.insert(name.clone()) {
                return Err(A::Error::custom(format_args!("duplicate field {name:?}")));
            }
            fields.push((name, value));
        }
        Ok(Json::Object(fields))
    }
}

#[cfg(test)]
mod tests {
    use super::Json;

    #[test]
    fn numbers_keep_their_original_text() {
        let written = r#"["a\"1.0\\", 1.10, 1e3, -0, 123456789012345678901234, 7, true]"#;
        let expected = r#"["a\"1.0\\", "1.10", "1e3", "-0", "123456789012345678901234", 7, true]"#;
        assert_eq!(super::quote_inexact_numbers(written), expected);
        assert_eq!(Json::parse("1.10").ok(), Some(Json::Text("1.10".to_owned())));
    }

    #[test]
    fn ignores_leading_byte_order_mark() {
        let (plain, marked) = (
            Json::parse("{\"a\": [1]}"),
            Json::parse("\u{feff}{\"a\": [1]}\r\n"),
        );
        assert!(plain.is_ok_and(|plain| marked.is_ok_and(|marked| marked == plain)));
        assert!(Json::parse("{\u{feff}}").is_err());
    }
}
