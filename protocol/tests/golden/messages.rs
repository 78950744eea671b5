//! Messages between services that an earlier release reads and writes. A row inside a message is encoded the
//! same way for every reader. When a row gains fields, older services still receive its old layout, and the
//! new layout gets its own variant at the end of `QueryResponse`.

use crate::namespace::{VERSION, checksum, extent, key, version};
use crate::support::{HDD, chunk, class};
use crate::{BLOB, COPY, LEASE, SESSION, check};
use bytes::Bytes;
use ullage_model::checksum::{ChecksumAlgorithm, ChecksumKind, Etag};
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::fat::legacy::ClassRow1;
use ullage_model::fat::rows::{ChunkLocation, LeaseRow, LeaseState, LeaseVendorRow};
use ullage_model::ids::{BucketId, ManifestId, UploadId, UploadRef, UserId, VendorId, VersionName};
use ullage_model::namespace::legacy::UploadRow3;
use ullage_model::namespace::lookup::{
    BucketSettings, ByteRange, ListReply, ListRequest, ListedVersion, LocateSource, LocatedObject,
    LocatedPart, LocatedSpan, ObjectLookup, PageSize, SpanLocation, UploadedPart, UploadsReply,
    UploadsRequest, VersionsReply, VersionsRequest,
};
use ullage_model::namespace::rows::VersionLabel;
use ullage_model::namespace::rows::{
    AccessKeyRow, BlobStorage, BucketDocumentKind, BucketRow, BucketUsageRow, Content, DeleteMarkerRow,
    LiveRow, ObjectPart, UploadState, UserPolicy, UserRow, Versioning,
};
use ullage_model::query::{Query, QueryResponse};
use ullage_protocol::metad::QueryReply;

const VENDOR: VendorId = VendorId(9);
const BUCKET: BucketId = BucketId(300);
const USER: UserId = UserId(3);
const TIME: WallTime = WallTime(1_700_000_000_123);
const LOCATION: ChunkLocation = ChunkLocation { blob: BLOB, index: 4 };
const UPLOAD: UploadRef = UploadRef {
    upload: UploadId(80_000),
    random: u64::MAX,
};

fn lease() -> LeaseRow {
    LeaseRow {
        lease: LEASE,
        session: SESSION,
        class: "STANDARD".to_owned(),
        deadline: ClusterTime(60_000),
        state: LeaseState::Closing,
        recalled: true,
    }
}

fn bucket() -> BucketRow {
    BucketRow {
        bucket: BUCKET,
        name: "cellar".to_owned(),
        creator: USER,
        created: TIME,
        region: "us-east-1".to_owned(),
        versioning: Versioning::Enabled,
        access: Default::default(),
        quota: Default::default(),
        settings_version: 7,
    }
}

fn user() -> UserRow {
    UserRow {
        user: USER,
        name: "ann".to_owned(),
        policy: UserPolicy::Document("{}".to_owned()),
        settings_version: 300,
    }
}

fn upload() -> UploadRow3 {
    UploadRow3 {
        upload: UPLOAD.upload,
        random: UPLOAD.random,
        bucket: BUCKET,
        key: "key".to_owned(),
        creator: USER,
        initiated: TIME,
        class: "STANDARD".to_owned(),
        metadata: crate::namespace::metadata(),
        checksum: Some((ChecksumAlgorithm::Sha256, ChecksumKind::Composite)),
        generation: 300,
        part_bytes: 5 << 20,
        extents_beyond: 6,
        state: UploadState::Open,
    }
}

fn marker() -> DeleteMarkerRow {
    DeleteMarkerRow {
        version: VERSION,
        label: VersionLabel::Null,
        creator: USER,
        modified: TIME,
    }
}

fn part() -> ObjectPart {
    ObjectPart {
        offset: 5 << 20,
        bytes: 300,
        checksum: Some(checksum(ChecksumAlgorithm::Crc32c, ChecksumKind::FullObject)),
    }
}

fn span(place: SpanLocation) -> LocatedSpan {
    LocatedSpan {
        offset: 300,
        bytes: 5,
        extent: extent(0, BlobStorage::Chunks(2)),
        place,
    }
}

fn spans() -> Vec<LocatedSpan> {
    let row = chunk(LEASE, 300, 70_000, &[VendorId(1), VENDOR]);
    vec![
        span(SpanLocation::Inline(Bytes::from_static(b"sealed"))),
        span(SpanLocation::Chunk {
            index: 4,
            offset: 300,
            row,
        }),
    ]
}

#[test]
fn responses_to_older_gateways() {
    let object = LocatedObject {
        version: version(Content::Manifest(ManifestId(6))),
        spans: spans(),
        part: Some(LocatedPart {
            part: part(),
            of: Some(300),
        }),
    };
    let live = LiveRow::from(&version(Content::Empty));
    let uploaded = UploadedPart {
        number: 300,
        bytes: 5 << 20,
        etag: Etag::Md5([4; 16]),
        modified: TIME,
        checksum: part().checksum,
    };
    let leased = LeaseVendorRow {
        device_class: HDD.to_owned(),
        locked: 1 << 33,
        settled: 9,
        confirmed: true,
    };
    let usage = BucketUsageRow {
        objects: 1,
        versions: 300,
        delete_markers: 3,
        bytes: 1 << 40,
        uploads: 5,
        part_bytes: 6 << 20,
    };
    let access_key = AccessKeyRow {
        user: USER,
        sealed_secret: key(),
    };
    let settings = BucketSettings {
        row: bucket(),
        documents: vec![(BucketDocumentKind::Policy, "{}".to_owned())],
    };
    let next = Some(("cellar".to_owned(), Some(("key".to_owned(), VERSION))));
    let responses = [
        ("access-key", QueryResponse::AccessKey(Some((access_key, user())))),
        ("bucket", QueryResponse::Bucket(Some(settings))),
        ("buckets", QueryResponse::Buckets(vec![bucket()], true)),
        (
            "object",
            QueryResponse::Object(ObjectLookup::Object(Box::new(object))),
        ),
        (
            "delete-marker",
            QueryResponse::Object(ObjectLookup::DeleteMarker(marker())),
        ),
        ("located", QueryResponse::Located(spans())),
        (
            "list",
            QueryResponse::List(ListReply {
                objects: vec![("key".to_owned(), live.clone())],
                common_prefixes: vec!["a/".to_owned()],
                next: Some("key".to_owned()),
            }),
        ),
        ("parts", QueryResponse::Parts(vec![uploaded], true)),
        ("users", QueryResponse::Users(vec![user()])),
        (
            "access-keys",
            QueryResponse::AccessKeys(vec![("AKIA".to_owned(), USER)]),
        ),
        (
            "leases",
            QueryResponse::Leases(vec![(lease(), vec![(VENDOR, leased)])]),
        ),
        (
            "classes",
            QueryResponse::Classes(vec![ClassRow1::from(&class(3, 2))]),
        ),
        ("usage", QueryResponse::Usage(vec![usage])),
        (
            "user-objects",
            QueryResponse::UserObjects(
                vec![("cellar".to_owned(), "key".to_owned(), version(Content::Empty))],
                next,
            ),
        ),
        ("copies", QueryResponse::Copies(vec![(COPY, LOCATION)], true)),
        (
            "uploads",
            QueryResponse::Uploads(UploadsReply {
                uploads: vec![upload()],
                common_prefixes: vec!["a/".to_owned()],
                next: Some(("key".to_owned(), Some(UPLOAD.upload))),
            }),
        ),
        (
            "bucket-document",
            QueryResponse::BucketDocument(Some("{}".to_owned())),
        ),
        (
            "versions",
            QueryResponse::Versions(VersionsReply {
                versions: vec![
                    ("key".to_owned(), true, ListedVersion::Object(live)),
                    ("key".to_owned(), false, ListedVersion::DeleteMarker(marker())),
                ],
                common_prefixes: vec!["a/".to_owned()],
                next: Some(("key".to_owned(), Some(VersionName::Id(VERSION)))),
            }),
        ),
        ("object-parts", QueryResponse::ObjectParts(vec![part()], 300)),
        ("sole-copies", QueryResponse::SoleCopies(300, Some(COPY))),
    ];
    for (sample, response) in responses {
        check(
            sample,
            &QueryReply {
                index: 5000,
                response,
            },
        );
    }
}

#[test]
fn queries_from_older_gateways() {
    let (prefix, delimiter) = ("a".to_owned(), "/".to_owned());
    let versions = VersionsRequest {
        bucket: BUCKET,
        prefix: prefix.clone(),
        delimiter: delimiter.clone(),
        after: Some(("key".to_owned(), Some(VersionName::Null))),
        limit: 300,
    };
    let uploads = UploadsRequest {
        bucket: BUCKET,
        prefix: prefix.clone(),
        delimiter: delimiter.clone(),
        after: Some(("key".to_owned(), Some(UPLOAD.upload))),
        limit: 300,
    };
    let list = ListRequest {
        bucket: BUCKET,
        prefix: prefix.clone(),
        delimiter,
        after: Some("key".to_owned()),
        limit: 300,
    };
    let queries = [
        ("access-key", Query::AccessKey("AKIA".to_owned())),
        ("bucket", Query::Bucket("cellar".to_owned())),
        (
            "buckets",
            Query::Buckets {
                prefix,
                after: Some("b".to_owned()),
                limit: 300,
            },
        ),
        (
            "object",
            Query::Object {
                bucket: BUCKET,
                key: "key".to_owned(),
                version: Some(VersionName::Id(VERSION)),
                range: Some((ByteRange::From { first: 300, bytes: 5 }, PageSize(7))),
            },
        ),
        (
            "locate",
            Query::Locate {
                source: LocateSource::Extent(extent(0, BlobStorage::Chunks(2))),
                offset: 300,
                bytes: 5,
            },
        ),
        ("list", Query::List(list)),
        (
            "parts",
            Query::Parts {
                upload: UPLOAD,
                after: 300,
                limit: 5,
            },
        ),
        ("users", Query::Users),
        ("access-keys", Query::AccessKeys),
        ("leases", Query::Leases),
        ("classes", Query::Classes),
        ("usage", Query::Usage(vec![BUCKET])),
        (
            "user-objects",
            Query::UserObjects {
                user: USER,
                after: Some(("cellar".to_owned(), Some(("key".to_owned(), VERSION)))),
                limit: 300,
            },
        ),
        (
            "copies",
            Query::Copies {
                vendor: VENDOR,
                after: Some(COPY),
                limit: 300,
            },
        ),
        ("uploads", Query::Uploads(uploads)),
        (
            "bucket-document",
            Query::BucketDocument {
                bucket: BUCKET,
                kind: BucketDocumentKind::Policy,
            },
        ),
        ("versions", Query::Versions(versions)),
        (
            "object-parts",
            Query::ObjectParts {
                manifest: ManifestId(6),
                after: 300,
                limit: 5,
            },
        ),
        (
            "sole-copies",
            Query::SoleCopies {
                vendor: VENDOR,
                after: Some(COPY),
            },
        ),
    ];
    for (sample, query) in queries {
        check(sample, &query);
    }
}
