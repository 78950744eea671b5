//! Deserializes a table of settings. Each key and value is validated during parsing, so that the parser can
//! add the line and column to an error. The messages are worded like those of serde's derive, which the CLI
//! recognizes and redacts.

use crate::setting::{Declared, Setting};
use serde::de::{DeserializeSeed, Error as _, MapAccess, Visitor};
use serde::{Deserialize as _, Deserializer};
use std::fmt;

/// Returns the defaults of `C`, overridden by the entries of `table`.
///
/// # Errors
/// A key is unknown, a value is invalid, or a required setting is missing.
pub fn deserialize<'de, C: Declared, D: Deserializer<'de>>(table: D) -> Result<C, D::Error> {
    table.deserialize_map(TableVisitor(C::default()))
}

struct TableVisitor<C>(C);

impl<'de, C: Declared> Visitor<'de> for TableVisitor<C> {
    type Value = C;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("named fields")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<C, A::Error> {
        let (mut config, settings) = (self.0, C::settings());
        let mut given = Vec::new();
        while let Some(field) = entries.next_key_seed(KeySeed(&settings))? {
            entries.next_value_seed(ValueSeed(&mut config, field))?;
            given.push(field);
        }
        let is_missing = |setting: &&Setting| setting.is_required && !given.contains(&setting.key);
        match settings.iter().find(is_missing) {
            Some(setting) => Err(A::Error::missing_field(setting.key)),
            None => Ok(config),
        }
    }
}

/// Accepts the key of one of these settings.
struct KeySeed<'a>(&'a [Setting]);

impl<'de> DeserializeSeed<'de> for KeySeed<'_> {
    type Value = &'static str;

    fn deserialize<D: Deserializer<'de>>(self, key: D) -> Result<&'static str, D::Error> {
        let key = String::deserialize(key)?;
        let Self(settings) = self;
        let Some(setting) = settings.iter().find(|setting| setting.key == key) else {
            let expected = Vec::from_iter(settings.iter().map(|setting| setting.key)).join("`, `");
            return Err(D::Error::custom(format!(
                "unknown field `{key}`, expected one of `{expected}`"
            )));
        };
        Ok(setting.key)
    }
}

/// Stores a value in this field.
struct ValueSeed<'a, C>(&'a mut C, &'static str);

impl<'de, C: Declared> DeserializeSeed<'de> for ValueSeed<'_, C> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<(), D::Error> {
        self.0.set(self.1, value)
    }
}
