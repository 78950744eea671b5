//! Checks that the tables in `docs/reference/s3.md` match the gateway's own tables of operations and rejected headers.

use std::collections::{BTreeMap, BTreeSet};
use ullage_gateway::api::s3::operations;

/// Returns the rows of the table in `docs/reference/s3.md` that has this heading.
fn documented(heading: &str) -> BTreeSet<String> {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/s3.md");
    let text = std::fs::read_to_string(path).expect("docs/reference/s3.md");
    let (_, table) = text.split_once(heading).expect(heading);
    let rows = table.lines().skip(2).take_while(|line| line.starts_with('|'));
    rows.map(str::to_owned).collect()
}

fn check(heading: &str, expected: &BTreeSet<String>) {
    let documented = documented(heading);
    let rows = |rows: &mut dyn Iterator<Item = &String>| rows.cloned().collect::<Vec<_>>().join("\n");
    let (missing, wrong) = (
        rows(&mut expected.difference(&documented)),
        rows(&mut documented.difference(expected)),
    );
    assert!(
        missing.is_empty() && wrong.is_empty(),
        "docs/reference/s3.md, {heading}: these rows are incorrect:\n{wrong}\nexpected these rows:\n{missing}"
    );
}

#[test]
fn docs_list_the_support_status_of_every_operation() {
    let expected = operations().map(|operation| operation.documentation()).collect();
    check("| operation | status | notes |", &expected);
}

#[test]
fn docs_list_every_rejected_header() {
    let mut rejected: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for operation in operations() {
        for header in operation.rejects.iter().copied().flatten() {
            let unless: Vec<String> = header.unless.iter().map(|value| format!("`{value}`")).collect();
            let except = if unless.is_empty() { "" } else { " except " };
            let cell = format!("`{}`{except}{}", header.name, unless.join(", "));
            rejected.entry(cell).or_default().insert(operation.name);
        }
    }
    let row = |(header, by): (String, BTreeSet<&str>)| {
        format!("| {header} | {} |", by.into_iter().collect::<Vec<_>>().join(", "))
    };
    check(
        "| header | rejected by |",
        &rejected.into_iter().map(row).collect(),
    );
}
