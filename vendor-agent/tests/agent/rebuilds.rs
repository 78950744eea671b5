//! Rebuilds of shards between agents on real files, with sources that are missing or serve wrong data.

use crate::support::*;
use crate::traffic::config_at;
use bytes::Bytes;
use std::sync::Arc;
use tempfile::TempDir;
use ullage_model::fat::rows::{ErasureCode, StripeShape};
use ullage_model::ids::{CopyId, Digest, LeaseId, VendorId};
use ullage_model::units::{frames, stored_bytes};
use ullage_protocol::chunk::{
    AccessToken, AccessTokenBody, ChunkHeader, ChunkRejection, ReadRequest, TokenAction,
};
use ullage_protocol::erasure;
use ullage_protocol::rebuild::{
    RebuildFailure, RebuildOrder, RebuildResult, RebuildSource, ShardReadRequest, SourceFault, WHOLE_CHUNK,
};

/// The second data shard is shorter than the others, and ends within a frame.
const BYTES: u64 = 400_001;
const REBUILDER: VendorId = VendorId(5);
/// The lease of rebuilt shards.
const REBUILT: LeaseId = LeaseId(50);

/// A 2+2 stripe. Vendors 1 to 4 store one shard each, and vendor 5 stores none.
struct Stripe {
    shape: StripeShape,
    shards: Vec<Bytes>,
    agents: Vec<RunningAgent>,
    peers: Arc<Peers>,
    directory: TempDir,
}

fn vendor_of(shard: u8) -> VendorId {
    VendorId(u64::from(shard) + 1)
}

fn copy_of(shard: u8) -> CopyId {
    copy(1, u32::from(shard) + 1)
}

fn shard_token(shard: u8, reader: VendorId, is_urgent: bool) -> AccessToken {
    let body = AccessTokenBody {
        action: TokenAction::ReadShard {
            copy: copy_of(shard),
            reader,
            is_urgent,
        },
        ..write_token_body(vendor_of(shard), LeaseId(0))
    };
    sign_token(&body, &issuer())
}

impl Stripe {
    /// The vendors of the shards in `wrong` store other bytes of the same length, with valid checksums.
    async fn store(wrong: &[u8]) -> Self {
        let shape = StripeShape::new(BYTES, 2, 2).unwrap();
        let chunk = generate_chunk(BYTES, 1);
        let mut shards: Vec<Bytes> = (0..2)
            .map(|shard| chunk.slice(shape.stored_range(BYTES, shard)))
            .collect();
        let (mut first, mut second) = (vec![0; shards[0].len()], vec![0; shards[0].len()]);
        erasure::encode(
            shape,
            &[&shards[0][..], &shards[1][..]],
            &mut [&mut first[..], &mut second[..]],
        )
        .unwrap();
        shards.extend([Bytes::from(first), Bytes::from(second)]);

        let (directory, peers, mut agents) =
            (TempDir::new().unwrap(), Arc::new(Peers::default()), Vec::new());
        for vendor in 1..=REBUILDER.0 {
            let (metad, path) = (FakeMetad::new(vendor), directory.path().join(vendor.to_string()));
            std::fs::create_dir(&path).unwrap();
            let environment = environment(Arc::clone(&metad), Arc::clone(&peers));
            agents.push(start_with(config(&path, 1), environment, metad, &peers).await);
        }
        for shard in 0..shape.shards() {
            let (index, length) = (usize::from(shard), shape.shard_plaintext_bytes(BYTES, shard));
            assert_eq!(shards[index].len() as u64, stored_bytes(length));
            let bytes = if wrong.contains(&shard) {
                generate_chunk(length, 99)
            } else {
                shards[index].clone()
            };
            put(&agents[index].agent, copy_of(shard), &bytes, length, 1)
                .await
                .unwrap();
        }
        Self {
            shape,
            shards,
            agents,
            peers,
            directory,
        }
    }

    /// Restarts `vendor` as if it had used `percent` of its monthly traffic limit.
    async fn restart_at(&mut self, percent: u64, vendor: VendorId) {
        let index = vendor.0 as usize - 1;
        self.agents.remove(index).stop().await;
        let config = config_at(percent, &self.directory.path().join(vendor.0.to_string()));
        let metad = FakeMetad::new(vendor.0);
        let environment = environment(Arc::clone(&metad), Arc::clone(&self.peers));
        self.agents
            .insert(index, start_with(config, environment, metad, &self.peers).await);
    }

    fn rebuilder(&self) -> &RunningAgent {
        self.agents.last().unwrap()
    }

    fn order(&self, shard: u8) -> RebuildOrder {
        let length = |shard| self.shape.shard_plaintext_bytes(BYTES, shard);
        let digest = |shard| Digest::of(&self.shards[usize::from(shard)]);
        let source = |shard| RebuildSource {
            shard,
            vendor: vendor_of(shard),
            copy: copy_of(shard),
            plaintext_bytes: length(shard),
            digest: digest(shard),
            access_token: shard_token(shard, REBUILDER, false),
        };
        let rebuilt = CopyId {
            lease: REBUILT,
            ..copy_of(shard)
        };
        RebuildOrder {
            header: ChunkHeader {
                request_id: 0,
                ..header(REBUILDER, rebuilt, length(shard), 1)
            },
            digest: digest(shard),
            code: ErasureCode::CauchyGf256,
            shape: self.shape,
            shard,
            sources: (0..self.shape.shards())
                .filter(|other| *other != shard)
                .map(source)
                .collect(),
        }
    }

    fn order_that_stalls_all_reads(&self) -> RebuildOrder {
        *self.peers.stalled.lock() = Some(vendor_of(1));
        let mut order = self.order(0);
        order.shape.data_shards = 4;
        order.sources = vec![order.sources[0].clone(); 4];
        order
    }

    async fn rebuild(&self, order: RebuildOrder) -> RebuildResult {
        let RunningAgent { agent, metad, .. } = self.rebuilder();
        metad.with(|state| state.rebuild = vec![order]);
        agent.trigger_heartbeat();
        metad
            .until("the rebuild has a result", |state| !state.rebuilt.is_empty())
            .await;
        metad.with(|state| state.rebuilt.remove(0))
    }

    async fn check_rebuilt(&self, shard: u8, result: &RebuildResult) {
        let (agent, expected) = (&self.rebuilder().agent, &self.shards[usize::from(shard)]);
        let receipts = check_receipts(agent, result.result.as_ref().unwrap()).receipts;
        assert_eq!(
            (receipts[0].copy, receipts[0].digest),
            (result.copy, Digest::of(expected))
        );
        let frames = frames(receipts[0].plaintext_bytes) as u32;
        let stored = read(agent, result.copy, 0, frames).await.unwrap();
        assert!(
            stored[..] == expected[..],
            "shard {shard} differs from the original"
        );
    }

    async fn check_nothing_is_stored(&self) {
        assert!(
            self.rebuilder()
                .agent
                .list_copies(None, 10)
                .await
                .unwrap()
                .is_empty()
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rebuilds_every_data_and_parity_shard() {
    let stripe = Stripe::store(&[]).await;
    for shard in 0..stripe.shape.shards() {
        let result = stripe.rebuild(stripe.order(shard)).await;
        assert_eq!(result.faults, []);
        stripe.check_rebuilt(shard, &result).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn spare_replaces_source_that_lies_or_is_unreachable() {
    let stripe = Stripe::store(&[1]).await;
    let result = stripe.rebuild(stripe.order(0)).await;
    assert_eq!(result.faults, [(1, SourceFault::WrongData)]);
    stripe.check_rebuilt(0, &result).await;

    let mut order = stripe.order(1);
    order.sources[0].vendor = VendorId(77);
    let result = stripe.rebuild(order).await;
    assert!(
        matches!(result.faults[..], [(0, SourceFault::Unavailable(_))]),
        "{result:?}"
    );
    stripe.check_rebuilt(1, &result).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn spare_replaces_source_that_stalls() {
    let stripe = Stripe::store(&[]).await;
    *stripe.peers.stalled.lock() = Some(vendor_of(1));
    let result = stripe.rebuild(stripe.order(0)).await;
    assert!(
        matches!(result.faults[..], [(1, SourceFault::Unavailable(_))]),
        "{result:?}"
    );
    stripe.check_rebuilt(0, &result).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stores_nothing_without_enough_correct_sources() {
    let stripe = Stripe::store(&[1, 3]).await;
    let result = stripe.rebuild(stripe.order(0)).await;
    assert_eq!(result.result, Err(RebuildFailure::TooFewSources));
    assert_eq!(
        result.faults,
        [(1, SourceFault::WrongData), (3, SourceFault::WrongData)]
    );
    stripe.check_nothing_is_stored().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stores_nothing_if_result_differs_from_recorded_digest() {
    let stripe = Stripe::store(&[]).await;
    let order = RebuildOrder {
        digest: Digest::of(b"other"),
        ..stripe.order(2)
    };
    let result = stripe.rebuild(order).await;
    assert!(
        matches!(result.result, Err(RebuildFailure::Decoding(_))),
        "{result:?}"
    );
    stripe.check_nothing_is_stored().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shard_token_allows_one_reader_to_read_one_copy() {
    let stripe = Stripe::store(&[]).await;
    let (source, other) = (&stripe.agents[0].agent, copy(1, 40));
    put_ok(source, other, 1000, 1).await;
    let allowed = ShardReadRequest {
        session: SESSION,
        source: vendor_of(0),
        reader: REBUILDER,
        copy: copy_of(0),
        access_token: shard_token(0, REBUILDER, false),
    };
    assert!(source.read_shard(allowed.clone()).await.is_ok());
    for request in [
        ShardReadRequest {
            copy: other,
            ..allowed.clone()
        },
        ShardReadRequest {
            reader: VendorId(2),
            ..allowed.clone()
        },
        ShardReadRequest {
            access_token: read_token(vendor_of(0)),
            ..allowed.clone()
        },
    ] {
        let refusal = source.read_shard(request).await.err();
        assert!(
            matches!(refusal, Some(ChunkRejection::AccessToken(_))),
            "{refusal:?}"
        );
    }
    let ordinary = ReadRequest {
        session: SESSION,
        access_token: allowed.access_token,
        copy: other,
        first_frame: 0,
        frames: 1,
        request_id: 0,
    };
    assert!(matches!(
        source.read(ordinary).await.err(),
        Some(ChunkRejection::AccessToken(_))
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn source_at_its_monthly_limit_serves_only_urgent_rebuilds() {
    let mut stripe = Stripe::store(&[]).await;
    stripe.restart_at(96, vendor_of(0)).await;
    let result = stripe.rebuild(stripe.order(1)).await;
    assert_eq!(
        result.faults,
        [(0, SourceFault::Unavailable(ChunkRejection::Overloaded))]
    );
    stripe.check_rebuilt(1, &result).await;

    let mut urgent = stripe.order(2);
    urgent.sources[0].access_token = shard_token(0, REBUILDER, true);
    let result = stripe.rebuild(urgent).await;
    assert_eq!(result.faults, []);
    stripe.check_rebuilt(2, &result).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rebuilder_that_has_used_up_its_monthly_limit_reads_no_source() {
    // Reading the wrong shard would be reported as a fault.
    let mut stripe = Stripe::store(&[1]).await;
    stripe.restart_at(100, REBUILDER).await;
    let RebuildResult { faults, result, .. } = stripe.rebuild(stripe.order(0)).await;
    assert_eq!(faults, []);
    assert!(
        matches!(
            result,
            Err(RebuildFailure::NotStored(ChunkRejection::Full { .. }))
        ),
        "{result:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn order_is_not_started_while_another_rebuild_uses_all_reads() {
    let stripe = Stripe::store(&[]).await;
    let slow = stripe.order_that_stalls_all_reads();
    let RunningAgent { agent, metad, .. } = stripe.rebuilder();
    metad.with(|state| state.rebuild = vec![slow, stripe.order(1)]);
    agent.trigger_heartbeat();
    metad
        .until("a rebuild is running", |state| state.rebuilding > 0)
        .await;
    metad.exchange(agent).await;
    assert_eq!(
        metad.with(|state| (state.rebuilding, state.rebuilt.len())),
        (1, 0)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_off_site_copy_is_not_overtaken_by_a_chunk_with_a_lower_id() {
    let stripe = Stripe::store(&[]).await;
    let slow = stripe.order_that_stalls_all_reads();
    // These need all reads too, so they run one at a time. They fail at once, because they have no sources.
    let off_site = |lease| {
        let mut order = slow.clone();
        order.header.chunk = copy(lease, 1).chunk;
        order.shard = WHOLE_CHUNK;
        order.sources.clear();
        order
    };
    let (earlier, later) = (off_site(9), off_site(2));
    let RunningAgent { agent, metad, .. } = stripe.rebuilder();
    for order in [&slow, &earlier, &later] {
        metad.with(|state| state.rebuild.push(order.clone()));
        metad.exchange(agent).await;
    }
    assert!(metad.with(|state| state.rebuilt.is_empty()));

    metad
        .until("all orders have a result", |state| state.rebuilt.len() >= 3)
        .await;
    let finished = metad.with(|state| Vec::from_iter(state.rebuilt.iter().map(|result| Some(result.copy))));
    let position = |order: &RebuildOrder| finished.iter().position(|copy| *copy == order.copy()).unwrap();
    assert!(position(&earlier) < position(&later), "{finished:?}");
}
