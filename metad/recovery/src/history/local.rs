//! What the other services of a node know about its replica. A disk's vendor must not start before the history is selected, and the
//! gateway must not use a cluster that the replica was cloned from.

use super::{History, Incarnation, Relation, Stamp};
use http::HeaderValue;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::watch;
use ullage_metad_raft::config::PreviewStart;
use ullage_model::fat::lineage::HistoryPosition;
use ullage_model::ids::{ClusterId, VendorId};

#[derive(Clone, Debug, Default)]
pub struct LocalReplica {
    selection: watch::Sender<Option<Selection>>,
    claim: watch::Sender<Option<HeaderValue>>,
    /// The stamps of the mirrors on the disks that no leader has accepted yet.
    mirror_stamps: Arc<Mutex<BTreeMap<VendorId, Stamp>>>,
}

/// What a disk records about the metadata, before its vendor starts.
#[derive(Debug)]
pub struct DiskHistory {
    pub is_registered: bool,
    pub vendor: Option<VendorId>,
    pub incarnation: Option<Incarnation>,
    pub mirror_stamp: Option<Stamp>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Selection {
    /// `None` while the node has no metadata.
    incarnation: Option<Incarnation>,
    /// As in [`History`].
    unrelated: Range<u64>,
    has_awaited_disks: bool,
    preview: Option<PreviewStart>,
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
        self.incarnation
            .is_some_and(|own| History::unread(own).relation(&stamp) == Relation::Foreign)
            || disk
                .vendor
                .is_some_and(|vendor| incarnation.is_copy_with(vendor, &self.unrelated))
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
            let Some(selection) = selection else {
                return false;
            };
            let is_rejected = !disk.is_registered && selection.rejects(disk);
            if is_rejected {
                on_rejection();
            }
            !is_rejected
        };
        // This cannot fail, because `self` has a sender.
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

    /// Whether the node runs for the preview of a restore, during which its vendors may only read.
    pub fn is_preview(&self) -> bool {
        self.preview().is_some()
    }

    pub fn preview(&self) -> Option<PreviewStart> {
        self.selection.borrow().as_ref()?.preview
    }

    /// Waits until the history is selected, and returns [`Self::is_preview`].
    pub async fn until_selected(&self) -> bool {
        drop(self.selection.subscribe().wait_for(Option::is_some).await);
        self.is_preview()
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

    /// Withdraws the selection when a preview has ended.
    pub fn clear(&self) {
        self.selection.send_replace(None);
    }

    /// Lets the disks of a node start that has no metadata, or does not use it.
    pub fn select_none(&self, preview: Option<PreviewStart>) {
        self.selection.send_replace(Some(Selection {
            preview,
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
