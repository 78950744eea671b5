//! Requests a peer's stamp, for a sole voter that may have forgotten that it has peers.

use super::link::{ConnectionKind, IDENTIFY_TIMEOUT, identify};
use super::mirror::SCAN_TIMEOUT;
use super::wire::{
    Addressed, COMMITTED, Committed, CommittedRequest, DISK_STAMP, PeerError, PeerHeader, PeerResponse,
};
use crate::history::{Incarnation, Report, Stamp};
use crate::store::Identity;
use std::collections::BTreeSet;
use ullage_model::ids::ClusterId;
use ullage_transport::client::{Client, Target};
use ullage_transport::identity::{self, Expect};

pub(crate) struct PeerProbe {
    pub(crate) client: Client,
    /// The ID in the client's certificate, which is no member's.
    pub(crate) caller: u64,
    pub(crate) replica: Identity,
    pub(crate) incarnation: Incarnation,
    /// The nodes that are no witnesses.
    pub(crate) ignored: BTreeSet<u64>,
    /// Whether an empty peer reports the stamp of its disks. It is set only before Raft starts, because a running leader keeps
    /// advancing that stamp.
    pub(crate) includes_disks: bool,
}

impl PeerProbe {
    pub(crate) async fn report(&self, address: &str) -> Report {
        let Ok(peer) = identify(&self.client, self.replica.group, address).await else {
            return Report::Absent;
        };
        let target = Target {
            address: address.to_owned(),
            expect: Expect::Exactly(identity::Identity::Metad(peer.node)),
            channel: ConnectionKind::Other as u8,
        };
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
        let request = Addressed {
            head: PeerHeader {
                cluster: peer.cluster,
                group: peer.group,
                from: self.caller,
                to: peer.node,
            },
            body: CommittedRequest {
                address: String::new(),
                followers: Vec::new(),
            },
        };
        let call = self.client.call::<_, PeerResponse<Committed>, PeerError>(
            &target,
            COMMITTED.path,
            &request,
            IDENTIFY_TIMEOUT,
        );
        match call.await {
            Ok(PeerResponse(committed)) => Report::Stamp(Stamp {
                incarnation: self.incarnation,
                position: committed.position,
            }),
            Err(_) => Report::Absent,
        }
    }
}
