//! Compares the metadata that the friends have restored with the copies that they hold, and chooses chunks to read from them.
//!
//! The restored state does not list the copies that were sent after its point. A real restore finds them by digest when the friends
//! offer them, and the check finds them in the live FAT.

use crate::fat::rows::{ChunkLocation, ChunkRow};
use crate::fat::{chunks, off_site};
use crate::ids::Digest;
use crate::namespace::keys::{self, VersionKey};
use crate::namespace::rows::{BucketRow, Content, Extent, VersionEntry, WrappedKey};
use crate::namespace::{locate, version};
use crate::step::ReadRows;
use crate::store::{Column, KeyRange, Read, StoreError};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::ControlFlow;

pub const SAMPLES_MAX: u32 = 10_000;

/// What a restore would return. Each version of an object counts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totals {
    pub objects: u64,
    pub bytes: u64,
    /// The objects whose class is not kept off-site.
    pub excluded_objects: u64,
    /// The objects that should be off-site, but lack a copy, and the name of the first.
    pub incomplete_objects: u64,
    pub first_incomplete: Option<String>,
}

/// One chunk of an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    /// `BUCKET/KEY`.
    pub object: String,
    pub place: ChunkLocation,
    /// The data key in the restored state.
    pub key: WrappedKey,
    /// See [`ChunkRow::off_site_view`].
    pub row: ChunkRow,
}

/// The state of an object, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Restorable,
    Incomplete,
    Excluded,
}

/// Goes through all objects of `restored`, the state at log `index`. `seed` chooses up to `wanted` of their chunks at random.
pub fn run(
    (restored, index): (&dyn Read, u64),
    live: &dyn Read,
    seed: u64,
    wanted: u32,
) -> Result<(Totals, Vec<Sample>), StoreError> {
    let settings = off_site::get(restored)?;
    // The store may have freed deleted data if a later point has replaced this one meanwhile.
    let live_settings = off_site::get(live)?;
    let is_replaced = live_settings
        .valid_point()
        .is_some_and(|point| point.at.index > index);
    let (mut totals, mut samples) = (Totals::default(), BTreeMap::new());
    let mut check_extent = |name: &VersionKey, class: &str, extent: &Extent| {
        let mut verdict = Verdict::Restorable;
        for place in extent.chunks() {
            let chunk = chunks::require(restored, place)?;
            if !settings.covers_chunk(restored, place, &chunk.class)? {
                // The lifecycle transition of a large object takes several commands.
                return Ok(if settings.covers(restored, class)? {
                    Verdict::Incomplete
                } else {
                    Verdict::Excluded
                });
            }
            match chunks::get(live, place)? {
                Some(now) if now.row.digest == chunk.row.digest && now.row.has_off_site_copy() => {
                    let rank = Digest::of(
                        &[
                            &place.blob.to_bytes()[..],
                            &place.index.to_be_bytes(),
                            &seed.to_be_bytes(),
                        ]
                        .concat(),
                    );
                    if samples.len() < wanted as usize
                        || samples.last_key_value().is_some_and(|(last, _)| rank < *last)
                    {
                        let (object, key) = (object_name(restored, name)?, extent.key.clone());
                        samples.insert(
                            rank,
                            Sample {
                                object,
                                place,
                                key,
                                row: now.row.off_site_view(),
                            },
                        );
                    }
                    if samples.len() > wanted as usize {
                        samples.pop_last();
                    }
                }
                now if is_replaced
                    && now
                        .as_ref()
                        .is_none_or(|it| it.retained.is_some() || chunks::is_released(&it.row)) => {}
                // A lifecycle rule has moved it to a class that stays at home.
                Some(now) if !live_settings.covers_chunk(live, place, &now.class)? => {
                    return Ok(Verdict::Excluded);
                }
                _ => verdict = Verdict::Incomplete,
            }
        }
        Ok::<_, StoreError>(verdict)
    };
    version::scan(restored, &KeyRange::all(), |name, entry| {
        let VersionEntry::Object(object) = entry else {
            return Ok(ControlFlow::Continue(()));
        };
        let mut verdict = Verdict::Restorable;
        if let Some(extent) = object.content.extent() {
            verdict = check_extent(&name, &object.class, extent)?;
        } else if let Content::Manifest(manifest) = object.content {
            locate::manifest_extents(restored, manifest, 0, |_, extent| {
                verdict = verdict.max(check_extent(&name, &object.class, extent)?);
                Ok(ControlFlow::Continue(()))
            })?;
        }
        match verdict {
            Verdict::Restorable => {
                totals.objects += 1;
                totals.bytes += object.bytes;
            }
            Verdict::Excluded => totals.excluded_objects += 1,
            Verdict::Incomplete => {
                totals.incomplete_objects += 1;
                if totals.first_incomplete.is_none() {
                    totals.first_incomplete = Some(object_name(restored, &name)?);
                }
            }
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok((totals, samples.into_values().collect()))
}

/// Returns `BUCKET/KEY`.
pub(crate) fn object_name(rows: &dyn Read, name: &VersionKey) -> Result<String, StoreError> {
    let bucket: Option<BucketRow> = rows.row(Column::Buckets, &keys::bucket(name.bucket))?;
    Ok(format!(
        "{}/{}",
        bucket.map(|row| row.name).unwrap_or_default(),
        name.key
    ))
}
