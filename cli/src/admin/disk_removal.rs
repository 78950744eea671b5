//! Queries the store before `ullage admin disk init` erases a disk. The disk's own record of its removal is no proof: a restore undoes
//! later removals, and a store that has lost its metadata may need the backups on the disk.

use super::Options;
use super::vendors::LIST_WITHOUT_PATHS;
use crate::{BadConfiguration, format_error_chain};
use anyhow::bail;
use std::path::Path;
use ullage_admin_api::status::{GetStatus, Status};
use ullage_admin_api::vendors::Vendor;
use ullage_node::backups::local;
use ullage_node::disk::{self, identity::Identity};

/// Fails unless the disk's store confirms that it no longer needs anything on the disk at `path`.
pub(super) fn confirm(options: &Options, path: &Path, identity: &Identity) -> anyhow::Result<()> {
    let obstacle = match query(options) {
        Ok((status, vendors)) => obstacle(path, identity, &status, &vendors).map(str::to_owned),
        Err(error) => Some(format!(
            "its store cannot confirm the removal ({})\nWhat to do: start or restore the store, and add --data with the node's data directory",
            format_error_chain(&error).lines().next().unwrap_or_default()
        )),
    };
    if let Some(obstacle) = obstacle {
        bail!(BadConfiguration(format!(
            "the disk was not erased, because {obstacle}. To erase it regardless, delete {}",
            disk::directory(path).display()
        )));
    }
    Ok(())
}

fn query(options: &Options) -> anyhow::Result<(Status, Vec<Vendor>)> {
    let client = options.client(options.credentials()?)?;
    let runtime = crate::runtime()?;
    let status = runtime.block_on(client.call(&GetStatus {}))?;
    let vendors = runtime.block_on(client.call(&LIST_WITHOUT_PATHS))?;
    Ok((status, vendors))
}

fn obstacle(path: &Path, identity: &Identity, status: &Status, vendors: &[Vendor]) -> Option<&'static str> {
    if identity
        .store
        .as_ref()
        .is_some_and(|it| it.cluster != status.cluster)
    {
        return Some("it belongs to another store\nWhat to do: select that store with --data or --endpoint");
    }
    if status.is_preview() {
        return Some(
            "its store is only the preview of a restore\nWhat to do: run `ullage admin restore status`, and accept the restore first",
        );
    }
    // The disk may have moved since its removal, so only the end of its vendor's name is known.
    let suffix = identity.id.name_suffix();
    let own: Vec<&Vendor> = vendors.iter().filter(|it| it.name.ends_with(&suffix)).collect();
    if own.is_empty() || own.iter().any(|it| it.state != "revoked") {
        return Some(
            "the store does not list it as removed; a restore undoes later removals\nWhat to do: restart the node with this disk, and run \
             `ullage admin disk drain` again",
        );
    }
    let backup = status.upkeep.as_ref().and_then(|it| it.vendor_backup.as_ref());
    let is_backed_up = backup.is_some_and(|backup| {
        let mut others = backup
            .holders
            .iter()
            .filter(|holder| own.iter().all(|it| it.vendor != holder.vendor));
        backup.lag_ms.is_some() && others.any(|holder| holder.current)
    });
    if !is_backed_up && local::has_backups(&disk::device_directory(path)) != Some(false) {
        return Some(
            "it may hold the last metadata backups\nWhat to do: run `ullage admin backup enable` if necessary, and wait until `ullage admin \
             status --all` shows a current backup on other vendors",
        );
    }
    None
}

#[cfg(test)]
mod tests {
    use super::{GetStatus, Identity, Path, obstacle};
    use crate::admin::client::decoded;
    use serde_json::json;

    #[test]
    fn preview_cannot_confirm_a_removal() -> anyhow::Result<()> {
        let identity: Identity = serde_json::from_value(json!({"format": 1, "id": 7, "is_removed": true}))?;
        let status =
            decoded::<GetStatus>(json!({"summary": "s", "findings": [{"code": "restore_preview"}]})).typed;
        let reason = obstacle(Path::new("disk"), &identity, &status, &[]);
        assert!(reason.is_some_and(|it| it.contains("preview")), "{reason:?}");
        Ok(())
    }
}
