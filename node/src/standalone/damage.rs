//! Explains damaged metadata to the operator. A standalone store has no other replica from which it could heal.

use super::topology::StoreTopology;
use crate::BadConfiguration;
use crate::backups::local;
use crate::data_directory::{HIGH_WATER_FILE, has_files, may_have_files};
use std::path::{Path, PathBuf};
use ullage_metad::Error;
use ullage_metad::config::Surroundings;
use ullage_metad::node::Metad;
use ullage_metad::store::quarantine;
use ullage_model::shell;

/// Describes the rest of the store in `root` to its metadata service. Vendors are created only after the metadata.
pub fn surroundings(root: &Path) -> Surroundings {
    let high_water = root.join(HIGH_WATER_FILE);
    // An empty directory is a new volume on the first start, but an unmounted one later.
    let has_started = high_water.exists();
    Surroundings {
        high_water: Some(high_water),
        cluster_data: Some(root.join("vendors"))
            .filter(|vendors| (has_started && vendors.exists()) || may_have_files(vendors.clone())),
        ..Surroundings::default()
    }
}

/// Fails with the next step if `root` has no metadata, but its vendors hold a backup.
pub fn reject_lost_store(root: &Path) -> Result<(), BadConfiguration> {
    match find_backup(root).filter(|_| !has_files(&root.join("metad"))) {
        Some(device) => Err(local::only_backup_remains(root, &device)),
        None => Ok(()),
    }
}

fn find_backup(root: &Path) -> Option<PathBuf> {
    local::find(StoreTopology::discover(root)?.devices(root))
}

/// Returns the damage that the metadata service has found, if any, in place of the startup `error` that it has caused.
pub(crate) fn blame_metadata(metad: &Metad, error: anyhow::Error) -> anyhow::Error {
    metad.damage().map_or(error, |reason| {
        Error::Corrupt {
            database: "metadata",
            reason,
        }
        .into()
    })
}

/// Replaces `error` with the cause and the next steps if the store has failed because its metadata is damaged.
pub(crate) fn explain(root: &Path, error: anyhow::Error) -> anyhow::Error {
    let metad = root.join("metad");
    let reason = match (quarantine::reason(&metad), error.downcast_ref::<Error>()) {
        (Ok(Some(reason)), _) => reason,
        (_, Some(cause)) if cause.is_damage() => cause.to_string(),
        (_, Some(Error::MetadataMissing { .. })) => {
            return find_backup(root).map_or(error, |device| {
                anyhow::anyhow!("{}", local::only_backup_remains(root, &device))
            });
        }
        _ => return error,
    };
    let (condition, place) = match find_backup(root) {
        Some(_) => ("The vendors hold a backup. To restore it", "vendors"),
        None => ("If you have a backup", "PLACE"),
    };
    anyhow::anyhow!(
        "the metadata in {metad} cannot be used: {reason}\nWhat to do: check the disk. {condition}, move {metad} away and start \
         with --restore-from {place}. To continue with what is still readable, run `{} standalone --data {} --accept-loss`; it keeps the \
         damaged files, and the chunks of lost writes are quarantined",
        crate::program_name(),
        shell::word(&root.to_string_lossy()),
        metad = metad.display(),
    )
}
