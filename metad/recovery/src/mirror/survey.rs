//! Collects what a node's disks record about the history of the metadata: their stamps, and the mirrors that their views name.
//! Nothing here writes to the disks or selects a history.

use super::disk::Disk;
use super::format;
use super::rebuild::FoundMirrors;
use super::view::{DiskView, LocalViews, SCAN_TIMEOUT, View};
use crate::MirrorSite;
use crate::history::{DiskHistory, Incarnation, Report, Source, Stamp, Witness};
use std::borrow::Borrow;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use tokio::time::Instant;
use ullage_files::vfs::{Open, Vfs};
use ullage_files::whole_file;
use ullage_metad_store::{DataDirectory, Identity, NO_CLUSTER};
use ullage_protocol::machine::{MachineReport, PathReport, PathState};
use ullage_protocol::stamp_file::{self, Slot};

#[derive(Debug, Default)]
pub struct DiskSurvey {
    /// Each `--disk` path, and its report.
    pub witnesses: Vec<(String, Witness)>,
    /// One entry for each incarnation.
    pub mirrors: Vec<FoundMirrors>,
    /// A disk that the data directory lists as a current mirror is absent.
    pub awaits_mirror: bool,
}

/// What one disk records.
struct Records {
    view: Option<DiskView>,
    /// The newest of all its stamps.
    stamp: Option<Stamp>,
    mirror_stamp: Option<Stamp>,
    /// Why its stamp file cannot be read, if no other record has a stamp.
    stamp_error: Option<io::Error>,
    /// It has a stamp file, but no record with a position can be read.
    has_lost_position: bool,
}

impl DiskHistory {
    /// Reads the disk at a `--disk` path. Blocks.
    ///
    /// # Errors
    /// Fails if the disk is not registered with this node and its stamp cannot be read, because it may belong to a restored copy of the store.
    pub fn read(vfs: &Vfs, path: &Path, is_registered: bool) -> io::Result<Self> {
        let disk = Disk::new(vfs, &path.to_string_lossy());
        let records = Records::read(&disk.vfs, &disk.directory());
        if let Some(error) = records.stamp_error.filter(|_| !is_registered) {
            let message = format!(
                "ullage-disk/device/{}: {error}. If that file is damaged and the disk is not from a restored copy of the store, delete the file",
                stamp_file::FILE
            );
            return Err(io::Error::new(error.kind(), message));
        }
        Ok(Self {
            is_registered,
            vendor: records.view.as_ref().map(|found| found.vendor),
            incarnation: records.stamp.map(|stamp| stamp.incarnation),
            mirror_stamp: records.mirror_stamp,
        })
    }
}

impl DiskSurvey {
    /// `replica` is the incarnation in `data`, if that is readable. Blocks.
    pub fn read(data: &Path, site: &MirrorSite, replica: Option<Incarnation>) -> Self {
        let Some(report) = site.disks.as_ref().map(|report| report.borrow().clone()) else {
            return Self::default();
        };
        let vfs = &site.mirror_vfs;
        let identity = DataDirectory::identity_of(data).filter(|identity| identity.cluster != NO_CLUSTER);
        let local = identity.and_then(|identity| LocalViews::read(vfs, data, identity));
        let own = replica.or(local.as_ref().map(|local| local.current.origin.incarnation()));
        let found = read_all(vfs, &report);
        // The node reports another store's disks as failed.
        let accepted = found.iter().filter(|(path, _)| path.state != PathState::Failed);
        let mut stores: Vec<_> = accepted
            .filter_map(|(_, records)| Some(records.as_ref()?.stamp?.incarnation.cluster))
            .collect();
        stores.extend(own.map(|own| own.cluster));
        let has_list = own.is_some() || report.disks.iter().any(|path| path.vendor.is_some());
        let mut survey = Self::default();
        let mut views = Vec::new();
        for (path, records) in found {
            let stamp = records.as_ref().and_then(|records| records.stamp);
            if stamp.is_some_and(|stamp| !stores.contains(&stamp.incarnation.cluster)) {
                continue;
            }
            let is_absent = records.is_none() || (stamp.is_none() && path.state == PathState::Failed);
            let is_listed = stamp
                .is_some_and(|stamp| !has_list || path.vendor.is_some() || Some(stamp.incarnation) == own);
            // Its view still names the incarnation, but that is no support for the replica's position.
            let is_unreadable = records.as_ref().is_some_and(|records| records.has_lost_position)
                && stamp.is_some_and(|stamp| Some(stamp.incarnation) == own);
            let witness = Witness {
                source: match (is_listed || is_absent) && path.state != PathState::Removed {
                    true => Source::Disk,
                    false => Source::Outsider,
                },
                report: match is_absent {
                    true => Report::Absent,
                    false if is_unreadable => Report::Unreadable,
                    false => stamp.map_or(Report::Blank, Report::Stamp),
                },
            };
            survey.witnesses.push((path.path.clone(), witness));
            views.extend(records.and_then(|records| Some((Disk::new(vfs, &path.path), records.view?))));
        }
        let is_present = |vendor| views.iter().any(|(_, found)| found.vendor == vendor);
        survey.awaits_mirror = local
            .as_ref()
            .is_some_and(|local| !local.current.mirrors.keys().copied().all(is_present));
        // A replica that has run without its disks has acknowledged nothing since, so its records must not overrule theirs.
        let is_ambiguous = local.as_ref().is_some_and(LocalViews::is_ambiguous) && !views.is_empty();
        let local = local.filter(|_| !is_ambiguous).map(|local| local.current);
        for view in newest_views(&views, local.as_ref(), identity, own) {
            let is_its_disk =
                |(_, found): &&(Disk, DiskView)| found.view.origin.identity() == view.origin.identity();
            survey.mirrors.push(FoundMirrors {
                data: data.to_owned(),
                site: site.clone(),
                is_moved: identity != Some(view.origin.identity()) && view.origin.machine != report.machine,
                trusts_high_water: !is_ambiguous,
                disks: views.iter().filter(is_its_disk).cloned().collect(),
                view,
            });
        }
        survey
    }

    pub fn absent_paths(&self) -> Vec<String> {
        let absent = self
            .witnesses
            .iter()
            .filter(|(_, witness)| witness.report == Report::Absent);
        absent.map(|(path, _)| path.clone()).collect()
    }

    /// Returns the mirrors of the incarnation that most of the node's own disks record, for a recovery.
    pub fn into_most_supported(mut self) -> Option<FoundMirrors> {
        std::mem::take(&mut self.mirrors)
            .into_iter()
            .filter(|found| self.votes().any(|vote| vote == found.incarnation()))
            .max_by_key(|found| self.support(found.incarnation()))
    }

    /// Ranks incarnations by their votes. The earliest wins a tie, because a later one may be a copy.
    fn support(&self, incarnation: Incarnation) -> (usize, Reverse<u64>) {
        let votes = self.votes().filter(|vote| *vote == incarnation).count();
        (votes, Reverse(incarnation.founded))
    }

    /// Returns the incarnation of each of the node's own disks.
    fn votes(&self) -> impl Iterator<Item = Incarnation> {
        self.witnesses
            .iter()
            .filter_map(|(_, witness)| match witness.report {
                Report::Stamp(stamp) if witness.source == Source::Disk => Some(stamp.incarnation),
                _ => None,
            })
    }
}

/// Returns the newest stamp on the node's disks that can refute a replica of `incarnation`. Blocks.
pub fn newest_disk_stamp(site: &MirrorSite, incarnation: Incarnation) -> Report {
    let report = site
        .disks
        .as_ref()
        .map(|report| report.borrow().clone())
        .unwrap_or_default();
    let found = read_all(&site.mirror_vfs, &report);
    let newest = found
        .iter()
        .filter(|(path, _)| path.state != PathState::Removed)
        .filter_map(|(_, records)| records.as_ref()?.stamp_since(incarnation))
        .max_by_key(order);
    match newest {
        Some(stamp) => Report::Stamp(stamp),
        None if !found.is_empty() && found.iter().all(|(_, records)| records.is_none()) => Report::Absent,
        None => Report::Blank,
    }
}

/// Returns the newest view of each incarnation that could take the place of the replica `identity`, earliest incarnation first.
fn newest_views(
    disks: &[(Disk, DiskView)],
    local: Option<&View>,
    identity: Option<Identity>,
    own: Option<Incarnation>,
) -> Vec<View> {
    let mut views: Vec<&View> = disks.iter().map(|(_, found)| &found.view).chain(local).collect();
    views.retain(|view| {
        let other = view.origin.incarnation();
        identity.is_none_or(|identity| identity == view.origin.identity())
            || own.is_some_and(|own| other.cluster == own.cluster && other.founded > own.founded)
    });
    // Single disks may come from another machine of the store.
    let disks_of = |view: &View| {
        views
            .iter()
            .filter(|other| other.origin.identity() == view.origin.identity())
            .count()
    };
    let incarnations: BTreeSet<_> = views
        .iter()
        .map(|view| (view.origin.founded, view.origin.store))
        .collect();
    let newest = |incarnation| {
        let its_views = views
            .iter()
            .copied()
            .filter(|view| (view.origin.founded, view.origin.store) == incarnation);
        its_views
            .max_by_key(|view| (disks_of(view), view.generation))
            .cloned()
    };
    incarnations.into_iter().filter_map(newest).collect()
}

/// Returns `None` for a path without a disk that responds and can be read.
fn read_all<'a>(vfs: &Vfs, report: &'a MachineReport) -> Vec<(&'a PathReport, Option<Records>)> {
    let start = |path: &PathReport| match path.state {
        PathState::Missing | PathState::Empty | PathState::Hung => None,
        _ => Some(Disk::new(vfs, &path.path).call(|vfs, directory| Ok(Records::read(vfs, directory)))),
    };
    let calls: Vec<_> = report.disks.iter().map(start).collect();
    let deadline = Instant::now() + SCAN_TIMEOUT;
    // The node reports a hung disk.
    let records = calls.into_iter().map(|call| call?.wait_until(deadline).ok());
    let records = records.map(|records| records.filter(|records| records.stamp_error.is_none()));
    report.disks.iter().zip(records).collect()
}

impl Records {
    /// Returns a position of `incarnation` or a later one.
    fn stamp_since(&self, incarnation: Incarnation) -> Option<Stamp> {
        let stamp = self.stamp.filter(|stamp| stamp.position.is_some())?;
        let Incarnation { cluster, founded } = stamp.incarnation;
        (cluster == incarnation.cluster && founded >= incarnation.founded).then_some(stamp)
    }

    /// `directory` is that of the mirrors.
    fn read(vfs: &Vfs, directory: &Path) -> Self {
        let view = readable(DiskView::read(vfs, directory), directory);
        let file = directory.with_file_name("device").join(stamp_file::FILE);
        let slots = vfs
            .open(&file, Open::Read)
            .and_then(|mut it| whole_file::read_from(&mut it, whole_file::SMALL));
        let slot = readable(slots.as_ref(), &file).and_then(|slots| Slot::newest(slots));
        // A view shows a restore before the vendor has a new stamp. Earlier releases wrote only views.
        let from_view = view.as_ref().map(|found| Stamp {
            incarnation: found.view.origin.incarnation(),
            position: None,
        });
        let mirrors = readable(format::list(vfs, directory), directory).unwrap_or_default();
        let mirror_stamp = mirrors
            .into_iter()
            .filter_map(|number| readable(format::read_stamp(vfs, directory, number), directory)?)
            .max_by_key(order);
        let stamps = [
            from_view,
            mirror_stamp,
            slot.as_ref().map(|slot| Stamp::from(&slot.seen)),
        ];
        let stamp = stamps.into_iter().flatten().max_by_key(order);
        let has_file = !slots
            .as_ref()
            .is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
        Self {
            has_lost_position: has_file && slot.is_none() && mirror_stamp.is_none(),
            stamp_error: slots
                .err()
                .filter(|error| stamp.is_none() && error.kind() != io::ErrorKind::NotFound),
            stamp,
            mirror_stamp,
            view,
        }
    }
}

fn order(stamp: &Stamp) -> (u64, Option<u64>) {
    let index = stamp.position.map(|position| position.index);
    (stamp.incarnation.founded, index)
}

fn readable<T>(read: Result<T, impl Borrow<io::Error>>, path: &Path) -> Option<T> {
    if let Err(error) = read.as_ref().map_err(Borrow::<io::Error>::borrow)
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(%error, path = %path.display(), "cannot read what a disk records about the metadata");
    }
    read.ok()
}
