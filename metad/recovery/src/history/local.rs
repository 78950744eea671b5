//! What the other services of a node know about its replica. A disk's vendor must not start before the history is selected, and the
//! gateway must not use a cluster that the replica was cloned from.

use super::{History, Incarnation, Relation, Stamp};
use http::HeaderValue;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::watch;
use ullage_model::fat::lineage::HistoryPosition;
use ullage_model::ids::{ClusterId, VendorId};

#[derive(Clone, Debug, Default)]
pub struct LocalReplica {
    selection: watch::Sender<Option<Selection>>,
    claim: watch::Sender<Option<HeaderValue>>,
    /// The stamps of the mirrors on the disks that no leader has accepted yet.
    mirror_stamps: Arc<Mutex<BTreeMap<VendorId, Stamp>>>,
    has_restarted_for_peers: Arc<AtomicBool>,
}

/// What a disk records about the metadata, before its vendor starts.
#[derive(Debug)]
pub struct DiskHistory {
    pub path: String,
    pub is_registered: bool,
    pub vendor: Option<VendorId>,
    pub incarnation: Option<Incarnation>,
    pub mirror_stamp: Option<Stamp>,
    /// Its view names current mirrors.
    pub knows_mirrors: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Selection {
    /// `None` while the node has no metadata.
    incarnation: Option<Incarnation>,
    /// As in [`History`].
    unrelated: Range<u64>,
    has_awaited_disks: bool,
    /// The paths whose disks could still make a restore unnecessary.
    absent: Vec<String>,
    /// One of those disks has arrived. No vendor starts until the node has selected again.
    is_withdrawn: bool,
}

impl Selection {
    fn rejects(&self, disk: &DiskHistory) -> bool {
        let Some(incarnation) = disk.incarnation else {
            return false;
        };
        let stamp = Stamp {
            incarnation,
            position: None,
        };
        let is_foreign = self
            .incarnation
            .is_some_and(|own| History::unread(own).relation(&stamp) == Relation::Foreign);
        let is_trial = |vendor| incarnation.is_trial_with(vendor, &self.unrelated);
        is_foreign || disk.vendor.is_some_and(is_trial)
    }
}

/// The replica beside a gateway, which the gateway names in each call.
#[derive(Debug, Serialize, Deserialize)]
pub struct GatewayClaim {
    pub node: u64,
    pub address: String,
    /// The replica has not been read yet.
    pub is_unread: bool,
    /// The incarnation, and the start of its newest leadership.
    leadership: Option<(u64, HistoryPosition)>,
}

impl GatewayClaim {
    pub fn stamp(&self, cluster: ClusterId) -> Option<Stamp> {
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

    /// Waits until the history is selected and accepts `disk`. Calls `on_rejection` while it does not. The leader must get the stamp of a
    /// disk that is registered with this node, because the node may be the stale one.
    pub async fn until_accepted(&self, disk: &DiskHistory, on_rejection: &(dyn Fn() + Sync)) {
        if let Some(vendor) = disk.vendor {
            self.forget_mirror_stamp(vendor);
            self.mirror_stamps
                .lock()
                .extend(disk.mirror_stamp.map(|stamp| (vendor, stamp)));
        }
        let is_accepted = |selection: &Option<Selection>| {
            let Some(selection) = selection.as_ref().filter(|selection| !selection.is_withdrawn) else {
                return false;
            };
            let is_rejected = !disk.is_registered && selection.rejects(disk);
            if is_rejected {
                on_rejection();
            }
            !is_rejected
        };
        // These cannot fail, because `self` has a sender.
        drop(self.selection.subscribe().wait_for(Option::is_some).await);
        self.selection.send_modify(|selection| {
            if let Some(selection) = selection {
                selection.is_withdrawn |= disk.knows_mirrors && selection.absent.contains(&disk.path);
            }
        });
        drop(self.selection.subscribe().wait_for(is_accepted).await);
    }

    /// Records that a leader has accepted the disk of `vendor`.
    pub fn forget_mirror_stamp(&self, vendor: VendorId) {
        self.mirror_stamps.lock().remove(&vendor);
    }

    pub fn mirror_stamp(&self, vendor: VendorId) -> Option<Stamp> {
        self.mirror_stamps.lock().get(&vendor).copied()
    }

    /// Whether the start has already waited for the node's own disks.
    pub fn has_awaited_disks(&self) -> bool {
        self.selection
            .borrow()
            .as_ref()
            .is_some_and(|selection| selection.has_awaited_disks)
    }

    /// Returns true once. A replica that survives a restart with empty peers would survive the next one too.
    pub fn is_first_restart_for_peers(&self) -> bool {
        !self.has_restarted_for_peers.swap(true, Ordering::Relaxed)
    }

    pub fn is_withdrawn(&self) -> bool {
        self.selection
            .borrow()
            .as_ref()
            .is_some_and(|selection| selection.is_withdrawn)
    }

    pub fn clear_if_withdrawn(&self) {
        self.selection
            .send_if_modified(|selection| selection.take_if(|selection| selection.is_withdrawn).is_some());
    }

    pub fn select(&self, history: &History, has_awaited_disks: bool) {
        let new = Some(Selection {
            incarnation: Some(history.incarnation),
            unrelated: history.unrelated.clone(),
            has_awaited_disks,
            ..Selection::default()
        });
        self.selection
            .send_if_modified(|old| std::mem::replace(old, new.clone()) != new);
    }

    /// Lets the disks of a node without metadata start, because a restore needs them. Those that have joined a later incarnation than the
    /// `presumed` one wait for the metadata. A disk that arrives at an `absent` path withdraws this selection.
    pub fn select_none(&self, presumed: Option<Incarnation>, absent: Vec<String>) {
        self.selection.send_replace(Some(Selection {
            unrelated: presumed.map_or(0..0, |presumed| presumed.founded.saturating_add(1)..u64::MAX),
            absent,
            ..Selection::default()
        }));
    }

    /// Follows a running replica, which may join, be restored or get a new leader. One that is being recovered alone has no
    /// selection until it has a history, so that its disks wait for that.
    pub fn follow(&self, node: u64, address: &str, history: Option<&History>) {
        if let Some(history) = history {
            self.select(history, self.has_awaited_disks());
        }
        self.claim(node, address, history);
    }

    pub fn claim(&self, node: u64, address: &str, history: Option<&History>) {
        self.publish(&GatewayClaim {
            node,
            address: address.to_owned(),
            is_unread: false,
            leadership: history
                .and_then(|history| Some((history.incarnation.founded, *history.lineage.starts.last()?))),
        });
    }

    pub fn claim_unread(&self, node: u64, address: &str) {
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
