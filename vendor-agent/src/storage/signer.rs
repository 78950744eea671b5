//! The signer: one worker that signs receipts, with one signature per group and session, and passes the
//! signed list to every upload that is waiting for it. The ingest path decides the contents of a receipt.

use crate::error::{AgentError, DeviceError};
use crate::metrics::Metrics;
use crate::storage::worker::Worker;
use crate::workers::Workers;
use bytes::Bytes;
use ed25519_dalek::{Signer as _, SigningKey};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{Notify, oneshot};
use ullage_model::codec;
use ullage_model::ids::{ClusterId, DeviceId, SessionId, VendorId};
use ullage_model::signature::{PublicKey, Signature};
use ullage_protocol::chunk::{RECEIPTS_CONTEXT, Receipt, ReceiptList, SignedReceipts};
use ullage_transport::supervisor::Supervisor;

/// The maximum number of receipts in one signed list.
const RECEIPTS_PER_LIST: usize = 256;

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
    pub receipt: Receipt,
    /// Receives the signed list.
    pub done: oneshot::Sender<CopyWriteOutcome>,
}

#[derive(Default)]
struct Queue {
    pending: Vec<PendingReceipt>,
    woken: bool,
    stopping: bool,
    identity: Option<(ClusterId, VendorId)>,
}

pub struct Signer {
    key: SigningKey,
    queue: Mutex<Queue>,
    wake: Notify,
    metrics: Arc<Metrics>,
}

impl Signer {
    /// Starts the signer's worker.
    ///
    /// # Errors
    /// Fails if the worker cannot be started.
    pub fn start(
        key: SigningKey,
        metrics: Arc<Metrics>,
        workers: Workers,
        supervisor: &Supervisor,
    ) -> Result<(Arc<Self>, Worker), AgentError> {
        let signer = Arc::new(Self {
            key,
            queue: Mutex::default(),
            wake: Notify::new(),
            metrics,
        });
        let runner = Arc::clone(&signer);
        let worker = Worker::start(workers, supervisor, "signer".to_owned(), async move {
            runner.run().await
        })?;
        Ok((signer, worker))
    }

    pub(crate) fn public_key(&self) -> PublicKey {
        PublicKey(self.key.verifying_key().to_bytes())
    }

    /// Signs `context` followed by `body`, on the calling thread.
    pub(crate) fn signature(&self, context: &[u8], body: &[u8]) -> Signature {
        let mut message = Vec::with_capacity(context.len() + body.len());
        message.extend_from_slice(context);
        message.extend_from_slice(body);
        Signature(Bytes::copy_from_slice(&self.key.sign(&message).to_bytes()))
    }

    /// Sets the cluster and vendor on whose behalf receipts are signed.
    pub fn set_identity(&self, cluster: ClusterId, vendor: VendorId) {
        self.queue.lock().identity = Some((cluster, vendor));
    }

    /// Queues a receipt. It is signed after the next [`Signer::wake`].
    pub fn push(&self, pending: PendingReceipt) {
        self.queue.lock().pending.push(pending);
    }

    /// Wakes the worker to sign the queued receipts.
    pub fn wake(&self) {
        let mut queue = self.queue.lock();
        if !queue.pending.is_empty() {
            queue.woken = true;
            drop(queue);
            self.wake.notify_one();
        }
    }

    /// Signals the worker to stop.
    pub fn stop(&self) {
        self.queue.lock().stopping = true;
        self.wake.notify_one();
    }

    /// Waits for the next receipts to sign, and returns them with the vendor's identity. Returns `None` once
    /// the signer is stopped and the queue is empty.
    async fn next(&self) -> Option<(Vec<PendingReceipt>, Option<(ClusterId, VendorId)>)> {
        loop {
            {
                let mut queue = self.queue.lock();
                if queue.stopping && queue.pending.is_empty() {
                    return None;
                }
                if queue.woken || queue.stopping {
                    queue.woken = false;
                    return Some((std::mem::take(&mut queue.pending), queue.identity));
                }
            }
            self.wake.notified().await;
        }
    }

    async fn run(&self) {
        while let Some((pending, identity)) = self.next().await {
            // No chunks are accepted before registration, so nothing is waiting for a signature.
            let Some((cluster, vendor)) = identity else {
                continue;
            };
            let mut sessions: BTreeMap<SessionId, Vec<PendingReceipt>> = BTreeMap::new();
            for receipt in pending {
                sessions.entry(receipt.session).or_default().push(receipt);
            }
            for (session, mut receipts) in sessions {
                while !receipts.is_empty() {
                    let rest = receipts.split_off(receipts.len().min(RECEIPTS_PER_LIST));
                    self.sign(cluster, vendor, session, receipts);
                    receipts = rest;
                }
            }
        }
    }

    fn sign(&self, cluster: ClusterId, vendor: VendorId, session: SessionId, pending: Vec<PendingReceipt>) {
        let (receipts, senders): (Vec<Receipt>, Vec<_>) = pending
            .into_iter()
            .map(|pending| (pending.receipt, pending.done))
            .unzip();
        self.metrics.receipts_signed.inc_by(receipts.len() as u64);
        self.metrics.signatures.inc();
        let body = codec::encode(&ReceiptList {
            cluster,
            vendor,
            session,
            receipts,
        });
        let signature = self.signature(RECEIPTS_CONTEXT, &body);
        let signed = SignedReceipts { body, signature };
        for done in senders {
            // An upload that was dropped in the meantime needs no receipt. Its copy is evaluated when its
            // lease closes.
            let _ = done.send(CopyWriteOutcome::Signed(signed.clone()));
        }
    }
}
