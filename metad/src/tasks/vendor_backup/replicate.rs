//! Sends each holder the records that it lacks.
//!
//! Every holder has two loops, whose orders alternate. One sends new log segments. The other lists the holder, deletes its obsolete
//! files, and sends everything else, newest first. A full backup or a repair therefore delays the log by one order at most.

use super::{RETRY_DELAY, WriteError, Writer};
use crate::backup::vendors::{CallError, FileReader};
use crate::leader::vendor_backup::{BATCH_BYTES, Failure, File, Role, is_needed_from};
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::sleep;
use ullage_model::fat::vendor_backup::BackupFileRow;
use ullage_model::ids::VendorId;
use ullage_protocol::backoff::Backoff;
use ullage_protocol::vendor_backup::{BackupName, BackupOrder, BackupOutcome, BackupRejection};

const BACKOFF: Backoff = Backoff {
    first: RETRY_DELAY,
    max: Duration::from_secs(8),
};
/// While a vendor with a failed device reports no space, only one in this many attempts sends data. That one finds a device
/// that has returned full.
const ATTEMPTS_PER_PROBE: u32 = 32;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Transfer {
    NewSegments,
    Background,
}

impl Writer<'_> {
    pub(super) async fn keep_replicating(&self) {
        let mut running = BTreeSet::new();
        let mut workers = FuturesUnordered::new();
        loop {
            let holders = Vec::from_iter(self.backup.lock().copies.keys().copied());
            for vendor in holders {
                if running.insert(vendor) {
                    workers.push(self.serve_holder(vendor));
                }
            }
            tokio::select! {
                biased;
                Some(vendor) = workers.next() => { running.remove(&vendor); }
                () = self.wait() => {}
            }
        }
    }

    /// Returns `vendor` once it is no longer a holder.
    async fn serve_holder(&self, vendor: VendorId) -> VendorId {
        tokio::select! {
            biased;
            () = Box::pin(self.keep_sending(vendor, Transfer::NewSegments)) => {}
            () = Box::pin(self.keep_sending(vendor, Transfer::Background)) => {}
        }
        vendor
    }

    async fn keep_sending(&self, vendor: VendorId, transfer: Transfer) {
        let mut failures = 0_u32;
        let mut device_failure = None;
        while self.backup.lock().copies.contains_key(&vendor) {
            match self.send_next(vendor, transfer, device_failure.take()).await {
                Ok(true) => failures = 0,
                Ok(false) => self.wait().await,
                Err(error) => {
                    self.record_failure(vendor, &error);
                    sleep(BACKOFF.delay(failures)).await;
                    failures += 1;
                    if let WriteError::Vendor(CallError::Rejected(BackupRejection::Device(cause))) = error
                        && !failures.is_multiple_of(ATTEMPTS_PER_PROBE)
                    {
                        device_failure = Some(cause);
                    }
                }
            }
        }
    }

    /// Returns whether there was anything to send. `device_failure` is the cause for which the previous attempt was rejected.
    async fn send_next(
        &self,
        vendor: VendorId,
        transfer: Transfer,
        device_failure: Option<String>,
    ) -> Result<bool, WriteError> {
        if transfer == Transfer::Background {
            self.list_if_changed(vendor).await?;
            // If the point file does not fit, the cleanup makes space for the next attempt.
            let sent = self.send_point(vendor).await;
            self.clean_holder(vendor).await?;
            sent?;
        }
        let Some((row, mut offset)) = self.next_missing(vendor, transfer) else {
            return Ok(false);
        };
        self.check_accepts(vendor, row.id, offset, device_failure)?;
        let buffered = self
            .backup
            .lock()
            .files
            .get(&row.id)
            .and_then(|file| file.batch_at(offset));
        if let Some(batch) = buffered {
            self.send(vendor, self.name(&row), offset, batch).await?;
            return Ok(true);
        }
        let end = self
            .backup
            .lock()
            .files
            .get(&row.id)
            .map_or(0, |file| file.buffered_from);
        if offset >= end {
            return Ok(false);
        }
        let mut reader = self.open_reader(&row).await?;
        while offset < end {
            let batch = self.read_batch(&mut reader, row.id, offset..end).await?;
            offset = self.send(vendor, self.name(&row), offset, batch).await?;
        }
        if let Some(file) = self.backup.lock().files.get_mut(&row.id) {
            file.read_failures = 0;
        }
        Ok(true)
    }

    /// Fails if the vendor's report shows that it would reject the next batch. Sending it would still use up the owner's traffic.
    fn check_accepts(
        &self,
        vendor: VendorId,
        id: u64,
        offset: u64,
        device_failure: Option<String>,
    ) -> Result<(), CallError> {
        let report = self.backup.report(vendor);
        let state = self.backup.lock();
        let missing = state
            .files
            .get(&id)
            .map_or(0, |file| file.length.saturating_sub(offset));
        let is_out_of_space = state.copies.get(&vendor).is_some_and(|copy| copy.is_out_of_space);
        if report.is_traffic_limited {
            Err(BackupRejection::TrafficLimit.into())
        } else if is_out_of_space && report.free_bytes < missing.min(BATCH_BYTES as u64) {
            Err(BackupRejection::NoSpace.into())
        } else if let Some(cause) = device_failure.filter(|_| report.free_bytes == 0) {
            Err(BackupRejection::Device(cause).into())
        } else {
            Ok(())
        }
    }

    async fn list_if_changed(&self, vendor: VendorId) -> Result<(), WriteError> {
        let report = self.backup.report(vendor);
        let revision = report.is_present.then_some(report.revision);
        let is_due = self
            .backup
            .lock()
            .copies
            .get(&vendor)
            .is_some_and(|copy| copy.is_online && copy.listed != revision);
        if !is_due || revision.is_none() {
            return Ok(());
        }
        let listing = self.metad.backup_exchange().list(vendor).await?;
        let listed = BTreeMap::from_iter(listing.files.iter().map(|file| (file.name, file.bytes)));
        self.backup.update(|state| {
            let Some(copy) = state.copies.get_mut(&vendor) else {
                return;
            };
            for (id, file) in &state.files {
                let found = listed.get(&self.name(&file.row)).copied().unwrap_or(0);
                // What follows the last acknowledged append may be torn, and a shorter copy may end within a record.
                let expected = copy.lengths.remove(id).unwrap_or(file.row.bytes);
                // A friend may have only the part that the off-site point needs.
                let point = state.off_site.point.as_ref().map(|point| point.chain.end());
                let needed = point.filter(|end| end.id == *id).map(|end| end.bytes);
                let length = [expected]
                    .into_iter()
                    .chain(needed)
                    .find(|length| found >= *length);
                copy.lengths.extend(length.map(|length| (*id, length)));
            }
            copy.names = listed.into_keys().collect();
            copy.listed = revision;
            copy.point = None;
        });
        Ok(())
    }

    /// Returns the file to continue and the length of the holder's copy. Ends the holder's failure if it lacks nothing.
    fn next_missing(&self, vendor: VendorId, transfer: Transfer) -> Option<(BackupFileRow, u64)> {
        let mut state = self.backup.lock();
        let copy = state.copies.get(&vendor).filter(|copy| {
            copy.is_reachable() && (copy.role == Role::Friend || state.holders.chosen.contains(&vendor))
        })?;
        let is_missing = |file: &&File| {
            let is_history = file.is_growing() || is_needed_from(&file.row, copy.history_start);
            copy.length(file.row.id) < file.length
                && (is_history && copy.role != Role::Friend || state.off_site.needs(file.row.id))
                && state.is_readable(file.row.id)
        };
        let (segments, others): (Vec<&File>, Vec<&File>) = state
            .files
            .values()
            .filter(is_missing)
            .partition(|file| !file.row.is_full && file.buffered_bytes() > 0);
        if segments.is_empty() && others.is_empty() {
            let copy = state.copies.get_mut(&vendor)?;
            copy.failure = None;
            copy.is_out_of_space = false;
            return None;
        }
        let file = match transfer {
            Transfer::NewSegments => segments.into_iter().min_by_key(|file| file.row.after),
            Transfer::Background => others.into_iter().max_by_key(|file| file.row.last),
        }?;
        Some((file.row, copy.length(file.row.id)))
    }

    /// Writes whole records to a holder's copy, and returns the offset after them.
    pub(super) async fn send(
        &self,
        vendor: VendorId,
        name: BackupName,
        offset: u64,
        data: Bytes,
    ) -> Result<u64, WriteError> {
        let end = offset + data.len() as u64;
        let order = BackupOrder::Append { name, offset, data };
        let outcome = self.metad.backup_exchange().call(vendor, order).await?;
        if !matches!(outcome, BackupOutcome::Stored { bytes } if bytes >= end) {
            return Err(CallError::Invalid.into());
        }
        self.backup.update(|state| {
            state.written_bytes += end - offset;
            if let Some(copy) = state.copies.get_mut(&vendor) {
                copy.names.insert(name);
                if state.files.contains_key(&name.id) && (offset..end).contains(&copy.length(name.id)) {
                    copy.lengths.insert(name.id, end);
                }
                if copy.role == Role::Friend {
                    state.off_site.sent_bytes += end - offset;
                }
            }
            state.release_buffers();
        });
        Ok(end)
    }

    pub(super) fn record_failure(&self, vendor: VendorId, error: &WriteError) {
        tracing::debug!(%vendor, %error, "cannot update a vendor's copy of the backup; retrying");
        if !matches!(error, WriteError::Vendor(_)) {
            // The fault is with this node, or with the holders that were read.
            return;
        }
        let is_out_of_space = matches!(
            error,
            WriteError::Vendor(CallError::Rejected(BackupRejection::NoSpace))
        );
        let reserved_bytes = self.backup.update(|state| {
            let catalog = state.catalog();
            if let Some(copy) = state.copies.get_mut(&vendor) {
                let reason = error.to_string();
                let keeps_listing = match error {
                    WriteError::Vendor(CallError::Rejected(BackupRejection::TrafficLimit)) => true,
                    // A read-only device must remain a source. The vendor's revision shows any further change.
                    WriteError::Vendor(CallError::Rejected(BackupRejection::Device(_))) => {
                        copy.failure.as_ref().is_some_and(|last| last.reason == reason)
                    }
                    _ => false,
                };
                copy.failure = Some(Failure::after(copy.failure.as_ref(), reason));
                copy.is_out_of_space = is_out_of_space;
                if !is_out_of_space {
                    // After any other failure, the content of the copy is unknown.
                    if !keeps_listing {
                        copy.listed = None;
                    }
                } else if !self.is_pinned() {
                    // It drops the older half of its history.
                    let kept = Vec::from_iter(catalog.fulls().filter(|full| full.last >= copy.history_start));
                    copy.history_start = kept
                        .get(kept.len() / 2)
                        .map_or(copy.history_start, |full| full.last);
                }
            }
            state.reserved_bytes
        });
        if is_out_of_space {
            self.leadership
                .reclaim
                .request(vendor, reserved_bytes, self.metad.clock().now());
        }
    }

    pub(super) async fn open_reader(&self, row: &BackupFileRow) -> Result<FileReader, WriteError> {
        let sources = self.backup.lock().sources(row.id);
        let keys = self.keys_with_history().await;
        let reader = FileReader::open(self.metad.backup_exchange(), &keys, self.name(row), sources).await;
        reader.map_err(|error| self.read_failed(row.id, error.into()))
    }

    /// Returns the first records of `range` as they are stored, after authenticating them.
    pub(super) async fn read_batch(
        &self,
        reader: &mut FileReader,
        id: u64,
        range: std::ops::Range<u64>,
    ) -> Result<Bytes, WriteError> {
        let mut batch = Vec::new();
        if range.start == 0 {
            batch.extend_from_slice(reader.preamble());
        } else if reader.offset() != range.start {
            reader.seek(range.start);
        }
        while batch.len() < BATCH_BYTES && reader.offset() < range.end {
            match reader.next().await {
                Ok(Some(record)) => batch.extend_from_slice(&record.sealed),
                Ok(None) => {
                    let error =
                        WriteError::Other("no reachable holder has the end of a backup file".to_owned());
                    return Err(self.read_failed(id, error));
                }
                Err(error) => return Err(self.read_failed(id, error.into())),
            }
        }
        Ok(batch.into())
    }

    fn read_failed(&self, id: u64, error: WriteError) -> WriteError {
        self.backup.update(|state| {
            if let Some(file) = state.files.get_mut(&id) {
                file.read_failures += 1;
            }
        });
        error
    }
}
