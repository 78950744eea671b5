//! Records every client operation and its result, in order. The simulation runs on one thread, so the order
//! is total: anything that follows a response also follows every event before that response.

use crate::linearizability::{self, Action, Operation, Value, Violation};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;

/// The shared history. Clones refer to the same data, which survives client crashes.
#[derive(Clone, Debug, Default)]
pub struct History(Arc<Mutex<Record>>);

#[derive(Debug, Default)]
struct Record {
    /// Simulated time, in ms.
    now_ms: u64,
    instants: u64,
    values: Value,
    keys: BTreeMap<String, Vec<Operation>>,
}

/// A handle to an operation in progress.
#[derive(Clone, Debug)]
pub struct PendingOperation {
    key: String,
    index: usize,
}

impl History {
    pub fn set_now(&self, now_ms: u64) {
        self.record().now_ms = now_ms;
    }

    pub fn now_ms(&self) -> u64 {
        self.record().now_ms
    }

    /// Returns a value that has never been written.
    pub fn fresh_value(&self) -> Value {
        let mut record = self.record();
        record.values += 1;
        record.values
    }

    /// Returns the last value known to have been written to `key`. Clients use it to build conditions that
    /// are likely to hold.
    pub fn last_value(&self, key: &str) -> Option<Value> {
        let record = self.record();
        record
            .keys
            .get(key)?
            .iter()
            .rev()
            .find_map(|operation| match operation.action {
                Action::Write {
                    value,
                    done: Some(true),
                    ..
                } => Some(value),
                _ => None,
            })
    }

    /// Records the invocation of an operation, which stays open until [`History::end`].
    pub fn begin(&self, client: usize, key: &str, open: Action) -> PendingOperation {
        let mut record = self.record();
        let invoked = record.instant();
        let operations = record.keys.entry(key.to_owned()).or_default();
        operations.push(Operation {
            client,
            invoked,
            completed: u64::MAX,
            action: open,
        });
        PendingOperation {
            key: key.to_owned(),
            index: operations.len() - 1,
        }
    }

    /// Records the operation's response.
    pub fn end(&self, pending: &PendingOperation, result: Action) {
        let mut record = self.record();
        let completed = record.instant();
        if let Some(operation) = record
            .keys
            .get_mut(&pending.key)
            .and_then(|operations| operations.get_mut(pending.index))
        {
            operation.completed = completed;
            operation.action = result;
        }
    }

    /// Discards an operation that definitely has not taken effect and never will.
    pub fn discard(&self, pending: &PendingOperation) {
        let mut record = self.record();
        if let Some(operation) = record
            .keys
            .get_mut(&pending.key)
            .and_then(|operations| operations.get_mut(pending.index))
        {
            operation.action = Action::NoOp;
        }
    }

    /// Records a completed read. A read without a response is never recorded. `invoked` comes from
    /// [`History::instant`].
    pub fn read(&self, client: usize, key: &str, invoked: u64, seen: Option<Value>) {
        let mut record = self.record();
        let completed = record.instant();
        record.keys.entry(key.to_owned()).or_default().push(Operation {
            client,
            invoked,
            completed,
            action: Action::Read(seen),
        });
    }

    /// Returns a new timestamp: simulated time in µs, incremented to order events that occur at the same
    /// time.
    pub fn instant(&self) -> u64 {
        self.record().instant()
    }

    /// Returns all keys that clients have accessed.
    pub fn keys(&self) -> Vec<String> {
        self.record().keys.keys().cloned().collect()
    }

    pub fn operations(&self, key: &str) -> Vec<Operation> {
        let record = self.record();
        record.keys.get(key).cloned().unwrap_or_default()
    }

    /// Returns the numbers of completed writes and deletes, of open ones, and of reads.
    pub fn counts(&self) -> (usize, usize, usize) {
        let record = self.record();
        let mut counts = (0, 0, 0);
        for operation in record.keys.values().flatten() {
            match operation.action {
                Action::Read(_) => counts.2 += 1,
                _ if operation.completed == u64::MAX => counts.1 += 1,
                _ => counts.0 += 1,
            }
        }
        counts
    }

    /// Returns an operation that was invoked after `instant` and has got its result.
    pub fn served_since(&self, instant: u64) -> Option<Operation> {
        let record = self.record();
        let mut operations = record.keys.values().flatten();
        operations
            .find(|it| it.invoked > instant && it.completed != u64::MAX)
            .copied()
    }

    /// Allows a restore to have lost the operations that were invoked before `destroyed` and completed from `confirmed` on.
    pub fn allow_loss(&self, confirmed: u64, destroyed: u64) {
        for operation in self.record().keys.values_mut().flatten() {
            if operation.completed < confirmed || operation.invoked > destroyed {
                continue;
            }
            match &mut operation.action {
                Action::Write {
                    done: Some(false), ..
                }
                | Action::Read(_)
                | Action::NoOp => operation.action = Action::NoOp,
                Action::Write { done, .. } | Action::Delete { existed: done } => *done = None,
            }
        }
    }

    /// Requires a restore to have undone the operations that were invoked after `restored` and completed before `destroyed`.
    pub fn expect_loss(&self, restored: u64, destroyed: u64) {
        for operation in self.record().keys.values_mut().flatten() {
            if operation.invoked > restored && operation.completed < destroyed {
                operation.action = Action::NoOp;
            }
        }
    }

    /// Discards the reads and failed preconditions that have completed since `instant`.
    pub fn discard_reads_since(&self, instant: u64) {
        for operation in self.record().keys.values_mut().flatten() {
            if operation.completed > instant
                && matches!(
                    operation.action,
                    Action::Read(_)
                        | Action::Write {
                            done: Some(false),
                            ..
                        }
                )
            {
                operation.action = Action::NoOp;
            }
        }
    }

    /// Checks each key separately, and returns the first one whose history is not linearizable.
    pub fn check(&self) -> Result<(), (String, Violation)> {
        let record = self.record();
        for (key, operations) in &record.keys {
            linearizability::check(operations, None).map_err(|violation| (key.clone(), violation))?;
        }
        Ok(())
    }

    /// Returns the whole history as text, which is identical for two identical runs.
    pub fn transcript(&self) -> String {
        let record = self.record();
        let mut text = String::new();
        for (key, operations) in &record.keys {
            for operation in operations {
                // Writing to a string cannot fail.
                let _ = writeln!(
                    text,
                    "{key} {} {} {} {:?}",
                    operation.client, operation.invoked, operation.completed, operation.action
                );
            }
        }
        text
    }

    fn record(&self) -> MutexGuard<'_, Record> {
        self.0.lock()
    }
}

impl Record {
    fn instant(&mut self) -> u64 {
        // Increases with every event, and stays close to the simulated time so that reports are readable.
        self.instants = (self.instants + 1).max(self.now_ms * 1000);
        self.instants
    }
}
