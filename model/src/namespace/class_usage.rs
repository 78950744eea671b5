//! Finds the storage classes that are in use: those that hold a chunk, those that are a bucket's default, and those that a
//! bucket's lifecycle rules transition objects to.
//!
//! No row counts chunks by class, so this needs a search, which runs in bounded steps. The search returns one
//! row as evidence for each class. A single read then shows whether the class is still in use.

use crate::fat::query::scan_rows;
use crate::fat::rows::{Health, StoredChunk};
use crate::namespace::keys;
use crate::namespace::lifecycle::{BucketLifecycle, RULES, Rule};
use crate::namespace::rows::{BucketDocumentKind, BucketDocumentRow};
use crate::step::ReadRows;
use crate::store::{Column, KeyRange, Read, StoreError};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

/// The key of a row that may use a class. It also serves as the cursor of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Evidence {
    /// The lifecycle rules of a bucket.
    Rules(Bytes),
    /// A document of a bucket, of which only the default class counts.
    Document(Bytes),
    Chunk(Bytes),
}

impl Evidence {
    /// Returns whether the row still uses `class`.
    pub fn uses(&self, rows: &dyn Read, class: &str) -> Result<bool, StoreError> {
        Ok(match self {
            Self::Rules(key) => {
                let rules: Option<BucketLifecycle> = rows.row(Column::Buckets, key)?;
                rules.is_some_and(|rules| destinations(&rules).any(|name| name == class))
            }
            Self::Document(key) => {
                let document: Option<BucketDocumentRow> = rows.row(Column::Buckets, key)?;
                document.is_some_and(|document| document.text == class)
            }
            Self::Chunk(key) => {
                let chunk: Option<StoredChunk> = rows.row(Column::Chunks, key)?;
                chunk.is_some_and(|chunk| chunk.class == class && is_live(&chunk))
            }
        })
    }
}

fn is_live(chunk: &StoredChunk) -> bool {
    chunk.health != Health::Released && chunk.retained.is_none()
}

fn destinations(lifecycle: &BucketLifecycle) -> impl Iterator<Item = &String> {
    let enabled = lifecycle.rules.iter().filter(|rule| rule.enabled);
    enabled.flat_map(Rule::destinations)
}

/// Reads about `limit` rows and rules after `after`, and adds the classes that they use to `found`. Returns
/// the cursor for the next call, or `None` at the end.
pub fn search(
    rows: &dyn Read,
    after: Option<&Evidence>,
    limit: usize,
    found: &mut BTreeMap<String, Evidence>,
) -> Result<Option<Evidence>, StoreError> {
    let (mut left, mut next) = (limit, None);
    let mut spend = |cost: usize, position: &dyn Fn() -> Evidence| {
        left = left.saturating_sub(cost);
        if left > 0 {
            return ControlFlow::Continue(());
        }
        next = Some(position());
        ControlFlow::Break(())
    };
    let from = |range: KeyRange, key: &Bytes| range.from(Bound::Excluded(key.clone()));
    let (rules, documents) = (KeyRange::prefix(RULES), KeyRange::prefix(keys::DOCUMENTS));
    let (rules, documents, chunks) = match after {
        None => (Some(rules), Some(documents), KeyRange::all()),
        Some(Evidence::Rules(key)) => (Some(from(rules, key)), Some(documents), KeyRange::all()),
        Some(Evidence::Document(key)) => (None, Some(from(documents, key)), KeyRange::all()),
        Some(Evidence::Chunk(key)) => (None, None, from(KeyRange::all(), key)),
    };
    let mut flow = ControlFlow::Continue(());
    if let Some(range) = rules {
        scan_rows(
            rows,
            Column::Buckets,
            &range,
            |key, lifecycle: BucketLifecycle| {
                let evidence = || Evidence::Rules(Bytes::copy_from_slice(key));
                for class in destinations(&lifecycle) {
                    found.insert(class.clone(), evidence());
                }
                flow = spend(lifecycle.rules.len().max(1), &evidence);
                Ok(flow)
            },
        )?;
    }
    if let Some(range) = documents.filter(|_| flow.is_continue()) {
        scan_rows(
            rows,
            Column::Buckets,
            &range,
            |key, document: BucketDocumentRow| {
                let evidence = || Evidence::Document(Bytes::copy_from_slice(key));
                if key.last() == Some(&BucketDocumentKind::StorageClass.byte()) {
                    found.insert(document.text, evidence());
                }
                flow = spend(1, &evidence);
                Ok(flow)
            },
        )?;
    }
    if flow.is_continue() {
        scan_rows(rows, Column::Chunks, &chunks, |key, chunk: StoredChunk| {
            let evidence = || Evidence::Chunk(Bytes::copy_from_slice(key));
            if is_live(&chunk) {
                found.entry(chunk.class).or_insert_with(evidence);
            }
            Ok(spend(1, &evidence))
        })?;
    }
    Ok(next)
}
