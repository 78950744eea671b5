//! Checks that everything that was live at the announced time is off-site, and stays there after it is deleted.

use anyhow::ensure;
use std::collections::BTreeMap;
use std::ops::{ControlFlow, RangeInclusive};
use ullage_model::fat::rows::ChunkLocation;
use ullage_model::fat::{chunks, off_site, query};
use ullage_model::ids::BlobId;
use ullage_model::namespace::rows::{BlobStorage, VersionEntry};
use ullage_model::namespace::version;
use ullage_model::store::{KeyRange, Read};

/// Remembers when each blob was live, independently of the rows that the off-site copy keeps.
#[derive(Debug, Default)]
pub struct LiveBlobs {
    founded: u64,
    /// Each blob's number of chunks, and the first and last log index at which an object was seen to have it.
    seen: BTreeMap<BlobId, (u32, RangeInclusive<u64>)>,
    /// How often a chunk was found off-site.
    pub confirmed: u64,
}

impl LiveBlobs {
    /// `rows` is the leader's state at log `index`. With `overstates`, the announced time is taken to be now.
    pub fn check(&mut self, rows: &dyn Read, index: u64, overstates: bool) -> anyhow::Result<()> {
        let founded = query::incarnation(rows)?.founded;
        if std::mem::replace(&mut self.founded, founded) != founded {
            self.seen.clear();
        }
        version::scan(rows, &KeyRange::all(), |_, entry| {
            if let VersionEntry::Object(object) = entry
                && let Some(extent) = object.content.extent()
                && let BlobStorage::Chunks(count) = extent.storage
            {
                let (_, live) = self.seen.entry(extent.blob).or_insert((count, index..=index));
                // A deposed leader may show an earlier state.
                *live = index.min(*live.start())..=index.max(*live.end());
            }
            Ok(ControlFlow::Continue(()))
        })?;
        let Some(point) = off_site::get(rows)?.valid_point() else {
            return Ok(());
        };
        let announced = if overstates { index } else { point.at.index };
        for (blob, (count, _)) in self
            .seen
            .iter()
            .filter(|(_, (_, live))| live.contains(&announced))
        {
            for index in 0..*count {
                let chunk = chunks::get(rows, ChunkLocation { blob: *blob, index })?;
                ensure!(
                    chunk.as_ref().is_some_and(|chunk| chunk.row.has_off_site_copy()),
                    "chunk {index} of {blob} was live at the announced time, but is not off-site: {point:?}, {chunk:?}"
                );
                self.confirmed += 1;
            }
        }
        Ok(())
    }
}
