//! A minimal state machine for testing replication: a key-value map with writes, conditional writes and
//! deletes.

use crate::linearizability::{Condition, Value};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::ops::ControlFlow;
use ullage_metad::raft::{ApplyOutput, Machine};
use ullage_model::store::{Change, Column, Direction, KeyRange, Read, StoreError};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Write {
    /// Writes a value. The reply indicates whether the condition held.
    Put(String, Value, WireCondition),
    /// Deletes a key. The reply indicates whether it existed.
    Delete(String),
}

/// The serialized form of [`Condition`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum WireCondition {
    Always,
    Absent,
    Value(Value),
}

impl From<Condition> for WireCondition {
    fn from(condition: Condition) -> Self {
        match condition {
            Condition::Always => Self::Always,
            Condition::IfAbsent => Self::Absent,
            Condition::IfValue(value) => Self::Value(value),
        }
    }
}

impl Write {
    /// Encodes the command for a proposal. Some commands are padded, so that the log grows and triggers
    /// snapshots.
    pub fn encoded(&self) -> Bytes {
        let padding = match self {
            Self::Put(_, value, _) => usize::try_from(value % 7 * 100).unwrap_or(0),
            Self::Delete(_) => 0,
        };
        let encoded = postcard::to_vec(&(self, vec![0_u8; padding]));
        Bytes::from(encoded.unwrap_or_default())
    }

    fn decoded(command: &[u8]) -> Option<Self> {
        let decoded = postcard::from_bytes::<(Self, Vec<u8>)>(command);
        decoded.ok().map(|(write, _)| write)
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Registers;

impl Machine for Registers {
    fn apply(&self, state: &dyn Read, _index: u64, command: &[u8]) -> Result<ApplyOutput, StoreError> {
        let write = Write::decoded(command);
        let write = write.ok_or_else(|| StoreError::Inconsistent("invalid command".to_owned()))?;
        let (key, change, reply) = match write {
            Write::Delete(key) => {
                let existed = value_at(state, &key)?.is_some();
                (key, Some(None), existed)
            }
            Write::Put(key, value, condition) => {
                let before = value_at(state, &key)?;
                let holds = match condition {
                    WireCondition::Always => true,
                    WireCondition::Absent => before.is_none(),
                    WireCondition::Value(expected) => before == Some(expected),
                };
                (key, holds.then_some(Some(value)), holds)
            }
        };
        let change = change.map(|value: Option<Value>| Change {
            column: Column::Live,
            key: Bytes::from(key),
            value: value.map(|value| Bytes::copy_from_slice(&value.to_be_bytes())),
        });
        Ok(ApplyOutput {
            changes: change.into_iter().collect(),
            reply: Bytes::copy_from_slice(&[u8::from(reply)]),
        })
    }
}

pub fn value_at(state: &(impl Read + ?Sized), key: &str) -> Result<Option<Value>, StoreError> {
    let row = state.get(Column::Live, key.as_bytes())?;
    Ok(row.and_then(|row| row.first_chunk().map(|bytes| Value::from_be_bytes(*bytes))))
}

/// Returns every row of `state` as text.
pub fn all_rows(state: &impl Read) -> Result<String, StoreError> {
    let mut text = String::new();
    for column in Column::ALL {
        let mut visit = |key: &[u8], row: &[u8]| {
            text.push_str(&format!("{column:?} {} {}\n", hex::encode(key), hex::encode(row)));
            ControlFlow::Continue(())
        };
        state.scan(column, &KeyRange::all(), Direction::Forward, &mut visit)?;
    }
    Ok(text)
}
