//! Tests for storing and reading chunks: splitting into pieces, receipts, rejections, forwarding and range
//! reads.

use crate::support::cluster::until;
use crate::support::*;
use futures::StreamExt;
use std::collections::BTreeSet;
use std::sync::Arc;
use tempfile::TempDir;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::ids::{ClusterId, Digest, Epoch, LeaseId, SessionId, VendorId};
use ullage_model::limits::FRAME_BYTES;
use ullage_model::units;
use ullage_protocol::chunk::{
    AccessTokenBody, ChunkHeader, ChunkPart, ChunkRejection, Hop, HopReport, TokenAction,
};
use ullage_vendor_agent::Agent;

#[tokio::test(flavor = "multi_thread")]
async fn chunks_of_all_sizes_round_trip_before_and_after_a_restart() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(dir.path(), 3, &metad).await;
    let shapes = [
        (1u64, 1u32),
        (4096, 4),
        (8192, 1),
        (FRAME_BYTES, 2),
        (FRAME_BYTES + 1, 2),
        (65_536, 1),
        (100_000, 3),
        (1 << 20, 5),
        (4 << 20, 1),
        ((4 << 20) + 17, 16),
    ];
    for (index, (plaintext, pieces)) in shapes.into_iter().enumerate() {
        let name = copy(1, index as u32);
        let receipt = put_ok(&running.agent, name, plaintext, pieces).await;
        let frames = units::frames(plaintext) as u32;
        assert_eq!(receipt.pieces.len() as u32, pieces.min(frames));
        assert_eq!(
            receipt.pieces.iter().map(|piece| piece.frames).sum::<u32>(),
            frames
        );
        let devices: BTreeSet<_> = receipt.pieces.iter().map(|piece| piece.device).collect();
        assert_eq!(
            devices.len(),
            receipt.pieces.len().min(3),
            "pieces should be spread over different devices"
        );
        check_copy(&running.agent, name, plaintext).await;
    }
    running.stop().await;
    let running = start(dir.path(), 3, &metad).await;
    for (index, (plaintext, _)) in shapes.into_iter().enumerate() {
        check_copy(&running.agent, copy(1, index as u32), plaintext).await;
    }
    assert_eq!(
        running.agent.list_copies(None, 100).await.unwrap().len(),
        shapes.len()
    );
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn range_reads_return_exactly_the_requested_frames() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(dir.path(), 2, &metad).await;
    let plaintext = 40 * FRAME_BYTES + 5;
    let name = copy(1, 1);
    put_ok(&running.agent, name, plaintext, 4).await;
    let whole = generate_chunk(plaintext, 1001);
    let stride = (FRAME_BYTES + 16) as usize;
    for (first, frames) in [(0, 1), (0, 41), (9, 3), (10, 1), (39, 2), (40, 1), (1, 39)] {
        let got = read(&running.agent, name, first, frames).await.unwrap();
        let end = whole.len().min((first + frames) as usize * stride);
        assert!(
            got == whole[first as usize * stride..end],
            "frames {first}+{frames}"
        );
    }
    for (first, frames) in [(0, 0), (41, 1), (40, 2), (u32::MAX, 2)] {
        let rejection = read(&running.agent, name, first, frames).await;
        assert!(
            matches!(rejection, Err(ChunkRejection::Header(_))),
            "{first}+{frames}: {rejection:?}"
        );
    }
    let unknown = read(&running.agent, copy(1, 9), 0, 1).await;
    assert!(matches!(unknown, Err(ChunkRejection::NotFound(_))));
    running.stop().await;
}

async fn put_rejection(agent: &Arc<Agent>, header: ChunkHeader) -> ChunkRejection {
    let bytes = generate_chunk(header.plaintext_bytes.min(1 << 20), 1);
    let mut reports = agent.put_chunk(header, parts(&bytes, 4096)).await;
    match reports.next().await {
        Some(HopReport::Failed {
            refusal: put_rejection,
            ..
        }) => put_rejection,
        other => panic!("expected a rejection, got {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_access_tokens_are_rejected_and_nothing_is_stored() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    metad.with(|state| state.epoch = 2);
    let running = start(dir.path(), 1, &metad).await;
    let agent = &running.agent;
    let vendor = VendorId(1);
    let good = AccessTokenBody {
        epoch: Epoch(2),
        ..write_token_body(vendor, LeaseId(1))
    };
    let with = |grant| ChunkHeader {
        route: vec![Hop {
            vendor,
            lease: LeaseId(1),
            access_token: grant,
        }],
        ..header(vendor, copy(1, 1), 100, 1)
    };
    let bodies = [
        (
            "cluster",
            AccessTokenBody {
                cluster: ClusterId(1),
                ..good.clone()
            },
        ),
        (
            "epoch",
            AccessTokenBody {
                epoch: Epoch(1),
                ..good.clone()
            },
        ),
        (
            "session",
            AccessTokenBody {
                session: SessionId(6),
                ..good.clone()
            },
        ),
        (
            "vendor",
            AccessTokenBody {
                vendor: VendorId(2),
                ..good.clone()
            },
        ),
        (
            "deadline",
            AccessTokenBody {
                deadline: ClusterTime(999_999),
                ..good.clone()
            },
        ),
        (
            "action",
            AccessTokenBody {
                action: TokenAction::Read,
                ..good.clone()
            },
        ),
        (
            "lease",
            AccessTokenBody {
                action: TokenAction::Write {
                    lease: LeaseId(2),
                    device_class: "ssd".into(),
                    bytes: 1 << 30,
                },
                ..good.clone()
            },
        ),
        (
            "cap",
            AccessTokenBody {
                action: TokenAction::Write {
                    lease: LeaseId(1),
                    device_class: "ssd".into(),
                    bytes: 100,
                },
                ..good.clone()
            },
        ),
    ];
    for (what, body) in bodies {
        let rejection = put_rejection(agent, with(sign_token(&body, &issuer()))).await;
        assert!(
            matches!(rejection, ChunkRejection::AccessToken(_)),
            "{what}: {rejection:?}"
        );
    }
    let unknown_key = ullage_protocol::ed25519::SigningKey::from_seed(&[4; 32]);
    assert!(matches!(
        put_rejection(agent, with(sign_token(&good, &unknown_key))).await,
        ChunkRejection::AccessToken(_)
    ));
    let mut forged = sign_token(&good, &unknown_key);
    forged.issuer = sign_token(&good, &issuer()).issuer;
    assert!(matches!(
        put_rejection(agent, with(forged)).await,
        ChunkRejection::AccessToken(_)
    ));
    // A previously verified signature is not accepted for a different token body.
    let valid_token = sign_token(&good, &issuer());
    assert!(matches!(
        agent
            .put_chunk(with(valid_token.clone()), parts(&generate_chunk(100, 1), 50))
            .await
            .next()
            .await,
        Some(HopReport::Stored { .. })
    ));
    let mut changed = valid_token.clone();
    changed.body = sign_token(
        &AccessTokenBody {
            deadline: ClusterTime(u64::MAX),
            ..good.clone()
        },
        &issuer(),
    )
    .body;
    assert!(matches!(
        put_rejection(agent, with(changed)).await,
        ChunkRejection::AccessToken(_)
    ));
    // A token that was valid is rejected after it expires.
    metad.with(|state| state.time = 3_000_000);
    metad.exchange(agent).await;
    let late = ChunkHeader {
        chunk: copy(1, 2).chunk,
        ..with(valid_token)
    };
    assert!(matches!(
        put_rejection(agent, late).await,
        ChunkRejection::AccessToken(_)
    ));
    assert_eq!(agent.list_copies(None, 10).await.unwrap().len(), 1);
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_headers_and_bodies_are_rejected_and_nothing_is_stored() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(dir.path(), 1, &metad).await;
    let agent = &running.agent;
    let vendor = VendorId(1);
    let good = header(vendor, copy(1, 1), 50_000, 1);
    let headers = [
        ChunkHeader {
            route: vec![],
            ..good.clone()
        },
        ChunkHeader {
            pieces: 0,
            ..good.clone()
        },
        ChunkHeader {
            pieces: 17,
            ..good.clone()
        },
        ChunkHeader {
            plaintext_bytes: (16 << 20) + 1,
            ..good.clone()
        },
        ChunkHeader {
            plaintext_bytes: u64::MAX,
            ..good.clone()
        },
        ChunkHeader {
            route: vec![good.route[0].clone(), good.route[0].clone()],
            ..good.clone()
        },
        ChunkHeader {
            route: vec![Hop {
                vendor: VendorId(2),
                ..good.route[0].clone()
            }],
            ..good.clone()
        },
    ];
    for header in headers {
        let rejection = put_rejection(agent, header.clone()).await;
        assert!(
            matches!(rejection, ChunkRejection::Header(_)),
            "{header:?}: {rejection:?}"
        );
    }
    let bytes = generate_chunk(50_000, 1);
    let wrong_digest = vec![
        Ok(ChunkPart::Data(bytes.clone())),
        Ok(ChunkPart::End(Digest::of(b"other"))),
    ];
    let short = vec![
        Ok(ChunkPart::Data(bytes.slice(..100))),
        Ok(ChunkPart::End(Digest::of(&bytes[..100]))),
    ];
    let long = vec![
        Ok(ChunkPart::Data(bytes.clone())),
        Ok(ChunkPart::Data(bytes.clone())),
    ];
    let truncated = vec![Ok(ChunkPart::Data(bytes.slice(..100)))];
    let failed = vec![Ok(ChunkPart::Data(bytes.slice(..100))), Err(ChunkRejection::Cut)];
    for (list, expected) in [
        (wrong_digest, ChunkRejection::Damaged),
        (short, ChunkRejection::Damaged),
        (long, ChunkRejection::Damaged),
        (truncated, ChunkRejection::Cut),
        (failed, ChunkRejection::Cut),
    ] {
        let reports: Vec<HopReport> = agent
            .put_chunk(good.clone(), futures::stream::iter(list).boxed())
            .await
            .collect()
            .await;
        assert_eq!(
            reports,
            [HopReport::Failed {
                vendor,
                from: None,
                refusal: expected
            }]
        );
    }
    assert!(agent.list_copies(None, 10).await.unwrap().is_empty());
    // Resending a copy with the same bytes is idempotent. Resending it with different bytes is rejected.
    let first = put(agent, copy(1, 1), &bytes, 50_000, 1).await.unwrap();
    assert_eq!(put(agent, copy(1, 1), &bytes, 50_000, 1).await.unwrap(), first);
    let other = put(agent, copy(1, 1), &generate_chunk(50_000, 2), 50_000, 1).await;
    assert!(matches!(other, Err(ChunkRejection::Header(_))), "{other:?}");
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lease_limit_applies_to_disk_space_and_survives_a_restart() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(dir.path(), 1, &metad).await;
    let vendor = VendorId(1);
    let chunk_space = units::disk_space(8192, 1);
    let body = AccessTokenBody {
        action: TokenAction::Write {
            lease: LeaseId(1),
            device_class: "ssd".into(),
            bytes: chunk_space * 3 + 5,
        },
        ..write_token_body(vendor, LeaseId(1))
    };
    let capped = |counter| ChunkHeader {
        route: vec![Hop {
            vendor,
            lease: LeaseId(1),
            access_token: sign_token(&body, &issuer()),
        }],
        ..header(vendor, copy(1, counter), 8192, 1)
    };
    let bytes = generate_chunk(8192, 1);
    for counter in 0..2 {
        let report = running
            .agent
            .put_chunk(capped(counter), parts(&bytes, 4096))
            .await
            .next()
            .await;
        assert!(matches!(report, Some(HopReport::Stored { .. })));
    }
    // A truncated upload releases the space that it had reserved.
    let truncated = futures::stream::iter([Ok(ChunkPart::Data(bytes.slice(..10)))]).boxed();
    let report = running.agent.put_chunk(capped(9), truncated).await.next().await;
    assert!(matches!(
        report,
        Some(HopReport::Failed {
            refusal: ChunkRejection::Cut,
            ..
        })
    ));
    running.stop().await;
    let running = start(dir.path(), 1, &metad).await;
    let report = running
        .agent
        .put_chunk(capped(3), parts(&bytes, 4096))
        .await
        .next()
        .await;
    assert!(matches!(report, Some(HopReport::Stored { .. })));
    assert!(matches!(
        put_rejection(&running.agent, capped(4)).await,
        ChunkRejection::AccessToken(_)
    ));
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn memory_in_flight_is_bounded() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let peers = Arc::new(Peers::default());
    let mut config = config(dir.path(), 1);
    config.intake_memory = 3 << 20;
    let running = start_with(config, environment(metad.clone(), peers.clone()), metad, &peers).await;
    let vendor = VendorId(1);
    let hanging = |counter| {
        running.agent.put_chunk(
            header(vendor, copy(1, counter), 1 << 20, 1),
            futures::stream::pending().boxed(),
        )
    };
    let _first = hanging(1).await;
    let _second = hanging(2).await;
    until("both uploads are admitted", || {
        running.agent.in_flight_bytes() > 2 << 20
    })
    .await;
    let rejection = put_rejection(&running.agent, header(vendor, copy(1, 3), 1 << 20, 1)).await;
    assert_eq!(rejection, ChunkRejection::Overloaded);
    assert!(
        running.agent.in_flight_bytes() < 3 << 20,
        "a rejected chunk must release its memory"
    );
}

async fn start_chain(peers: &Arc<Peers>, dir: &TempDir) -> Vec<RunningAgent> {
    let mut agents = Vec::new();
    for vendor in 1..=3 {
        let metad = FakeMetad::new(vendor);
        let config = config(&dir.path().join(vendor.to_string()), 1);
        let environment = environment(metad.clone(), peers.clone());
        agents.push(start_with(config, environment, metad, peers).await);
    }
    agents
}

fn three_hop_header(name: ullage_model::ids::CopyId, plaintext: u64) -> ChunkHeader {
    let route = (1..=3)
        .map(|vendor| header(VendorId(vendor), name, plaintext, 1).route.remove(0))
        .collect();
    ChunkHeader {
        route,
        ..header(VendorId(1), name, plaintext, 1)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn chunk_is_forwarded_along_its_route_and_every_hop_reports() {
    let dir = TempDir::new().unwrap();
    let peers = Arc::new(Peers::default());
    let agents = start_chain(&peers, &dir).await;
    let name = copy(1, 7);
    let plaintext = 3 << 20;
    let bytes = generate_chunk(plaintext, 1007);
    // The first hop must sign even for its own gateway, which could not otherwise tell its receipt from a relayed forgery.
    let reports: Vec<HopReport> = agents[0]
        .agent
        .put_local_chunk(three_hop_header(name, plaintext), parts(&bytes, 50_000))
        .collect()
        .await;
    let mut stored_at = BTreeSet::new();
    for report in &reports {
        let HopReport::Stored { vendor, receipts } = report else {
            panic!("{report:?}")
        };
        let running = &agents[vendor.0 as usize - 1];
        assert_eq!(check_receipts(&running.agent, receipts).receipts[0].copy, name);
        check_copy(&running.agent, name, plaintext).await;
        stored_at.insert(*vendor);
    }
    assert_eq!(stored_at.len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn first_hop_stores_and_reports_the_failed_link_when_the_middle_hop_dies() {
    let dir = TempDir::new().unwrap();
    let peers = Arc::new(Peers::default());
    let mut agents = start_chain(&peers, &dir).await;
    agents.remove(1).stop().await;
    let name = copy(1, 7);
    let bytes = generate_chunk(100_000, 1007);
    let reports: Vec<HopReport> = agents[0]
        .agent
        .put_chunk(three_hop_header(name, 100_000), parts(&bytes, 50_000))
        .await
        .collect()
        .await;
    assert_eq!(reports.len(), 2, "{reports:?}");
    assert!(reports.iter().any(|report| matches!(
        report,
        HopReport::Stored {
            vendor: VendorId(1),
            ..
        }
    )));
    assert!(reports.iter().any(|report| matches!(
        report,
        HopReport::Failed {
            vendor: VendorId(2),
            refusal: ChunkRejection::Link(_),
            ..
        }
    )));
    check_copy(&agents[0].agent, name, 100_000).await;
    assert!(agents[1].agent.list_copies(None, 5).await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn chunk_truncated_at_the_first_hop_is_not_stored_anywhere() {
    let dir = TempDir::new().unwrap();
    let peers = Arc::new(Peers::default());
    let agents = start_chain(&peers, &dir).await;
    let bytes = generate_chunk(100_000, 1007);
    let truncated = futures::stream::iter([Ok(ChunkPart::Data(bytes.slice(..5000)))]).boxed();
    let reports: Vec<HopReport> = agents[0]
        .agent
        .put_chunk(three_hop_header(copy(1, 7), 100_000), truncated)
        .await
        .collect()
        .await;
    assert_eq!(reports.len(), 3, "{reports:?}");
    assert!(reports.iter().all(|report| matches!(
        report,
        HopReport::Failed {
            refusal: ChunkRejection::Cut,
            ..
        }
    )));
    for running in &agents {
        assert!(running.agent.list_copies(None, 5).await.unwrap().is_empty());
    }
}
