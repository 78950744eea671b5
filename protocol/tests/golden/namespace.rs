//! Rows of buckets, objects, uploads and users. Every variant that a row can contain appears in one of its
//! samples.

use crate::{BLOB, SESSION, check};
use bytes::Bytes;
use ullage_model::checksum::{Checksum, ChecksumAlgorithm, ChecksumKind, Etag};
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::ids::{
    BucketId, KekId, ManifestId, ReservationId, UploadId, UserId, VersionId, VersionName,
};
use ullage_model::namespace::legacy::UploadRow3;
use ullage_model::namespace::rows::VersionLabel;
use ullage_model::namespace::rows::{
    AccessKeyRow, BlobOwner, BlobRow, BlobStorage, BucketAccess, BucketDocumentRow, BucketRow,
    BucketUsageRow, CannedAcl, Content, DeleteMarkerRow, Extent, LiveRow, ManifestBuilding, ManifestPage,
    ManifestParts, ManifestRow, Metadata, NullRow, ObjectOwnership, ObjectPart, PartRow, PublicAccessBlock,
    Quota, UploadRow, UploadState, UserPolicy, UserRow, VersionEntry, VersionRow, Versioning, WrappedKey,
};

const MANIFEST: ManifestId = ManifestId((2 << 48) + 7);
const UPLOAD: UploadId = UploadId(80_000);
const USER: UserId = UserId(3);
const MODIFIED: WallTime = WallTime(1_700_000_000_123);
pub const VERSION: VersionId = VersionId {
    order: 4000,
    random: u64::MAX - 1,
};

pub fn key() -> WrappedKey {
    WrappedKey {
        kek: KekId(1 << 60),
        bytes: Bytes::from_static(&[5; 61]),
    }
}

pub fn extent(offset: u64, storage: BlobStorage) -> Extent {
    Extent {
        blob: BLOB,
        offset,
        bytes: 300,
        blob_bytes: 5000,
        chunk_bytes: 1 << 20,
        storage,
        key: key(),
    }
}

pub fn checksum(algorithm: ChecksumAlgorithm, kind: ChecksumKind) -> Checksum {
    let composite = kind == ChecksumKind::Composite;
    Checksum {
        algorithm,
        kind,
        value: Bytes::from_static(b"value"),
        parts: if composite { 300 } else { 0 },
    }
}

pub fn metadata() -> Metadata {
    let pair = |name: &str, value: &str| vec![(name.to_owned(), value.to_owned())];
    Metadata {
        headers: pair("content-type", "text/plain"),
        user: pair("colour", "dark red"),
        tags: pair("cost centre", ""),
        acl: CannedAcl::AuthenticatedRead,
        extras: None,
    }
}

pub fn version(content: Content) -> VersionRow {
    VersionRow {
        version: VERSION,
        label: VersionLabel::Generated,
        creator: USER,
        bytes: 300,
        etag: Etag::Md5([1; 16]),
        modified: MODIFIED,
        class: "STANDARD".to_owned(),
        metadata: metadata(),
        checksum: Some(checksum(ChecksumAlgorithm::Crc64Nvme, ChecksumKind::FullObject)),
        content,
    }
}

#[test]
fn versions() {
    let held = Content::Held(extent(0, BlobStorage::Inline), Bytes::from_static(b"sealed"));
    let contents = [
        ("empty", Content::Empty),
        ("single", Content::Single(extent(0, BlobStorage::Chunks(2)))),
        ("shared", Content::Shared(extent(7, BlobStorage::Inline))),
        ("held", held),
    ];
    for (sample, content) in contents {
        check(sample, &VersionEntry::Object(Box::new(version(content))));
    }
    let multipart = VersionRow {
        label: VersionLabel::Null,
        etag: Etag::Multipart([2; 16], 300),
        metadata: Metadata::default(),
        checksum: None,
        ..version(Content::Manifest(MANIFEST))
    };
    check("manifest", &VersionEntry::Object(Box::new(multipart.clone())));
    let marker = DeleteMarkerRow {
        version: VERSION,
        label: VersionLabel::Null,
        creator: USER,
        modified: MODIFIED,
    };
    check("delete-marker", &VersionEntry::DeleteMarker(marker));
    check("here", &NullRow::Here(Box::new(multipart.clone())));
    check("at", &NullRow::At(VERSION));
    check("sample", &LiveRow::from(&version(Content::Empty)));
    check("of-parts", &LiveRow::from(&multipart));
}

#[test]
fn blobs_and_manifests() {
    let building = BlobRow {
        owner: BlobOwner::Building(SESSION),
        references: 0,
        storage: BlobStorage::Chunks(56),
        bytes: 56 << 20,
        chunk_bytes: 1 << 20,
    };
    check("building", &building);
    let shared = BlobRow {
        owner: BlobOwner::Shared,
        references: 300,
        storage: BlobStorage::Inline,
        bytes: 5000,
        chunk_bytes: 0,
    };
    check("shared", &shared);
    let finished = ManifestRow {
        references: 2,
        extents: 300,
        parts: 4,
        bytes: 1 << 40,
        building: None,
    };
    check("finished", &finished);
    let building = ManifestBuilding {
        upload: UPLOAD,
        generation: 9,
        last_part: 10_000,
        closed: true,
    };
    let building = ManifestRow {
        references: 0,
        building: Some(building),
        ..finished
    };
    check("building", &building);
    let extents = vec![
        extent(0, BlobStorage::Chunks(1)),
        extent(4000, BlobStorage::Chunks(1)),
    ];
    check("sample", &ManifestPage { extents });
    let algorithms = [
        ChecksumAlgorithm::Crc32,
        ChecksumAlgorithm::Crc32c,
        ChecksumAlgorithm::Crc64Nvme,
        ChecksumAlgorithm::Sha1,
        ChecksumAlgorithm::Sha256,
    ];
    let sums = algorithms.map(|algorithm| Some(checksum(algorithm, ChecksumKind::Composite)));
    let part = |(index, checksum): (u64, Option<Checksum>)| ObjectPart {
        offset: index * (5 << 20),
        bytes: 5 << 20,
        checksum,
    };
    let parts = (0..).zip(sums.into_iter().chain([None])).map(part).collect();
    check("sample", &ManifestParts { parts });
    let later = [
        ChecksumAlgorithm::Md5,
        ChecksumAlgorithm::Sha512,
        ChecksumAlgorithm::XxHash64,
        ChecksumAlgorithm::XxHash3,
        ChecksumAlgorithm::XxHash128,
    ];
    let sums = later.map(|algorithm| Some(checksum(algorithm, ChecksumKind::Composite)));
    let parts = (0..).zip(sums).map(part).collect();
    check("later-checksums", &ManifestParts { parts });
}

#[test]
fn uploads() {
    let open = UploadRow {
        upload: UPLOAD,
        random: u64::MAX,
        bucket: BucketId(300),
        key: "key".to_owned(),
        creator: USER,
        initiated: MODIFIED,
        class: "STANDARD".to_owned(),
        metadata: metadata(),
        checksum: Some((ChecksumAlgorithm::Sha256, ChecksumKind::Composite)),
        generation: 300,
        part_bytes: 5 << 20,
        extents_beyond: 6,
        state: UploadState::Open,
        reservation: Some(ReservationId(300)),
    };
    check("open", &open);
    let open = UploadRow3::from(&open);
    check("open", &open);
    let completing = UploadState::Completing { manifest: MANIFEST };
    check(
        "completing",
        &UploadRow3 {
            state: completing,
            ..open.clone()
        },
    );
    for (sample, name) in [
        ("completed", None),
        ("completed-null", Some(VersionName::Null)),
        ("completed-version", Some(VersionName::Id(VERSION))),
    ] {
        let completed = UploadState::Completed {
            version: VERSION,
            name,
            etag: Etag::Multipart([3; 16], 2),
            checksum: None,
            at: ClusterTime(86_400_000),
        };
        check(
            sample,
            &UploadRow3 {
                state: completed,
                ..open.clone()
            },
        );
    }
    let part = PartRow {
        extents: vec![extent(0, BlobStorage::Chunks(5))],
        etag: Etag::Md5([4; 16]),
        modified: MODIFIED,
        checksum: Some(checksum(ChecksumAlgorithm::Sha256, ChecksumKind::FullObject)),
    };
    check("sample", &part);
}

#[test]
fn users() {
    let policies = [
        ("read-write", UserPolicy::ReadWrite),
        ("read-only", UserPolicy::ReadOnly),
        ("none", UserPolicy::None),
        ("document", UserPolicy::Document("{}".to_owned())),
    ];
    for (sample, policy) in policies {
        let user = UserRow {
            user: USER,
            name: "ann".to_owned(),
            policy,
            settings_version: 300,
        };
        check(sample, &user);
    }
    let key = AccessKeyRow {
        user: USER,
        sealed_secret: key(),
    };
    check("sample", &key);
}

#[test]
fn buckets() {
    let block = PublicAccessBlock {
        block_public_acls: true,
        ignore_public_acls: false,
        block_public_policy: true,
        restrict_public_buckets: true,
    };
    let quota = Quota {
        bytes: Some(1 << 40),
        objects: Some(300),
    };
    let samples = [
        (
            "off",
            Versioning::Off,
            CannedAcl::Private,
            ObjectOwnership::ObjectWriter,
        ),
        (
            "enabled",
            Versioning::Enabled,
            CannedAcl::PublicRead,
            ObjectOwnership::BucketOwnerPreferred,
        ),
        (
            "suspended",
            Versioning::Suspended,
            CannedAcl::PublicReadWrite,
            ObjectOwnership::BucketOwnerEnforced,
        ),
    ];
    for (sample, versioning, acl, ownership) in samples {
        let is_plain = versioning == Versioning::Off;
        let bucket = BucketRow {
            bucket: BucketId(300),
            name: "cellar".to_owned(),
            creator: USER,
            created: MODIFIED,
            region: "us-east-1".to_owned(),
            versioning,
            access: BucketAccess {
                acl,
                ownership,
                block: (!is_plain).then_some(block),
            },
            quota: if is_plain { Quota::default() } else { quota },
            settings_version: 7,
        };
        check(sample, &bucket);
    }
    let text = "<Tagging/>".to_owned();
    check("sample", &BucketDocumentRow { text });
    let usage = BucketUsageRow {
        objects: 1,
        versions: 300,
        delete_markers: 3,
        bytes: 1 << 40,
        uploads: 5,
        part_bytes: 6 << 20,
    };
    check("sample", &usage);
}
