//! Sets the first deletion delay of a new store, and erases retained data when its delay has passed, it has too many
//! chunks (see [`count`]), or its rows are about to fill the metadata disk.
//!
//! Something else may have filled that disk, and deleted rows free space only after a compaction. Erasing for the disk is therefore
//! paced, and spares as many chunks as make no difference to the disk. As on a full vendor, it takes the oldest data of the account
//! that retains the most. Here that means the most copies, because a small one has as many rows as a large one.

use super::{Task, TaskAction, TaskContext};
use crate::error::Error;
use crate::node::{DEFAULT_CLASS, Metad};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::fat::retained::{self, RetainedCommand, accounts, count, erasing};
use ullage_model::fat::rows::ChunkLocation;
use ullage_model::ids::{AccountId, VendorId};
use ullage_model::limits::CHUNKS_PER_SCAN_STEP;
use ullage_model::store::Read;

const EARLY_STEPS_PER_TICK: usize = 10;
/// One chunk is spared for this many bytes of the low watermark, so their rows take less than 1 % of it.
const WATERMARK_BYTES_PER_SPARED_CHUNK: u64 = 100 * 1024;
/// The rows of a retained chunk take up to 1 KiB, so the allowance is about a tenth of the metadata disk.
const DISK_BYTES_PER_ALLOWED_CHUNK: u64 = 10 * 1024;
/// The most copies that one comparison of accounts counts. Accounts that all exceed their share of it count as equal.
const COMPARED_COPIES_MAX: usize = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct DeletionDelay {
    /// The tick in which nothing more is due.
    idle: Option<ClusterTime>,
    /// The last tick in which space was needed, and its progress.
    early: Option<(ClusterTime, EarlyErasing)>,
}

impl Task for DeletionDelay {
    fn next(&mut self, context: &TaskContext<'_>) -> Result<TaskAction, Error> {
        let metad = context.metad;
        let state = metad.stale();
        let rows = state.snapshot();
        if retained::state(&rows)?.is_unset {
            let delay_ms = metad.config().first_deletion_delay_ms;
            return Ok(TaskAction::Propose(Command::Retained(
                RetainedCommand::SetFirstDelay { delay_ms },
            )));
        }
        let now = query::cluster_time(&rows)?;
        if self.idle.replace(now) == Some(now) {
            return Ok(TaskAction::Idle);
        }
        let Some(expiry) = erasing::next_expiry(&rows)? else {
            return Ok(TaskAction::Idle);
        };
        let is_early = now < expiry;
        let has_too_many = count::is_excessive(&rows, chunk_allowance(metad))?;
        let needs_space =
            metad.space.is_nearly_low() || metad.space.is_low() || context.leadership.health.rejects_data();
        // During a hold, it may be the scratch database of a recovery that fills the disk.
        if is_early && (!(needs_space || has_too_many) || now < retained::state(&rows)?.held_until) {
            return Ok(TaskAction::Idle);
        }
        let mut places = Vec::new();
        if is_early {
            let mut early = match self.early.take() {
                Some((tick, early)) if tick == now => early,
                _ => EarlyErasing::new(&rows)?,
            };
            if has_too_many || early.is_due_for_disk(&rows, metad.config().free_mark_bytes)? {
                places = early.next_step(&rows)?;
            }
            self.early = Some((now, early));
            if places.is_empty() {
                return Ok(TaskAction::Idle);
            }
        }
        self.idle = None;
        let permit = context.leadership.deletion_permit(&rows, now)?;
        let command = match is_early {
            true => RetainedCommand::Erase { permit, places },
            false => RetainedCommand::Expire { permit, is_early },
        };
        Ok(TaskAction::Step(Command::Retained(command)))
    }
}

/// Returns how many chunks may be retained beyond one for each live chunk.
fn chunk_allowance(metad: &Metad) -> u64 {
    let on_disk = match metad.space.is_enabled() {
        true => metad.space.capacity_bytes() / DISK_BYTES_PER_ALLOWED_CHUNK,
        false => u64::MAX,
    };
    on_disk.min(metad.config().retained_allowance_max)
}

/// The early erasing within one tick.
#[derive(Debug, Default)]
struct EarlyErasing {
    /// The vendors and device classes on which each account retains data, starting with the one on which it retains the most.
    pools: BTreeMap<AccountId, Vec<(VendorId, String)>>,
    /// The account that retains the most, once it has been determined.
    account: Option<AccountId>,
    steps: usize,
}

impl EarlyErasing {
    fn new(rows: &dyn Read) -> Result<Self, Error> {
        let mut totals = Vec::new();
        // Erasing spares most of a friend's copies.
        for (row, spaces) in query::vendors(rows, query::Kinds::Own)? {
            for (device_class, _) in spaces.iter().filter(|(_, space)| space.retained > 0) {
                for (account, bytes) in accounts::totals(rows, (row.vendor, device_class))? {
                    totals.push((Reverse(bytes), account, (row.vendor, device_class.clone())));
                }
            }
        }
        totals.sort_unstable();
        let mut early = Self::default();
        for (_, account, pool) in totals {
            early.pools.entry(account).or_default().push(pool);
        }
        Ok(early)
    }

    /// False if this tick has had all its steps, or if the rest is spared.
    fn is_due_for_disk(&self, rows: &dyn Read, watermark_bytes: u64) -> Result<bool, Error> {
        let spared =
            usize::try_from(watermark_bytes / WATERMARK_BYTES_PER_SPARED_CHUNK).unwrap_or(usize::MAX);
        let copies = query::class(rows, DEFAULT_CLASS)?.map_or(1, |class| class.copies as usize);
        let mut missing = spared.saturating_add(CHUNKS_PER_SCAN_STEP).saturating_mul(copies);
        for account in self.pools.keys() {
            missing -= self.count_copies(rows, *account, missing)?;
        }
        Ok(missing == 0 && self.steps < EARLY_STEPS_PER_TICK)
    }

    /// Returns the chunks to erase next.
    fn next_step(&mut self, rows: &dyn Read) -> Result<Vec<ChunkLocation>, Error> {
        let account = match self.account {
            Some(account) => account,
            None => self.largest_account(rows)?,
        };
        self.account = Some(account);
        let pools = self.pools.get(&account).into_iter().flatten();
        let Some((vendor, device_class)) = pools.cycle().nth(self.steps) else {
            return Ok(Vec::new());
        };
        self.steps += 1;
        Ok(erasing::oldest_copies(rows, (*vendor, device_class), account, None, u64::MAX)?.places)
    }

    /// Counts with a growing limit, so that the cost depends on the second largest account and not on the largest.
    fn largest_account(&self, rows: &dyn Read) -> Result<AccountId, Error> {
        let mut accounts = Vec::from_iter(self.pools.keys().copied());
        let mut limit = CHUNKS_PER_SCAN_STEP;
        loop {
            let mut counts = Vec::new();
            for account in accounts {
                counts.push((self.count_copies(rows, account, limit)?, account));
            }
            let largest = counts
                .iter()
                .max()
                .map_or(AccountId::FIRST, |(_, account)| *account);
            counts.retain(|(count, _)| *count == limit);
            limit *= 2;
            if counts.len() < 2 || counts.len() * limit > COMPARED_COPIES_MAX {
                return Ok(largest);
            }
            accounts = counts.into_iter().map(|(_, account)| account).collect();
        }
    }

    fn count_copies(&self, rows: &dyn Read, account: AccountId, limit: usize) -> Result<usize, Error> {
        let mut count = 0;
        for (vendor, device_class) in self.pools.get(&account).into_iter().flatten() {
            count += erasing::count_copies(rows, (*vendor, device_class), account, limit - count)?;
        }
        Ok(count)
    }
}
