//! Tests of the stores underneath openraft: its conformance suite, crashes between any two writes, and
//! failing disks.

mod admission;
mod crash;
mod flush;
mod suite;
mod supervision;
mod verification;

use super::digest::DigestPoints;
use super::log_store::LogStore;
use super::machine::{ApplyOutput, Machine};
use super::metrics::Metrics;
use super::state_machine::{RAFT_ROWS, StateMachine};
use super::types::{CommandBytes, Entry, LogId, TypeConfig, log_id};
use bytes::Bytes;
use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::type_config::TypeConfigExt;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};
use ullage_metad_store::{Budget, LogDatabase, States, Steps};
use ullage_model::store::{Change, Column, Read, StoreError};
use ullage_transport::supervisor::Supervisor;

/// A state machine that appends each command to the row keyed by its first byte, in one hot and one cold
/// column.
pub(super) struct Appender;

impl Machine for Appender {
    fn apply(&self, state: &dyn Read, _index: u64, command: &[u8]) -> Result<ApplyOutput, StoreError> {
        let key = Bytes::copy_from_slice(command.get(..1).unwrap_or_default());
        let mut changes = Vec::new();
        for column in [Column::System, Column::Live] {
            let before = state.get(column, &key)?.unwrap_or_default();
            let value = Some(Bytes::from([&before, command].concat()));
            changes.push(Change {
                column,
                key: key.clone(),
                value,
            });
        }
        let reply = changes[0].value.clone().unwrap_or_default();
        Ok(ApplyOutput { changes, reply })
    }
}

/// The stores of one directory.
pub(super) struct Stores {
    pub(super) log: LogStore,
    pub(super) machine: StateMachine,
    pub(super) states: Arc<States>,
    pub(super) digests: Arc<DigestPoints>,
    pub(super) tasks: Supervisor,
}

pub(super) fn open(data_dir: &Path, steps: &Steps) -> Result<Stores, ullage_metad_store::Error> {
    let budget = Budget::new(8 << 20, 16 << 20).with_recent_rows(1 << 20);
    let metrics = Metrics::register(&prometheus::Registry::new())?;
    let states = Arc::new(States::open(
        &data_dir.join("state"),
        &budget,
        steps.clone(),
        RAFT_ROWS,
    )?);
    let log = LogDatabase::open(&data_dir.join("raft-log"), &budget, steps.clone())?;
    let tasks = Supervisor::default();
    let log = LogStore::new(log, Arc::default(), None, metrics.clone(), &tasks)?;
    let digests = Arc::new(DigestPoints::default());
    let machine = StateMachine::new(
        Arc::clone(&states),
        Arc::new(Appender),
        Arc::clone(&digests),
        metrics,
    )?;
    Ok(Stores {
        log,
        machine,
        states,
        digests,
        tasks,
    })
}

pub(super) fn at(index: u64) -> LogId {
    log_id(1, 1, index)
}

pub(super) fn command(index: u64, text: &str) -> Entry {
    Entry::new(
        at(index),
        EntryPayload::Normal(CommandBytes(Bytes::copy_from_slice(text.as_bytes()))),
    )
}

/// Returns one command for each of `indexes`. Each contains its own index as text.
pub(super) fn commands(indexes: std::ops::Range<u64>) -> Vec<Entry> {
    indexes
        .map(|index| command(index, &format!("k{index};")))
        .collect()
}

/// Appends and waits for the sync.
pub(super) async fn append(log: &mut LogStore, entries: Vec<Entry>) -> std::io::Result<()> {
    let (sender, receiver) = TypeConfig::oneshot();
    log.append(entries, IOFlushed::<TypeConfig>::signal(sender))
        .await?;
    receiver.await.map_err(std::io::Error::other)?
}

pub(super) async fn apply(machine: &mut StateMachine, entries: Vec<Entry>) -> std::io::Result<()> {
    let entries = entries.into_iter().map(|entry| Ok((entry, None)));
    machine.apply(futures::stream::iter(entries)).await
}

/// Copies all files, to capture what killing the process now would leave behind. The kernel's page cache
/// survives a process.
///
/// A kill is instantaneous, but RocksDB flushes and compacts while the files are read, and may add a table to
/// its manifest after the directory was listed. Two equal readings show that no such change was under way.
pub(super) fn copy_tree(from: &Path, to: &Path) {
    let mut previous = None;
    let tree = loop {
        match read_tree(from) {
            Ok(tree) if previous.as_ref() == Some(&tree) => break tree,
            Ok(tree) => previous = Some(tree),
            Err(error) => assert!(
                error.kind() == io::ErrorKind::NotFound && from.exists(),
                "{error}"
            ),
        }
    };
    for (path, contents) in tree {
        let target = to.join(path.strip_prefix(from).unwrap());
        match contents {
            Some(bytes) => fs::write(target, bytes).unwrap(),
            None => fs::create_dir_all(target).unwrap(),
        }
    }
}

/// Returns the contents of every file, and `None` for every directory.
fn read_tree(directory: &Path) -> io::Result<BTreeMap<PathBuf, Option<Vec<u8>>>> {
    let mut tree = BTreeMap::from([(directory.to_owned(), None)]);
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            tree.extend(read_tree(&entry.path())?);
        } else {
            tree.insert(entry.path(), Some(fs::read(entry.path())?));
        }
    }
    Ok(tree)
}
