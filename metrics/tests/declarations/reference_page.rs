//! Generates the rows of `docs/reference/metrics.md` from the declarations. The test fails if the page is stale, and rewrites it
//! if `ULLAGE_WRITE_GOLDEN` is set.
//!
//! The page decides only where each metric appears, because it is ordered by topic and not by struct. The declarations are
//! read from the source files: most structs are private, and a list of them could be incomplete.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

const ATTRIBUTE: &str = "#[metric(";
const ROW_START: &str = "| `ullage_";

#[test]
fn metrics_reference_is_up_to_date() {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut rows = BTreeMap::new();
    let manifest = fs::read_to_string(repository.join("Cargo.toml")).unwrap();
    let members = quoted(between(&manifest, "members = [", "]"));
    for member in members.filter(|member| *member != "metrics") {
        add_rows(&repository.join(member).join("src"), &mut rows);
    }
    let path = repository.join("docs/reference/metrics.md");
    let page = fs::read_to_string(&path).unwrap();
    let mut expected = String::new();
    for line in page.lines() {
        if line.starts_with(ROW_START) {
            let name = line.split(['`', '{']).nth(1).unwrap();
            let row = rows.remove(name);
            expected +=
                &row.unwrap_or_else(|| panic!("{name} is not declared, or metrics.md lists it twice"));
        } else {
            expected += line;
        }
        expected.push('\n');
    }
    let missing: Vec<String> = rows.into_values().collect();
    assert!(
        missing.is_empty(),
        "add these rows to the tables of metrics.md:\n{}",
        missing.join("\n")
    );
    if page != expected {
        assert!(
            std::env::var_os("ULLAGE_WRITE_GOLDEN").is_some(),
            "metrics.md does not match the declarations of the metrics: run this test with ULLAGE_WRITE_GOLDEN=1"
        );
        fs::write(path, expected).unwrap();
    }
}

/// Adds the row of each metric that is declared in or below `path`.
fn add_rows(path: &Path, rows: &mut BTreeMap<String, String>) {
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            add_rows(&entry.unwrap().path(), rows);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        let source = fs::read_to_string(path).unwrap();
        for (start, _) in source.match_indices(ATTRIBUTE) {
            let (before, declaration) = source.split_at(start);
            let name = between(declaration, "\"", "\"");
            let earlier = rows.insert(name.to_owned(), row(name, declaration, comment(before)));
            assert!(earlier.is_none(), "{name} is declared twice");
        }
    }
}

/// Returns the comment at the end of `source` as one line.
fn comment(source: &str) -> String {
    let lines = source.trim_end().lines().rev();
    let mut lines: Vec<&str> = lines.map_while(|line| line.trim().strip_prefix("///")).collect();
    lines.reverse();
    lines.concat().trim().to_owned()
}

fn row(name: &str, declaration: &str, mut description: String) -> String {
    let (attribute, field) = declaration.split_once(")]\n").unwrap();
    let field_type = between(field, ": ", ",");
    let kind = ["Counter", "Gauge", "Histogram"]
        .into_iter()
        .find(|kind| field_type.contains(kind));
    let kind = kind.unwrap().to_lowercase();
    let mut names = Vec::new();
    for label in labels(attribute) {
        let (label, values) = label.split_once(" = ").unwrap_or((label, ""));
        let label = label.trim_matches('"');
        names.push(label);
        // Values that are computed are described in the comment instead.
        let values: Vec<String> = quoted(values).map(|value| format!("`{value}`")).collect();
        if let [others @ .., last] = &values[..] {
            description += &format!(" `{label}` is {} or {last}.", others.join(", "));
        }
    }
    if names.is_empty() {
        format!("| `{name}` | {kind} | {description} |")
    } else {
        format!("| `{name}{{{}}}` | {kind} | {description} |", names.join(","))
    }
}

/// Returns the arguments of `labels(…)` in an attribute.
fn labels(attribute: &str) -> Vec<&str> {
    let Some((_, list)) = attribute.split_once("labels(") else {
        return Vec::new();
    };
    let mut labels = Vec::new();
    let mut start = 0;
    let mut depth = 0;
    for (index, letter) in list.char_indices() {
        match letter {
            '(' | '[' => depth += 1,
            ')' | ']' if depth > 0 => depth -= 1,
            ',' if depth == 0 => {
                labels.push(list[start..index].trim());
                start = index + 1;
            }
            ')' => {
                labels.push(list[start..index].trim());
                break;
            }
            _ => {}
        }
    }
    labels
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let (_, rest) = text.split_once(start).unwrap();
    rest.split_once(end).unwrap().0
}

/// Returns the contents of the string literals in `text`.
fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('"').skip(1).step_by(2)
}
