//! Interrupts the mirrors at every file operation, on an in-memory machine with three disks.

use super::Mirrors;
use super::disk::BACKGROUND_TIMEOUT;
use super::files;
use super::format::Mirror;
use super::state::{KnownDisk, State};
use super::survey::DiskSurvey;
use super::view::Origin;
use super::writer::{Fault as MirrorFault, Writer};
use crate::MirrorSite;
use crate::backup::vendors::WrappingKey;
use crate::mirror::MirrorMetrics;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::watch;
use ullage_files_test_utils::{Fault, Loss, MemoryVfs, SECTOR_BYTES};
use ullage_metad_raft::Health;
use ullage_metad_raft::recovery::LogMirror as _;
use ullage_metad_raft::stored::{
    APPLIED_ROW, CommandBytes, Entry, EntryPayload, MEMBERSHIP_ROW, Position, PurgeMark, RAFT_ROWS,
    RaftEntry as _, StoredMembership, encode, encode_entry, log_id,
};
use ullage_metad_store::{DataDirectory, Error, LogDatabase, LogEntry, Pace, StateWrite, States, Steps};
use ullage_metad_test_utils::{DiskBehaviour, MemoryDisk};
use ullage_model::codec::{self, FORMAT_LEVEL};
use ullage_model::fat::cluster_ca::Fingerprint;
use ullage_model::fat::keys;
use ullage_model::fat::rows::ClusterRow;
use ullage_model::ids::{ClusterId, Epoch, VendorId};
use ullage_model::store::{Change, Column};
use ullage_protocol::machine::{Drives, MachineReport, PathReport, PathState};

const DISKS: [&str; 3] = ["/0", "/1", "/2"];
const WANTED: usize = 2;
const STORE: u128 = 7;

/// The replica's log and state are never faulty. Only its marker is a real file.
struct Machine {
    memory: MemoryVfs,
    report: MachineReport,
    site: MirrorSite,
    data: DataDirectory,
    log: LogDatabase,
    states: States,
    /// The last entry that a client has been promised while a mirror was current.
    acknowledged: u64,
}

impl Machine {
    fn new(data: &Path) -> Self {
        let disks = DISKS.iter().map(|disk| Path::new(disk).join("ullage-disk"));
        let memory = MemoryVfs::with_directories(disks.chain([data.to_owned()]));
        let paths = (0..).zip(DISKS).map(|(vendor, path)| PathReport {
            path: path.to_owned(),
            state: PathState::Running,
            cause: String::new(),
            vendor: Some(VendorId(vendor)),
            drives: Drives::default(),
            errors: 0,
            is_booting: false,
            indexing: None,
        });
        let report = MachineReport {
            disks: paths.collect(),
            ..MachineReport::default()
        };
        let site = MirrorSite {
            disks: Some(watch::channel(report.clone()).1),
            mirror_vfs: memory.vfs(),
            mirror_keys: vec![(Fingerprint([1; 32]), WrappingKey::derive(b"secret"))],
            ..MirrorSite::default()
        };
        let replica = MemoryDisk::new(0, DiskBehaviour::default(), data.to_owned());
        let data = DataDirectory::open_member(data, 0, &mut |bytes| bytes.fill(1)).unwrap();
        data.adopt(STORE).unwrap();
        let machine = Self {
            data,
            log: LogDatabase::in_memory(&replica, Steps::default()),
            states: States::in_memory(&replica, Steps::default(), RAFT_ROWS).unwrap(),
            acknowledged: 0,
            memory,
            report,
            site,
        };
        machine.initialise();
        machine
    }

    fn initialise(&self) {
        let cluster = ClusterRow {
            cluster: ClusterId(STORE),
            epoch: Epoch::default(),
            format_level: FORMAT_LEVEL,
        };
        let position = Position {
            log_id: log_id(1, 1, self.append()),
            digest: Default::default(),
        };
        let write = StateWrite {
            changes: vec![Change {
                column: Column::System,
                key: Bytes::from_static(keys::CLUSTER),
                value: Some(codec::encode(&cluster)),
            }],
            raft: vec![
                (APPLIED_ROW, encode(&position).unwrap()),
                (MEMBERSHIP_ROW, encode(&StoredMembership::default()).unwrap()),
            ],
        };
        self.states.current().write(&write).unwrap();
    }

    /// Appends an entry of several sectors to the local log, and returns its index.
    fn append(&self) -> u64 {
        let index = self.log.last().unwrap().map_or(1, |(last, _)| last + 1);
        let command = CommandBytes(vec![1; 3 * SECTOR_BYTES].into());
        let entry = encode_entry(&Entry::new(log_id(1, 1, index), EntryPayload::Normal(command)), 0).unwrap();
        let stored = LogEntry {
            index,
            header: &entry.header,
            payload: &entry.payload,
        };
        self.log.append([stored].into_iter(), None).unwrap();
        index
    }

    fn start(&self) -> Result<Arc<Mirrors>, Error> {
        let metrics = MirrorMetrics::register(&prometheus::Registry::new()).unwrap();
        let mirrors = Mirrors::open(
            &self.data,
            &self.log,
            true,
            &self.site,
            metrics,
            Health::default(),
        )?
        .unwrap();
        let identity = self.data.identity();
        mirrors.update(|state| {
            state.origin = Origin {
                store: STORE,
                cluster: identity.cluster,
                group: identity.group,
                node: identity.node,
                ..Origin::default()
            };
            state.observe(&self.report, &BTreeSet::new(), WANTED);
            state.publish()
        })?;
        Ok(mirrors)
    }

    /// Writes a new mirror and deletes the one that it replaces, as the background task does.
    fn write_mirror(&self, mirrors: &Mirrors, vendor: VendorId) -> Result<(), Error> {
        mirrors.update(|state| {
            let disk = state.disks[&vendor].disk.clone();
            let mirror = Mirror {
                disk: disk.clone(),
                number: state.views.current.generation,
                keys: self.site.mirror_keys.clone(),
            };
            if !state.views.current.disks.contains(&vendor) {
                return Ok(());
            }
            let rows = self.states.current();
            let written_bytes = state.metrics.mirror_written_bytes.clone();
            match Writer::create(
                mirror,
                &rows.snapshot(),
                &self.log,
                written_bytes,
                &mut Pace::default(),
            ) {
                Ok(writer) => drop(state.writers.insert(vendor, writer)),
                Err(MirrorFault::Mirror(error)) => state.record_failure(vendor, &error),
                Err(MirrorFault::Replica(error)) => return Err(error),
            }
            state.sync(&self.log)?;
            let Some(keep) = state.views.current.mirrors.get(&vendor).copied() else {
                return Ok(());
            };
            let size = files::Reserve {
                wanted_bytes: 4096,
                needed_bytes: 4096,
                growth_bytes: 0,
            };
            let tidy = disk.call(move |vfs, directory| files::tidy(vfs, directory, Some(keep), size));
            if let Err(error) = tidy.wait(BACKGROUND_TIMEOUT) {
                state.record_failure(vendor, &error);
            }
            Ok(())
        })
    }

    fn commit(&mut self, mirrors: &Mirrors) -> Result<(), Error> {
        let index = self.append();
        mirrors.sync(&self.log)?;
        let status = mirrors.status();
        if !status.is_ambiguous && !status.current.is_empty() {
            self.acknowledged = index;
        }
        Ok(())
    }

    /// Creates two mirrors, replaces one, and resumes both after a restart, with commits in between. An error stops the node.
    fn run(&mut self) -> Result<(), Error> {
        let mirrors = self.start()?;
        for vendor in [0, 1, 0] {
            self.write_mirror(&mirrors, VendorId(vendor))?;
            self.memory.heal("/");
            self.commit(&mirrors)?;
            self.memory.heal("/");
        }
        drop(mirrors);
        let mirrors = self.start()?;
        self.memory.heal("/");
        self.commit(&mirrors)
    }

    /// Returns the last entry that a rebuild finds without the data directory, or `None` if it would refuse.
    fn recoverable(&self) -> Option<u64> {
        let survey = DiskSurvey::read(Path::new("/lost"), &self.site, None);
        let found = survey
            .mirrors
            .first()
            .filter(|found| found.obstacle().is_none())?;
        let mirrors = found.disks.iter().filter_map(|(disk, on_disk)| {
            Some(Mirror {
                disk: disk.clone(),
                number: *found.view.mirrors.get(&on_disk.vendor)?,
                keys: self.site.mirror_keys.clone(),
            })
        });
        mirrors.filter_map(|mirror| last_index(&mirror).ok()).max()
    }

    /// A rebuild may refuse while a disk is absent, but must never succeed without an acknowledged entry.
    fn check_with_each_disk_absent(&self, case: &str) {
        for disk in DISKS {
            self.memory.set_fault(disk, Fault::Fail);
            let found = self.recoverable();
            assert!(
                found.is_none_or(|last| last >= self.acknowledged),
                "{case}, without {disk}: {found:?}"
            );
            self.memory.heal(disk);
        }
    }
}

fn last_index(mirror: &Mirror) -> io::Result<u64> {
    let mark = mirror.mark()?;
    mirror.verify(mark, &mut Pace::default())?;
    let (_, mut log) = mirror.log(mark)?;
    while log.next_batch()?.is_some() {}
    Ok(log.extent.last_index)
}

fn steps_of_a_run(data: &Path) -> u64 {
    let mut machine = Machine::new(data);
    machine.run().unwrap();
    assert_eq!(machine.acknowledged, 5);
    machine.memory.steps()
}

#[test]
fn power_cut_at_any_step_loses_no_acknowledged_entry() {
    let data = tempfile::tempdir().unwrap();
    for step in 0..=steps_of_a_run(data.path()) {
        for loss in [Loss::All, Loss::Random { seed: step }] {
            let case = format!("step {step}, {loss:?}");
            let mut machine = Machine::new(data.path());
            machine.memory.cut_power_at(step);
            let stopped = machine.run();
            machine.memory.power_cycle(loss);
            if machine.acknowledged == 0 {
                assert!(stopped.is_err(), "{case}");
                continue;
            }
            assert!(machine.recoverable() >= Some(machine.acknowledged), "{case}");

            let mirrors = machine.start().unwrap();
            machine.commit(&mirrors).unwrap();
            assert_eq!(mirrors.status().last_failure, None, "{case}");
            machine.memory.power_cycle(Loss::All);
            assert_eq!(
                machine.recoverable(),
                Some(machine.log.last().unwrap().unwrap().0),
                "{case}"
            );
        }
    }
}

#[test]
fn failed_or_hung_call_at_any_step_never_lets_a_stale_mirror_pass_for_current() {
    let data = tempfile::tempdir().unwrap();
    let mut survived = 0;
    let steps = steps_of_a_run(data.path());
    for step in 0..steps {
        for fault in [Fault::Fail, Fault::Hang] {
            let case = format!("step {step}, {fault:?}");
            let mut machine = Machine::new(data.path());
            machine.memory.fault_at(step, fault);
            match machine.run() {
                Ok(()) => survived += 1,
                // Only the data directory's view may stop the node. One that cannot be read counts as outdated.
                Err(Error::Io { path, .. }) => assert!(path.starts_with(data.path()), "{case}: {path:?}"),
                Err(error) => assert!(error.to_string().contains("older copy"), "{case}: {error}"),
            }
            machine.memory.heal("/");
            machine.memory.power_cycle(Loss::Random { seed: step });
            machine.check_with_each_disk_absent(&case);
        }
    }
    assert!(survived > steps);
}

#[test]
fn mirror_that_was_rolled_back_is_dropped_before_the_next_acknowledgement() {
    let data = tempfile::tempdir().unwrap();
    let mut machine = Machine::new(data.path());
    machine.run().unwrap();
    let mirrors = machine.start().unwrap();
    let snapshot = machine.memory.snapshot(DISKS[0]).unwrap();
    machine.commit(&mirrors).unwrap();
    machine.memory.roll_back(DISKS[0], &snapshot).unwrap();
    machine.commit(&mirrors).unwrap();
    assert_eq!(mirrors.status().current, [VendorId(1)]);
    machine.memory.power_cycle(Loss::All);
    assert_eq!(machine.recoverable(), Some(7));
    machine.check_with_each_disk_absent("after a rollback");
}

#[test]
fn replaced_disk_at_the_path_of_its_replacement_does_not_make_the_replica_outdated() {
    let data = tempfile::tempdir().unwrap();
    let mut machine = Machine::new(data.path());
    machine.run().unwrap();
    let mirrors = machine.start().unwrap();
    let publish_to_both = |state: &mut State| {
        let replacement = KnownDisk {
            disk: state.disks[&VendorId(2)].disk.clone(),
            is_present: true,
            ..KnownDisk::default()
        };
        state.disks.insert(VendorId(3), replacement);
        state.publish()
    };
    mirrors.update(publish_to_both).unwrap();
    machine.commit(&mirrors).unwrap();
    let status = mirrors.status();
    assert_eq!(status.current, [VendorId(0), VendorId(1)]);
    let failure = status.last_failure.unwrap();
    assert_eq!(failure, "/2: another disk is mounted at this path");
}

#[test]
fn mirror_that_was_rolled_back_beyond_the_log_does_not_prevent_a_start() {
    let data = tempfile::tempdir().unwrap();
    let mut machine = Machine::new(data.path());
    machine.run().unwrap();
    let mirrors = machine.start().unwrap();
    let snapshot = machine.memory.snapshot(DISKS[0]).unwrap();
    machine.commit(&mirrors).unwrap();
    let purged = PurgeMark {
        log_id: log_id(1, 1, machine.acknowledged),
        length: 0,
    };
    machine.commit(&mirrors).unwrap();
    drop(mirrors);
    machine.log.purge(&encode(&purged).unwrap()).unwrap();
    machine.log.reclaim(purged.log_id.index).unwrap();
    machine.memory.roll_back(DISKS[0], &snapshot).unwrap();

    let mirrors = machine.start().unwrap();
    assert_eq!(mirrors.status().current, [VendorId(1)]);
    machine.commit(&mirrors).unwrap();
    machine.check_with_each_disk_absent("after a rollback");
}

#[test]
fn views_are_published_on_full_disks() {
    let data = tempfile::tempdir().unwrap();
    let mut machine = Machine::new(data.path());
    machine.run().unwrap();
    let mirrors = machine.start().unwrap();
    for disk in DISKS {
        machine.memory.set_fault(disk, Fault::Full);
    }
    mirrors.invalidate().unwrap();
    assert!(!mirrors.status().is_ambiguous);
    machine.memory.power_cycle(Loss::All);
    assert_eq!(machine.recoverable(), None);
}
