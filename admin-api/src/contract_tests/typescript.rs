//! The console's TypeScript types, generated from the OpenAPI document.
//!
//! It supports only the parts of JSON Schema that this crate's types produce, and writes what the console's formatter would.

use super::{operations, text};
use serde_json::Value;

const HEADER: &str = "\
// Generated from the admin-api crate. Do not edit: see docs/reference/admin-api.md.

/** A numeric ID. The console parses it as a string if a number cannot hold it exactly. */
export type Id = number | string;
";

/// Integer fields with these names hold 64-bit IDs.
const ID_FIELDS: &[&str] = &["lease", "revoked", "session", "user", "vendor"];

pub(super) fn module(document: &Value) -> String {
    let mut code = HEADER.to_owned();
    for (name, schema) in document["components"]["schemas"].as_object().unwrap() {
        code += &format!("\n{}", comment("", &schema["description"]));
        code += &match schema["properties"].as_object() {
            Some(properties) => {
                let required = schema["required"]
                    .as_array()
                    .map(Vec::as_slice)
                    .unwrap_or_default();
                let fields = properties.iter().map(|(key, property)| {
                    let is_required = required.iter().any(|it| text(it) == key.as_str());
                    comment("  ", &property["description"]) + field("  ", key, is_required, property).as_str()
                });
                format!("export interface {name} {{\n{}}}\n", fields.collect::<String>())
            }
            None => format!("export type {name} = {};\n", type_of(schema, "")),
        };
    }
    code += "\n/** The query, request body and response of each route. */\nexport interface Routes {\n";
    for (route, operation) in operations(document) {
        code += &comment("  ", &operation["summary"]);
        code += &format!("  \"{route}\": {{\n{}  }};\n", route_fields(operation));
    }
    code + "}\n"
}

fn route_fields(operation: &Value) -> String {
    let mut code = String::new();
    let parameters = operation["parameters"].as_array().into_iter().flatten();
    let query: String = parameters
        .filter(|it| text(&it["in"]) == "query")
        .map(|it| field("      ", text(&it["name"]), is_required(it), &it["schema"]))
        .collect();
    if !query.is_empty() {
        code += &format!("    query: {{\n{query}    }};\n");
    }
    if let Some(body) = operation.get("requestBody") {
        code += &field("    ", "body", is_required(body), json_schema(body));
    }
    code += &field(
        "    ",
        "response",
        true,
        json_schema(&operation["responses"]["200"]),
    );
    code
}

fn is_required(object: &Value) -> bool {
    object["required"].as_bool().unwrap_or(false)
}

fn json_schema(body: &Value) -> &Value {
    &body["content"]["application/json"]["schema"]
}

fn comment(indent: &str, description: &Value) -> String {
    match description.as_str() {
        Some(text) => format!(
            "{indent}/** {} */\n",
            text.replace('\n', " ").replace("*/", "*\\/")
        ),
        None => String::new(),
    }
}

fn field(indent: &str, name: &str, is_required: bool, schema: &Value) -> String {
    let optional = if is_required { "" } else { "?" };
    format!("{indent}{name}{optional}: {};\n", type_of(schema, name))
}

/// Returns the TypeScript type for the schema of the field `name`.
fn type_of(schema: &Value, name: &str) -> String {
    if let Some(reference) = schema["$ref"].as_str() {
        return reference.rsplit('/').next().unwrap().to_owned();
    }
    if let Some(value) = schema.get("const") {
        return value.to_string();
    }
    let alternatives: Vec<String> = if let Some(values) = schema["enum"].as_array() {
        values.iter().map(Value::to_string).collect()
    } else if let Some(schemas) = schema["anyOf"].as_array().or(schema["oneOf"].as_array()) {
        schemas.iter().map(|it| type_of(it, name)).collect()
    } else if let Some(kinds) = schema["type"].as_array() {
        kinds
            .iter()
            .map(|kind| single_type(text(kind), schema, name))
            .collect()
    } else {
        vec![single_type(text(&schema["type"]), schema, name)]
    };
    alternatives.join(" | ")
}

fn single_type(kind: &str, schema: &Value, name: &str) -> String {
    match kind {
        "integer" if ID_FIELDS.contains(&name) => "Id".to_owned(),
        "integer" => "number".to_owned(),
        "array" => format!("{}[]", type_of(&schema["items"], "")),
        "object" => format!("Record<string, {}>", type_of(&schema["additionalProperties"], "")),
        "" => "unknown".to_owned(),
        primitive => primitive.to_owned(),
    }
}
