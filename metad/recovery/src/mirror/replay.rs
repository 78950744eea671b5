//! Turns a mirror into a data directory.

use super::format::{Base, Extent, Mirror};
use super::writer::{Fault, store};
use crate::backup::LOG_TARGET;
use crate::restore::{PROGRESS_LOG_INTERVAL, replay as backup_log};
use bytes::Bytes;
use std::io;
use std::path::Path;
use tokio::time::Instant;
use ullage_metad_raft::stored::{
    APPLIED_ROW, EntryPayload, MEMBERSHIP_ROW, PurgeMark, RAFT_ROWS, StoredMembership, decode_entry,
    decode_header, encode,
};
use ullage_metad_store::{BulkLoad, Databases, Error, Pace, StateWrite, ca_record};
use ullage_model::fat::{cluster_ca, query};

/// The number of entries that are applied together.
const APPLY_ENTRIES: usize = 64;

/// Writes the log and the state up to `extent` into the empty directory `target`, and returns their format level.
pub(super) fn replay(
    mirror: &Mirror,
    extent: Extent,
    databases: &Databases,
    target: &Path,
    pace: &mut Pace,
) -> Result<u32, Fault> {
    let (log, states) = databases.create(target, RAFT_ROWS)?;
    let rows = states.current();
    let (
        Base {
            mut position,
            mut membership,
        },
        mut reader,
    ) = mirror.log(extent)?;
    let mut full = mirror.full()?.full;
    if full.header().changes != hex::encode(position.digest) {
        return Err(io::Error::other("the mirror's log does not continue its full backup").into());
    }
    let mut logged_at = Instant::now();
    let mut step = |read_bytes: u64| {
        if logged_at.elapsed() > PROGRESS_LOG_INTERVAL {
            logged_at = Instant::now();
            let total_bytes = extent.full_bytes + extent.log_bytes;
            tracing::info!(target: LOG_TARGET, read_bytes, total_bytes, "rebuilding the metadata from its mirror");
        }
        pace.step()
    };
    let mut load = BulkLoad::new(states.budget().cloned());
    while let Some(changes) = full.rows().map_err(io::Error::other)? {
        load.add(&rows, changes)?;
        step(full.read_so_far().bytes)?;
    }
    let mut purged = PurgeMark {
        log_id: position.log_id,
        length: 0,
    };
    let mut hot = backup_log::finish_load(&mut load, &rows)?;
    let mut commands = Vec::new();
    // The only voter commits whatever it has stored. From a membership with others on, Raft has to decide.
    let mut is_committed = membership.voter_ids().count() == 1;
    while reader.extent.log_bytes < extent.log_bytes
        && let Some(batch) = reader.next_batch()?
    {
        store(&batch, &log)?;
        for (index, stored) in &batch.entries {
            if *index == purged.log_id.index + 1 {
                purged.length = decode_header(*index, stored)?
                    .length
                    .saturating_sub(stored.len() as u64);
            }
            let entry = decode_entry(*index, stored)?;
            is_committed &= !matches!(&entry.payload, EntryPayload::Membership(new) if !new.voter_ids().eq(membership.voter_ids()));
            if !is_committed {
                break;
            }
            position.log_id = entry.log_id;
            commands.push(match entry.payload {
                EntryPayload::Normal(command) => command.0,
                EntryPayload::Blank => Bytes::new(),
                EntryPayload::Membership(new) => {
                    membership = StoredMembership::new(Some(entry.log_id), new);
                    Bytes::new()
                }
            });
        }
        if commands.len() >= APPLY_ENTRIES || reader.extent.log_bytes >= extent.log_bytes {
            let after = position.log_id.index - commands.len() as u64;
            position.digest = backup_log::apply(&rows, &mut hot, after, position.digest, &commands)?;
            commands.clear();
            step(extent.full_bytes + reader.extent.log_bytes)?;
        }
    }
    log.put_committed(&encode(&Some(position.log_id))?)?;
    log.purge(&encode(&purged)?)?;
    rows.write(&StateWrite {
        changes: Vec::new(),
        raft: vec![
            (APPLIED_ROW, encode(&position)?),
            (MEMBERSHIP_ROW, encode(&membership)?),
        ],
    })?;
    rows.flush()?;
    if let Some(row) = cluster_ca::get(&**rows).map_err(Error::from)? {
        ca_record::write(target, &row)?;
    }
    Ok(query::cluster(&**rows)
        .map_err(Error::from)?
        .map_or(full.header().format_level, |row| row.format_level))
}
