//! What a node does for a restore, apart from its metadata service: it finds its own devices, and recovers the vendor on them.

use super::disks::Survey;
use super::layout;
use super::settings::NodeConfig;
use crate::backups::local;
use std::path::PathBuf;
use ullage_files::detached;
use ullage_metad::store::{DataDirectory, NO_CLUSTER};
use ullage_vendor_agent::{DataDir, vendor_name_on};

/// Returns the directories of all devices of the node.
pub(super) fn devices(config: &NodeConfig, survey: Option<&Survey>) -> anyhow::Result<Vec<PathBuf>> {
    let former = layout::standalone_vendors(config)?;
    let devices = former
        .iter()
        .chain([&config.agent])
        .flat_map(|agent| &agent.device);
    let disks = survey.into_iter().flat_map(Survey::devices);
    Ok(devices.map(|device| device.path.clone()).chain(disks).collect())
}

/// Logs how to restore, if the node has backups but no metadata. It cannot know yet whether other nodes or a mirror have any.
pub(super) fn report_backups(config: &NodeConfig, devices: &[PathBuf]) {
    if let Some(metad) = &config.metad
        && !config.restores
        && DataDirectory::identity_of(&metad.data).is_none_or(|it| it.cluster == NO_CLUSTER)
        && let Some(device) = local::find(devices.to_vec())
    {
        tracing::warn!(
            "this node has no metadata, but {} holds a backup of it. If neither another node nor a mirror has the metadata, start all \
             nodes with --restore-from vendors",
            device.display()
        );
    }
}

/// Adapts the settings of a `--device` vendor that has lost its data directory. It recovers its identity only under its previous name,
/// and only if every path holds one of its devices.
pub(super) fn recover_vendor(config: &mut NodeConfig) -> anyhow::Result<()> {
    // A preview recovers the key, but does not register the vendor.
    if !DataDir::is_unbound(&config.agent.data) {
        return Ok(());
    }
    let paths = config.agent.device.iter().map(|it| it.path.clone()).collect();
    let found = detached::run_all(paths, |path: PathBuf| {
        path.join("ullage-device").exists().then(|| vendor_name_on(&path))
    })?;
    let Some(name) = found.iter().flatten().flatten().flatten().next() else {
        return Ok(());
    };
    if *name != config.agent.name {
        tracing::warn!("this node starts with the name {name}, which its devices record");
    }
    config.agent.name.clone_from(name);
    config.set_default_name(name);
    for (device, found) in std::mem::take(&mut config.agent.device).into_iter().zip(found) {
        match found.flatten() {
            Some(_) => config.agent.device.push(device),
            None => tracing::warn!(
                "--device {} is empty or unreadable, and is not used. Before the next start, mount a disk there or remove the flag",
                device.path.display()
            ),
        }
    }
    Ok(())
}
