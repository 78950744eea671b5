//! Signs receipts, with one signature per group and session, and passes the signed list to every upload that is
//! waiting for it. Each device's writer signs on its own thread, so signing scales with the number of devices.

use crate::error::DeviceError;
use crate::metrics::Metrics;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::oneshot;
use ullage_model::codec;
use ullage_model::ids::{ClusterId, DeviceId, SessionId, VendorId};
use ullage_model::signature::{PublicKey, Signature};
use ullage_protocol::chunk::{RECEIPTS_CONTEXT, Receipt, ReceiptList, SignedReceipts};
use ullage_protocol::ed25519::SigningKey;

/// The maximum number of receipts in one signed list.
const RECEIPTS_PER_LIST: usize = 256;
/// The same for moved copies, because the leader receives and verifies the whole list once for each of them.
const MOVED_RECEIPTS_PER_LIST: usize = 16;

/// The outcome of writing the pieces of one copy.
#[derive(Debug)]
pub enum CopyWriteOutcome {
    /// All pieces are durable, and the list includes the copy.
    Signed(SignedReceipts),
    /// These pieces were not written.
    Failed(Vec<PieceFailure>),
}

/// A piece that was not written.
#[derive(Clone, Debug)]
pub struct PieceFailure {
    /// The index of the piece within the copy.
    pub piece: usize,
    pub device: DeviceId,
    pub error: DeviceError,
}

/// A receipt waiting for its signature.
pub struct PendingReceipt {
    /// The session whose list will include the receipt.
    pub session: SessionId,
    /// A list in which no receipt needs a signature has an empty one.
    pub needs_signature: bool,
    pub receipt: Receipt,
    /// Receives the signed list.
    pub done: oneshot::Sender<CopyWriteOutcome>,
}

#[derive(Default)]
struct Queue {
    pending: Vec<PendingReceipt>,
    identity: Option<(ClusterId, VendorId)>,
}

pub struct Signer {
    key: SigningKey,
    queue: Mutex<Queue>,
    metrics: Arc<Metrics>,
}

impl Signer {
    pub fn new(key: SigningKey, metrics: Arc<Metrics>) -> Self {
        Self {
            key,
            queue: Mutex::default(),
            metrics,
        }
    }

    pub(crate) fn public_key(&self) -> PublicKey {
        self.key.public_key()
    }

    /// Signs `context` followed by `body`, on the calling thread.
    pub(crate) fn signature(&self, context: &[u8], body: &[u8]) -> Signature {
        let mut message = Vec::with_capacity(context.len() + body.len());
        message.extend_from_slice(context);
        message.extend_from_slice(body);
        self.key.sign(&message)
    }

    /// Sets the cluster and vendor on whose behalf receipts are signed.
    pub fn set_identity(&self, cluster: ClusterId, vendor: VendorId) {
        self.queue.lock().identity = Some((cluster, vendor));
    }

    /// Queues a receipt. It is signed by the next [`Signer::sign_pending`].
    pub fn push(&self, pending: PendingReceipt) {
        self.queue.lock().pending.push(pending);
    }

    /// Signs the queued receipts on the calling thread.
    pub fn sign_pending(&self) {
        let mut queue = self.queue.lock();
        let pending = std::mem::take(&mut queue.pending);
        // No chunks are accepted before registration, so nothing is waiting for a signature.
        let Some((cluster, vendor)) = queue.identity else {
            return;
        };
        drop(queue);
        let mut sessions: BTreeMap<SessionId, Vec<PendingReceipt>> = BTreeMap::new();
        for receipt in pending {
            sessions.entry(receipt.session).or_default().push(receipt);
        }
        for (session, mut receipts) in sessions {
            let are_moved = receipts
                .iter()
                .all(|it| it.receipt.copy.lease != it.receipt.copy.chunk.lease);
            let per_list = if are_moved {
                MOVED_RECEIPTS_PER_LIST
            } else {
                RECEIPTS_PER_LIST
            };
            while !receipts.is_empty() {
                let rest = receipts.split_off(receipts.len().min(per_list));
                self.sign(cluster, vendor, session, receipts);
                receipts = rest;
            }
        }
    }

    fn sign(&self, cluster: ClusterId, vendor: VendorId, session: SessionId, pending: Vec<PendingReceipt>) {
        let needs_signature = pending.iter().any(|it| it.needs_signature);
        let (receipts, senders): (Vec<Receipt>, Vec<_>) = pending
            .into_iter()
            .map(|pending| (pending.receipt, pending.done))
            .unzip();
        self.metrics.receipts_signed.inc_by(receipts.len() as u64);
        self.metrics.signatures.inc_by(needs_signature.into());
        let body = codec::encode(&ReceiptList {
            cluster,
            vendor,
            session,
            receipts,
        });
        let signature = match needs_signature {
            true => self.signature(RECEIPTS_CONTEXT, &body),
            false => Signature(Bytes::new()),
        };
        let signed = SignedReceipts { body, signature };
        for done in senders {
            // An upload that was dropped in the meantime needs no receipt. Its copy is evaluated when its
            // lease closes.
            let _ = done.send(CopyWriteOutcome::Signed(signed.clone()));
        }
    }
}
