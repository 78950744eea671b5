//! Reserving space when gateways have already leased all of it.

use super::cluster;
use crate::fakes::{GIB, Gateway, Node, Vendor, eventually};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use ullage_model::cluster_time::WallTime;
use ullage_model::command::SessionCommand;
use ullage_model::fat::reservation::NewReservation;
use ullage_model::ids::UserId;
use ullage_model::reply::Reply;
use ullage_protocol::metad::{AllocateReservedRequest, MetadError, ReserveRequest};

const USER: UserId = UserId(7);

fn reserve_request(gateway: &Gateway, bytes: u64) -> ReserveRequest {
    ReserveRequest {
        session: gateway.session,
        sequence: gateway.next_sequence(),
        new: NewReservation {
            owner: USER,
            class: "STANDARD".to_owned(),
            bytes,
            max_price: None,
            ttl_ms: 3_600_000,
            now: WallTime(1),
            avoid: Vec::new(),
        },
        by_operator: true,
    }
}

/// Waits until the gateway's only lease is recalled, and then returns `bytes` of it on each vendor, as a real
/// gateway does with unused space.
async fn shrink_when_recalled(node: &Node, gateway: &Gateway, vendors: &[Arc<Vendor>], bytes: u64) {
    let mut lease = None;
    eventually("the lease is recalled", async || {
        let leases = gateway.renew(node, 0).await.unwrap().leases;
        lease = leases
            .iter()
            .find(|lease| lease.recalled)
            .map(|lease| lease.lease);
        lease.is_some()
    })
    .await;
    let shrink = SessionCommand::ShrinkLease {
        lease: lease.unwrap(),
        rows: vendors.iter().map(|vendor| (vendor.id, bytes)).collect(),
    };
    assert_eq!(gateway.submit(node, shrink).await, Ok(Reply::Done));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recalls_leases_for_a_reservation_but_never_recalls_reserved_leases() {
    let data_dir = TempDir::new().unwrap();
    let (node, vendors, gateway) = cluster(&data_dir).await;
    gateway.allocate(&node, GIB - (4 << 20)).await;
    let other = Gateway::open(&node).await;
    let began = Instant::now();
    let too_much = node.metad.reserve(reserve_request(&other, 2 * GIB)).await;
    assert!(matches!(too_much, Err(MetadError::NoSpace(_))), "{too_much:?}");
    assert!(
        began.elapsed() < Duration::from_secs(1),
        "the request must fail immediately, because no recall could free enough space"
    );
    let reserve = node.metad.reserve(reserve_request(&other, 512 << 20));
    let (reserved, ()) = tokio::join!(
        reserve,
        shrink_when_recalled(&node, &gateway, &vendors, 600 << 20)
    );
    let Reply::Reservation(reservation) = reserved.unwrap().reply else {
        panic!("expected a reservation");
    };
    // Space leased from a reservation returns only to that reservation, so other requests do not wait for it.
    let space = other.allocate_request(512 << 20);
    let request = AllocateReservedRequest {
        space,
        reservation,
        user: USER,
    };
    let fat = node.metad.allocate_reserved(request).await.unwrap();
    let began = Instant::now();
    let full = node.metad.allocate(gateway.allocate_request(700 << 20)).await;
    assert!(matches!(full, Err(MetadError::NoSpace(_))), "{full:?}");
    assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
    let leases = other.renew(&node, 0).await.unwrap().leases;
    let lease = leases.iter().find(|lease| lease.lease == fat.lease).unwrap();
    assert!(!lease.recalled);
    node.stop(data_dir.path()).await;
}
