//! A small state machine and a single-node Raft group that runs it, shared by tests and benchmarks.

use bytes::Bytes;
use prometheus::Registry;
use std::path::Path;
use std::sync::Arc;
use ullage_metad::Error;
use ullage_metad::propose::{ProposalLimits, Proposer};
use ullage_metad::raft::{ApplyOutput, Group, GroupConfig, GroupParts, Machine, Metrics};
use ullage_metad::store::{Budget, DataDirectory, Steps};
use ullage_model::store::{Change, Column, Read, StoreError};

/// Each command encodes one row as a two-byte key length, the key and the value. The reply is the previous
/// value.
#[derive(Debug)]
pub struct PutMachine;

impl Machine for PutMachine {
    fn apply(&self, state: &dyn Read, _index: u64, command: &[u8]) -> Result<ApplyOutput, StoreError> {
        let malformed = || StoreError::Inconsistent("malformed row".to_owned());
        let (length, rest) = command.split_first_chunk::<2>().ok_or_else(malformed)?;
        let (key, value) = rest
            .split_at_checked(usize::from(u16::from_be_bytes(*length)))
            .ok_or_else(malformed)?;
        let before = state.get(Column::Versions, key)?;
        let change = |column, value| Change {
            column,
            key: Bytes::copy_from_slice(key),
            value: Some(Bytes::copy_from_slice(value)),
        };
        // Write roughly what a small PUT writes: a version, a row for LIST, and a counter.
        let mut changes = vec![
            change(Column::Versions, value),
            change(Column::Live, &value[..value.len().min(64)]),
        ];
        let count = state
            .get(Column::System, b"count")?
            .and_then(|count| count.first_chunk().copied());
        let count = count.map_or(0, u64::from_be_bytes) + 1;
        changes.push(Change {
            column: Column::System,
            key: Bytes::from_static(b"count"),
            value: Some(Bytes::copy_from_slice(&count.to_be_bytes())),
        });
        Ok(ApplyOutput {
            changes,
            reply: before.unwrap_or_default(),
        })
    }
}

/// Encodes a command that stores `value` under `key`.
pub fn put(key: &[u8], value: &[u8]) -> Bytes {
    let length = u16::try_from(key.len()).expect("the key length should fit in a u16");
    Bytes::from([&length.to_be_bytes(), key, value].concat())
}

/// Starts a single-node group in `data_dir`.
pub async fn start(data_dir: &Path, config: &GroupConfig, steps: Steps) -> Result<Group, Error> {
    let mut seed = u8::try_from(data_dir.as_os_str().len() % 251).unwrap_or_default();
    let mut random = |bytes: &mut [u8]| {
        for byte in bytes {
            seed = seed.wrapping_mul(17).wrapping_add(29);
            *byte = seed;
        }
    };
    let data = DataDirectory::open(data_dir, 0, &mut random)?;
    let parts = GroupParts {
        recovery: None,
        data: Arc::new(data),
        budget: Budget::new(32 << 20, 64 << 20),
        machine: Arc::new(PutMachine),
        metrics: Metrics::register(&Registry::new())?,
        steps,
        peers: None,
        seed: None,
    };
    Group::start(config, parts).await
}

/// Starts a single-node group in `data_dir`, together with a proposer.
pub async fn start_proposing(data_dir: &Path) -> Result<(Arc<Group>, Proposer), Error> {
    let group = Arc::new(start(data_dir, &GroupConfig::default(), Steps::default()).await?);
    let proposer = Proposer::new(Arc::clone(&group), ProposalLimits::default());
    Ok((group, proposer))
}
