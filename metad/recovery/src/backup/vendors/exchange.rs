//! Turns the polls of vendors into calls to them.
//!
//! A vendor has at most one order at a time. Every poll gets that order until one reports its outcome, so a lost request or
//! response only repeats it. Disks that this process can read directly take part under IDs that no vendor has.

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use ullage_files::limits::SPIN_UP_TIMEOUT;
use ullage_model::ids::VendorId;
use ullage_model::signature::{PublicKey, Signature};
use ullage_protocol::ed25519::verify_strict;
use ullage_protocol::vendor_backup::{
    BackupLeader, BackupListing, BackupName, BackupOrder, BackupOutcome, BackupPoll, BackupPollReply,
    BackupRejection, BackupResult, FILES_MAX, FILES_PER_PAGE, KEY_PROOF_CONTEXT, MARKS_MAX, POLL_HOLD,
};

/// How long a vendor has to fetch an order and to report its outcome. Its disk may be asleep.
const CALL_TIMEOUT: Duration = SPIN_UP_TIMEOUT;
/// A transfer gets more time at this rate, which is half of the lowest limit that an owner can set.
const BYTES_PER_SECOND_MIN: u64 = 16_000;
/// How long a vendor keeps polling after its last order.
const LINGER: Duration = Duration::from_secs(60);
/// Names come from the vendors, and are shortened to this many characters.
const NAME_CHARS_MAX: usize = 64;
const ADDRESS_BYTES_MAX: usize = 300;
/// A vendor that runs polls at least this often.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(8);
/// The most vendors that a message names.
const NAMES_MAX: usize = 20;

/// A vendor's disk that a restore reads without the vendor's agent.
/// It is displayed as its path.
pub trait LocalVendor: fmt::Debug + fmt::Display + Send + Sync {
    /// Executes an order that lists or reads.
    fn call(&self, order: BackupOrder) -> BoxFuture<'_, BackupResult>;

    /// Returns the name of the vendor that the disk belongs to, once the disk has been read.
    fn vendor_name(&self) -> Option<&str>;
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The order may still be executed.
    #[error("the vendor did not respond in time")]
    Timeout,
    #[error(transparent)]
    Rejected(#[from] BackupRejection),
    #[error("the vendor's response is invalid")]
    Invalid,
}

#[derive(Debug)]
pub struct Exchange {
    next_id: AtomicU64,
    local: BTreeMap<VendorId, Arc<dyn LocalVendor>>,
    mailboxes: Mutex<BTreeMap<VendorId, Arc<Mailbox>>>,
    closed: CancellationToken,
}

#[derive(Debug, Default)]
struct Mailbox {
    /// Queues the callers.
    turn: tokio::sync::Mutex<()>,
    pending: watch::Sender<Option<PendingOrder>>,
    activity: Mutex<Activity>,
}

#[derive(Debug)]
struct PendingOrder {
    id: u64,
    order: BackupOrder,
    result: oneshot::Sender<BackupResult>,
}

#[derive(Debug, Default)]
struct Activity {
    name: Option<String>,
    key_proof: Option<Signature>,
    wanted_until: Option<Instant>,
    last_poll: Option<Instant>,
    /// As in [`BackupPoll::address`].
    address: Option<String>,
    read_time: Duration,
}

/// Withdraws the order when its caller stops waiting.
struct Withdrawal<'a>(&'a Mailbox);

impl Drop for Withdrawal<'_> {
    fn drop(&mut self) {
        self.0.pending.send_replace(None);
    }
}

impl Exchange {
    /// `first_id` must be random, so that the outcome of an earlier process's order matches none of this one's.
    #[must_use]
    pub fn new(first_id: u64, local: &[Arc<dyn LocalVendor>]) -> Self {
        let ids = (0..).map(|number| VendorId(u64::MAX - number));
        Self {
            next_id: AtomicU64::new(first_id),
            local: ids.zip(local.iter().cloned()).collect(),
            mailboxes: Mutex::default(),
            closed: CancellationToken::new(),
        }
    }

    /// Sends `order` after those of earlier callers, and waits for its outcome. It is safe to cancel.
    pub async fn call(&self, vendor: VendorId, order: BackupOrder) -> Result<BackupOutcome, CallError> {
        if let Some(local) = self.local.get(&vendor) {
            return Ok(timeout(CALL_TIMEOUT, local.call(order))
                .await
                .map_err(|_| CallError::Timeout)??);
        }
        let mailbox = self.mailbox(vendor);
        let _turn = mailbox.turn.lock().await;
        let _withdrawal = Withdrawal(&mailbox);
        let bytes = match &order {
            BackupOrder::Read { bytes, .. } => u64::from(*bytes),
            BackupOrder::Append { data, .. } => data.len() as u64,
            _ => 0,
        };
        let transfer_time = Duration::from_secs(bytes / BYTES_PER_SECOND_MIN);
        mailbox.activity.lock().wanted_until = Some(Instant::now() + LINGER + transfer_time);
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (result, received) = oneshot::channel();
        mailbox
            .pending
            .send_replace(Some(PendingOrder { id, order, result }));
        match timeout(CALL_TIMEOUT + transfer_time, received).await {
            Ok(Ok(result)) => Ok(result?),
            _ => Err(CallError::Timeout),
        }
    }

    /// Returns all pages of the vendor's listing. Nothing in it is authenticated.
    pub async fn list(&self, vendor: VendorId) -> Result<BackupListing, CallError> {
        let mut all = BackupListing::default();
        for _ in 0..=FILES_MAX / FILES_PER_PAGE {
            let after = all.files.last().map(|file| file.name);
            let BackupOutcome::Listed(mut page) = self.call(vendor, BackupOrder::List { after }).await?
            else {
                break;
            };
            if page.files.len() > FILES_PER_PAGE {
                break;
            }
            page.marks.truncate(MARKS_MAX);
            all.files.extend(page.files);
            all.marks = page.marks;
            all.unreadable_devices = all.unreadable_devices.max(page.unreadable_devices);
            if !page.has_more {
                return Ok(all);
            }
        }
        Err(CallError::Invalid)
    }

    /// Reads up to `bytes` bytes. They are not authenticated.
    pub async fn read(
        &self,
        vendor: VendorId,
        name: BackupName,
        offset: u64,
        bytes: u32,
    ) -> Result<Bytes, CallError> {
        match self
            .call(vendor, BackupOrder::Read { name, offset, bytes })
            .await?
        {
            BackupOutcome::Data(data) if data.len() <= bytes as usize => Ok(data),
            _ => Err(CallError::Invalid),
        }
    }

    /// Whether `vendor` should poll, because it has an order or recently had one.
    #[must_use]
    pub fn is_wanted(&self, vendor: VendorId) -> bool {
        let mailbox = self.mailboxes.lock().get(&vendor).cloned();
        mailbox.is_some_and(|mailbox| mailbox.activity.lock().wanted_until > Some(Instant::now()))
    }

    /// Delivers the outcome in `poll`, and waits for the vendor's next order.
    pub async fn poll(&self, poll: BackupPoll, leader: Option<BackupLeader>) -> BackupPollReply {
        let mailbox = self.mailbox(poll.vendor);
        let is_first = {
            let mut activity = mailbox.activity.lock();
            activity.last_poll = Some(Instant::now());
            activity.address = poll.address.filter(|address| address.len() <= ADDRESS_BYTES_MAX);
            activity.key_proof = poll.key_proof;
            let name = poll
                .name
                .chars()
                .filter(|it| !it.is_control())
                .take(NAME_CHARS_MAX);
            activity.name.replace(name.collect()).is_none()
        };
        if let Some(finished) = poll.finished {
            mailbox.pending.send_modify(|pending| {
                if let Some(order) = pending.take_if(|order| order.id == finished.id) {
                    // The caller may just have timed out.
                    order.result.send(finished.result).ok();
                }
            });
        }
        // A restore is about to list a vendor that it sees for the first time.
        if !is_first && !self.is_wanted(poll.vendor) {
            return BackupPollReply::NotNeeded;
        }
        let mut orders = mailbox.pending.subscribe();
        let waiting = timeout(POLL_HOLD, orders.wait_for(Option::is_some));
        let pending = match self.closed.run_until_cancelled(waiting).await {
            Some(Ok(Ok(pending))) => pending,
            Some(_) => return BackupPollReply::Idle,
            None => return BackupPollReply::NotNeeded,
        };
        pending
            .as_ref()
            .map_or(BackupPollReply::Idle, |pending| BackupPollReply::Order {
                id: pending.id,
                leader,
                order: pending.order.clone(),
            })
    }

    /// Ends the polls that are being held, which would delay a shutdown.
    pub fn close(&self) {
        self.closed.cancel();
    }

    /// Returns the vendors that are polling, each with its [`BackupPoll::address`].
    pub fn polling(&self) -> BTreeMap<VendorId, Option<String>> {
        let mailboxes = self.mailboxes.lock();
        let polling = mailboxes.iter().filter_map(|(vendor, mailbox)| {
            let activity = mailbox.activity.lock();
            (activity.last_poll?.elapsed() < POLL_INTERVAL_MAX).then(|| (*vendor, activity.address.clone()))
        });
        polling.collect()
    }

    /// Stops holding the polls of `vendor`, which count against the limit on concurrent calls.
    pub fn release(&self, vendor: VendorId) {
        self.mailbox(vendor).activity.lock().wanted_until = None;
    }

    /// Returns the IDs under which the local disks are called.
    pub fn local_disks(&self) -> Vec<VendorId> {
        self.local.keys().copied().collect()
    }

    /// Whether a disk of the vendor with this name has been read directly. A standalone store's vendors never poll during a restore.
    pub fn has_read_locally(&self, name: &str) -> bool {
        self.local.values().any(|disk| disk.vendor_name() == Some(name))
    }

    /// Whether `source` is the agent of a disk that is also read directly.
    pub(super) fn is_duplicate(&self, source: VendorId) -> bool {
        let mut local = self.local.values().filter_map(|disk| disk.vendor_name());
        local.any(|name| self.has_name(source, name))
    }

    /// Whether `source` has proven that `key` is its own.
    pub fn has_key(&self, source: VendorId, key: &PublicKey) -> bool {
        let proof = self.mailbox(source).activity.lock().key_proof.clone();
        let message = [KEY_PROOF_CONTEXT, &source.0.to_be_bytes()].concat();
        proof.is_some_and(|proof| verify_strict(key, &message, &proof))
    }

    /// Whether `source` has reported `name` as its own.
    fn has_name(&self, source: VendorId, name: &str) -> bool {
        let reported = self.mailbox(source).activity.lock().name.clone();
        reported.is_some_and(|it| name.chars().take(NAME_CHARS_MAX).eq(it.chars()))
    }

    pub(super) fn is_local(&self, source: VendorId) -> bool {
        self.local.contains_key(&source)
    }

    pub fn describe(&self, source: VendorId) -> String {
        let name = self.mailbox(source).activity.lock().name.clone();
        match (self.local.get(&source), name) {
            (Some(disk), _) => disk.to_string(),
            (None, Some(name)) => format!("{name} ({source})"),
            (None, None) => source.to_string(),
        }
    }

    pub fn describe_all(&self, sources: &[VendorId]) -> String {
        let named = Vec::from_iter(
            sources
                .iter()
                .take(NAMES_MAX)
                .map(|source| self.describe(*source)),
        )
        .join(", ");
        match sources.len().saturating_sub(NAMES_MAX) {
            0 => named,
            more => format!("{named} and {more} more"),
        }
    }

    /// Returns how long the vendor's last read took: zero before the first, and the maximum after one that failed.
    pub(super) fn read_time(&self, vendor: VendorId) -> Duration {
        self.mailbox(vendor).activity.lock().read_time
    }

    pub(super) fn set_read_time(&self, vendor: VendorId, time: Duration) {
        self.mailbox(vendor).activity.lock().read_time = time;
    }

    fn mailbox(&self, vendor: VendorId) -> Arc<Mailbox> {
        Arc::clone(self.mailboxes.lock().entry(vendor).or_default())
    }
}
