//! Tests for deletion, restarts, corruption, and full or lost devices, on real files with real syncs.

use crate::support::cluster::until;
use crate::support::{self, *};
use futures::StreamExt;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use ullage_model::codec;
use ullage_model::fat::query::ClosedLeases;
use ullage_model::fat::rows::DeviceState;
use ullage_model::ids::{ClusterId, CopyId, DeviceId, LeaseId, VendorId};
use ullage_protocol::agent::{CommandOutcome, DELETION_CONTEXT, DeletedCopies};
use ullage_protocol::chunk::{ChunkPart, ChunkRejection, HopReport};
use ullage_protocol::ed25519::verify_strict;
use ullage_vendor_agent::storage::device::Device;
use ullage_vendor_agent::{Agent, AgentError};
use ullage_vendor_agent_test_utils::{Faults, MemoryDevice};

#[tokio::test(flavor = "multi_thread")]
async fn deletions_are_durable_signed_idempotent_and_free_space() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(dir.path(), 2, &metad).await;
    let mut copies = Vec::new();
    for counter in 0..40 {
        put_ok(&running.agent, copy(1, counter), 4 << 20, 2).await;
        copies.push(copy(1, counter));
    }
    for counter in 40..140 {
        put_ok(&running.agent, copy(1, counter), 8192, 1).await;
        copies.push(copy(1, counter));
    }
    let kept = copy(1, 200);
    put_ok(&running.agent, kept, 100_000, 2).await;
    let full = du(dir.path());
    copies.push(copy(9, 9));
    metad.delete_and_wait(&running.agent, &copies).await;
    metad.delete_and_wait(&running.agent, &copies[..3]).await;
    let outcomes = metad.with(|state| state.outcomes.clone());
    let key = running.agent.public_key();
    for outcome in outcomes {
        let CommandOutcome::Deleted { copies, signature } = outcome else {
            panic!("{outcome:?}")
        };
        let list = DeletedCopies {
            cluster: CLUSTER,
            vendor: VendorId(1),
            copies,
        };
        let message = [DELETION_CONTEXT, &codec::encode(&list)].concat();
        assert!(verify_strict(&key, &message, &signature));
    }
    assert!(matches!(
        read(&running.agent, copies[0], 0, 1).await,
        Err(ChunkRejection::NotFound(_))
    ));
    check_copy(&running.agent, kept, 100_000).await;
    // The ID of a deleted copy cannot be reused.
    let again = put(&running.agent, copies[50], &generate_chunk(8192, 1), 8192, 1).await;
    assert!(matches!(again, Err(ChunkRejection::Header(_))), "{again:?}");
    let max_usage = 2 * 2 * (64 << 20) + (8 << 20);
    until(
        &format!("disk usage has dropped from {full} to less than {max_usage} bytes"),
        || du(dir.path()) < max_usage,
    )
    .await;
    running.stop().await;
    let running = start(dir.path(), 2, &metad).await;
    assert_eq!(
        running
            .agent
            .list_copies(None, 500)
            .await
            .unwrap()
            .iter()
            .filter(|copy| !copy.pieces.is_empty())
            .count(),
        1
    );
    check_copy(&running.agent, kept, 100_000).await;
    running.stop().await;
    std::fs::remove_dir_all(dir.path().join("agent/index")).unwrap();
    let running = start(dir.path(), 2, &metad).await;
    let listed = running.agent.list_copies(None, 500).await.unwrap();
    assert_eq!(listed.iter().filter(|copy| !copy.pieces.is_empty()).count(), 1);
    check_copy(&running.agent, kept, 100_000).await;
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lease_close_rejects_writes_deletes_uncommitted_copies_and_survives_index_loss() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(dir.path(), 2, &metad).await;
    let agent = running.agent.clone();
    for counter in 0..600 {
        put_ok(&agent, copy(1, counter), 5000, 1).await;
    }
    put_ok(&agent, copy(2, 0), 5000, 1).await;
    metad.with(|state| {
        state
            .referenced
            .extend((0..600).step_by(2).map(|counter| copy(1, counter)))
    });
    // An upload that stalls in the middle of its body does not block the close forever.
    let (sender, receiver) = tokio::sync::mpsc::channel::<Result<ChunkPart, ChunkRejection>>(1);
    let body = futures::stream::unfold(receiver, |mut receiver| async move {
        Some((receiver.recv().await?, receiver))
    });
    let mut hanging = agent
        .put_chunk(header(VendorId(1), copy(1, 999), 5000, 1), body.boxed())
        .await;
    metad.close_and_wait(&agent, LeaseId(1)).await;
    let report = hanging.next().await;
    assert!(matches!(
        report,
        Some(HopReport::Failed {
            refusal: ChunkRejection::LeaseClosed(LeaseId(1)),
            ..
        })
    ));
    drop(sender);
    let late = put(&agent, copy(1, 1000), &generate_chunk(100, 1), 100, 1).await;
    assert_eq!(late, Err(ChunkRejection::LeaseClosed(LeaseId(1))));
    let stored_copies = async |agent: &Arc<Agent>| {
        let mut all = agent.list_copies(None, 2000).await.unwrap();
        // Compaction may move pieces within their device at any time.
        for piece in all.iter_mut().flat_map(|copy| &mut copy.pieces) {
            (piece.segment, piece.offset) = (0, 0);
        }
        all.into_iter()
            .filter(|copy| !copy.pieces.is_empty())
            .collect::<Vec<_>>()
    };
    let remaining = stored_copies(&agent).await;
    assert_eq!(remaining.len(), 301);
    assert!(
        remaining
            .iter()
            .filter(|copy| copy.copy.lease == LeaseId(1))
            .all(|copy| copy.kept)
    );
    drop((agent, hanging));
    running.stop().await;
    std::fs::remove_dir_all(dir.path().join("agent/index")).unwrap();
    metad.with(|state| state.evaluated.clear());
    let running = start(dir.path(), 2, &metad).await;
    assert_eq!(stored_copies(&running.agent).await, remaining);
    let late = put(&running.agent, copy(1, 1000), &generate_chunk(100, 1), 100, 1).await;
    assert_eq!(
        late,
        Err(ChunkRejection::LeaseClosed(LeaseId(1))),
        "the lease close should be persisted"
    );
    assert!(
        metad.with(|state| state.evaluated.is_empty()),
        "copies that were kept must not be evaluated again"
    );
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn returning_vendor_reconciles_before_serving_and_keeps_undecided_copies() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(dir.path(), 1, &metad).await;
    for lease in 1..=3 {
        put_ok(&running.agent, copy(lease, 0), 5000, 1).await;
        put_ok(&running.agent, copy(lease, 1), 5000, 1).await;
    }
    running.stop().await;
    metad.with(|state| {
        state.closed = ClosedLeases {
            mark: LeaseId(10),
            open: vec![LeaseId(3)],
        };
        state.referenced.insert(copy(1, 0));
        state.undecided.insert(copy(2, 1));
        state.unavailable = true;
    });
    let peers = Arc::new(Peers::default());
    let agent = Agent::open(config(dir.path(), 1), environment(metad.clone(), peers.clone())).unwrap();
    let (_stop, stopped) = tokio::sync::watch::channel(false);
    tokio::spawn(agent.clone().run(stopped));
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert!(!agent.is_ready());
    assert_eq!(
        read(&agent, copy(1, 0), 0, 1).await.unwrap_err(),
        ChunkRejection::NotReady
    );
    metad.with(|state| state.unavailable = false);
    until("the agent is ready", || agent.is_ready()).await;
    let remaining: Vec<CopyId> = agent
        .list_copies(None, 10)
        .await
        .unwrap()
        .into_iter()
        .filter(|copy| !copy.pieces.is_empty())
        .map(|copy| copy.copy)
        .collect();
    assert_eq!(remaining, [copy(1, 0), copy(2, 1), copy(3, 0), copy(3, 1)]);
    // Orders from a stale leader are ignored, whether it is from an earlier term or was replaced within the
    // same term.
    for (term, leader) in [(0, 9), (1, 4)] {
        let responses_before = metad.with(|state| {
            (state.term, state.leader) = (term, leader);
            state.deletion_orders.insert(copy(1, 0));
            state.heartbeat_responses
        });
        agent.trigger_heartbeat();
        metad
            .until("the stale leader has responded to two heartbeats", |state| {
                state.heartbeat_responses >= responses_before + 2
            })
            .await;
        check_copy(&agent, copy(1, 0), 5000).await;
    }
    // The orders of the newest leader are still carried out.
    metad.with(|state| state.leader = 5);
    agent.trigger_heartbeat();
    metad
        .until("the copy is deleted", |state| {
            !state.deletion_orders.contains(&copy(1, 0))
        })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn directory_copied_at_any_time_contains_every_acknowledged_copy() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(&dir.path().join("live"), 2, &metad).await;
    let acknowledged = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let mut writers = Vec::new();
    for writer in 0..8u32 {
        let agent = running.agent.clone();
        let acknowledged = acknowledged.clone();
        writers.push(tokio::spawn(async move {
            for round in 0..60 {
                let plaintext = if round % 10 == 0 { 300_000 } else { 6000 };
                let name = copy(1, writer * 1000 + round);
                put_ok(&agent, name, plaintext, 1 + round % 3).await;
                acknowledged.lock().push((name, plaintext));
            }
        }));
    }
    let mut trees = Vec::new();
    for round in 0..4 {
        let before: Vec<_> = acknowledged.lock().clone();
        let to = dir.path().join(format!("crash-{round}"));
        // The devices are copied last, so they contain everything that was acknowledged earlier.
        let from = dir.path().join("live");
        let at = to.clone();
        tokio::task::spawn_blocking(move || copy_tree(&from, &at))
            .await
            .unwrap();
        if round % 2 == 0 {
            std::fs::remove_dir_all(to.join("agent/index")).unwrap();
        }
        trees.push((to, before));
    }
    for writer in writers {
        writer.await.unwrap();
    }
    running.stop().await;
    for (tree, before) in trees {
        // Copying can tear the index in ways that a crash cannot. The index is therefore discarded in every
        // second snapshot, and in the others if it fails to open.
        if Agent::open(config(&tree, 2), environment(metad.clone(), Arc::default())).is_err() {
            std::fs::remove_dir_all(tree.join("agent/index")).unwrap();
        }
        let running = start(&tree, 2, &metad).await;
        for (name, plaintext) in before {
            check_copy(&running.agent, name, plaintext).await;
        }
        running.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupted_bytes_are_reported_and_never_served() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let peers = Arc::new(Peers::default());
    let mut environment = support::environment(Arc::clone(&metad), Arc::clone(&peers));
    // The wall clock stands still, so each advance causes exactly one periodic scrub.
    let (clock, time) = tokio::sync::watch::channel(std::time::SystemTime::now());
    environment.wall = Arc::new(move || *time.borrow());
    let registry = environment.registry.clone();
    let mut config = support::config(dir.path(), 1);
    config.scrub_rate = Some(u64::MAX);
    config.scrub_pause_s = 0;
    let running = support::start_with(config, environment, Arc::clone(&metad), &peers).await;
    for counter in 0..10 {
        put_ok(&running.agent, copy(1, counter), 100_000, 1).await;
    }
    let listed = running.agent.list_copies(None, 100).await.unwrap();
    let victim = &listed[4].pieces[0];
    let path = segments(&dir.path().join("device-0"))[0].clone();
    let file = std::fs::File::options()
        .read(true)
        .write(true)
        .open(path)
        .unwrap();
    let at = u64::from(victim.offset) + 112 + 40_000;
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ 1], at).unwrap();
    // The first frame is intact, and the second is corrupted.
    assert!(read(&running.agent, listed[4].copy, 0, 1).await.is_ok());
    let bad = read(&running.agent, listed[4].copy, 0, 4).await;
    assert_eq!(bad, Err(ChunkRejection::CopyDamaged(listed[4].copy)));
    let name = listed[4].copy;
    metad
        .until("the damage is reported", |state| {
            state.heartbeats.iter().any(|beat| {
                beat.damaged
                    .iter()
                    .any(|damaged| damaged.copy == name && !damaged.lost)
            })
        })
        .await;
    metad
        .until("the device has a scrub schedule", |state| {
            (state.heartbeats.iter()).any(|beat| !beat.scrub_ages.devices.is_empty())
        })
        .await;
    clock.send_modify(|time| *time += std::time::Duration::from_secs(1));
    metad
        .until("the scrub is complete", |state| {
            (state.heartbeats.iter()).any(|beat| beat.scrub.finished_ago_s.is_some())
        })
        .await;
    let page = prometheus::TextEncoder::new();
    let page = page.encode_to_string(&registry.gather()).unwrap();
    for (kind, errors) in [("damaged", 2), ("read", 0), ("write", 0)] {
        let line = format!("kind=\"{kind}\"}} {errors}\n");
        assert!(
            page.contains(&line),
            "the reader and the scrubber should each count one error: {page}"
        );
    }
    for listed in listed.iter().filter(|listed| listed.copy != name) {
        check_copy(&running.agent, listed.copy, 100_000).await;
    }
    // A corrupted header in the middle of a segment loses only its own record, even when the index has to be
    // rebuilt.
    file.write_all_at(&[0xff; 4], u64::from(listed[7].pieces[0].offset))
        .unwrap();
    running.stop().await;
    std::fs::remove_dir_all(dir.path().join("agent/index")).unwrap();
    let running = start(dir.path(), 1, &metad).await;
    let after = running.agent.list_copies(None, 100).await.unwrap();
    assert!(after.iter().all(|copy| copy.copy != listed[7].copy));
    check_copy(&running.agent, listed[8].copy, 100_000).await;
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn piece_is_written_to_another_device_when_one_fails_and_the_failure_is_reported() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let devices: Vec<Arc<MemoryDevice>> = (0..3)
        .map(|id| Arc::new(MemoryDevice::new(DeviceId(id), 1 << 30, 8 << 20)))
        .collect();
    let list = devices
        .iter()
        .map(|device| device.clone() as Arc<dyn Device>)
        .collect();
    let running = start_on(dir.path(), list, &metad).await;
    devices[0].set_faults(Faults {
        tear_after: Some(5000),
        ..Faults::default()
    });
    for counter in 0..20 {
        let receipt = put_ok(&running.agent, copy(1, counter), 200_000, 3).await;
        if counter > 0 {
            assert!(receipt.pieces.iter().all(|piece| piece.device != DeviceId(0)));
        }
        check_copy(&running.agent, copy(1, counter), 200_000).await;
    }
    metad
        .until("the device is reported as read-only", |state| {
            state
                .heartbeats
                .last()
                .is_some_and(|beat| beat.devices[0].state == DeviceState::ReadOnly)
        })
        .await;
    devices[1].set_faults(Faults {
        gone: true,
        ..Faults::default()
    });
    devices[2].set_faults(Faults {
        full: true,
        ..Faults::default()
    });
    let rejection = put(&running.agent, copy(1, 50), &generate_chunk(8192, 1), 8192, 1).await;
    assert!(
        matches!(
            rejection,
            Err(ChunkRejection::Devices(_) | ChunkRejection::Full { .. })
        ),
        "{rejection:?}"
    );
    // A read from an offline device fails with a device error, not as a damaged copy.
    let lost = read(&running.agent, copy(1, 3), 0, 7).await;
    assert!(matches!(lost, Err(ChunkRejection::Devices(_))), "{lost:?}");
    metad
        .until("the device is reported as gone", |state| {
            state
                .heartbeats
                .last()
                .is_some_and(|beat| beat.devices[1].state == DeviceState::Gone)
        })
        .await;
    // The full device has space again.
    devices[2].set_faults(Faults::default());
    metad.exchange(&running.agent).await;
    put_ok(&running.agent, copy(1, 51), 8192, 1).await;
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_a_directory_takes_only_its_device_offline() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(dir.path(), 2, &metad).await;
    for counter in 0..20 {
        put_ok(&running.agent, copy(1, counter), 8192, 1).await;
    }
    std::fs::rename(dir.path().join("device-0"), dir.path().join("pulled")).unwrap();
    running.agent.trigger_heartbeat();
    metad
        .until("the device is reported as gone", |state| {
            state.heartbeats.last().is_some_and(|beat| {
                beat.devices[0].state == DeviceState::Gone && beat.devices[1].state == DeviceState::Healthy
            })
        })
        .await;
    for counter in 20..40 {
        let receipt = put_ok(&running.agent, copy(1, counter), 8192, 1).await;
        assert_eq!(receipt.pieces[0].device, DeviceId(1));
    }
    // Copies that are deleted while their device is offline stay deleted when it returns.
    let gone: Vec<CopyId> = (0..20).map(|counter| copy(1, counter)).collect();
    metad.delete_and_wait(&running.agent, &gone).await;
    running.stop().await;
    let running = start(dir.path(), 2, &metad).await;
    check_copy(&running.agent, copy(1, 30), 8192).await;
    running.stop().await;
    std::fs::rename(dir.path().join("pulled"), dir.path().join("device-0")).unwrap();
    std::fs::remove_dir_all(dir.path().join("agent/index")).unwrap();
    let running = start(dir.path(), 2, &metad).await;
    let stored_ids = running.agent.list_copies(None, 100).await.unwrap();
    let stored_ids: Vec<CopyId> = stored_ids
        .into_iter()
        .filter(|copy| !copy.pieces.is_empty())
        .map(|copy| copy.copy)
        .collect();
    assert_eq!(
        stored_ids,
        (20..40).map(|counter| copy(1, counter)).collect::<Vec<_>>()
    );
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_directories_and_second_processes_are_rejected_without_writing() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(dir.path(), 1, &metad).await;
    let open =
        |path: &Path| Agent::open(config(path, 1), environment(metad.clone(), Arc::default())).map(drop);
    assert!(matches!(open(dir.path()), Err(AgentError::Locked(_))));
    running.stop().await;
    // The directory belongs to another cluster.
    metad.with(|state| state.cluster = ClusterId(78));
    let agent = Agent::open(config(dir.path(), 1), environment(metad.clone(), Arc::default())).unwrap();
    let (_stop, stopped) = tokio::sync::watch::channel(false);
    let ended = agent.clone().run(stopped).await;
    assert!(matches!(ended, Err(AgentError::OtherCluster { .. })), "{ended:?}");
    drop(agent);
    // The directory has a newer format.
    let marker = dir.path().join("agent/ullage-vendor-agent");
    let text = std::fs::read_to_string(&marker).unwrap();
    let newer = text.replace("\"format\": 1", "\"format\": 2");
    assert_ne!(text, newer);
    std::fs::write(&marker, &newer).unwrap();
    assert!(matches!(open(dir.path()), Err(AgentError::Foreign { .. })));
    assert_eq!(std::fs::read_to_string(&marker).unwrap(), newer);
    std::fs::write(&marker, text).unwrap();
    // A vendor that has its own identity finds another vendor's device.
    let other = TempDir::new().unwrap();
    let other_metad = FakeMetad::new(2);
    start(other.path(), 1, &other_metad).await.stop().await;
    std::fs::remove_dir_all(other.path().join("device-0")).unwrap();
    copy_tree(&dir.path().join("device-0"), &other.path().join("device-0"));
    let rejection = Agent::open(config(other.path(), 1), environment(other_metad, Arc::default())).map(drop);
    assert!(
        matches!(rejection, Err(AgentError::Foreign { .. })),
        "{rejection:?}"
    );
    // The directory contains unrelated files.
    let odd = TempDir::new().unwrap();
    std::fs::create_dir_all(odd.path().join("agent")).unwrap();
    std::fs::write(odd.path().join("agent/letter"), "dear").unwrap();
    assert!(matches!(open(odd.path()), Err(AgentError::Foreign { .. })));
    assert_eq!(std::fs::read_dir(odd.path().join("agent")).unwrap().count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn random_puts_deletes_closes_and_restarts_match_a_reference_model() {
    let seed = std::env::var("SEED")
        .ok()
        .and_then(|seed| seed.parse().ok())
        .unwrap_or_else(rand::random::<u64>);
    println!("SEED={seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let mut devices: Vec<Arc<MemoryDevice>> = (0..2)
        .map(|id| Arc::new(MemoryDevice::new(DeviceId(id), 64 << 20, 1 << 20)))
        .collect();
    let list = |devices: &[Arc<MemoryDevice>]| {
        devices
            .iter()
            .map(|device| device.clone() as Arc<dyn Device>)
            .collect()
    };
    let mut running = start_on(dir.path(), list(&devices), &metad).await;
    let mut model: BTreeMap<CopyId, u64> = BTreeMap::new();
    let mut counter = 0;
    let mut lease = 1;
    for step in 0..400 {
        match random.random_range(0..20) {
            0..12 => {
                counter += 1;
                let plaintext = if random.random_range(0..4) == 0 {
                    random.random_range(1..400_000)
                } else {
                    random.random_range(1..20_000)
                };
                put_ok(
                    &running.agent,
                    copy(lease, counter),
                    plaintext,
                    random.random_range(1..5),
                )
                .await;
                model.insert(copy(lease, counter), plaintext);
            }
            12..17 => {
                let names: Vec<CopyId> = model
                    .keys()
                    .copied()
                    .filter(|_| random.random_bool(0.2))
                    .collect();
                metad.delete_and_wait(&running.agent, &names).await;
                for name in names {
                    model.remove(&name);
                }
            }
            17 => {
                let referenced: Vec<CopyId> = model
                    .keys()
                    .copied()
                    .filter(|_| random.random_bool(0.7))
                    .collect();
                metad.with(|state| state.referenced = referenced.iter().copied().collect());
                metad.with(|state| {
                    state
                        .referenced
                        .extend(model.keys().filter(|copy| copy.lease.0 < lease))
                });
                metad.close_and_wait(&running.agent, LeaseId(lease)).await;
                model.retain(|copy, _| copy.lease.0 < lease || referenced.contains(copy));
                lease += 1;
            }
            18 => tokio::time::sleep(Duration::from_millis(50)).await,
            _ => {
                running.stop().await;
                if random.random_bool(0.5) {
                    std::fs::remove_dir_all(dir.path().join("agent/index")).unwrap();
                }
                metad.with(|state| state.referenced.extend(model.keys()));
                devices = devices
                    .iter()
                    .map(|device| Arc::new(device.restarted()))
                    .collect();
                running = start_on(dir.path(), list(&devices), &metad).await;
            }
        }
        if step % 20 == 0 {
            let stored_ids: Vec<CopyId> = running
                .agent
                .list_copies(None, 10_000)
                .await
                .unwrap()
                .into_iter()
                .filter(|copy| !copy.pieces.is_empty())
                .map(|copy| copy.copy)
                .collect();
            assert_eq!(
                stored_ids,
                model.keys().copied().collect::<Vec<_>>(),
                "SEED={seed} step {step}"
            );
        }
    }
    for (name, plaintext) in &model {
        check_copy(&running.agent, *name, *plaintext).await;
    }
    let live: u64 = model
        .values()
        .map(|plaintext| ullage_model::units::disk_space(*plaintext, 4))
        .sum();
    until(
        &format!("SEED={seed}: disk usage is close to the {live} live bytes"),
        || {
            let allocated: u64 = devices.iter().map(|device| device.space().allocated).sum();
            allocated <= live * 4 / 3 + 2 * 2 * (1 << 20) + (1 << 20)
        },
    )
    .await;
    running.stop().await;
}
