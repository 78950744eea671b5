//! The tables of `docs/reference/s3.md` must say of every operation and of every refused header what the gateway's own do.

use std::collections::{BTreeMap, BTreeSet};
use ullage_gateway::api::s3::operations;

/// The rows of the document's table with this heading.
fn documented(heading: &str) -> BTreeSet<String> {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/s3.md");
    let text = std::fs::read_to_string(path).expect("docs/reference/s3.md");
    let (_, table) = text.split_once(heading).expect(heading);
    let rows = table.lines().skip(2).take_while(|line| line.starts_with('|'));
    rows.map(str::to_owned).collect()
}

fn check(heading: &str, right: &BTreeSet<String>) {
    let documented = documented(heading);
    let rows = |rows: &mut dyn Iterator<Item = &String>| rows.cloned().collect::<Vec<_>>().join("\n");
    let (missing, wrong) = (
        rows(&mut right.difference(&documented)),
        rows(&mut documented.difference(right)),
    );
    assert!(
        missing.is_empty() && wrong.is_empty(),
        "docs/reference/s3.md, {heading}: these rows are wrong:\n{wrong}\nand these are right:\n{missing}"
    );
}

#[test]
fn the_document_says_how_each_operation_stands() {
    let right = operations().map(|operation| operation.documentation()).collect();
    check("| operation | here | what of it |", &right);
}

#[test]
fn the_document_says_which_headers_are_refused() {
    let mut refused: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for operation in operations() {
        for header in operation.rejects.iter().copied().flatten() {
            let unless: Vec<String> = header.unless.iter().map(|value| format!("`{value}`")).collect();
            let but = if unless.is_empty() { "" } else { " but " };
            let cell = format!("`{}`{but}{}", header.name, unless.join(", "));
            refused.entry(cell).or_default().insert(operation.name);
        }
    }
    let row = |(header, by): (String, BTreeSet<&str>)| {
        format!("| {header} | {} |", by.into_iter().collect::<Vec<_>>().join(", "))
    };
    check("| header | refused by |", &refused.into_iter().map(row).collect());
}
