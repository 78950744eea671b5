//! The leader's background tasks, one per file.
//!
//! All tasks work the same way: a task reads the applied state and returns the command that is due. The loop
//! in this module proposes that command and calls the task again, until the task is idle or has used up its
//! share of the round. A task that fails is retried in the next round and does not block the others. Tasks
//! keep their state in memory, and are recreated for each term.
//!
//! [`vendor_backup`] waits for vendors, and therefore runs outside this loop. So does [`clock`], which starts a
//! round after each tick unless the node is idle.
//!
//! A follower runs no tasks. It only keeps its own member row up to date.

mod audits;
mod checkouts;
pub(crate) mod clock;
mod deletion_delay;
mod departures;
mod drained;
mod garbage_collection;
mod history_expiry;
mod inline_budget;
mod ledgers;
mod lifecycle;
mod lineage;
mod members;
mod moves;
mod reclaim;
mod replaced_disks;
mod reservations;
mod restore_check;
mod restored_layout;
mod scans;
mod sessions;
mod unbacked;
pub(crate) mod vendor_backup;
mod vendor_pages;
mod vendors;

use crate::error::Error;
use crate::leader::leadership::Leadership;
use crate::node::Metad;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use ullage_model::command::Command;
use ullage_model::reply::Reply;

/// The maximum number of steps of one task per round, so that no task starves another.
const STEPS_PER_ROUND: usize = 256;
/// A task with a long series of steps also yields after the tick interval divided by this number.
const TIME_SLICES_PER_TICK: u32 = 4;
/// The minimum time between two rounds, however often the loop is woken.
const ROUND_INTERVAL_MIN: Duration = Duration::from_millis(10);
/// The same in a large cluster, where each round reads the plans of many offline and draining vendors.
const LARGE_ROUND_INTERVAL_MIN: Duration = Duration::from_millis(50);
/// The longest pause between two steps of a long-running task. Each step is followed by a pause of the same
/// length, so that the Raft group is free for other commands half of the time.
const STEP_PAUSE_MAX: Duration = Duration::from_millis(20);

/// The node and the leadership for which a task runs.
struct TaskContext<'a> {
    metad: &'a Metad,
    leadership: &'a Leadership,
}

/// The next action of a task.
enum TaskAction {
    /// No work is due.
    Idle,
    /// Propose this command. It is accepted unless the task and `decide` disagree.
    Propose(Command),
    /// Like `Propose`, but the command is one step of a long series, so the loop pauses to let other commands
    /// through.
    Step(Command),
    /// There is nothing to propose yet, but the task has more to examine.
    Continue,
}

impl TaskAction {
    /// Proposes `command` if there is one.
    fn maybe(command: Option<Command>) -> Self {
        command.map_or(Self::Idle, Self::Propose)
    }
}

/// A background task of the leader. Its state is dropped when the term ends.
trait Task: Send {
    /// Returns the action that is due according to the applied state.
    fn next(&mut self, context: &TaskContext<'_>) -> Result<TaskAction, Error>;

    /// Handles the reply to the last command. Returns false to stop the task for this round, because it would
    /// only propose the same command again.
    fn handle_reply(&mut self, _context: &TaskContext<'_>, reply: Reply) -> bool {
        match reply {
            Reply::Done | Reply::Progress { .. } => true,
            other => {
                // The task and `decide` disagree, which needs the operator's attention.
                tracing::error!(reply = ?other, "command of a background task was rejected or returned an unexpected reply");
                false
            }
        }
    }
}

/// A task without state is a function.
impl<F: Fn(&TaskContext<'_>) -> Result<TaskAction, Error> + Send> Task for F {
    fn next(&mut self, context: &TaskContext<'_>) -> Result<TaskAction, Error> {
        (*self)(context)
    }
}

/// Creates the tasks for a new term, in the order in which they run. The names are metric label values.
fn all() -> Vec<(&'static str, Box<dyn Task>)> {
    vec![
        ("accounts", Box::<ledgers::LedgerSettlement>::default()),
        ("silent_vendors", Box::<vendors::UnresponsiveVendors>::default()),
        ("drained_vendors", Box::new(drained::next)),
        ("departures", Box::<departures::Departures>::default()),
        ("replaced_disks", Box::<replaced_disks::ReplacedDisks>::default()),
        ("ended_sessions", Box::<sessions::EndedSessions>::default()),
        ("releases", Box::new(garbage_collection::next)),
        ("checkouts", Box::new(checkouts::next)),
        ("past", Box::new(history_expiry::next)),
        ("reservations", Box::<reservations::Reservations>::default()),
        ("members", Box::new(members::next)),
        ("deletion_delay", Box::<deletion_delay::DeletionDelay>::default()),
        ("reclaim", Box::<reclaim::SpaceReclaimer>::default()),
        ("inline_budget", Box::<inline_budget::InlineBudget>::default()),
        ("lineage", Box::new(lineage::next)),
        ("survey", Box::new(scans::next)),
        ("restore_check", Box::<restore_check::RestoreCheck>::default()),
        (
            "restored_layout",
            Box::<restored_layout::RestoredLayout>::default(),
        ),
        ("moves", Box::<moves::MovePlanner>::default()),
        ("lifecycle", Box::<lifecycle::Lifecycle>::default()),
        ("audits", Box::<audits::AuditScheduler>::default()),
    ]
}

/// Runs the tasks until it is dropped.
pub(crate) async fn run(metad: Arc<Metad>) {
    let mut term = 0;
    let mut tasks = all();
    // Longer than a tick, so that it starts a round only if the clock does not.
    let interval = Duration::from_millis(metad.config().tick_ms) * 2;
    let mut elections = metad.group.watch_leadership();
    loop {
        tokio::select! {
            () = metad.pause(interval) => {}
            () = metad.woken() => {}
            // The channel closes when the Raft group stops, which disables this branch.
            Ok(()) = elections.changed() => {}
        }
        if let Some(leadership) = current_leadership(&metad).await {
            if term != leadership.term {
                term = leadership.term;
                tasks = all();
            }
            let context = TaskContext {
                metad: &metad,
                leadership: &leadership,
            };
            for (name, task) in &mut tasks {
                run_task(&context, name, task.as_mut()).await;
            }
        }
        let is_large = metad
            .active_leadership()
            .is_some_and(|leadership| leadership.roster().is_some());
        let pause = if is_large {
            LARGE_ROUND_INTERVAL_MIN
        } else {
            ROUND_INTERVAL_MIN
        };
        tokio::time::sleep(pause).await;
    }
}

/// Returns this node's leadership if it is the leader and has taken over. On a follower, publishes the node's
/// member row instead.
async fn current_leadership(metad: &Metad) -> Option<Arc<Leadership>> {
    match metad.leading().await {
        Ok(leadership) => return Some(leadership),
        Err(Error::NotLeader { .. }) => match metad.publish().await {
            Ok(()) => {
                if let Err(error) = metad.poll_witnessed().await {
                    tracing::debug!(%error, "cannot query whether the leader has checked its history; retrying");
                }
            }
            Err(error @ Error::Members { .. }) => {
                tracing::warn!(%error, "cannot publish this node's member record");
            }
            Err(error) => tracing::debug!(%error, "cannot publish this node's member record yet; retrying"),
        },
        Err(error @ (Error::Members { .. } | Error::Store(_) | Error::Upgrade { .. })) => {
            tracing::error!(%error, "this node cannot take over as leader");
        }
        Err(error) => {
            tracing::debug!(%error, "background tasks are waiting for this node to take over as leader")
        }
    }
    None
}

/// Runs one task for one round. A task that fails is retried in the next round and does not block the others.
async fn run_task(context: &TaskContext<'_>, name: &'static str, task: &mut dyn Task) {
    let states = &context.metad.task_states;
    match run_steps(context, name, task).await {
        Ok(busy) => {
            states.change(name, |state| state.busy = busy);
            if busy {
                context.metad.wake();
            }
        }
        Err(error) => report_failure(name, &error),
    }
}

fn report_failure(name: &'static str, error: &Error) {
    match error {
        // Another node is the leader, or is about to be.
        Error::NotLeader { .. } | Error::LeaderNotReady => {
            tracing::debug!(task = name, %error, "background task stopped because the leader is changing");
        }
        _ => {
            tracing::warn!(task = name, %error, "background task failed; retrying in the next round");
        }
    }
}

/// Proposes the task's commands until it is idle. Returns true if the task used up its share of the round
/// first.
async fn run_steps(
    context: &TaskContext<'_>,
    name: &'static str,
    task: &mut dyn Task,
) -> Result<bool, Error> {
    let deadline =
        Instant::now() + Duration::from_millis(context.metad.config().tick_ms) / TIME_SLICES_PER_TICK;
    for _ in 0..STEPS_PER_ROUND {
        let started = Instant::now();
        let (command, is_step) = match task.next(context)? {
            TaskAction::Idle => return Ok(false),
            TaskAction::Propose(command) => (command, false),
            TaskAction::Step(command) => (command, true),
            TaskAction::Continue if Instant::now() >= deadline => return Ok(true),
            TaskAction::Continue => {
                tokio::time::sleep(started.elapsed().min(STEP_PAUSE_MAX)).await;
                continue;
            }
        };
        let reply = context.metad.propose(&command).await?;
        context.metad.task_states.change(name, |state| state.steps += 1);
        if !task.handle_reply(context, reply) {
            return Ok(false);
        }
        if is_step {
            if Instant::now() >= deadline {
                return Ok(true);
            }
            tokio::time::sleep(started.elapsed().min(STEP_PAUSE_MAX)).await;
        }
    }
    Ok(true)
}
