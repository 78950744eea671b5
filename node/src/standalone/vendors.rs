//! Decides which vendors of a standalone store start, and in which directories new ones are created.
//!
//! An emptied directory looks the same as the mount point of a disk that is not mounted. If the metadata lists a vendor for it, the
//! store leaves the directory alone and treats the vendor as offline, so its copies are valid again when the contents return. At least
//! one vendor must start, because the vendors reveal metadata that was rolled back. A vendor of which only the devices
//! remain cannot do that, so it recovers only beside an intact one, or after the operator has restored or accepted the metadata.

use super::agents::Opened;
use super::layout::Layout;
use crate::data_directory::{has_files, is_vendor_present};
use anyhow::{Context as _, bail, ensure};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use ullage_files::detached;
use ullage_metad::node::Metad;
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::reply::Reply;
use ullage_model::shell;
use ullage_vendor_agent::{Agent, AgentError, DataDir};

pub(super) const STRANGER: &str = "it contains only a new vendor that never joined the store";

/// Returns the number in the name of the vendor and of its directory.
pub(crate) fn number_of(row: &VendorRow) -> Option<u32> {
    row.name.strip_prefix('v')?.parse().ok()
}

/// Calls `open` for the vendors that may start, and returns those that did by their numbers. Blocks.
pub(crate) fn open_usable(
    layout: &Layout,
    metad: &Metad,
    open: &dyn Fn(u32) -> Result<Opened, AgentError>,
) -> anyhow::Result<BTreeMap<u32, Opened>> {
    let rows = registered(metad)?;
    let row_of = |agent: &Agent| rows.iter().find(|row| row.public_key == agent.public_key());
    let is_removed = |row: &VendorRow| row.state == VendorState::Revoked;
    let mut opened = BTreeMap::new();
    let mut new = Vec::new();
    let mut failures = Vec::new();
    let has_member = |opened: &BTreeMap<u32, Opened>| {
        opened
            .values()
            .any(|opened| row_of(&opened.agent).is_some_and(|row| !is_removed(row)))
    };
    let numbers = 1..=layout.topology.vendors;
    let present = detached::run_all(
        numbers.clone().map(|number| layout.vendor(number)).collect(),
        is_vendor_present,
    )?;
    // `None` means that the directory hangs, so it must not be accessed again.
    let present: BTreeMap<u32, Option<bool>> = numbers.clone().zip(present).collect();
    let (recovering, others): (Vec<u32>, Vec<u32>) =
        numbers.partition(|number| present[number].is_some() && has_only_devices(layout, *number));
    for &number in others.iter().chain(&recovering) {
        let name = format!("v{number}");
        let directory = layout.vendor(number);
        // A removed vendor keeps its name, so the last row is the current one.
        let row = rows.iter().rfind(|row| row.name == name);
        // This is checked before the vendor is opened, because it would look intact at the next start.
        if recovering.contains(&number)
            && !row.is_some_and(is_removed)
            && layout.resumes_metadata
            && !has_member(&opened)
        {
            failures.push(format!(
                "vendor {name} has lost everything in {} except its devices",
                directory.display()
            ));
            return Err(unconfirmed_metadata(layout, &failures));
        }
        let cause = if present[&number].is_none() {
            "its file system does not respond".to_owned()
        } else if present[&number] == Some(true) {
            match open(number) {
                Ok(found) if is_stranger(&rows, &name, &found.agent) => STRANGER.to_owned(),
                Ok(agent) => {
                    opened.insert(number, agent);
                    continue;
                }
                Err(error) if row.is_some() && error.is_storage_failure() => error.to_string(),
                Err(error) => return Err(error).with_context(|| format!("cannot start vendor {name}")),
            }
        } else if row.is_none_or(|row| is_removed(row) && is_prepared_for_reuse(layout, number)) {
            new.push((number, row.is_some()));
            continue;
        } else {
            "it is empty or missing".to_owned()
        };
        let failure = format!("vendor {name} cannot use {}: {cause}", directory.display());
        if row.is_some_and(is_removed) {
            tracing::warn!(
                "{failure}. The vendor was removed. To create a new one there, mount an empty disk, or delete the directory, or leave \
                 only an empty directory d1 in it; then restart the store"
            );
        } else {
            failures.push(failure);
        }
    }
    if !failures.is_empty() && !has_member(&opened) {
        bail!(
            "no vendor can start: {}\nWhat to do: mount the vendors' disks or put their contents back, and start the store again",
            failures.join("; ")
        );
    }
    for failure in failures {
        tracing::error!(
            "{failure}. The store starts without this vendor; run `ullage admin status` for the next step"
        );
    }
    // This comes last, so that nothing is created if the disk with all vendors is not mounted.
    for (number, is_replacement) in new {
        // An agent initializes only an empty directory.
        let created = remove_empty_directory(&layout.device(number, 1)).and_then(|()| Ok(open(number)?));
        match created.with_context(|| format!("cannot start vendor v{number}")) {
            Ok(agent) => {
                opened.insert(number, agent);
            }
            Err(error) if is_replacement && !opened.is_empty() => tracing::error!(
                "{}. The removed vendor is not replaced; check that its directory is empty and writable",
                crate::format_error_chain(&error)
            ),
            Err(error) => return Err(error),
        }
    }
    Ok(opened)
}

/// Marks the vendors that are not `running` as offline. Until their heartbeats time out, the store would otherwise report that it is
/// healthy, and place new chunks on them.
pub(crate) async fn mark_others_offline(metad: &Metad, running: &[Arc<Agent>]) -> anyhow::Result<()> {
    for row in registered(metad)? {
        if row.state == VendorState::Healthy && running.iter().all(|agent| agent.vendor() != Some(row.vendor))
        {
            let command = Command::SetVendorState {
                vendor: row.vendor,
                state: VendorState::Stale,
            };
            let failed = || format!("cannot mark vendor {} as offline", row.name);
            let reply = metad.propose(&command).await.with_context(failed)?;
            ensure!(reply == Reply::Done, "{}: {reply:?}", failed());
        }
    }
    Ok(())
}

/// Whether any of the `running` vendors is registered and not removed.
pub(crate) fn has_member(metad: &Metad, running: &[Arc<Agent>]) -> anyhow::Result<bool> {
    let is_running = |row: &VendorRow| running.iter().any(|agent| agent.public_key() == row.public_key);
    Ok(registered(metad)?
        .iter()
        .any(|row| row.state != VendorState::Revoked && is_running(row)))
}

/// Whether `agent` would take the place of the vendor with this name. Its key was created in an empty mount point by a start that failed.
pub(super) fn is_stranger(rows: &[VendorRow], name: &str, agent: &Agent) -> bool {
    agent.vendor().is_none()
        && rows.iter().any(|row| row.name == name)
        && rows.iter().all(|row| row.public_key != agent.public_key())
}

pub(crate) fn registered(metad: &Metad) -> anyhow::Result<Vec<VendorRow>> {
    query::vendor_rows(&**metad.rows(), query::Kinds::All)
        .context("cannot read the list of vendors from the metadata")
}

fn has_only_devices(layout: &Layout, number: u32) -> bool {
    DataDir::is_uninitialized(&layout.vendor(number))
        && (1..=layout.topology.devices_per_vendor).any(|device| has_files(&layout.device(number, device)))
}

fn unconfirmed_metadata(layout: &Layout, failures: &[String]) -> anyhow::Error {
    anyhow::anyhow!(
        "no vendor can confirm that the metadata is current: {}\nWhat to do: mount the disk of an intact vendor, and start the store \
         again. If there is none, run `{} standalone --data {} --accept-loss` first; this loses nothing unless {} is an older copy",
        failures.join("; "),
        crate::program_name(),
        shell::word(&layout.root.to_string_lossy()),
        layout.metad().display(),
    )
}

/// Whether a directory without files is known not to be an unmounted mount point: it was deleted, has a disk mounted on it, or
/// contains a device's directory.
fn is_prepared_for_reuse(layout: &Layout, number: u32) -> bool {
    let directory = layout.vendor(number);
    let is_deleted = directory
        .symlink_metadata()
        .is_err_and(|error| error.kind() == ErrorKind::NotFound);
    let is_mounted = match (directory.metadata(), directory.join("..").metadata()) {
        (Ok(own), Ok(parent)) => own.dev() != parent.dev(),
        _ => false,
    };
    is_deleted || is_mounted || layout.device(number, 1).is_dir()
}

fn remove_empty_directory(path: &Path) -> anyhow::Result<()> {
    if path.is_dir() {
        std::fs::remove_dir(path).with_context(|| format!("cannot remove {}", path.display()))?;
    }
    Ok(())
}
