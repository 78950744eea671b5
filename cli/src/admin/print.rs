//! Answers as JSON for programs and as tables for people.

use super::units;
use crate::escape;
use serde_json::Value;
use std::io::{IsTerminal as _, Write as _};
use unicode_width::UnicodeWidthStr as _;

/// A table of text.
#[derive(Debug, Default)]
pub struct Table {
    heads: Vec<Cell>,
    rows: Vec<Vec<Cell>>,
}

/// How a table writes sizes and durations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Numbers {
    /// `4.0 MiB`.
    InUnits,
    /// `4194304`.
    Exact,
}

#[derive(Debug)]
struct Cell {
    exact: String,
    /// `None` if it has no unit.
    in_units: Option<String>,
}

/// Prints `value` as JSON on standard output.
pub fn json(value: &Value) -> anyhow::Result<()> {
    let text = serde_json::to_string_pretty(value)?;
    print(&format!("{text}\n"))
}

/// Prints `table` on standard output.
pub fn text(table: &Table, numbers: Numbers) -> anyhow::Result<()> {
    if table.rows.is_empty() && !table.heads.is_empty() {
        eprintln!("There is nothing to show.");
    }
    print(&table.to_text(numbers))
}

/// Prints those of `texts` that are not empty, with empty lines between them.
pub fn paragraphs(texts: &[String]) -> anyhow::Result<()> {
    let texts = texts.iter().map(|text| text.trim_end());
    let texts: Vec<&str> = texts.filter(|text| !text.is_empty()).collect();
    print(&format!("{}\n", texts.join("\n\n")))
}

/// Prints CSV. It has no escapes, so files and programs get it as it is.
pub fn csv(text: &str) -> anyhow::Result<()> {
    match std::io::stdout().is_terminal() {
        true => print(ullage_model::text::unmarked(text)),
        false => write(text),
    }
}

/// Prints `text` on standard output, with control characters written out.
pub fn print(text: &str) -> anyhow::Result<()> {
    write(&escape::lines(text))
}

fn write(text: &str) -> anyhow::Result<()> {
    match std::io::stdout().lock().write_all(text.as_bytes()) {
        // The reader has seen enough.
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(()),
        other => Ok(other?),
    }
}

impl Table {
    /// A row per entry of the list `value`, a column per (head, JSON pointer). A `*` in a pointer stands for
    /// every entry of a list.
    pub fn rows(value: &Value, columns: &[(&str, &str)]) -> Self {
        let heads = columns.iter().map(|(head, _)| Cell::head(head)).collect();
        let entries = value.as_array().map(Vec::as_slice).unwrap_or_default();
        let row = |entry: &Value| columns.iter().map(|(_, at)| cell_at(entry, at)).collect();
        Self {
            heads,
            rows: entries.iter().map(row).collect(),
        }
    }

    /// A line per field of the object `value`; fields of objects in it are named `outer.inner`.
    pub fn facts(value: &Value) -> Self {
        let mut rows = Vec::new();
        facts_of("", value, &mut rows);
        Self {
            heads: Vec::new(),
            rows,
        }
    }

    /// Adds the lines of [`Self::facts`] for one field.
    pub fn add_fact(&mut self, name: &str, value: &Value) {
        facts_of(name, value, &mut self.rows);
    }

    /// `fat show`: a row per copy of each chunk.
    pub fn object(value: &Value) -> Self {
        let heads = [
            "CHUNK", "OFFSET", "BYTES", "VENDOR", "LEASE", "PIECES", "SCORE", "STATE", "NAME",
        ];
        let heads = heads.map(Cell::head).into();
        let mut rows = Vec::new();
        if value["inline"] == true {
            rows.push(vec![
                Cell::plain("in the FAT itself"),
                Cell::plain("0"),
                cell_at(value, "/length"),
            ]);
        }
        for chunk in list(value, "chunks") {
            for copy in list(chunk, "copies") {
                let of_chunk = ["/chunk", "/offset", "/length"].map(|at| cell_at(chunk, at));
                let of_copy =
                    ["/vendor", "/lease", "/pieces", "/score", "/state", "/name"].map(|at| cell_at(copy, at));
                rows.push(of_chunk.into_iter().chain(of_copy).collect());
            }
        }
        Self { heads, rows }
    }

    /// Whether it has no rows.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Its lines, columns aligned.
    pub fn to_text(&self, numbers: Numbers) -> String {
        let heads = std::iter::once(&self.heads).filter(|heads| !heads.is_empty());
        let rows = heads.chain(&self.rows);
        let rows: Vec<Vec<&str>> = rows
            .map(|row| row.iter().map(|cell| cell.text(numbers)).collect())
            .collect();
        aligned(&rows)
    }
}

impl Cell {
    fn plain(text: &str) -> Self {
        Self {
            exact: printable(text),
            in_units: None,
        }
    }

    fn head(text: &str) -> Self {
        Self {
            exact: text.to_owned(),
            in_units: Some(units::head(text).to_owned()),
        }
    }

    fn of(path: &str, value: Option<&Value>) -> Self {
        Self {
            exact: cell(value),
            in_units: value.and_then(|value| units::in_units(path, value)),
        }
    }

    /// `4194304 (4.0 MiB)`; the number alone where the unit does not change it.
    fn keep_exact(&mut self) {
        let words = self
            .in_units
            .take()
            .filter(|words| words.split(' ').next() != Some(self.exact.as_str()));
        self.in_units = words.map(|words| format!("{} ({words})", self.exact));
    }

    fn text(&self, numbers: Numbers) -> &str {
        match (&self.in_units, numbers) {
            (Some(words), Numbers::InUnits) => words,
            _ => &self.exact,
        }
    }
}

/// A line for each row, its cells padded by the columns that they take on a terminal.
pub fn aligned<T: AsRef<str>>(rows: &[Vec<T>]) -> String {
    let mut widths = vec![0_usize; rows.iter().map(Vec::len).max().unwrap_or(0)];
    for row in rows {
        for (cell, width) in row.iter().zip(&mut widths) {
            *width = cell.as_ref().width().max(*width);
        }
    }
    let mut text = String::new();
    for row in rows {
        let mut padding = 0;
        for (cell, width) in row.iter().zip(&widths) {
            text.extend(std::iter::repeat_n(' ', padding));
            text.push_str(cell.as_ref());
            padding = width - cell.as_ref().width() + 2;
        }
        text.push('\n');
    }
    text
}

/// The entries of the list in `field`; none if there is no list.
pub fn list<'a>(value: &'a Value, field: &str) -> &'a [Value] {
    value
        .get(field)
        .and_then(Value::as_array)
        .map(Vec::as_slice)
        .unwrap_or_default()
}

fn facts_of(prefix: &str, value: &Value, rows: &mut Vec<Vec<Cell>>) {
    let Some(fields) = value.as_object() else {
        let mut fact = Cell::of(prefix, Some(value));
        fact.keep_exact();
        rows.push(vec![Cell::plain(prefix), fact]);
        return;
    };
    for (name, value) in fields {
        let name = if prefix.is_empty() {
            name.clone()
        } else {
            format!("{prefix}.{name}")
        };
        facts_of(&name, value, rows);
    }
}

fn cell_at(entry: &Value, at: &str) -> Cell {
    let Some((list, rest)) = at.split_once("/*") else {
        return Cell::of(at, entry.pointer(at));
    };
    let entries = entry
        .pointer(list)
        .and_then(Value::as_array)
        .map(Vec::as_slice)
        .unwrap_or_default();
    let entries: Vec<Cell> = entries.iter().map(|entry| cell_at(entry, rest)).collect();
    let joined = |numbers| {
        let texts: Vec<&str> = entries.iter().map(|cell| cell.text(numbers)).collect();
        texts.join(", ")
    };
    Cell {
        exact: joined(Numbers::Exact),
        in_units: Some(joined(Numbers::InUnits)),
    }
}

/// `text` without what would change the terminal or break the table: control characters and the like are escaped.
fn printable(text: &str) -> String {
    escape::line(&text.replace('\\', r"\\"))
}

/// One value as people read it. Lists become their entries, separated by commas; objects their values.
fn cell(value: Option<&Value>) -> String {
    match value {
        None | Some(Value::Null) => "-".to_owned(),
        Some(Value::String(text)) if text.is_empty() => "-".to_owned(),
        Some(Value::Array(entries)) if entries.is_empty() => "-".to_owned(),
        Some(Value::String(text)) => printable(text),
        Some(Value::Array(entries)) => {
            let entries: Vec<String> = entries.iter().map(|entry| cell(Some(entry))).collect();
            entries.join(", ")
        }
        Some(Value::Object(fields)) => {
            let fields: Vec<String> = fields.values().map(|value| cell(Some(value))).collect();
            fields.join(":")
        }
        Some(Value::Number(number)) if number.is_f64() => number.as_f64().map_or_else(String::new, real),
        Some(other) => other.to_string(),
    }
}

/// What was measured, no finer than it matters.
fn real(number: f64) -> String {
    if number.fract() == 0.0 {
        format!("{number:.0}")
    } else {
        format!("{number:.2}")
    }
}

#[cfg(test)]
mod tests {
    use super::{Numbers, Table};
    use serde_json::json;

    #[test]
    fn tables_are_aligned_and_control_characters_do_not_reach_the_terminal() {
        let value = json!([{"a": "x", "b": {"c": 1}, "d": [{"e": 7}, {"e": 8}]}, {"a": "long\u{1b}[31m", "b": {"c": 22}}]);
        let listed = Table::rows(&value, &[("E", "/d/*/e")]).to_text(Numbers::InUnits);
        assert!(listed.contains("7, 8"), "{listed}");
        let text = Table::rows(&value, &[("A", "/a"), ("C", "/b/c")]).to_text(Numbers::InUnits);
        assert_eq!(text.lines().count(), 3);
        assert!(!text.contains('\u{1b}'));
        let columns: Vec<usize> = text.lines().map(|line| line.rfind("  ").unwrap_or(0)).collect();
        assert!(columns.windows(2).all(|pair| pair[0] == pair[1]), "{text}");
    }
}
