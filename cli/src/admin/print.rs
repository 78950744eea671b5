//! Prints responses as JSON for programs or as tables for people.

use super::units::{self, Unit};
use super::{suggestion, terms};
use crate::escape;
use serde_json::Value;
use std::io::{IsTerminal as _, Write as _};
use unicode_width::UnicodeWidthStr as _;

/// Prints the result of a command in the format that `--json`, `--exact` and `--human` select.
#[derive(Clone, Copy, Debug, Default)]
pub struct Printer {
    is_json: bool,
    is_exact: bool,
    is_human: bool,
}

#[derive(Debug, Default)]
pub struct Table {
    headings: Vec<Cell>,
    rows: Vec<Vec<Cell>>,
}

/// How a table formats sizes and durations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Numbers {
    /// `4.0 MiB`.
    InUnits,
    /// `4194304`.
    Exact,
}

/// A table cell. Its text is already escaped.
#[derive(Debug)]
pub struct Cell {
    exact: String,
    /// `None` if the value has no unit.
    in_units: Option<String>,
}

/// The heading of a column, and the function that returns its cell for an entry.
pub type Column<T> = (&'static str, fn(&T) -> Cell);

/// A value without a unit that a table can show. A missing or empty value is shown as `-`.
pub trait ToCell {
    fn cell(&self) -> Cell;
}

impl Printer {
    pub fn new(options: &super::Options) -> Self {
        Self {
            is_json: options.json,
            is_exact: options.exact,
            is_human: options.human,
        }
    }

    /// Rounds to units even in a pipe, unless `--exact` is given.
    pub fn in_units(self) -> Self {
        Self {
            is_human: true,
            ..self
        }
    }

    pub fn is_json(self) -> bool {
        self.is_json
    }

    /// Returns whether the output is text for a terminal, which no script depends on.
    pub fn is_terminal(self) -> bool {
        !self.is_json && std::io::stdout().is_terminal()
    }

    /// Units are the default only on a terminal, because scripts cut plain numbers out of the columns.
    pub fn numbers(self) -> Numbers {
        if !self.is_exact && (self.is_human || std::io::stdout().is_terminal()) {
            Numbers::InUnits
        } else {
            Numbers::Exact
        }
    }

    /// Prints `value` with `--json`, and otherwise `table`.
    pub fn table(self, value: &Value, table: &Table) -> anyhow::Result<()> {
        self.report(value, "", table, "")
    }

    /// Prints `value` with `--json`, and otherwise a line for each of its fields.
    pub fn facts(self, value: &Value) -> anyhow::Result<()> {
        self.table(value, &Table::facts(value))
    }

    /// Like [`Self::table`], with text above and below the table. The caller must pass every string of the gateway in those texts
    /// through [`escape::line`], so that a name cannot add a line.
    pub fn report(self, value: &Value, above: &str, table: &Table, below: &str) -> anyhow::Result<()> {
        if self.is_json {
            return json(value);
        }
        let print_text = |text: &str| match self.is_terminal() {
            true => print(&suggestion::connect(text)),
            false => print(text),
        };
        print_text(above)?;
        if table.rows.is_empty() && !table.headings.is_empty() {
            eprintln!("No results.");
        }
        print(&table.to_text(self.numbers()))?;
        print_text(below)
    }
}

/// Returns whether a person can answer [`confirm`].
pub fn is_interactive() -> bool {
    std::io::stdin().is_terminal() && std::io::stdout().is_terminal()
}

/// Shows `consequence` and asks whether to continue. Fails unless the operator agrees, and always without a terminal. Every command that
/// erases or overwrites data calls this before it changes anything, unless it was given `--yes`.
pub fn confirm(consequence: &str) -> anyhow::Result<()> {
    if !is_interactive() {
        anyhow::bail!(crate::BadConfiguration(format!(
            "confirmation is required, but there is no terminal. {consequence}\nWhat to do: add --yes to accept that"
        )));
    }
    crate::output::out(format_args!("{consequence}\nContinue? [y/N] "));
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    let is_agreed = matches!(answer.trim().to_lowercase().as_str(), "y" | "yes");
    anyhow::ensure!(is_agreed, "cancelled; nothing was changed");
    Ok(())
}

/// Prints `value` as JSON on standard output.
pub fn json(value: &Value) -> anyhow::Result<()> {
    let text = serde_json::to_string_pretty(value)?;
    print(&format!("{text}\n"))
}

/// Prints the non-empty `texts`, separated by blank lines.
pub fn paragraphs(texts: &[String]) -> anyhow::Result<()> {
    let texts = texts.iter().map(|text| text.trim_end());
    let texts: Vec<&str> = texts.filter(|text| !text.is_empty()).collect();
    print(&format!("{}\n", texts.join("\n\n")))
}

/// Returns each of `texts` on a line of its own, with control characters escaped.
pub fn lines(texts: &[String]) -> String {
    texts.iter().map(|text| escape::line(text) + "\n").collect()
}

/// Prints CSV. CSV has no escape sequences for control characters, so files and pipes receive it unchanged.
pub fn csv(text: &str) -> anyhow::Result<()> {
    match std::io::stdout().is_terminal() {
        true => print(ullage_model::text::strip_byte_order_mark(text)),
        false => write(text),
    }
}

/// Prints `text` on standard output, with control characters escaped.
pub fn print(text: &str) -> anyhow::Result<()> {
    write(&escape::lines(text))
}

fn write(text: &str) -> anyhow::Result<()> {
    match std::io::stdout().lock().write_all(text.as_bytes()) {
        // The reader closed the pipe, as `head` does.
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(()),
        other => Ok(other?),
    }
}

impl Table {
    /// Returns a table with a row for each entry.
    pub fn rows<T>(entries: &[T], columns: &[Column<T>]) -> Self {
        let mut table = Self::new(&Vec::from_iter(columns.iter().map(|(head, _)| *head)));
        for entry in entries {
            table.push(columns.iter().map(|(_, cell)| cell(entry)).collect());
        }
        table
    }

    /// Returns a table without rows, for rows that do not come from a single list.
    pub fn new(heads: &[&str]) -> Self {
        Self {
            headings: heads.iter().map(|head| Cell::head(head)).collect(),
            rows: Vec::new(),
        }
    }

    pub fn push(&mut self, row: Vec<Cell>) {
        self.rows.push(row);
    }

    /// Returns a table with one row for each field of the object `value`. Nested fields are named
    /// `outer.inner`.
    pub fn facts(value: &Value) -> Self {
        let mut rows = Vec::new();
        add_field_rows("", value, &mut rows);
        Self {
            headings: Vec::new(),
            rows,
        }
    }

    /// Adds the rows that [`Self::facts`] would produce for one field.
    pub fn add_fact(&mut self, name: &str, value: &Value) {
        add_field_rows(name, value, &mut self.rows);
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Renders the table with aligned columns.
    pub fn to_text(&self, numbers: Numbers) -> String {
        let heads = std::iter::once(&self.headings).filter(|heads| !heads.is_empty());
        let rows = heads.chain(&self.rows);
        let rows: Vec<Vec<&str>> = rows
            .map(|row| row.iter().map(|cell| cell.text(numbers)).collect())
            .collect();
        aligned(&rows)
    }
}

impl Cell {
    /// Returns the cell for a number with a unit, or `-` for `None`.
    pub fn with_unit(number: impl Into<Option<u64>>, unit: Unit) -> Self {
        let number: Option<u64> = number.into();
        Self {
            in_units: number.map(|number| unit.format(number)),
            ..number.cell()
        }
    }

    pub fn bytes(bytes: impl Into<Option<u64>>) -> Self {
        Self::with_unit(bytes, Unit::Bytes)
    }

    /// Returns the cell for an enumerated value of the JSON field `field`, in standard terms.
    pub fn term(field: &str, value: &str) -> Self {
        terms::value(field, value).cell()
    }

    /// Returns the cell for a measurement, which is rounded down if it is shown with its unit.
    pub fn measured(number: Option<f64>, unit: Unit) -> Self {
        Self {
            in_units: number.map(|number| unit.format(units::whole(number))),
            ..number.cell()
        }
    }

    /// Returns the cell for a ratio from 0 to 1.
    pub fn ratio(ratio: Option<f64>) -> Self {
        Self {
            in_units: ratio.map(units::percent),
            ..ratio.cell()
        }
    }

    /// Joins cells with commas. No cells give an empty cell, whereas an empty list is shown as `-`.
    pub fn joined(cells: impl Iterator<Item = Self>) -> Self {
        let cells: Vec<Self> = cells.collect();
        let joined = |numbers| Vec::from_iter(cells.iter().map(|cell| cell.text(numbers))).join(", ");
        Self {
            exact: joined(Numbers::Exact),
            in_units: Some(joined(Numbers::InUnits)),
        }
    }

    fn plain(text: &str) -> Self {
        Self {
            exact: printable(text),
            in_units: None,
        }
    }

    fn head(text: &str) -> Self {
        Self {
            exact: text.to_owned(),
            in_units: Some(units::heading_without_unit(text).to_owned()),
        }
    }

    /// Returns the cell for the field at `path`: `4194304 (4.0 MiB)`, or the number alone where the unit does not change it.
    fn fact(path: &str, value: &Value) -> Self {
        if let Some(text) = value.as_str() {
            return Self::term(path, text);
        }
        let exact = value.cell().exact;
        let formatted = units::in_units(path, value)
            .filter(|formatted| formatted.split(' ').next() != Some(exact.as_str()));
        Self {
            in_units: formatted.map(|formatted| format!("{exact} ({formatted})")),
            exact,
        }
    }

    fn text(&self, numbers: Numbers) -> &str {
        match (&self.in_units, numbers) {
            (Some(formatted), Numbers::InUnits) => formatted,
            _ => &self.exact,
        }
    }
}

impl ToCell for str {
    fn cell(&self) -> Cell {
        Cell::plain(if self.is_empty() { "-" } else { self })
    }
}

impl ToCell for String {
    fn cell(&self) -> Cell {
        self.as_str().cell()
    }
}

impl<T: ToCell + ?Sized> ToCell for &T {
    fn cell(&self) -> Cell {
        T::cell(self)
    }
}

impl<T: ToCell> ToCell for Option<T> {
    fn cell(&self) -> Cell {
        self.as_ref().map_or_else(|| Cell::plain("-"), T::cell)
    }
}

impl<T: ToCell> ToCell for Vec<T> {
    fn cell(&self) -> Cell {
        match self.is_empty() {
            true => Cell::plain("-"),
            false => Cell::joined(self.iter().map(T::cell)),
        }
    }
}

/// Shows a measurement with at most two decimals.
impl ToCell for f64 {
    fn cell(&self) -> Cell {
        let decimals = if self.fract() == 0.0 { 0 } else { 2 };
        Cell::plain(&format!("{self:.decimals$}"))
    }
}

/// Shows an object as its values, separated by colons.
impl ToCell for Value {
    fn cell(&self) -> Cell {
        match self {
            Self::Null => Cell::plain("-"),
            Self::String(text) => text.cell(),
            Self::Array(entries) => entries.cell(),
            Self::Object(fields) => Cell {
                exact: Vec::from_iter(fields.values().map(|value| value.cell().exact)).join(":"),
                in_units: None,
            },
            Self::Number(number) if number.is_f64() => number.as_f64().cell(),
            other => Cell::plain(&other.to_string()),
        }
    }
}

macro_rules! displayed_cells {
    ($($type:ty),+) => {$(
        impl ToCell for $type {
            fn cell(&self) -> Cell {
                Cell::plain(&self.to_string())
            }
        }
    )+};
}

displayed_cells!(bool, u8, u16, u32, u64, usize);

/// Returns one line per row, with each cell padded according to its display width on a terminal.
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

fn add_field_rows(prefix: &str, value: &Value, rows: &mut Vec<Vec<Cell>>) {
    let Some(fields) = value.as_object() else {
        rows.push(vec![
            Cell::plain(&terms::field(prefix)),
            Cell::fact(prefix, value),
        ]);
        return;
    };
    for (name, value) in fields {
        let name = if prefix.is_empty() {
            name.clone()
        } else {
            format!("{prefix}.{name}")
        };
        add_field_rows(&name, value, rows);
    }
}

/// Escapes backslashes, control characters and other characters that could affect the terminal or break the
/// table.
fn printable(text: &str) -> String {
    escape::line(&text.replace('\\', r"\\"))
}

#[cfg(test)]
mod tests {
    use super::{Numbers, Table, ToCell as _};

    struct Entry {
        name: &'static str,
        count: u64,
        list: Vec<u64>,
    }

    #[test]
    fn tables_are_aligned_and_control_characters_do_not_reach_the_terminal() {
        let entries = [("x", 1, vec![7, 8]), ("long\u{1b}[31m", 22, vec![])];
        let entries = entries.map(|(name, count, list)| Entry { name, count, list });
        let listed =
            Table::rows::<Entry>(&entries, &[("E", |entry| entry.list.cell())]).to_text(Numbers::InUnits);
        assert!(listed.contains("7, 8"), "{listed}");
        let table = Table::rows::<Entry>(
            &entries,
            &[
                ("A", |entry| entry.name.cell()),
                ("C", |entry| entry.count.cell()),
            ],
        );
        let text = table.to_text(Numbers::InUnits);
        assert_eq!(text.lines().count(), 3);
        assert!(!text.contains('\u{1b}'));
        let columns: Vec<usize> = text.lines().map(|line| line.rfind("  ").unwrap_or(0)).collect();
        assert!(columns.windows(2).all(|pair| pair[0] == pair[1]), "{text}");
    }
}
