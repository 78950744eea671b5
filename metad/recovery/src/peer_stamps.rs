//! Requests a peer's stamp, for a sole voter that may have forgotten that it has peers.

use crate::Recovery;
use crate::history::{Incarnation, Report, Stamp};
use crate::mirror::{SCAN_TIMEOUT, newest_disk_stamp};
use futures::future::BoxFuture;
use std::collections::BTreeSet;
use std::sync::Arc;
use ullage_metad_raft::peers::{IDENTIFY_TIMEOUT, PeerError, committed_position, identify};
use ullage_metad_store::{Identity, run_blocking};
use ullage_model::ids::ClusterId;
use ullage_protocol::calls::{Callers, Route};
use ullage_transport::api::Api;
use ullage_transport::client::Client;

/// `Incarnation` → `Report`: the newest stamp on an empty node's disks. It omits Raft's peer header, because that would make the
/// node join.
pub const DISK_STAMP: Route = Route {
    path: "/v1/raft/disk-stamp",
    callers: Callers::METAD,
    body_bytes: 64 * 1024,
};

ullage_model::codec::versioned!(Incarnation as "a request for the stamp of a node's disks", Report as "the stamp of a node's disks");

/// Adds [`DISK_STAMP`] to `api`.
#[must_use]
pub fn serve_disk_stamp<S: Clone + Send + Sync + 'static>(api: Api<S>, recovery: Arc<Recovery>) -> Api<S> {
    api.call(
        DISK_STAMP,
        move |_, _, incarnation| -> BoxFuture<'static, Result<Report, PeerError>> {
            let recovery = Arc::clone(&recovery);
            Box::pin(async move {
                let blocks = recovery.config.blocks;
                Ok(run_blocking(blocks, move || {
                    newest_disk_stamp(&recovery.config.site, incarnation)
                })
                .await?)
            })
        },
    )
}

pub struct PeerProbe {
    pub client: Client,
    /// The ID in the client's certificate, which is no member's.
    pub caller: u64,
    pub replica: Identity,
    pub incarnation: Incarnation,
    /// The nodes that are no witnesses.
    pub ignored: BTreeSet<u64>,
    /// Whether an empty peer reports the stamp of its disks. It is set only before Raft starts, because a running leader keeps
    /// advancing that stamp.
    pub includes_disks: bool,
}

impl PeerProbe {
    pub async fn report(&self, address: &str) -> Report {
        let Ok(peer) = identify(&self.client, self.replica.group, address).await else {
            return Report::Absent;
        };
        let target = peer.target(address);
        if !peer.initialised && self.includes_disks {
            let timeout = SCAN_TIMEOUT + IDENTIFY_TIMEOUT;
            let call =
                self.client
                    .call::<_, _, PeerError>(&target, DISK_STAMP.path, &self.incarnation, timeout);
            return call.await.unwrap_or(Report::Absent);
        }
        // A peer with this replica's ID is its clone, which `displacement` handles.
        if !peer.initialised || peer.node == self.replica.node || self.ignored.contains(&peer.node) {
            return Report::Blank;
        }
        if peer.cluster != self.replica.cluster {
            let incarnation = Incarnation {
                cluster: ClusterId(peer.origin),
                founded: peer.founded,
            };
            return match incarnation.cluster == self.incarnation.cluster && peer.leader.is_some() {
                true => Report::Stamp(Stamp {
                    incarnation,
                    position: None,
                }),
                false => Report::Blank,
            };
        }
        match committed_position(&self.client, self.caller, &peer, &target).await {
            Ok(position) => Report::Stamp(Stamp {
                incarnation: self.incarnation,
                position,
            }),
            Err(_) => Report::Absent,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{ClusterId, Incarnation, Report, Stamp};
    use ullage_metad_raft::stored::encode;
    use ullage_model::fat::lineage::HistoryPosition;

    #[test]
    fn disk_stamps_keep_their_released_bytes() {
        let incarnation = Incarnation {
            cluster: ClusterId(1 << 100),
            founded: 300,
        };
        let position = Some(HistoryPosition {
            leadership: 1 << 50,
            index: 70_000,
        });
        let reports = [
            Report::Absent,
            Report::Blank,
            Report::Stamp(Stamp {
                incarnation,
                position,
            }),
        ];
        assert_eq!(
            hex::encode(encode(&incarnation).unwrap()),
            "01808080808080808080808080808004ac02"
        );
        assert_eq!(
            hex::encode(encode(&reports).unwrap()),
            "01000102808080808080808080808080808004ac02018080808080808002f0a204"
        );
    }
}
