//! An in-memory cluster for tests, with three vendors, one session with a lease, and one bucket. Also has
//! helpers that build the commands that gateways send.

use crate::checksum::Etag;
use crate::cluster_time::{ClusterTime, WallTime};
use crate::codec::{FORMAT_LEVEL, Versioned, encode};
use crate::command::{Command, SessionCommand};
use crate::decide::decide;
use crate::fat::query::DeletionPermit;
use crate::fat::rows::{
    Characteristics, ChunkRow, ClassRow, CopyKind, CopyRow, CopyState, DeviceReport, DeviceState, InlineRow,
    PlacementConstraints,
};
use crate::fat::vendor::RegisterRequest;
use crate::ids::{
    BlobId, BucketId, ChunkId, ClusterId, CopyId, Digest, KekId, LeaseId, ManifestId, SessionId, UploadRef,
    VendorId, VersionId, VersionName,
};
use crate::invariants;
use crate::limits::CHUNKS_PER_SLICE;
use crate::namespace::lookup::{LocatedObject, LocatedSpan, ObjectLookup};
use crate::namespace::query;
use crate::namespace::request::{
    Actor, Body, BucketRef, CompleteSlice, CompleteUpload, Conditions, CopyObject, CopyPart, CopySource,
    DeleteObject, FinalizeObject, FinalizePart, ListedPart, SliceCommand,
};
use crate::namespace::rows::{
    BucketDocumentKind, BucketRow, BucketUsageRow, Metadata, ROOT_USER, Versioning, WrappedKey,
};
use crate::query::{Query, QueryResponse, evaluate};
use crate::rejection::Rejection;
use crate::reply::Reply;
use crate::signature::PublicKey;
use crate::step::LogPosition;
use crate::store::{Change, Column, Direction, KeyRange, Memory, Read};
use crate::units::stored_bytes;
use bytes::Bytes;
use std::ops::ControlFlow;

pub const MIB: u64 = 1024 * 1024;
pub const CHUNK: u64 = 4 * MIB;
pub const ROOT: Actor = Actor {
    user: ROOT_USER,
    settings_version: 0,
};

pub struct World {
    pub rows: Memory,
    pub at: LogPosition,
    pub session: SessionId,
    pub bucket: BucketRef,
    /// The row changes of the last command.
    pub changes: Vec<Change>,
    /// Whether to check the invariants after each command.
    pub checks_invariants: bool,
    lease: LeaseId,
    sequence: u64,
    blobs: u64,
    chunks: u32,
    copies: u64,
}

pub fn class() -> ClassRow {
    ClassRow {
        name: "STANDARD".to_owned(),
        copies: 2,
        write_quorum: 2,
        zones: 1,
        device_class: None,
        max_price: None,
        chunk_bytes: CHUNK,
        pieces: 1,
        settings_version: 0,
        bounds: PlacementConstraints::default(),
        data_shards: None,
    }
}

pub fn key() -> WrappedKey {
    WrappedKey {
        kek: KekId(u64::MAX),
        bytes: Bytes::from_static(&[7; 60]),
    }
}

/// Returns a distinct ETag for each value of `of`.
pub fn etag(of: u64) -> Etag {
    let mut md5 = [0; 16];
    md5[..8].copy_from_slice(&of.to_be_bytes());
    Etag::Md5(md5)
}

/// Returns the ETag of a completed multipart upload.
pub fn multipart_etag(of: u64) -> Etag {
    match etag(of) {
        Etag::Md5(md5) | Etag::Multipart(md5, _) => Etag::Multipart(md5, 1),
    }
}

impl World {
    pub fn new() -> Self {
        let mut world = Self {
            rows: Memory::default(),
            at: LogPosition {
                index: 0,
                cluster_time: ClusterTime(0),
            },
            session: SessionId(0),
            bucket: BucketRef {
                bucket: BucketId(0),
                settings_version: 0,
            },
            changes: Vec::new(),
            checks_invariants: true,
            lease: LeaseId(0),
            sequence: 0,
            blobs: 0,
            chunks: 0,
            copies: 0,
        };
        world.run(&Command::Initialise {
            cluster: ClusterId(1),
            classes: vec![(&class()).into()],
            inline: InlineRow {
                cap_bytes: 4096,
                budget_bytes: 1 << 20,
                used_bytes: 0,
            },
        });
        for vendor in 1..=3 {
            let reply = world.run(&Command::RegisterVendor(vendor_request(vendor)));
            assert_eq!(reply, Reply::Vendor(VendorId(u64::from(vendor))));
        }
        world.open_session();
        world.bucket = world.make_bucket("first");
        world
    }

    /// Like [`World::new`], but at the newest format level and with the placement scan finished.
    pub fn upgraded() -> Self {
        let mut world = Self::new();
        world.raise_to(FORMAT_LEVEL);
        while world.run(&Command::ScanPlacement) == (Reply::Progress { more: true }) {}
        world
    }

    /// Finalizes the upgrade to format level `level`.
    pub fn raise_to(&mut self, level: u32) {
        let member = Command::SetMember {
            node: 1,
            address: String::new(),
            issuer: PublicKey([1; 32]),
            format_level: level,
        };
        for command in [member, Command::RaiseFormat { to: level }] {
            assert_eq!(self.run(&command), Reply::Done);
        }
    }

    /// Opens a new session with a lease.
    pub fn open_session(&mut self) {
        let gateway = "gateway".to_owned();
        match self.run(&Command::OpenSession { gateway, instance: 0 }) {
            Reply::Session(session) => self.session = session,
            other => panic!("expected a Session reply, got {other:?}"),
        }
        (self.sequence, self.blobs) = (0, 0);
        let rows = (1..=3)
            .map(|vendor| (VendorId(vendor), "hdd".to_owned(), 1 << 42))
            .collect();
        let allocate = SessionCommand::Allocate {
            class: "STANDARD".to_owned(),
            rows,
            duration_ms: 60_000,
        };
        match self.submit(allocate) {
            Reply::Lease { lease, .. } => (self.lease, self.chunks) = (lease, 0),
            other => panic!("expected a Lease reply, got {other:?}"),
        }
    }

    /// Applies a command. A rejection is rendered, as the gateway does, so it matches at every format level.
    pub fn run(&mut self, command: &Command) -> Reply {
        self.at.index += 1;
        let decision =
            decide(&self.rows, self.at, command).unwrap_or_else(|error| panic!("{command:?}: {error}"));
        self.changes.clone_from(&decision.changes);
        self.rows.apply(decision.changes);
        if let Command::Tick { to } = command {
            self.at.cluster_time = *to;
        }
        if self.checks_invariants {
            self.check();
        }
        match decision.reply {
            Reply::Refused(rejection) => Reply::Refused(rejection.rendered()),
            reply => reply,
        }
    }

    pub fn check(&self) {
        if let Err(error) = invariants::check(&self.rows) {
            panic!("after command {}: {error}", self.at.index);
        }
    }

    pub fn submit(&mut self, command: SessionCommand) -> Reply {
        self.sequence += 1;
        self.run(&Command::InSession {
            session: self.session,
            sequence: self.sequence,
            command,
        })
    }

    pub fn rejected(&mut self, command: SessionCommand) -> Rejection {
        match self.submit(command) {
            Reply::Refused(rejection) => rejection,
            other => panic!("expected a rejection, got {other:?}"),
        }
    }

    pub fn done(&mut self, command: SessionCommand) {
        assert_eq!(self.submit(command), Reply::Done);
    }

    /// Writes a row directly, for states that would take too long to reach with commands.
    pub fn set_row<T: Versioned>(&mut self, column: Column, key: Bytes, row: &T) {
        let value = Some(encode(row));
        self.rows.apply([Change { column, key, value }]);
    }

    pub fn make_bucket(&mut self, name: &str) -> BucketRef {
        let create = SessionCommand::CreateBucket {
            actor: ROOT,
            name: name.to_owned(),
            region: "us-east-1".to_owned(),
            access: crate::namespace::rows::BucketAccess::default(),
            now: WallTime(1),
        };
        match self.submit(create) {
            Reply::Bucket(bucket) => {
                let named = self.bucket_named(name).0;
                assert_eq!(named.bucket, bucket);
                named
            }
            other => panic!("expected a Bucket reply, got {other:?}"),
        }
    }

    /// Returns the bucket's current reference and the documents that requests are evaluated against.
    pub fn bucket_named(&self, name: &str) -> (BucketRef, Vec<(BucketDocumentKind, String)>) {
        match self.query(&Query::Bucket(name.to_owned())) {
            QueryResponse::Bucket(Some(found)) | QueryResponse::BucketWithFeatures(found, _) => {
                let BucketRow {
                    bucket,
                    settings_version,
                    ..
                } = found.row;
                let bucket = BucketRef {
                    bucket,
                    settings_version,
                };
                (bucket, found.documents)
            }
            other => panic!("expected an existing bucket, got {other:?}"),
        }
    }

    /// Builds the command that sets or deletes a document of the test bucket.
    pub fn document(&self, kind: BucketDocumentKind, document: Option<&str>) -> SessionCommand {
        SessionCommand::SetBucketDocument {
            actor: ROOT,
            bucket: self.bucket,
            kind,
            document: document.map(str::to_owned),
        }
    }

    pub fn blob(&mut self) -> BlobId {
        self.blobs += 1;
        BlobId {
            session: self.session,
            counter: self.blobs,
        }
    }

    pub fn class_version(&self) -> (String, u64) {
        let row = crate::fat::query::class(&self.rows, "STANDARD").expect("readable");
        ("STANDARD".to_owned(), row.expect("there").settings_version)
    }

    pub fn chunk(&mut self, plaintext_bytes: u64) -> ChunkRow {
        self.chunks += 1;
        let copy = |vendor| CopyRow {
            vendor: VendorId(vendor),
            lease: self.lease,
            device_class: "hdd".to_owned(),
            pieces: 1,
            score: 1000,
            state: CopyState::Good,
            kind: CopyKind::Whole,
        };
        let first = 1 + u64::from(self.chunks % 3);
        ChunkRow {
            chunk: ChunkId {
                lease: self.lease,
                counter: self.chunks,
            },
            plaintext_bytes,
            digest: Digest([9; 32]),
            copies: vec![copy(first), copy(1 + first % 3)],
            stripe: None,
        }
    }

    pub fn chunk_rows(&mut self, mut bytes: u64) -> Vec<ChunkRow> {
        let mut rows = Vec::new();
        while bytes > 0 {
            let len = bytes.min(CHUNK);
            rows.push(self.chunk(len));
            bytes -= len;
        }
        rows
    }

    pub fn slice(&mut self, blob: BlobId, first: u32, chunks: Vec<ChunkRow>) -> SessionCommand {
        SessionCommand::Slice(SliceCommand {
            blob,
            first,
            chunk_bytes: CHUNK,
            chunks,
            class: self.class_version(),
        })
    }

    pub fn last_chunks(&self, blob: BlobId, first: u32, chunks: Vec<ChunkRow>, bytes: u64) -> Body {
        Body::Chunks {
            blob,
            plaintext_bytes: bytes,
            chunk_bytes: CHUNK,
            first,
            chunks,
            key: key(),
            class: self.class_version(),
        }
    }

    /// Builds a chunked body, and commits all but its last chunks in slices.
    pub fn chunked(&mut self, bytes: u64) -> Body {
        let blob = self.blob();
        let mut chunks = self.chunk_rows(bytes);
        let mut first = 0;
        while chunks.len() > CHUNKS_PER_SLICE {
            let rest = chunks.split_off(CHUNKS_PER_SLICE);
            let slice = self.slice(blob, first, chunks);
            self.done(slice);
            chunks = rest;
            first += u32::try_from(CHUNKS_PER_SLICE).unwrap();
        }
        self.last_chunks(blob, first, chunks, bytes)
    }

    pub fn inline(&mut self, bytes: u64) -> Body {
        Body::Inline {
            blob: self.blob(),
            plaintext_bytes: bytes,
            sealed: Bytes::from(vec![1; usize::try_from(stored_bytes(bytes)).unwrap()]),
            key: key(),
        }
    }

    /// Builds the body that a gateway would send: empty, inline up to 4 KiB, and otherwise chunked.
    pub fn body(&mut self, bytes: u64) -> Body {
        match bytes {
            0 => Body::Empty,
            1..=4096 => self.inline(bytes),
            _ => self.chunked(bytes),
        }
    }

    pub fn finalize(&self, key: &str, tag: u64, body: Body) -> FinalizeObject {
        FinalizeObject {
            actor: ROOT,
            bucket: self.bucket,
            key: key.to_owned(),
            conditions: Conditions::default(),
            random: tag,
            now: WallTime(tag),
            etag: etag(tag),
            checksum: None,
            class: "STANDARD".to_owned(),
            metadata: Metadata::default(),
            body,
        }
    }

    pub fn put(&mut self, key: &str, tag: u64, bytes: u64) -> VersionId {
        let body = self.body(bytes);
        let finalize = self.finalize(key, tag, body);
        self.stored(SessionCommand::FinalizeObject(finalize))
    }

    pub fn stored(&mut self, command: SessionCommand) -> VersionId {
        match self.submit(command) {
            Reply::Stored { version, .. } => version,
            other => panic!("expected a Stored reply, got {other:?}"),
        }
    }

    /// Builds a copy of the current version of `from`, within the same bucket.
    pub fn copy(&mut self, from: &str, to: &str) -> CopyObject {
        let version = self.object(from).map(|found| found.version.version);
        self.copy_of(from, CopySource::Current(version.unwrap_or_default()), to)
    }

    /// Builds a copy of a given version of `from`, within the same bucket.
    pub fn copy_of(&mut self, from: &str, version: CopySource, to: &str) -> CopyObject {
        self.copies += 1;
        CopyObject {
            actor: ROOT,
            source: self.bucket,
            source_key: from.to_owned(),
            version,
            target: self.bucket,
            key: to.to_owned(),
            conditions: Conditions::default(),
            random: self.copies,
            now: WallTime(self.copies),
            metadata: Metadata::default(),
            checksum: None,
        }
    }

    /// Builds a part copy of `bytes` bytes at offset `first` of the current version of `from`, within the
    /// same bucket.
    pub fn copy_part(
        &self,
        (from, first, bytes): (&str, u64, u64),
        (key, upload): (&str, UploadRef),
        number: u32,
        tag: u64,
    ) -> CopyPart {
        let version = self.object(from).map(|found| found.version.version);
        CopyPart {
            actor: ROOT,
            source: self.bucket,
            source_key: from.to_owned(),
            version: CopySource::Current(version.unwrap_or_default()),
            first,
            bytes,
            target: self.bucket,
            key: key.to_owned(),
            upload,
            number,
            now: WallTime(1),
            etag: etag(tag),
            checksum: None,
        }
    }

    pub fn delete(&mut self, key: &str) -> bool {
        let delete = self.deletion(key, None);
        match self.submit(SessionCommand::DeleteObject(delete)) {
            Reply::Deleted { existed, .. } => existed,
            other => panic!("expected a Deleted reply, got {other:?}"),
        }
    }

    pub fn deletion(&self, key: &str, version: Option<VersionName>) -> DeleteObject {
        DeleteObject {
            actor: ROOT,
            bucket: self.bucket,
            key: key.to_owned(),
            version,
            conditions: Conditions::default(),
            random: self.at.index,
            now: WallTime(self.at.index),
        }
    }

    /// Sets the versioning state of the test bucket.
    pub fn set_versioning(&mut self, versioning: Versioning) {
        self.done(SessionCommand::SetVersioning {
            actor: ROOT,
            bucket: self.bucket,
            versioning,
        });
        let row = crate::namespace::bucket::by_name(&self.rows, "first").expect("readable");
        self.bucket.settings_version = row.expect("there").settings_version;
    }

    pub fn upload(&mut self, key: &str) -> UploadRef {
        let create = SessionCommand::CreateUpload {
            actor: ROOT,
            bucket: self.bucket,
            key: key.to_owned(),
            random: 77,
            class: "STANDARD".to_owned(),
            metadata: Metadata::default(),
            checksum: None,
            now: WallTime(1),
        };
        match self.submit(create) {
            Reply::Upload(upload) => upload,
            other => panic!("expected an Upload reply, got {other:?}"),
        }
    }

    pub fn finalize_part(
        &self,
        key: &str,
        upload: UploadRef,
        number: u32,
        tag: u64,
        body: Body,
    ) -> SessionCommand {
        SessionCommand::FinalizePart(FinalizePart {
            actor: ROOT,
            bucket: self.bucket,
            key: key.to_owned(),
            upload,
            number,
            now: WallTime(1),
            etag: etag(tag),
            checksum: None,
            body,
        })
    }

    /// Uploads a part and returns its entry for the completion request.
    pub fn part(&mut self, key: &str, upload: UploadRef, number: u32, tag: u64, bytes: u64) -> ListedPart {
        let body = if bytes == 0 {
            Body::Empty
        } else {
            self.chunked(bytes)
        };
        let part = self.finalize_part(key, upload, number, tag, body);
        self.done(part);
        listed(number, tag)
    }

    pub fn complete_slice(
        &self,
        key: &str,
        upload: UploadRef,
        manifest: Option<ManifestId>,
        parts: &[ListedPart],
        last: bool,
    ) -> SessionCommand {
        SessionCommand::CompleteSlice(CompleteSlice {
            actor: ROOT,
            bucket: self.bucket,
            key: key.to_owned(),
            upload,
            manifest,
            parts: parts.to_vec(),
            last,
        })
    }

    pub fn complete_upload(
        &self,
        key: &str,
        upload: UploadRef,
        manifest: ManifestId,
        tag: u64,
    ) -> CompleteUpload {
        CompleteUpload {
            actor: ROOT,
            bucket: self.bucket,
            key: key.to_owned(),
            upload,
            manifest,
            conditions: Conditions::default(),
            random: tag,
            now: WallTime(tag),
            etag: multipart_etag(tag),
            checksum: None,
            expected_bytes: None,
        }
    }

    pub fn begin_complete(&mut self, key: &str, upload: UploadRef, parts: &[ListedPart]) -> ManifestId {
        let slice = self.complete_slice(key, upload, None, parts, true);
        match self.submit(slice) {
            Reply::Manifest { manifest, .. } => manifest,
            other => panic!("expected a Manifest reply, got {other:?}"),
        }
    }

    pub fn complete(&mut self, key: &str, upload: UploadRef, parts: &[ListedPart], tag: u64) -> VersionId {
        let manifest = self.begin_complete(key, upload, parts);
        let complete = self.complete_upload(key, upload, manifest, tag);
        self.stored(SessionCommand::CompleteUpload(complete))
    }

    pub fn abort(&self, key: &str, upload: UploadRef) -> SessionCommand {
        SessionCommand::AbortUpload {
            actor: ROOT,
            bucket: self.bucket,
            key: key.to_owned(),
            upload,
        }
    }

    pub fn query(&self, query: &Query) -> QueryResponse {
        evaluate(&self.rows, query).unwrap_or_else(|error| panic!("{query:?}: {error}"))
    }

    pub fn object(&self, key: &str) -> Option<LocatedObject> {
        match self.lookup(key, None) {
            ObjectLookup::Object(object) => Some(*object),
            ObjectLookup::Nothing | ObjectLookup::DeleteMarker(_) => None,
        }
    }

    /// Looks up a key, or a specific version of it.
    pub fn lookup(&self, key: &str, version: Option<VersionName>) -> ObjectLookup {
        query::object(&self.rows, self.bucket.bucket, key, version, None).expect("readable")
    }

    pub fn usage(&self) -> BucketUsageRow {
        let QueryResponse::Usage(usage) = self.query(&Query::Usage(vec![self.bucket.bucket])) else {
            panic!("expected a Usage response")
        };
        let [usage] = usage[..] else { panic!("{usage:?}") };
        usage
    }

    pub fn count(&self, column: Column) -> usize {
        self.keys(column).len()
    }

    pub fn keys(&self, column: Column) -> Vec<Bytes> {
        let mut keys = Vec::new();
        let read = self
            .rows
            .scan(column, &KeyRange::all(), Direction::Forward, &mut |key, _| {
                keys.push(Bytes::copy_from_slice(key));
                ControlFlow::Continue(())
            });
        read.expect("readable");
        keys
    }

    /// Runs garbage collection to completion and acknowledges all deletion orders for the vendors.
    pub fn collect_garbage(&mut self) {
        while self.run(&Command::CollectGarbage {
            permit: DeletionPermit::ALL,
        }) == (Reply::Progress { more: true })
        {}
        let orders: Vec<(VendorId, u64, CopyId)> = self
            .keys(Column::DeletionOrders)
            .iter()
            .map(|key| {
                let number =
                    |at: usize| u64::from_be_bytes(key[at..at + 8].try_into().expect("a number is 8 bytes"));
                let copy = key[16..].try_into().expect("the key should end with a copy id");
                (VendorId(number(0)), number(8), CopyId::from_bytes(copy))
            })
            .collect();
        for orders in orders.chunk_by(|a, b| a.0 == b.0) {
            for batch in orders.chunks(crate::limits::COPIES_PER_BATCH) {
                let copies = batch.iter().map(|(_, index, copy)| (*index, *copy)).collect();
                let vendor = batch[0].0;
                let reply = self.run(&Command::AcknowledgeDeleted { vendor, copies });
                assert_eq!(reply, Reply::Done);
            }
        }
    }

    /// Asserts that no column still holds object data or object rows.
    pub fn assert_nothing_stored(&self) {
        for column in [
            Column::Chunks,
            Column::Copies,
            Column::Blobs,
            Column::GarbageQueue,
            Column::DeletionOrders,
            Column::Live,
            Column::Versions,
            Column::Manifests,
            Column::Inline,
        ] {
            assert_eq!(self.count(column), 0, "rows are left in {}", column.name());
        }
    }
}

pub fn listed(number: u32, tag: u64) -> ListedPart {
    ListedPart {
        number,
        etag: etag(tag),
        checksum: None,
    }
}

/// Asserts that the spans are contiguous from `first`, and returns how many bytes they cover.
pub fn covered(first: u64, spans: &[LocatedSpan]) -> u64 {
    let mut at = first;
    for span in spans {
        assert_eq!(span.offset, at, "there is a gap between spans");
        assert!(span.bytes > 0);
        at += span.bytes;
    }
    at - first
}

fn vendor_request(vendor: u8) -> RegisterRequest {
    RegisterRequest {
        public_key: PublicKey([vendor; 32]),
        name: format!("vendor{vendor}"),
        characteristics: Characteristics {
            zone: format!("zone{vendor}"),
            ..Characteristics::default()
        },
        devices: vec![DeviceReport {
            device: crate::ids::DeviceId(0),
            class: "hdd".to_owned(),
            capacity: 1 << 50,
            free: 1 << 50,
            state: DeviceState::Healthy,
        }],
    }
}
