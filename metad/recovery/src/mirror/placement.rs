//! Follows the node's disks, and decides which of them hold the mirrors.

use super::state::{KnownDisk, State};
use crate::history::Relation;
use std::collections::BTreeSet;
use ullage_model::ids::VendorId;
use ullage_protocol::machine::{MachineReport, PathState};

/// A mirror takes about four times its full backup. A disk needs twice that for a new one, so that it does not move back and forth.
const SPARE_BYTES_PER_BACKUP_BYTE: u64 = 8;

impl State {
    /// Updates the known disks, and the number of mirrors for classes that survive `losses`.
    pub(super) fn observe(&mut self, report: &MachineReport, draining: &BTreeSet<VendorId>, losses: usize) {
        // The mirrors from before a restore are revoked without waiting for their vendors.
        for (disk, found) in std::mem::take(&mut self.foreign) {
            if self.origin.relation(&found.view.origin) == Relation::Superseded {
                self.disks.entry(found.vendor).or_default().disk = disk;
            }
        }
        for path in report
            .disks
            .iter()
            .filter(|path| path.state == PathState::Running)
        {
            if let Some(vendor) = path.vendor {
                let disk = &mut self.disks.entry(vendor).or_default().disk;
                disk.path.clone_from(&path.path);
                disk.vfs.clone_from(&self.vfs);
            }
        }
        let mut gone = Vec::new();
        for (vendor, known) in &mut self.disks {
            let path = report.disks.iter().find(|path| path.path == known.disk.path);
            let path = path.filter(|path| path.state != PathState::Running || path.vendor == Some(*vendor));
            let state = path.map_or(PathState::Missing, |path| path.state);
            let has_mirror = self.writers.contains_key(vendor);
            known.drives = path.map(|path| path.drives.names.clone()).unwrap_or_default();
            known.is_running = state == PathState::Running;
            known.is_present = known.is_running || state == PathState::Starting;
            known.is_removed =
                state == PathState::Removed && path.is_some_and(|path| path.vendor == Some(*vendor));
            known.is_cleared &= known.is_removed;
            known.is_eligible =
                (known.is_running || (known.is_present && has_mirror)) && !draining.contains(vendor);
            // A vendor also fails if its index in the data directory does. Its mirror stays for as long as it works and is needed.
            if matches!(state, PathState::Missing | PathState::Empty | PathState::Removed) {
                gone.push(*vendor);
            }
        }
        for vendor in gone {
            self.drop_mirror(vendor, &"the disk was unmounted or removed");
        }
        let staying = report.disks.iter().filter(|path| {
            path.state != PathState::Removed && path.vendor.is_none_or(|vendor| !draining.contains(&vendor))
        });
        self.paths = report.disks.len();
        self.wanted = if self.is_needed {
            losses.max(1).min(staying.count())
        } else {
            0
        };
        let chosen = self.choose(&report.data_drives.names);
        if chosen.len() == self.wanted && chosen.iter().all(|vendor| self.writers.contains_key(vendor)) {
            self.retire(&chosen);
        }
    }

    /// Returns the disks that should hold the mirrors. There may be fewer than wanted.
    pub(super) fn choose(&self, data_drives: &BTreeSet<String>) -> Vec<VendorId> {
        let candidates = self.disks.iter().map(|(vendor, known)| Candidate {
            vendor: *vendor,
            known,
            has_mirror: self.writers.contains_key(vendor),
            is_full: self.is_full(*vendor, known),
        });
        let usable = candidates.filter(|it| {
            it.known.is_eligible
                && (it.has_mirror
                    || (it.known.mirror_retry.is_due() && self.views.current.disks.contains(&it.vendor)))
        });
        best(usable.collect(), data_drives, self.wanted)
    }

    /// Returns whether full disks leave too few for the wanted mirrors to grow on.
    pub(super) fn is_out_of_space(&self) -> bool {
        let eligible = self.disks.iter().filter(|(_, known)| known.is_eligible);
        let full = eligible
            .clone()
            .filter(|(vendor, known)| self.is_full(**vendor, known))
            .count();
        full > 0 && eligible.count() - full < self.wanted
    }

    /// Returns whether a disk lacks the space for its mirror to grow, or for a new one.
    fn is_full(&self, vendor: VendorId, known: &KnownDisk) -> bool {
        let backups = self.writers.values().map(|writer| writer.extent.full_bytes);
        let needed = match self.writers.contains_key(&vendor) {
            true => 0,
            false => SPARE_BYTES_PER_BACKUP_BYTE * backups.fold(known.medium.log_allowance, u64::max),
        };
        known.spare_bytes.is_some_and(|spare| spare <= needed)
    }

    /// Closes all mirrors except those on `keep`.
    pub(super) fn retire(&mut self, keep: &[VendorId]) {
        for (vendor, known) in &mut self.disks {
            if !keep.contains(vendor) && self.writers.remove(vendor).is_some() {
                known.is_tidy = false;
                tracing::info!(
                    disk = known.disk.path,
                    "retiring a metadata mirror that is no longer needed"
                );
            }
        }
    }
}

struct Candidate<'a> {
    vendor: VendorId,
    known: &'a KnownDisk,
    has_mirror: bool,
    is_full: bool,
}

fn best(mut candidates: Vec<Candidate<'_>>, data_drives: &BTreeSet<String>, wanted: usize) -> Vec<VendorId> {
    let mut drives = data_drives.clone();
    let mut chosen = Vec::new();
    while chosen.len() < wanted && !candidates.is_empty() {
        candidates.sort_by_key(|it| {
            let shares_drive = !it.known.drives.is_disjoint(&drives);
            (
                it.is_full,
                shares_drive,
                !it.known.medium.is_solid_state,
                !it.has_mirror,
                it.known.mirror_retry.failures,
                it.vendor,
            )
        });
        let next = candidates.remove(0);
        drives.extend(next.known.drives.iter().cloned());
        chosen.push(next.vendor);
    }
    chosen
}

#[cfg(test)]
mod tests {
    use super::{Candidate, KnownDisk, VendorId, best};

    #[test]
    fn prefers_separate_drives_then_solid_state_then_existing_mirrors() {
        let disks = [
            ("data", true),
            ("a", false),
            ("b", false),
            ("c", true),
            ("c", true),
        ]
        .map(|(drive, is_solid_state)| {
            let mut known = KnownDisk {
                drives: [drive.to_owned()].into(),
                ..KnownDisk::default()
            };
            known.medium.is_solid_state = is_solid_state;
            known
        });
        let candidates = (0..).zip(&disks).map(|(id, known)| Candidate {
            vendor: VendorId(id),
            known,
            has_mirror: id == 2,
            is_full: false,
        });
        assert_eq!(
            best(candidates.collect(), &["data".to_owned()].into(), 4),
            [3, 2, 1, 0].map(VendorId)
        );
    }
}
