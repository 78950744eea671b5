//! Measures the cost of lifecycle rules on the filled bucket. The node is stopped, and this thread runs the
//! leader's steps directly against its RocksDB, so that every read is counted. The times exclude Raft and the
//! leader's pauses between steps.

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

/// Number of objects that expire tomorrow. They are spread across the bucket. All other objects expire in a
/// year, so each of those has a task too.
const DUE: u64 = 100;
/// Number of commands between two progress messages.
const PROGRESS_EVERY: u64 = 10_000;

/// Sets lifecycle rules on the gateway's bucket, and prints the cost of the initial scan and of the passes on
/// the next two days. Shuts the node down.
pub async fn measure(data_dir: &Path, node: Node, gateway: &Gateway) -> Result<(), Box<dyn Error>> {
    let index = tag_due_objects(&node, gateway).await?;
    node.metad.shutdown().await;
    let data_dir = data_dir.join("state");
    let states = States::open(
        &data_dir,
        &Budget::new(32 << 20, 64 << 20),
        Steps::default(),
        RAFT_ROWS,
    )?;
    let state = states.current();
    let mut leader = Leader {
        rows: CountingReader {
            state: &state,
            read: Cell::new(0),
        },
        agenda: StepPlanner::default(),
        index,
    };
    let now = ledger::now(&leader.rows, cluster_time(&leader.rows)?)?
        .ok_or("the node has not recorded a wall-clock time")?;
    leader.apply(&set_rules(gateway, now))?;

    println!("\nlifecycle | commands | rows read | rows written | time");
    let before = disk_bytes(&data_dir)?;
    leader.run_after(1, "initial scan")?;
    state.flush()?;
    let grown = disk_bytes(&data_dir)?.saturating_sub(before);
    leader.run_after(DAY_MS, &format!("{DUE} objects due"))?;
    leader.run_after(DAY_MS, "no objects due")?;
    println!("the initial scan added {} MiB on disk", grown >> 20);
    match lifecycle::status(&leader.rows)? {
        Some(status) if status.done.expired == DUE => Ok(()),
        status => Err(format!("{DUE} objects should have expired: {status:?}").into()),
    }
}

fn due_tags() -> Vec<(String, String)> {
    vec![("due".to_owned(), "tomorrow".to_owned())]
}

/// Returns the log index of the last change.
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
            other => return Err(format!("cannot tag an object: {other:?}").into()),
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
    rows: CountingReader<'a>,
    agenda: StepPlanner,
    index: u64,
}

impl Leader<'_> {
    /// Advances the time by `ms`, runs all steps that are then due, and prints one row of the results table.
    fn run_after(&mut self, ms: u64, name: &str) -> Result<(), Box<dyn Error>> {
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

    /// Returns the number of rows that the command changed.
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

/// Wraps the state, and counts the rows read from columns that a node does not keep in memory.
struct CountingReader<'a> {
    state: &'a StateDatabase,
    read: Cell<u64>,
}

impl CountingReader<'_> {
    fn count(&self, column: Column) {
        self.read.set(self.read.get() + u64::from(!column.is_hot()));
    }
}

impl Read for CountingReader<'_> {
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
