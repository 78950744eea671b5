//! Notifications and replication.

use crate::{SESSION, check};
use bytes::Bytes;
use ullage_model::checksum::Etag;
use ullage_model::cluster_time::WallTime;
use ullage_model::command::SessionCommand;
use ullage_model::ids::{AccountId, BucketId, KekId, TargetId, UserId, VersionName};
use ullage_model::namespace::outbox::{
    CommandWithOrigin, Configuration, ConfigurationKind, Endpoint, Entry, Event, EventRecord,
    NotificationRule, OutboxCommand, OutboxQuery, OutboxResponse, Outcome, Overview, QueueRow,
    ReplicationRule, Resync, ResyncRow, Rules, Target, TargetRow, Transfer, Work,
};
use ullage_model::namespace::request::{Actor, BucketRef};
use ullage_model::namespace::rows::{Metadata, ObjectReplication, Replica, ReplicaState, WrappedKey};
use ullage_model::origin::Origin;
use ullage_model::query::{Query, QueryResponse};
use ullage_model::rejection::{OutboxProblem, Rejection};
use ullage_model::reply::Reply;
use ullage_protocol::metad::QueryReply;

const TARGET: TargetId = TargetId(70_000);
const BUCKET: BucketId = BucketId(300);
const NOW: WallTime = WallTime(1_797_928_200_000);
const ACTOR: Actor = Actor {
    user: UserId(2),
    settings_version: 3,
};
const NAMED: BucketRef = BucketRef {
    bucket: BUCKET,
    settings_version: 4,
};
const ORIGIN: Origin = Origin {
    address: [6; 16],
    request_id: 77,
    time: NOW,
    is_post: true,
    is_replica: false,
};

fn command(sample: &str, command: OutboxCommand) {
    check(sample, &SessionCommand::Outbox(Box::new(command)));
}

fn check_query(sample: &str, query: OutboxQuery, response: OutboxResponse) {
    check(sample, &Query::Outbox(query));
    check(
        sample,
        &QueryReply {
            index: 9,
            response: QueryResponse::Outbox(Box::new(response)),
        },
    );
}

#[test]
fn targets() {
    let row = TargetRow {
        name: "far".into(),
        account: AccountId(7),
        url: "https://far.example".into(),
        endpoint: Endpoint::Webhook,
        secret: Some(WrappedKey {
            kek: KekId(5),
            bytes: Bytes::from_static(b"sealed"),
        }),
        authorities: Some("PEM".into()),
        queue_limit: 1000,
    };
    for (sample, endpoint) in [
        (
            "nats",
            Endpoint::Nats {
                subject: "s3".into(),
                jetstream: true,
                user: Some("me".into()),
            },
        ),
        (
            "s3",
            Endpoint::S3 {
                bucket: "b".into(),
                region: "r".into(),
                access_key: "a".into(),
            },
        ),
    ] {
        check(
            sample,
            &TargetRow {
                endpoint,
                ..row.clone()
            },
        );
    }
    let queue = QueueRow {
        next: 10,
        waiting: 2,
        delivered: 7,
        failed: 1,
        claimed_by: Some(SESSION),
        error: Some("away".into()),
        last_failure: Some("refused".into()),
        is_removed: true,
    };
    check("sample", &queue);
    let resync = ResyncRow {
        all: true,
        cursor: Some(Bytes::from_static(b"at")),
        key: "k".into(),
        sent_to: [TARGET].into(),
        seen: 5,
        queued: 3,
    };
    check("sample", &resync);
    command(
        "add-target",
        OutboxCommand::AddTarget {
            row: row.clone(),
            replace: true,
        },
    );
    command(
        "remove-target",
        OutboxCommand::RemoveTarget {
            name: "far".into(),
            force: true,
        },
    );
    command(
        "start-resync",
        OutboxCommand::StartResync {
            bucket: BUCKET,
            all: true,
        },
    );
    command("continue-resync", OutboxCommand::ContinueResync(BUCKET));
    let overview = Overview {
        targets: vec![Target {
            id: TARGET,
            row,
            queue,
            gateway: Some("gw".into()),
        }],
        resyncs: vec![Resync {
            bucket: BUCKET,
            row: resync,
            is_due: true,
        }],
    };
    check_query(
        "outbox",
        OutboxQuery::Overview,
        OutboxResponse::Overview(overview),
    );
}

#[test]
fn rules() {
    let events = vec![
        Event::Put,
        Event::Delete,
        Event::Expired,
        Event::ReplicationFailed,
    ];
    let rule = NotificationRule {
        id: "id".into(),
        target: TARGET,
        events,
        prefix: "a".into(),
        suffix: "z".into(),
    };
    check("notification", &Rules::Notification(vec![rule]));
    let rules = Rules::Replication(vec![ReplicationRule {
        is_enabled: true,
        target: TARGET,
        prefix: "a".into(),
        tags: vec![("k".into(), "v".into())],
        delete_markers: false,
        class: Some("COLD".into()),
        kms_key: Some("key".into()),
    }]);
    let configuration = Configuration {
        rules,
        document: "<x/>".into(),
    };
    let query = OutboxQuery::Configuration(BUCKET, ConfigurationKind::Replication);
    check_query(
        "outbox-configuration",
        query,
        OutboxResponse::Configuration(Some(configuration.clone())),
    );
    command(
        "configure-outbox",
        OutboxCommand::Configure {
            actor: ACTOR,
            bucket: NAMED,
            configuration,
            test: Some(NOW),
        },
    );
}

#[test]
fn entries() {
    let entry = |work| Entry {
        bucket: BUCKET,
        bucket_name: "b".into(),
        key: "k".into(),
        work,
    };
    let notice = EventRecord {
        event: Event::Post,
        rule: "id".into(),
        bucket_creator: UserId(1),
        user: Some(UserId(2)),
        time: Some(NOW),
        origin: Some(ORIGIN),
        version: Some(VersionName::Null),
        object: Some((5, Etag::Md5([1; 16]))),
        sequencer: 9,
    };
    check("event", &entry(Work::Notify(Box::new(notice))));
    check("test", &entry(Work::Test(NOW)));
    let object = Transfer::Object {
        class: Some("COLD".into()),
        kms_key: None,
    };
    let transfers = [
        object,
        Transfer::Tags,
        Transfer::Retention,
        Transfer::LegalHold,
        Transfer::DeleteMarker,
    ];
    let entries = (1..)
        .zip(transfers.map(|it| entry(Work::Replicate(VersionName::Null, it))))
        .collect();
    check_query(
        "outbox-entries",
        OutboxQuery::Entries {
            target: TARGET,
            from: 1,
            limit: 5,
        },
        OutboxResponse::Entries(entries),
    );
    command("claim-queue", OutboxCommand::Claim(TARGET));
    command("release-queue", OutboxCommand::Release(TARGET));
    let outcomes = vec![
        (1, Outcome::Delivered),
        (2, Outcome::Stored("v".into())),
        (3, Outcome::Failed("no".into())),
    ];
    command(
        "acknowledge-entries",
        OutboxCommand::Acknowledge {
            target: TARGET,
            outcomes,
            error: Some("away".into()),
        },
    );
    check(
        "queue-full",
        &Reply::Refused(Rejection::Outbox(OutboxProblem::QueueFull("far".into()))),
    );
}

#[test]
fn origins_and_replicas() {
    let states = [
        ReplicaState::Pending(4),
        ReplicaState::Completed,
        ReplicaState::Failed,
    ];
    let replicas = states
        .map(|state| Replica {
            target: TARGET,
            state,
            version: Some("v".into()),
        })
        .into();
    let mut metadata = Metadata::default();
    metadata.change_extras(|it| {
        it.replication = Some(ObjectReplication {
            is_replica: true,
            replicas,
        })
    });
    let upload = SessionCommand::CreateUpload {
        actor: ACTOR,
        bucket: NAMED,
        key: "k".into(),
        random: 8,
        class: "COLD".into(),
        metadata,
        checksum: None,
        now: NOW,
    };
    command(
        "requested",
        OutboxCommand::Requested(CommandWithOrigin::new(ORIGIN, &upload)),
    );
}
