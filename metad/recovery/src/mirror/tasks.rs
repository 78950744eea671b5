//! The background tasks of the mirrors. They are separate, because writing or verifying a large mirror takes minutes.

use super::Mirrors;
use super::cipher::wanted_keys;
use super::disk::BACKGROUND_TIMEOUT;
use super::files::{self, Reserve};
use super::format::Mirror;
use super::state::State;
use super::view::{DiskView, Origin};
use super::writer::{Fault, Writer};
use crate::history::{History, Stamp, unrelated_incarnations};
use crate::restore::applied_position;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;
use ullage_files::limits::SPIN_UP_TIMEOUT;
use ullage_metad_raft::recovery::RunningReplica;
use ullage_metad_store::{Error, Pace, StateSnapshot};
use ullage_model::fat::rows::ClassRow;
use ullage_model::fat::{lineage, query};
use ullage_model::ids::VendorId;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// A verification is followed by a pause this many times as long, within the bounds below.
const VERIFY_PAUSE_FACTOR: u32 = 100;
const VERIFY_PAUSE_MIN: Duration = Duration::from_secs(10);
const VERIFY_PAUSE_MAX: Duration = Duration::from_secs(24 * 3600);

/// One round of a task. It blocks, and returns the delay before the next one.
type Round = fn(&Tasks, &mut Pace) -> Result<Duration, Error>;

#[derive(Clone)]
struct Tasks {
    replica: RunningReplica,
    mirrors: Arc<Mirrors>,
    next_verification: Arc<Mutex<Instant>>,
}

/// Runs until it is dropped.
pub(super) async fn run(replica: RunningReplica, mirrors: Arc<Mirrors>) {
    let tasks = Tasks {
        replica,
        mirrors,
        next_verification: Arc::new(Mutex::new(Instant::now())),
    };
    tokio::join!(
        tasks.repeat(Tasks::follow, Pace::default),
        tasks.repeat(Tasks::replenish, Pace::default),
        tasks.repeat(Tasks::check_presence, Pace::default),
        tasks.repeat(Tasks::verify, Pace::background),
    );
}

impl Tasks {
    async fn repeat(&self, round: Round, pace: fn() -> Pace) {
        // A replica that cannot be trusted must leave the mirrors as they are.
        while self.replica.is_sound() {
            let tasks = self.clone();
            let delay = pace()
                .run(self.replica.states().blocks(), move |pace| round(&tasks, pace))
                .await
                .unwrap_or_else(|error| {
                    tracing::warn!(%error, "cannot maintain the metadata mirrors; retrying");
                    RETRY_DELAY
                });
            self.mirrors.activity.pause(delay).await;
        }
    }

    /// Follows the membership, the classes, the disks and the committed position.
    fn follow(&self, _: &mut Pace) -> Result<Duration, Error> {
        let is_sole_voter = self.replica.may_be_sole_voter();
        let Some((store, founded)) = self.replica.origin() else {
            return Ok(POLL_INTERVAL);
        };
        let report = self.mirrors.report.borrow().clone();
        let rows = self.replica.states().current();
        // A class counts from its definition, so that its first object is protected too.
        let losses = query::classes(&**rows)?
            .iter()
            .map(ClassRow::parity_shards)
            .max()
            .unwrap_or(0);
        let mut draining = BTreeSet::new();
        let mut spare = BTreeMap::new();
        for vendor in report.disks.iter().filter_map(|path| path.vendor) {
            spare.insert(vendor, query::spare_bytes(&**rows, vendor)?);
            draining.extend(query::vendor_plan(&**rows, vendor)?.drain.map(|_| vendor));
        }
        let identity = self.replica.identity();
        let stamp = confirmed_stamp(&rows.snapshot())?;
        let unrelated = unrelated_incarnations(&**rows)?;
        let is_of_copy = |it: &DiskView| it.view.origin.incarnation().is_copy_with(it.vendor, &unrelated);
        self.mirrors.update(|state| {
            if let Some(stamp) = stamp {
                state.writers.values_mut().for_each(|writer| writer.stamp(stamp));
            }
            state.origin = Origin {
                store,
                // The state is behind while the log is applied after a restart.
                founded: founded.max(state.origin.founded),
                cluster: identity.cluster,
                group: identity.group,
                node: identity.node,
                machine: report.machine.clone(),
            };
            state.is_needed = self.mirrors.is_enabled && is_sole_voter;
            for (vendor, known) in &mut state.disks {
                known.spare_bytes = spare.get(vendor).copied().flatten();
            }
            state.foreign.retain(|(_, found)| !is_of_copy(found));
            state.observe(&report, &draining, losses as usize);
            if state.view() == state.views.current {
                Ok(())
            } else {
                self.mirrors.activity.record();
                state.publish()
            }
        })?;
        Ok(POLL_INTERVAL)
    }

    fn check_presence(&self, _: &mut Pace) -> Result<Duration, Error> {
        self.mirrors.update(|state| {
            state.check_presence();
            Ok(())
        })?;
        Ok(CHECK_INTERVAL)
    }

    /// Writes one mirror that is missing, has outdated keys or too long a log, and deletes those that were replaced.
    fn replenish(&self, pace: &mut Pace) -> Result<Duration, Error> {
        let invalidations = self.mirrors.invalidations.load(Ordering::SeqCst);
        // Rolled-back metadata must not overwrite what may be the only copy of the lost writes.
        if self.replica.states().current().rollback()?.is_some() {
            return Ok(RETRY_DELAY);
        }
        self.mirrors.clear_removed_disk();
        let keys = wanted_keys(&self.mirrors.keys, &**self.replica.states().current())?;
        let data_drives = self.mirrors.report.borrow().data_drives.names.clone();
        let state = self.mirrors.state.lock();
        if state.views.is_ambiguous() || state.view() != state.views.current {
            return Ok(POLL_INTERVAL);
        }
        // A disk runs only once the leader has accepted its stamp. Until then, its old mirror may have writes that this replica lacks.
        let is_due =
            |vendor: &VendorId| state.disks[vendor].is_running && state.disks[vendor].mirror_retry.is_due();
        let due = state.choose(&data_drives).into_iter().filter(|vendor| {
            is_due(vendor) && (state.log_space(*vendor) == 0 || state.writers[vendor].key.is_outdated(&keys))
        });
        let due = due
            .min_by_key(|vendor| state.writers.contains_key(vendor))
            .filter(|_| self.replica.leads());
        // A dropped mirror is better than none, so it stays until it has been replaced.
        let untidy = state.views.current.disks.iter().copied().find(|vendor| {
            !state.disks[vendor].is_tidy
                && is_due(vendor)
                && (state.writers.contains_key(vendor) || state.writers.len() >= state.wanted)
        });
        let Some(vendor) = untidy.or(due) else {
            return Ok(POLL_INTERVAL);
        };
        let mirror = Mirror {
            disk: state.disks[&vendor].disk.clone(),
            number: state.views.current.generation,
            keys: self.mirrors.keys.clone(),
        };
        drop(state);
        let result = self
            .tidy(vendor)
            .map_err(Fault::from)
            .and_then(|()| match Some(vendor) == due {
                true => self.create(vendor, mirror, invalidations, pace),
                false => Ok(()),
            });
        pace.step()?;
        if let Err(fault) = result {
            let mut state = self.mirrors.state.lock();
            state.record_failure(vendor, &fault);
        }
        Ok(Duration::ZERO)
    }

    fn tidy(&self, vendor: VendorId) -> io::Result<()> {
        let mut state = self.mirrors.state.lock();
        let keep = state.views.current.mirrors.get(&vendor).copied();
        let extent = state.writers.get(&vendor).map(|writer| writer.extent);
        let known = state.disks.entry(vendor).or_default();
        let allowance = known.medium.log_allowance;
        // The next backup may have grown by the whole log.
        let size = extent.map_or_else(Reserve::default, |extent| Reserve {
            wanted_bytes: extent.full_bytes.max(allowance).saturating_sub(extent.log_bytes)
                + 2 * extent.full_bytes
                + 3 * allowance,
            needed_bytes: extent.full_bytes + 4 * allowance,
            growth_bytes: known.spare_bytes.unwrap_or(u64::MAX),
        });
        known.is_tidy = true;
        let call =
            known.disk.call(
                move |vfs, directory| match DiskView::read(vfs, directory)?.vendor == vendor {
                    true => files::tidy(vfs, directory, keep, size),
                    false => Err(io::Error::other("another disk is mounted at this path")),
                },
            );
        drop(state);
        let reserved = call.wait(BACKGROUND_TIMEOUT)?;
        // Each byte of the log needs its space twice: in the log, and in the next backup.
        let log_limit = extent.filter(|_| reserved < size.wanted_bytes).map(|extent| {
            let for_log = (reserved + extent.log_bytes).saturating_sub(extent.full_bytes + 2 * allowance);
            (for_log / 2).max(allowance)
        });
        self.mirrors
            .state
            .lock()
            .disks
            .entry(vendor)
            .or_default()
            .log_limit = log_limit;
        Ok(())
    }

    fn create(
        &self,
        vendor: VendorId,
        mirror: Mirror,
        invalidations: u64,
        pace: &mut Pace,
    ) -> Result<(), Fault> {
        let log = self.replica.log.upgrade().ok_or_else(|| Error::Stopped {
            reason: "the log is closed".to_owned(),
        })?;
        let written_bytes = self.mirrors.state.lock().metrics.mirror_written_bytes.clone();
        let writer = Writer::create(
            mirror,
            &self.replica.states().current().snapshot(),
            &log,
            written_bytes,
            pace,
        )?;
        pace.step()?;
        Ok(self.mirrors.update(|state| {
            // From here on, every sync waits for this change. The sync below covers those that have not.
            self.mirrors.is_active.store(true, Ordering::SeqCst);
            state.disks.entry(vendor).or_default().is_tidy = false;
            if invalidations != self.mirrors.invalidations.load(Ordering::SeqCst) || !state.is_needed {
                return Ok(());
            }
            let mut writer = writer;
            // A gap fails only this attempt, whereas it would stop the node once the mirror is current.
            writer.feed(&log, false)?;
            tracing::info!(
                disk = writer.mirror.disk.path,
                bytes = writer.extent.full_bytes,
                "wrote a metadata mirror"
            );
            state.writers.insert(vendor, writer);
            state.sync(&log)
        })?)
    }

    /// Reads all current mirrors and views, and drops those that are damaged.
    fn verify(&self, pace: &mut Pace) -> Result<Duration, Error> {
        let started = Instant::now();
        // An idle store's disks may be asleep. It commits at least once a day, when it closes the ledgers.
        if self.mirrors.activity.is_idle() || started < *self.next_verification.lock() {
            return Ok(CHECK_INTERVAL);
        }
        let vendors = self.mirrors.state.lock().views.current.disks.clone();
        for vendor in vendors {
            let state = self.mirrors.state.lock();
            let Some(disk) = state.disks.get(&vendor).map(|known| known.disk.clone()) else {
                continue;
            };
            let generation = state.views.current.generation;
            let mirror = state
                .writers
                .get(&vendor)
                .map(|writer| (writer.mirror.clone(), writer.extent));
            drop(state);
            // The commit that has ended an idle period may be waking this disk.
            let view = disk.call(DiskView::read).wait(SPIN_UP_TIMEOUT);
            let damage =
                mirror.and_then(|(mirror, extent)| Some((mirror.number, mirror.verify(extent, pace).err()?)));
            pace.step()?;
            // The files may have been replaced while they were read.
            self.mirrors.update(|state| {
                if let Some((number, error)) = damage
                    && state.views.current.mirrors.get(&vendor) == Some(&number)
                {
                    state.drop_mirror(vendor, &error);
                }
                match view {
                    Err(error) if state.views.current.generation == generation && !disk.calls.is_hung() => {
                        tracing::warn!(disk = disk.path, %error, "rewriting a disk's unreadable list of metadata mirrors");
                        state.publish()
                    }
                    _ => Ok(()),
                }
            })?;
        }
        let pause = (started.elapsed() * VERIFY_PAUSE_FACTOR).clamp(VERIFY_PAUSE_MIN, VERIFY_PAUSE_MAX);
        *self.next_verification.lock() = Instant::now() + pause;
        Ok(pause)
    }
}

/// Returns the applied position once the vendors have confirmed its history. A stale leader that never serves must leave no stamp,
/// because that would refute the current history.
fn confirmed_stamp(rows: &StateSnapshot<'_>) -> Result<Option<Stamp>, Error> {
    let Some(history) = History::applied(rows, true)? else {
        return Ok(None);
    };
    let is_confirmed =
        history.lineage.witnessed_term >= applied_position(rows)?.term && lineage::rollback(rows)?.is_none();
    Ok(is_confirmed.then(|| history.stamp()))
}

impl State {
    /// Returns how much the log on `vendor` may grow before a new full backup is due. It is 0 without a mirror.
    fn log_space(&self, vendor: VendorId) -> u64 {
        self.writers.get(&vendor).map_or(0, |writer| {
            let known = &self.disks[&vendor];
            let usual = writer.extent.full_bytes.max(known.medium.log_allowance);
            let limit = known.log_limit.map_or(usual, |limit| limit.min(usual));
            limit.saturating_sub(writer.extent.log_bytes)
        })
    }
}
