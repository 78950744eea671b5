//! The leader's side of rebuilds. It orders them only from vendors that support them, commits only receipts
//! with the recorded digest, and does not act on a rebuilder's accusation except by auditing.

use crate::fakes::{GIB, Gateway, Node, Vendor, device, eventually};
use std::sync::Arc;
use tempfile::TempDir;
use ullage_metad::node::DEFAULT_CLASS;
use ullage_model::admin::AdminCommand;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::damage::DamagedCopy;
use ullage_model::fat::rows::{
    ChunkLocation, CopyKind, CopyState, ErasureCode, Health, StandingRow, StoredChunk, Stripe, StripeShape,
};
use ullage_model::fat::{chunks, query};
use ullage_model::ids::{CopyId, DeviceId, Digest, Epoch};
use ullage_model::reply::Reply;
use ullage_model::units::frames;
use ullage_protocol::agent::{Heartbeat, HeartbeatReply};
use ullage_protocol::chunk::{ChunkRejection, PieceReceipt, Receipt};
use ullage_protocol::rebuild::{RebuildFailure, RebuildOrder, RebuildReport, RebuildResult, SourceFault};
use ullage_protocol::repair::{SendOrder, SendResult, ShutdownApproval};

const BYTES: u64 = 1 << 20;

/// A 2+1 stripe on the first three of six vendors.
struct StoredStripe {
    node: Node,
    vendors: Vec<Arc<Vendor>>,
    place: ChunkLocation,
    _data_dir: TempDir,
}

impl StoredStripe {
    async fn without(lost_shards: &[usize]) -> Self {
        let data_dir = TempDir::new().unwrap();
        // Scheduled audits are rare enough not to occur.
        let node = Node::start_with(data_dir.path(), |config| config.audits_per_day = 1).await;
        let mut vendors = Vec::new();
        for number in 0..6 {
            let vendor = Vendor::register(&node, &format!("v{number}"), GIB).await;
            vendor.heartbeat(&node).await;
            vendors.push(vendor);
        }
        let gateway = Gateway::open(&node).await;
        let mut class = query::class(&**node.metad.rows(), DEFAULT_CLASS)
            .unwrap()
            .unwrap();
        (class.copies, class.write_quorum, class.data_shards) = (3, 3, Some(2));
        let set_class = SessionCommand::Admin(Box::new(AdminCommand::SetClass(Box::new(class))));
        let reply = gateway.submit(&node, set_class).await;
        assert_eq!(reply.unwrap(), Reply::Done);

        let mut request = gateway.allocate_request(4 * BYTES);
        request.avoid = vendors[3..].iter().map(|vendor| vendor.id).collect();
        let lease = node.metad.allocate(request).await.unwrap().lease;
        let mut chunk = gateway.chunk(lease, BYTES, &[&vendors[0], &vendors[1], &vendors[2]]);
        chunk.stripe = Some(Box::new(Stripe {
            code: ErasureCode::CauchyGf256,
            shape: StripeShape::new(BYTES, 2, 1).unwrap(),
            digests: (0..3).map(|shard| Digest::of(&[shard])).collect(),
        }));
        for (shard, copy) in (0..).zip(&mut chunk.copies) {
            copy.kind = CopyKind::Shard(shard);
        }
        let ids: Vec<_> = chunk.copies.iter().map(|copy| chunk.copy_id(copy)).collect();
        let blob = gateway.blob();
        let body = Gateway::body(blob, (BYTES, BYTES), 0, vec![chunk], gateway.class(&node).await);
        let reply = gateway.submit(&node, gateway.finalize("object", body)).await;
        assert!(matches!(reply, Ok(Reply::Stored { .. })), "{reply:?}");
        for &shard in lost_shards {
            let damage = Command::ReportDamaged {
                vendor: vendors[shard].id,
                copies: vec![DamagedCopy {
                    copy: ids[shard],
                    lost: true,
                }],
            };
            node.metad.propose(&damage).await.unwrap();
        }
        Self {
            node,
            vendors,
            place: ChunkLocation { blob, index: 0 },
            _data_dir: data_dir,
        }
    }

    fn chunk(&self) -> StoredChunk {
        chunks::get(&**self.node.metad.rows(), self.place)
            .unwrap()
            .unwrap()
    }

    /// Sends the heartbeat of a vendor that supports audits and rebuilds.
    async fn report(&self, vendor: &Vendor, finished: Vec<RebuildResult>) -> HeartbeatReply {
        let heartbeat = Heartbeat {
            audits: Some(Vec::new()),
            rebuilds: Some(RebuildReport {
                running: Vec::new(),
                finished,
            }),
            ..Heartbeat::new(vendor.id, vec![device(GIB)])
        };
        self.node.metad.heartbeat(heartbeat).await.unwrap()
    }

    /// Drains the vendor of the last shard, and returns its order to send that shard.
    async fn drain(&self) -> SendOrder {
        let drain = Command::DrainVendor {
            vendor: self.vendors[2].id,
            drain: true,
            forced: false,
        };
        assert_eq!(self.node.metad.propose(&drain).await.unwrap(), Reply::Done);
        let mut orders = Vec::new();
        eventually("the shard is ordered to move", async || {
            for vendor in &self.vendors {
                orders.extend(self.report(vendor, Vec::new()).await.send);
            }
            !orders.is_empty()
        })
        .await;
        orders.remove(0)
    }

    /// Waits until one of the vendors without a shard is ordered to rebuild.
    async fn next_order(&self) -> (&Vendor, RebuildOrder) {
        let mut ordered = None;
        eventually("a rebuild is ordered", async || {
            for vendor in &self.vendors[3..] {
                if let Some(order) = self.report(vendor, Vec::new()).await.rebuild.pop() {
                    ordered = Some((&**vendor, order));
                }
            }
            ordered.is_some()
        })
        .await;
        ordered.unwrap()
    }
}

/// Returns the result with which `signer` claims to have stored data with `digest`.
fn stored(signer: &Vendor, order: &RebuildOrder, digest: Digest) -> RebuildResult {
    let (copy, plaintext_bytes) = (order.copy().unwrap(), order.header.plaintext_bytes);
    let pieces = vec![PieceReceipt {
        device: DeviceId(0),
        first_frame: 0,
        frames: u32::try_from(frames(plaintext_bytes)).unwrap(),
    }];
    let receipt = Receipt {
        copy,
        digest,
        plaintext_bytes,
        pieces,
    };
    RebuildResult {
        copy,
        faults: Vec::new(),
        result: Ok(signer.sign_receipt(order.header.owner, receipt)),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lying_rebuilders_neither_corrupt_the_stripe_nor_harm_its_sources() {
    let stripe = StoredStripe::without(&[0]).await;
    let before = stripe.chunk().row;
    assert_eq!(stripe.chunk().health, Health::Last);

    let (forger, order) = stripe.next_order().await;
    stripe
        .report(forger, vec![stored(forger, &order, Digest::of(b"other bytes"))])
        .await;
    assert_eq!(stripe.chunk().row, before);

    let (accuser, order) = stripe.next_order().await;
    assert_ne!(accuser.id, forger.id);
    let accused = order.sources[0].clone();
    let accusation = RebuildResult {
        copy: order.copy().unwrap(),
        faults: vec![(accused.shard, SourceFault::WrongData)],
        result: Err(RebuildFailure::TooFewSources),
    };
    stripe.report(accuser, vec![accusation]).await;
    let source = stripe
        .vendors
        .iter()
        .find(|vendor| vendor.id == accused.vendor)
        .unwrap();
    eventually("the accused copy is audited", async || {
        let audits = stripe.report(source, Vec::new()).await.audits;
        audits.iter().any(|audit| audit.copy == accused.copy)
    })
    .await;
    assert_eq!(stripe.chunk().row, before);
    let standing = query::standing(&**stripe.node.metad.rows(), source.id).unwrap();
    assert_eq!(standing, StandingRow::default());

    let (honest, order) = stripe.next_order().await;
    assert!(honest.id != forger.id && honest.id != accuser.id);
    stripe
        .report(honest, vec![stored(honest, &order, order.digest)])
        .await;
    let row = stripe.chunk().row;
    assert_eq!(row.count_distinct(|copy| copy.state == CopyState::Good), 3);
    let rebuilt = row.find(honest.id, order.copy().unwrap());
    assert_eq!(rebuilt.and_then(|copy| copy.shard()), Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drain_rebuilds_a_shard_that_its_vendor_fails_to_send() {
    let stripe = StoredStripe::without(&[]).await;
    let (send, drained) = (stripe.drain().await, stripe.vendors[2].id);
    let heartbeat = Heartbeat {
        sent: vec![SendResult {
            copy: send.copy,
            to: send.header.route[0].vendor,
            lease: send.header.route[0].lease,
            result: Err(ChunkRejection::Link("connection refused".to_owned())),
        }],
        ..Heartbeat::new(drained, vec![device(GIB)])
    };
    stripe.node.metad.heartbeat(heartbeat).await.unwrap();
    let (rebuilder, order) = stripe.next_order().await;
    assert!(order.sources.iter().all(|source| source.vendor != drained));
    stripe
        .report(rebuilder, vec![stored(rebuilder, &order, order.digest)])
        .await;
    assert_eq!(stripe.chunk().health, Health::Full);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drain_moves_the_remaining_shard_of_a_lost_chunk() {
    let stripe = StoredStripe::without(&[0, 1]).await;
    assert_eq!(stripe.chunk().health, Health::Lost);
    assert_eq!(stripe.drain().await.digest, Digest::of(&[2]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_waits_until_the_vendor_of_another_shard_serves_reads() {
    let stripe = StoredStripe::without(&[]).await;
    let heartbeat = |index: usize| Heartbeat::new(stripe.vendors[index].id, vec![device(GIB)]);
    let wait = ShutdownApproval::NotYet("v0 is offline".to_owned());
    for (is_unready, expected) in [(true, wait), (false, ShutdownApproval::Now)] {
        eventually("the shutdown gets the expected response", async || {
            let metad = &stripe.node.metad;
            for index in 2..stripe.vendors.len() {
                metad.heartbeat(heartbeat(index)).await.unwrap();
            }
            metad
                .heartbeat(Heartbeat {
                    is_unready,
                    ..heartbeat(0)
                })
                .await
                .unwrap();
            let reply = metad
                .heartbeat(Heartbeat {
                    leaving: true,
                    ..heartbeat(1)
                })
                .await;
            reply.unwrap().leave.as_ref() == Some(&expected)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quarantine_ends_only_after_the_vendors_of_all_shards_have_reported_their_losses() {
    let stripe = StoredStripe::without(&[]).await;
    let metad = &stripe.node.metad;
    let raise = Command::RaiseEpoch { above: Epoch(0) };
    assert_eq!(metad.propose(&raise).await.unwrap(), Reply::Done);
    let loss = DamagedCopy {
        copy: CopyId::default(),
        lost: true,
    };
    for (epoch, damaged, is_known) in [(0, vec![], false), (1, vec![loss], false), (1, vec![], true)] {
        for vendor in &stripe.vendors {
            let heartbeat = Heartbeat {
                compared: Some(Epoch(epoch)),
                damaged: damaged.clone(),
                ..Heartbeat::new(vendor.id, vec![device(GIB)])
            };
            metad.heartbeat(heartbeat).await.unwrap();
        }
        let holders = metad.repair_status().await.unwrap().quarantine_holders;
        assert_eq!(holders.is_empty(), is_known, "{holders:?}");
        let reply = metad.operate(Command::EndQuarantine { forced: false }).await;
        assert_eq!(matches!(reply, Ok(Reply::Done)), is_known, "{reply:?}");
    }
}
