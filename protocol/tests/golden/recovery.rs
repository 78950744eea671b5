//! The messages, commands and rows of `bucket recover`.

use crate::check;
use crate::namespace::{extent, version};
use bytes::Bytes;
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::command::SessionCommand;
use ullage_model::ids::{BucketId, ManifestId};
use ullage_model::namespace::recovery::{
    Batch, Cursor, Item, ManifestSlice, Page, Plan, RecoveryCommand, Report, StagedManifest,
};
use ullage_model::namespace::request::BucketRef;
use ullage_model::namespace::rows::{BlobStorage, Content};
use ullage_model::recovery_outcome::{Outcome, Skip};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_protocol::recovery::{Preparation, RecoveryRequest, RecoveryResponse};

#[test]
fn bucket_recovery() {
    let cursor = Cursor {
        after: Bytes::from_static(b"k"),
        checked_bytes: 9,
    };
    let request = RecoveryRequest {
        bucket: "b".to_owned(),
        at: WallTime(5),
        prefix: "p".to_owned(),
        to: Some("c".to_owned()),
        dry_run: false,
        overwrite: true,
        cursor: cursor.clone(),
    };
    check("sample", &request);
    let manifest = ManifestId(4);
    check(
        "sample",
        &StagedManifest {
            manifest,
            expires: ClusterTime(8),
        },
    );
    let slice = ManifestSlice {
        offset: 3,
        extents: vec![extent(0, BlobStorage::Chunks(2))],
        parts_before: 1,
        parts: Vec::new(),
        is_last: true,
    };
    let item = Item {
        key: "k".to_owned(),
        row: version(Content::Manifest(manifest)),
        was_current: true,
        inline: None,
        slice: Some(slice),
    };
    let mut report = Report::default();
    report.add(&item, Outcome::Recovered);
    report.add(&item, Outcome::Skipped(Skip::Lost));
    let batch = Batch {
        source: BucketId(1),
        source_name: "b".to_owned(),
        source_index: 7,
        destination: BucketRef {
            bucket: BucketId(2),
            settings_version: 3,
        },
        overwrite: true,
        now: WallTime(6),
        items: vec![item],
    };
    check(
        "recover",
        &SessionCommand::Recovery(Box::new(RecoveryCommand::Write(batch.clone()))),
    );
    let page = Page {
        batch,
        report,
        next: None,
        resume: cursor,
    };
    let counted = RecoveryResponse::CountedPage {
        page: Box::new(page.clone()),
        bucket_versions: 7,
    };
    check("counted-page", &counted);
    let estimated = Preparation::Estimated {
        bytes: 1,
        segments: 2,
        left_s: 3,
    };
    check("estimated", &RecoveryResponse::NotReady(estimated));
    check("page", &RecoveryResponse::Plan(Plan::Page(Box::new(page))));
    let skipped = Outcome::Skipped(Skip::Rejected(Box::new(Rejection::QuotaExceeded)));
    check("recovered", &Reply::Recovered(vec![Outcome::Pending, skipped]));
}
