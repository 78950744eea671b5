//! Tests for devices that go offline and return while the agent runs: removed directories, reloaded settings,
//! and copies that are lost and found again.

use crate::support::cluster::until;
use crate::support::{
    self, CAPACITY, FakeMetad, Peers, check_copy, config, copy, environment, put_ok, read, start_on,
    start_with,
};
use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;
use ullage_model::fat::rows::DeviceState;
use ullage_model::ids::{CopyId, DeviceId, LeaseId};
use ullage_protocol::agent::CommandOutcome;
use ullage_protocol::chunk::ChunkRejection;
use ullage_vendor_agent::storage::device::Device;
use ullage_vendor_agent::{AgentError, DeviceConfig};
use ullage_vendor_agent_test_utils::{Faults, MemoryDevice};

async fn start(
    dir: &Path,
    metad: &Arc<FakeMetad>,
    devices: usize,
    lost_after_s: u64,
) -> support::RunningAgent {
    let peers = Arc::new(Peers::default());
    let mut config = config(dir, devices);
    config.lost_after_s = lost_after_s;
    let environment = environment(Arc::clone(metad), Arc::clone(&peers));
    start_with(config, environment, Arc::clone(metad), &peers).await
}

/// Stores one copy for each of `counters`, as two pieces on two devices.
async fn fill(running: &support::RunningAgent, counters: std::ops::Range<u32>) -> BTreeSet<CopyId> {
    let mut copies = BTreeSet::new();
    for counter in counters {
        let receipt = put_ok(&running.agent, copy(1, counter), 200_000, 2).await;
        assert_eq!(receipt.pieces.len(), 2);
        copies.insert(copy(1, counter));
    }
    copies
}

async fn wait_for_device_state(
    metad: &FakeMetad,
    running: &support::RunningAgent,
    device: u32,
    expected: DeviceState,
) {
    metad.exchange(&running.agent).await;
    metad
        .until(&format!("device {device} is {expected:?}"), |state| {
            let last = state.heartbeats.last();
            last.is_some_and(|beat| {
                let mut devices = beat.devices.iter();
                devices.any(|report| report.device == DeviceId(device) && report.state == expected)
            })
        })
        .await;
}

/// Returns the copies that heartbeats have reported so far as damaged, and as found.
fn reported_damaged_and_found(metad: &FakeMetad) -> (BTreeSet<CopyId>, BTreeSet<CopyId>) {
    metad.with(|state| (state.damaged.clone(), state.found.clone()))
}

#[tokio::test(flavor = "multi_thread")]
async fn briefly_missing_device_loses_nothing_and_is_used_again() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(dir.path(), &metad, 2, 3600).await;
    let copies = fill(&running, 0..5).await;
    let (device_path, moved_path) = (dir.path().join("device-0"), dir.path().join("away"));
    for _ in 0..2 {
        std::fs::rename(&device_path, &moved_path).unwrap();
        wait_for_device_state(&metad, &running, 0, DeviceState::Gone).await;
        // The other device keeps working.
        let only = put_ok(&running.agent, copy(2, rand::random()), 200_000, 2).await;
        assert!(only.pieces.iter().all(|piece| piece.device == DeviceId(1)));
        std::fs::rename(&moved_path, &device_path).unwrap();
        wait_for_device_state(&metad, &running, 0, DeviceState::Healthy).await;
        for copy in &copies {
            check_copy(&running.agent, *copy, 200_000).await;
        }
    }
    let both = put_ok(&running.agent, copy(3, 1), 200_000, 2).await;
    let devices: BTreeSet<DeviceId> = both.pieces.iter().map(|piece| piece.device).collect();
    assert_eq!(devices.len(), 2, "both devices should accept pieces again");
    assert_eq!(
        reported_damaged_and_found(&metad),
        Default::default(),
        "no copy should have been reported as lost"
    );
    running.stop().await;
    // Data written after the device returned is durable, and the index can be rebuilt from it.
    std::fs::remove_dir_all(dir.path().join("agent/index")).unwrap();
    let running = start(dir.path(), &metad, 2, 3600).await;
    for copy in copies.into_iter().chain([copy(3, 1)]) {
        check_copy(&running.agent, copy, 200_000).await;
    }
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deletion_receipt_for_an_offline_device_is_signed_only_after_it_returns() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(dir.path(), &metad, 2, 3600).await;
    // Each copy has one piece on each device.
    let copies = fill(&running, 0..4).await;
    let receipt_copies = BTreeSet::from([copy(1, 0), copy(1, 1)]);
    let (device_path, moved_path) = (dir.path().join("device-0"), dir.path().join("away"));
    std::fs::rename(&device_path, &moved_path).unwrap();
    wait_for_device_state(&metad, &running, 0, DeviceState::Gone).await;
    metad.with(|state| {
        state.receipts.clone_from(&receipt_copies);
        state.deletion_orders.clone_from(&copies);
    });
    running.agent.trigger_heartbeat();
    metad
        .until("the copies that need no receipt are deleted", |state| {
            state.deletion_orders == state.receipts
        })
        .await;
    // The orders stay unconfirmed although they are repeated, even after a restart.
    let responses_before = metad.with(|state| state.heartbeat_responses);
    metad
        .until("more heartbeats have arrived", |state| {
            state.heartbeat_responses > responses_before + 3
        })
        .await;
    running.stop().await;
    let running = start(dir.path(), &metad, 2, 3600).await;
    wait_for_device_state(&metad, &running, 0, DeviceState::Gone).await;
    let responses_before = metad.with(|state| state.heartbeat_responses);
    metad
        .until("more heartbeats have arrived", |state| {
            state.heartbeat_responses > responses_before + 3
        })
        .await;
    assert_eq!(metad.with(|state| state.deletion_orders.clone()), receipt_copies);
    for copy in &copies {
        let rejection = read(&running.agent, *copy, 0, 1).await;
        assert!(
            matches!(rejection, Err(ChunkRejection::NotFound(_))),
            "{rejection:?}"
        );
    }
    std::fs::rename(&moved_path, &device_path).unwrap();
    metad
        .until("the remaining copies are deleted", |state| {
            state.deletion_orders.is_empty()
        })
        .await;
    // A signed list that contains one of these copies must not contain a copy whose bytes were still on the
    // device.
    metad.with(|state| {
        for outcome in &state.outcomes {
            if let CommandOutcome::Deleted { copies, .. } = outcome
                && copies.iter().any(|copy| receipt_copies.contains(copy))
            {
                assert!(
                    copies.iter().all(|copy| receipt_copies.contains(copy)),
                    "{copies:?}"
                );
            }
        }
    });
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn device_missing_at_startup_is_used_when_it_appears() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(dir.path(), &metad, 2, 3600).await;
    let copies = fill(&running, 0..5).await;
    running.stop().await;
    let (device_path, moved_path) = (dir.path().join("device-0"), dir.path().join("away"));
    std::fs::rename(&device_path, &moved_path).unwrap();
    let running = start(dir.path(), &metad, 2, 3600).await;
    wait_for_device_state(&metad, &running, 0, DeviceState::Gone).await;
    let rejection = read(&running.agent, copy(1, 0), 0, 1).await;
    let other = read(&running.agent, copy(1, 0), 6, 1).await;
    let refusals: Vec<_> = [rejection, other].into_iter().filter_map(Result::err).collect();
    assert!(
        matches!(refusals.as_slice(), [ChunkRejection::Devices(_)]),
        "reading the offline piece must return a device error, not damage: {refusals:?}"
    );
    // An empty mount point is not mistaken for the device.
    std::fs::create_dir(&device_path).unwrap();
    wait_for_device_state(&metad, &running, 0, DeviceState::Gone).await;
    std::fs::remove_dir(&device_path).unwrap();
    std::fs::rename(&moved_path, &device_path).unwrap();
    wait_for_device_state(&metad, &running, 0, DeviceState::Healthy).await;
    for copy in copies {
        check_copy(&running.agent, copy, 200_000).await;
    }
    assert_eq!(reported_damaged_and_found(&metad), Default::default());
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_on_an_offline_device_are_reported_lost_then_found_after_a_restart() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(dir.path(), &metad, 2, 0).await;
    let copies = fill(&running, 0..5).await;
    let listed = running.agent.list_copies(None, 1).await.unwrap().remove(0);
    let mut pieces = listed.pieces.into_iter();
    let piece = pieces.find(|piece| piece.device == DeviceId(0)).unwrap();
    let (device_path, moved_path) = (dir.path().join("device-0"), dir.path().join("away"));
    std::fs::rename(&device_path, &moved_path).unwrap();
    metad
        .until("all copies are reported as lost", |state| {
            state.damaged == copies && state.found.is_empty()
        })
        .await;
    running.stop().await;
    std::fs::rename(&moved_path, &device_path).unwrap();
    // One copy was corrupted while the device was offline.
    let segment = format!("segments/{:016x}.seg", piece.segment);
    let file = File::options()
        .read(true)
        .write(true)
        .open(device_path.join(segment))
        .unwrap();
    let (mut byte, at) = ([0], u64::from(piece.offset) + 10_000);
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ 1], at).unwrap();
    let running = start(dir.path(), &metad, 2, 0).await;
    metad
        .until("all copies but one are reported as found", |state| {
            state.found.len() == copies.len() - 1
        })
        .await;
    let lost_file = dir.path().join("agent/lost");
    until("the list of lost copies is empty", || {
        std::fs::read_to_string(&lost_file).unwrap().trim() == "[]"
    })
    .await;
    let (_, found) = reported_damaged_and_found(&metad);
    assert_eq!(found.len(), copies.len() - 1);
    assert!(found.is_subset(&copies) && !found.contains(&listed.copy));
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reloading_settings_adds_and_removes_devices() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(dir.path(), &metad, 2, 3600).await;
    let copies = fill(&running, 0..5).await;
    let device = |name: &str, class: &str| DeviceConfig {
        path: dir.path().join(name),
        capacity: CAPACITY,
        keep_free: ullage_vendor_agent::KeepFree::Bytes(0),
        class: class.to_owned(),
        ..DeviceConfig::default()
    };
    let (first, second, third) = (
        device("device-0", "ssd"),
        device("device-1", "ssd"),
        device("new", "ssd"),
    );
    let settings = vec![first.clone(), third.clone()];
    running.agent.set_devices(settings).await.unwrap();
    wait_for_device_state(&metad, &running, 2, DeviceState::Healthy).await;
    // A device that was removed from the settings is not reported as missing.
    let reported_devices = metad.with(|state| {
        let last = state.heartbeats.last().unwrap();
        last.devices
            .iter()
            .map(|report| report.device.0)
            .collect::<Vec<u32>>()
    });
    assert_eq!(reported_devices, [0, 2]);
    let placed = put_ok(&running.agent, copy(2, 1), 200_000, 2).await;
    let devices: BTreeSet<u32> = placed.pieces.iter().map(|piece| piece.device.0).collect();
    assert_eq!(devices, BTreeSet::from([0, 2]));
    // The invalid device is reported, and the valid ones are still applied.
    std::fs::create_dir(dir.path().join("full-of-files")).unwrap();
    std::fs::write(dir.path().join("full-of-files/precious"), "x").unwrap();
    let wrong = device("full-of-files", "ssd");
    let settings = vec![wrong, first.clone(), second.clone(), third.clone()];
    let error = running.agent.set_devices(settings).await.unwrap_err();
    assert!(matches!(error, AgentError::Foreign { .. }), "{error}");
    wait_for_device_state(&metad, &running, 1, DeviceState::Healthy).await;
    for copy in copies {
        check_copy(&running.agent, copy, 200_000).await;
    }
    check_copy(&running.agent, copy(2, 1), 200_000).await;
    let twice = running
        .agent
        .set_devices(vec![first.clone(), first.clone()])
        .await;
    assert!(matches!(twice, Err(AgentError::Config { .. })));
    // A device whose class has changed no longer receives chunks for its old class.
    let archive = DeviceConfig {
        class: "archive".to_owned(),
        ..second
    };
    running
        .agent
        .set_devices(vec![first, archive, third])
        .await
        .unwrap();
    running.agent.trigger_heartbeat();
    metad
        .until("the new device class is reported", |state| {
            let last = state.heartbeats.last();
            last.is_some_and(|beat| beat.devices.iter().any(|report| report.class == "archive"))
        })
        .await;
    let placed = put_ok(&running.agent, copy(2, 2), 200_000, 2).await;
    assert!(placed.pieces.iter().all(|piece| piece.device != DeviceId(1)));
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_with_unwritable_devices_serves_reads_but_confirms_no_lease_close() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let device = Arc::new(MemoryDevice::new(DeviceId(0), 1 << 30, 8 << 20));
    let running = start_on(dir.path(), vec![Arc::clone(&device) as Arc<dyn Device>], &metad).await;
    put_ok(&running.agent, copy(1, 1), 100_000, 1).await;
    running.stop().await;
    let unwritable = Arc::new(device.restarted());
    unwritable.set_faults(Faults {
        fail_write: true,
        ..Faults::default()
    });
    metad.with(|state| {
        state.closed.mark = LeaseId(2);
        state.referenced.insert(copy(1, 1));
    });
    metad.order_close(LeaseId(1));
    let running = start_on(
        dir.path(),
        vec![Arc::clone(&unwritable) as Arc<dyn Device>],
        &metad,
    )
    .await;
    check_copy(&running.agent, copy(1, 1), 100_000).await;
    wait_for_device_state(&metad, &running, 0, DeviceState::ReadOnly).await;
    assert!(
        metad.with(|state| state.close.contains(&LeaseId(1))),
        "the lease close must not be confirmed"
    );
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn verification_continues_after_a_restart_unless_the_device_was_lost_again() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(dir.path(), &metad, 1, 0).await;
    // The first checkpoint precedes the last copy.
    let last = copy(1, 256);
    for counter in 0..=256 {
        put_ok(&running.agent, copy(1, counter), 10, 1).await;
    }
    let device = dir.path().join("device-0");
    let unplugged = dir.path().join("unplugged");
    let has_checkpoint =
        || std::fs::read_to_string(dir.path().join("agent/verified")).is_ok_and(|text| text != "{}");
    metad.with(|state| state.fails_on_found = Some(last));
    running.stop().await;
    for _ in 0..2 {
        std::fs::rename(&device, &unplugged).unwrap();
        let running = start(dir.path(), &metad, 1, 0).await;
        metad
            .until("all copies are lost", |state| state.damaged.len() == 257)
            .await;
        assert!(!has_checkpoint());
        std::fs::rename(&unplugged, &device).unwrap();
        until("a checkpoint is saved", has_checkpoint).await;
        running.stop().await;
        metad.with(|state| state.damaged.clear());
        assert_eq!(metad.with(|state| std::mem::take(&mut state.found)).len(), 256);
    }
    metad.with(|state| state.fails_on_found = None);
    let running = start(dir.path(), &metad, 1, 0).await;
    until("the verification has ended", || !has_checkpoint()).await;
    assert_eq!(reported_damaged_and_found(&metad).1, [last].into());
    running.stop().await;
}
