//! Commands as they are stored in the log, and replies as they are stored in outcome rows. This file has
//! those that the FAT's samples do not cover.

use crate::namespace::{VERSION, checksum, key, metadata};
use crate::support::{HDD, chunk, class, device};
use crate::{BLOB, LEASE, SESSION, check};
use bytes::Bytes;
use ullage_model::checksum::{ChecksumAlgorithm, ChecksumKind, Etag};
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::damage::DamagedCopy;
use ullage_model::fat::rows::{InlineRow, VendorState};
use ullage_model::ids::{
    BucketId, ChunkId, CopyId, KekId, ManifestId, UploadId, UploadRef, UserId, VendorId, VersionName,
};
use ullage_model::namespace::request::{
    Actor, Body, BucketRef, CompleteSlice, CompleteUpload, Conditions, CopyObject, CopyPart, CopySource,
    DeleteObject, EtagMatch, ExpectedAttributes, FinalizeObject, FinalizePart, ListedPart, ObservedVersion,
    SetObjectTags, SliceCommand,
};
use ullage_model::namespace::rows::{
    BucketAccess, BucketDocumentKind, CannedAcl, Quota, UserPolicy, Versioning,
};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;

const ACTOR: Actor = Actor {
    user: UserId(3),
    settings_version: 300,
};
const BUCKET: BucketRef = BucketRef {
    bucket: BucketId(300),
    settings_version: 4,
};
const TARGET: BucketRef = BucketRef {
    bucket: BucketId(301),
    settings_version: 5,
};
const UPLOAD: UploadRef = UploadRef {
    upload: UploadId(80_000),
    random: u64::MAX,
};
const NOW: WallTime = WallTime(1_700_000_000_123);
const ETAG: Etag = Etag::Md5([6; 16]);
const VENDOR: VendorId = VendorId(9);
const COPY: CopyId = CopyId {
    chunk: ChunkId {
        lease: LEASE,
        counter: 5,
    },
    lease: LEASE,
};

fn text(text: &str) -> String {
    text.to_owned()
}

fn tags() -> Vec<(String, String)> {
    vec![(text("colour"), text("red"))]
}

fn conditions() -> Conditions {
    Conditions {
        if_match: Some(EtagMatch::OneOf(vec![text("etag")])),
        if_none_match: Some(EtagMatch::Any),
    }
}

fn chunks() -> Body {
    Body::Chunks {
        blob: BLOB,
        plaintext_bytes: 3 << 20,
        chunk_bytes: 1 << 20,
        first: 2,
        chunks: vec![chunk(LEASE, 3, 1 << 20, &[VENDOR])],
        key: key(),
        class: (text("STANDARD"), 7),
    }
}

fn check_session(samples: impl IntoIterator<Item = (&'static str, SessionCommand)>) {
    for (sample, command) in samples {
        let command = Command::InSession {
            session: SESSION,
            sequence: 300,
            command,
        };
        check(sample, &command);
    }
}

#[test]
fn lease_and_blob_commands() {
    let slice = SliceCommand {
        blob: BLOB,
        first: 56,
        chunk_bytes: 1 << 20,
        chunks: vec![chunk(LEASE, 3, 1 << 20, &[VENDOR])],
        class: (text("STANDARD"), 7),
    };
    check_session([
        (
            "renew-lease",
            SessionCommand::RenewLease {
                lease: LEASE,
                duration_ms: 60_000,
            },
        ),
        (
            "shrink-lease",
            SessionCommand::ShrinkLease {
                lease: LEASE,
                rows: vec![(VENDOR, 1 << 20)],
            },
        ),
        ("return-lease", SessionCommand::ReturnLease { lease: LEASE }),
        ("slice", SessionCommand::Slice(slice)),
        ("abandon-blob", SessionCommand::AbandonBlob { blob: BLOB }),
    ]);
}

#[test]
fn object_commands() {
    let inline = Body::Inline {
        blob: BLOB,
        plaintext_bytes: 5,
        sealed: Bytes::from_static(b"sealed"),
        key: key(),
    };
    for (sample, body) in [
        ("finalize-empty", Body::Empty),
        ("finalize-inline", inline),
        ("finalize-chunks", chunks()),
    ] {
        let finalize = FinalizeObject {
            actor: ACTOR,
            bucket: BUCKET,
            key: text("key"),
            conditions: conditions(),
            random: 1 << 60,
            now: NOW,
            etag: ETAG,
            checksum: Some(checksum(ChecksumAlgorithm::Crc32, ChecksumKind::FullObject)),
            class: text("STANDARD"),
            metadata: metadata(),
            body,
        };
        check_session([(sample, SessionCommand::FinalizeObject(finalize))]);
    }
    let delete = DeleteObject {
        actor: ACTOR,
        bucket: BUCKET,
        key: text("key"),
        version: Some(VersionName::Null),
        conditions: Conditions::default(),
        random: 1 << 60,
        now: NOW,
    };
    let copy = CopyObject {
        actor: ACTOR,
        source: BUCKET,
        source_key: text("source"),
        version: CopySource::Current(VERSION),
        target: TARGET,
        key: text("key"),
        conditions: Conditions::default(),
        random: 1 << 60,
        now: NOW,
        metadata: metadata(),
        checksum: None,
    };
    let seen = Some(ObservedVersion {
        version: VERSION,
        tags: tags(),
    });
    let tags = SetObjectTags {
        actor: ACTOR,
        bucket: BUCKET,
        key: text("key"),
        version: Some(VersionName::Id(VERSION)),
        seen: seen.clone(),
        tags: tags(),
    };
    let acl = SessionCommand::SetObjectAcl {
        actor: ACTOR,
        bucket: BUCKET,
        key: text("key"),
        version: None,
        seen,
        acl: CannedAcl::PublicRead,
    };
    check_session([
        ("delete-object", SessionCommand::DeleteObject(delete.clone())),
        ("copy-object", SessionCommand::CopyObject(copy)),
        ("set-object-tags", SessionCommand::SetObjectTags(tags)),
        ("set-object-acl", acl),
    ]);
    let expected = ExpectedAttributes {
        exists: true,
        etags: Some(vec![text("etag")]),
        bytes: Some(300),
        modified_seconds: Some(1_700_000_000),
    };
    let delete = SessionCommand::DeleteObject(DeleteObject {
        conditions: Conditions {
            if_match: Some(EtagMatch::Like(Box::new(expected))),
            if_none_match: None,
        },
        ..delete
    });
    check_session([("delete-object-like", delete)]);
}

#[test]
fn upload_commands() {
    let create = SessionCommand::CreateUpload {
        actor: ACTOR,
        bucket: BUCKET,
        key: text("key"),
        random: 1 << 60,
        class: text("STANDARD"),
        metadata: metadata(),
        checksum: Some((ChecksumAlgorithm::Crc32c, ChecksumKind::FullObject)),
        now: NOW,
    };
    let part = FinalizePart {
        actor: ACTOR,
        bucket: BUCKET,
        key: text("key"),
        upload: UPLOAD,
        number: 300,
        now: NOW,
        etag: ETAG,
        checksum: None,
        body: chunks(),
    };
    let copied = CopyPart {
        actor: ACTOR,
        source: BUCKET,
        source_key: text("source"),
        version: CopySource::Named(VERSION),
        first: 5,
        bytes: 300,
        target: TARGET,
        key: text("key"),
        upload: UPLOAD,
        number: 300,
        now: NOW,
        etag: ETAG,
        checksum: None,
    };
    let listed = ListedPart {
        number: 300,
        etag: ETAG,
        checksum: Some(Bytes::from_static(b"value")),
    };
    let slice = CompleteSlice {
        actor: ACTOR,
        bucket: BUCKET,
        key: text("key"),
        upload: UPLOAD,
        manifest: Some(ManifestId(6)),
        parts: vec![listed],
        last: true,
    };
    let complete = CompleteUpload {
        actor: ACTOR,
        bucket: BUCKET,
        key: text("key"),
        upload: UPLOAD,
        manifest: ManifestId(6),
        conditions: conditions(),
        random: 1 << 60,
        now: NOW,
        etag: Etag::Multipart([7; 16], 300),
        checksum: Some(checksum(ChecksumAlgorithm::Sha1, ChecksumKind::Composite)),
        expected_bytes: Some(1 << 40),
    };
    let abort = SessionCommand::AbortUpload {
        actor: ACTOR,
        bucket: BUCKET,
        key: text("key"),
        upload: UPLOAD,
    };
    check_session([
        ("create-upload", create),
        ("finalize-part", SessionCommand::FinalizePart(part)),
        ("copy-part", SessionCommand::CopyPart(copied)),
        ("complete-slice", SessionCommand::CompleteSlice(slice)),
        ("complete-upload", SessionCommand::CompleteUpload(complete)),
        ("abort-upload", abort),
    ]);
}

#[test]
fn commands_with_newer_checksum_algorithms() {
    let create = |algorithm| SessionCommand::CreateUpload {
        actor: ACTOR,
        bucket: BUCKET,
        key: text("key"),
        random: 1 << 60,
        class: text("STANDARD"),
        metadata: metadata(),
        checksum: Some((algorithm, ChecksumKind::Composite)),
        now: NOW,
    };
    let part = |algorithm| {
        SessionCommand::FinalizePart(FinalizePart {
            actor: ACTOR,
            bucket: BUCKET,
            key: text("key"),
            upload: UPLOAD,
            number: 300,
            now: NOW,
            etag: ETAG,
            checksum: Some(checksum(algorithm, ChecksumKind::FullObject)),
            body: Body::Empty,
        })
    };
    check_session([
        ("create-upload-later-checksum", create(ChecksumAlgorithm::Sha512)),
        ("finalize-part-later-checksum", part(ChecksumAlgorithm::XxHash128)),
    ]);
}

#[test]
fn bucket_and_user_commands() {
    let access = BucketAccess {
        acl: CannedAcl::PublicRead,
        ..BucketAccess::default()
    };
    let kinds = BucketDocumentKind::ALL.into_iter();
    for (sample, kind) in ["set-cors", "set-tagging", "set-policy"].into_iter().zip(kinds) {
        let set = SessionCommand::SetBucketDocument {
            actor: ACTOR,
            bucket: BUCKET,
            kind,
            document: Some(text("document")),
        };
        check_session([(sample, set)]);
    }
    let create = SessionCommand::CreateBucket {
        actor: ACTOR,
        name: text("cellar"),
        region: text("us-east-1"),
        access,
        now: NOW,
    };
    let delete = SessionCommand::DeleteBucket {
        actor: ACTOR,
        bucket: BUCKET,
    };
    let versioning = SessionCommand::SetVersioning {
        actor: ACTOR,
        bucket: BUCKET,
        versioning: Versioning::Suspended,
    };
    let set_access = SessionCommand::SetBucketAccess {
        actor: ACTOR,
        bucket: BUCKET,
        access,
    };
    let quota = SessionCommand::SetBucketQuota {
        bucket: BUCKET.bucket,
        quota: Quota {
            bytes: Some(1 << 40),
            objects: None,
        },
    };
    let user = SessionCommand::CreateUser {
        name: text("ann"),
        policy: UserPolicy::ReadOnly,
        access_key: text("access key"),
        sealed_secret: key(),
    };
    let delete_key = SessionCommand::DeleteAccessKey {
        access_key: text("access key"),
    };
    let policy = SessionCommand::SetUserPolicy {
        user: ACTOR.user,
        policy: UserPolicy::Document(text("{}")),
    };
    check_session([
        ("create-bucket", create),
        ("delete-bucket", delete),
        ("set-versioning", versioning),
        ("set-bucket-access", set_access),
        ("set-bucket-quota", quota),
        ("create-user", user),
        ("delete-access-key", delete_key),
        ("set-user-policy", policy),
    ]);
}

#[test]
fn leader_commands() {
    let inline = InlineRow {
        cap_bytes: 4096,
        budget_bytes: 1 << 30,
        used_bytes: 0,
    };
    let damaged = DamagedCopy {
        copy: COPY,
        lost: true,
    };
    let samples = [
        (
            "check-kek",
            Command::CheckKek {
                kek: KekId(1 << 60),
                value: Bytes::from_static(b"value"),
            },
        ),
        ("set-inline", Command::SetInline(inline)),
        (
            "update-devices",
            Command::UpdateDevices {
                vendor: VENDOR,
                devices: vec![device(300, HDD, 1 << 40)],
            },
        ),
        (
            "set-vendor-state",
            Command::SetVendorState {
                vendor: VENDOR,
                state: VendorState::Dead,
            },
        ),
        ("set-class", Command::SetClass((&class(3, 2)).into())),
        (
            "renew-session",
            Command::RenewSession {
                session: SESSION,
                acknowledged_below: 300,
                observed_index: 5000,
            },
        ),
        ("end-session", Command::EndSession { session: SESSION }),
        ("abandon-step", Command::AbandonStep { session: SESSION }),
        ("recall-lease", Command::RecallLease { lease: LEASE }),
        ("expire-lease", Command::ExpireLease { lease: LEASE }),
        (
            "confirm-close",
            Command::ConfirmClose {
                lease: LEASE,
                vendor: VENDOR,
            },
        ),
        (
            "acknowledge-erased",
            Command::AcknowledgeDeleted {
                vendor: VENDOR,
                copies: vec![(300, COPY)],
            },
        ),
        (
            "report-damaged",
            Command::ReportDamaged {
                vendor: VENDOR,
                copies: vec![damaged],
            },
        ),
        (
            "report-found",
            Command::ReportFound {
                vendor: VENDOR,
                copies: vec![COPY],
            },
        ),
    ];
    for (sample, command) in samples {
        check(sample, &command);
    }
}

#[test]
fn replies() {
    let name = Some(VersionName::Id(VERSION));
    let sum = Some(checksum(ChecksumAlgorithm::Sha256, ChecksumKind::Composite));
    let samples = [
        ("done", Reply::Done),
        // Sampling the last rejection variant detects any variant that is inserted or removed before it.
        ("refused", Reply::Refused(Rejection::TooManyReferences)),
        ("abandoned", Reply::Abandoned),
        ("progress", Reply::Progress { more: true }),
        ("kek-value", Reply::KekValue(Bytes::from_static(b"value"))),
        ("vendor", Reply::Vendor(VENDOR)),
        ("session", Reply::Session(SESSION)),
        (
            "lease",
            Reply::Lease {
                lease: LEASE,
                deadline: ClusterTime(60_000),
            },
        ),
        ("deadline", Reply::Deadline(ClusterTime(60_000))),
        ("bucket", Reply::Bucket(BUCKET.bucket)),
        ("user", Reply::User(ACTOR.user)),
        (
            "stored",
            Reply::Stored {
                version: VERSION,
                name,
                etag: ETAG,
                checksum: sum.clone(),
            },
        ),
        (
            "deleted",
            Reply::Deleted {
                existed: true,
                version: name,
                delete_marker: false,
            },
        ),
        ("upload", Reply::Upload(UPLOAD)),
        (
            "manifest",
            Reply::Manifest {
                manifest: ManifestId(6),
                parts: vec![(ETAG, sum.clone(), 300)],
            },
        ),
        (
            "already-completed",
            Reply::AlreadyCompleted {
                version: VERSION,
                name,
                etag: ETAG,
                checksum: sum,
            },
        ),
        (
            "changed",
            Reply::Changed {
                version: VERSION,
                name,
            },
        ),
    ];
    for (sample, reply) in samples {
        check(sample, &reply);
    }
}
