//! Tests the service on a real store, with fake vendors and gateways: space accounting, sessions and deletion
//! orders. A restart in the middle of any of these must change nothing.

mod audits;
mod full_vendors;
mod idle;
mod indexing;
mod rebuilds;
mod reservations;

use crate::fakes::{self, GIB, Gateway, Node, Vendor, eventually, open_request};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tempfile::TempDir;
use ullage_model::cluster_time::WallTime;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::query::DeletionPermit;
use ullage_model::fat::rows::VendorState;
use ullage_model::ids::VendorId;
use ullage_model::limits::{CHUNK_BYTES_DEFAULT, SESSION_MS};
use ullage_model::namespace::lookup::{ByteRange, ObjectLookup, PageSize, SpanLocation};
use ullage_model::query::{Query, QueryResponse};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::store::{Column, Direction, KeyRange, Read};
use ullage_protocol::agent::{CommandOutcome, Heartbeat};
use ullage_protocol::metad::MetadError;

/// Starts a node with two vendors and a gateway session.
async fn cluster(data_dir: &TempDir) -> (Node, [Arc<Vendor>; 2], Arc<Gateway>) {
    let node = Node::start(data_dir.path()).await;
    let vendors = [
        Vendor::register(&node, "a", GIB).await,
        Vendor::register(&node, "b", GIB).await,
    ];
    for vendor in &vendors {
        vendor.heartbeat(&node).await;
    }
    let gateway = Gateway::open(&node).await;
    (node, vendors, gateway)
}

async fn send_heartbeats(node: &Node, vendors: &[Arc<Vendor>]) -> usize {
    let mut done = 0;
    for vendor in vendors {
        done += vendor.heartbeat(node).await;
    }
    done
}

/// Sends vendor heartbeats until all orders have been carried out and all space is free.
async fn wait_until_all_space_is_free(node: &Node, vendors: &[Arc<Vendor>]) {
    eventually("all space is free", async || {
        send_heartbeats(node, vendors).await;
        let spaces = node.vendors().await;
        spaces.iter().all(|(_, _, space)| space.free() == space.capacity)
    })
    .await;
}

fn row_count(rows: &impl Read, column: Column) -> usize {
    let mut row_count = 0;
    rows.scan(column, &KeyRange::all(), Direction::Forward, &mut |_, _| {
        row_count += 1;
        std::ops::ControlFlow::Continue(())
    })
    .unwrap();
    row_count
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stores_finds_and_deletes_an_object_and_frees_its_space() {
    let data_dir = TempDir::new().unwrap();
    let (node, vendors, gateway) = cluster(&data_dir).await;
    let fat = gateway.allocate(&node, 64 << 20).await;
    assert_eq!(fat.rows.len(), 2);
    gateway
        .put(&node, "key", fat.lease, &[&vendors[0], &vendors[1]])
        .await;

    let object = |key: &str| Query::Object {
        bucket: gateway.bucket.bucket,
        key: key.to_owned(),
        version: None,
        range: Some((
            ByteRange::From {
                first: 0,
                bytes: u64::MAX,
            },
            PageSize(64),
        )),
    };
    match node.query(object("key")).await {
        QueryResponse::Object(ObjectLookup::Object(found)) => match &found.spans[0].place {
            SpanLocation::Chunk { row, .. } => assert_eq!(row.copies.len(), 2),
            other => panic!("{other:?}"),
        },
        other => panic!("{other:?}"),
    }
    let space = node.space(vendors[0].id).await;
    assert!(
        space.used > 1 << 20 && space.leased + space.used == 64 << 20,
        "{space:?}"
    );
    assert_eq!(
        node.metric("ullage_metad_room_bytes", &["a", "hdd", "used"]),
        Some(space.used as f64)
    );
    assert_eq!(node.metric("ullage_metad_vendors", &["healthy"]), Some(2.0));
    assert_eq!(node.metric("ullage_metad_sessions", &["live"]), Some(1.0));
    assert_eq!(node.metric("ullage_metad_leases", &["open"]), Some(1.0));
    assert_eq!(node.metric("ullage_metad_buckets", &["none"]), Some(1.0));
    assert_eq!(node.metric("ullage_metad_bucket_items", &["objects"]), Some(1.0));
    assert_eq!(node.metric("ullage_metad_bucket_items", &["uploads"]), Some(0.0));
    assert!(node.metric("ullage_metad_object_bytes", &["versions"]) > Some(0.0));

    gateway.renew(&node, 0).await.unwrap();
    let deleted_at = gateway.delete(&node, "key").await;
    assert!(matches!(
        node.query(object("key")).await,
        QueryResponse::Object(ObjectLookup::Nothing)
    ));
    eventually("the garbage queue is empty", async || {
        node.metad.status().unwrap().garbage_backlog == 0
    })
    .await;
    assert_eq!(node.metric("ullage_metad_erase_backlog_copies", &[]), Some(2.0));

    // A read that started before the deletion may still be in progress.
    gateway.renew(&node, deleted_at).await.unwrap();
    assert_eq!(vendors[0].report(&node).await.unwrap().deletions, []);
    gateway.renew(&node, deleted_at + 1).await.unwrap();
    let erase = vendors[0].report(&node).await.unwrap().deletions;
    assert_eq!(erase.len(), 1);
    assert!(vendors[0].stored_copies.lock().contains(&erase[0]));
    send_heartbeats(&node, &vendors).await;
    send_heartbeats(&node, &vendors).await;
    assert_eq!(node.space(vendors[0].id).await.deleting, 0);
    assert_eq!(node.metric("ullage_metad_erase_backlog_copies", &[]), Some(0.0));
    for vendor in &vendors {
        let copies = Query::Copies {
            vendor: vendor.id,
            after: None,
            limit: 9,
        };
        assert!(
            matches!(node.query(copies).await, QueryResponse::Copies(copies, false) if copies.is_empty())
        );
        assert!(vendor.stored_copies.lock().is_empty());
    }
    let returned = SessionCommand::ReturnLease { lease: fat.lease };
    assert_eq!(gateway.submit(&node, returned).await, Ok(Reply::Done));
    wait_until_all_space_is_free(&node, &vendors).await;
    node.stop(data_dir.path()).await;
    let rows = fakes::rows(data_dir.path());
    for column in [
        Column::Chunks,
        Column::Copies,
        Column::DeletionOrders,
        Column::GarbageQueue,
        Column::Leases,
    ] {
        assert_eq!(row_count(&rows, column), 0, "{column:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closed_lease_frees_space_per_vendor_and_deletes_uncommitted_copies() {
    let data_dir = TempDir::new().unwrap();
    let (node, vendors, gateway) = cluster(&data_dir).await;
    let fat = gateway.allocate(&node, 32 << 20).await;
    gateway
        .put(&node, "kept", fat.lease, &[&vendors[0], &vendors[1]])
        .await;
    // This chunk is sent but never finalized.
    gateway.chunk(fat.lease, 1 << 20, &[&vendors[0]]);
    assert_eq!(vendors[0].stored_copies.lock().len(), 2);
    let returned = SessionCommand::ReturnLease { lease: fat.lease };
    assert_eq!(gateway.submit(&node, returned).await, Ok(Reply::Done));
    let late = gateway.chunk(fat.lease, 1 << 20, &[&vendors[1], &vendors[0]]);
    let body = Gateway::body(
        gateway.blob(),
        (1 << 20, 1 << 20),
        0,
        vec![late],
        gateway.class(&node).await,
    );
    let late = gateway
        .submit(&node, gateway.finalize("late", body))
        .await
        .unwrap();
    assert_eq!(late, Reply::Refused(Rejection::LeaseClosed(fat.lease)));

    send_heartbeats(&node, &vendors[..1]).await;
    send_heartbeats(&node, &vendors[..1]).await;
    assert_eq!(
        vendors[0].stored_copies.lock().len(),
        1,
        "only the committed copy should remain"
    );
    let spaces = [node.space(vendors[0].id).await, node.space(vendors[1].id).await];
    assert_eq!(
        spaces[0].leased, 0,
        "each vendor's space is freed as soon as that vendor confirms"
    );
    assert!(spaces[1].leased > 0);
    assert_eq!(node.metric("ullage_metad_leases", &["closing"]), Some(1.0));
    send_heartbeats(&node, &vendors).await;
    send_heartbeats(&node, &vendors).await;
    assert_eq!(node.space(vendors[1].id).await.leased, 0);
    assert!(matches!(node.query(Query::Leases).await, QueryResponse::Leases(leases) if leases.is_empty()));
    node.stop(data_dir.path()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_command_after_an_outage_is_dated_with_the_current_time() {
    let data_dir = TempDir::new().unwrap();
    let all = Query::Settled {
        from: WallTime(0),
        to: WallTime(u64::MAX),
        after: None,
        limit: 1000,
    };
    let opened = async |node: &Node, vendor: VendorId| {
        let QueryResponse::Settled { open, .. } = node.query(all.clone()).await else {
            panic!("unexpected response to a ledger query");
        };
        open.into_iter().find(|it| it.vendor == vendor).map(|it| it.from)
    };
    let mut wall = WallTime(1_800_000_000_000);
    let mut node = Node::start_with_wall_time(data_dir.path(), wall).await;
    let vendor = Vendor::register(&node, "a", GIB).await;
    eventually("the vendor has an open ledger", async || {
        opened(&node, vendor.id).await.is_some()
    })
    .await;
    // Each vendor's registration is the first request after 12 hours without a leader.
    for name in ["b", "c", "d", "e", "f"] {
        node.stop(data_dir.path()).await;
        wall.0 += 12 * 3_600_000;
        node = Node::start_with_wall_time(data_dir.path(), wall).await;
        let vendor = Vendor::register(&node, name, GIB).await;
        let opened = opened(&node, vendor.id).await.unwrap();
        assert!(
            opened >= wall,
            "{name}: the ledger was opened at {opened:?}, expected {wall:?} or later"
        );
    }
    node.stop(data_dir.path()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_gateway_with_a_different_kek() {
    let data_dir = TempDir::new().unwrap();
    let node = Node::start(data_dir.path()).await;
    let first = node.metad.open_session(open_request(1, "check")).await.unwrap();
    assert_eq!(first.kek_value, "check");
    for (kek, value) in [(1, "another value"), (2, "another key")] {
        let rejected = node.metad.open_session(open_request(kek, value)).await;
        assert!(
            matches!(rejected, Err(MetadError::Refused(Rejection::Invalid(_)))),
            "{rejected:?}"
        );
    }
    node.metad.open_session(open_request(1, "check")).await.unwrap();
    assert_eq!(node.metad.status().unwrap().sessions, 2);
    node.stop(data_dir.path()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forged_deletion_receipt_and_invalid_close_do_not_block_valid_outcomes() {
    let data_dir = TempDir::new().unwrap();
    let (node, vendors, gateway) = cluster(&data_dir).await;
    let fat = gateway.allocate(&node, 32 << 20).await;
    gateway
        .put(&node, "key", fat.lease, &[&vendors[0], &vendors[1]])
        .await;
    let deleted_at = gateway.delete(&node, "key").await;
    gateway.renew(&node, deleted_at + 1).await.unwrap();
    let mut erase = Vec::new();
    eventually("deletion orders arrive", async || {
        erase = vendors[0].report(&node).await.unwrap().deletions;
        !erase.is_empty()
    })
    .await;
    let forged = match vendors[1].deletion_receipt(erase.clone()) {
        CommandOutcome::Deleted { signature, .. } => CommandOutcome::Deleted {
            copies: erase.clone(),
            signature,
        },
        other => panic!("{other:?}"),
    };
    let other_lease = gateway.allocate(&node, 1 << 20).await;
    let returned = SessionCommand::ReturnLease {
        lease: other_lease.lease,
    };
    gateway.submit(&node, returned).await.unwrap();
    *vendors[0].outcomes.lock() = vec![
        forged,
        // This lease is still open, so the vendor's report is wrong.
        CommandOutcome::LeaseClosed { lease: fat.lease },
        CommandOutcome::LeaseClosed {
            lease: other_lease.lease,
        },
    ];
    let reply = vendors[0].report(&node).await.unwrap();
    assert_eq!(reply.deletions, erase, "the deletion must be ordered again");
    assert_eq!(
        reply.close,
        [],
        "the valid outcome in the same heartbeat must be accepted"
    );
    assert!(node.space(vendors[0].id).await.deleting > 0);

    vendors[0]
        .outcomes
        .lock()
        .push(vendors[0].deletion_receipt(erase));
    vendors[0].report(&node).await.unwrap();
    assert_eq!(node.space(vendors[0].id).await.deleting, 0);
    node.stop(data_dir.path()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recalls_leases_before_reporting_no_space() {
    let data_dir = TempDir::new().unwrap();
    let (node, vendors, gateway) = cluster(&data_dir).await;
    let greedy = gateway.allocate(&node, GIB - (4 << 20)).await;
    let other = Gateway::open(&node).await;

    // No space is returned, so the request fails after a wait. The holder may be dead, and its lease would then end soon.
    let waiting = node.metad.allocate(other.allocate_request(64 << 20)).await;
    assert!(matches!(waiting, Err(MetadError::Unavailable(_))), "{waiting:?}");
    // The holder is alive and keeps the space, so the next request fails without waiting again.
    let renewal = gateway.renew(&node, 0).await.unwrap();
    assert!(renewal.leases[0].recalled);
    let began = std::time::Instant::now();
    assert!(matches!(
        node.metad.allocate(other.allocate_request(64 << 20)).await,
        Err(MetadError::NoSpace(_))
    ));
    assert!(began.elapsed() < Duration::from_secs(1));
    // In the meantime, a request that fits succeeds, and one that can never succeed is rejected immediately.
    node.metad
        .allocate(other.allocate_request(1 << 20))
        .await
        .unwrap();
    let began = std::time::Instant::now();
    assert!(matches!(
        node.metad.allocate(other.allocate_request(2 * GIB)).await,
        Err(MetadError::NoSpace(_))
    ));
    let unknown = ullage_protocol::metad::AllocateRequest {
        class: "NONE".to_owned(),
        ..other.allocate_request(1)
    };
    assert!(matches!(
        node.metad.allocate(unknown).await,
        Err(MetadError::Refused(Rejection::NoSuchClass(_)))
    ));
    assert!(began.elapsed() < Duration::from_secs(1));

    let rows = vendors.iter().map(|vendor| (vendor.id, 512 << 20)).collect();
    let shrink = SessionCommand::ShrinkLease {
        lease: greedy.lease,
        rows,
    };
    assert_eq!(gateway.submit(&node, shrink).await, Ok(Reply::Done));
    let request = other.allocate_request(64 << 20);
    let fat = node.metad.allocate(request.clone()).await.unwrap();
    let again = node.metad.allocate(request).await.unwrap();
    assert_eq!(
        fat.lease, again.lease,
        "a repeated sequence number must return the same lease"
    );
    node.stop(data_dir.path()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_session_leaves_nothing_behind() {
    let data_dir = TempDir::new().unwrap();
    let (node, vendors, gateway) = cluster(&data_dir).await;
    let fat = gateway.allocate(&node, 64 << 20).await;
    let blob = gateway.blob();
    let chunks = (0..8).map(|_| gateway.chunk(fat.lease, CHUNK_BYTES_DEFAULT, &[&vendors[0], &vendors[1]]));
    let slice = Gateway::slice(blob, 0, chunks.collect(), gateway.class(&node).await);
    assert_eq!(gateway.submit(&node, slice).await, Ok(Reply::Done));
    assert!(node.space(vendors[0].id).await.used > 0);
    let before = node.cluster_time();
    eventually("cluster time advances automatically", async || {
        node.cluster_time() > before
    })
    .await;

    node.advance_time(SESSION_MS + 1000).await;
    let gone = gateway.renew(&node, 0).await;
    assert_eq!(gone, Err(MetadError::Refused(Rejection::SessionGone)));
    wait_until_all_space_is_free(&node, &vendors).await;
    assert!(
        vendors
            .iter()
            .all(|vendor| vendor.stored_copies.lock().is_empty())
    );
    assert_eq!(node.metad.status().unwrap().leases, 0);
    node.stop(data_dir.path()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unresponsive_vendor_becomes_stale_then_dead_and_recovers_after_two_heartbeats() {
    let data_dir = TempDir::new().unwrap();
    let (node, vendors, gateway) = cluster(&data_dir).await;
    let state = async |vendor: &Vendor| {
        let vendors = node.vendors().await;
        vendors.iter().find(|row| row.0 == vendor.id).unwrap().1
    };
    // Advance the clock in two steps, so that the first vendor never exceeds the timeout.
    let config = node.metad.config();
    node.clock.advance(config.stale_ms / 2);
    vendors[0].heartbeat(&node).await;
    node.clock.advance(config.stale_ms / 2);
    eventually("the unresponsive vendor is stale", async || {
        state(&vendors[1]).await == VendorState::Stale
    })
    .await;
    assert_eq!(state(&vendors[0]).await, VendorState::Healthy);
    let rejected = node.metad.allocate(gateway.allocate_request(1 << 20)).await;
    assert!(
        matches!(rejected, Err(MetadError::VendorsOffline(_))),
        "two copies need two online vendors"
    );
    node.clock.advance(config.dead_ms);
    eventually("both vendors are dead", async || {
        state(&vendors[1]).await == VendorState::Dead && state(&vendors[0]).await == VendorState::Dead
    })
    .await;
    let reply = vendors[0].report(&node).await.unwrap();
    assert_eq!(
        state(&vendors[0]).await,
        VendorState::Dead,
        "a single heartbeat must not revive a dead vendor"
    );
    assert!(
        reply.interval_ms < 5_000,
        "the reply should request another heartbeat soon"
    );
    vendors[0].report(&node).await.unwrap();
    assert_eq!(state(&vendors[0]).await, VendorState::Healthy);
    Vendor::register(&node, "b", GIB).await;
    assert_eq!(state(&vendors[1]).await, VendorState::Healthy);
    node.stop(data_dir.path()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vendor_that_registers_late_in_a_term_is_not_marked_stale() {
    let data_dir = TempDir::new().unwrap();
    let node = Node::start(data_dir.path()).await;
    Gateway::open(&node).await;
    node.clock.advance(node.metad.config().dead_ms);
    let stays_healthy = async || {
        // Every background task runs at least once between two ticks.
        for _ in 0..2 {
            let before = node.cluster_time();
            eventually("the next tick is applied", async || node.cluster_time() > before).await;
        }
        assert_eq!(node.vendors().await[0].1, VendorState::Healthy);
    };
    // The registration gets applied, but the call that proposed it is not polled again yet.
    let mut call = Box::pin(futures::future::maybe_done(Vendor::register(&node, "a", GIB)));
    let _ = futures::poll!(&mut call);
    eventually("the vendor's row exists", async || {
        !node.vendors().await.is_empty()
    })
    .await;
    stays_healthy().await;
    call.await;
    stays_healthy().await;
    node.stop(data_dir.path()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restart_during_unfinished_operations_changes_nothing() {
    let data_dir = TempDir::new().unwrap();
    let (mut node, vendors, gateway) = cluster(&data_dir).await;
    let fat = gateway.allocate(&node, 64 << 20).await;
    let both = [&*vendors[0], &*vendors[1]];
    for object in 0..20 {
        gateway
            .put(&node, &format!("key {object}"), fat.lease, &both)
            .await;
    }
    let request = gateway.allocate_request(8 << 20);
    let closing = node.metad.allocate(request.clone()).await.unwrap();
    let building = gateway.blob();
    let chunks = vec![gateway.chunk(fat.lease, CHUNK_BYTES_DEFAULT, &both)];
    let class = gateway.class(&node).await;
    let slice = Gateway::slice(building, 0, chunks, class.clone());
    assert_eq!(gateway.submit(&node, slice).await, Ok(Reply::Done));
    for stage in 0..4 {
        // Each restart interrupts a different operation.
        match stage {
            0 => {
                gateway.delete(&node, "key 0").await;
            }
            1 => {
                let returned = SessionCommand::ReturnLease { lease: closing.lease };
                assert_eq!(gateway.submit(&node, returned).await, Ok(Reply::Done));
                send_heartbeats(&node, &vendors[..1]).await;
            }
            2 => {
                for object in 1..20 {
                    gateway.delete(&node, &format!("key {object}")).await;
                }
            }
            _ => {
                gateway.renew(&node, u64::MAX).await.unwrap();
                send_heartbeats(&node, &vendors).await;
            }
        }
        node.stop(data_dir.path()).await;
        node = Node::start(data_dir.path()).await;
        let again = node.metad.allocate(request.clone()).await;
        match again {
            Ok(again) => assert!(
                stage == 0 && again.lease == closing.lease,
                "a repeated sequence number must return the same lease"
            ),
            Err(error) => {
                assert_eq!(error, MetadError::Refused(Rejection::LeaseClosed(closing.lease)));
                assert!(stage > 0);
            }
        }
    }
    let chunks = vec![gateway.chunk(fat.lease, 1000, &both)];
    let body = Gateway::body(
        building,
        (CHUNK_BYTES_DEFAULT + 1000, CHUNK_BYTES_DEFAULT),
        1,
        chunks,
        class,
    );
    let stored = gateway.submit(&node, gateway.finalize("long", body)).await;
    assert!(matches!(stored, Ok(Reply::Stored { .. })), "{stored:?}");
    gateway.delete(&node, "long").await;
    node.metad.end_session(gateway.session).await.unwrap();
    wait_until_all_space_is_free(&node, &vendors).await;
    let drain = Command::CollectGarbage {
        permit: DeletionPermit::ALL,
    };
    assert_eq!(
        node.metad.propose(&drain).await.unwrap(),
        Reply::Progress { more: false }
    );
    node.stop(data_dir.path()).await;
    let rows = fakes::rows(data_dir.path());
    for column in [
        Column::Chunks,
        Column::Copies,
        Column::DeletionOrders,
        Column::GarbageQueue,
        Column::Leases,
    ] {
        assert_eq!(row_count(&rows, column), 0, "{column:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletion_orders_waiting_for_an_offline_device_do_not_block_others() {
    let data_dir = TempDir::new().unwrap();
    let node = Node::start(data_dir.path()).await;
    let vendor = Vendor::register(&node, "a", 64 * GIB).await;
    let other = Vendor::register(&node, "b", 64 * GIB).await;
    let vendors = [vendor, other];
    send_heartbeats(&node, &vendors).await;
    let gateway = Gateway::open(&node).await;
    // More copies than fit in one reply.
    let copies = ullage_model::limits::COPIES_PER_BATCH + 40;
    gateway
        .put_large(&node, "key", (copies, 1 << 20), &[&vendors[0], &vendors[1]])
        .await;
    let deleted_at = gateway.delete(&node, "key").await;
    vendors[0].has_offline_device.store(true, Ordering::Relaxed);
    let mut ordered = BTreeSet::new();
    eventually("the deletion of every copy has been ordered", async || {
        gateway.renew(&node, deleted_at + 1).await.unwrap();
        // The vendor receives the orders but cannot acknowledge them yet.
        ordered.extend(vendors[0].report(&node).await.unwrap().deletions);
        ordered.len() == copies
    })
    .await;
    eventually("all copies are deleted", async || {
        send_heartbeats(&node, &vendors).await;
        node.space(vendors[0].id).await.deleting == 0
    })
    .await;
    node.stop(data_dir.path()).await;
}

/// A standalone store calls `operate` directly, so the check cannot be left to the HTTP route.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operate_accepts_only_operator_commands() {
    let data_dir = TempDir::new().unwrap();
    let node = Node::start(data_dir.path()).await;
    let vendor = Vendor::register(&node, "a", GIB).await;
    let later = node.metad.status().unwrap().cluster_time.plus(1000 * SESSION_MS);
    let rejected = node.metad.operate(Command::Tick { to: later }).await;
    assert!(
        matches!(rejected, Err(MetadError::Refused(Rejection::Invalid(_)))),
        "{rejected:?}"
    );
    assert!(node.metad.status().unwrap().cluster_time < later);
    let revoke = Command::RevokeVendor { vendor: vendor.id };
    assert_eq!(node.metad.operate(revoke).await, Ok(Reply::Done));
    node.stop(data_dir.path()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_a_vendor_that_sends_heartbeats_but_stays_unready() {
    let data_dir = tempfile::tempdir().unwrap();
    let node = Node::start(data_dir.path()).await;
    let vendor = Vendor::register(&node, "a", GIB).await;
    for _ in 0..4 {
        node.clock.advance(node.metad.config().stale_ms / 3 + 1);
        let heartbeat = Heartbeat {
            is_unready: true,
            ..Heartbeat::new(vendor.id, vec![fakes::device(GIB)])
        };
        node.metad.heartbeat(heartbeat).await.unwrap();
    }
    let findings = || node.metric("ullage_health_finding", &["vendor_offline"]);
    eventually("the finding appears", async || findings() == Some(1.0)).await;
    vendor.heartbeat(&node).await;
    eventually("the finding disappears", async || findings() == Some(0.0)).await;
    node.stop(data_dir.path()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_that_inline_space_is_used_up() {
    let data_dir = tempfile::tempdir().unwrap();
    let node = Node::start_with(data_dir.path(), |config| config.inline_budget_bytes_max = 8192).await;
    let gateway = Gateway::open(&node).await;
    let findings = || node.metric("ullage_health_finding", &["inline_space_full"]);
    eventually("health has been evaluated", async || findings() == Some(0.0)).await;
    for number in 0..50 {
        gateway.put_inline(&node, &number.to_string()).await.unwrap();
    }
    eventually("the finding appears", async || findings() == Some(1.0)).await;
    node.stop(data_dir.path()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn panic_in_a_background_task_stops_the_node() {
    let data_dir = TempDir::new().unwrap();
    let node = Node::start(data_dir.path()).await;
    node.clock.panics.store(true, Ordering::SeqCst);
    eventually("the node has failed", async || node.metad.failure().is_some()).await;
    assert!(node.metad.failure().unwrap().contains("panicked: injected panic"));
    assert!(!node.metad.is_live());
}
