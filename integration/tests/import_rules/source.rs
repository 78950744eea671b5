//! Finds the paths that a Rust source file refers to, such as `std::fs::File`. This is a tokenizer and not a
//! compiler: it expands `use` trees and resolves `crate::` and `super::`, but does not follow re-exports or
//! aliases.

use std::iter::Peekable;

use ullage_integration::clients::repository;
use ullage_integration::process::visit_files;

type Tokens<'a> = Peekable<std::vec::IntoIter<&'a str>>;

pub struct Source {
    /// Relative to the crate's `src`.
    pub file: String,
    /// Empty for the crate's root.
    pub module: Vec<String>,
    /// The items of the same crate that the file uses outside its test module, as paths from the crate's root.
    pub imports: Vec<Vec<String>>,
    /// Every path as it is written, including those in tests.
    paths: Vec<Vec<String>>,
}

impl Source {
    /// Reads all files of the crate in the given folder of the repository.
    pub fn read_crate(folder: &str) -> Vec<Self> {
        let root = repository().join(folder).join("src");
        let mut sources = Vec::new();
        visit_files(&root, &mut |path| {
            if path.extension().is_some_and(|extension| extension == "rs") {
                let text = std::fs::read_to_string(path).expect("read a source file");
                let file = path.strip_prefix(&root).expect("the file is below src");
                sources.push(Self::parse(&file.to_string_lossy(), &text));
            }
        });
        assert!(!sources.is_empty(), "{folder} has no sources");
        sources
    }

    pub fn parse(file: &str, text: &str) -> Self {
        let mut module: Vec<String> = file
            .trim_end_matches(".rs")
            .split('/')
            .map(str::to_owned)
            .collect();
        if matches!(file, "lib.rs" | "main.rs") || file.ends_with("/mod.rs") {
            module.pop();
        }
        let code = strip_comments_and_strings(text);
        let (product, tests) = code.split_at(start_of_tests(&code));
        let mut paths = paths_in(product);
        let imports = paths.iter().filter_map(|path| resolve(&module, path)).collect();
        paths.extend(paths_in(tests));
        Self {
            file: file.to_owned(),
            module,
            imports,
            paths,
        }
    }

    /// Whether the whole file is test code, as `tests.rs`, `testing.rs` and the files in `contract_tests/` are.
    pub fn is_test(&self) -> bool {
        self.module
            .iter()
            .any(|name| matches!(name.rsplit('_').next(), Some("tests" | "testing")))
    }

    pub fn is_in(&self, modules: &[&str]) -> bool {
        modules.iter().any(|module| starts_with(&self.module, module))
    }

    /// Returns whether the file refers to `name`. A crate or module (`std::fs`) must be at the start of a
    /// path, while a type (`SystemTime::now`) may be anywhere in one.
    pub fn mentions(&self, name: &str) -> bool {
        let is_type = name.starts_with(char::is_uppercase);
        self.paths
            .iter()
            .any(|path| (0..path.len()).any(|at| (at == 0 || is_type) && starts_with(&path[at..], name)))
    }
}

/// Whether a path begins with all the segments of `prefix`, such as `api::s3`.
pub fn starts_with(path: &[String], prefix: &str) -> bool {
    prefix
        .split("::")
        .enumerate()
        .all(|(at, name)| path.get(at).is_some_and(|segment| segment == name))
}

/// Returns the path from the crate's root, or `None` unless `path` begins with `crate` or `super`.
fn resolve(module: &[String], path: &[String]) -> Option<Vec<String>> {
    if starts_with(path, "crate") {
        return Some(path[1..].to_vec());
    }
    let levels = path
        .iter()
        .take_while(|segment| segment.as_str() == "super")
        .count();
    let ancestor = &module[..module.len().saturating_sub(levels)];
    (levels > 0).then(|| [ancestor, &path[levels..]].concat())
}

/// Returns the offset of the first inline `#[cfg(test)]` module, or the length of the code if it has none.
fn start_of_tests(code: &str) -> usize {
    let opens_module = |at: &usize| {
        let line = code[*at..].lines().nth(1).unwrap_or_default();
        (line.starts_with("mod ") || (line.starts_with("pub") && line.contains(" mod ")))
            && line.ends_with('{')
    };
    code.match_indices("#[cfg(test)]\n")
        .map(|(at, _)| at)
        .find(opens_module)
        .unwrap_or(code.len())
}

fn paths_in(code: &str) -> Vec<Vec<String>> {
    let mut tokens = tokens_of(code).into_iter().peekable();
    let mut paths: Vec<Vec<String>> = Vec::new();
    while let Some(&token) = tokens.peek() {
        if token == "use" {
            tokens.next();
            tokens.next_if_eq(&"::");
            read_tree(&mut tokens, Vec::new(), &mut paths);
        } else if token.bytes().all(is_word) {
            read_tree(&mut tokens, Vec::new(), &mut paths);
            // A variable called `http` is not the crate.
            paths.pop_if(|path| path.len() == 1 && !token.starts_with(char::is_uppercase));
        } else {
            tokens.next();
        }
    }
    paths
}

/// Reads a path or a `use` tree that continues `path`, and adds each of its leaves to `paths`.
fn read_tree(tokens: &mut Tokens<'_>, mut path: Vec<String>, paths: &mut Vec<Vec<String>>) {
    while let Some(name) = tokens.next_if(|token| token.bytes().all(is_word)) {
        path.push(name.to_owned());
        if tokens.next_if_eq(&"::").is_none() {
            paths.push(path);
            return;
        }
    }
    if tokens.next_if_eq(&"{").is_none() {
        paths.push(path);
        return;
    }
    loop {
        read_tree(tokens, path.clone(), paths);
        // This also skips `*` and `as name`.
        if tokens.find(|token| matches!(*token, "," | "}")) != Some(",") {
            return;
        }
    }
}

/// Splits code into words, `::` and single characters.
fn tokens_of(code: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    let mut rest = code.trim_start();
    while let Some(first) = rest.chars().next() {
        let length = if rest.starts_with("::") {
            2
        } else {
            rest.bytes()
                .take_while(|byte| is_word(*byte))
                .count()
                .max(first.len_utf8())
        };
        let (token, tail) = rest.split_at(length);
        tokens.push(token);
        rest = tail.trim_start();
    }
    tokens
}

/// Returns the text without its comments and strings.
fn strip_comments_and_strings(text: &str) -> String {
    let bytes = text.as_bytes();
    let mut code = Vec::with_capacity(bytes.len());
    let mut at = 0;
    while at < bytes.len() {
        let rest = &bytes[at..];
        let skipped = if rest.starts_with(b"//") {
            rest.iter().position(|byte| *byte == b'\n').unwrap_or(rest.len())
        } else if rest.starts_with(b"/*") {
            rest.windows(2)
                .position(|pair| pair == b"*/")
                .map_or(rest.len(), |end| end + 2)
        } else if let Some(length) = raw_string_length(rest, bytes[..at].last().copied()) {
            length
        } else if rest[0] == b'"' {
            string_length(rest)
        } else if rest.starts_with(b"'\"'") {
            3
        } else {
            code.push(rest[0]);
            at += 1;
            continue;
        };
        code.extend(rest[..skipped].iter().filter(|byte| **byte == b'\n'));
        code.push(b' ');
        at += skipped;
    }
    String::from_utf8_lossy(&code).into_owned()
}

fn string_length(rest: &[u8]) -> usize {
    let mut at = 1;
    while at < rest.len() && rest[at] != b'"' {
        at += if rest[at] == b'\\' { 2 } else { 1 };
    }
    (at + 1).min(rest.len())
}

fn raw_string_length(rest: &[u8], before: Option<u8>) -> Option<usize> {
    if rest[0] != b'r' || before.is_some_and(is_word) && before != Some(b'b') {
        return None;
    }
    let hashes = rest[1..].iter().take_while(|byte| **byte == b'#').count();
    if rest.get(1 + hashes) != Some(&b'"') {
        return None;
    }
    let end = [b"\"".as_slice(), &b"#".repeat(hashes)].concat();
    let body = &rest[2 + hashes..];
    Some(
        body.windows(end.len())
            .position(|window| window == end)
            .map_or(rest.len(), |at| 2 + hashes + at + end.len()),
    )
}

fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

#[test]
fn ignores_comments_strings_and_variables() {
    let text = "use openraft::Raft; // rocksdb::DB\n/* axum:: */ let s = \"tokio::x\\\"\"; let http = 1; r#\"std::fs\"#; b'\"'; rand::random();";
    let source = Source::parse("lib.rs", text);
    assert!(source.mentions("openraft") && source.mentions("rand"));
    for absent in ["rocksdb", "axum", "tokio", "http", "std::fs"] {
        assert!(!source.mentions(absent), "{absent} was found");
    }
}

#[test]
fn matches_whole_names_in_paths_and_use_trees() {
    let mentions = |text: &str, name: &str| Source::parse("lib.rs", text).mentions(name);
    assert!(mentions("let x: std::fs::File;", "std::fs") && !mentions("my_std::fsx", "std::fs"));
    assert!(mentions("use {openraft, x};", "openraft") && !mentions("my_openraft::x()", "openraft"));
    assert!(mentions("use std::{io::{self, Read as _}, fs};", "std::fs"));
    assert!(
        mentions("std::time::SystemTime::now()", "SystemTime::now")
            && mentions("let x: HashMap<A, B>;", "HashMap")
    );
}
