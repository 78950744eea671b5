//! Generates the OpenAPI document, the console's types and the route table from the route declarations, and checks that the
//! checked-in files are current. `ULLAGE_WRITE_GOLDEN=1` rewrites them.

mod compatibility;
mod openapi;
mod typescript;
mod units;

pub(crate) use openapi::Operation;
pub(crate) use units::{Quantity, Share};

use serde_json::Value;
use std::path::{Path, PathBuf};

/// The route table is the rest of `docs/reference/admin-api.md` after this line.
const TABLE_MARKER: &str = "<!-- The table below is generated. -->\n";

#[test]
fn generated_files_are_current() {
    let document = openapi::document();
    let page = std::fs::read_to_string(in_repository("docs/reference/admin-api.md")).unwrap();
    let (prose, _) = page.split_once(TABLE_MARKER).unwrap();
    for (file, expected) in [
        ("docs/openapi.json", format!("{document:#}\n")),
        ("console/src/api-types.ts", typescript::module(&document)),
        (
            "docs/reference/admin-api.md",
            format!("{prose}{TABLE_MARKER}\n{}", route_table(&document)),
        ),
    ] {
        let path = in_repository(file);
        // Rewriting an unchanged OpenAPI document would make Cargo rebuild the gateway, which includes it.
        if std::fs::read_to_string(&path).is_ok_and(|actual| actual == expected) {
            continue;
        }
        assert!(
            std::env::var_os("ULLAGE_WRITE_GOLDEN").is_some(),
            "{file} is stale: run the tests of ullage-admin-api with ULLAGE_WRITE_GOLDEN=1 and commit the result"
        );
        std::fs::write(&path, expected).unwrap();
    }
}

fn in_repository(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file)
}

fn route_table(document: &Value) -> String {
    let mut table = String::from("| route | caller | description |\n|---|---|---|\n");
    for (route, operation) in operations(document) {
        let (caller, summary) = (text(&operation["x-ullage-access"]), text(&operation["summary"]));
        table += &format!("| `{route}` | {caller} | {summary} |\n");
    }
    table
}

/// Returns each operation with its method and path, such as `GET /v1/status`.
fn operations(document: &Value) -> Vec<(String, &Value)> {
    let mut operations = Vec::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            operations.push((format!("{} {path}", method.to_uppercase()), operation));
        }
    }
    operations
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
