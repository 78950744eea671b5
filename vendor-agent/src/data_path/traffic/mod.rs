//! The owner's limits on the agent's network traffic.
//!
//! The rates are applied to the bytes of chunks and backups, not to sockets. Heartbeats, audits, proofs and pings
//! therefore never wait behind a chunk, and it makes no difference which side opened a connection. A chunk
//! that is received slowly slows its sender down through HTTP/2 flow control. The monthly usage is counted at
//! the sockets, so it includes everything.
//!
//! The leader and the gateways avoid a vendor according to its [`TrafficState`]. The agent enforces the same
//! rules itself, because their information is a heartbeat old. It uses errors
//! that count neither as damage nor as a failure.

mod meter;
mod pacer;
mod usage;

pub(crate) use meter::Meter;
pub(crate) use usage::record_usage;
pub use usage::saved_backup_traffic;

use crate::config::Config;
use crate::environment::{ChunkParts, StoredBytes};
use crate::metrics::Metrics;
use crate::storage::device::data_dir::DataDir;
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use pacer::Pacer;
use parking_lot::Mutex;
use prometheus::IntGaugeVec;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::SystemTime;
use ullage_metrics::GaugeSeries as _;
use ullage_model::ids::ChunkId;
use ullage_model::traffic::{TrafficReport, TrafficState};
use ullage_model::units::{format_bytes, stored_bytes};
use ullage_protocol::chunk::{ChunkHeader, ChunkPart, ChunkRejection};
use usage::Usage;

/// The initial window of HTTP/2, which a sender may use before it has received the settings.
const WINDOW_BYTES_MIN: u32 = 64 * 1024;

/// The limits and the usage of one agent.
pub(crate) struct Traffic {
    /// The settings, without usage.
    limits: TrafficReport,
    upload: Option<Arc<Pacer>>,
    download: Option<Arc<Pacer>>,
    usage: Mutex<Usage>,
    /// The chunks with only one copy left that this vendor must send or receive.
    urgent: Arc<Mutex<BTreeSet<ChunkId>>>,
    month_bytes: IntGaugeVec,
}

impl Traffic {
    /// Continues with the usage that is saved in `data_dir`.
    pub(crate) fn load(config: &Config, data_dir: &DataDir, metrics: &Metrics) -> Self {
        let usage = data_dir.traffic().unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read this month's traffic; counting from zero");
            None
        });
        let limit = |value: u64| (value > 0).then_some(value);
        let traffic = Self {
            limits: TrafficReport {
                upload_rate: limit(config.upload_rate),
                download_rate: limit(config.download_rate),
                monthly_limit: limit(config.monthly_traffic),
                ..TrafficReport::default()
            },
            upload: Pacer::new(config.upload_rate).map(Arc::new),
            download: Pacer::new(config.download_rate).map(Arc::new),
            usage: Mutex::new(usage.unwrap_or_default()),
            urgent: Arc::default(),
            month_bytes: metrics.month_traffic_bytes.clone(),
        };
        traffic.update_metrics(&traffic.report());
        traffic
    }

    /// The limits and this month's usage.
    pub(crate) fn report(&self) -> TrafficReport {
        let usage = *self.usage.lock();
        TrafficReport {
            sent_bytes: usage.sent_bytes,
            received_bytes: usage.received_bytes,
            ..self.limits
        }
    }

    fn state(&self) -> TrafficState {
        match self.limits.monthly_limit {
            None => TrafficState::Normal,
            Some(_) => self.report().state(),
        }
    }

    /// Adds the bytes sent and received, and returns the new usage.
    fn record(&self, now: SystemTime, bytes: (u64, u64)) -> Usage {
        let before = self.state();
        self.usage.lock().add(now, bytes);
        let report = self.report();
        self.update_metrics(&report);
        if report.state() != before {
            let (state, used) = (report.state().name(), format_bytes(report.used_bytes()));
            tracing::info!(state, used, "the state of the monthly traffic limit has changed");
        }
        *self.usage.lock()
    }

    fn update_metrics(&self, report: &TrafficReport) {
        self.month_bytes.set(&["sent"], report.sent_bytes);
        self.month_bytes.set(&["received"], report.received_bytes);
    }

    /// Replaces the list of urgent chunks with that of the latest heartbeat response.
    pub(crate) fn set_urgent(&self, chunks: Vec<ChunkId>) {
        *self.urgent.lock() = chunks.into_iter().collect();
    }

    /// Whether the leader has listed `chunk` as having only one copy left.
    pub(crate) fn is_urgent(&self, chunk: ChunkId) -> bool {
        self.urgent.lock().contains(&chunk)
    }

    /// Rejects a client's read at the monthly limit.
    pub(crate) fn check_read(&self) -> Result<(), ChunkRejection> {
        match self.state() {
            TrafficState::Normal | TrafficState::NearLimit => Ok(()),
            TrafficState::AtLimit | TrafficState::Exhausted => Err(ChunkRejection::Overloaded),
        }
    }

    /// Rejects a client's chunk near the monthly limit. The leader's moves, which have no request ID, are
    /// accepted until the reserve is used up: the leader orders only urgent ones, and they may arrive before
    /// the list that contains them.
    pub(crate) fn check_write(&self, header: &ChunkHeader) -> Result<(), ChunkRejection> {
        match self.state() {
            TrafficState::Normal => Ok(()),
            TrafficState::NearLimit | TrafficState::AtLimit if header.request_id == 0 => Ok(()),
            _ => Err(ChunkRejection::Full {
                needed: stored_bytes(header.plaintext_bytes),
            }),
        }
    }

    /// Refuses to send a copy to another vendor at the monthly limit, unless it is urgent and some reserve is
    /// left.
    pub(crate) fn check_move(&self, chunk: ChunkId) -> Result<(), ChunkRejection> {
        self.check_upload(self.is_urgent(chunk))
    }

    /// Like [`Traffic::check_move`], for a transfer whose urgency is known.
    pub(crate) fn check_upload(&self, is_urgent: bool) -> Result<(), ChunkRejection> {
        match self.state() {
            TrafficState::Normal | TrafficState::NearLimit => Ok(()),
            TrafficState::AtLimit if is_urgent => Ok(()),
            TrafficState::AtLimit | TrafficState::Exhausted => Err(ChunkRejection::Overloaded),
        }
    }

    /// Returns the HTTP/2 window for incoming chunks, at most `usual`. A sender fills it at the speed of the
    /// link, so it holds only half a second of the download rate.
    pub(crate) fn receive_window(&self, usual: u32) -> u32 {
        let bytes = self
            .limits
            .download_rate
            .and_then(|rate| u32::try_from(rate / 2).ok());
        bytes.map_or(usual, |bytes| bytes.max(WINDOW_BYTES_MIN).min(usual))
    }

    /// Applies the upload rate to a client's read.
    pub(crate) fn pace_read(&self, stored: StoredBytes) -> StoredBytes {
        pace_bytes(self.upload.as_ref(), stored, false)
    }

    pub(crate) fn paces_reads(&self) -> bool {
        self.upload.is_some()
    }

    /// Applies the upload rate to a chunk that is sent to another vendor.
    pub(crate) fn pace_upload(&self, chunk: ChunkId, parts: ChunkParts) -> ChunkParts {
        self.pace_chunk(self.upload.as_ref(), chunk, parts)
    }

    /// Applies the download rate to a chunk that is being received.
    pub(crate) fn pace_download(&self, chunk: ChunkId, parts: ChunkParts) -> ChunkParts {
        self.pace_chunk(self.download.as_ref(), chunk, parts)
    }

    /// Applies the upload rate to a shard that another vendor reads for a rebuild.
    pub(crate) fn pace_shard_upload(&self, stored: StoredBytes, is_urgent: bool) -> StoredBytes {
        pace_bytes(self.upload.as_ref(), stored, is_urgent)
    }

    /// Applies the download rate to a source of the shard `rebuilt`.
    pub(crate) fn pace_shard_download(&self, rebuilt: ChunkId, stored: StoredBytes) -> StoredBytes {
        pace_bytes(self.download.as_ref(), stored, self.is_urgent(rebuilt))
    }

    pub(crate) fn accepts_backups(&self) -> bool {
        self.state() == TrafficState::Normal
    }

    /// Attributes `bytes`, which the meter counts too, to backups of the metadata.
    pub(crate) fn count_backup(&self, bytes: u64) {
        let mut usage = self.usage.lock();
        usage.backup_bytes = usage.backup_bytes.saturating_add(bytes);
    }

    /// Waits until the upload rate allows `data` of a backup.
    pub(crate) async fn pace_backup_upload(&self, data: Bytes) {
        pace_message(self.upload.as_deref(), data).await;
    }

    /// Waits until the download rate allows `data` of a backup.
    pub(crate) async fn pace_backup_download(&self, data: Bytes) {
        pace_message(self.download.as_deref(), data).await;
    }

    fn pace_chunk(&self, pacer: Option<&Arc<Pacer>>, chunk: ChunkId, parts: ChunkParts) -> ChunkParts {
        let Some(pacer) = pacer else {
            return parts;
        };
        let urgent = Arc::clone(&self.urgent);
        let is_urgent = move || urgent.lock().contains(&chunk);
        let data = |part| match part {
            ChunkPart::Data(bytes) => Ok(bytes),
            end @ ChunkPart::End(_) => Err(end),
        };
        paced(Arc::clone(pacer), parts, is_urgent, data, ChunkPart::Data)
    }
}

async fn pace_message(pacer: Option<&Pacer>, mut data: Bytes) {
    while let Some(pacer) = pacer.filter(|_| !data.is_empty()) {
        pacer.next_slice(&mut data, true).await;
    }
}

fn pace_bytes(pacer: Option<&Arc<Pacer>>, stored: StoredBytes, is_urgent: bool) -> StoredBytes {
    match pacer {
        None => stored,
        Some(pacer) => paced(Arc::clone(pacer), stored, move || is_urgent, Ok, |bytes| bytes),
    }
}

/// Yields `items` in slices at the pacer's rate. `data` returns the bytes of an item, or the item if it has
/// none; `item` wraps a slice in an item.
fn paced<T: Send + 'static>(
    pacer: Arc<Pacer>,
    items: BoxStream<'static, Result<T, ChunkRejection>>,
    is_urgent: impl Fn() -> bool + Send + 'static,
    data: fn(T) -> Result<Bytes, T>,
    item: fn(Bytes) -> T,
) -> BoxStream<'static, Result<T, ChunkRejection>> {
    let state = (pacer, items, is_urgent, Bytes::new());
    let slices = futures::stream::unfold(state, move |(pacer, mut items, is_urgent, mut rest)| async move {
        while rest.is_empty() {
            let unchanged = match items.next().await?.map(data) {
                Ok(Ok(bytes)) => {
                    rest = bytes;
                    continue;
                }
                Ok(Err(without_bytes)) => Ok(without_bytes),
                Err(refusal) => Err(refusal),
            };
            return Some((unchanged, (pacer, items, is_urgent, rest)));
        }
        let is_urgent_now = is_urgent();
        let slice = pacer.next_slice(&mut rest, is_urgent_now).await;
        Some((Ok(item(slice)), (pacer, items, is_urgent, rest)))
    });
    slices.fuse().boxed()
}
