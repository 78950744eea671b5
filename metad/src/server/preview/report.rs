//! Describes a preview to the operator, and decides which consent its acceptance needs.

use crate::backup::format_time;
use crate::config::MetadFile;
use crate::error::Error;
use crate::node::Metad;
use crate::raft::peers::PeerInfo;
use crate::recovery::preview::{Previewed, Restore};
use std::collections::{BTreeMap, BTreeSet};
use ullage_model::fat::query;
use ullage_model::fat::rows::VendorRow;
use ullage_model::ids::VendorId;
use ullage_protocol::machine::PathState;
use ullage_protocol::restore::PreviewReport;

/// The most vendors that a sentence names, and the most paths that a report describes.
const NAMES_MAX: usize = 20;

/// `nodes` are the other peers and former members. The vendors that are `present` have shown their backups, and the `readers` serve reads.
pub(super) fn build(
    file: &MetadFile,
    metad: &Metad,
    restore: &Restore,
    previewed: &Previewed,
    nodes: &[(&String, Option<PeerInfo>)],
    (present, readers): (&BTreeSet<VendorId>, &BTreeMap<VendorId, String>),
) -> Result<PreviewReport, Error> {
    let Previewed {
        cluster,
        header,
        comparison,
        vendors,
        ..
    } = previewed;
    let id = format!(
        "{} {cluster} {} {} {}",
        restore.source.request(),
        header.founded_ms.0,
        header.log_index,
        header.changes
    );
    let mut report = PreviewReport {
        id: blake3::hash(id.as_bytes()).to_hex()[..8].to_owned(),
        time: header.time_ms,
        source: previewed.source.clone(),
        access: comparison.access.clone(),
        lacks_disks: metad.config().surroundings.lacks_disks
            && !restore.has_peers
            && vendors.iter().any(|row| row.characteristics.is_off_site())
            && (vendors.iter())
                .all(|row| row.characteristics.is_off_site() || !present.contains(&row.vendor)),
        ..PreviewReport::default()
    };
    let PreviewReport {
        absent, later, needs, ..
    } = &mut report;
    needs.widen_access = comparison.widens_access;

    let (mut needed, mut gone, mut mute) = (Vec::new(), Vec::new(), Vec::new());
    for row in vendors {
        let is_needed = match restore.is_off_site() {
            // One that was declared lost may have returned since, and have a later state.
            true => row.characteristics.is_off_site(),
            false => !query::vendor_plan(&**metad.stale(), row.vendor)?.declared_lost,
        };
        match (present.contains(&row.vendor), readers.contains_key(&row.vendor)) {
            (true, true) => {}
            (true, false) => mute.push(row),
            (false, _) if is_needed => needed.push(row),
            (false, _) => gone.push(row),
        }
    }
    needs.without_absent = !needed.is_empty();
    let mut advice =
        " Mount or start each one, and give friends this server's address. This report is then updated."
            .to_owned();
    if needed.iter().any(|row| row.characteristics.disk().is_some()) {
        advice += " If you accept without them, the layout is changed to fit the remaining disks.";
    }
    let predicate = "Absent, and may hold data or know a later state";
    absent.extend(about(&needed, predicate, &advice));
    absent.extend(about(&gone, "Taken as destroyed", ""));
    absent.extend(about(&mute, "Present, but not serving objects yet", " A disk may still be starting. An agent of release 0.4.0 serves objects only once the restore is accepted."));
    absent.extend(unused_paths(metad));

    for (address, node) in nodes {
        match node {
            None if file.peers.contains(address) => {
                needs.without_absent = true;
                absent.push(format!(
                    "The metadata node {address} is absent, and may have a later state."
                ));
            }
            Some(node) if node.initialised && node.origin == cluster.0 => {
                needs.discard_later = true;
                later.push(match node.leader {
                    Some(_) => format!("The store is still running at {address}, and has later changes. Stop it before you replace it."),
                    None => format!("The metadata node {address} still has metadata, which may be later. To use that instead, run it with --recover-alone."),
                });
            }
            _ => {}
        }
    }
    if let Some((end, is_available)) = restore.later_backup(*cluster, header, vendors) {
        needs.discard_later |= is_available;
        let (holder, time) = (end.holder, format_time(end.time));
        later.push(match is_available {
            true => format!("{holder} has or knows of a later backup, from {time} or after."),
            false => format!("The store was still running at {time}. Changes that had not reached the off-site copy are lost."),
        });
    }
    if let Some(holder) = restore.earlier_history(previewed).first() {
        needs.discard_later = true;
        later.push(format!(
            "This state comes from an earlier restore, which {holder} has never followed. If that restore only made a copy of the store, \
             start again without the disks and vendors that are named as the source."
        ));
    }
    if let Some(place) = previewed.later_state {
        needs.discard_later = true;
        later.push(format!("There is a later or different state in {place}."));
    }
    later.extend(comparison.later.iter().cloned());
    Ok(report)
}

/// Describes the blank `--disk` paths that the node will not initialise. The cause of each includes the operator's next step.
fn unused_paths(metad: &Metad) -> Vec<String> {
    let Some(machine) = &metad.config().surroundings.disks else {
        return Vec::new();
    };
    let machine = machine.borrow();
    // A path with a known vendor is reported as that absent vendor.
    let unused = (machine.disks.iter())
        .filter(|disk| matches!(disk.state, PathState::Empty | PathState::Missing) && disk.vendor.is_none());
    let sentences = unused.take(NAMES_MAX).map(|disk| {
        format!(
            "The --disk path {} will not be used, even after you accept, because {}.",
            disk.path, disk.cause
        )
    });
    sentences.collect()
}

fn about(vendors: &[&VendorRow], predicate: &str, advice: &str) -> Option<String> {
    let mut names = Vec::from_iter(vendors.iter().take(NAMES_MAX).map(|row| row.name.clone()));
    names.extend((vendors.len() > NAMES_MAX).then(|| format!("and {} more", vendors.len() - NAMES_MAX)));
    (!names.is_empty()).then(|| format!("{predicate}: {}.{advice}", names.join(", ")))
}
