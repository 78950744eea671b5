//! Row keys for the FAT's columns. Numbers are big-endian, so that byte order matches numeric order.

use crate::checksum::Etag;
use crate::cluster_time::{ClusterTime, WallTime};
use crate::fat::rows::{CheckoutId, ChunkLocation, Health, HistorySubject};
use crate::ids::{BlobId, CopyId, LeaseId, ManifestId, SessionId, VendorId, VersionId};
use crate::signature::PublicKey;
use bytes::Bytes;

/// `Column::System`: the cluster's row.
pub const CLUSTER: &[u8] = b"cluster";
/// `Column::System`: the id counters.
pub const COUNTERS: &[u8] = b"counters";
/// `Column::System`: cluster time, a `ClusterTime`.
pub const CLUSTER_TIME: &[u8] = b"time";
/// `Column::System`: inline settings and usage.
pub const INLINE: &[u8] = b"inline";
/// `Column::System`: the garbage collection cursor, a key of `Column::GarbageQueue`. No entries exist before
/// it and none can be added, because later garbage has a greater index.
pub const GARBAGE_CURSOR: &[u8] = b"drained";
/// `Column::Blobs`: prefix of the queue of revived blobs, followed by a key like those of the garbage queue.
pub const REVIVED: &[u8] = b"u";
/// `Column::System`: the cursor of that queue.
pub const REVIVED_CURSOR: &[u8] = b"revived";
/// `Column::System`: prefix of KEK check values, followed by the KEK id.
pub const KEK_CHECK: &[u8] = b"kek/";
/// `Column::System`: prefix of members, followed by the node's id.
pub const MEMBERS: &[u8] = b"member/";
/// `Column::System`: prefix of invitations, followed by the digest of the secret.
pub const INVITES: &[u8] = b"invite/";
/// `Column::System`: the time of the last backup.
pub const BACKUP: &[u8] = b"backup";
/// `Column::System`: when the table was last restored or recovered.
pub const INCARNATION_START: &[u8] = b"founded";
/// `Column::System`: the epoch below which quarantined copies may be deleted.
pub const QUARANTINE_ENDS: &[u8] = b"quarantine";
/// `Column::System`: chunk counts by health.
pub const CHUNK_COUNTS: &[u8] = b"chunks";
/// `Column::System`: chunk counts by the losses that they survive.
pub const MARGINS: &[u8] = b"margins";
/// `Column::System`: the placement scan in progress.
pub const PLACEMENT_SCAN: &[u8] = b"survey";
/// `Column::System`: the spread over machines that the vendors allow.
pub const MACHINE_SPREAD: &[u8] = b"machine-spread";
/// `Column::System`: the pause and the rate limit of repair and of rebalancing.
pub const MOVE_CONTROLS: &[u8] = b"move-controls";
/// `Column::System`: the length of the conversion queue, and the gateway that works on it.
pub const CONVERSION: &[u8] = b"conversion";
/// `Column::Blobs`: prefix of the conversion queue.
pub const UNCONVERTED: &[u8] = b"c";
/// `Column::System`: the `OffSiteRow`.
pub const OFF_SITE: &[u8] = b"off-site";
/// `Column::Blobs`: prefix of the queue of chunks that need an off-site copy.
pub const OFF_SITE_QUEUE: &[u8] = b"O";
/// `Column::System`: the `AtHomeRow`.
pub const AT_HOME: &[u8] = b"at-home";
/// `Column::Blobs`: prefix of the markers of chunks that stay at home.
pub const AT_HOME_MARKERS: &[u8] = b"H";
/// `Column::Blobs`: prefix of the queue of off-site copies that are kept after a transition.
pub const TRANSITIONS: &[u8] = b"K";
/// `Column::System`: the log index below which that queue is empty. An empty queue lacks this row.
pub const TRANSITIONS_CURSOR: &[u8] = b"off-site-transitions";
/// `Column::System`: the replicated wall clock.
pub const WALL_CLOCK: &[u8] = b"wall";
/// `Column::Blobs`: prefix of closed ledger periods.
pub const CLOSED_PERIODS: &[u8] = b"d";
/// `Column::System`: the size and start of the retained placement history.
pub const HISTORY: &[u8] = b"past";
/// `Column::Blobs`: prefix of placement history events.
pub const EVENTS: &[u8] = b"h";
/// `Column::System`: counts of the retained checkout records and receipts.
pub const CHECKOUTS: &[u8] = b"checkouts";
/// `Column::Blobs`: prefix of the index of checkouts by age, followed by time and id.
pub const CHECKOUTS_SINCE: &[u8] = b"to";
/// `Column::Blobs`: prefix of deletion receipts, followed by the log index at which each was stored.
pub const DELETION_RECEIPTS: &[u8] = b"te";
/// `Column::Vendors`: prefix of vendor plans.
pub const VENDOR_PLANS: &[u8] = b"p";
/// `Column::Vendors`: prefix of vendors' audit records.
pub const STANDINGS: &[u8] = b"s";
/// `Column::Vendors`: prefix of vendors' software releases.
pub const VENDOR_RELEASES: &[u8] = b"r";
/// `Column::Vendors`: prefix of assigned owners and probation.
pub const VENDOR_TRUST: &[u8] = b"T";

fn join(parts: &[&[u8]]) -> Bytes {
    Bytes::from(parts.concat())
}

/// `Column::System`: check value of a KEK.
#[must_use]
pub fn kek_check(kek: crate::ids::KekId) -> Bytes {
    join(&[KEK_CHECK, &kek.0.to_be_bytes()])
}

/// `Column::System`: a metadata node.
#[must_use]
pub fn member(node: u64) -> Bytes {
    join(&[MEMBERS, &node.to_be_bytes()])
}

/// `Column::System`: an invitation.
#[must_use]
pub fn invite(secret: &crate::ids::Digest) -> Bytes {
    join(&[INVITES, &secret.0])
}

/// `Column::Vendors`: `i` then the id.
#[must_use]
pub fn vendor(vendor: VendorId) -> Bytes {
    join(&[b"i", &vendor.0.to_be_bytes()])
}

/// `Column::Vendors`: a vendor's assigned owner and probation.
#[must_use]
pub fn vendor_trust(vendor: VendorId) -> Bytes {
    join(&[VENDOR_TRUST, &vendor.0.to_be_bytes()])
}

/// `Column::Vendors`: `k` then the public key; the value is the id, 8 bytes.
#[must_use]
pub fn vendor_by_key(key: &PublicKey) -> Bytes {
    join(&[b"k", &key.0])
}

/// `Column::Vendors`: `n` then the name; the value is the id, 8 bytes.
#[must_use]
pub fn vendor_by_name(name: &str) -> Bytes {
    join(&[b"n", name.as_bytes()])
}

/// `Column::Vendors`: an empty value that marks a disk as replaced.
#[must_use]
pub fn replaced_disk(vendor: VendorId) -> Bytes {
    join(&[b"R", &vendor.0.to_be_bytes()])
}

/// `Column::Vendors`: `p` then the id.
#[must_use]
pub fn vendor_plan(vendor: VendorId) -> Bytes {
    join(&[VENDOR_PLANS, &vendor.0.to_be_bytes()])
}

/// `Column::Vendors`: `s` then the id.
#[must_use]
pub fn standing(vendor: VendorId) -> Bytes {
    join(&[STANDINGS, &vendor.0.to_be_bytes()])
}

/// `Column::Vendors`: `r` then the id.
#[must_use]
pub fn vendor_release(vendor: VendorId) -> Bytes {
    join(&[VENDOR_RELEASES, &vendor.0.to_be_bytes()])
}

/// `Column::Vendors`: `a` then the id.
#[must_use]
pub fn open_period(vendor: VendorId) -> Bytes {
    join(&[b"a", &vendor.0.to_be_bytes()])
}

/// `Column::Vendors`: `h` then the id; the value is the log index of the vendor's last event, 8 bytes.
#[must_use]
pub fn vendor_event(vendor: VendorId) -> Bytes {
    join(&[b"h", &vendor.0.to_be_bytes()])
}

/// `Column::Blobs`: [`EVENTS`], then a log index. Sorts before all events of that command and of later ones.
#[must_use]
pub fn events_from(index: u64) -> Bytes {
    join(&[EVENTS, &index.to_be_bytes()])
}

/// `Column::Blobs`: [`events_from`], then the chunk's blob and index, or the vendor.
#[must_use]
pub fn event(index: u64, subject: HistorySubject) -> Bytes {
    let subject = match subject {
        HistorySubject::Chunk(place) => chunk(place.blob, place.index),
        HistorySubject::Vendor(vendor) => Bytes::copy_from_slice(&vendor.0.to_be_bytes()),
    };
    join(&[&events_from(index), &subject])
}

/// `Column::Blobs`: `d` then a start time. Sorts before all ledger periods that started then or later.
#[must_use]
pub fn closed_periods_from(from: WallTime) -> Bytes {
    join(&[CLOSED_PERIODS, &from.0.to_be_bytes()])
}

/// `Column::Blobs`: [`closed_periods_from`], then the vendor, then the log index at which the period was
/// closed.
#[must_use]
pub fn closed_period(from: WallTime, vendor: VendorId, index: u64) -> Bytes {
    join(&[
        &closed_periods_from(from),
        &vendor.0.to_be_bytes(),
        &index.to_be_bytes(),
    ])
}

/// `Column::Blobs`: `r` then a number for the health, the most urgent first.
#[must_use]
pub fn unhealthy_of(health: Health) -> Bytes {
    let urgency = Health::UNHEALTHY.iter().position(|it| *it == health);
    let urgency = urgency.and_then(|at| u8::try_from(at).ok()).unwrap_or(u8::MAX);
    join(&[b"r", &[urgency]])
}

/// `Column::Blobs`: [`unhealthy_of`], then the chunk's blob and index.
#[must_use]
pub fn unhealthy(health: Health, place: ChunkLocation) -> Bytes {
    join(&[&unhealthy_of(health), &chunk(place.blob, place.index)])
}

/// `Column::Blobs`: [`UNCONVERTED`], then the chunk's blob and index. The value is empty.
#[must_use]
pub fn unconverted(place: ChunkLocation) -> Bytes {
    join(&[UNCONVERTED, &chunk(place.blob, place.index)])
}

/// `Column::Blobs`: `tc` then the id of a checkout record.
#[must_use]
pub fn checkout(id: CheckoutId) -> Bytes {
    join(&[b"tc", &id.0.to_be_bytes()])
}

/// `Column::Blobs`: [`CHECKOUTS_SINCE`], time, id. The value is empty.
#[must_use]
pub fn checkout_since(since: ClusterTime, id: CheckoutId) -> Bytes {
    join(&[CHECKOUTS_SINCE, &since.0.to_be_bytes(), &id.0.to_be_bytes()])
}

/// `Column::Blobs`: `tv`, bucket name, ETag. The prefix of [`checked_out`].
pub(crate) fn checked_out_content(bucket: &str, etag: Etag) -> Bytes {
    join(&[b"tv", bucket.as_bytes(), b"/", etag.to_string().as_bytes(), b"/"])
}

/// `Column::Blobs`: [`checked_out_content`], then the version. The value is empty.
pub(crate) fn checked_out(content: &[u8], version: VersionId) -> Bytes {
    join(&[
        content,
        &version.order.to_be_bytes(),
        &version.random.to_be_bytes(),
    ])
}

/// `Column::Blobs`: `ti` then an inline blob. The id of a checkout that erased it follows, and the value is empty.
pub(crate) fn checked_out_inline(blob: BlobId) -> Bytes {
    join(&[b"ti", &blob.to_bytes()])
}

/// `Column::Blobs`: [`of_checkout`], then `i`. The value is the checkout's key in [`checked_out_inline`].
pub fn checkout_inline(id: CheckoutId) -> Bytes {
    join(&[&of_checkout(id), b"i"])
}

/// `Column::Blobs`: `tb` then the blob; the value is the id of the checkout that is deleting it, 16 bytes.
#[must_use]
pub fn checkout_blob(blob: BlobId) -> Bytes {
    join(&[b"tb", &blob.to_bytes()])
}

/// `Column::Blobs`: `tm` then the manifest; the value is the same as for [`checkout_blob`].
#[must_use]
pub fn checkout_manifest(manifest: ManifestId) -> Bytes {
    join(&[b"tm", &manifest.0.to_be_bytes()])
}

/// `Column::Blobs`: prefix of all rows that belong to a checkout.
#[must_use]
pub fn of_checkout(id: CheckoutId) -> Bytes {
    join(&[b"tx", &id.0.to_be_bytes()])
}

/// `Column::Blobs`: prefix of a checkout's receipts.
#[must_use]
pub fn checkout_receipts(id: CheckoutId) -> Bytes {
    join(&[&of_checkout(id), b"r"])
}

/// `Column::Blobs`: [`checkout_receipts`], then the log index of the receipt.
#[must_use]
pub fn checkout_receipt(id: CheckoutId, index: u64) -> Bytes {
    join(&[&checkout_receipts(id), &index.to_be_bytes()])
}

/// `Column::Blobs`: [`of_checkout`], `s`, then a blob that other objects still reference.
#[must_use]
pub fn checkout_shared(id: CheckoutId, blob: BlobId) -> Bytes {
    join(&[&of_checkout(id), b"s", &blob.to_bytes()])
}

/// `Column::Blobs`: [`DELETION_RECEIPTS`], then the log index at which the receipt was stored.
#[must_use]
pub fn deletion_receipt(index: u64) -> Bytes {
    join(&[DELETION_RECEIPTS, &index.to_be_bytes()])
}

/// `Column::Space`: vendor, then device class.
#[must_use]
pub fn space(vendor: VendorId, device_class: &str) -> Bytes {
    join(&[&vendor.0.to_be_bytes(), device_class.as_bytes()])
}

/// `Column::Classes`: the name.
#[must_use]
pub fn class(name: &str) -> Bytes {
    Bytes::copy_from_slice(name.as_bytes())
}

/// `Column::Sessions`: the id.
#[must_use]
pub fn session(session: SessionId) -> Bytes {
    Bytes::copy_from_slice(&session.0.to_be_bytes())
}

/// `Column::Outcomes`: session, then sequence.
#[must_use]
pub fn outcome(session: SessionId, sequence: u64) -> Bytes {
    join(&[&session.0.to_be_bytes(), &sequence.to_be_bytes()])
}

/// The inverse of [`outcome`]. `None` for keys of any other shape.
#[must_use]
pub fn parse_outcome(row_key: &[u8]) -> Option<(SessionId, u64)> {
    let (session, sequence) = row_key.split_first_chunk()?;
    let sequence = u64::from_be_bytes(sequence.try_into().ok()?);
    Some((SessionId(u64::from_be_bytes(*session)), sequence))
}

/// `Column::Leases`: `l` then the id.
#[must_use]
pub fn lease(lease: LeaseId) -> Bytes {
    join(&[b"l", &lease.0.to_be_bytes()])
}

/// `Column::Leases`: `v`, lease, vendor.
#[must_use]
pub fn lease_vendor(lease: LeaseId, vendor: VendorId) -> Bytes {
    join(&[b"v", &lease.0.to_be_bytes(), &vendor.0.to_be_bytes()])
}

/// `Column::Leases`: prefix of a lease's vendor rows.
#[must_use]
pub fn lease_vendors(lease: LeaseId) -> Bytes {
    join(&[b"v", &lease.0.to_be_bytes()])
}

/// `Column::Leases`: prefix of reservations.
pub const RESERVATIONS: &[u8] = b"r";
/// `Column::Leases`: prefix of the rows that map a lease to the reservation that its space came from.
pub const LEASE_ORIGINS: &[u8] = b"o";

/// `Column::Leases`: `r` then the id.
#[must_use]
pub fn reservation(reservation: crate::ids::ReservationId) -> Bytes {
    join(&[RESERVATIONS, &reservation.0.to_be_bytes()])
}

/// `Column::Leases`: `o` then the lease.
#[must_use]
pub fn lease_origin(lease: LeaseId) -> Bytes {
    join(&[LEASE_ORIGINS, &lease.0.to_be_bytes()])
}

/// `Column::DeletionOrders`: vendor, garbage index, copy.
#[must_use]
pub fn deletion_order(vendor: VendorId, garbage_index: u64, copy: CopyId) -> Bytes {
    join(&[
        &vendor.0.to_be_bytes(),
        &garbage_index.to_be_bytes(),
        &copy.to_bytes(),
    ])
}

/// `Column::Copies`: vendor, copy.
#[must_use]
pub fn copy(vendor: VendorId, copy: CopyId) -> Bytes {
    join(&[&vendor.0.to_be_bytes(), &copy.to_bytes()])
}

/// `Column::Chunks`: blob, index.
#[must_use]
pub fn chunk(blob: BlobId, index: u32) -> Bytes {
    join(&[&blob.to_bytes(), &index.to_be_bytes()])
}

/// `Column::Inline`: the blob.
#[must_use]
pub fn blob(blob: BlobId) -> Bytes {
    Bytes::copy_from_slice(&blob.to_bytes())
}

/// `Column::GarbageQueue`: the garbage index (the log index at which the entry was queued), then a sequence
/// number within that command.
#[must_use]
pub fn garbage_entry(garbage_index: u64, number: u32) -> Bytes {
    join(&[&garbage_index.to_be_bytes(), &number.to_be_bytes()])
}

/// Returns the last `N` bytes of `key`, which is where index keys store an id.
#[must_use]
pub fn tail<const N: usize>(key: &[u8]) -> Option<[u8; N]> {
    key.len().checked_sub(N).and_then(|at| key[at..].try_into().ok())
}

/// `Column::Blobs`: [`OFF_SITE_QUEUE`], then the chunk's key.
#[must_use]
pub fn off_site_entry(place: ChunkLocation) -> Bytes {
    [OFF_SITE_QUEUE, &chunk(place.blob, place.index)].concat().into()
}

/// `Column::Blobs`: `W`, the chunk's key, and then the class of an object that shares the chunk, which has another. Without a class, it is the prefix
/// of all such rows.
#[must_use]
pub fn wanted_class(place: ChunkLocation, class: &str) -> Bytes {
    join(&[b"W", &chunk(place.blob, place.index), class.as_bytes()])
}

/// `Column::Blobs`: [`AT_HOME_MARKERS`], then the chunk's key.
#[must_use]
pub fn at_home_marker(place: ChunkLocation) -> Bytes {
    join(&[AT_HOME_MARKERS, &chunk(place.blob, place.index)])
}

/// `Column::Blobs`: [`TRANSITIONS`], the log index of the transition, the chunk's key, and then the class that it has left.
#[must_use]
pub fn transition(index: u64, place: ChunkLocation, class: &str) -> Bytes {
    join(&[
        TRANSITIONS,
        &index.to_be_bytes(),
        &chunk(place.blob, place.index),
        class.as_bytes(),
    ])
}

/// `Column::Vendors`: `O`, then the id of a friend that has passed an audit.
#[must_use]
pub fn off_site_proof(vendor: VendorId) -> Bytes {
    [b"O".as_slice(), &vendor.0.to_be_bytes()].concat().into()
}
