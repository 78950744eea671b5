//! Object lock, renaming and appending.

use crate::check;
use crate::namespace::{VERSION, checksum, metadata, version};
use ullage_model::checksum::{ChecksumAlgorithm, ChecksumKind, Etag};
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::command::SessionCommand;
use ullage_model::ids::{BucketId, UserId, VersionName};
use ullage_model::namespace::edit::{Append, EditCommand, Rename, RenameEntry, fingerprint};
use ullage_model::namespace::lock::{
    BucketLock, ChangeLock, LockChange, LockCommand, Period, Removal, Retention,
};
use ullage_model::namespace::request::{Actor, Body, BucketRef, Conditions, DeleteObject, FinalizeObject};
use ullage_model::namespace::rows::{Content, VersionEntry};
use ullage_model::rejection::{EditProblem, LockProblem, Rejection};
use ullage_model::reply::Reply;
use ullage_model::retention::Mode;

const ACTOR: Actor = Actor {
    user: UserId(3),
    settings_version: 4,
};
const BUCKET: BucketRef = BucketRef {
    bucket: BucketId(5),
    settings_version: 6,
};
const NOW: WallTime = WallTime(1_798_000_000_000);
const RETENTION: Retention = Retention {
    mode: Mode::Compliance,
    until: WallTime(1_900_000_000_000),
    until_cluster_time: ClusterTime(70_000),
};

#[test]
fn locks() {
    let lock = BucketLock {
        default: Some((Mode::Governance, Period::Years(7))),
    };
    check("bucket-lock", &lock);
    let mut row = version(Content::Empty);
    row.metadata.change_extras(|it| {
        (it.retention, it.legal_hold) = (Some(RETENTION), Some(true));
        (it.redirect, it.renamed_by) = (Some("/moved".to_owned()), Some([8; 16]));
    });
    check("version-with-extras", &VersionEntry::Object(Box::new(row)));
    let (key, version) = ("deed".to_owned(), Some(VersionName::Id(VERSION)));
    let change = LockChange::Retention(Some(RETENTION), Removal::at(NOW));
    let change = ChangeLock {
        actor: ACTOR,
        bucket: BUCKET,
        key: key.clone(),
        version,
        seen: None,
        change,
    };
    let delete = DeleteObject {
        actor: ACTOR,
        bucket: BUCKET,
        key,
        version,
        conditions: Conditions::default(),
        random: 9,
        now: NOW,
    };
    for (name, command) in [
        (
            "configure-lock",
            LockCommand::Configure {
                actor: ACTOR,
                bucket: BUCKET,
                lock,
            },
        ),
        ("change-lock", LockCommand::Change(change)),
        ("delete-bypassing", LockCommand::DeleteBypassing(delete)),
    ] {
        check(name, &SessionCommand::Lock(command));
    }
    check(
        "retained",
        &Reply::Refused(Rejection::Lock(LockProblem::Retained {
            mode: RETENTION.mode,
            until: RETENTION.until,
            left_ms: 300,
        })),
    );
}

#[test]
fn edits() {
    let renamed = RenameEntry {
        from: "old/a".to_owned(),
        seen: fingerprint(&version(Content::Empty)),
        to: "new/a".to_owned(),
        replaces: Some(VERSION),
    };
    let rename = Rename {
        actor: ACTOR,
        bucket: BUCKET,
        objects: vec![renamed],
        emptied: Some("old/".to_owned()),
        request: Some([8; 16]),
        random: 9,
        now: NOW,
    };
    let finalize = FinalizeObject {
        actor: ACTOR,
        bucket: BUCKET,
        key: "log".to_owned(),
        conditions: Conditions::default(),
        random: 9,
        now: NOW,
        etag: Etag::Multipart([1; 16], 2),
        checksum: None,
        class: "STANDARD".to_owned(),
        metadata: metadata(),
        body: Body::Empty,
    };
    let append = Append {
        to: VERSION,
        finalize,
        checksum: Some(checksum(ChecksumAlgorithm::Crc32, ChecksumKind::FullObject)),
    };
    for (name, command) in [
        ("rename", EditCommand::Rename(Box::new(rename))),
        ("append", EditCommand::Append(Box::new(append))),
    ] {
        check(name, &SessionCommand::Edit(Box::new(command)));
    }
    check(
        "too-many-parts",
        &Reply::Refused(Rejection::Edit(EditProblem::TooManyParts)),
    );
}
