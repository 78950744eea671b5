//! Verifies the copies once a day, and when the operator scrubs a holder.
//!
//! The leader reads and authenticates one copy. Every holder then hashes the same bytes from its disk with a new random key, so it
//! cannot pass without storing them. A range that differs is written again. A file that no holder has intact counts as lost, and if
//! the newest chain needs it, a full backup becomes due. Damage is known only in memory, so while any remains, the FAT records that
//! the next leader must verify at once. Until then no copy counts as current, so that a former holder's intact one is not deleted.

use super::{SLOW_BACKOFF, WriteError, Writer};
use crate::backup::vendors::CallError;
use crate::leader::vendor_backup::{READ_ATTEMPTS, Role};
use bytes::Bytes;
use futures::future::join_all;
use std::collections::BTreeSet;
use tokio::time::{Instant, sleep};
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::vendor_backup::{BackupFileRow, VendorBackupChange};
use ullage_model::ids::{Digest, VendorId};
use ullage_protocol::vendor_backup::{BackupOrder, BackupOutcome, BackupRejection};

const INTERVAL_MS: u64 = 24 * 3_600_000;
/// The interval while a file counts as lost, which a network fault can also cause.
const LOST_INTERVAL_MS: u64 = 3_600_000;
/// Recorded instead of the time while damage remains. It is far from any clock, so a verification is due.
pub(super) const DAMAGE_REMAINS: WallTime = WallTime::MAX;

impl Writer<'_> {
    pub(super) async fn keep_verifying(&self, mut verified: WallTime) {
        loop {
            self.metad.pause(SLOW_BACKOFF.first).await;
            let Some(files) = self.files_to_verify(verified) else {
                continue;
            };
            let mut is_damage_recorded = false;
            let mut checked = self.reachable_holders();
            for row in &files {
                self.verify_with_retries(row).await;
                checked = &checked & &self.reachable_holders();
                if !is_damage_recorded && self.may_have_damage() {
                    self.record_verified(DAMAGE_REMAINS).await;
                    is_damage_recorded = true;
                }
            }
            for (vendor, copy) in &mut self.backup.lock().copies {
                copy.is_suspect &= !checked.contains(vendor);
            }
            verified = self.metad.clock().wall();
            if !self.may_have_damage() {
                self.record_verified(verified).await;
            }
        }
    }

    fn reachable_holders(&self) -> BTreeSet<VendorId> {
        let state = self.backup.lock();
        state
            .copies
            .iter()
            .filter(|(_, copy)| copy.is_reachable())
            .map(|(vendor, _)| *vendor)
            .collect()
    }

    fn may_have_damage(&self) -> bool {
        let state = self.backup.lock();
        state
            .files
            .values()
            .any(|file| file.read_failures >= READ_ATTEMPTS)
            || state
                .copies
                .values()
                .filter(|copy| copy.role != Role::Friend)
                .any(|copy| copy.loses_data || copy.is_suspect || copy.failure.is_some())
    }

    async fn record_verified(&self, time: WallTime) {
        while !self.report(
            "record a verification",
            self.commit(VendorBackupChange::RecordVerified(time)).await,
        ) {
            sleep(SLOW_BACKOFF.first).await;
        }
    }

    /// Returns the recorded files, newest first, if a verification is due.
    fn files_to_verify(&self, verified: WallTime) -> Option<Vec<BackupFileRow>> {
        let mut state = self.backup.lock();
        let oldest = state.files.values().map(|file| file.row.created).min()?;
        let has_lost_file = state
            .files
            .values()
            .any(|file| file.read_failures >= READ_ATTEMPTS);
        let interval_ms = if has_lost_file {
            LOST_INTERVAL_MS
        } else {
            INTERVAL_MS
        };
        let now = self.metad.clock().wall();
        // Files from a clock that was ahead would otherwise be verified continuously.
        let last = if oldest.since(now) >= interval_ms {
            verified
        } else {
            verified.max(oldest)
        };
        let is_due = now.0.abs_diff(last.0) >= interval_ms
            || state
                .copies
                .values()
                .any(|copy| copy.is_suspect && copy.is_reachable());
        // After an election, the holders must be listed first.
        let is_ready = state.covered.is_some()
            && state
                .chosen()
                .all(|copy| copy.is_reachable() || !copy.is_working());
        if !(is_ready && (std::mem::take(&mut state.needs_verification) || is_due)) {
            return None;
        }
        for copy in state.copies.values_mut() {
            copy.is_suspect |= std::mem::take(&mut copy.loses_data);
            // Writing a point file again costs no more than checking it.
            copy.point = None;
        }
        let mut files = Vec::from_iter(
            state
                .files
                .values()
                .map(|file| file.row)
                .filter(|row| row.bytes > 0),
        );
        files.sort_unstable_by_key(|row| std::cmp::Reverse(row.last));
        Some(files)
    }

    async fn verify_with_retries(&self, row: &BackupFileRow) {
        for attempt in 0..READ_ATTEMPTS {
            // The file may have expired, or its holders may be offline.
            if self.backup.lock().sources(row.id).is_empty() {
                return;
            }
            let Err(error) = Box::pin(self.verify_file(row)).await else {
                return;
            };
            tracing::warn!(file = %self.name(row), %error, "cannot read a file of the metadata backup from any vendor");
            if attempt + 1 < READ_ATTEMPTS {
                sleep(SLOW_BACKOFF.delay(attempt)).await;
            }
        }
    }

    async fn verify_file(&self, row: &BackupFileRow) -> Result<(), WriteError> {
        let mut reader = self.open_reader(row).await?;
        let mut offset = 0;
        while offset < row.bytes {
            let started = Instant::now();
            let batch = self.read_batch(&mut reader, row.id, offset..row.bytes).await?;
            let end = offset + batch.len() as u64;
            let mut holders = self.backup.lock().holders_of(row.id);
            holders.retain(|(_, length)| *length >= end);
            let mut checks = Vec::new();
            for (vendor, _) in &holders {
                checks.push(self.verify_range(*vendor, row, offset, &batch));
            }
            let results = join_all(checks).await;
            for ((vendor, _), result) in holders.into_iter().zip(results) {
                if let Err(error) = result {
                    self.record_failure(vendor, &error);
                }
            }
            offset = end;
            // The disks and links are left to other work half of the time.
            sleep(started.elapsed()).await;
        }
        if let Some(file) = self.backup.lock().files.get_mut(&row.id) {
            file.read_failures = 0;
        }
        Ok(())
    }

    async fn verify_range(
        &self,
        vendor: VendorId,
        row: &BackupFileRow,
        offset: u64,
        expected: &Bytes,
    ) -> Result<(), WriteError> {
        if self.has_range(vendor, row, offset, expected).await? {
            return Ok(());
        }
        tracing::warn!(%vendor, file = %self.name(row), offset, "a vendor's copy of the metadata backup is damaged; repairing it");
        let repair = async {
            self.send(vendor, self.name(row), offset, expected.clone())
                .await?;
            self.has_range(vendor, row, offset, expected).await
        };
        let is_repaired = repair.await;
        let mut state = self.backup.lock();
        if matches!(is_repaired, Ok(true)) {
            state.repaired_bytes += expected.len() as u64;
            return Ok(());
        }
        if let Some(copy) = state.copies.get_mut(&vendor) {
            copy.lengths.insert(row.id, offset);
            copy.loses_data |= is_repaired.is_ok();
        }
        is_repaired.map(drop)
    }

    async fn has_range(
        &self,
        vendor: VendorId,
        row: &BackupFileRow,
        offset: u64,
        expected: &Bytes,
    ) -> Result<bool, WriteError> {
        let key = self.metad.secret();
        let order = BackupOrder::Digest {
            name: self.name(row),
            offset,
            bytes: expected.len() as u64,
            key: Some(key),
        };
        match self.metad.backup_exchange().call(vendor, order).await {
            Ok(outcome) => {
                Ok(outcome == BackupOutcome::Digest(Digest(blake3::keyed_hash(&key, expected).into())))
            }
            Err(CallError::Rejected(
                BackupRejection::NotFound | BackupRejection::TooShort { .. } | BackupRejection::Device(_),
            )) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }
}
