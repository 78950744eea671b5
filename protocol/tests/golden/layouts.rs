//! Checks that every stored layout has a sample. The list of layouts is parsed from the source code.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

fn source_files(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            source_files(&path, found);
        } else {
            found.push(path);
        }
    }
}

/// Returns the arguments of each call of the macro `name` in `code`.
fn calls<'a>(code: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    code.split(name)
        .skip(1)
        .filter_map(|rest| Some(rest.split_once(");")?.0))
}

/// Returns the name and version of each layout that a source file declares with the `versioned` and `follows`
/// macros.
fn layouts(code: &str) -> Vec<(String, u8)> {
    let mut types = BTreeMap::new();
    for item in calls(code, "versioned!(").flat_map(|list| list.split(',')) {
        let (rest, name) = match item.split_once(" as ") {
            Some((rest, name)) => (rest, Some(name.trim().trim_matches('"'))),
            None => (item, None),
        };
        let (declared, version) = rest.split_once('=').unwrap_or((rest, "1"));
        let declared = declared.trim();
        if !declared.is_empty() {
            let name = name.unwrap_or(declared).to_owned();
            types.insert(declared, (name, version.trim().parse().unwrap()));
        }
    }
    for call in calls(code, "follows!(") {
        let words: Vec<&str> = call.split([' ', ',']).collect();
        let (name, version) = types[words[2]].clone();
        types.insert(words[0], (name, version + 1));
    }
    types.into_values().collect()
}

#[test]
fn every_stored_layout_has_a_sample() {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let samples: Vec<String> = fs::read_dir(package.join("tests/golden"))
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    let mut files = Vec::new();
    // Only the model's layouts are stored. `codec.rs` defines the macros and declares no layouts.
    let model = package.join("../model/src");
    source_files(&model, &mut files);
    files.retain(|file| *file != model.join("codec.rs"));
    let declared: Vec<(String, u8)> = files
        .iter()
        .flat_map(|file| layouts(&fs::read_to_string(file).unwrap()))
        .collect();
    assert!(
        declared.len() > 30,
        "found too few layout declarations: {declared:?}"
    );
    let missing: Vec<_> = declared
        .iter()
        .map(|(name, version)| format!("{name}-{version}-"))
        .filter(|prefix| !samples.iter().any(|sample| sample.starts_with(prefix)))
        .collect();
    assert!(missing.is_empty(), "these layouts have no sample: {missing:?}");
}

#[test]
fn layout_parser_matches_the_macros() {
    let code = "versioned!(A, B = 3,\n    C1 as \"C\",);\nfollows!(C2 after C1, level 2);\nfollows!(C after C2, level 4);";
    let mut found = layouts(code);
    found.sort();
    let expected = [("A", 1), ("B", 3), ("C", 1), ("C", 2), ("C", 3)];
    assert_eq!(found, expected.map(|(name, version)| (name.to_owned(), version)));
}
