//! Delivers openraft's reply to a proposal through a channel. The proposal's permit is released only with the
//! reply, so the number and size of in-flight proposals stay bounded even if their callers have disconnected.

use super::types::TypeConfig;
use openraft::raft::responder::Responder;
use prometheus::IntGauge;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

/// One proposal's share of the in-flight limits on count and bytes.
#[derive(Debug)]
pub struct ProposalPermit {
    pub(super) _count: OwnedSemaphorePermit,
    pub(super) bytes: OwnedSemaphorePermit,
    pub(super) in_flight: IntGauge,
    pub(super) bytes_in_flight: IntGauge,
}

impl ProposalPermit {
    pub fn new(
        count: OwnedSemaphorePermit,
        bytes: OwnedSemaphorePermit,
        in_flight: IntGauge,
        bytes_in_flight: IntGauge,
    ) -> Self {
        in_flight.inc();
        bytes_in_flight.add(i64::try_from(bytes.num_permits()).unwrap_or(i64::MAX));
        Self {
            _count: count,
            bytes,
            in_flight,
            bytes_in_flight,
        }
    }
}

impl Drop for ProposalPermit {
    fn drop(&mut self) {
        self.in_flight.dec();
        self.bytes_in_flight
            .sub(i64::try_from(self.bytes.num_permits()).unwrap_or(i64::MAX));
    }
}

/// Sends the reply and releases the permit.
#[derive(Debug)]
pub struct PermitResponder<T> {
    sender: oneshot::Sender<T>,
    _permit: Option<ProposalPermit>,
}

impl<T> PermitResponder<T> {
    pub(super) fn new(permit: Option<ProposalPermit>) -> (Self, oneshot::Receiver<T>) {
        let (sender, receiver) = oneshot::channel();
        (
            Self {
                sender,
                _permit: permit,
            },
            receiver,
        )
    }
}

impl<T: Send + 'static> Responder<TypeConfig, T> for PermitResponder<T> {
    fn on_complete(self, result: T) {
        // The caller may have stopped waiting.
        drop(self.sender.send(result));
    }
}
