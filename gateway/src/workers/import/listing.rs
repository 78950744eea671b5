//! Lists a bucket of either store in ascending order of keys, with all versions of each key.
//!
//! A listing normally is one sequence of pages, of which one is in memory. For a store with [`directory_order`], further
//! sequences cover the keys that a page has skipped. Each is started when the listing reaches its prefix, so memory
//! depends on how deeply such prefixes are nested, and not on the number of keys.

use super::directory_order;
use super::failure::{Failure, Result};
use super::job::Job;
use super::metadata::TagsAndLock;
use super::page::{Dialect, Marker, Query, Scope, SourceBucket, local_page};
use futures::future::BoxFuture;
use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};
use ullage_model::checksum::Etag;
use ullage_model::cluster_time::WallTime;
use ullage_model::ids::{ImportedVersionId, REPLACED_ID_PREFIX, VersionName};
use ullage_model::namespace::import::Amount;
use ullage_model::namespace::rows::BucketRow;
use ullage_model::origin::SourceVersion;

/// Stores list a key's versions newest first, but they are imported oldest first, so they must fit in memory.
pub(super) const VERSIONS_PER_KEY_MAX: usize = 100_000;
pub(super) const NULL: &str = "null";

/// A version or delete marker in a listing.
#[derive(Debug)]
pub(super) struct Version {
    /// The ID as the store spells it.
    pub(super) id: String,
    pub(super) modified: WallTime,
    pub(super) is_delete_marker: bool,
    pub(super) bytes: u64,
    /// `None` for a delete marker, and for an ETag in a format that this store cannot keep.
    pub(super) etag: Option<Etag>,
    /// Only MinIO includes these in listings.
    pub(super) tags_and_lock: Option<Box<TagsAndLock>>,
    pub(super) is_latest: bool,
}

impl Version {
    pub(super) fn identity(&self) -> SourceVersion {
        SourceVersion {
            id: (self.id != NULL).then(|| ImportedVersionId::new(&self.id)),
            modified: self.modified,
        }
    }

    /// Returns its name in this store.
    pub(super) fn name(&self) -> VersionName {
        self.identity()
            .id
            .map_or(VersionName::Null, |id| VersionName::Id(id.lookup_id()))
    }

    /// Returns whether `local`, which has the same name, is a copy of this version of the source.
    pub(super) fn has_copy(&self, local: &Self) -> bool {
        (self.modified, self.is_delete_marker, self.bytes)
            == (local.modified, local.is_delete_marker, local.bytes)
            && self.etag.is_none_or(|etag| local.etag == Some(etag))
    }

    /// Returns a delete marker that hides this version, for a source that lists none. It is the same in every pass,
    /// and its ID is never `null`, so it replaces no version.
    pub(super) fn substitute_marker(&self) -> Self {
        Self {
            id: format!("{REPLACED_ID_PREFIX}deleted-{}", self.id),
            modified: self.modified,
            is_delete_marker: true,
            bytes: 0,
            etag: None,
            tags_and_lock: None,
            is_latest: true,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) key: String,
    /// Oldest first.
    pub(super) versions: Vec<Version>,
    /// The number of older versions beyond [`VERSIONS_PER_KEY_MAX`].
    pub(super) omitted: u64,
    /// Why the source's version listing of this key cannot be trusted.
    pub(super) problem: Option<String>,
}

impl History {
    /// Returns the newest version, unless that is a delete marker.
    pub(super) fn current_object(&self) -> Option<&Version> {
        self.versions.last().filter(|it| !it.is_delete_marker)
    }

    pub(super) fn amount(&self) -> Amount {
        let bytes = self.versions.iter().map(|version| version.bytes);
        Amount {
            versions: self.versions.len() as u64,
            bytes: bytes.fold(0, u64::saturating_add),
        }
    }
}

#[derive(Clone, Copy)]
pub(super) enum Side<'a> {
    Source(Query<'a>),
    Local(&'a BucketRow),
}

/// The pages of one scope.
struct Sequence {
    scope: Scope,
    entries: VecDeque<(String, Version)>,
    next_page: Option<Marker>,
    /// The largest key that has been in `entries`.
    largest: String,
}

impl Sequence {
    fn new(scope: Scope, after: Option<String>) -> Self {
        Self {
            scope,
            entries: VecDeque::new(),
            next_page: Some([after, None]),
            largest: String::new(),
        }
    }

    fn front(&self) -> Option<&str> {
        self.entries.front().map(|(key, _)| key.as_str())
    }
}

pub(super) struct Listing<'a> {
    job: &'a Job,
    side: Side<'a>,
    sequences: Vec<Sequence>,
    last_key: Option<String>,
}

impl<'a> Listing<'a> {
    pub(super) fn new(job: &'a Job, side: Side<'a>, after: Option<String>) -> Self {
        Self {
            job,
            side,
            sequences: vec![Sequence::new(Scope::Prefix(String::new()), after.clone())],
            last_key: after,
        }
    }

    /// Lists a single key of the source, which does not depend on the markers between keys.
    pub(super) fn one_key(
        job: &'a Job,
        bucket: &'a SourceBucket,
        key: &'a str,
    ) -> BoxFuture<'a, Result<History>> {
        let mut listing = Self {
            job,
            side: Side::Source(bucket.query()),
            sequences: vec![Sequence::new(Scope::Prefix(key.to_owned()), None)],
            last_key: None,
        };
        Box::pin(async move { listing.take(key).await })
    }

    /// Returns the next key without consuming it.
    pub(super) async fn peek(&mut self) -> Result<Option<&str>> {
        while let Some(index) = self.first_sequence() {
            let sequence = &mut self.sequences[index];
            if !sequence.entries.is_empty() {
                return Ok(self.sequences[index].front());
            }
            match sequence.next_page.take() {
                Some(marker) => self.load(index, marker).await?,
                None => drop(self.sequences.remove(index)),
            }
        }
        Ok(None)
    }

    /// Returns the sequence that may have the smallest key. In a tie the newest wins, because an older one may have
    /// only some of the key's versions.
    fn first_sequence(&self) -> Option<usize> {
        (0..self.sequences.len()).rev().min_by_key(|index| {
            let sequence = &self.sequences[*index];
            sequence.front().unwrap_or(sequence.scope.lower_bound())
        })
    }

    fn load(&mut self, index: usize, marker: Marker) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let walks_directories = self.dialect() == Some(Dialect::SeaweedFs);
            let sequence = &mut self.sequences[index];
            let mut page = match self.side {
                Side::Local(bucket) => local_page(self.job, bucket, &marker).await?,
                Side::Source(query) => query.page(self.job, &sequence.scope, &marker).await?,
            };
            if page.next == Some(marker) {
                return Err(Failure::Problem(
                    "the source repeats the same page of the listing".to_owned(),
                ));
            }
            page.entries.retain(|(key, _)| sequence.scope.contains(key));
            let is_in_order = page.entries.iter().all(|(key, _)| match walks_directories {
                true => directory_order::may_follow(key, &sequence.largest),
                false => *key >= sequence.largest && Some(key) >= self.last_key.as_ref(),
            });
            if !is_in_order {
                return Err(Failure::Problem(
                    "the source does not list its keys in ascending order".to_owned(),
                ));
            }
            // Some stores repeat the key of the marker. Other sequences have covered the keys that are late.
            page.entries
                .retain(|(key, _)| *key >= sequence.largest && Some(key) > self.last_key.as_ref());
            sequence.entries = page.entries.into();
            sequence.next_page = page.next;
            let Some((largest, _)) = sequence.entries.back() else {
                return Ok(());
            };
            let previous = std::mem::replace(&mut sequence.largest, largest.clone());
            if walks_directories
                && sequence.next_page.is_some()
                && let Side::Source(query) = self.side
            {
                let scopes =
                    directory_order::skipped_scopes(self.job, query, &sequence.scope, &previous, largest)
                        .await?;
                self.sequences.extend(
                    scopes
                        .into_iter()
                        .map(|scope| Sequence::new(scope, self.last_key.clone())),
                );
            }
            Ok(())
        })
    }

    fn dialect(&self) -> Option<Dialect> {
        match self.side {
            Side::Source(query) => Some(query.bucket.dialect),
            Side::Local(_) => None,
        }
    }

    /// Consumes the versions of `key`. There are none unless it is the next key.
    pub(super) async fn take(&mut self, key: &str) -> Result<History> {
        let mut history = History {
            key: key.to_owned(),
            ..History::default()
        };
        // A listing restarts a key if the version that it was to continue after has been deleted.
        let mut seen = BTreeSet::new();
        while self.peek().await? == Some(key)
            && let Some(index) = self.first_sequence()
            && let Some((_, version)) = self.sequences[index].entries.pop_front()
        {
            if history.versions.len() == VERSIONS_PER_KEY_MAX {
                history.omitted += 1;
            } else if seen.insert(version.id.clone()) {
                history.versions.push(version);
            }
        }
        match self.side {
            Side::Source(query) if query.lists_versions && query.bucket.dialect == Dialect::Google => {
                order_generations(&mut history.versions)
            }
            Side::Source(_) => history.versions = merge_delete_markers(history.versions),
            Side::Local(_) => {}
        }
        history.versions.reverse();
        self.last_key = Some(key.to_owned());
        Ok(history)
    }
}

/// Puts separately listed delete markers where their dates say. Objects keep their order among themselves, and so do
/// the markers, even if the source's clock has jumped.
fn merge_delete_markers(newest_first: Vec<Version>) -> Vec<Version> {
    let mut earliest = [WallTime(u64::MAX); 2];
    // SeaweedFS marks every `null` version as the latest.
    let has_latest_id = newest_first.iter().any(|it| it.is_latest && it.id != NULL);
    let with_rank = |version: Version| {
        let date = &mut earliest[usize::from(version.is_delete_marker)];
        *date = version.modified.min(*date);
        let is_latest = version.is_latest && !(has_latest_id && version.id == NULL);
        (Reverse((is_latest, *date)), version)
    };
    let mut ranked: Vec<_> = newest_first.into_iter().map(with_rank).collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, version)| version).collect()
}

/// Sorts Google's versions newest first. A deleted key has no latest version there, and needs a delete marker here.
fn order_generations(versions: &mut Vec<Version>) {
    versions.reverse();
    versions.sort_by_key(|it| Reverse((it.is_latest, it.modified)));
    if let Some(newest) = versions.first().filter(|it| !it.is_latest) {
        versions.insert(0, newest.substitute_marker());
    }
}
