//! Rebuilds an empty, damaged or older data directory from the metadata mirror on the node's disks, before the node starts.
//!
//! Other metadata nodes take precedence: if they have a leader, the mirror is a leftover or came with another machine's disk.
//! A current mirror in turn takes precedence over a restore of the newest state, because it has every acknowledged write.

use super::{Environment, rebuild, secret_error};
use crate::config::MetadFile;
use crate::error::Error;
use crate::raft::FoundMirrors;
use crate::store::{Pace, RECOVERED, before_restore, run_blocking};
use ullage_transport::cluster_cas::ClusterCas;

/// A disk that keeps damaging the replica of one process needs an operator.
pub(super) const REBUILDS_MAX: usize = 3;
const MIRROR_UNUSABLE: &str = "restoring the backup, because no metadata mirror is current and intact";

/// Returns whether the directory was rebuilt. `damage` is why the replica has just failed.
pub(super) async fn run(
    file: &MetadFile,
    environment: &mut Environment,
    damage: Option<String>,
) -> Result<bool, Error> {
    if environment.surroundings.disks.is_none()
        || file.metadata_mirror == Some(false)
        || file.data.join(RECOVERED).exists()
    {
        return Ok(false);
    }
    let data = file.data.clone();
    let surroundings = environment.surroundings.clone();
    let found = run_blocking(true, move || FoundMirrors::scan(&data, &surroundings)).await?;
    let Some(found) = found.filter(|found| !found.is_retired()) else {
        return Ok(false);
    };
    let is_restore = damage.is_none() && found.is_data_empty() && file.restore_from.is_some();
    let reason = match damage {
        Some(damage) => damage,
        None if found.is_data_empty() => {
            "the metadata directory in --data is empty, or its marker file is unreadable".to_owned()
        }
        None if found.is_data_older() => "it is an older copy".to_owned(),
        None => return Ok(false),
    };
    let has_peers = rebuild::other_peers(file).next().is_some();
    if has_peers {
        let cas = ClusterCas::read(&file.cluster_secret_file).map_err(secret_error)?;
        let node = environment.random.next_u64();
        let client = rebuild::client(&cas, node, &environment.network, &environment.wall)?;
        if found.is_moved || rebuild::has_leader(file, &client, node).await {
            return Ok(false);
        }
    }
    if is_restore && !replaces_restore(file, environment, &found)? {
        return Ok(false);
    }
    let may_join = has_peers && !found.is_data_older();
    match Pace::default()
        .run(true, move |pace| found.rebuild(&reason, pace))
        .await
    {
        Err(Error::NoCurrentMirror { obstacle, .. }) if is_restore => {
            tracing::warn!(obstacle, "{MIRROR_UNUSABLE}");
            Ok(false)
        }
        Err(error @ Error::NoCurrentMirror { .. }) if may_join => {
            tracing::error!(%error, "waiting for the other metadata nodes");
            Ok(false)
        }
        result => result.map(|()| true),
    }
}

/// Returns whether an empty node uses the mirror instead of the backup in `restore_from`.
fn replaces_restore(
    file: &MetadFile,
    environment: &Environment,
    found: &FoundMirrors,
) -> Result<bool, Error> {
    if let Some(obstacle) = found.obstacle() {
        tracing::warn!(obstacle, "{MIRROR_UNUSABLE}");
        return Ok(false);
    }
    if let Some(until) = environment.backup.as_ref().and_then(|source| source.until()) {
        // Unless the replica was just moved aside, `--data` was lost, and the setting may be left over from an earlier restore.
        if !before_restore(&file.data, until).exists() {
            return Err(Error::Setting {
                key: "restore_until",
                reason: "the disks hold a current mirror of the metadata, which the restore would overwrite. Start without \
                         --restore-until to keep every write. To return to that time anyway, add --metadata-mirror false for \
                         this one start".to_owned(),
            });
        }
        tracing::warn!(
            "restore_until is set, so the restored state will replace the newer metadata mirror on the disks"
        );
        return Ok(false);
    }
    if environment
        .backup
        .as_ref()
        .is_some_and(|source| source.vendors().is_some())
    {
        tracing::warn!(
            "using the metadata mirror instead of the backup on the vendors, because the mirror has every acknowledged write"
        );
        return Ok(true);
    }
    // The setting may be left over from an earlier restore, and a restore overwrites the mirrors.
    Err(Error::Setting {
        key: "restore_from",
        reason: "the disks hold a current mirror of the metadata, which the restore would overwrite. Start without --restore-from \
                 to keep every write. To restore the backup anyway, add --metadata-mirror false for this one start".to_owned(),
    })
}
