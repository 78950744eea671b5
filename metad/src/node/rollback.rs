//! Keeps a node from serving objects from metadata that was rolled back.
//!
//! A node that has just started cannot know whether its data is an older copy. It serves objects once the leader
//! of the current term has compared the history with what vendors have seen. A node that has learned this once
//! does not wait again, so an ordinary failover is not delayed. A standalone store never waits, because its
//! vendors start before its gateway.

use super::Metad;
use crate::error::Error;
use crate::history::GRACE_PERIOD;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_model::command::Command;
use ullage_model::fat::lineage::{self, LineageChange, RollbackRow};
use ullage_model::fat::query;
use ullage_model::store::StoreError;
use ullage_protocol::metad::MetadError;

/// How long a call waits. It exceeds the time that the leader usually waits for vendors.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Metad {
    /// Waits until the history has been checked, and fails if it was rolled back.
    pub(crate) async fn check_history(&self) -> Result<(), MetadError> {
        self.wait_for_witnesses().await?;
        self.reject_if_rolled_back()
    }

    /// Nodes that have all lost their data found a new cluster. It must not report objects as missing before the old
    /// cluster's vendors have had time to report. This fails instead of waiting, so that it delays no other query in a batch.
    pub(crate) fn reject_if_just_founded(&self) -> Result<(), MetadError> {
        if self.client.is_none() || self.is_established.load(Ordering::Relaxed) {
            return Ok(());
        }
        let state = self.stale();
        let age = Duration::from_millis(query::cluster_time(&**state)?.0);
        if age < GRACE_PERIOD && query::is_unused(&**state)? {
            return Err(MetadError::Unavailable(
                "the cluster has just been created, and is waiting for its first vendor".to_owned(),
            ));
        }
        self.is_established.store(true, Ordering::Relaxed);
        Ok(())
    }

    pub(crate) fn reject_if_rolled_back(&self) -> Result<(), MetadError> {
        match self.rollback()? {
            None => Ok(()),
            Some(_) => Err(MetadError::Unavailable(
                "the metadata was rolled back to an older state; run `ullage admin status` for the next step"
                    .to_owned(),
            )),
        }
    }

    pub(crate) async fn wait_for_witnesses(&self) -> Result<(), MetadError> {
        let deadline = Instant::now() + CALL_TIMEOUT;
        while !self.is_witnessed() && !Box::pin(self.poll_witnessed()).await? {
            if Instant::now() >= deadline {
                return Err(MetadError::Unavailable(
                    "the metadata service has restarted, and is waiting for vendors to confirm its history"
                        .to_owned(),
                ));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Returns whether the leader of the current term has checked the history, and remembers it if so.
    pub(crate) async fn poll_witnessed(&self) -> Result<bool, Error> {
        if !self.is_witnessed() {
            let state = self.reads.linearizable().await?;
            let row = lineage::get(&**state)?;
            if row.starts.is_empty() || row.witnessed_term >= self.group.current_term().await? {
                self.set_witnessed();
            }
        }
        Ok(self.is_witnessed())
    }

    pub(crate) fn is_witnessed(&self) -> bool {
        self.client.is_none()
            || self.is_preview()
            || self.bootstrapped_cluster.load(Ordering::Relaxed)
            || self.is_witnessed.load(Ordering::Acquire)
    }

    pub(crate) fn set_witnessed(&self) {
        self.is_witnessed.store(true, Ordering::Release);
    }

    /// Returns the evidence of a rollback. A metadata node's comes first, because that node has the lost history.
    pub(crate) fn rollback(&self) -> Result<Option<RollbackRow>, StoreError> {
        let stored = self.stale().rollback()?;
        let reported = || self.active_leadership()?.witnesses.lock().rollback.clone();
        Ok(self.group.rollback().or(stored).or_else(reported))
    }

    /// Returns the command that records `leadership`, or that it is witnessed, if one is due.
    pub(crate) fn lineage_update(&self, leadership: u64, term: u64) -> Result<Option<Command>, Error> {
        let row = lineage::get(&**self.stale())?;
        let witnessed_term = if self.is_witnessed() { term } else { 0 };
        let is_recorded = row
            .starts
            .last()
            .is_some_and(|last| last.leadership == leadership)
            && row.witnessed_term >= witnessed_term;
        let change = LineageChange::Lead {
            leadership,
            witnessed_term,
        };
        Ok((!is_recorded).then_some(Command::ChangeLineage(change)))
    }
}
