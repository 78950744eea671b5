//! Carries out the leader's deletion orders, and signs the list of deleted copies.

use super::orders::Orders;
use crate::error::AgentError;
use crate::membership::Membership;
use crate::storage::{Storage, delete};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::sleep;
use ullage_model::codec;
use ullage_model::ids::CopyId;
use ullage_model::limits::COPIES_PER_BATCH;
use ullage_protocol::agent::{CommandOutcome, DELETION_CONTEXT, DeletedCopies};

/// No further deletion starts while this many outcomes are unacknowledged.
const OUTCOMES_MAX: usize = 256;
/// The pause after a failed deletion.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Deletes the copies that the leader lists.
pub(crate) struct Deleter {
    pub(super) orders: Arc<Orders>,
    pub(super) storage: Arc<Storage>,
    pub(super) membership: Arc<Membership>,
    pub(super) report: Arc<Notify>,
}

impl Deleter {
    /// Runs until it is dropped.
    pub(crate) async fn run(&self) {
        // The last error, so that a repeated one is logged only once.
        let mut last_error = None;
        loop {
            let batch: Vec<CopyId> = {
                let pending = self.orders.pending.lock();
                if pending.outcomes.len() < OUTCOMES_MAX {
                    pending.delete.keys().take(COPIES_PER_BATCH).copied().collect()
                } else {
                    Vec::new()
                }
            };
            if batch.is_empty() {
                self.orders.deletion_work.notified().await;
                continue;
            }
            let deletion = async {
                delete::delete_copies(&self.storage, batch.clone()).await?;
                let mut needing_receipt = batch.clone();
                {
                    let pending = self.orders.pending.lock();
                    needing_receipt.retain(|copy| pending.delete.get(copy) == Some(&true));
                }
                let mut remaining = delete::remaining(&self.storage, batch.clone()).await?;
                // Only copies that need a deletion receipt are wiped, so no receipt may list the others.
                remaining.extend(
                    batch
                        .iter()
                        .filter(|copy| !needing_receipt.contains(copy))
                        .copied(),
                );
                needing_receipt.retain(|copy| !remaining.contains(copy));
                remaining.extend(delete::wipe(&self.storage, needing_receipt).await?);
                Ok::<_, AgentError>(remaining)
            };
            let remaining = match deletion.await {
                Ok(remaining) => remaining,
                Err(error) => {
                    // The order stays queued and is retried. The metadata service also repeats it.
                    let error = error.to_string();
                    if last_error.as_ref() != Some(&error) {
                        tracing::warn!(error, "cannot delete copies; retrying");
                        last_error = Some(error);
                    }
                    sleep(RETRY_PAUSE).await;
                    continue;
                }
            };
            self.sign_deleted(batch, &remaining);
        }
    }

    /// Queues signed acknowledgements for deleted copies. A copy whose data is still `remaining` is never in
    /// a list that serves as a deletion receipt. If such a copy needs a receipt itself, it is acknowledged
    /// when the order is repeated and no data is left.
    fn sign_deleted(&self, batch: Vec<CopyId>, remaining: &BTreeSet<CopyId>) {
        let Ok((cluster, vendor)) = self.membership.identity() else {
            return;
        };
        let mut pending = self.orders.pending.lock();
        let (mut gone, mut without_receipt) = (Vec::new(), Vec::new());
        for copy in batch {
            let needs_receipt = pending.delete.remove(&copy).unwrap_or_default();
            match remaining.contains(&copy) {
                false => gone.push(copy),
                true if !needs_receipt => without_receipt.push(copy),
                true => {
                    tracing::debug!(%copy, "copy deleted, but its deletion receipt must wait until an offline device returns")
                }
            }
        }
        self.orders.update_backlog_metric(&pending);
        for copies in [gone, without_receipt]
            .into_iter()
            .filter(|copies| !copies.is_empty())
        {
            let list = DeletedCopies {
                cluster,
                vendor,
                copies,
            };
            let signature = self
                .storage
                .signer
                .signature(DELETION_CONTEXT, &codec::encode(&list));
            let copies = list.copies;
            pending.push_outcome(CommandOutcome::Deleted { copies, signature });
            self.report.notify_one();
        }
    }
}
