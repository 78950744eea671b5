//! The schemas of request fields that accept either a number or a string with a unit.

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use std::borrow::Cow;

/// The schema of a field that `units::bytes`, `units::seconds` or `units::milliseconds` parses.
pub(crate) enum Quantity {}

impl JsonSchema for Quantity {
    fn schema_name() -> Cow<'static, str> {
        "Quantity".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "description": "A size or duration in a request: an integer, or a string with a unit such as `2TiB` or `1h30m`.",
            "type": ["integer", "string"],
            "minimum": 0,
        })
    }
}

/// The schema of a field that `units::share` parses.
pub(crate) enum Share {}

impl JsonSchema for Share {
    fn schema_name() -> Cow<'static, str> {
        "Share".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "description": "A fraction in a request: a number from 0 to 1, or a percentage such as `99.9%`.",
            "type": ["number", "string"],
            "minimum": 0,
            "maximum": 1,
        })
    }
}
