//! Admission of peer messages: all four ids in the header must match, and an empty node is adopted by only
//! one cluster.

use super::Appender;
use crate::wire::{PeerError, PeerHeader};
use crate::{Group, GroupConfig, GroupParts, Metrics, Peers};
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;
use ullage_metad_store::{Budget, DataDirectory, NO_CLUSTER, Steps};
use ullage_transport::certificate_authority::{CertificateAuthority, ClusterSecret};
use ullage_transport::client::{Client, ClientLimits};
use ullage_transport::credentials::Credentials;
use ullage_transport::identity::{Identity, Peer};
use ullage_transport::network::TokioNetwork;

/// Starts a member that has not received any message yet.
pub(super) async fn empty_member(data_dir: &Path) -> Group {
    let data = DataDirectory::open_member(data_dir, 0, &mut |bytes| bytes.fill(3)).unwrap();
    let authority = CertificateAuthority::derive(&ClusterSecret::new([1; 32])).unwrap();
    let me = Identity::Metad(data.identity().node);
    let credentials = Credentials::issued_by(&authority, me, SystemTime::now()).unwrap();
    let peers = Peers {
        client: Client::new(Arc::new(TokioNetwork), credentials, ClientLimits::default()),
        first: Vec::new(),
    };
    let parts = GroupParts {
        recovery: None,
        data: Arc::new(data),
        budget: Budget::new(8 << 20, 16 << 20),
        machine: Arc::new(Appender),
        metrics: Metrics::register(&prometheus::Registry::new()).unwrap(),
        steps: Steps::default(),
        peers: Some(peers),
        seed: None,
    };
    let config = GroupConfig {
        address: "127.0.0.1:1".to_owned(),
        ..GroupConfig::default()
    };
    Group::start(&config, parts).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn admits_only_messages_with_matching_header() {
    let data_dir = tempfile::tempdir().unwrap();
    let group = empty_member(data_dir.path()).await;
    let core = group.core();
    let me = core.me.node;
    let valid = PeerHeader {
        cluster: 5,
        group: 0,
        from: 11,
        to: me,
    };
    let sender = Peer::Authenticated(Identity::Metad(11));
    let without_cluster = PeerHeader {
        cluster: NO_CLUSTER,
        ..valid
    };
    let wrong = [
        (valid, Peer::Anonymous, PeerError::OtherSender),
        (
            valid,
            Peer::Authenticated(Identity::Metad(12)),
            PeerError::OtherSender,
        ),
        (
            valid,
            Peer::Authenticated(Identity::Gateway(11)),
            PeerError::OtherSender,
        ),
        (
            PeerHeader { to: me + 1, ..valid },
            sender,
            PeerError::OtherNode(me),
        ),
        (PeerHeader { group: 1, ..valid }, sender, PeerError::OtherGroup(0)),
        (without_cluster, sender, PeerError::OtherCluster(NO_CLUSTER)),
    ];
    for (head, peer, expected) in wrong.clone() {
        assert_eq!(core.admit(&head, peer).await, Err(expected));
        assert_eq!(
            core.me.cluster(),
            None,
            "a rejected message must not adopt the node: {head:?}"
        );
    }
    assert_eq!(core.admit(&valid, sender).await, Ok(()));
    assert_eq!(core.me.cluster(), Some(5));
    assert_eq!(
        core.data.identity().cluster,
        5,
        "the cluster id must be on disk before it is used"
    );
    let other = PeerHeader { cluster: 6, ..valid };
    assert_eq!(core.admit(&other, sender).await, Err(PeerError::OtherCluster(5)));
    for (head, peer, _) in wrong {
        assert!(core.admit(&head, peer).await.is_err(), "{head:?}");
    }
    drop(core);
    group.shutdown().await;
}
