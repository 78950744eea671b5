//! Predicts the keys that a store lists late or skips, because it walks a directory tree.
//!
//! SeaweedFS sorts each directory by file name, and stores the versions of `a` in `a.versions`. It therefore reaches
//! `logs/1` before `logs-old/1`, and `a-1` before `a`, although S3 sorts both pairs the other way round. If a page ends
//! between two such keys, ListObjectsV2 returns the smaller one late, and ListObjectVersions never returns it.
//! Which keys can be affected depends only on the largest key so far, so they are requested separately by prefix.

use super::failure::Result;
use super::job::Job;
use super::page::{Marker, Query, Scope};
use std::collections::BTreeSet;

/// Returns whether the store may reach `key` after `largest`.
pub(super) fn may_follow(key: &str, largest: &str) -> bool {
    let common = key
        .bytes()
        .zip(largest.bytes())
        .take_while(|(a, b)| a == b)
        .count();
    key >= largest
        || matches!(
            (largest.as_bytes()[common], common == key.len()),
            (b'/', _) | (..b'/', true)
        )
}

/// Returns the parts of `scope` that sort before `largest`, but may not have been listed yet. Those that were returned
/// for the `previous` largest key are not repeated.
pub(super) async fn skipped_scopes(
    job: &Job,
    query: Query<'_>,
    scope: &Scope,
    previous: &str,
    largest: &str,
) -> Result<Vec<Scope>> {
    let Scope::Prefix(prefix) = scope else {
        return Ok(Vec::new());
    };
    let mut scopes = Vec::new();
    for (index, separator) in largest.match_indices(|it| it <= '/') {
        let stem = &largest[..index];
        if index < prefix.len().max(1) || stem.ends_with('/') || previous.starts_with(&largest[..=index]) {
            continue;
        }
        if query.bucket.is_versioned {
            scopes.push(Scope::VersionsDirectory(stem.to_owned()));
        }
        if separator == "/" {
            let characters = characters_before_slash(job, query, stem).await?;
            scopes.extend(characters.iter().map(|it| Scope::Prefix(format!("{stem}{it}"))));
        }
    }
    // The `null` version is stored apart from the others, and may be the only one in the page.
    if query.lists_versions && largest != previous {
        scopes.push(Scope::VersionsDirectory(largest.to_owned()));
    }
    Ok(scopes)
}

/// Returns the characters that sort before the slash, and may follow `stem` in a key.
async fn characters_before_slash(job: &Job, query: Query<'_>, stem: &str) -> Result<BTreeSet<char>> {
    let query = Query {
        delimiter: Some("/"),
        ..query
    };
    let page = query
        .page(job, &Scope::Prefix(stem.to_owned()), &Marker::default())
        .await?;
    if page.next.is_some() {
        return Ok(('\u{1}'..'/').collect());
    }
    let names = page
        .entries
        .iter()
        .map(|(key, _)| key)
        .chain(&page.common_prefixes);
    let characters = names.filter_map(|name| name.strip_prefix(stem)?.chars().next());
    Ok(characters.filter(|it| *it < '/').collect())
}
