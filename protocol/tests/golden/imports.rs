//! The layouts of format level 7 for imports from other stores.

use crate::check;
use ullage_model::cluster_time::WallTime;
use ullage_model::command::SessionCommand;
use ullage_model::ids::{
    BucketId, ImportId, ImportedVersionId, KekId, SessionId, UserId, VersionId, VersionName,
};
use ullage_model::namespace::import::{
    Amount, Control, Cursor, ImportCommand, ImportQuery, ImportRow, ImportedBucket, JobRow, JobState, Pass,
    PassKind, Progress, ReportEntry, ReportList, Run,
};
use ullage_model::namespace::request::{Actor, BucketRef, Conditions, DeleteObject};
use ullage_model::namespace::rows::{DeleteMarkerRow, Metadata, VersionEntry, VersionLabel, WrappedKey};
use ullage_model::origin::SourceVersion;
use ullage_model::query::Query;
use ullage_model::rejection::{ImportProblem, Rejection};
use ullage_model::reply::Reply;

const RUN: Run = Run {
    import: ImportId(3),
    number: 4,
};

fn id() -> ImportedVersionId {
    ImportedVersionId::new("9a921521-bda0-4d2f-902f-d8212e778bb1")
}

fn entry() -> ReportEntry {
    ReportEntry::new("bucket", "key", "version", "reason")
}

fn row() -> ImportRow {
    ImportRow {
        name: "old".into(),
        url: "http://source".into(),
        region: "region".into(),
        access_key: "access".into(),
        secret: WrappedKey {
            kek: KekId(5),
            bytes: "sealed".into(),
        },
        ca: Some("pem".into()),
        buckets: vec!["bucket".into()],
        limit_bytes_per_second: Some(6),
    }
}

fn progress() -> Progress {
    let amount = |versions| Amount {
        versions,
        bytes: versions + 1,
    };
    Progress {
        cursor: Some(Cursor {
            bucket: "bucket".into(),
            key: Some("key".into()),
        }),
        total: Some(amount(10)),
        checked: amount(12),
        bytes_in_flight: 14,
        copied: amount(15),
        deleted: 17,
        elapsed_ms: 18,
        has_new_problems: true,
    }
}

#[test]
fn rows() {
    let pass = |kind| {
        Some(Pass {
            number: 20,
            kind,
            progress: progress(),
            slot: 2,
            problems: 21,
            ended: Some(WallTime(22)),
        })
    };
    let job = JobRow {
        run: RUN,
        claimed_by: Some(SessionId(23)),
        state: JobState::Finished,
        paused: false,
        passes: 24,
        pass: pass(PassKind::Verify),
        last_copy: pass(PassKind::Copy),
        last_check: pass(PassKind::Final {
            accept_problems: true,
        }),
        warnings: 25,
        error: Some("error".into()),
    };
    check("sample", &row());
    check("sample", &job);
    check("sample", &entry());
    check(
        "sample",
        &ImportedBucket {
            import: RUN.import,
            bucket: BucketId(7),
            name: "bucket".into(),
            settings: [("cors".into(), [8; 32])].into(),
        },
    );
    // The hash is part of the index's row keys.
    check("lookup-id", &id().lookup_id());
    let marker = DeleteMarkerRow {
        version: VersionId { order: 1, random: 2 },
        label: VersionLabel::Imported(id()),
        creator: UserId(0),
        modified: WallTime(9),
    };
    check("imported", &VersionEntry::DeleteMarker(marker));
}

#[test]
fn commands_and_queries() {
    let (run, import, bucket, now) = (RUN, RUN.import, BucketId(7), WallTime(9));
    let commands = [
        ("start", ImportCommand::Start(row())),
        (
            "resume",
            ImportCommand::Control(import, Control::Resume(Box::new(row()))),
        ),
        (
            "cancel",
            ImportCommand::Control(import, Control::StartPass(PassKind::Cancel)),
        ),
        (
            "finish-with-deletions",
            ImportCommand::Control(
                import,
                Control::StartPass(PassKind::FinalWithDeletions {
                    accept_problems: true,
                }),
            ),
        ),
        ("remove", ImportCommand::Remove(import)),
        ("claim", ImportCommand::Claim(run)),
        (
            "adopt",
            ImportCommand::AdoptBucket {
                run,
                name: "bucket".into(),
                region: "region".into(),
                created: now,
            },
        ),
        (
            "setting",
            ImportCommand::RecordSetting {
                run,
                bucket,
                name: "cors".into(),
                digest: Some([8; 32]),
            },
        ),
        (
            "metadata",
            ImportCommand::SetMetadata {
                run,
                bucket,
                key: "key".into(),
                version: VersionName::Imported(id()),
                metadata: Metadata::default(),
                now,
            },
        ),
        (
            "checkpoint",
            ImportCommand::Checkpoint {
                run,
                progress: progress(),
                problems: vec![entry()],
                error: Some("error".into()),
            },
        ),
        (
            "fail",
            ImportCommand::Fail {
                run,
                error: "error".into(),
            },
        ),
        (
            "newest",
            ImportCommand::MakeNewest {
                run,
                bucket,
                key: "key".into(),
                version: VersionName::Null,
            },
        ),
        ("end", ImportCommand::EndPass { run, now }),
    ];
    for (name, command) in commands {
        check(
            &format!("import-{name}"),
            &SessionCommand::Import(Box::new(command)),
        );
    }
    let delete = SessionCommand::DeleteObject(DeleteObject {
        actor: Actor::ROOT,
        bucket: BucketRef {
            bucket,
            settings_version: 1,
        },
        key: "key".into(),
        version: None,
        conditions: Conditions::default(),
        random: 2,
        now,
    });
    check(
        "import-write",
        &delete.for_import(
            run,
            Some(SourceVersion {
                id: Some(id()),
                modified: now,
            }),
            Some(&entry()),
        ),
    );
    check(
        "import-report",
        &Query::Import(ImportQuery::Report {
            import,
            list: ReportList::Problems(5),
            from: 6,
        }),
    );
    check(
        "import-duplicate",
        &Reply::Refused(Rejection::Import(ImportProblem::DuplicateVersion)),
    );
}
