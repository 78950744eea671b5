//! The gateway's fixed limits and timeouts. Those shared with other services are in `ullage_model::limits`.

use std::time::Duration;
use ullage_model::limits::{
    CHUNK_BYTES_MAX, FRAME_BYTES, INLINE_BYTES_MAX, LEASE_MS, READER_MS, SESSION_MS, SESSION_WINDOW,
};
use ullage_protocol::backoff::Backoff;

/// The memory budget for chunks being uploaded on an ordinary machine, in plaintext bytes. It is enough for fast clients.
pub const UPLOAD_MEMORY_DEFAULT: u64 = 256 * 1024 * 1024;
/// The memory budget for read-ahead on an ordinary machine, in plaintext bytes.
pub const READ_MEMORY: u64 = 128 * 1024 * 1024 - DECODE_MEMORY;
/// The memory for decoding shards while [`READ_MEMORY`] is used up. Without it, the reads that hold that memory
/// would wait for each other.
pub const DECODE_MEMORY: u64 = 8 * 1024 * 1024;
/// The total size of the chunk buffers that may always be kept for reuse, in bytes.
pub const POOLED_BYTES: usize = 32 * 1024 * 1024;
/// Smaller buffers are not worth pooling.
pub const POOLED_BUFFER_BYTES_MIN: usize = 256 * 1024;
/// How long a request waits for memory before it fails with `SlowDown`.
pub const ADMISSION_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for an upload, which may wait for slow clients. It is below the 60 s timeout of the AWS SDKs.
pub const UPLOAD_ADMISSION_TIMEOUT: Duration = Duration::from_secs(45);
/// The maximum number of requests that wait for memory at once.
pub const ADMISSION_QUEUE: usize = 1024;
/// How long a request waits for memory before a slow client, or a tenant above its share, must release some.
pub const PREEMPTION_DELAY: Duration = Duration::from_secs(2);
/// The time for which an account's unused rate accumulates.
pub const RATE_LIMIT_BURST: Duration = Duration::from_secs(1);
/// The longest time for which a batch uses up its account's requests. Clients' retries must be able to outlast it.
pub const BATCH_DEBT_MAX: Duration = Duration::from_secs(2);
/// An account's new requests are rejected while its transfers pause for longer than this. It is below the 60 s
/// timeout of the AWS SDKs.
pub const THROTTLE_DELAY_MAX: Duration = Duration::from_secs(30);
/// The lowest limit on an account's bytes per second. Below it, a few concurrent transfers would time out.
pub const THROTTLE_BYTES_PER_S_MIN: u64 = 64 * 1024;
/// The maximum number of chunks of one body in flight. Every upload has memory for one, and borrows it for
/// the others.
pub const CHUNKS_IN_FLIGHT: usize = 4;
/// A slow disk may sync this much of one upload together. The consecutive chunks that give it so much form a *run*. While memory is
/// plentiful, two runs may be in flight, so that the client keeps sending during that sync.
pub const SYNC_BYTES: u64 = 16 * 1024 * 1024;
/// The limit on the plaintext of a run, which wide stripes reach first.
pub const RUN_BYTES: u64 = 64 * 1024 * 1024;
/// A vendor on the local network is pinged this often while a write waits for it.
pub const WRITE_PING_INTERVAL: Duration = Duration::from_millis(250);
/// If the ping gets no response for this long, the copy is also sent to a spare vendor.
pub const WRITE_PING_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a client may go without sending any of a request body, or without reading any of a response.
pub const CLIENT_IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// A client that sends a body more slowly than this lags (`pace.rs`).
pub const BODY_BYTES_PER_S_MIN: u64 = 32 * 1024;
/// The lag at which an upload gives its memory to the uploads that are waiting for it.
pub const UPLOAD_LAG_MAX: Duration = Duration::from_secs(1);
/// The lag at which a request gives up its connection, or the memory of its document, if others need them.
pub const BODY_LAG_MAX: Duration = Duration::from_secs(20);
/// A chunk that fills at this rate, after [`FAST_UPLOAD_DELAY`], keeps the memory for the bytes that are still to come.
pub const FAST_UPLOAD_BYTES_PER_S: u64 = 2 * 1024 * 1024;
pub const FAST_UPLOAD_DELAY: Duration = Duration::from_millis(100);
/// The buffer of a slower chunk grows by half, and at least by this much.
pub const UPLOAD_GROWTH_BYTES_MIN: u64 = 2 * FRAME_BYTES;
/// How often an idle upload checks whether other requests are waiting for memory.
pub const PRESSURE_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a client may go without reading a response before its read-ahead memory is given to waiting
/// requests. The data is fetched again when the client resumes.
pub const READ_IDLE_TIMEOUT_UNDER_PRESSURE: Duration = Duration::from_secs(2);
/// The number of response bytes that a connection holds as a copy while read memory is scarce. They are
/// outside any budget, and limited only by the number of connections.
pub const SENT_COPIED_BYTES: usize = 32 * 1024;
/// How long stored chunks may wait before their slice is committed. This is well below the TTL of a lease.
pub const SLICE_AGE_MAX: Duration = Duration::from_secs(10);
/// The number of frames in each message of an outgoing chunk. It is small enough for the hops of a chain to
/// overlap.
pub const FRAMES_PER_MESSAGE: usize = 8;
/// Chunks up to this size are sent directly to all their vendors in parallel, because latency matters more
/// than bandwidth for them.
pub const FAN_OUT_BYTES: u64 = 64 * 1024;
/// The minimum time that a chunk waits for its slow copies after it has reached its write quorum.
pub const QUORUM_GRACE_MIN: Duration = Duration::from_secs(2);
/// The maximum number of replacement copies that are tried under one chunk ID.
pub const RESENDS_PER_CHUNK: usize = 4;
/// How many times a chunk is resent under a new ID after every vendor has been tried.
pub const CHUNK_RESTARTS: u32 = 2;
/// The delay before a chunk is resent under a new ID.
pub const CHUNK_RESTART_DELAY: Duration = Duration::from_millis(200);
/// How many times a request is authorized again because settings changed concurrently.
pub const STALE_SETTINGS_RETRIES: u32 = 3;
/// How many times space is requested again because a vendor changed just after the leader chose it.
pub const OUTDATED_CHOICE_RETRIES: u32 = 3;
/// How many times a copy is restarted because its source changed concurrently.
pub const SOURCE_CHANGED_RETRIES: u32 = 4;
/// How many times the completion of an upload is restarted because its parts changed concurrently.
pub const PARTS_CHANGED_RETRIES: u32 = 4;
/// How long a command that is known not to have been applied is retried.
pub const SUBMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the gateway tries to resolve the unknown outcome of a command, whose commit may wait for a mirror's disk to spin up.
pub const RESOLVE_TIMEOUT: Duration = ullage_files::limits::SPIN_UP;
/// The timeout of a request for a provisional FAT, across all the nodes that are tried.
pub const METAD_ALLOCATE_TIMEOUT: Duration = ullage_protocol::calls::ALLOCATE.spec.timeout;
/// The maximum size of a hop's report: the receipts of one fsync group, each with up to 16 pieces.
pub const REPORT_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The maximum size of a vendor's error response.
pub const REFUSAL_BYTES_MAX: usize = 16 * 1024;
/// The timeout for connecting to another service, including handshakes. It is short because other nodes can
/// be tried.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The delay between attempts to open the first session.
pub const STARTUP_RETRY_DELAY: Duration = Duration::from_millis(500);
/// How often the failure to open the first session is logged.
pub const STARTUP_LOG_INTERVAL: Duration = Duration::from_secs(30);
/// The timeout for closing the session during shutdown.
pub const END_SESSION_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for fetching a page of a vendor's local FAT.
pub const LOCAL_FAT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a vendor may take to read a batch of copies and sign a storage proof for them.
pub const PROOF_TIMEOUT: Duration = Duration::from_secs(45);
/// The timeout of a UDP probe.
pub const UDP_PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout of an RPC probe, which is the fallback where UDP does not get through.
pub const RPC_PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The approximate interval between probes of each path.
pub const PROBE_INTERVAL: Duration = Duration::from_secs(10);
/// After this many consecutive UDP probes get no response, the path is probed by RPC.
pub const UDP_PROBES_LOST_MAX: u32 = 3;
/// From then on, one in this many probes tries UDP again.
pub const PROBES_PER_UDP_RETRY: u32 = 30;
pub const PROBES_IN_FLIGHT: usize = 16;
/// How often the addresses of the metadata nodes are refreshed.
pub const MEMBERS_REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// The delay between retries of a call to the metadata service.
pub const METAD_BACKOFF: Backoff = Backoff {
    first: Duration::from_millis(10),
    max: Duration::from_millis(500),
};
/// How many times a command is resubmitted under a new sequence number after the previous one was abandoned.
pub const ABANDONED_RETRIES: u32 = 5;
/// Limits on the sequence numbers issued since the session last reported its known outcomes to the metadata
/// service. At `renew_at` the session renews early, and at `wait_at` commands wait.
pub const SEQUENCES_UNREPORTED: SequenceLimits = SequenceLimits {
    renew_at: SESSION_WINDOW / 4,
    wait_at: SESSION_WINDOW - 1024,
};
pub struct SequenceLimits {
    pub renew_at: u64,
    pub wait_at: u64,
}
/// A renewal that is this late means that the metadata service is unavailable. An election is shorter.
pub const SESSION_RENEW_OVERDUE_AFTER: Duration = Duration::from_secs(5);
/// How often the session is renewed.
pub const SESSION_RENEW_INTERVAL: Duration = Duration::from_millis(SESSION_MS / 3);
/// The same in the preview of a restore. Only a renewal shows that a vendor has arrived, or that the preview has ended.
pub const PREVIEW_RENEW_INTERVAL: Duration = Duration::from_secs(1);
/// A session may have expired if its last successful renewal is this old.
pub const SESSION_MAY_EXPIRE_AFTER: Duration = Duration::from_millis(SESSION_MS);
/// The minimum interval between refreshes of the view that are caused by something missing from it.
pub const VIEW_REFRESH_INTERVAL_MIN: Duration = Duration::from_millis(250);
/// The minimum interval between reports of vendor traffic to the metadata service.
pub const TRANSFER_REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// How long a vendor may take to acknowledge a download confirmation.
pub const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a gateway that shuts down waits for its last traffic report.
pub const TRANSFER_REPORT_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);
/// A gateway records an access key's use at most this often, which is the accuracy of GetAccessKeyLastUsed.
pub const KEY_USE_RESOLUTION: Duration = Duration::from_secs(15 * 60);
/// How often a gateway reports the recorded uses of access keys to the metadata service.
pub const KEY_USE_REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// How long a gateway that shuts down waits for its last such report.
pub const KEY_USE_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a gateway with unused leased space polls for recalls. The leader waits 2.5 s for recalled space.
pub const RECALL_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How often the session maintains its leases and cleans up leftovers.
pub const SESSION_MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
/// The initial, maximum and minimum space that a lease of a class requests per vendor, in bytes.
pub const LEASE_BYTES: LeaseSizes = LeaseSizes {
    initial: 64 * 1024 * 1024,
    max: 64 * 1024 * 1024 * 1024,
    min: 16 * 1024 * 1024,
};
pub struct LeaseSizes {
    pub initial: u64,
    pub max: u64,
    pub min: u64,
}
/// If a lease is used up faster than this, the next one is twice as large.
pub const LEASE_GROWS_BELOW: Duration = Duration::from_secs(15);
/// Access tokens and leases stop being used this long before they expire, in ms of cluster time.
pub const TOKEN_EXPIRY_MARGIN_MS: u64 = 15_000;
/// A new lease is requested this long before the access tokens expire, in ms of cluster time.
pub const NEXT_LEASE_MARGIN_MS: u64 = 25_000;
/// Leases are renewed this long before they expire, in ms of cluster time.
pub const LEASE_RENEW_MARGIN_MS: u64 = LEASE_MS / 2;
/// A lease that has been unused for this long is returned.
pub const LEASE_IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// A lease with chunks that were sent but never committed is returned after this long, so that vendors
/// reclaim their disk space.
pub const DIRTY_LEASE_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum number of concurrent leases per class.
pub const LEASES_PER_CLASS: usize = 8;
/// How long an out-of-space result is cached before the metadata service is queried again.
pub const NO_SPACE_CACHE_TTL: Duration = Duration::from_millis(500);
/// How long a write waits for a provisional FAT, and how long the request for one is retried. It is as long
/// as a commit may take, so a stall of the metadata service that a commit survives does not fail a write that
/// needs a new lease.
pub const SPACE_WAIT_TIMEOUT: Duration = SUBMIT_TIMEOUT.saturating_add(RESOLVE_TIMEOUT);
/// The maximum length of each of the queues of leftover blobs and of damage reports that are waiting to be
/// sent.
pub const LEFTOVERS_MAX: usize = 65_536;
/// Plaintext bytes fetched by one read request when memory allows: `short` on slow or unmeasured links, `whole` (a chunk of the
/// default size) where links are not the limit, and otherwise `long`.
pub const READ_BLOCK_BYTES: BlockSizes = BlockSizes {
    short: 8 * FRAME_BYTES,
    long: 32 * FRAME_BYTES,
    whole: 128 * FRAME_BYTES,
};
pub struct BlockSizes {
    pub short: u64,
    pub long: u64,
    pub whole: u64,
}
/// How far one read may run ahead of its client, in chunks of its object.
pub const READ_AHEAD_CHUNKS: u64 = 2;
/// The upper limit on the read-ahead in plaintext bytes. Links with a large bandwidth-delay product get up to a quarter of the
/// read memory instead.
pub const READ_AHEAD_BYTES: u64 = 2 * READ_BLOCK_BYTES.whole;
/// The maximum number of blocks of one read in flight.
pub const READ_BLOCKS_IN_FLIGHT: usize = 64;
/// How long a read waits for memory while the reads that hold it wait for slow vendors. It is below the 60 s
/// timeout of the AWS SDKs.
pub const READ_ADMISSION_TIMEOUT: Duration = Duration::from_secs(45);
/// How long a transfer to or from a vendor may stall, with no data or reports, before another vendor is
/// tried: the default for a path without measurements, the minimum and the maximum. A vendor lets a chunk
/// wait up to 4 s for memory before it reports that it is overloaded, and the minimum leaves time for that
/// response.
pub const TRANSFER_STALL_TIMEOUT: StallTimeouts = StallTimeouts {
    initial: Duration::from_secs(6),
    min: Duration::from_secs(5),
    max: Duration::from_secs(10),
};
pub struct StallTimeouts {
    pub initial: Duration,
    pub min: Duration,
    pub max: Duration,
}
/// A read with no response after this long is hedged at another copy. This applies until the path has its own
/// measurements.
pub const HEDGE_DELAY_DEFAULT: Duration = Duration::from_millis(300);
/// The minimum and maximum hedge delay that is derived from a path's measurements.
pub const HEDGE_DELAY_RANGE: DelayRange = DelayRange {
    min: Duration::from_millis(50),
    max: Duration::from_secs(1),
};
pub struct DelayRange {
    pub min: Duration,
    pub max: Duration,
}
/// The budget for hedges of reads that are merely slow: the number of reads that earn one hedge, and the
/// maximum burst.
pub const HEDGE_BUDGET: HedgeLimits = HedgeLimits {
    reads_per_hedge: 20,
    burst: 8,
};
pub struct HedgeLimits {
    pub reads_per_hedge: u32,
    pub burst: u32,
}
/// How long a read request may wait for its next frame while the vendor serves other requests, in addition to
/// the time that those need.
pub const READ_STARVATION_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a block is retried while its vendors are online but time out, as they do while their disks spin up.
pub const READ_SPIN_UP_TIMEOUT: Duration = ullage_files::limits::SPIN_UP_TIMEOUT;
/// How many times the locations of one block are looked up again.
pub const RELOCATIONS: u32 = 2;
/// A read older than this registers again, before the metadata service stops waiting for it.
pub const READ_REGISTRATION_TTL: Duration = Duration::from_millis(READER_MS - READER_MS / 20);
/// A read of a manifest registers again at this age. If the object has been deleted, the rest of the TTL is enough to copy the
/// manifest's extents.
pub const MANIFEST_CHECK_INTERVAL: Duration = Duration::from_millis(READER_MS / 2);
/// The memory budget for those copies. The extents of 10,000 parts take about 2 MiB.
pub const EXTENT_MEMORY: u64 = 16 * 1024 * 1024;
/// The maximum number of entries in each settings cache.
pub const CACHED_SETTINGS: usize = 10_000;
/// The maximum total size of the documents in a settings cache, as text. Their parsed forms take several
/// times as much memory.
pub const CACHED_DOCUMENT_BYTES: usize = 8 * 1024 * 1024;
/// How long cached settings are used for reads without a query. Reads carry no settings versions, so a
/// revoked permission or key keeps working for this long on other gateways. One query per second for each
/// active user and bucket is cheap.
pub const SETTINGS_CACHE_TTL: Duration = Duration::from_secs(1);
/// The number of verified receipt batches that are cached per shard.
pub const VERIFIED_BATCHES: usize = 64;

const _: () = assert!(UPLOAD_MEMORY_DEFAULT >= CHUNK_BYTES_MAX);
const _: () = assert!(
    PREEMPTION_DELAY.as_millis() + PRESSURE_POLL_INTERVAL.as_millis() < ADMISSION_TIMEOUT.as_millis(),
    "slow clients must yield their memory before a waiting request times out"
);
const _: () = assert!(
    READ_MEMORY / 4 >= READ_BLOCK_BYTES.long,
    "a read block must fit into the memory that is left when memory is scarce"
);
const _: () = assert!(
    READ_IDLE_TIMEOUT_UNDER_PRESSURE.as_millis() + PRESSURE_POLL_INTERVAL.as_millis()
        < ADMISSION_TIMEOUT.as_millis(),
    "idle reads must yield their memory before a waiting request times out"
);
const _: () = assert!(NEXT_LEASE_MARGIN_MS > TOKEN_EXPIRY_MARGIN_MS && LEASE_MS > NEXT_LEASE_MARGIN_MS);
const _: () = assert!(
    TOKEN_EXPIRY_MARGIN_MS > TRANSFER_STALL_TIMEOUT.max.as_secs() * 1000,
    "a chunk's header must reach the vendor before its access token expires"
);
const _: () = assert!(
    TRANSFER_STALL_TIMEOUT.min.as_millis() <= TRANSFER_STALL_TIMEOUT.initial.as_millis()
        && TRANSFER_STALL_TIMEOUT.initial.as_millis() <= TRANSFER_STALL_TIMEOUT.max.as_millis()
);
const _: () = assert!(LEASE_RENEW_MARGIN_MS > TOKEN_EXPIRY_MARGIN_MS);
const _: () = assert!(
    SPACE_WAIT_TIMEOUT.as_millis() > METAD_ALLOCATE_TIMEOUT.as_millis(),
    "a write must not time out before its request for a provisional FAT does"
);
const _: () = assert!(SLICE_AGE_MAX.as_millis() < LEASE_MS as u128 / 2);
const _: () = assert!(SEQUENCES_UNREPORTED.renew_at < SEQUENCES_UNREPORTED.wait_at);
const _: () = assert!(INLINE_BYTES_MAX <= CHUNK_BYTES_MAX);
