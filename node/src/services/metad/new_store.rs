//! Decides whether a metadata node without metadata may create a store.
//!
//! A new machine looks exactly like one whose volumes are not mounted, or like the replacement of a lost one. Only the mount table and
//! the history of the secret (`secrets::earlier_use`) tell them apart. A node with a doubtful secret may still join its peers, and
//! restore a backup. The operator overrides both checks with `create_store_at`, which expires, so that it cannot be left on.

use crate::BadConfiguration;
use crate::data_directory::{FIRST_START_FILE, has_files};
use crate::secrets;
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use ullage_files::mounts::missing_volume;
use ullage_metad::config::MetadFile;
use ullage_metad::key_shares::KeyShares;
use ullage_metad::store::{DataDirectory, NO_CLUSTER};
use ullage_model::address::is_same;
use ullage_s3_client::signing::system_time;
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_protocol::time::human::parse_time_span;

/// How far `create_store_at` may be from the time of the start.
const CONFIRMATION_TTL_S: u64 = 60 * 60;

/// Checks a node whose machine has no other data of a store. Returns the file of its secret if it may only join an existing store.
pub(crate) fn check(settings: &MetadFile) -> Result<Option<PathBuf>, BadConfiguration> {
    check_volume(settings, &settings.data)?;
    let Some(objection) = objection(settings)? else {
        return Ok(None);
    };
    let is_alone = (settings.peers.iter()).all(|peer| is_same(peer, settings.advertised()));
    // Damaged metadata has its own diagnosis.
    if is_alone && !has_files(&settings.data) {
        return Err(objection);
    }
    tracing::warn!("this node has no metadata, and joins its peers. If they have none either: {objection}");
    Ok(Some(settings.cluster_secret_file.clone()))
}

/// Checks the standalone store in `root`, whose vendors have no data. Returns the file of its key if it may only open existing metadata.
pub(crate) fn check_standalone(
    settings: &MetadFile,
    root: &Path,
) -> Result<Option<PathBuf>, BadConfiguration> {
    let metadata = root.join("metad");
    check_volume(settings, &metadata)?;
    let kek = root.join("kek");
    if !kek.exists() || root.join(FIRST_START_FILE).exists() || !needs_confirmation(settings)? {
        return Ok(None);
    }
    // Only the metadata service can tell a store from what a killed preview has left.
    match has_files(&metadata) {
        true => Ok(Some(kek)),
        false => Err(used_secret(&kek, "comes from an earlier store")),
    }
}

/// Returns why the node's secret must not create a store, unless this start creates none or is confirmed.
pub(crate) fn objection(settings: &MetadFile) -> Result<Option<BadConfiguration>, BadConfiguration> {
    if !needs_confirmation(settings)? || has_cluster(&settings.data) {
        return Ok(None);
    }
    let file = &settings.cluster_secret_file;
    Ok(secrets::earlier_use(file).map(|reason| used_secret(file, &reason)))
}

/// Marks the secret once the node belongs to a store, so that an interrupted first start can be repeated until then. Never returns.
/// It must be polled before the replica starts.
pub(super) async fn mark_secret(file: &Path, shares: &KeyShares) -> Infallible {
    if secrets::earlier_use(file).is_none() {
        // A replica publishes its demand as soon as it has voters, and a preview never does. The wait cannot fail, because `shares` has
        // a sender.
        drop(shares.demand.subscribe().wait_for(Option::is_some).await);
        // Most services may only read their secrets.
        if let Err(error) = secrets::mark_used(file) {
            tracing::debug!(%error, "cannot record in the secret file that it has a store");
        }
    }
    std::future::pending().await
}

fn check_volume(settings: &MetadFile, metadata: &Path) -> Result<(), BadConfiguration> {
    if !needs_confirmation(settings)? || has_files(metadata) {
        return Ok(());
    }
    let invalid = |reason: String| BadConfiguration(format!("{}: {reason}", metadata.display()));
    let absolute = std::path::absolute(metadata).map_err(|error| invalid(error.to_string()))?;
    match missing_volume(&absolute) {
        None => Ok(()),
        Some(reason) => Err(invalid(format!(
            "{reason}; refusing to create empty metadata\nWhat to do: mount the volume. Only if you intend to use the file system that \
             the path is on now, add {}",
            confirmation()
        ))),
    }
}

fn needs_confirmation(settings: &MetadFile) -> Result<bool, BadConfiguration> {
    // A relative time would confirm every start, so it is resolved to 1970.
    let confirmed = (settings.create_store_at.as_deref()).map(|text| parse_time_span(text, UnixMs(0)));
    let is_confirmed = confirmed
        .transpose()
        .map_err(|reason| BadConfiguration(format!("create_store_at: {reason}")))?
        .is_some_and(|span| span.first.seconds().abs_diff(system_time().seconds()) <= CONFIRMATION_TTL_S);
    Ok(!is_confirmed && settings.restore_from.is_none())
}

fn has_cluster(metadata: &Path) -> bool {
    DataDirectory::identity_of(metadata).is_some_and(|identity| identity.cluster != NO_CLUSTER)
}

fn used_secret(file: &Path, reason: &str) -> BadConfiguration {
    BadConfiguration(format!(
        "the secret in {} {reason}, but no store was found; refusing to create an empty store\nWhat to do: if you had a store, mount its \
         volumes, or restore it with --restore-from off-site, vendors or the place of a backup. For a new store, keep this file, and \
         generate other secrets with `ullage keygen`. To create an empty store with this secret anyway, add {} on every metadata node",
        file.display(),
        confirmation()
    ))
}

fn confirmation() -> String {
    format!("`--create-store-at {}`", system_time().iso8601())
}
