//! Reconciles the local FAT with the FAT (anti-entropy). The two are compared by digests over ranges of copy
//! IDs. A range that differs is halved until the metadata service can list its copies, so only the differing
//! ranges are transferred.
//!
//! A copy that the FAT lists but this vendor does not have is reported lost. A copy that is stored here but not
//! listed is quarantined until the operator allows its deletion: its lease has been reconciled, so it may once
//! have been committed. Complete copies from an earlier epoch are offered to the metadata service.
//!
//! Digests cover only closed leases, because new copies can arrive under an open lease at any time. For open
//! leases, the vendor only checks that the copies in the FAT exist. The comparison stops while a device is
//! offline, because its copies are not known to be lost. The copies on the other devices are still offered then.

use super::offering::OFFER_BATCH;
use super::quarantine::{Quarantine, QuarantineTotals};
use crate::data_path::leases::Leases;
use crate::environment::MetadClient;
use crate::error::AgentError;
use crate::membership::Membership;
use crate::storage::damage::LOST_MAX;
use crate::storage::local_fat::CopyEntry;
use crate::storage::{Storage, delete};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_model::fat::query::CopyVerdict;
use ullage_model::fat::query::{CompareReply, CompareRequest, copies_digest};
use ullage_model::ids::{CopyId, DeviceId};
use ullage_model::limits::COPIES_PER_BATCH;
use ullage_protocol::agent::COMPARE_INTERVAL_MS;
use ullage_protocol::backoff::Backoff;

/// The delay after startup, which allows closed leases to be reconciled first.
pub(super) const INITIAL_DELAY: Duration = Duration::from_secs(30);
/// How often a comparison that is due checks whether the vendor is ready.
pub(super) const READY_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The interval between two comparisons, unless the leader extends it.
const COMPARE_INTERVAL: Duration = Duration::from_millis(COMPARE_INTERVAL_MS);
/// How long an idle vendor postpones a routine comparison, because reading the index may wake a disk.
const IDLE_DELAY: Duration = Duration::from_secs(23 * 3600);
/// The delay after a comparison that could not be finished.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// The same while the leader waits for the comparison after a restore.
pub(super) const URGENT_RETRY: Backoff = Backoff {
    first: Duration::from_millis(500),
    max: Duration::from_secs(15),
};
/// The delay after the first comparison that found quarantined copies. In the meantime other vendors report
/// their losses, which these copies may be able to replace. It doubles after each further comparison, because
/// the copies may be kept for weeks.
const REOFFER_DELAY: Duration = Duration::from_secs(20);
/// The maximum number of copies that one digest covers.
pub(super) const PAGE: usize = 4096;
/// The pause for a heartbeat to report some missing copies, while more are missing than one heartbeat can
/// hold.
pub(super) const REPORT_PAUSE: Duration = Duration::from_millis(20);

/// The result of a comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ComparisonSummary {
    /// Copies that are in both the local FAT and the FAT.
    pub copies: u64,
    /// Copies that the FAT lists but this vendor does not have.
    pub missing: u64,
    /// Copies that were deleted because nothing refers to them.
    pub deleted: u64,
    /// Unreferenced copies that are kept until the operator allows their deletion.
    pub quarantined: u64,
}

/// The quarantined copies that a comparison has found.
#[derive(Default)]
struct QuarantineFindings {
    totals: QuarantineTotals,
    /// Complete copies that have not been offered yet.
    complete: BTreeSet<CopyId>,
}

/// Compares the local FAT with the FAT.
pub(crate) struct Comparer {
    pub(super) storage: Arc<Storage>,
    pub(super) membership: Arc<Membership>,
    pub(super) leases: Arc<Leases>,
    pub(super) quarantine: Arc<Quarantine>,
    pub(super) metad: Arc<dyn MetadClient>,
    pub(super) delay_ms: AtomicU64,
    /// The devices that were offline at startup and are not in the index, until the first comparison has ended.
    pub(super) unindexed: Mutex<BTreeSet<DeviceId>>,
}

impl Comparer {
    /// Whether an offline device may hold copies that only the FAT knows of, because the index was rebuilt without it.
    pub(crate) fn may_miss_copies(&self) -> bool {
        let offline = self.storage.devices.offline();
        !self.unindexed.lock().is_disjoint(&offline)
    }

    /// Extends the interval between routine comparisons, as the leader requests to limit the cluster's rate.
    pub(crate) fn set_delay(&self, delay_ms: u64) {
        self.delay_ms.store(delay_ms, Ordering::Relaxed);
    }

    /// Runs comparisons periodically, until it is dropped.
    pub(crate) async fn run(&self) {
        let (mut pause, mut reoffer_delay) = (INITIAL_DELAY, REOFFER_DELAY);
        let mut retries = 0;
        let mut searches = self.quarantine.search.subscribe();
        if self.is_awaited() {
            self.quarantine.recount();
        }
        loop {
            let extension = if pause >= COMPARE_INTERVAL {
                IDLE_DELAY
            } else {
                Duration::ZERO
            };
            tokio::select! {
                biased;
                () = self.quarantine.recount_requested.notified() => reoffer_delay = REOFFER_DELAY,
                () = self.storage.devices.idleness.pause(pause, extension) => {}
            }
            while !self.membership.is_ready() {
                sleep(READY_POLL_INTERVAL).await;
            }
            searches.mark_unchanged();
            let started = Instant::now();
            pause = match self.compare_once().await {
                Ok(Some(summary)) => {
                    if summary.missing + summary.deleted > 0 {
                        tracing::warn!(
                            missing = summary.missing,
                            deleted = summary.deleted,
                            quarantined = summary.quarantined,
                            "the local FAT differed from the FAT"
                        );
                    }
                    // Unknown copies are never offered, so they need no earlier comparison.
                    let unknown = self.quarantine.totals.lock().unknown;
                    match summary.quarantined.saturating_sub(unknown) {
                        0 => COMPARE_INTERVAL + Duration::from_millis(self.delay_ms.load(Ordering::Relaxed)),
                        _ => {
                            let pause = (started.elapsed() * 10).clamp(reoffer_delay, COMPARE_INTERVAL);
                            reoffer_delay = COMPARE_INTERVAL.min(2 * reoffer_delay);
                            // While other vendors report losses, recounts are requested continuously.
                            tokio::select! {
                                biased;
                                _ = searches.changed() => {}
                                () = sleep(pause.min(started.elapsed() * 3)) => {}
                            }
                            pause
                        }
                    }
                }
                Ok(None) => RETRY_INTERVAL,
                Err(error) => {
                    tracing::warn!(%error, "cannot compare the local FAT with the FAT");
                    RETRY_INTERVAL
                }
            };
            if self.is_awaited() {
                pause = URGENT_RETRY.delay(retries);
                retries = retries.saturating_add(1);
            } else {
                retries = 0;
            }
        }
    }

    /// Whether the metadata has been restored, and the leader lacks this vendor's count or its offers.
    fn is_awaited(&self) -> bool {
        let epoch = self.membership.incarnation().epoch;
        let search = *self.quarantine.search.borrow();
        let totals = self.quarantine.totals.lock();
        totals.epoch < epoch || totals.searched != search
    }

    /// Compares the whole local FAT once. Returns `None` while a device is offline, because its copies are
    /// not known to be lost.
    ///
    /// # Errors
    /// If the local FAT cannot be listed, or the metadata service does not respond.
    pub(crate) async fn compare_once(&self) -> Result<Option<ComparisonSummary>, AgentError> {
        let (mut summary, mut findings) = (ComparisonSummary::default(), QuarantineFindings::default());
        findings.totals.epoch = self.membership.incarnation().epoch;
        findings.totals.searched = *self.quarantine.search.borrow();
        if !self.compare_all(&mut summary, Some(&mut findings)).await? {
            if self.is_awaited() && self.membership.is_ready() {
                findings.complete = self.earlier_copies_on_present_devices().await?;
                self.offer_complete(&mut findings).await;
            }
            return Ok(None);
        }
        self.offer_complete(&mut findings).await;
        summary.quarantined = findings.totals.copies;
        self.quarantine.set_totals(findings.totals);
        self.unindexed.lock().clear();
        Ok(Some(summary))
    }

    /// Only reports the copies that the FAT lists and the index lacks, which also works while an indexed device is offline. Returns
    /// their number, or `None` if the vendor is not ready.
    pub(super) async fn find_missing(&self) -> Result<Option<u64>, AgentError> {
        let mut summary = ComparisonSummary::default();
        let is_complete = self.compare_all(&mut summary, None).await?;
        Ok(is_complete.then_some(summary.missing))
    }

    /// Returns whether it has reached the end. Without `findings`, copies that the FAT does not list are ignored.
    async fn compare_all(
        &self,
        summary: &mut ComparisonSummary,
        mut findings: Option<&mut QuarantineFindings>,
    ) -> Result<bool, AgentError> {
        // A stack of ranges still to be compared, each with an exclusive start and an inclusive end.
        let mut ranges = vec![(None, LAST)];
        while let Some((after, until)) = ranges.pop() {
            if !self.membership.is_ready()
                || (findings.is_some() && !self.storage.gone_devices().await?.is_empty())
            {
                return Ok(false);
            }
            let (mut local, mut unlisted) = self.reconciled_copies(after, until).await?;
            let mut until = until;
            if local.len() > PAGE {
                local.truncate(PAGE);
                let last = local.last().copied().unwrap_or_default();
                ranges.push((Some(last), until));
                until = last.to_bytes();
            }
            match self.compare_range(after, until, &local, false).await? {
                CompareReply::Same => summary.copies += local.len() as u64,
                CompareReply::Differs => {
                    // IDs are clustered, so the numeric midpoint can take a hundred requests to split the copies.
                    let middle = match local.len() {
                        0..=2 => middle(after.map_or([0; 20], CopyId::to_bytes), until),
                        copies => local[copies / 2].to_bytes(),
                    };
                    ranges.push((Some(CopyId::from_bytes(&middle)), until));
                    ranges.push((after, middle));
                }
                CompareReply::These(listed) => {
                    unlisted.extend(self.reconcile_range(&local, &listed, summary).await?)
                }
            }
            if let Some(findings) = findings.as_deref_mut() {
                self.delete_unreferenced(&unlisted, summary, findings).await?;
                if findings.complete.len() >= OFFER_BATCH {
                    self.offer_complete(findings).await;
                }
            }
        }
        self.check_open_leases(summary).await?;
        Ok(true)
    }

    /// Offers the complete quarantined copies. The next comparison retries any that fail.
    async fn offer_complete(&self, findings: &mut QuarantineFindings) {
        let complete = std::mem::take(&mut findings.complete);
        if complete.is_empty() {
            return;
        }
        match self.offer(&complete).await {
            Ok(0) => {}
            Ok(copies) => tracing::info!(
                copies,
                "offered quarantined copies of under-replicated chunks to the metadata service"
            ),
            Err(error) => {
                findings.totals.searched = None;
                tracing::warn!(%error, "cannot offer quarantined copies");
            }
        }
    }

    /// Returns the complete copies from before a restore, whether or not the FAT lists them. They may be the only ones of their chunks,
    /// which must not stay unreadable because another device of this vendor is gone.
    async fn earlier_copies_on_present_devices(&self) -> Result<BTreeSet<CopyId>, AgentError> {
        let gone = self.storage.gone_devices().await?;
        let is_usable = |entry: &&CopyEntry| {
            self.quarantine.applies_to(entry.copy)
                && entry.is_complete()
                && entry.tombstones.is_empty()
                && entry
                    .pieces
                    .iter()
                    .all(|(_, piece)| !gone.contains(&piece.device))
        };
        let (mut found, mut after) = (BTreeSet::new(), None);
        loop {
            let page = self.storage.list(after, PAGE).await?;
            found.extend(page.iter().filter(is_usable).map(|entry| entry.copy));
            after = page.last().filter(|_| page.len() == PAGE).map(|entry| entry.copy);
            if after.is_none() {
                return Ok(found);
            }
        }
    }

    /// Checks that the copies which the FAT lists under open leases exist. Digests cannot be compared for
    /// those leases, because more copies may arrive at any time, but a listed copy must already have been
    /// stored here.
    async fn check_open_leases(&self, summary: &mut ComparisonSummary) -> Result<(), AgentError> {
        let mut ranges = vec![(None, LAST)];
        while let Some((after, until)) = ranges.pop() {
            match self.compare_range(after, until, &[], true).await? {
                CompareReply::Same => {}
                CompareReply::Differs => {
                    let middle = middle(after.map_or([0; 20], CopyId::to_bytes), until);
                    ranges.push((Some(CopyId::from_bytes(&middle)), until));
                    ranges.push((after, middle));
                }
                CompareReply::These(listed) => self.report_missing(&listed, summary).await?,
            }
        }
        Ok(())
    }

    async fn compare_range(
        &self,
        after: Option<CopyId>,
        until: [u8; 20],
        local: &[CopyId],
        open: bool,
    ) -> Result<CompareReply, AgentError> {
        let Ok((_, vendor)) = self.membership.identity() else {
            return Err(AgentError::Metad("the vendor is not registered yet".to_owned()));
        };
        let request = CompareRequest {
            vendor,
            after,
            until: Some(CopyId::from_bytes(&until)),
            copies: local.len() as u64,
            digest: copies_digest(local),
            open,
        };
        let reply = self.metad.compare(request).await;
        reply.map_err(|error| AgentError::Metad(error.to_string()))
    }

    /// Returns the copies in a range whose leases are closed and reconciled, and that are not being deleted.
    /// The first list has the complete copies, and is longer than a page if there are that many. The second
    /// has those that lack some pieces, on which the FAT must not rely.
    async fn reconciled_copies(
        &self,
        after: Option<CopyId>,
        until: [u8; 20],
    ) -> Result<(Vec<CopyId>, Vec<CopyId>), AgentError> {
        let (mut found, mut incomplete) = (Vec::new(), Vec::new());
        let mut from = after;
        while found.len() <= PAGE {
            let page = self.storage.list(from, PAGE).await?;
            let inside = |entry: &&CopyEntry| entry.copy.to_bytes() <= until;
            let is_reconciled = |entry: &&CopyEntry| {
                let is_evaluated = self.leases.is_closed(entry.copy.lease)
                    && (!entry.kept.is_empty() || !self.storage.fat.is_unevaluated(entry.copy.lease));
                // Nothing can be committed under a lease of an earlier epoch, even before it is closed.
                entry.tombstones.is_empty()
                    && !entry.pieces.is_empty()
                    && (is_evaluated || self.quarantine.applies_to(entry.copy))
            };
            for entry in page.iter().take_while(inside).filter(is_reconciled) {
                match entry.is_complete() {
                    true => found.push(entry.copy),
                    false => incomplete.push(entry.copy),
                }
            }
            match page.last() {
                Some(last) if page.len() == PAGE && last.copy.to_bytes() < until => from = Some(last.copy),
                _ => break,
            }
        }
        Ok((found, incomplete))
    }

    /// Reconciles one range, in which `listed` are the FAT's copies and `local` are this vendor's. Returns the unlisted ones.
    async fn reconcile_range(
        &self,
        local: &[CopyId],
        listed: &[CopyId],
        summary: &mut ComparisonSummary,
    ) -> Result<Vec<CopyId>, AgentError> {
        let (ours, theirs): (BTreeSet<CopyId>, BTreeSet<CopyId>) =
            (local.iter().copied().collect(), listed.iter().copied().collect());
        summary.copies += ours.intersection(&theirs).count() as u64;
        // Some of these may be under a lease that closed only a moment ago.
        let others: Vec<CopyId> = theirs.difference(&ours).copied().collect();
        self.report_missing(&others, summary).await?;
        Ok(ours.difference(&theirs).copied().collect())
    }

    /// Reports as lost those copies in `listed`, the FAT's list, that this vendor does not have.
    async fn report_missing(
        &self,
        listed: &[CopyId],
        summary: &mut ComparisonSummary,
    ) -> Result<(), AgentError> {
        for copy in listed {
            let known = self.storage.find(*copy).await?;
            // A FAT that was restored from a backup may list a copy that was deleted on an order from an
            // earlier epoch.
            let gone = |entry: &CopyEntry| {
                !entry.is_complete() && (entry.tombstones.is_empty() || self.quarantine.applies_to(*copy))
            };
            if known.as_ref().is_none_or(gone) {
                summary.missing += 1;
                self.report_lost(*copy).await;
            }
        }
        Ok(())
    }

    pub(super) async fn report_lost(&self, copy: CopyId) {
        while !self.storage.damage.try_queue_damaged(copy, true, LOST_MAX) {
            sleep(REPORT_PAUSE).await;
        }
    }

    /// Deletes those of `copies` that are unreferenced and that the operator has released, and counts those
    /// that are quarantined.
    async fn delete_unreferenced(
        &self,
        copies: &[CopyId],
        summary: &mut ComparisonSummary,
        findings: &mut QuarantineFindings,
    ) -> Result<(), AgentError> {
        for copies in copies.chunks(COPIES_PER_BATCH) {
            let mut gone = Vec::new();
            for (copy, verdict) in copies
                .iter()
                .zip(self.quarantine.fetch_verdicts(copies.to_vec()).await?)
            {
                match verdict {
                    CopyVerdict::Delete if self.quarantine.is_released(*copy) => gone.push(*copy),
                    CopyVerdict::Delete | CopyVerdict::Undecided => {
                        let known = self.storage.find(*copy).await?;
                        // A deletion order may have been carried out since the copy was listed.
                        let Some(entry) = known.filter(|entry| !entry.pieces.is_empty()) else {
                            continue;
                        };
                        findings.totals.copies += 1;
                        for (_, piece) in &entry.pieces {
                            *findings.totals.bytes.entry(piece.device).or_default() += u64::from(piece.bytes);
                        }
                        if !self.quarantine.applies_to(*copy) {
                            findings.totals.unknown += 1;
                        } else if entry.is_complete() {
                            findings.complete.insert(*copy);
                        }
                    }
                    CopyVerdict::Keep => {}
                }
            }
            if !gone.is_empty() {
                summary.deleted += gone.len() as u64;
                delete::delete_copies(&self.storage, gone).await?;
            }
        }
        Ok(())
    }
}

/// Sorts after every copy ID.
const LAST: [u8; 20] = [0xff; 20];

/// Returns the numeric midpoint of two copy IDs.
fn middle(from: [u8; 20], to: [u8; 20]) -> [u8; 20] {
    let mut sum = [0_u16; 20];
    let mut carry = 0;
    for at in (0..20).rev() {
        let both = u16::from(from[at]) + u16::from(to[at]) + carry;
        sum[at] = both & 0xff;
        carry = both >> 8;
    }
    let mut middle = [0; 20];
    for at in 0..20 {
        let with_rest = (carry << 8) | sum[at];
        middle[at] = u8::try_from((with_rest >> 1) & 0xff).unwrap_or(u8::MAX);
        carry = with_rest & 1;
    }
    middle
}

#[cfg(test)]
mod tests {
    use super::{LAST, middle};

    #[test]
    fn midpoint_is_between_bounds_and_rounds_down() {
        let mut one = [0; 20];
        one[19] = 1;
        let mut two = [0; 20];
        two[19] = 2;
        assert_eq!(middle([0; 20], two), one);
        assert_eq!(middle(one, two), one, "rounded down");
        let mut half = LAST;
        half[0] = 0x7f;
        assert_eq!(middle([0; 20], LAST), half);
        assert_eq!(middle(LAST, LAST), LAST);
        assert!(middle(half, LAST) > half && middle(half, LAST) < LAST);
    }
}
