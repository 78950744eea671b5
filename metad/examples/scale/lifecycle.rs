//! What lifecycle rules cost in the full bucket. The node is stopped, and the leader's steps are decided on its RocksDB in this
//! thread, so that every read is counted. Raft, and the leader's rests between steps, are not in the times.

use crate::fakes::{Gateway, Node, ROOT};
use crate::key;
use crate::usage::disk_bytes;
use bytes::Bytes;
use std::cell::Cell;
use std::error::Error;
use std::path::Path;
use std::time::Instant;
use ullage_metad::raft::RAFT_ROWS;
use ullage_metad::store::{Budget, StateDatabase, StateWrite, States, Steps};
use ullage_model::cluster_time::WallTime;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::decide::decide;
use ullage_model::fat::ledger::{self, DAY_MS};
use ullage_model::fat::query::cluster_time;
use ullage_model::namespace::lifecycle::{
    self, ActionTime, BucketLifecycle, Day, Expiration, Filter, LifecycleCommand, Rule, StepPlanner,
};
use ullage_model::namespace::request::SetObjectTags;
use ullage_model::reply::Reply;
use ullage_model::step::LogPosition;
use ullage_model::store::{Column, Direction, KeyRange, Read, StoreError, Visit};

/// Objects that expire tomorrow. They lie all over the bucket; the others expire in a year, so each has a task too.
const DUE: u64 = 100;
/// Commands between two lines of progress.
const PROGRESS_EVERY: u64 = 10_000;

/// Sets rules on the gateway's bucket, and prints what the walk and the passes of the next two days cost. Ends the node.
pub async fn measure(home: &Path, node: Node, gateway: &Gateway) -> Result<(), Box<dyn Error>> {
    let index = tag_due_objects(&node, gateway).await?;
    node.metad.shutdown().await;
    let home = home.join("state");
    let states = States::open(
        &home,
        &Budget::new(32 << 20, 64 << 20),
        Steps::default(),
        RAFT_ROWS,
    )?;
    let state = states.current();
    let mut leader = Leader {
        rows: Counted {
            state: &state,
            read: Cell::new(0),
        },
        agenda: StepPlanner::default(),
        index,
    };
    let now = ledger::now(&leader.rows, cluster_time(&leader.rows)?)?.ok_or("the node has noted no time")?;
    leader.apply(&set_rules(gateway, now))?;

    println!("\nlifecycle | commands | rows read | rows written | time");
    let before = disk_bytes(&home)?;
    leader.work_after(1, "the walk")?;
    state.flush()?;
    let grown = disk_bytes(&home)?.saturating_sub(before);
    leader.work_after(DAY_MS, &format!("{DUE} are due"))?;
    leader.work_after(DAY_MS, "none is due")?;
    println!("the walk added {} MiB on disk", grown >> 20);
    match lifecycle::status(&leader.rows)? {
        Some(status) if status.done.expired == DUE => Ok(()),
        status => Err(format!("{DUE} objects should have expired: {status:?}").into()),
    }
}

fn due_tags() -> Vec<(String, String)> {
    vec![("due".to_owned(), "tomorrow".to_owned())]
}

/// Answers the log index of the last change.
async fn tag_due_objects(node: &Node, gateway: &Gateway) -> Result<u64, Box<dyn Error>> {
    let mut last = 0;
    for serial in 0..DUE {
        let tag = SessionCommand::SetObjectTags(SetObjectTags {
            actor: ROOT,
            bucket: gateway.bucket,
            key: key(serial),
            version: None,
            seen: None,
            tags: due_tags(),
        });
        last = match gateway.submit_indexed(node, tag).await {
            Ok((index, Reply::Changed { .. })) => index,
            other => return Err(format!("tag an object: {other:?}").into()),
        };
    }
    Ok(last)
}

fn set_rules(gateway: &Gateway, now: WallTime) -> Command {
    let expire = |days: u64, tags| Rule {
        enabled: true,
        filter: Filter {
            tags,
            ..Filter::default()
        },
        expiration: Some(Expiration::At(ActionTime::Date(WallTime(now.0 + days * DAY_MS)))),
        ..Rule::default()
    };
    let rules = BucketLifecycle {
        rules: vec![expire(1, due_tags()), expire(365, Vec::new())],
        ..BucketLifecycle::default()
    };
    let configure = LifecycleCommand::Configure {
        actor: ROOT,
        bucket: gateway.bucket,
        rules: Some(rules),
        now,
    };
    Command::InSession {
        session: gateway.session,
        sequence: gateway.next_sequence(),
        command: SessionCommand::Lifecycle(Box::new(configure)),
    }
}

struct Leader<'a> {
    rows: Counted<'a>,
    agenda: StepPlanner,
    index: u64,
}

impl Leader<'_> {
    /// Lets `ms` pass, takes all steps that are due then, and prints their line of the table.
    fn work_after(&mut self, ms: u64, name: &str) -> Result<(), Box<dyn Error>> {
        let to = cluster_time(&self.rows)?.plus(ms);
        self.apply(&Command::Tick { to })?;
        self.rows.read.set(0);
        let (began, mut commands, mut written) = (Instant::now(), 0_u64, 0);
        while let Some(step) = self.agenda.next(&self.rows, Day::REAL)? {
            written += self.apply(&Command::Lifecycle(step))?;
            commands += 1;
            if commands.is_multiple_of(PROGRESS_EVERY) {
                eprintln!("{name}: {commands} commands so far");
            }
        }
        println!(
            "{name} | {commands} | {} | {written} | {:.1?}",
            self.rows.read.get(),
            began.elapsed(),
        );
        Ok(())
    }

    /// Answers how many rows the command changed.
    fn apply(&mut self, command: &Command) -> Result<usize, Box<dyn Error>> {
        self.index += 1;
        let at = LogPosition {
            index: self.index,
            cluster_time: cluster_time(&self.rows)?,
        };
        let decision = decide(&self.rows, at, command)?;
        if decision.reply != Reply::Done {
            return Err(format!("{command:?}: {:?}", decision.reply).into());
        }
        let write = StateWrite {
            changes: decision.changes,
            raft: Vec::new(),
        };
        self.rows.state.write(&write)?;
        Ok(write.changes.len())
    }
}

/// The state, and how many rows were read from the columns that a node does not hold in memory.
struct Counted<'a> {
    state: &'a StateDatabase,
    read: Cell<u64>,
}

impl Counted<'_> {
    fn count(&self, column: Column) {
        self.read.set(self.read.get() + u64::from(!column.is_hot()));
    }
}

impl Read for Counted<'_> {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.count(column);
        self.state.get(column, key)
    }

    fn scan(
        &self,
        column: Column,
        range: &KeyRange,
        direction: Direction,
        visit: &mut Visit<'_>,
    ) -> Result<(), StoreError> {
        self.state.scan(column, range, direction, &mut |key, value| {
            self.count(column);
            visit(key, value)
        })
    }
}
