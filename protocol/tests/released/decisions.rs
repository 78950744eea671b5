//! Replays a release's commands through the current `decide`. The recorded commands set the cluster's format
//! level themselves, so it never exceeds the release's.

use crate::recording::History;
use ullage_model::codec::{decode, encode};
use ullage_model::command::Command;
use ullage_model::decide::{Decision, decide};
use ullage_model::fat::query::cluster_time;
use ullage_model::reply::Reply;
use ullage_model::step::LogPosition;
use ullage_model::store::{Change, Memory, StoreError};

/// A difference goes unnoticed with a probability of 2^-32. Digests do not compress, so longer ones would dominate the file.
const DIGEST_BYTES: usize = 4;

/// Returns the first difference only, because the following commands would see different rows.
pub fn check(history: &History) -> Result<(), String> {
    let mut rows = Memory::default();
    for entry in &history.entries {
        let place = || format!("{}, log index {}", history.test, entry.index);
        let command: Command = decode(&hex::decode(&entry.command).unwrap())
            .map_err(|error| format!("{}: {error}: {}", place(), entry.command))?;
        let differs = |how: String| format!("{}: {command:?}\n{how}", place());
        let Decision { changes, reply } = decide_at(&rows, entry.index, &command)
            .map_err(|error| differs(format!("decide now fails: {error}")))?;
        if hex::encode(encode(&reply)) != entry.reply {
            let released = decode::<Reply>(&hex::decode(&entry.reply).unwrap());
            return Err(differs(format!(
                "the reply was {released:?} and is now {reply:?}"
            )));
        }
        if digest(&changes) != entry.changes {
            return Err(differs(format!(
                "the changed rows differ and are now {changes:?}"
            )));
        }
        if !entry.dry_run {
            rows.apply(changes);
        }
    }
    Ok(())
}

pub fn decide_at(rows: &Memory, index: u64, command: &Command) -> Result<Decision, StoreError> {
    let cluster_time = cluster_time(rows)?;
    decide(rows, LogPosition { index, cluster_time }, command)
}

/// Covers what the replicas' own digest covers: the column, key and value of each change, in order.
pub fn digest(changes: &[Change]) -> String {
    let changes: Vec<_> = changes
        .iter()
        .map(|change| (change.column.name(), &change.key, &change.value))
        .collect();
    let hash = blake3::hash(&postcard::to_vec(&changes).unwrap());
    hex::encode(&hash.as_bytes()[..DIGEST_BYTES])
}
