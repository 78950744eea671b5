//! Tests of the backups of the metadata that a vendor stores.

use crate::support::{self, CLUSTER, FakeMetad, Peers, RunningAgent, cluster::until, copy, put_ok};
use bytes::Bytes;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use ullage_model::cluster_time::WallTime;
use ullage_model::ids::{ClusterId, ClusterIncarnation, DeviceId, Digest, Epoch, VendorId};
use ullage_protocol::agent::Heartbeat;
use ullage_protocol::vendor_backup::{
    BackupFile, BackupKind, BackupLeader, BackupListing, BackupMark, BackupName, BackupOrder, BackupOutcome,
    BackupPollReply, BackupRejection, BackupResult, FILES_PER_PAGE,
};
use ullage_vendor_agent::backup::read_device;
use ullage_vendor_agent::storage::device::backup_files::BackupFiles as _;
use ullage_vendor_agent_test_utils::{Faults, MemoryDevice};

const MIB: u64 = 1 << 20;
const LEADER: BackupLeader = BackupLeader {
    cluster: CLUSTER,
    incarnation: ClusterIncarnation {
        founded: 0,
        epoch: Epoch(0),
    },
    term: 1,
    node: 5,
};
const NAME: BackupName = BackupName {
    cluster: CLUSTER,
    founded: 0,
    kind: BackupKind::Log,
    first_index: 1,
    time: WallTime(2),
    id: 0,
};
const LIST: BackupOrder = BackupOrder::List { after: None };
const READ: BackupOrder = BackupOrder::Read {
    name: NAME,
    offset: 0,
    bytes: 1 << 20,
};
const DELETE: BackupOrder = BackupOrder::Delete { name: NAME };

fn leader() -> Arc<FakeMetad> {
    let metad = FakeMetad::new(1);
    metad.with(|state| state.backup.should_poll = true);
    metad
}

async fn call_as(metad: &FakeMetad, leader: Option<BackupLeader>, order: BackupOrder) -> BackupResult {
    metad.with(|state| state.backup_order = Some(BackupPollReply::Order { id: 1, leader, order }));
    metad
        .until("the order has an outcome", |state| state.backup_result.is_some())
        .await;
    metad.with(|state| state.backup_result.take().unwrap())
}

async fn call(metad: &FakeMetad, order: BackupOrder) -> BackupResult {
    call_as(metad, Some(LEADER), order).await
}

fn append(offset: u64, data: &[u8]) -> BackupOrder {
    BackupOrder::Append {
        name: NAME,
        offset,
        data: Bytes::copy_from_slice(data),
    }
}

fn stored(bytes: u64) -> BackupResult {
    Ok(BackupOutcome::Stored { bytes })
}

fn data(bytes: &[u8]) -> BackupResult {
    Ok(BackupOutcome::Data(Bytes::copy_from_slice(bytes)))
}

fn listing(result: BackupResult) -> BackupListing {
    match result {
        Ok(BackupOutcome::Listed(listing)) => listing,
        other => panic!("{other:?}"),
    }
}

async fn next_heartbeat(running: &RunningAgent) -> Heartbeat {
    running.metad.exchange(&running.agent).await;
    running
        .metad
        .with(|state| state.heartbeats.last().unwrap().clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn appends_are_idempotent_and_repair_a_torn_tail() {
    let dir = TempDir::new().unwrap();
    let device = dir.path().join("device-0");
    let path = |id| device.join(format!("backup/{}", BackupName { id, ..NAME }));
    let metad = leader();
    let running = support::start(dir.path(), 1, &metad).await;
    assert_eq!(call(&metad, append(0, b"abc")).await, stored(3));
    assert_eq!(call(&metad, append(3, b"de")).await, stored(5));
    assert_eq!(call(&metad, append(0, b"abc")).await, stored(5));
    assert_eq!(
        call(&metad, append(6, b"g")).await,
        Err(BackupRejection::TooShort { bytes: 5 })
    );
    running.stop().await;
    assert_eq!(read_device(&device, &DELETE), Err(BackupRejection::NotLeader));
    assert_eq!(read_device(&device, &READ), data(b"abcde"));

    std::fs::write(path(0), b"abcde\0\0").unwrap();
    let _running = support::start(dir.path(), 1, &metad).await;
    assert_eq!(call(&metad, append(5, b"fgh")).await, stored(8));
    let digest = |bytes| BackupOrder::Digest {
        name: NAME,
        offset: 1,
        bytes,
        key: Some([7; 32]),
    };
    let expected = Digest(*blake3::keyed_hash(&[7; 32], b"bcdefgh").as_bytes());
    assert_eq!(call(&metad, digest(7)).await, Ok(BackupOutcome::Digest(expected)));
    assert_eq!(
        call(&metad, digest(8)).await,
        Err(BackupRejection::TooShort { bytes: 8 })
    );
    assert_eq!(
        call(&metad, digest(u64::MAX)).await,
        Err(BackupRejection::TooLarge)
    );

    for id in 1..=FILES_PER_PAGE as u64 {
        std::fs::write(path(id), b"").unwrap();
    }
    let first = listing(call(&metad, LIST).await);
    assert_eq!((first.files.len(), first.has_more), (FILES_PER_PAGE, true));
    let after = first.files.last().map(|file| file.name);
    let second = listing(call(&metad, BackupOrder::List { after }).await);
    assert_eq!((second.files.len(), second.has_more), (1, false));
    for _ in 0..2 {
        assert_eq!(call(&metad, DELETE).await, Ok(BackupOutcome::Deleted));
    }
    assert!(!path(0).exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_current_leader_changes_files_but_a_restoring_node_reads_them() {
    let dir = TempDir::new().unwrap();
    let metad = leader();
    let running = support::start(dir.path(), 1, &metad).await;
    assert_eq!(call(&metad, append(0, b"abc")).await, stored(3));
    metad.with(|state| {
        state.term = 2;
        state.witness.suspends_deletion = true;
    });
    let current = BackupLeader { term: 2, ..LEADER };
    assert_eq!(
        call_as(&metad, Some(current), DELETE).await,
        Err(BackupRejection::DeletionSuspended)
    );
    for sender in [
        None,
        Some(LEADER),
        Some(BackupLeader {
            cluster: ClusterId(1),
            ..current
        }),
    ] {
        assert_eq!(
            call_as(&metad, sender, append(0, b"xyz")).await,
            Err(BackupRejection::NotLeader)
        );
    }
    metad.with(|state| state.backup.should_poll = false);
    metad.exchange(&running.agent).await;
    metad.with(|state| state.unavailable = true);
    assert_eq!(call_as(&metad, None, READ).await, data(b"abc"));
}

#[tokio::test(flavor = "multi_thread")]
async fn keeps_the_newest_mark_of_each_incarnation_without_polling() {
    let dir = TempDir::new().unwrap();
    let device = dir.path().join("device-0");
    let saved = || listing(read_device(&device, &LIST)).marks;
    let mark = |founded, index| BackupMark {
        cluster: CLUSTER,
        founded,
        index,
        time: WallTime(1),
        holders: vec![VendorId(2)],
        tag: vec![3],
    };
    let metad = FakeMetad::new(1);
    metad.with(|state| state.backup.mark = Some(mark(0, 7)));
    let running = support::start(dir.path(), 1, &metad).await;
    // A vendor probes until it has its first heartbeat response.
    metad.exchange(&running.agent).await;
    let polls = metad.with(|state| state.backup_polls);
    until("the first mark is saved", || saved() == [mark(0, 7)]).await;
    metad.with(|state| state.backup.mark = Some(mark(0, 8)));
    let advanced = until("the advanced mark is saved", || saved() == [mark(0, 8)]);
    tokio::time::timeout(std::time::Duration::from_secs(45), advanced)
        .await
        .expect("a vendor without backup files must save its mark as soon as one with files");
    for index in [9, 8] {
        metad.with(|state| state.backup.mark = Some(mark(0, index)));
        metad.exchange(&running.agent).await;
    }
    assert_eq!(metad.with(|state| state.backup_polls), polls);
    running.stop().await;
    assert_eq!(saved(), [mark(0, 9)]);

    metad.with(|state| {
        state.founded = 5;
        state.epoch = 1;
        state.backup.mark = Some(mark(5, 2));
    });
    let running = support::start(dir.path(), 1, &metad).await;
    until("both marks are saved", || saved() == [mark(0, 9), mark(5, 2)]).await;
    metad.with(|state| {
        state.backup.mark = Some(BackupMark {
            time: WallTime(2),
            ..mark(5, 2)
        })
    });
    assert_eq!(
        next_heartbeat(&running).await.backup.earlier_mark,
        Some(mark(0, 9))
    );
    running.stop().await;
    assert_eq!(saved()[1], mark(5, 2), "an idle store must cause no write");

    std::fs::write(device.join("backup/marks"), [1; 50]).unwrap();
    let _running = support::start(dir.path(), 1, &metad).await;
    until("the damaged file is replaced", || saved().len() == 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn file_of_an_offline_device_is_written_again_and_deleted_from_both() {
    let dir = TempDir::new().unwrap();
    let [large, small] =
        [(0, 64), (1, 32)].map(|(id, size)| Arc::new(MemoryDevice::new(DeviceId(id), size * MIB, MIB)));
    let metad = leader();
    let running = support::start_on(dir.path(), vec![large.clone(), small.clone()], &metad).await;
    assert_eq!(call(&metad, append(0, b"abc")).await, stored(3));
    let before = next_heartbeat(&running).await.backup;
    assert_eq!((before.files, before.stored_bytes), (1, 3));
    large.set_faults(Faults {
        gone: true,
        ..Faults::default()
    });
    let is_reported =
        |heartbeat: &Heartbeat| heartbeat.backup.files == 0 && heartbeat.backup.revision != before.revision;
    metad
        .until("the loss is reported", |state| {
            state.heartbeats.last().is_some_and(is_reported)
        })
        .await;
    assert_eq!(listing(call(&metad, LIST).await).unreadable_devices, 1);
    assert_eq!(
        call(&metad, append(3, b"d")).await,
        Err(BackupRejection::TooShort { bytes: 0 })
    );
    assert_eq!(call(&metad, append(0, b"abcd")).await, stored(4));

    large.set_faults(Faults::default());
    metad.exchange(&running.agent).await;
    assert_eq!(
        listing(call(&metad, LIST).await).files,
        [BackupFile { name: NAME, bytes: 4 }]
    );
    assert_eq!(call(&metad, READ).await, data(b"abcd"));
    assert_eq!(call(&metad, DELETE).await, Ok(BackupOutcome::Deleted));
    assert!(large.list().unwrap().is_empty() && small.list().unwrap().is_empty());

    for device in [large, small] {
        device.set_faults(Faults {
            gone: true,
            ..Faults::default()
        });
    }
    let result = call(&metad, append(0, b"a")).await;
    assert!(matches!(result, Err(BackupRejection::Device(_))), "{result:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn reserved_space_remains_when_chunks_fill_the_device() {
    let dir = TempDir::new().unwrap();
    let metad = leader();
    let device = Arc::new(MemoryDevice::new(DeviceId(0), 4 * MIB, MIB));
    let running = support::start_on(dir.path(), vec![device], &metad).await;
    let capacity = next_heartbeat(&running).await.devices[0].capacity;
    metad.with(|state| state.backup.reserved_bytes = MIB);
    let reduced = next_heartbeat(&running).await.devices[0].capacity;
    assert_eq!(capacity - reduced, MIB - 4 * MIB / 128);
    let mut counter = 0;
    while next_heartbeat(&running).await.devices[0].free > 220_000 {
        counter += 1;
        put_ok(&running.agent, copy(1, counter), 100_000, 1).await;
    }
    assert_eq!(call(&metad, append(0, &vec![1; MIB as usize])).await, stored(MIB));
    assert_eq!(next_heartbeat(&running).await.devices[0].capacity, reduced);
    put_ok(&running.agent, copy(1, 0), 100_000, 1).await;
    assert_eq!(
        call(&metad, append(MIB, &vec![1; 200_000])).await,
        Err(BackupRejection::NoSpace)
    );
}

async fn start_at(percent: u64, dir: &Path, metad: &Arc<FakeMetad>) -> RunningAgent {
    let mut config = crate::traffic::config_at(percent, dir);
    config.upload_rate = 100_000;
    config.download_rate = 100_000;
    let peers = Arc::new(Peers::default());
    support::start_with(
        config,
        support::environment(metad.clone(), peers.clone()),
        metad.clone(),
        &peers,
    )
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn transfers_respect_the_rates_and_the_monthly_limit() {
    let dir = TempDir::new().unwrap();
    let metad = leader();
    support::start(dir.path(), 1, &metad).await.stop().await;
    let running = start_at(0, dir.path(), &metad).await;
    call(&metad, LIST).await.unwrap();
    for order in [append(0, &vec![1; 100_000]), READ] {
        let started = Instant::now();
        call(&metad, order).await.unwrap();
        assert!(started.elapsed() >= Duration::from_millis(900));
    }
    running.stop().await;
    let running = start_at(96, dir.path(), &metad).await;
    assert!(next_heartbeat(&running).await.backup.is_traffic_limited);
    for order in [append(0, b"a"), READ] {
        assert_eq!(call(&metad, order).await, Err(BackupRejection::TrafficLimit));
    }
    assert!(
        call_as(&metad, None, READ).await.is_ok(),
        "a restore may use the reserve"
    );
    running.stop().await;
    let _running = start_at(100, dir.path(), &metad).await;
    assert_eq!(
        call_as(&metad, None, READ).await,
        Err(BackupRejection::TrafficLimit)
    );
}
