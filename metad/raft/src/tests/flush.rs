//! The log under slow and failing syncs: the order and durability of completions, and that a failure is
//! permanent.

use super::{append, at, command, commands, copy_tree, open};
use crate::types::{TypeConfig, Vote};
use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use ullage_metad_store::{Step, Steps};
use ullage_model::store::{Column, Read};

fn vote(term: u64) -> Vote {
    Vote::new(term, 1)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn appends_complete_in_order_after_their_sync() {
    let data_dir = tempfile::tempdir().unwrap();
    let syncs = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&syncs);
    let steps = Steps::hooked(move |step| {
        if step == Step::LogSync {
            std::thread::sleep(Duration::from_millis(10));
            counted.fetch_add(1, Ordering::SeqCst);
        }
        Ok(())
    });
    let mut log = open(data_dir.path(), &steps).unwrap().log;
    let order = Arc::new(Mutex::new(Vec::new()));
    let mut waiting = Vec::new();
    for index in 0..50 {
        let (sender, receiver) = TypeConfig::oneshot();
        let syncs_before = syncs.load(Ordering::SeqCst);
        log.append([command(index, "x")], IOFlushed::signal(sender))
            .await
            .unwrap();
        let readable = log.try_get_log_entries(index..=index).await.unwrap();
        assert_eq!(readable.len(), 1, "an entry must be readable when append returns");
        let (order, syncs) = (Arc::clone(&order), Arc::clone(&syncs));
        waiting.push(async move {
            receiver.await.unwrap().unwrap();
            order.lock().push(index);
            assert!(
                syncs.load(Ordering::SeqCst) > syncs_before,
                "the append completed without a later sync"
            );
        });
        if index % 7 == 0 {
            tokio::time::sleep(Duration::from_millis(3)).await;
        }
    }
    // The futures are polled in order and complete in order, so the observed order is the completion order.
    for one in waiting {
        one.await;
    }
    assert_eq!(*order.lock(), (0..50).collect::<Vec<_>>());
    assert!(syncs.load(Ordering::SeqCst) < 50, "appends should share syncs");
}

#[tokio::test]
async fn later_appends_never_complete_before_earlier_ones() {
    let data_dir = tempfile::tempdir().unwrap();
    let gate = Arc::new(AtomicBool::new(false));
    let gate_open = Arc::clone(&gate);
    let steps = Steps::hooked(move |step| {
        while step == Step::LogSync && !gate_open.load(Ordering::SeqCst) {
            std::thread::yield_now();
        }
        Ok(())
    });
    let mut log = open(data_dir.path(), &steps).unwrap().log;
    let mut receivers = Vec::new();
    for index in 0..10 {
        let (sender, receiver) = TypeConfig::oneshot();
        log.append([command(index, "x")], IOFlushed::signal(sender))
            .await
            .unwrap();
        receivers.push(receiver);
    }
    for receiver in &mut receivers {
        let early = tokio::time::timeout(Duration::from_millis(1), receiver).await;
        assert!(early.is_err(), "no append may complete while the sync is blocked");
    }
    gate.store(true, Ordering::SeqCst);
    for receiver in receivers {
        receiver.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn failed_sync_is_permanent() {
    let data_dir = tempfile::tempdir().unwrap();
    let broken = Arc::new(AtomicBool::new(false));
    let breaks = Arc::clone(&broken);
    let steps = Steps::hooked(move |step| match step {
        // Fail only once: a disk that recovers must not be trusted either.
        Step::LogSync if breaks.swap(false, Ordering::SeqCst) => Err(io::Error::other("no disk")),
        _ => Ok(()),
    });
    let mut log = open(data_dir.path(), &steps).unwrap().log;
    append(&mut log, commands(0..3)).await.unwrap();
    broken.store(true, Ordering::SeqCst);
    append(&mut log, commands(3..4)).await.unwrap_err();
    assert!(!broken.load(Ordering::SeqCst));
    for attempt in 0..3 {
        let error = append(&mut log, commands(4..5)).await.unwrap_err();
        assert!(
            error.to_string().contains("no disk"),
            "attempt {attempt}: {error}"
        );
    }
    log.save_vote(&vote(9)).await.unwrap_err();
    log.purge(at(1)).await.unwrap_err();
    log.truncate_after(Some(at(1))).await.unwrap_err();
    log.save_committed(Some(at(1))).await.unwrap_err();
}

#[tokio::test]
async fn panic_of_sync_thread_reaches_supervisor() {
    let data_dir = tempfile::tempdir().unwrap();
    let steps = Steps::hooked(|step| {
        assert_ne!(step, Step::LogSync, "injected panic");
        Ok(())
    });
    let mut stores = open(data_dir.path(), &steps).unwrap();
    append(&mut stores.log, commands(0..1)).await.unwrap_err();
    // Dropping the log joins the thread.
    drop(stores.log);
    let failure = stores.tasks.failure().unwrap().to_string();
    assert!(failure.contains("\"raft-log-sync\" panicked"), "{failure}");
}

#[tokio::test]
async fn failed_vote_write_stops_the_log() {
    let data_dir = tempfile::tempdir().unwrap();
    let steps = Steps::hooked(|step| match step {
        Step::VoteWrite => Err(io::Error::other("no disk")),
        _ => Ok(()),
    });
    let mut log = open(data_dir.path(), &steps).unwrap().log;
    append(&mut log, commands(0..3)).await.unwrap();
    log.save_vote(&vote(2)).await.unwrap_err();
    append(&mut log, commands(3..4)).await.unwrap_err();
    assert_eq!(
        log.read_vote().await.unwrap(),
        None,
        "a vote that may not be durable must not be visible"
    );
}

#[tokio::test]
async fn reads_are_bounded_in_bytes_and_complete() {
    let data_dir = tempfile::tempdir().unwrap();
    let mut log = open(data_dir.path(), &Steps::default()).unwrap().log;
    let long = "y".repeat(1 << 20);
    // Write more than the cache holds, so that reads hit both the cache and the disk.
    for index in 0..24 {
        append(&mut log, vec![command(index, &long)]).await.unwrap();
    }
    let first = log.limited_get_log_entries(0, 24).await.unwrap();
    assert!((1..24).contains(&first.len()), "{} entries", first.len());
    assert_eq!(log.try_get_log_entries(0..24).await.unwrap().len(), 24);
    let streamed = log.entries_stream(0..24).await;
    let indexes: Vec<u64> = futures::StreamExt::collect::<Vec<_>>(streamed)
        .await
        .into_iter()
        .map(|entry| entry.unwrap().log_id.index)
        .collect();
    assert_eq!(indexes, (0..24).collect::<Vec<_>>());
}

#[tokio::test]
async fn apply_batch_omits_large_commands_and_state_machine_loads_them() {
    let data_dir = tempfile::tempdir().unwrap();
    let mut stores = open(data_dir.path(), &Steps::default()).unwrap();
    let long = "y".repeat(1 << 20);
    append(
        &mut stores.log,
        vec![command(0, "yes"), command(1, &long), command(2, "")],
    )
    .await
    .unwrap();
    let streamed = stores.log.entries_stream(0..3).await;
    let batch: Vec<_> = futures::TryStreamExt::try_collect(streamed).await.unwrap();
    assert_eq!(batch, [command(0, "yes"), command(1, ""), command(2, "")]);

    let mut machine = stores.machine.with_log(stores.log);
    super::apply(&mut machine, batch).await.unwrap();
    let row = stores.states.current().get(Column::Live, b"y").unwrap().unwrap();
    assert_eq!(row.len(), "yes".len() + long.len());
    super::apply(&mut machine, vec![command(3, "")])
        .await
        .expect_err("the log lacks this entry");
}

#[tokio::test]
async fn commit_marker_never_exceeds_last_log_entry() {
    let data_dir = tempfile::tempdir().unwrap();
    {
        let mut log = open(data_dir.path(), &Steps::default()).unwrap().log;
        append(&mut log, commands(0..5)).await.unwrap();
        log.save_committed(Some(at(4))).await.unwrap();
        log.truncate_after(Some(at(2))).await.unwrap();
        assert_eq!(log.read_committed().await.unwrap(), Some(at(2)));
    }
    let copy = tempfile::tempdir().unwrap();
    copy_tree(data_dir.path(), copy.path());
    let mut log = open(copy.path(), &Steps::default()).unwrap().log;
    assert_eq!(log.read_committed().await.unwrap(), Some(at(2)));
}

#[tokio::test]
async fn bytes_are_counted_across_purges_truncations_and_restarts() {
    let data_dir = tempfile::tempdir().unwrap();
    let check = |log: &super::LogStore, when: &str| {
        let after = |index| log.bytes_after(index).unwrap();
        assert_eq!(after(Some(29)), 0, "{when}");
        assert_eq!(after(None), after(Some(9)), "{when}");
        let target = log.purge_target(after(Some(19)), 29).unwrap();
        assert_eq!(target, Some(19), "{when}");
        assert_eq!(log.purge_target(after(Some(19)), 12).unwrap(), Some(12), "{when}");
        assert_eq!(log.purge_target(u64::MAX, 29).unwrap(), None, "{when}");
    };
    {
        let mut log = open(data_dir.path(), &Steps::default()).unwrap().log;
        append(&mut log, commands(0..40)).await.unwrap();
        log.truncate_after(Some(at(24))).await.unwrap();
        append(&mut log, commands(25..30)).await.unwrap();
        log.purge(at(9)).await.unwrap();
        check(&log, "before the restart");
    }
    check(
        &open(data_dir.path(), &Steps::default()).unwrap().log,
        "after the restart",
    );
}
