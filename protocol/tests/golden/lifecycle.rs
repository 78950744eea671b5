//! Samples of lifecycle rules.

use crate::check;
use bytes::Bytes;
use ullage_model::admin::AdminCommand;
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::ids::{BlobId, BucketId, ManifestId, SessionId, UploadId, UserId, VersionId};
use ullage_model::namespace::lifecycle::timeline::{ConfirmDate, Mark, Series, Timeline};
use ullage_model::namespace::lifecycle::{
    ActionTime, BucketLifecycle, Ceiling, Day, Expiration, Filter, FilterForm, LifecycleCommand,
    LifecycleCounters, LifecycleQuery, LifecycleResponse, LifecycleState, LifecycleStatus, LifecycleStep,
    Move, Noncurrent, Phase, Rule, SharedContent, SmallObjects, Task, VersionRef, Walk,
};
use ullage_model::namespace::request::{Actor, BucketRef, Conditions, CopyObject, CopySource};
use ullage_model::namespace::rows::Metadata;
use ullage_model::query::{Query, QueryResponse};
use ullage_model::rejection::{LifecycleProblem, Rejection};
use ullage_model::reply::Reply;
use ullage_protocol::metad::QueryReply;

const BUCKET: BucketId = BucketId(300);
const NOW: WallTime = WallTime(1_797_928_200_000);
const ROW_KEY: &[u8] = b"row key";
const DONE: LifecycleCounters = LifecycleCounters {
    expired: 1,
    noncurrent_expired: 2,
    delete_markers_removed: 3,
    uploads_aborted: 4,
    transitioned: 5,
};

fn rules() -> BucketLifecycle {
    let full = Rule {
        id: "full".to_owned(),
        enabled: true,
        filter: Filter {
            form: FilterForm::And,
            prefix: Some("logs/".to_owned()),
            tags: vec![("key".to_owned(), "value".to_owned())],
            above_bytes: Some(1),
            below_bytes: Some(70_000),
        },
        expiration: Some(Expiration::At(ActionTime::Days(365))),
        transitions: vec![(ActionTime::Date(NOW), "GLACIER".to_owned())],
        noncurrent_expiration: Some(Noncurrent {
            days: Some(30),
            newer: Some(3),
        }),
        noncurrent_transitions: vec![(
            Noncurrent {
                days: Some(2),
                newer: None,
            },
            "COLD".to_owned(),
        )],
        abort_days: Some(7),
    };
    let older = Rule {
        filter: Filter {
            form: FilterForm::Prefix,
            ..Filter::default()
        },
        expiration: Some(Expiration::DeleteMarkers(true)),
        ..Rule::default()
    };
    BucketLifecycle {
        rules: vec![full, older, Rule::default()],
        small_objects: SmallObjects::ByClass,
    }
}

#[test]
fn rows() {
    check("sample", &rules());
    let state = LifecycleState {
        day: Day::REAL,
        ceiling: Ceiling {
            wall: NOW,
            at: ClusterTime(400),
        },
        walks_from: Some(BUCKET),
        performed_to: Bytes::from(ROW_KEY),
        moves: 6,
        done: DONE,
    };
    check("sample", &state);
    for (sample, phase) in [
        ("forget", Phase::Forget),
        ("uploads", Phase::Uploads),
        ("versions", Phase::Versions),
    ] {
        check(
            sample,
            &Walk {
                phase,
                passed: Some(Bytes::from(ROW_KEY)),
                again: true,
            },
        );
    }
    let of = VersionRef {
        bucket: BUCKET,
        key: "key".to_owned(),
        version: VersionId {
            order: 70_000,
            random: 9,
        },
    };
    check("version", &Task::Version(of.clone()));
    check("upload", &Task::Upload(BUCKET, UploadId(7)));
    let blob = SharedContent::Blob(BlobId {
        session: SessionId(2),
        counter: 3,
    });
    for (sample, content) in [
        ("move-blob", blob),
        ("move-manifest", SharedContent::Manifest(ManifestId(8))),
    ] {
        let task = Move {
            of: of.clone(),
            content,
            class: "COLD".to_owned(),
            offset: 1 << 30,
            left_out: true,
            rounds: 2,
        };
        check(sample, &Task::Move(task));
    }
}

#[test]
fn commands() {
    let configure = LifecycleCommand::Configure {
        actor: Actor {
            user: UserId(4),
            settings_version: 5,
        },
        bucket: BucketRef {
            bucket: BUCKET,
            settings_version: 6,
        },
        rules: Some(rules()),
        now: NOW,
    };
    let command = SessionCommand::Lifecycle(Box::new(configure));
    check(
        "lifecycle-configure",
        &Command::InSession {
            session: SessionId(2),
            sequence: 3,
            command,
        },
    );
    for (sample, step) in [
        ("lifecycle-set-day", LifecycleStep::SetDay(Day(1000))),
        ("lifecycle-begin-walks", LifecycleStep::BeginWalks),
        ("lifecycle-follow-clock", LifecycleStep::FollowClock),
        ("lifecycle-walk", LifecycleStep::Walk(BUCKET)),
        (
            "lifecycle-perform",
            LifecycleStep::Perform {
                from: Bytes::from(ROW_KEY),
            },
        ),
    ] {
        check(sample, &Command::Lifecycle(step));
    }
    let problem = LifecycleProblem::NoSuchClass("COLD".to_owned());
    check(
        "lifecycle-refused",
        &Reply::Refused(Rejection::Lifecycle(problem)),
    );
}

#[test]
fn queries() {
    check("lifecycle-status", &Query::Lifecycle(LifecycleQuery::Status));
    let status = LifecycleStatus {
        buckets: 6,
        walks: 7,
        due: 8,
        transitions_pending: 9,
        clock_behind_ms: 10,
        day_ms: 1000,
        done: DONE,
    };
    let response = QueryResponse::Lifecycle(Box::new(LifecycleResponse::Status(Some(status))));
    check(
        "lifecycle-status",
        &QueryReply {
            index: 70_000,
            response,
        },
    );
}

#[test]
fn copy_command_with_source_class() {
    let bucket = BucketRef {
        bucket: BUCKET,
        settings_version: 6,
    };
    let command = SessionCommand::CopyObject(CopyObject {
        actor: Actor {
            user: UserId(4),
            settings_version: 5,
        },
        source: bucket,
        source_key: "source".to_owned(),
        version: CopySource::InClass {
            version: VersionId { order: 7, random: 8 },
            current: true,
            class: "COLD".to_owned(),
        },
        target: bucket,
        key: "key".to_owned(),
        conditions: Conditions::default(),
        random: 9,
        now: NOW,
        metadata: Metadata::default(),
        checksum: None,
    });
    assert_eq!(command.level(), 6);
    check(
        "lifecycle-copy",
        &Command::InSession {
            session: SessionId(2),
            sequence: 3,
            command,
        },
    );
}

#[test]
fn timeline_and_its_command() {
    let mark = Mark {
        offset_ms: -70_000,
        is_backdated: true,
    };
    check("lifecycle", &mark);
    let versions = Series {
        latest: mark,
        latest_from: 300,
        confirmed_below: 200,
        confirmed_offset_ms: -9,
    };
    let timeline = Timeline {
        running_ms: 1_797_928_200_000,
        date_offset_ms: -5,
        versions,
        uploads: Series::default(),
    };
    check("lifecycle", &timeline);
    let confirm = ConfirmDate {
        now: NOW,
        counts_downtime: true,
    };
    let command = SessionCommand::Admin(Box::new(AdminCommand::ConfirmDate(confirm)));
    assert_eq!(command.level(), 10);
    check(
        "confirm-date",
        &Command::InSession {
            session: SessionId(2),
            sequence: 3,
            command,
        },
    );
}
