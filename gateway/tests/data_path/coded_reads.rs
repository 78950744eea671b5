//! Tests of reads of erasure-coded objects, while vendors are offline, frozen or slow, or return wrong bytes.

use super::CHUNK;
use crate::support::agents::MockAgentClient;
use crate::support::harness::{Harness, Setup, parts};
use crate::support::metad::classes;
use crate::support::random::Random;
use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _, stream};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_gateway_core::cluster::agent_client::{AgentClient, ChunkStream, ReportStream, StoredStream};
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::error::Error;
use ullage_gateway_core::limits::{READ_BLOCK_BYTES, READ_MEMORY};
use ullage_model::admin::AdminCommand;
use ullage_model::fat::rows::{ChunkRow, ClassRow, CopyState};
use ullage_model::ids::{CopyId, VendorId};
use ullage_model::limits::FRAME_BYTES;
use ullage_model::namespace::lookup::{ByteRange, SpanLocation};
use ullage_model::namespace::request::Conditions;
use ullage_model::units::stored_bytes;
use ullage_protocol::chunk::{ChunkHeader, ChunkRejection, DownloadConfirmation, ReadRequest};

const SECOND: Duration = Duration::from_secs(1);
/// The plaintext size of a shard of a full chunk at 4+2.
const SHARD: u64 = CHUNK / 4;
const SHARD_FRAMES: u64 = SHARD / FRAME_BYTES;

/// How a vendor responds to reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    Offline,
    /// It never responds.
    Frozen,
    /// It sends one byte per second.
    Trickles,
    /// It sends only half of each response.
    Truncates,
    /// It changes every byte.
    Lies,
    /// It changes every byte unless the whole shard is requested, which is when a digest could expose it.
    LiesInRanges,
}

/// A gateway's client that records its reads and injects trouble into them.
#[derive(Debug)]
struct TroubledClient {
    inner: MockAgentClient,
    troubles: BTreeMap<VendorId, Trouble>,
    /// Copies that their vendors report as not found.
    lost: Mutex<BTreeSet<CopyId>>,
    /// The vendor and the number of frames of each read.
    requests: Mutex<Vec<(VendorId, u64)>>,
    /// The last total that was confirmed to each vendor.
    confirmed: Mutex<BTreeMap<VendorId, u64>>,
}

impl AgentClient for TroubledClient {
    fn put_chunk(
        &self,
        to: VendorId,
        header: ChunkHeader,
        parts: ChunkStream,
    ) -> BoxFuture<'static, Result<ReportStream, ChunkRejection>> {
        self.inner.put_chunk(to, header, parts)
    }

    fn confirm_downloads(
        &self,
        to: VendorId,
        confirmation: DownloadConfirmation,
    ) -> BoxFuture<'static, Result<(), ChunkRejection>> {
        self.confirmed.lock().insert(to, confirmation.total_bytes);
        std::future::ready(Ok(())).boxed()
    }

    fn read(
        &self,
        to: VendorId,
        request: ReadRequest,
    ) -> BoxFuture<'static, Result<StoredStream, ChunkRejection>> {
        let frames = u64::from(request.frames);
        self.requests.lock().push((to, frames));
        if self.lost.lock().contains(&request.copy) {
            return std::future::ready(Err(ChunkRejection::NotFound(request.copy))).boxed();
        }
        let honest = self.inner.read(to, request);
        let invert = |bytes: Bytes| Bytes::from_iter(bytes.iter().map(|byte| !byte));
        let change: fn(Bytes) -> Bytes = match self.troubles.get(&to) {
            None => return honest,
            Some(Trouble::LiesInRanges) if frames == SHARD_FRAMES => return honest,
            Some(Trouble::Offline) => return async { Err(ChunkRejection::Link("down".to_owned())) }.boxed(),
            Some(Trouble::Frozen) => return std::future::pending().boxed(),
            Some(Trouble::Trickles) => {
                let trickle =
                    stream::repeat(()).then(|()| sleep(SECOND).map(|()| Ok(Bytes::from_static(&[0]))));
                return async { Ok(trickle.boxed()) }.boxed();
            }
            Some(Trouble::Truncates) => return honest.map_ok(|stored| truncate(stored).boxed()).boxed(),
            Some(Trouble::Lies | Trouble::LiesInRanges) => invert,
        };
        honest
            .map_ok(move |stored| stored.map(move |bytes| bytes.map(change)).boxed())
            .boxed()
    }
}

fn truncate(stored: StoredStream) -> impl futures::Stream<Item = Result<Bytes, ChunkRejection>> {
    stored
        .take(1)
        .map(|bytes| bytes.map(|bytes| bytes.slice(..bytes.len() / 2)))
}

/// An object in a 4+2 class on six vendors.
pub struct Coded {
    pub writer: Harness,
    body: Bytes,
}

impl Coded {
    pub async fn new(bytes: u64) -> Self {
        let writer = Harness::new(Setup {
            vendors: 6,
            ..Setup::default()
        })
        .await;
        set_class(&writer, Some(4)).await;
        sleep(30 * SECOND).await;
        let body = Bytes::new();
        let mut coded = Self { writer, body };
        coded.replace(bytes).await;
        coded
    }

    pub async fn replace(&mut self, bytes: u64) {
        self.body = self.writer.body(bytes);
        let put = self
            .writer
            .put_as("key", &self.body, "CODED", Conditions::default());
        put.await.unwrap();
    }

    /// Returns the current row of the first chunk.
    pub async fn row(&self) -> ChunkRow {
        let Harness { store, bucket, .. } = &self.writer;
        let found = store
            .head(bucket, &self.writer.name("key"))
            .await
            .unwrap()
            .found()
            .unwrap();
        match store.locate(&found.version, 0).await.unwrap().remove(0).place {
            SpanLocation::Chunk { row, .. } => row,
            SpanLocation::Inline(_) => panic!("the object is stored inline"),
        }
    }

    /// Starts a gateway that knows nothing about the vendors yet, and has trouble with those that hold the given
    /// shards of the first chunk.
    pub async fn reader(&self, troubles: &[(u8, Trouble)]) -> Reader {
        let row = self.row().await;
        let client = Arc::new(TroubledClient {
            inner: MockAgentClient(Arc::clone(&self.writer.agents)),
            troubles: troubles
                .iter()
                .map(|&(shard, trouble)| (holder(&row, shard), trouble))
                .collect(),
            lost: Mutex::default(),
            requests: Mutex::default(),
            confirmed: Mutex::default(),
        });
        let mut parts = parts(&self.writer.metad, &self.writer.agents, &Setup::default());
        parts.name = "reader".to_owned();
        parts.agents = Arc::<TroubledClient>::clone(&client);
        let gateway = Harness {
            agents: Arc::clone(&self.writer.agents),
            metad: Arc::clone(&self.writer.metad),
            bucket: Arc::clone(&self.writer.bucket),
            random: Random::new(1),
            metrics: parts.metrics.clone(),
            store: Store::start(parts).await.unwrap(),
        };
        let body = self.body.clone();
        Reader {
            gateway,
            client,
            body,
        }
    }

    /// Waits for reports to reach the FAT, and returns the shards of the first chunk that are not good.
    async fn blamed(&self) -> BTreeSet<u8> {
        sleep(3 * SECOND).await;
        let row = self.row().await;
        let is_good = |shard| {
            row.copies
                .iter()
                .any(|it| it.shard() == Some(shard) && it.state == CopyState::Good)
        };
        (0..row.shape().unwrap().shards())
            .filter(|&shard| !is_good(shard))
            .collect()
    }
}

/// Creates or changes the class, with two parity shards, or with three copies if `data_shards` is `None`.
pub async fn set_class(gateway: &Harness, data_shards: Option<u32>) {
    let copies = data_shards.unwrap_or(1) + 2;
    let class = ClassRow {
        name: "CODED".to_owned(),
        data_shards,
        copies,
        write_quorum: copies,
        zones: 1,
        ..classes().remove(0)
    };
    let command = AdminCommand::SetClass(Box::new(class));
    gateway.store.administer(command).await.unwrap();
}

pub fn holder(row: &ChunkRow, shard: u8) -> VendorId {
    let copy = row.copies.iter().find(|copy| copy.shard() == Some(shard));
    copy.unwrap().vendor
}

pub struct Reader {
    gateway: Harness,
    client: Arc<TroubledClient>,
    body: Bytes,
}

impl Reader {
    /// Reads a range, checks its bytes, and returns the requests that were sent for it.
    pub async fn read(&self, first: u64, bytes: u64) -> Vec<(VendorId, u64)> {
        let case = format!(
            "{first}+{bytes} of {} with {:?}",
            self.body.len(),
            self.client.troubles
        );
        let read = self.gateway.get_range("key", first, bytes).await;
        let read = read.unwrap_or_else(|error| panic!("{case}: {error}")).unwrap();
        let end = first.saturating_add(bytes).min(self.body.len() as u64);
        assert!(read == self.body.slice(first as usize..end as usize), "{case}");
        std::mem::take(&mut self.client.requests.lock())
    }
}

fn pairs(shards: u8) -> impl Iterator<Item = (u8, u8)> {
    (0..shards).flat_map(move |one| (one + 1..shards).map(move |other| (one, other)))
}

#[tokio::test(start_paused = true)]
async fn healthy_reads_decode_nothing_and_touch_only_the_shards_in_range() {
    let coded = Coded::new(2 * CHUNK).await;
    let (row, reader) = (coded.row().await, coded.reader(&[]).await);
    let from = |shard, frames| (holder(&row, shard), frames);
    assert_eq!(reader.read(0, 1).await, [from(0, 1)]);
    assert_eq!(reader.read(SHARD, SHARD).await, [from(1, SHARD_FRAMES)]);
    assert_eq!(reader.read(3 * SHARD - 1, 2).await, [from(2, 1), from(3, 1)]);
    assert_eq!(
        reader.read(0, CHUNK).await,
        [0, 1, 2, 3].map(|shard| from(shard, SHARD_FRAMES))
    );
    reader.read(1, u64::MAX).await;
    assert_eq!(reader.gateway.metrics.decoded_bytes.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn reads_survive_every_loss_of_two_shards_at_boundary_lengths_and_ranges() {
    let mut coded = Coded::new(CHUNK).await;
    // Short shards, the last with part of a frame or one byte; four full shards; a last shard that lacks whole frames.
    for bytes in [
        2 * FRAME_BYTES - 1,
        4 * FRAME_BYTES + 1,
        16 * FRAME_BYTES,
        16 * FRAME_BYTES + 1,
        CHUNK - 1,
    ] {
        coded.replace(bytes).await;
        let shape = coded.row().await.shape().unwrap();
        let shard = u64::from(shape.shard_frames) * FRAME_BYTES;
        for (one, other) in pairs(shape.shards()) {
            let reader = coded
                .reader(&[(one, Trouble::Offline), (other, Trouble::Offline)])
                .await;
            for (first, length) in [(0, bytes), (0, bytes), (1, bytes), (shard - 1, 2), (bytes - 1, 1)] {
                reader.read(first, length).await;
            }
            let has_decoded = reader.gateway.metrics.decoded_bytes.get() > 0;
            assert_eq!(
                has_decoded,
                one < shape.data_shards,
                "{one} and {other} of {shape:?}"
            );
        }
    }
    assert_eq!(coded.blamed().await, BTreeSet::new());
}

#[tokio::test(start_paused = true)]
async fn read_fails_if_three_shards_are_missing_unless_its_range_avoids_them() {
    let coded = Coded::new(CHUNK).await;
    let reader = coded
        .reader(&[0, 1, 4].map(|shard| (shard, Trouble::Offline)))
        .await;
    let outcome = reader.gateway.get("key").await;
    assert!(matches!(outcome, Err(Error::Unreadable { .. })), "{outcome:?}");
    reader.read(2 * SHARD, 2 * SHARD).await;
}

#[tokio::test(start_paused = true)]
async fn small_object_is_read_with_one_request_per_data_shard_and_verified_before_its_first_byte() {
    for (frames, data_shards) in [(2, 2), (4, 2), (8, 4)] {
        let coded = Coded::new(frames * FRAME_BYTES).await;
        let row = coded.row().await;
        let expected = (0..data_shards).map(|shard| (holder(&row, shard), frames / u64::from(data_shards)));
        assert_eq!(
            coded.reader(&[]).await.read(0, u64::MAX).await,
            Vec::from_iter(expected)
        );

        let all_but_the_first = [1, 2, 3].map(|shard| (shard, Trouble::Offline));
        let reader = coded.reader(&all_but_the_first).await;
        let first = reader.gateway.open_stream("key").await.next().await;
        assert!(matches!(first, Err(Error::Unreadable { .. })), "{frames} frames");
    }
}

#[tokio::test(start_paused = true)]
async fn small_object_is_read_around_slow_and_wrong_shards() {
    for trouble in [
        Trouble::Frozen,
        Trouble::Trickles,
        Trouble::Truncates,
        Trouble::Lies,
    ] {
        let coded = Coded::new(2 * FRAME_BYTES).await;
        let reader = coded.reader(&[(0, trouble), (1, trouble)]).await;
        let began = Instant::now();
        reader.read(0, u64::MAX).await;
        assert!(
            began.elapsed() < 4 * SECOND,
            "{:?} with {trouble:?}",
            began.elapsed()
        );
        let liars = (0..2).filter(|_| trouble == Trouble::Lies);
        assert_eq!(coded.blamed().await, BTreeSet::from_iter(liars), "{trouble:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn slow_vendors_are_bypassed_within_seconds_and_not_blamed() {
    let coded = Coded::new(CHUNK).await;
    for trouble in [Trouble::Frozen, Trouble::Trickles, Trouble::Truncates] {
        for (one, other) in [(0, 1), (0, 4), (3, 5)] {
            for (first, bytes) in [(0, CHUNK), (u64::from(one) * SHARD, 1)] {
                let reader = coded.reader(&[(one, trouble), (other, trouble)]).await;
                let began = Instant::now();
                reader.read(first, bytes).await;
                let took = began.elapsed();
                assert!(
                    took < 4 * SECOND,
                    "{took:?} with {trouble:?} at {one} and {other}"
                );
            }
        }
    }
    assert_eq!(coded.blamed().await, BTreeSet::new());
}

#[tokio::test(start_paused = true)]
async fn long_degraded_read_transfers_no_more_than_a_healthy_one_and_skips_known_dead_vendors() {
    let coded = Coded::new(8 * CHUNK).await;
    for trouble in [Trouble::Offline, Trouble::Frozen] {
        let reader = coded.reader(&[(0, trouble), (2, trouble)]).await;
        reader.read(0, CHUNK).await;
        let began = Instant::now();
        let requests = reader.read(0, u64::MAX).await;
        assert!(began.elapsed() < SECOND / 2, "{trouble:?}: {:?}", began.elapsed());
        assert!(
            requests
                .iter()
                .all(|(vendor, _)| !reader.client.troubles.contains_key(vendor))
        );
        let frames: u64 = requests.iter().map(|(_, frames)| frames).sum();
        assert_eq!(frames * FRAME_BYTES, 8 * CHUNK, "{trouble:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn wrong_shards_never_reach_the_client_and_only_their_vendors_are_blamed() {
    for (one, other) in pairs(6).filter(|&(one, _)| one < 4) {
        let coded = Coded::new(CHUNK).await;
        let reader = coded
            .reader(&[(one, Trouble::Lies), (other, Trouble::Lies)])
            .await;
        reader.read(u64::from(one) * SHARD + 1, 1).await;
        reader.read(0, CHUNK).await;
        // The second parity shard is not needed while the first is good.
        let proven = [one, other].into_iter().filter(|&shard| shard != 5).collect();
        assert_eq!(coded.blamed().await, proven);
    }
}

#[tokio::test(start_paused = true)]
async fn wrong_parity_is_blamed_only_if_it_fails_its_digest() {
    let coded = Coded::new(CHUNK).await;
    let reader = coded
        .reader(&[(1, Trouble::Offline), (4, Trouble::LiesInRanges)])
        .await;
    // The vendor passes the digest check, so nothing is proven, but the bytes that passed are decoded.
    reader.read(SHARD, 1).await;
    assert_eq!(reader.gateway.metrics.decode_mismatches.get(), 1);
    assert_eq!(coded.blamed().await, BTreeSet::new());

    let reader = coded.reader(&[(1, Trouble::Offline), (4, Trouble::Lies)]).await;
    let offline = holder(&coded.row().await, 1);
    coded.writer.metad.make_stale(offline).await;
    reader.gateway.store.refresh().await.unwrap();
    reader.read(0, CHUNK).await;
    assert_eq!(coded.blamed().await, BTreeSet::from([4]));
}

#[tokio::test(start_paused = true)]
async fn degraded_reads_complete_while_they_hold_all_read_memory() {
    let coded = Coded::new(CHUNK).await;
    let reader = coded.reader(&[(0, Trouble::Frozen)]).await;
    let clients = (0..READ_MEMORY / READ_BLOCK_BYTES.short + 20).map(|_| reader.read(0, SHARD));
    join_all(clients).await;
}

#[tokio::test(start_paused = true)]
async fn read_continues_when_its_chunk_is_converted_to_another_layout() {
    for (from, to) in [
        (None, Some(4)),
        (Some(4), Some(3)),
        (Some(3), Some(4)),
        (Some(4), None),
    ] {
        let mut coded = Coded::new(CHUNK).await;
        set_class(&coded.writer, from).await;
        coded.replace(CHUNK).await;
        let (old, reader) = (coded.row().await, coded.reader(&[]).await);
        let gateway = &reader.gateway;
        let range = ByteRange::From {
            first: 0,
            bytes: CHUNK,
        };
        let opened = gateway
            .store
            .open(&gateway.bucket, gateway.name("key"), range)
            .await;
        let mut stream = opened.unwrap().found().unwrap().read(0, CHUNK);

        set_class(&coded.writer, to).await;
        let began = Instant::now();
        while coded.row().await.chunk == old.chunk {
            assert!(
                began.elapsed() < 60 * SECOND,
                "{from:?} was not converted to {to:?}"
            );
            sleep(SECOND).await;
        }
        // The old copies are kept for a registered read, so their loss has to be simulated.
        let mut lost: BTreeSet<CopyId> = old.copies.iter().map(|copy| old.copy_id(copy)).collect();
        let new = coded.row().await;
        let second_shard = new.copies.iter().filter(|copy| copy.shard() == Some(1));
        lost.extend(second_shard.map(|copy| new.copy_id(copy)));
        *reader.client.lost.lock() = lost;

        let mut read = Vec::new();
        while let Some(bytes) = stream.next().await.unwrap() {
            read.extend_from_slice(&bytes);
        }
        assert!(read == coded.body, "{from:?} to {to:?}");
        assert_eq!(
            gateway.metrics.decoded_bytes.get() > 0,
            to.is_some(),
            "{from:?} to {to:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn shards_are_confirmed_only_after_they_are_verified() {
    let coded = Coded::new(CHUNK).await;
    let row = coded.row().await;
    let each = |shards: [u8; 4], bytes| {
        BTreeMap::from(shards.map(|shard| (holder(&row, shard), stored_bytes(bytes))))
    };
    let confirmed = async |reader: &Reader, bytes: u64| {
        reader.read(0, bytes).await;
        sleep(6 * SECOND).await;
        reader.client.confirmed.lock().clone()
    };
    let healthy = coded.reader(&[]).await;
    assert_eq!(confirmed(&healthy, CHUNK).await, each([0, 1, 2, 3], SHARD));

    // The first read decodes one frame, and the second, which knows of the failure, the whole stripe.
    let degraded = coded.reader(&[(0, Trouble::Offline)]).await;
    degraded.read(0, 1).await;
    assert_eq!(
        confirmed(&degraded, CHUNK).await,
        each([1, 2, 3, 4], FRAME_BYTES + SHARD)
    );

    // The frames of the failed decoding are not confirmed, but the shards that then match their digests are.
    let deceived = coded.reader(&[(0, Trouble::Lies), (4, Trouble::Lies)]).await;
    assert_eq!(confirmed(&deceived, 1).await, each([1, 2, 3, 5], SHARD));
}
