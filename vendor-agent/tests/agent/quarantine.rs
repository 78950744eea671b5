//! Tests for the agent's behaviour after a metadata restore. Copies that the restored metadata does not know
//! are quarantined until the metadata service allows their deletion. Orders from the cluster's earlier
//! incarnation are ignored, even after a restart.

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

/// Whether the agent stores the complete copy.
async fn has_copy(agent: &Arc<Agent>, copy: CopyId) -> bool {
    let copies = agent.list_copies(None, 100).await.unwrap();
    copies
        .iter()
        .any(|local| local.copy == copy && local.complete && !local.erased)
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_copies_are_quarantined_and_orders_from_before_the_restore_are_ignored() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(dir.path(), 2, &metad).await;
    let (known, later, deleted) = (copy(1, 1), copy(1, 2), copy(1, 3));
    let mut digests = vec![];
    for copy in [known, later, deleted] {
        digests.push(put_ok(&running.agent, copy, 100_000, 1).await.digest);
    }
    metad.with(|state| state.referenced.extend([known, later, deleted]));
    metad.close_and_wait(&running.agent, LeaseId(1)).await;
    metad.with(|state| state.referenced.remove(&deleted));
    metad.delete_and_wait(&running.agent, &[deleted]).await;

    // Restore a backup taken before `later` was stored and before `deleted` was deleted.
    metad.with(|state| {
        (state.founded, state.epoch) = (1000, 1);
        state.closed = ClosedLeases {
            mark: LeaseId(Epoch(1).id(1)),
            open: vec![],
        };
        state.referenced = [known, deleted].into();
        state.undecided = [later].into();
        // `known` is not offered, because the FAT already references it.
        let lacking = |copy: CopyId| UnderReplicatedChunk {
            place: ChunkLocation {
                blob: BlobId::default(),
                index: 0,
            },
            chunk: copy.chunk,
        };
        state.under_replicated = [known, later, deleted].map(lacking).into();
    });
    metad
        .until("the quarantined copy is offered", |state| {
            !state.offered.is_empty()
        })
        .await;
    metad.with(|state| {
        let offered: Vec<CopyId> = state.offered.iter().map(|offer| offer.copy).collect();
        assert_eq!(offered, [later]);
        assert_eq!(state.offered[0].pieces, 1);
        assert_eq!(state.offered[0].digest, digests[1]);
    });
    metad
        .until("one copy is quarantined", |state| {
            let last = state.heartbeats.last();
            last.is_some_and(|it| it.quarantined.copies == 1 && it.quarantined.bytes >= 100_000)
        })
        .await;
    // The doubling delay between periodic comparisons would exceed the timeout.
    for lost_chunks in 1..=4 {
        metad.with(|state| (state.lost_chunks, state.offered) = (lost_chunks, vec![]));
        metad.exchange(&running.agent).await;
        metad
            .until("the copy is offered again", |state| !state.offered.is_empty())
            .await;
    }
    assert_eq!(
        metad.with(|state| state.heartbeats.last().unwrap().compared),
        Some(Epoch(1))
    );
    metad
        .until("the deleted copy is reported as lost", |state| {
            state.damaged.contains(&deleted)
        })
        .await;
    assert!(has_copy(&running.agent, later).await);
    running.stop().await;

    // Metadata nodes of the earlier incarnation come back. The agent reports which incarnation it follows,
    // and ignores their orders.
    metad.with(|state| {
        (state.founded, state.epoch, state.term) = (0, 0, 99);
        state.deletion_orders.insert(known);
        state.undecided.clear();
        state.heartbeats.clear();
    });
    let (data, shared_metad) = (dir.path().to_path_buf(), Arc::clone(&metad));
    let starting = tokio::spawn(async move { start(&data, 2, &shared_metad).await });
    let incarnation = ClusterIncarnation {
        founded: 1000,
        epoch: Epoch(1),
    };
    metad
        .until("several heartbeats report the new incarnation", |state| {
            state.heartbeats.len() > 5
                && state
                    .heartbeats
                    .iter()
                    .all(|it| it.incarnation == Some(incarnation))
        })
        .await;
    metad.with(|state| {
        assert!(
            state.deletion_orders.contains(&known),
            "the agent executed an order from the earlier incarnation"
        );
        state.deletion_orders.clear();
        // The same backup is restored again. The new incarnation must use an epoch that the agent has not
        // seen.
        (state.founded, state.epoch, state.term) = (2000, 1, 1);
        state.undecided = [later].into();
    });
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(
        !starting.is_finished(),
        "the agent must not accept a second incarnation with the same epoch"
    );
    metad.with(|state| state.epoch = 2);
    let running = starting.await.unwrap();
    assert!(has_copy(&running.agent, known).await);
    assert!(has_copy(&running.agent, later).await);

    metad.with(|state| {
        state.undecided.clear();
        state.quarantine_ends = 2;
    });
    for _ in 0..2000 {
        if !has_copy(&running.agent, later).await {
            break;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert!(
        !has_copy(&running.agent, later).await,
        "the copy should be deleted after the quarantine ends"
    );
    assert!(has_copy(&running.agent, known).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn access_tokens_use_the_restored_cluster_time_after_restoring_an_old_backup() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    // Access tokens in these tests expire at cluster time 2,000,000.
    metad.with(|state| state.time = 90_000_000);
    let running = start(dir.path(), 1, &metad).await;
    metad.with(|state| (state.founded, state.epoch, state.time) = (1000, 1, 1_000_000));
    metad
        .until("the agent follows the new incarnation", |state| {
            let last = state.heartbeats.last();
            last.and_then(|it| it.incarnation)
                .is_some_and(|incarnation| incarnation.epoch == Epoch(1))
        })
        .await;
    let (vendor, copy) = (running.agent.vendor().unwrap(), copy(Epoch(1).id(5), 1));
    let mut header = header(vendor, copy, 100_000, 1);
    let body = AccessTokenBody {
        epoch: Epoch(1),
        ..write_token_body(vendor, copy.lease)
    };
    header.route[0].access_token = sign_token(&body, &issuer());
    let reports = running
        .agent
        .put_chunk(header, parts(&generate_chunk(100_000, 1), 100_000));
    let reports: Vec<HopReport> = reports.await.collect().await;
    assert!(matches!(&reports[..], [HopReport::Stored { .. }]), "{reports:?}");
    running.stop().await;
}
