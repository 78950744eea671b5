//! Checks that the history of one key is linearizable: that the operations could have taken effect one at a
//! time, each at some instant between its invocation and its response. An operation without a response is
//! *open*. It may have taken effect at any later time, or never.
//!
//! The search is Wing and Gong's algorithm with Lowe's memoization. It is a depth-first search over the
//! operations that may come next, and never visits the same set of linearized operations with the same value
//! twice. It also skips a state that differs from a visited one only by having used more open operations.
//! Open operations need never take effect, and trying every subset of them would take exponential time.

use std::collections::BTreeMap;
use std::fmt;

/// A stored value, identified by a number that is unique to it.
pub type Value = u64;

/// A write's precondition on the current value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    Always,
    IfAbsent,
    IfValue(Value),
}

/// A client's operation and its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A write, which may be conditional.
    Write {
        value: Value,
        condition: Condition,
        /// `None` if there was no response, and `Some(false)` if the precondition failed.
        done: Option<bool>,
    },
    Delete {
        /// Whether the key had a value, or `None` if there was no response.
        existed: Option<bool>,
    },
    /// A read and the value that it returned.
    Read(Option<Value>),
    /// An operation that definitely has not taken effect and never will.
    NoOp,
}

/// One operation on a key. Times come from a single clock that all clients share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation {
    pub client: usize,
    /// The time of the invocation, in µs.
    pub invoked: u64,
    /// The time of the response, in µs. Meaningless for an open operation.
    pub completed: u64,
    pub action: Action,
}

impl Operation {
    fn is_open(&self) -> bool {
        matches!(
            self.action,
            Action::Write { done: None, .. } | Action::Delete { existed: None }
        )
    }

    fn end(&self) -> u64 {
        if self.is_open() { u64::MAX } else { self.completed }
    }

    /// Returns the value after this operation, or `None` if its result is inconsistent with the value
    /// `before`.
    fn apply(&self, before: Option<Value>) -> Option<Option<Value>> {
        match self.action {
            Action::NoOp => Some(before),
            Action::Read(seen) => (seen == before).then_some(before),
            Action::Delete { existed } => existed
                .is_none_or(|existed| existed == before.is_some())
                .then_some(None),
            Action::Write {
                value,
                condition,
                done,
            } => {
                let holds = match condition {
                    Condition::Always => true,
                    Condition::IfAbsent => before.is_none(),
                    Condition::IfValue(expected) => before == Some(expected),
                };
                if done.is_some_and(|done| done != holds) {
                    return None;
                }
                Some(if holds { Some(value) } else { before })
            }
        }
    }
}

/// A history that is not linearizable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// All operations on the key, sorted by invocation time.
    pub operations: Vec<Operation>,
    /// The largest number of operations that could be linearized.
    pub ordered: usize,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "no valid order exists for these {} operations (at most {} can be ordered):",
            self.operations.len(),
            self.ordered
        )?;
        for operation in &self.operations {
            let end = if operation.is_open() {
                "…".to_owned()
            } else {
                operation.completed.to_string()
            };
            writeln!(
                f,
                "  client {} [{}, {end}] µs: {:?}",
                operation.client, operation.invoked, operation.action
            )?;
        }
        Ok(())
    }
}

/// A bit set of operations, by their index in the history.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct OperationSet(Vec<u64>);

impl OperationSet {
    fn of(size: usize) -> Self {
        Self(vec![0; size.div_ceil(64)])
    }

    fn contains(&self, index: usize) -> bool {
        self.0[index / 64] & (1 << (index % 64)) != 0
    }

    fn with(&self, index: usize) -> Self {
        let mut more = self.clone();
        more.0[index / 64] |= 1 << (index % 64);
        more
    }

    fn is_subset(&self, other: &Self) -> bool {
        self.0.iter().zip(&other.0).all(|(own, other)| own & !other == 0)
    }

    fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }
}

/// Checks the history of one key whose initial value is `first`.
pub fn check(operations: &[Operation], first: Option<Value>) -> Result<(), Violation> {
    let mut operations: Vec<Operation> = operations
        .iter()
        .copied()
        .filter(|operation| operation.action != Action::NoOp)
        .collect();
    operations.sort_by_key(|operation| (operation.invoked, operation.end(), operation.client));
    let completed_count = operations.iter().filter(|operation| !operation.is_open()).count();
    // For each visited pair of linearized completed operations and value, the sets of open operations with
    // which the search has reached it.
    let mut visited: BTreeMap<(OperationSet, Option<Value>), Vec<OperationSet>> = BTreeMap::new();
    let none = OperationSet::of(operations.len());
    let mut stack = vec![(none.clone(), none, first)];
    let mut max_ordered = 0;
    while let Some((completed, open, value)) = stack.pop() {
        max_ordered = max_ordered.max(completed.len() + open.len());
        if completed.len() == completed_count {
            return Ok(());
        }
        // The next operation must have been invoked before any remaining operation completed.
        let remaining =
            || (0..operations.len()).filter(|&index| !completed.contains(index) && !open.contains(index));
        let limit = remaining().map(|index| operations[index].end()).min();
        let mut next: Vec<usize> = remaining()
            .take_while(|&index| Some(operations[index].invoked) <= limit)
            .collect();
        // Push completed operations last, so that each state is first reached with few open operations.
        next.sort_by_key(|&index| !operations[index].is_open());
        for index in next {
            let operation = &operations[index];
            let Some(after) = operation.apply(value) else {
                continue;
            };
            let (completed, open) = match operation.is_open() {
                true => (completed.clone(), open.with(index)),
                false => (completed.with(index), open.clone()),
            };
            let before = visited.entry((completed.clone(), after)).or_default();
            if !before.iter().any(|fewer| fewer.is_subset(&open)) {
                before.push(open.clone());
                stack.push((completed, open, after));
            }
        }
    }
    Err(Violation {
        operations,
        ordered: max_ordered,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(client: usize, invoked: u64, completed: u64, action: Action) -> Operation {
        Operation {
            client,
            invoked,
            completed,
            action,
        }
    }

    fn write(value: Value, done: Option<bool>) -> Action {
        Action::Write {
            value,
            condition: Condition::Always,
            done,
        }
    }

    fn create(value: Value, done: Option<bool>) -> Action {
        Action::Write {
            value,
            condition: Condition::IfAbsent,
            done,
        }
    }

    #[test]
    fn read_returns_last_write() {
        let history = [
            at(0, 0, 1, write(1, Some(true))),
            at(1, 2, 3, Action::Read(Some(1))),
        ];
        assert!(check(&history, None).is_ok());
        let stale = [at(0, 0, 1, write(1, Some(true))), at(1, 2, 3, Action::Read(None))];
        assert!(check(&stale, None).is_err());
    }

    #[test]
    fn concurrent_operations_may_be_ordered_either_way() {
        let both = |seen| {
            [
                at(0, 0, 9, write(1, Some(true))),
                at(1, 0, 9, write(2, Some(true))),
                at(2, 10, 11, Action::Read(Some(seen))),
            ]
        };
        assert!(check(&both(1), None).is_ok());
        assert!(check(&both(2), None).is_ok());
        assert!(check(&both(3), None).is_err());
    }

    #[test]
    fn rejects_read_of_overwritten_value() {
        let history = [
            at(0, 0, 1, write(1, Some(true))),
            at(0, 2, 3, write(2, Some(true))),
            at(1, 4, 5, Action::Read(Some(1))),
        ];
        assert!(check(&history, None).is_err());
    }

    #[test]
    fn open_write_takes_effect_late_or_never_and_is_not_undone() {
        let history = |reads: &[Option<Value>]| {
            let mut all = vec![at(0, 0, 0, write(1, None))];
            for (number, seen) in (0u64..).zip(reads) {
                all.push(at(1, 10 + 2 * number, 11 + 2 * number, Action::Read(*seen)));
            }
            all
        };
        assert!(check(&history(&[None, None]), None).is_ok());
        assert!(check(&history(&[None, Some(1)]), None).is_ok());
        assert!(check(&history(&[Some(1), None]), None).is_err());
    }

    #[test]
    fn exactly_one_of_two_concurrent_creates_succeeds() {
        let history = |first, second| {
            [
                at(0, 0, 5, create(1, Some(first))),
                at(1, 1, 6, create(2, Some(second))),
            ]
        };
        assert!(check(&history(true, false), None).is_ok());
        assert!(check(&history(true, true), None).is_err());
        assert!(check(&history(false, false), None).is_err());
    }

    #[test]
    fn rejects_failed_create_whose_value_is_visible() {
        let history = [
            at(0, 0, 5, create(1, Some(false))),
            at(1, 6, 7, Action::Read(Some(1))),
        ];
        assert!(check(&history, None).is_err());
    }

    #[test]
    fn delete_must_report_whether_key_existed() {
        let history = |existed| {
            [
                at(0, 0, 1, write(1, Some(true))),
                at(
                    0,
                    2,
                    3,
                    Action::Delete {
                        existed: Some(existed),
                    },
                ),
                at(1, 4, 5, Action::Read(None)),
            ]
        };
        assert!(check(&history(true), None).is_ok());
        assert!(check(&history(false), None).is_err());
    }

    #[test]
    fn long_history_with_many_open_writes_is_checked_quickly() {
        let mut history = Vec::new();
        for number in 0..100u64 {
            history.push(at(0, number * 10, number * 10 + 5, write(number + 1, Some(true))));
            history.push(at(
                1,
                number * 10 + 6,
                number * 10 + 8,
                Action::Read(Some(number + 1)),
            ));
            if number % 10 == 0 {
                history.push(at(2, number * 10, 0, write(1000 + number, None)));
            }
        }
        assert!(check(&history, None).is_ok());
    }

    #[test]
    fn violation_after_many_open_writes_is_found_quickly() {
        let history = |seen: [Value; 3]| {
            let open = (1..=60).map(|value| at(0, value, 0, write(value, None)));
            let read = |(time, value)| at(1, time, time + 1, Action::Read(Some(value)));
            open.chain([100, 110, 120].into_iter().zip(seen).map(read))
                .collect::<Vec<_>>()
        };
        assert!(check(&history([7, 3, 60]), None).is_ok());
        assert!(check(&history([7, 3, 7]), None).is_err());
    }
}
