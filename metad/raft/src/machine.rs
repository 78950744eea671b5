//! The interface between the replicated log and the state machine: a pure function from a state and a command
//! to changes and a reply. The service runs `model`'s [`decide`](ullage_model). Tests and benchmarks may run
//! something smaller.

use bytes::Bytes;
use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use ullage_model::codec::{decode, encode};
use ullage_model::command::Command;
use ullage_model::decide::{Decision, decide};
use ullage_model::fat::query;
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::step::LogPosition;
use ullage_model::store::{Change, Read, StoreError};

/// The result of applying a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApplyOutput {
    /// Rows to write.
    pub changes: Vec<Change>,
    /// The encoded reply. A rejection is also a reply.
    pub reply: Bytes,
}

/// A deterministic state machine: the same state, index and command always produce the same changes and reply
/// on every node.
pub trait Machine: Send + Sync + 'static {
    /// Applies the command at log `index` to `state`.
    ///
    /// # Errors
    /// Fails only if the state cannot be read or is inconsistent. An error stops the replica permanently.
    fn apply(&self, state: &dyn Read, index: u64, command: &[u8]) -> Result<ApplyOutput, StoreError>;
}

/// The production state machine: decodes commands and runs `model`'s `decide`.
#[derive(Clone, Copy, Debug, Default)]
pub struct ModelMachine;

/// Returns the decision for a command that made `decide` panic: no changes, and a rejection with the same
/// text on every replica. A panic is as deterministic as any other decision, so the replicas stay in
/// agreement. If only one of them panicked, its digest would reveal that. Stopping instead would stop every
/// replica, and again after every restart.
fn reject_after_panic(index: u64, panic: &(dyn Any + Send)) -> Decision {
    let reason = panic.downcast_ref::<&str>().copied();
    let reason = reason.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    tracing::error!(
        index,
        reason,
        "the state machine panicked and the command was rejected; this is a bug, please report it"
    );
    Decision {
        changes: Vec::new(),
        reply: Reply::Refused(Rejection::Invalid("the command cannot be decided".to_owned())),
    }
}

impl Machine for ModelMachine {
    fn apply(&self, state: &dyn Read, index: u64, command: &[u8]) -> Result<ApplyOutput, StoreError> {
        let command = decode::<Command>(command);
        let command = command.map_err(|source| StoreError::Decode {
            column: "the log",
            source,
        })?;
        let at = LogPosition {
            index,
            cluster_time: query::committed_time(&state)?,
        };
        let decided = catch_unwind(AssertUnwindSafe(|| decide(&state, at, &command)));
        let Decision { changes, reply } =
            decided.unwrap_or_else(|panic| Ok(reject_after_panic(index, &*panic)))?;
        Ok(ApplyOutput {
            changes,
            reply: encode(&reply),
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::{
        ApplyOutput, Change, Command, Machine, ModelMachine, Read, Rejection, Reply, StoreError, decode,
        encode,
    };
    use bytes::Bytes;
    use ullage_model::ids::SessionId;
    use ullage_model::store::{Column, Direction, KeyRange, Visit};

    /// A state that makes every transition panic.
    struct PanickingState;

    impl Read for PanickingState {
        fn get(&self, column: Column, _key: &[u8]) -> Result<Option<Bytes>, StoreError> {
            match column {
                Column::System => Ok(None),
                other => panic!("unexpected read of {}", other.name()),
            }
        }

        fn scan(
            &self,
            column: Column,
            _range: &KeyRange,
            _direction: Direction,
            _visit: &mut Visit<'_>,
        ) -> Result<(), StoreError> {
            panic!("unexpected scan of {}", column.name())
        }
    }

    #[test]
    fn panicking_command_is_rejected_and_changes_nothing() {
        let session = SessionId(1);
        let command = encode(&Command::EndSession { session });
        let ApplyOutput { changes, reply } = ModelMachine.apply(&PanickingState, 7, &command).unwrap();
        assert_eq!(changes, Vec::<Change>::new());
        assert!(matches!(
            decode::<Reply>(&reply).unwrap(),
            Reply::Refused(Rejection::Invalid(_))
        ));
    }
}
