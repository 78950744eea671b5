//! Reports how much a store with disks can still hold, and how many disks and machines may still fail.
//!
//! The figures for data come from the FAT's counts of chunks by margin, so their cost depends only on the number of
//! vendors. Whatever the leader does not know counts against the store: a disk without a recent heartbeat is offline, a
//! returning disk protects nothing until it has compared its copies, and the disks of a machine share one drive if it has sent no
//! report or cannot identify the drives of one of them.

use crate::drives::{drive_groups, running};
use crate::facts::{Facts, Leader};
use std::collections::{BTreeMap, BTreeSet};
use ullage_model::fat::cluster::STANDARD;
use ullage_model::fat::layout::{self, Disk, Domains, Layout};
use ullage_model::fat::margin::{self, Holder, Margin, MarginGroup, Tolerated};
use ullage_model::fat::rows::{ClassRow, SpaceRow, VendorState};
use ullage_model::fat::site::Site;
use ullage_model::fat::{capacity, placement, query, usable};
use ullage_model::ids::VendorId;
use ullage_model::store::{Read, StoreError};
use ullage_protocol::machine::{Drives, PathState};
use ullage_protocol::protection::ProtectionReport;

/// The drive of all disks of a machine that has not reported them.
const UNREPORTED_DRIVE: &str = "";
/// The drive of all disks of a machine on which any disk may share a drive with any other.
const UNKNOWN_DRIVE: &str = "?";

/// A disk or another vendor, as the leader sees it now.
#[derive(Debug)]
pub(crate) struct DiskState<'a> {
    pub(crate) holder: Holder<'a>,
    pub(crate) site: Site<'a>,
    /// Its space on the devices that the default class may use.
    pub(crate) space: SpaceRow,
    /// The bytes of its copies, even on failed devices.
    pub(crate) used_bytes: u64,
    /// Whether new chunks of the default class may be stored on it.
    pub(crate) accepts_data: bool,
    /// Whether the FAT may count copies on it as readable.
    holds_data: bool,
    is_removed: bool,
    is_former_standalone: bool,
}

impl<'a> DiskState<'a> {
    pub(crate) fn read_all(facts: &'a Facts<'_>, class: &ClassRow) -> Result<Vec<Self>, StoreError> {
        let offline = &facts.leader.scan.offline;
        let mut paths = BTreeMap::new();
        let mut drives = BTreeMap::new();
        for report in &facts.leader.machines {
            if running(report).all(|path| path.drives.is_known) {
                for group in drive_groups(report) {
                    let name = group.paths.first().copied().unwrap_or(UNKNOWN_DRIVE);
                    drives.extend(
                        group
                            .paths
                            .iter()
                            .map(|path| ((report.machine.as_str(), *path), name)),
                    );
                }
            }
            paths.extend(
                report
                    .disks
                    .iter()
                    .map(|path| ((report.machine.as_str(), path.path.as_str()), path)),
            );
        }
        let mut disks = Vec::new();
        for local in facts.local() {
            let (row, spaces) = (local.row, local.spaces);
            let (vendor, location) = (row.vendor, row.characteristics.disk());
            let site = Site::new(row, query::vendor_trust(facts.rows, vendor)?);
            let path = location.and_then(|disk| paths.get(&(disk.machine, disk.path)).copied());
            let is_online = row.state == VendorState::Healthy
                && !row.devices.is_empty()
                && !offline.affects(vendor)
                && facts.is_recent(local)
                && path.is_none_or(|path| path.state == PathState::Running && path.vendor == Some(vendor));
            let drive = match location.filter(|_| path.is_some()) {
                Some(disk) => drives
                    .get(&(disk.machine, disk.path))
                    .copied()
                    .unwrap_or(UNKNOWN_DRIVE),
                None if site.is_disk => UNREPORTED_DRIVE,
                None => &row.name,
            };
            let mut space = SpaceRow::default();
            for (_, of_class) in spaces
                .iter()
                .filter(|(name, _)| placement::check_devices(class, row, name).is_ok())
            {
                // Leased space counts as free, because the leader recalls leases before it rejects a write.
                space.capacity += of_class.capacity;
                space.used += of_class.used + of_class.deleting + of_class.reserved;
            }
            disks.push(Self {
                holder: Holder {
                    vendor,
                    machine: site.machine,
                    drive,
                    is_online,
                },
                site,
                space,
                used_bytes: spaces.iter().map(|(_, space)| space.used).sum(),
                accepts_data: is_online
                    && placement::is_suitable(class, row)
                    && local.plan.accepts_copies(facts.now),
                holds_data: local.holds_copies()
                    && (row.state == VendorState::Healthy || offline.affects(vendor)),
                is_removed: row.state == VendorState::Revoked || facts.written_off.contains(&vendor),
                is_former_standalone: row.characteristics.is_former_standalone(),
            });
        }
        disks.retain(|disk| !disk.is_removed || disk.holds_data);
        Ok(disks)
    }

    pub(crate) fn with_size(&self, bytes: u64) -> Disk<'a> {
        Disk {
            machine: self.site.machine,
            zone: self.site.zone,
            bytes,
        }
    }
}

/// Returns `None` in a cluster without disks, and in a new one whose layout is not final.
pub fn report(facts: &Facts<'_>, is_standalone: bool) -> Result<Option<ProtectionReport>, StoreError> {
    // The vendors of a standalone store share its machine, and may share a drive. It counts no margins.
    let machines_max = if is_standalone { 1 } else { usize::MAX };
    let found = match is_standalone {
        true => query::class(facts.rows, STANDARD)?.map(|class| (class, margin::MarginsRow::default())),
        false => default_class(facts.rows)?.zip(margin::get(facts.rows)?),
    };
    let Some((class, margins)) = found else {
        return Ok(None);
    };
    let (leader, disks) = (&facts.leader, DiskState::read_all(facts, &class)?);
    let accepting: Vec<&DiskState<'_>> = disks.iter().filter(|disk| disk.accepts_data).collect();
    let written_as = written_layout(&class, &disks);
    let data = match written_as {
        _ if is_standalone || margins.is_outdated => Tolerated::default(),
        Some(layout) if margins.groups.is_empty() => tolerated_by_new_data(layout, &accepting),
        _ => tolerated_by_stored_data(&margins.groups, &disks, &leader.uncompared),
    };
    let all = || disks.iter().map(|disk| &disk.holder);
    let online = || all().filter(|disk| disk.is_online);
    Ok(Some(ProtectionReport {
        layout: Layout::of(&class),
        written_as,
        usable_bytes: written_as.map_or(0, |layout| usable_bytes(&layout.applied_to(&class), &accepting)),
        disks: disks.len() as u64,
        disks_online: online().count() as u64,
        machines: BTreeSet::from_iter(all().map(|disk| disk.machine))
            .len()
            .min(machines_max) as u64,
        machines_online: BTreeSet::from_iter(online().map(|disk| disk.machine))
            .len()
            .min(machines_max) as u64,
        data,
        metadata: tolerated_by_metadata(leader),
        checking: margins.is_outdated
            || !(is_standalone || leader.uncompared.is_empty())
            || is_any_starting(facts)
            || (leader.key.is_checking && tolerated_by_mirrors(leader) > 0)
            || online().any(|disk| disk.drive == UNREPORTED_DRIVE),
    }))
}

/// Returns the layout that new chunks of `class` get, or `None` if too few of the `disks` accept data.
pub(crate) fn written_layout(class: &ClassRow, disks: &[DiskState<'_>]) -> Option<Layout> {
    let accepting = disks.iter().filter(|disk| disk.accepts_data);
    let sites = Vec::from_iter(accepting.map(|disk| disk.site));
    let installed = Vec::from_iter(disks.iter().map(|disk| disk.site));
    Layout::written(class, &sites, &installed)
}

/// Returns the default class of a store with disks, once its first layout is set.
pub fn default_class(rows: &dyn Read) -> Result<Option<ClassRow>, StoreError> {
    if margin::get(rows)?.is_none() || layout::is_new_store(rows)? {
        return Ok(None);
    }
    query::class(rows, STANDARD)
}

pub(crate) fn is_any_starting(facts: &Facts<'_>) -> bool {
    let mut paths = facts.leader.machines.iter().flat_map(|report| &report.disks);
    paths.any(|path| path.state == PathState::Starting)
}

/// Returns the bytes that fit within the limits of both the class and the machines, and can then still be overwritten.
fn usable_bytes(class: &ClassRow, disks: &[&DiskState<'_>]) -> u64 {
    let shards = |disk: &DiskState<'_>| usable::leasable_shards(class, disk.space.free());
    let by_class = capacity::space_per_copy(class, disks.iter().map(|disk| (disk.site, shards(disk))));
    let machines = Domains::machines(&Vec::from_iter(
        disks.iter().map(|disk| disk.with_size(shards(disk))),
    ));
    usable::overwritable_bytes(class, by_class.min(machines.bytes_per_shard(Layout::of(class))))
}

fn tolerated_by_new_data(layout: Layout, disks: &[&DiskState<'_>]) -> Tolerated {
    let machines = Domains::machines(&Vec::from_iter(disks.iter().map(|disk| disk.with_size(0))));
    let margin = Margin {
        spare: layout.parity,
        per_machine: machines.share(layout),
    };
    let anywhere = MarginGroup {
        margin,
        chunks: 0,
        holders: u128::MAX,
    };
    anywhere.tolerated(&holders(disks))
}

/// The `--device` vendor of a node may be on the drive of any of its disks, so such a machine counts as one drive.
fn holders<'a>(disks: &[&DiskState<'a>]) -> Vec<Holder<'a>> {
    let ordinary = disks.iter().filter(|disk| !disk.site.is_disk);
    let machines = BTreeSet::from_iter(ordinary.map(|disk| disk.holder.machine));
    let mut holders = Vec::from_iter(disks.iter().map(|disk| disk.holder));
    for holder in holders.iter_mut().filter(|it| machines.contains(it.machine)) {
        holder.drive = UNREPORTED_DRIVE;
    }
    holders
}

fn tolerated_by_stored_data(
    groups: &[MarginGroup],
    disks: &[DiskState<'_>],
    uncompared: &BTreeSet<VendorId>,
) -> Tolerated {
    let holding = || disks.iter().filter(|disk| disk.holds_data);
    // The vendors of a former standalone store share an unknown machine, and usually a drive.
    if holding().any(|disk| disk.is_former_standalone) {
        return Tolerated::default();
    }
    let mut holders = holders(&Vec::from_iter(holding()));
    for holder in &mut holders {
        holder.is_online &= !uncompared.contains(&holder.vendor);
    }
    let weakest = |a: Tolerated, b: Tolerated| Tolerated {
        disks: a.disks.min(b.disks),
        machines: a.machines.min(b.machines),
    };
    groups
        .iter()
        .map(|group| group.tolerated(&holders))
        .reduce(weakest)
        .unwrap_or_default()
}

/// Several voters survive as long as a majority does. A single one survives as long as the key and any drive with a current copy do.
fn tolerated_by_metadata(leader: &Leader<'_>) -> Tolerated {
    let machines = leader.nodes.spare_voters();
    let key = tolerated_by_key(leader).unwrap_or(u32::MAX);
    let disks = machines.max(tolerated_by_mirrors(leader).min(key));
    Tolerated { disks, machines }
}

pub(crate) fn tolerated_by_mirrors(leader: &Leader<'_>) -> u32 {
    let mirrors = &leader.mirrors.current;
    let other_drives = leader.own_machine.as_ref().map_or(0, |report| {
        let paths = running(report).filter(|path| path.vendor.is_some_and(|it| mirrors.contains(&it)));
        let copies = paths.map(|path| &path.drives).chain([&report.data_drives]);
        count_independent(copies.collect()).saturating_sub(1)
    });
    u32::try_from(other_drives).unwrap_or(0)
}

/// Returns the failed disks that the key survives, or `None` if it does not depend on any.
pub(crate) fn tolerated_by_key(leader: &Leader<'_>) -> Option<u32> {
    let (report, holders) = (leader.own_machine.as_ref()?, leader.key.holders.iter());
    // The shares are renewed only after a disk has failed.
    let failed = holders.filter(|holder| running(report).all(|path| path.vendor != Some(**holder)));
    let failed = u32::try_from(failed.count()).unwrap_or(u32::MAX);
    Some(leader.key.tolerated?.saturating_sub(failed))
}

/// Returns a lower bound on the number of `copies` of which no two share a drive.
fn count_independent(mut copies: Vec<&Drives>) -> usize {
    copies.sort_by_key(|drives| drives.names.len());
    let mut used = BTreeSet::new();
    let mut count = 0;
    for drives in copies.into_iter().filter(|drives| drives.is_known) {
        if drives.names.is_disjoint(&used) {
            used.extend(drives.names.iter().cloned());
            count += 1;
        }
    }
    count
}

#[cfg(test)]
mod tests {
    use super::{
        DiskState, Drives, Holder, Margin, MarginGroup, Site, SpaceRow, count_independent,
        tolerated_by_stored_data,
    };
    use ullage_model::ids::VendorId;

    #[test]
    fn copies_are_independent_only_on_separate_known_drives() {
        // Each word is a copy, each letter one of its drives, and `?` a file system on unknown drives.
        for (copies, expected) in [
            ("a b c", 3),
            ("a a b", 2),
            ("ab a b", 2),
            ("ab bc", 1),
            ("? a b", 2),
        ] {
            let drives = |word: &str| Drives {
                names: word.chars().map(String::from).collect(),
                is_known: word != "?",
            };
            let all = Vec::from_iter(copies.split(' ').map(drives));
            assert_eq!(count_independent(all.iter().collect()), expected, "{copies}");
        }
    }

    #[test]
    fn device_vendor_may_share_a_drive_with_a_disk_of_its_machine() {
        let vendor = |number, machine, drive, is_disk| DiskState {
            holder: Holder {
                vendor: VendorId(number),
                machine,
                drive,
                is_online: true,
            },
            site: Site {
                machine,
                is_disk,
                ..Site::default()
            },
            space: SpaceRow::default(),
            used_bytes: 0,
            accepts_data: true,
            holds_data: true,
            is_removed: false,
            is_former_standalone: false,
        };
        let two_copies = [MarginGroup {
            margin: Margin {
                spare: 1,
                per_machine: 2,
            },
            chunks: 1,
            holders: u128::MAX,
        }];
        for (machine, is_disk, expected) in [("a", true, 1), ("b", false, 1), ("a", false, 0)] {
            let disks = [vendor(1, "a", "sda", true), vendor(2, machine, "other", is_disk)];
            assert_eq!(
                tolerated_by_stored_data(&two_copies, &disks, &[].into()).disks,
                expected
            );
        }
    }
}
