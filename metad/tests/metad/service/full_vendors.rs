//! The vendors are full, but some of their space belongs to deleted data that they have yet to erase.

use crate::fakes::{GIB, Gateway, Node, Vendor, device, eventually};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::off_site::OffSiteCommand;
use ullage_model::fat::rows::Characteristics;
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::health::Code;
use ullage_model::ids::LeaseId;
use ullage_model::reply::Reply;
use ullage_model::signature::PublicKey;
use ullage_protocol::metad::MetadError;

const MIB: u64 = 1 << 20;

struct FullStore {
    node: Node,
    vendors: [Arc<Vendor>; 2],
    gateway: Arc<Gateway>,
    /// It holds all the space that is left, which is nearly 3 MiB.
    lease: LeaseId,
}

impl FullStore {
    /// Stores nine objects of 1 MiB, whose keys are their numbers.
    async fn start(data_dir: &TempDir) -> Self {
        let node = Node::start(data_dir.path()).await;
        let a = Vendor::register(&node, "a", 12 * MIB).await;
        let b = Vendor::register(&node, "b", 12 * MIB).await;
        a.heartbeat(&node).await;
        b.heartbeat(&node).await;
        let gateway = Gateway::open(&node).await;
        let lease = gateway.allocate(&node, 12 * MIB).await.lease;
        for key in 0..9 {
            gateway.put(&node, &key.to_string(), lease, &[&a, &b]).await;
        }
        let vendors = [a, b];
        Self {
            node,
            vendors,
            gateway,
            lease,
        }
    }

    /// Deletes two objects, and waits until the deletion of their copies is ordered.
    async fn delete(&self) {
        self.gateway.delete(&self.node, "0").await;
        self.gateway.delete(&self.node, "1").await;
        self.wait_for_deletion_orders(2 * MIB).await;
    }

    async fn wait_for_deletion_orders(&self, bytes: u64) {
        eventually("the deletions are ordered", async || {
            self.gateway.renew(&self.node, u64::MAX).await.unwrap();
            self.node.space(self.vendors[0].id).await.deleting >= bytes
        })
        .await;
    }

    async fn is_reported_unwritable(&self) -> bool {
        // The vendors stay online, but carry out no orders.
        for vendor in &self.vendors {
            vendor.report(&self.node).await.unwrap();
        }
        let health = self.node.metad.repair_status().await.unwrap().health.unwrap();
        health
            .findings
            .iter()
            .any(|finding| finding.is(Code::ClassUnwritable))
    }

    /// Has the vendors erase the deleted objects.
    async fn erase(&self) {
        eventually("the copies are erased", async || {
            self.gateway.renew(&self.node, u64::MAX).await.unwrap();
            for vendor in &self.vendors {
                vendor.heartbeat(&self.node).await;
            }
            let spaces = self.node.vendors().await;
            spaces.iter().all(|(_, _, space)| space.deleting == 0)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_waits_if_it_needs_both_leased_space_and_that_of_deleted_data() {
    let data_dir = TempDir::new().unwrap();
    let store = FullStore::start(&data_dir).await;
    let FullStore { node, gateway, .. } = &store;
    store.delete().await;
    let other = Gateway::open(node).await;
    let shrink_when_recalled = async {
        eventually("the lease is recalled", async || {
            gateway.renew(node, u64::MAX).await.unwrap().leases[0].recalled
        })
        .await;
        let unused = node.space(store.vendors[0].id).await.leased;
        let rows = store.vendors.iter().map(|vendor| (vendor.id, unused)).collect();
        let shrink = SessionCommand::ShrinkLease {
            lease: store.lease,
            rows,
        };
        assert_eq!(gateway.submit(node, shrink).await, Ok(Reply::Done));
    };
    let (waiting, ()) = tokio::join!(
        node.metad.allocate(other.allocate_request(4 * MIB)),
        shrink_when_recalled
    );
    assert!(matches!(waiting, Err(MetadError::Unavailable(_))), "{waiting:?}");
    other.renew(node, u64::MAX).await.unwrap();
    store.erase().await;
    other.allocate(node, 4 * MIB).await;
    store.node.stop(data_dir.path()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_waits_for_a_closing_lease_only_if_its_space_is_enough() {
    let data_dir = TempDir::new().unwrap();
    let store = FullStore::start(&data_dir).await;
    let FullStore { node, gateway, .. } = &store;
    // An upload that is too large for the store must not wait for its own lease.
    let full = node.metad.allocate(gateway.allocate_request(2 * MIB)).await;
    assert!(matches!(full, Err(MetadError::NoSpace(_))), "{full:?}");

    let command = SessionCommand::ReturnLease { lease: store.lease };
    assert_eq!(gateway.submit(node, command).await, Ok(Reply::Done));
    let waiting = node.metad.allocate(gateway.allocate_request(2 * MIB)).await;
    assert!(matches!(waiting, Err(MetadError::Unavailable(_))), "{waiting:?}");
    let full = node.metad.allocate(gateway.allocate_request(4 * MIB)).await;
    assert!(matches!(full, Err(MetadError::NoSpace(_))), "{full:?}");
    store.node.stop(data_dir.path()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_does_not_wait_for_a_friend_to_report_its_space() {
    let data_dir = TempDir::new().unwrap();
    let store = FullStore::start(&data_dir).await;
    let FullStore { node, gateway, .. } = &store;
    let register = Command::RegisterVendor(RegisterRequest {
        public_key: PublicKey([9; 32]),
        name: "friend".to_owned(),
        characteristics: Characteristics::default(),
        devices: vec![device(GIB)],
    });
    let Reply::Vendor(friend) = node.metad.propose(&register).await.unwrap() else {
        panic!("the friend was not registered")
    };
    let assign = Command::OffSite(OffSiteCommand::SetRole(friend, true));
    assert_eq!(node.metad.propose(&assign).await.unwrap(), Reply::Done);

    let allocation = node.metad.allocate(gateway.allocate_request(GIB));
    let full = tokio::time::timeout(Duration::from_secs(30), allocation).await;
    assert!(matches!(full, Ok(Err(MetadError::NoSpace(_)))), "{full:?}");
    store.node.stop(data_dir.path()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn class_stays_unwritable_until_there_is_space_and_a_short_wait_is_not_reported() {
    let data_dir = TempDir::new().unwrap();
    let store = FullStore::start(&data_dir).await;
    assert!(store.is_reported_unwritable().await);
    store.delete().await;
    assert!(
        store.is_reported_unwritable().await,
        "nothing has been erased yet"
    );
    store.erase().await;
    assert!(!store.is_reported_unwritable().await);

    // An overwrite takes the space for the next lease until the old copies are erased.
    let FullStore {
        node,
        gateway,
        vendors,
        ..
    } = &store;
    gateway
        .put(node, "2", store.lease, &[&vendors[0], &vendors[1]])
        .await;
    assert!(!store.is_reported_unwritable().await);
    store.wait_for_deletion_orders(MIB).await;
    assert!(!store.is_reported_unwritable().await);
    eventually(
        "vendors that erase nothing make the class unwritable",
        async || {
            node.clock.advance(500);
            gateway.renew(node, u64::MAX).await.unwrap();
            store.is_reported_unwritable().await
        },
    )
    .await;
    store.erase().await;
    assert!(!store.is_reported_unwritable().await);
    store.node.stop(data_dir.path()).await;
}
