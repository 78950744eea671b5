//! What the other services of a node know about its replica. A disk's vendor must not start before the history is selected, and the
//! gateway must not use a cluster that the replica was cloned from.

use super::{History, Incarnation, Relation, Stamp};
use http::HeaderValue;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use ullage_model::fat::lineage::HistoryPosition;
use ullage_model::ids::ClusterId;

#[derive(Clone, Debug, Default)]
pub struct LocalReplica {
    selection: watch::Sender<Option<Selection>>,
    claim: watch::Sender<Option<HeaderValue>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Selection {
    /// `None` while the node has no metadata. A restore needs all disks then.
    incarnation: Option<Incarnation>,
    has_awaited_disks: bool,
}

/// The replica beside a gateway, which the gateway names in each call.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct GatewayClaim {
    pub(crate) node: u64,
    pub(crate) address: String,
    /// The replica has not been read yet.
    pub(crate) is_unread: bool,
    /// The incarnation, and the start of its newest leadership.
    leadership: Option<(u64, HistoryPosition)>,
}

impl GatewayClaim {
    pub(crate) fn stamp(&self, cluster: ClusterId) -> Option<Stamp> {
        self.leadership.map(|(founded, start)| Stamp {
            incarnation: Incarnation { cluster, founded },
            position: Some(start),
        })
    }
}

impl LocalReplica {
    /// Returns the value of the gateway's header [`ullage_protocol::routes::LOCAL_REPLICA`].
    #[must_use]
    pub fn gateway_claim(&self) -> watch::Receiver<Option<HeaderValue>> {
        self.claim.subscribe()
    }

    /// Waits until the history is selected and accepts a disk of `incarnation`. Calls `on_rejection` while it does not.
    pub async fn until_accepted(&self, incarnation: Option<Incarnation>, on_rejection: &(dyn Fn() + Sync)) {
        let is_accepted = |selection: &Option<Selection>| {
            let Some(selection) = selection else { return false };
            let is_foreign = selection
                .incarnation
                .zip(incarnation)
                .is_some_and(|(own, incarnation)| {
                    let stamp = Stamp {
                        incarnation,
                        position: None,
                    };
                    History::unread(own).relation(&stamp) == Relation::Foreign
                });
            if is_foreign {
                on_rejection();
            }
            !is_foreign
        };
        // This cannot fail, because `self` has a sender.
        drop(self.selection.subscribe().wait_for(is_accepted).await);
    }

    /// Whether the start has already waited for the node's own disks.
    pub(crate) fn has_awaited_disks(&self) -> bool {
        self.selection
            .borrow()
            .is_some_and(|selection| selection.has_awaited_disks)
    }

    pub(crate) fn select(&self, incarnation: Option<Incarnation>, has_awaited_disks: bool) {
        let new = Some(Selection {
            incarnation,
            has_awaited_disks,
        });
        self.selection
            .send_if_modified(|old| std::mem::replace(old, new) != new);
    }

    /// Follows a running replica, which may join, be restored or get a new leader.
    pub(crate) fn follow(&self, node: u64, address: &str, history: Option<&History>) {
        let selected = self
            .selection
            .borrow()
            .and_then(|selection| selection.incarnation);
        self.select(
            history.map(|history| history.incarnation).or(selected),
            self.has_awaited_disks(),
        );
        self.claim(node, address, history);
    }

    pub(crate) fn claim(&self, node: u64, address: &str, history: Option<&History>) {
        self.publish(&GatewayClaim {
            node,
            address: address.to_owned(),
            is_unread: false,
            leadership: history
                .and_then(|history| Some((history.incarnation.founded, *history.lineage.starts.last()?))),
        });
    }

    pub(crate) fn claim_unread(&self, node: u64, address: &str) {
        self.publish(&GatewayClaim {
            node,
            address: address.to_owned(),
            is_unread: true,
            leadership: None,
        });
    }

    fn publish(&self, claim: &GatewayClaim) {
        // JSON escapes the control characters that a header cannot contain.
        let json = serde_json::to_vec(claim).unwrap_or_default();
        self.claim.send_replace(HeaderValue::from_bytes(&json).ok());
    }
}
