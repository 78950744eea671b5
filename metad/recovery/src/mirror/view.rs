//! The view: a numbered record of which mirrors are current. It is stored in the data directory and on every reachable disk, because a
//! dropped mirror cannot know that it was dropped.
//!
//! A rebuild trusts the newest view that it finds if at most T of that view's disks are absent. In return, no change is acknowledged
//! without one of a view's mirrors until more than T of its disks hold a newer view. The two sets overlap, so a rebuild sees the newer
//! one. Views are overwritten in place, which works on a full disk. A torn one counts as absent.

use super::disk::Disk;
use super::format::{encode_record, read_file};
use crate::history::{History, Incarnation, Relation, Stamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::time::Duration;
use tokio::time::Instant;
use ullage_files::file_system::is_drive_error;
use ullage_files::vfs::{Open, Vfs};
use ullage_metad_store::{Error, Identity};
use ullage_model::ids::{ClusterId, VendorId};
use ullage_protocol::machine::{MachineReport, PathState};

const DISK_FILE: &str = "view";
const LOCAL_FILE: &str = "mirror-view";
/// How long one scan waits for the views on the disks. A start repeats the scan while it needs a disk that is still spinning up.
pub const SCAN_TIMEOUT: Duration = Duration::from_secs(5);

/// The replica that wrote a view.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Origin {
    /// The permanent ID of the cluster.
    pub(super) store: u128,
    /// Orders the incarnations of the store.
    pub(super) founded: u64,
    /// The ID of the Raft group, as in [`Identity::cluster`].
    pub(super) cluster: u128,
    pub(super) group: u64,
    pub(super) node: u64,
    pub(super) machine: String,
}

impl Origin {
    pub(super) fn identity(&self) -> Identity {
        Identity {
            cluster: self.cluster,
            group: self.group,
            node: self.node,
        }
    }

    pub(super) fn incarnation(&self) -> Incarnation {
        Incarnation {
            cluster: ClusterId(self.store),
            founded: self.founded,
        }
    }

    /// Returns what the view of `other` is to this replica.
    pub(super) fn relation(&self, other: &Self) -> Relation {
        History::unread(self.incarnation()).relation(&Stamp {
            incarnation: other.incarnation(),
            position: None,
        })
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct View {
    pub(super) origin: Origin,
    pub(super) generation: u64,
    pub(super) wanted: usize,
    /// The disks to which this view was sent.
    pub(super) disks: BTreeSet<VendorId>,
    /// The number of each disk's current mirror.
    pub(super) mirrors: BTreeMap<VendorId, u64>,
}

impl View {
    /// Returns T: a minority, or more if the data survives more. The data directory is one of the losses that `wanted` counts.
    pub(super) fn absences_tolerated(&self) -> usize {
        let others = self.disks.len().saturating_sub(1);
        (others / 2).max(self.wanted.min(others).saturating_sub(1))
    }

    /// Returns why the `readable` disks do not show that one of its mirrors is current.
    pub(super) fn obstacle(&self, readable: &[(Disk, DiskView)]) -> Option<String> {
        let is_present = |vendor: &VendorId| {
            readable.iter().any(|(_, found)| {
                found.vendor == *vendor && found.view.origin.identity() == self.origin.identity()
            })
        };
        let absent = self.disks.iter().filter(|vendor| !is_present(vendor)).count();
        if absent > self.absences_tolerated() {
            return Some(format!(
                "{absent} of its {} disks cannot be read, and they may record that the other mirrors are out of date",
                self.disks.len()
            ));
        }
        (!self.mirrors.keys().any(is_present))
            .then(|| "none of the readable disks holds a current mirror".to_owned())
    }
}

/// The file in the data directory. It is written before the disks, so a disk with a newer view reveals an older copy.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct LocalViews {
    pub(super) current: View,
    /// Earlier views that a rebuild could still trust.
    pub(super) unrevoked: Vec<View>,
}

impl LocalViews {
    /// Returns `None` if the file is missing or damaged, or was left by another replica than `identity`.
    pub(super) fn read(vfs: &Vfs, data: &Path, identity: Identity) -> Option<Self> {
        let path = data.join(LOCAL_FILE);
        match read_file::<Self>(vfs, &path) {
            Ok(found) => Some(found).filter(|found| found.current.origin.identity() == identity),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => {
                tracing::warn!(%error, file = %path.display(), "cannot read which metadata mirrors are current; relying on the disks");
                None
            }
        }
    }

    pub(super) fn write(&self, vfs: &Vfs, data: &Path) -> Result<(), Error> {
        let path = data.join(LOCAL_FILE);
        encode_record(self)
            .and_then(|record| overwrite(vfs, &path, &record))
            .map_err(Error::io("write", &path))
    }

    pub(super) fn advance(&mut self, next: View) {
        let previous = View {
            generation: 0,
            ..std::mem::replace(&mut self.current, next)
        };
        if !previous.mirrors.is_empty() && !self.unrevoked.contains(&previous) {
            self.unrevoked.push(previous);
        }
    }

    /// Records that the current view is durable on `reached`, on a machine with `paths` disks.
    pub(super) fn revoke(&mut self, reached: &BTreeSet<VendorId>, paths: usize) {
        self.unrevoked.retain(|view| {
            // The old disks are not in this machine if others have taken all of their places.
            let is_replaced = reached.len() >= paths.max(view.disks.len());
            !is_replaced && view.disks.intersection(reached).count() <= view.absences_tolerated()
        });
    }

    /// Whether a rebuild could take a dropped mirror for a current one.
    pub(super) fn is_ambiguous(&self) -> bool {
        let mut listed = self.unrevoked.iter().flat_map(|view| &view.mirrors);
        listed.any(|(vendor, number)| self.current.mirrors.get(vendor) != Some(number))
    }
}

/// The file on a disk.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct DiskView {
    /// Identifies the disk, at whichever path it is mounted.
    pub(super) vendor: VendorId,
    pub(super) view: View,
}

impl DiskView {
    pub(super) fn read(vfs: &Vfs, directory: &Path) -> io::Result<Self> {
        read_file(vfs, &directory.join(DISK_FILE))
    }

    pub(super) fn write(&self, vfs: &Vfs, directory: &Path) -> io::Result<()> {
        if vfs.metadata(directory).is_err() {
            super::files::create_directory(vfs, directory)?;
        }
        overwrite(vfs, &directory.join(DISK_FILE), &encode_record(self)?)
    }
}

/// Returns the disks that hold a readable view.
pub(super) fn scan(vfs: &Vfs, report: &MachineReport) -> Vec<(Disk, DiskView)> {
    let disks = report
        .disks
        .iter()
        .filter(|path| path.state != PathState::Hung)
        .map(|path| Disk::new(vfs, &path.path));
    let calls: Vec<_> = disks.map(|disk| (disk.call(DiskView::read), disk)).collect();
    let deadline = Instant::now() + SCAN_TIMEOUT;
    let mut found = Vec::new();
    for (call, disk) in calls {
        match call.wait_until(deadline) {
            Ok(view) => found.push((disk, view)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                tracing::warn!(%error, disk = disk.path, "cannot read a disk's list of metadata mirrors")
            }
        }
    }
    found
}

pub(super) fn overwrite(vfs: &Vfs, path: &Path, record: &[u8]) -> io::Result<()> {
    let mut file = vfs.open(path, Open::UpdatePrivate)?;
    let is_new = file.metadata()?.bytes == 0;
    file.write_all(record).or_else(|error| {
        // Overwriting a part of a block first reads it, which a bad sector would prevent for ever.
        if !is_drive_error(&error) {
            return Err(error);
        }
        file.set_len(0)?;
        file.write_all_at(record, 0)
    })?;
    file.sync_data()?;
    if is_new { vfs.sync_parent(path) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::{BTreeSet, LocalViews, VendorId, View};

    #[test]
    fn every_rebuild_that_trusts_a_revoked_view_would_see_its_successor() {
        let set = |bits: u32| -> BTreeSet<VendorId> {
            (0..6)
                .filter(|bit| (bits >> bit) & 1 == 1)
                .map(VendorId)
                .collect()
        };
        for disks in 1..=6_usize {
            let all = (1 << disks) - 1;
            for (wanted, reached) in
                (1..=disks).flat_map(|wanted| (0..=all).map(move |reached| (wanted, reached)))
            {
                let old = View {
                    wanted,
                    disks: set(all),
                    mirrors: [(VendorId(0), 1)].into(),
                    ..View::default()
                };
                let mut local = LocalViews {
                    current: old.clone(),
                    unrevoked: Vec::new(),
                };
                local.advance(View::default());
                local.revoke(&set(reached), disks);
                let can_miss = (0..=all)
                    .any(|absent| set(absent).len() <= old.absences_tolerated() && reached & !absent == 0);
                assert_eq!(local.is_ambiguous(), can_miss, "{old:?}, reached {reached:b}");
                assert!(old.absences_tolerated() + 1 >= wanted.min(disks - 1));
            }
        }
    }
}
