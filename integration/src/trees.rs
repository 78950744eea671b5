//! Directory trees for clients to upload and download: a tree with file names that are easily mishandled, and
//! a function that compares two trees.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use crate::content::Content;
use crate::process::visit_files;

/// File names that clients and servers might wrongly encode, decode, sort or trim, relative to the tree's
/// root.
pub const ODD_NAMES: [&str; 12] = [
    " leading space",
    "#hash;semicolon:colon*",
    ".hidden",
    "a+b%20c/plus+percent%2Fx&y=z?.txt",
    "back\\slash",
    "dot./trailing.",
    "empty",
    "quote'\"<>&amp;",
    "trailing space ",
    "with space/a  b.txt",
    "\u{fc}n\u{ef}/\u{65e5}\u{672c}.txt",
    "\u{1f980}",
];

/// Creates a tree of [`ODD_NAMES`], in which each file contains its own name (except `empty`, which is
/// empty). It also creates the 12 MB file `large`, which clients upload in parts.
pub fn make_odd_tree(root: &Path) -> anyhow::Result<()> {
    for name in ODD_NAMES {
        let path = root.join(name);
        std::fs::create_dir_all(path.parent().context("the path has no parent directory")?)?;
        std::fs::write(&path, if name == "empty" { "" } else { name })
            .with_context(|| format!("write {}", path.display()))?;
    }
    large().write_file(&root.join("large"))
}

/// Returns the content of the file `large`.
#[must_use]
pub fn large() -> Content {
    Content::new(5, "large", 12_000_000)
}

fn tree(directory: &Path) -> anyhow::Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut files = Vec::new();
    visit_files(directory, &mut |path| files.push(path.to_owned()));
    let read = |path: PathBuf| Ok((path.strip_prefix(directory)?.to_owned(), std::fs::read(&path)?));
    files.into_iter().map(read).collect()
}

/// Asserts that two directories contain the same files with the same content. Empty directories are ignored.
///
/// # Errors
/// If a file cannot be read.
///
/// # Panics
/// If the trees differ.
pub fn assert_same_trees(one: &Path, other: &Path) -> anyhow::Result<()> {
    let (one, other) = (tree(one)?, tree(other)?);
    assert_eq!(one.keys().collect::<Vec<_>>(), other.keys().collect::<Vec<_>>());
    for (path, bytes) in &one {
        assert!(other.get(path) == Some(bytes), "{} differs", path.display());
    }
    Ok(())
}
