//! Recovering a bucket from a copy of its earlier rows.

mod content;
mod destination;
mod versions;

use super::world::{ROOT, World};
use crate::cluster_time::WallTime;
use crate::codec::encode;
use crate::command::{Command, SessionCommand};
use crate::fat::retained::RetainedCommand;
use crate::ids::VersionName;
use crate::limits::COMMAND_BYTES_MAX;
use crate::namespace::recovery::{
    self, Cursor, Page, Past, Plan, PlanError, RecoveryCommand, RecoveryRequest, Report,
};
use crate::namespace::rows::VersionEntry;
use crate::namespace::{keys, version};
use crate::reply::Reply;
use crate::store::{KeyRange, Memory};
use std::ops::ControlFlow;

const NOW: WallTime = WallTime(1_000_000);

fn world() -> World {
    let mut world = World::upgraded();
    set_delay(&mut world, 3_600_000);
    world
}

fn set_delay(world: &mut World, delay_ms: u64) {
    assert_eq!(
        world.run(&Command::Retained(RetainedCommand::SetDelay { delay_ms })),
        Reply::Done
    );
}

/// Submits a command that changes the settings of the first bucket.
fn configure(world: &mut World, command: impl FnOnce(&World) -> SessionCommand) {
    world.done(command(world));
    world.bucket = world.bucket_named("first").0;
}

fn entries(world: &World) -> Vec<(String, VersionEntry)> {
    let mut found = Vec::new();
    let range = KeyRange::prefix(&keys::versions_with_prefix(world.bucket.bucket, ""));
    let scanned = version::scan(&world.rows, &range, |key, entry| {
        found.push((key.key, entry));
        Ok(ControlFlow::Continue(()))
    });
    scanned.unwrap();
    found
}

fn delete_version(world: &mut World, key: &str, name: VersionName) {
    let reply = world.submit(SessionCommand::DeleteObject(world.deletion(key, Some(name))));
    assert!(matches!(reply, Reply::Deleted { .. }), "{reply:?}");
}

fn delete_bucket(world: &mut World) {
    for (key, entry) in entries(world) {
        delete_version(world, &key, entry.name());
    }
    world.done(SessionCommand::DeleteBucket {
        actor: ROOT,
        bucket: world.bucket,
    });
}

/// Lists the recovered keys, and then the skipped ones with their reasons.
fn summary(report: &Report) -> String {
    let recovered = report.recovered.iter().map(|(key, _)| key.clone());
    let skipped = report
        .skipped
        .iter()
        .map(|(key, _, skip)| format!("{key}:{}", skip.code()));
    recovered.chain(skipped).collect::<Vec<_>>().join(" ")
}

/// Plays the leader and the gateway.
#[derive(Clone)]
struct Recovery {
    rows: Memory,
    index: u64,
    request: RecoveryRequest,
}

impl Recovery {
    /// Remembers the present state of the first bucket.
    fn of(world: &World) -> Self {
        let request = RecoveryRequest {
            bucket: "first".to_owned(),
            at: WallTime(0),
            prefix: String::new(),
            to: None,
            dry_run: false,
            overwrite: false,
            cursor: Cursor::default(),
        };
        Self {
            rows: world.rows.clone(),
            index: world.at.index,
            request,
        }
    }

    fn with(&self, change: impl FnOnce(&mut RecoveryRequest)) -> Self {
        let mut changed = self.clone();
        change(&mut changed.request);
        changed
    }

    fn to(&self, name: &str) -> Self {
        self.with(|it| it.to = Some(name.to_owned()))
    }

    fn page(&self, world: &mut World, cursor: Cursor) -> Result<Page, PlanError> {
        let request = RecoveryRequest {
            cursor,
            ..self.request.clone()
        };
        loop {
            let past = Past {
                rows: &self.rows,
                index: self.index,
            };
            match recovery::plan(past, &world.rows, &request, NOW)? {
                Plan::CreateBucket(new) => world.done(SessionCommand::Recovery(Box::new(
                    RecoveryCommand::CreateBucket(*new),
                ))),
                Plan::Page(page) => return Ok(*page),
            }
        }
    }

    fn run(&self, world: &mut World) -> String {
        let mut total = Report::default();
        let mut cursor = Some(Cursor::default());
        while let Some(from) = cursor {
            let page = self.page(world, from).unwrap();
            let (report, next) = write(world, page);
            total.merge(report);
            cursor = next;
        }
        summary(&total)
    }
}

fn command(page: &Page) -> SessionCommand {
    SessionCommand::Recovery(Box::new(RecoveryCommand::Write(page.batch.clone())))
}

fn write(world: &mut World, page: Page) -> (Report, Option<Cursor>) {
    if page.batch.items.is_empty() {
        return page.finish(Vec::new());
    }
    assert!(encode(&command(&page)).len() < COMMAND_BYTES_MAX / 2);
    match world.submit(command(&page)) {
        Reply::Recovered(outcomes) => page.finish(outcomes),
        other => panic!("{other:?}"),
    }
}
