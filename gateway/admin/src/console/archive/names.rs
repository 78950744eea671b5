//! Converts keys to entry names that are safe to extract on Linux, macOS and Windows.
//!
//! A key can be any text, such as `../../.profile` or `C:\x`. Unsafe characters become underscores. If an entry
//! would then collide with another entry or with a folder, ignoring case, a number is added to its name.

use super::source::Object;
use std::collections::{BTreeSet, HashSet};

/// Returns a distinct relative path for each object below `prefix`.
pub(super) fn entry_names(objects: &[Object], prefix: &str) -> Vec<String> {
    let mut names: Vec<String> = objects.iter().map(|object| safe_path(object, prefix)).collect();
    let wanted: BTreeSet<String> = names.iter().map(|name| name.to_lowercase()).collect();
    let is_folder = |folded: &str| {
        let folder = format!("{folded}/");
        wanted
            .range(folder.clone()..)
            .next()
            .is_some_and(|path| path.starts_with(&folder))
    };
    // An object whose key is already safe has the first claim to its name.
    let mut entries: Vec<_> = objects.iter().zip(&mut names).collect();
    entries.sort_by_key(|(object, name)| object.key.strip_prefix(prefix) != Some(name.as_str()));
    let mut taken = HashSet::new();
    // All entries share one counter, so that many equal names do not take quadratic time.
    let mut number = 0;
    for (_, name) in entries {
        let folded = name.to_lowercase();
        if !is_folder(&folded) && taken.insert(folded) {
            continue;
        }
        *name = loop {
            number += 1;
            let candidate = numbered(name, number);
            let folded = candidate.to_lowercase();
            if !wanted.contains(&folded) && !is_folder(&folded) && taken.insert(folded) {
                break candidate;
            }
        };
    }
    names
}

fn safe_path(object: &Object, prefix: &str) -> String {
    let path = object.key.strip_prefix(prefix).unwrap_or(&object.key);
    let ending = if object.is_folder() { "/" } else { "" };
    let segments = path.strip_suffix(ending).unwrap_or(path).split('/');
    segments.map(safe_segment).collect::<Vec<_>>().join("/") + ending
}

pub(super) fn safe_segment(segment: &str) -> String {
    // Windows drops trailing dots and spaces. Replacing them also covers `.` and `..`.
    let kept = segment.trim_end_matches(['.', ' ']);
    let mut safe = kept.replace(is_unsafe, "_");
    safe.push_str(&"_".repeat(segment.len() - kept.len()));
    if safe.is_empty() || is_windows_device(&safe) {
        safe.insert(0, '_');
    }
    safe
}

/// Includes the controls for text direction, which can disguise a file's extension.
fn is_unsafe(character: char) -> bool {
    character.is_control()
        || r#"\:*?"<>|"#.contains(character)
        || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn is_windows_device(segment: &str) -> bool {
    let stem = segment
        .split('.')
        .next()
        .unwrap_or_default()
        .trim_end()
        .to_ascii_uppercase();
    match stem.strip_suffix(char::is_numeric) {
        Some(port) => matches!(port, "COM" | "LPT"),
        None => matches!(stem.as_str(), "CON" | "PRN" | "AUX" | "NUL"),
    }
}

/// Inserts the number before the extension, or before a folder's final slash.
fn numbered(path: &str, number: u64) -> String {
    let end = path.trim_end_matches('/').len();
    let extension = path.rfind('.').filter(|dot| !path[*dot..].contains('/'));
    let (stem, rest) = path.split_at(extension.unwrap_or(end));
    format!("{stem}~{number}{rest}")
}
