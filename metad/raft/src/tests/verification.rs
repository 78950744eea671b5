//! The verification of RocksDB's checksums, in a received snapshot and by the scrub.

use super::admission::empty_member;
use super::{apply, commands, open};
use crate::scrub;
use crate::snapshot_receiver::{SnapshotResponder, receive};
use crate::types::{Vote, decode};
use crate::wire::{FileOffer, PeerError, PeerHeader, SnapshotOffer, SnapshotReceiverMessage};
use bytes::Bytes;
use futures::StreamExt as _;
use openraft::storage::{RaftSnapshotBuilder, RaftStateMachine};
use std::fs;
use std::sync::Weak;
use ullage_metad_store::Steps;

/// A sender of an earlier release does not verify its snapshot, so its file hashes match the damaged bytes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn receiver_rejects_snapshot_that_was_damaged_before_it_was_hashed() {
    let sender_dir = tempfile::tempdir().unwrap();
    let mut sender = open(sender_dir.path(), &Steps::default()).unwrap();
    apply(&mut sender.machine, commands(0..30)).await.unwrap();
    let mut builder = sender.machine.get_snapshot_builder().await;
    let built = builder.build_snapshot().await.unwrap();
    let mut files = Vec::new();
    let mut pieces = Vec::new();
    let mut damaged = Vec::new();
    for (name, bytes) in built.snapshot.files().unwrap() {
        let mut content = fs::read(built.snapshot.path().join(&name)).unwrap();
        if let Some(row) = content.windows(6).position(|window| window == b"k0;k1;") {
            content[row] ^= 1;
            damaged.push(name.clone());
        }
        let blake3 = blake3::hash(&content).into();
        files.push(FileOffer { name, bytes, blake3 });
        pieces.push(Ok(Bytes::from(content)));
    }
    assert!(!damaged.is_empty());

    let receiver_dir = tempfile::tempdir().unwrap();
    let receiver = empty_member(receiver_dir.path()).await;
    let offer = SnapshotOffer {
        head: PeerHeader {
            cluster: 5,
            group: 0,
            from: 1,
            to: receiver.core().me.node,
        },
        vote: Vote::new_committed(1, 1),
        meta: built.meta,
        files,
    };
    let (responder, mut responses) = tokio::sync::mpsc::channel(1024);
    let pieces = futures::stream::iter(pieces).boxed();
    receive(receiver.core(), offer, pieces, SnapshotResponder(responder)).await;
    let last = std::iter::from_fn(|| responses.try_recv().ok()).last().unwrap();
    let response = decode(&last[4..]).unwrap();
    let SnapshotReceiverMessage::Failed(PeerError::Failed(reason)) = response else {
        panic!("{response:?}");
    };
    assert!(
        reason.contains("Corruption") && damaged.iter().any(|name| reason.contains(name)),
        "{reason}"
    );
    assert!(receiver.core().states.snapshot().is_none());
    assert_eq!(receiver.damage(), None, "the damage is the sender's");
    receiver.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scrub_that_cannot_run_is_reported_until_one_succeeds() {
    let data_dir = tempfile::tempdir().unwrap();
    let group = empty_member(data_dir.path()).await;
    // These files have the names that the scrub needs for its checkpoint.
    let obstacles = (0..16).map(|number| data_dir.path().join(format!("state/snapshot-{number}")));
    for path in obstacles.clone() {
        fs::write(path, "").unwrap();
    }
    let error = scrub::once(&group.core(), Weak::new()).await.unwrap_err();
    assert_eq!(group.conditions()[0].scrub_error, Some(error.to_string()));

    for path in obstacles.filter(|path| path.exists()) {
        fs::remove_file(path).unwrap();
    }
    scrub::once(&group.core(), Weak::new()).await.unwrap();
    assert_eq!(group.conditions()[0].scrub_error, None);
    group.shutdown().await;
}
