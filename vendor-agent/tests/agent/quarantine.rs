//! After a restore of the metadata: what they do not know is kept until they say that it may go, and nobody of the time
//! before is obeyed, not after a restart either.

use crate::support::*;
use futures::StreamExt as _;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use ullage_model::fat::query::ClosedLeases;
use ullage_model::fat::query::UnderReplicatedChunk;
use ullage_model::fat::rows::ChunkLocation;
use ullage_model::ids::{BlobId, ClusterIncarnation, CopyId, Epoch, LeaseId};
use ullage_protocol::chunk::{AccessTokenBody, HopReport};
use ullage_vendor_agent::Agent;

/// Whether a copy is here, all of it.
async fn has(agent: &Arc<Agent>, copy: CopyId) -> bool {
    let copies = agent.list_copies(None, 100).await.unwrap();
    copies
        .iter()
        .any(|here| here.copy == copy && here.complete && !here.erased)
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_of_the_past_are_kept_aside_and_so_is_its_word() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(dir.path(), 2, &metad).await;
    let (known, later, erased) = (copy(1, 1), copy(1, 2), copy(1, 3));
    let mut digests = vec![];
    for copy in [known, later, erased] {
        digests.push(put_ok(&running.agent, copy, 100_000, 1).await.digest);
    }
    metad.with(|state| state.named.extend([known, later, erased]));
    metad.close_and_wait(&running.agent, LeaseId(1)).await;
    metad.with(|state| state.named.remove(&erased));
    metad.erase_and_wait(&running.agent, &[erased]).await;

    // A backup of the time before `later` came and `erased` went.
    metad.with(|state| {
        (state.founded, state.epoch) = (1000, 1);
        state.closed = ClosedLeases {
            mark: LeaseId(Epoch(1).id(1)),
            open: vec![],
        };
        state.named = [known, erased].into();
        state.undecided = [later].into();
        // `known` is not offered: it counts.
        let lacking = |copy: CopyId| UnderReplicatedChunk {
            place: ChunkLocation {
                blob: BlobId::default(),
                index: 0,
            },
            chunk: copy.chunk,
        };
        state.lacking = [known, later, erased].map(lacking).into();
    });
    metad
        .until("it is offered", |state| !state.offered.is_empty())
        .await;
    metad.with(|state| {
        let offered: Vec<CopyId> = state.offered.iter().map(|offer| offer.copy).collect();
        assert_eq!(offered, [later]);
        assert_eq!(state.offered[0].pieces, 1);
        assert_eq!(state.offered[0].digest, digests[1]);
    });
    metad
        .until("one copy is kept aside", |state| {
            let last = state.heartbeats.last();
            last.is_some_and(|it| it.quarantined.copies == 1 && it.quarantined.bytes >= 100_000)
        })
        .await;
    metad
        .until("the erased one is reported lost", |state| {
            state.damaged.contains(&erased)
        })
        .await;
    assert!(has(&running.agent, later).await);
    running.stop().await;

    // Metadata nodes of the past have woken up: the agent tells whom it obeys, and does nothing they say.
    metad.with(|state| {
        (state.founded, state.epoch, state.term) = (0, 0, 99);
        state.erase.insert(known);
        state.undecided.clear();
        state.heartbeats.clear();
    });
    let (data, answering) = (dir.path().to_path_buf(), Arc::clone(&metad));
    let starting = tokio::spawn(async move { start(&data, 2, &answering).await });
    let life = ClusterIncarnation {
        founded: 1000,
        epoch: Epoch(1),
    };
    metad
        .until("some reports", |state| {
            state.heartbeats.len() > 5 && state.heartbeats.iter().all(|it| it.life == Some(life))
        })
        .await;
    metad.with(|state| {
        assert!(state.erase.contains(&known), "an order of the past was obeyed");
        state.erase.clear();
        // The same backup restored again: it has to take an epoch that the agent has not heard of.
        (state.founded, state.epoch, state.term) = (2000, 1, 1);
        state.undecided = [later].into();
    });
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(!starting.is_finished(), "two lives of one epoch are told apart");
    metad.with(|state| state.epoch = 2);
    let running = starting.await.unwrap();
    assert!(has(&running.agent, known).await);
    assert!(has(&running.agent, later).await);

    metad.with(|state| {
        state.undecided.clear();
        state.quarantine_ends = 2;
    });
    for _ in 0..2000 {
        if !has(&running.agent, later).await {
            break;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert!(!has(&running.agent, later).await, "it may go now");
    assert!(has(&running.agent, known).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_restore_from_long_ago_grants_are_good_in_its_own_time() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    // Grants of these tests are good until 2,000,000.
    metad.with(|state| state.time = 90_000_000);
    let running = start(dir.path(), 1, &metad).await;
    metad.with(|state| (state.founded, state.epoch, state.time) = (1000, 1, 1_000_000));
    metad
        .until("the new life is obeyed", |state| {
            let last = state.heartbeats.last();
            last.and_then(|it| it.life)
                .is_some_and(|life| life.epoch == Epoch(1))
        })
        .await;
    let (vendor, copy) = (running.agent.vendor().unwrap(), copy(Epoch(1).id(5), 1));
    let mut header = header(vendor, copy, 100_000, 1);
    let body = AccessTokenBody {
        epoch: Epoch(1),
        ..write_body(vendor, copy.lease)
    };
    header.route[0].grant = grant_of(&body, &issuer());
    let reports = running
        .agent
        .put_chunk(header, parts(&stored(100_000, 1), 100_000));
    let reports: Vec<HopReport> = reports.await.collect().await;
    assert!(matches!(&reports[..], [HopReport::Stored { .. }]), "{reports:?}");
    running.stop().await;
}
