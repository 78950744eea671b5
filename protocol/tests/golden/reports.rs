//! Bucket configurations that are stored by id, and inventory schedules.

use crate::check;
use ullage_model::cluster_time::WallTime;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::ids::{BucketId, SessionId, UserId, VersionId, VersionName};
use ullage_model::inventory::{Claim, InventoryName, Run};
use ullage_model::namespace::reports::{
    Backlog, ConfigurationKind, ConfigurationRow, Frequency, InventoryEntry, InventoryPage, PageRequest,
    ReportsCommand, ReportsQuery, ReportsResponse, Schedule, SetConfiguration,
};
use ullage_model::namespace::request::{Actor, BucketRef};
use ullage_model::namespace::rows::VersionLabel;
use ullage_model::namespace::rows::{DeleteMarkerRow, VersionEntry};
use ullage_model::query::{Query, QueryResponse};
use ullage_model::rejection::{Rejection, ReportsProblem};
use ullage_model::reply::{Reply, ReportsReply};
use ullage_protocol::metad::QueryReply;

const NOW: WallTime = WallTime(1_797_928_200_000);
const BUCKET: BucketId = BucketId(3);
const SESSION: SessionId = SessionId(9);
const DOCUMENT: &str = "<InventoryConfiguration/>";

fn run() -> Run {
    Run {
        inventory: InventoryName {
            bucket: BUCKET,
            id: "all".into(),
        },
        claim: Claim {
            session: SESSION,
            index: 70_000,
        },
    }
}

#[test]
fn rows() {
    let schedule = Schedule {
        frequency: Frequency::Weekly,
        due: NOW,
        claim: Some(run().claim),
        failure: Some((2, "no room".into())),
    };
    check(
        "sample",
        &ConfigurationRow {
            id: "all".into(),
            document: DOCUMENT.into(),
            schedule: Some(schedule),
        },
    );
    check("sample", &run().inventory);
}

#[test]
fn commands_and_replies() {
    let set = SetConfiguration {
        actor: Actor {
            user: UserId(4),
            settings_version: 5,
        },
        bucket: BucketRef {
            bucket: BUCKET,
            settings_version: 6,
        },
        kind: ConfigurationKind::Inventory,
        id: "all".into(),
        document: Some(DOCUMENT.into()),
        frequency: Some(Frequency::Daily),
        now: NOW,
    };
    for (name, command) in [
        ("set-configuration", ReportsCommand::Set(set)),
        (
            "claim-inventory",
            ReportsCommand::Claim {
                inventory: run().inventory,
                now: NOW,
            },
        ),
        (
            "finish-inventory",
            ReportsCommand::Finish {
                run: run(),
                failure: Some("no room".into()),
                now: NOW,
            },
        ),
    ] {
        let command = SessionCommand::Reports(Box::new(command));
        check(
            name,
            &Command::InSession {
                session: SESSION,
                sequence: 300,
                command,
            },
        );
    }
    let claimed = ReportsReply::Claimed {
        run: run(),
        bucket: "cellar".into(),
        document: DOCUMENT.into(),
    };
    check("inventory-claimed", &Reply::Reports(Box::new(claimed)));
    check(
        "inventory-not-due",
        &Reply::Refused(Rejection::Reports(ReportsProblem::NotDue)),
    );
}

#[test]
fn queries_and_responses() {
    let cursor = Some(("a/b".to_owned(), Some(VersionName::Null)));
    let marker = DeleteMarkerRow {
        version: VersionId { order: 5, random: 6 },
        label: VersionLabel::Generated,
        creator: UserId(4),
        modified: NOW,
    };
    let entry = InventoryEntry {
        key: "a/c".into(),
        is_latest: true,
        version: VersionEntry::DeleteMarker(marker),
    };
    let failures = vec![("cellar".into(), "all".into(), "no room".into())];
    for (name, query, response) in [
        (
            "configurations",
            ReportsQuery::Configurations {
                bucket: BUCKET,
                kind: ConfigurationKind::Accelerate,
                from: "a".into(),
                limit: 101,
            },
            ReportsResponse::Configurations(vec![("all".into(), DOCUMENT.into())]),
        ),
        (
            "inventory-due",
            ReportsQuery::Due {
                session: SESSION,
                now: NOW,
            },
            ReportsResponse::Due(Some(run().inventory)),
        ),
        (
            "inventory-page",
            ReportsQuery::Page(PageRequest {
                run: run(),
                prefix: "a/".into(),
                all_versions: true,
                after: cursor.clone(),
            }),
            ReportsResponse::Page(Some(InventoryPage {
                entries: vec![entry],
                next: cursor,
            })),
        ),
        (
            "inventory-backlog",
            ReportsQuery::Backlog(NOW),
            ReportsResponse::Backlog(Backlog {
                running: 2,
                waiting: 3,
                failing: 1,
                failures,
            }),
        ),
    ] {
        check(name, &Query::Reports(query));
        check(
            name,
            &QueryReply {
                response: QueryResponse::Reports(Box::new(response)),
                index: 70_000,
            },
        );
    }
}
