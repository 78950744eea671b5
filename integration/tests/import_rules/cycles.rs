//! Finds import cycles among sibling modules.
//!
//! A module stands for all the files below it, and a *folder* is a module that has such files. At the top of a crate and in the
//! gateway's `api`, a cycle is reported if it contains a folder. Deeper down, it is reported only if it consists of folders,
//! because the files of one folder may work together closely. Test code is ignored.

use std::collections::{BTreeMap, BTreeSet};

use crate::source::Source;

type Module<'a> = &'a [String];
/// For each importing and imported sibling, the files that contain the imports.
type Edges<'a> = BTreeMap<(Module<'a>, Module<'a>), Vec<&'a str>>;

/// Describes each group of modules that import each other, with one line per edge.
pub fn find(sources: &[Source]) -> Vec<String> {
    let product: Vec<&Source> = sources.iter().filter(|source| !source.is_test()).collect();
    let mut folders: BTreeSet<Module<'_>> = BTreeSet::new();
    for &source in &product {
        for depth in 1..source.module.len() {
            folders.insert(&source.module[..depth]);
        }
    }
    let mut edges = edges_of(&product);
    edges.retain(|&(from, to), _| is_at_top(from) || (folders.contains(from) && folders.contains(to)));

    let mut cycles = BTreeSet::new();
    for &folder in &folders {
        let mut cycle = reachable(&edges, folder);
        cycle.retain(|&module| reachable(&edges, module).contains(folder));
        if !cycle.is_empty() {
            cycles.insert(describe(&edges, &cycle));
        }
    }
    cycles.into_iter().collect()
}

fn is_at_top(module: Module<'_>) -> bool {
    module.len() == 1 || (module.len() == 2 && module[0] == "api")
}

/// An import is an edge between the two siblings at which the paths of the file and of the item diverge.
fn edges_of<'a>(sources: &[&'a Source]) -> Edges<'a> {
    let modules: BTreeSet<Module<'a>> = sources.iter().map(|&source| source.module.as_slice()).collect();
    let mut edges = Edges::new();
    for &source in sources {
        for import in &source.imports {
            let Some(depth) = source
                .module
                .iter()
                .zip(import)
                .position(|(own, other)| own != other)
            else {
                continue;
            };
            let (from, to) = (&source.module[..=depth], &import[..=depth]);
            if modules.contains(to) {
                let files = edges.entry((from, to)).or_default();
                files.push(source.file.as_str());
                files.dedup();
            }
        }
    }
    edges
}

/// The result contains `start` only if it is part of a cycle.
fn reachable<'a>(edges: &Edges<'a>, start: Module<'a>) -> BTreeSet<Module<'a>> {
    let mut reached = BTreeSet::new();
    let mut pending = vec![start];
    while let Some(module) = pending.pop() {
        for &(from, to) in edges.keys() {
            if from == module && reached.insert(to) {
                pending.push(to);
            }
        }
    }
    reached
}

fn describe(edges: &Edges<'_>, cycle: &BTreeSet<Module<'_>>) -> String {
    let mut lines = Vec::new();
    for (&(from, to), files) in edges {
        if cycle.contains(from) && cycle.contains(to) {
            lines.push(format!(
                "{} -> {}: {}",
                from.join("::"),
                to.join("::"),
                files.join(", ")
            ));
        }
    }
    lines.join("\n")
}

fn find_in(files: &[(&str, &str)]) -> Vec<String> {
    let sources: Vec<Source> = files
        .iter()
        .map(|&(file, text)| Source::parse(file, text))
        .collect();
    find(&sources)
}

#[test]
fn reports_cycle_with_its_files() {
    let cycles = find_in(&[
        ("a/mod.rs", "mod inner;"),
        ("a/inner.rs", "use crate::{leaf::{self, Leaf}, b::B};"),
        ("b.rs", "fn run() { crate::c::run() }"),
        ("c.rs", "use super::a::A;"),
        ("leaf.rs", "// crate::a::A"),
    ]);
    assert_eq!(cycles, ["a -> b: a/inner.rs\nb -> c: b.rs\nc -> a: c.rs"]);
}

#[test]
fn reports_cycle_between_nested_folders() {
    let cycles = find_in(&[
        ("a/x/mod.rs", ""),
        ("a/x/one.rs", "use super::super::y::Y;"),
        ("a/y/mod.rs", "use super::x::X;"),
        ("a/y/two.rs", ""),
    ]);
    assert_eq!(cycles, ["a::x -> a::y: a/x/one.rs\na::y -> a::x: a/y/mod.rs"]);
}

#[test]
fn allows_cycles_between_files_and_through_tests() {
    let cycles = find_in(&[
        ("a/mod.rs", "use crate::b::B;"),
        ("a/one.rs", "use super::two::Two;"),
        ("a/two.rs", "use super::one::One;"),
        ("b.rs", "#[cfg(test)]\nmod tests {\n    use crate::a::A;\n}"),
        ("b/more_tests.rs", "use crate::a::A;"),
    ]);
    assert!(cycles.is_empty(), "{cycles:?}");
}
