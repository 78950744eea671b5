//! Tests for devices that have no space for even one more record, and for devices that are gone.

use crate::support::*;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use ullage_model::fat::query::ClosedLeases;
use ullage_model::fat::rows::DeviceState;
use ullage_model::ids::{CopyId, DeviceId, LeaseId};
use ullage_protocol::agent::CommandOutcome;
use ullage_protocol::chunk::ChunkRejection;
use ullage_vendor_agent::storage::device::Device;
use ullage_vendor_agent_test_utils::{Faults, MemoryDevice};

fn out_of_space() -> Faults {
    Faults {
        completely_full: true,
        ..Faults::default()
    }
}

fn devices(count: u32) -> Vec<Arc<MemoryDevice>> {
    (0..count)
        .map(|id| Arc::new(MemoryDevice::new(DeviceId(id), 1 << 30, 8 << 20)))
        .collect()
}

fn list(devices: &[Arc<MemoryDevice>]) -> Vec<Arc<dyn Device>> {
    let each = devices.iter();
    each.map(|device| device.clone() as Arc<dyn Device>).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_starts_on_full_devices_and_finishes_lease_closes_when_space_is_freed() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let before = devices(1);
    let running = start_on(dir.path(), list(&before), &metad).await;
    put_ok(&running.agent, copy(1, 0), 5000, 1).await;
    put_ok(&running.agent, copy(1, 1), 5000, 1).await;
    put_ok(&running.agent, copy(20, 0), 5000, 1).await;
    running.stop().await;
    metad.with(|state| {
        state.closed = ClosedLeases {
            mark: LeaseId(10),
            open: vec![],
        };
        state.referenced.insert(copy(1, 0));
        state.close.insert(LeaseId(1));
    });
    let full: Vec<Arc<MemoryDevice>> = before.iter().map(|device| Arc::new(device.restarted())).collect();
    full[0].set_faults(out_of_space());
    // The agent becomes ready although its device is full.
    let running = start_on(dir.path(), list(&full), &metad).await;
    check_copy(&running.agent, copy(1, 0), 5000).await;
    check_copy(&running.agent, copy(20, 0), 5000).await;
    // A closed lease is enforced even if the close could not be persisted, but the close is not confirmed
    // yet.
    let late = put(&running.agent, copy(1, 5), &generate_chunk(100, 1), 100, 1).await;
    assert_eq!(late, Err(ChunkRejection::LeaseClosed(LeaseId(1))));
    let rejection = put(&running.agent, copy(20, 5), &generate_chunk(100, 1), 100, 1).await;
    assert!(
        matches!(rejection, Err(ChunkRejection::Full { .. })),
        "{rejection:?}"
    );
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(metad.with(|state| state.outcomes.is_empty()));
    // Once there is space, the close is persisted and the copy that the FAT does not reference is deleted.
    full[0].set_faults(Faults::default());
    metad
        .until("the lease is closed", |state| {
            state
                .outcomes
                .contains(&CommandOutcome::LeaseClosed { lease: LeaseId(1) })
        })
        .await;
    assert_eq!(running.stored_copies().await, [copy(1, 0), copy(20, 0)]);
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_on_a_full_device_are_deleted_with_tombstones_on_another() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let before = devices(2);
    let running = start_on(dir.path(), list(&before), &metad).await;
    let names: Vec<CopyId> = (0..10).map(|counter| copy(1, counter)).collect();
    for name in &names {
        put_ok(&running.agent, *name, 200_000, 2).await;
    }
    before[0].set_faults(out_of_space());
    metad.delete_and_wait(&running.agent, &names[..5]).await;
    assert_eq!(running.stored_copies().await, names[5..]);
    running.stop().await;
    std::fs::remove_dir_all(dir.path().join("agent/index")).unwrap();
    let after: Vec<Arc<MemoryDevice>> = before.iter().map(|device| Arc::new(device.restarted())).collect();
    let running = start_on(dir.path(), list(&after), &metad).await;
    assert_eq!(running.stored_copies().await, names[5..]);
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_on_a_missing_device_are_reported_as_lost() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let devices = devices(2);
    let running = start_on(dir.path(), list(&devices), &metad).await;
    // More lost copies than fit into one heartbeat.
    let mut lost = std::collections::BTreeSet::new();
    for counter in 0..1400 {
        let receipt = put_ok(&running.agent, copy(1, counter), 100, 1).await;
        if receipt.pieces[0].device == DeviceId(0) {
            lost.insert(copy(1, counter));
        }
    }
    assert!(lost.len() > 512, "{}", lost.len());
    devices[0].set_faults(Faults {
        gone: true,
        ..Faults::default()
    });
    running.agent.trigger_heartbeat();
    let mut reported = std::collections::BTreeSet::new();
    for _ in 0..2000 {
        metad.with(|state| {
            for beat in &state.heartbeats {
                assert!(beat.damaged.len() <= 512);
                let gone = beat.devices[0].state == DeviceState::Gone;
                assert!(gone || beat.damaged.is_empty());
                assert!(beat.damaged.iter().all(|damaged| damaged.lost));
                reported.extend(beat.damaged.iter().map(|damaged| damaged.copy));
            }
        });
        if reported.len() >= lost.len() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(reported, lost);
    running.stop().await;
}
