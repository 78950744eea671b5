//! Backs the metadata up to the store's own vendors. docs/internals/decisions/vendor-backup.md has the reasons.
//!
//! Two producers, [`log`] and [`full`], seal records into memory and record a file's length in the FAT once a quorum of holders has
//! it. They never wait for one particular vendor. [`replicate`] sends each holder whatever it lacks, from memory or from the other
//! holders, which makes writing, repair and drains one mechanism. [`plan`] chooses the holders and expires old files, [`cleanup`]
//! deletes their copies, [`verify`] finds damaged ones, and [`off_site`] decides what the friends get.
//!
//! All of these are futures of one task, and are dropped together when the leadership ends. The next leader continues from the FAT
//! with new files. A leader whose metadata was rolled back does nothing, because the vendors may have the only copy of the lost writes.

mod cleanup;
mod full;
mod log;
mod off_site;
mod placement;
mod plan;
mod replicate;
mod verify;

use crate::backup::vendors::{BackupKeys, CallError, FileKey, FileReader, FileSealer, ReadError};
use crate::error::Error;
use crate::leader::leadership::Leadership;
use crate::leader::vendor_backup::{Failure, File, State, VendorBackup, name_of};
use crate::node::Metad;
use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::fat::vendor_backup::{self, BackupFileRow, VendorBackupChange};
use ullage_model::ids::Digest;
use ullage_model::reply::Reply;
use ullage_model::store::StoreError;
use ullage_protocol::backoff::Backoff;
use ullage_protocol::metad::MetadError;
use ullage_protocol::vendor_backup::{BackupMark, BackupName};

/// How often a node checks whether it should start or stop backing up.
const ROLE_POLL_INTERVAL: Duration = Duration::from_millis(200);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// For attempts that may read the whole metadata or backup.
const SLOW_BACKOFF: Backoff = Backoff {
    first: Duration::from_secs(1),
    max: Duration::from_secs(300),
};

#[derive(Debug, thiserror::Error)]
enum WriteError {
    #[error(transparent)]
    Node(#[from] Error),
    #[error(transparent)]
    Service(#[from] MetadError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Vendor(#[from] CallError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("{0}")]
    Other(String),
}

/// The backup of one leadership.
struct Writer<'a> {
    metad: &'a Arc<Metad>,
    leadership: &'a Arc<Leadership>,
    backup: &'a VendorBackup,
    founded: u64,
    is_enabled: bool,
    /// The key of the newest full backup, which passes on the keys from before a rotation.
    newest_key: Mutex<Option<FileKey>>,
}

/// A file to which this leader appends.
struct OpenFile {
    /// Describes everything that has been appended.
    row: BackupFileRow,
    sealer: FileSealer,
}

/// Runs until it is dropped.
pub(crate) async fn run(metad: Arc<Metad>) {
    loop {
        if let Some(leadership) = metad.active_leadership()
            && let Err(error) = Box::pin(lead(&metad, &leadership)).await
        {
            tracing::warn!(%error, "cannot read the state of the backup on vendors; retrying");
            sleep(SLOW_BACKOFF.first).await;
        }
        metad.pause(ROLE_POLL_INTERVAL).await;
    }
}

/// Identifies the set of keys under which new files are written.
pub(crate) fn key_set(keys: &BackupKeys) -> Digest {
    let mut ids = keys.ids();
    ids.sort_unstable();
    let bytes = Vec::from_iter(ids.into_iter().flat_map(u64::to_be_bytes));
    Digest(blake3::hash(&bytes).into())
}

/// Returns when the leadership ends, the backup is enabled or disabled, or a rollback is found.
async fn lead(metad: &Arc<Metad>, leadership: &Arc<Leadership>) -> Result<(), StoreError> {
    let row = vendor_backup::get(&**metad.stale())?;
    let writer = Writer {
        metad,
        leadership,
        backup: &leadership.backup,
        founded: query::incarnation(&**metad.stale())?.founded,
        is_enabled: row.enabled,
        newest_key: Mutex::default(),
    };
    if !writer.may_run()? {
        return Ok(());
    }
    let (files, obsolete): (Vec<_>, Vec<_>) = vendor_backup::files(&**metad.stale())?
        .into_iter()
        .partition(|file| row.enabled && file.founded == writer.founded);
    writer.backup.update(|state| {
        *state = State {
            files: files.into_iter().map(|file| (file.id, File::new(file))).collect(),
            holders: row.holders.clone(),
            flush_index: state.flush_index,
            needs_verification: state.needs_verification,
            ..State::default()
        };
        if row.verified == verify::DAMAGE_REMAINS && !state.files.is_empty() {
            for vendor in row.holders.all() {
                state.copies.entry(vendor).or_default().is_suspect = true;
            }
        }
    });
    let obsolete = obsolete.iter().map(|file| file.id).collect();
    let watch_role = async {
        while writer.may_run()? {
            metad.pause(ROLE_POLL_INTERVAL).await;
        }
        Ok::<(), StoreError>(())
    };
    // The order is fixed, so that a simulation is reproducible.
    tokio::select! {
        biased;
        result = watch_role => return result,
        () = Box::pin(writer.keep_planning(obsolete)) => {}
        () = Box::pin(writer.keep_storing_log(row.idle)), if row.enabled => {}
        () = Box::pin(writer.keep_replicating()), if row.enabled => {}
        () = Box::pin(writer.keep_taking_full_backups()), if row.enabled => {}
        () = Box::pin(writer.keep_verifying(row.verified)), if row.enabled => {}
        () = Box::pin(writer.keep_cleaning_former_holders()) => {}
    }
    Ok(())
}

impl Writer<'_> {
    fn may_run(&self) -> Result<bool, StoreError> {
        Ok(self.metad.group.leader_term() == Some(self.leadership.term)
            && self.metad.is_witnessed()
            && self.metad.has_backup_keys()
            && self.metad.rollback()?.is_none()
            && !self.metad.backup_keys().ids().is_empty()
            && vendor_backup::get(&**self.metad.stale())?.enabled == self.is_enabled)
    }

    async fn wait(&self) {
        self.backup.wait(self.metad.activity()).await;
    }

    fn name(&self, row: &BackupFileRow) -> BackupName {
        name_of(self.metad.cluster(), row)
    }

    fn keys(&self) -> BackupKeys {
        let mut keys = self.metad.backup_keys();
        if let Some(newest) = &*self.newest_key.lock() {
            keys.inherit(newest);
        }
        keys
    }

    /// Like [`Writer::keys`], but first reads the earlier keys from the vendors if this leader has not done so.
    async fn keys_with_history(&self) -> BackupKeys {
        let newest = self.backup.lock().catalog().fulls().next_back().copied();
        let is_known = self.newest_key.lock().is_some();
        if let Some(row) = newest.filter(|_| !is_known) {
            let sources = self.backup.lock().sources(row.id);
            let keys = self.keys();
            match FileReader::open(self.metad.backup_exchange(), &keys, self.name(&row), sources).await {
                Ok(reader) => *self.newest_key.lock() = Some(reader.key().clone()),
                // A damaged backup must not prevent a new one.
                Err(error) => tracing::warn!(%error, "cannot read the keys of earlier metadata backups"),
            }
        }
        self.keys()
    }

    /// Starts a file with the kind, first index and creation time of `row`.
    fn create(&self, keys: &BackupKeys, row: BackupFileRow) -> Result<OpenFile, WriteError> {
        let row = BackupFileRow {
            id: self.metad.random(),
            founded: self.founded,
            keys: key_set(keys),
            ..row
        };
        let stored_index = {
            let state = self.backup.lock();
            let recorded = state.files.values().filter(|file| file.row.bytes > 0);
            recorded.map(|file| file.row.last).max().unwrap_or(0)
        };
        let (sealer, preamble) =
            FileSealer::create(keys, &self.name(&row), stored_index, self.metad.secret())?;
        let mut file = File::new(row);
        file.push(preamble);
        self.backup.lock().files.insert(row.id, file);
        Ok(OpenFile { row, sealer })
    }

    /// Seals `plaintext`, and queues it for the holders.
    async fn append(
        &self,
        mut open: OpenFile,
        plaintext: Bytes,
        ends_message: bool,
    ) -> Result<OpenFile, WriteError> {
        let seal = move || (open.sealer.seal(&plaintext, ends_message), open);
        let (records, mut open) = self.metad.run_blocking(seal).await?;
        let records = records?;
        open.row.bytes = open.sealer.length();
        self.backup.update(|state| {
            if let Some(file) = state.files.get_mut(&open.row.id) {
                records.into_iter().for_each(|record| file.push(record));
            }
        });
        Ok(open)
    }

    /// Adds what a quorum has stored to the catalog.
    async fn record_file(&self, row: BackupFileRow) -> Result<(), WriteError> {
        self.commit(VendorBackupChange::RecordFile(row)).await?;
        if let Some(file) = self.backup.lock().files.get_mut(&row.id) {
            file.row = row;
        }
        Ok(())
    }

    /// Publishes how far the backup reaches, in the status and in the mark for vendors.
    fn publish(&self) {
        let keys = self.metad.backup_keys();
        self.backup.update(|state| {
            let Some(chain) = state.current_chain() else {
                return;
            };
            state.covered = state.log;
            let mut mark = BackupMark {
                cluster: self.metad.cluster(),
                founded: self.founded,
                index: chain.end().last,
                time: chain.end().until,
                holders: state.holders.chosen.clone(),
                tag: Vec::new(),
            };
            keys.seal_mark(&mut mark);
            state.mark = Some(mark);
        });
    }

    async fn commit(&self, change: VendorBackupChange) -> Result<(), WriteError> {
        self.propose(Command::ChangeVendorBackup(change)).await
    }

    async fn propose(&self, command: Command) -> Result<(), WriteError> {
        match self.metad.propose(&command).await? {
            Reply::Done => Ok(()),
            other => Err(WriteError::Other(format!(
                "the catalog of the backup was not updated: {other:?}"
            ))),
        }
    }

    /// Records the result of an attempt for the findings, and returns whether it succeeded. `activity` follows "cannot".
    fn report(&self, activity: &'static str, result: Result<(), WriteError>) -> bool {
        let mut state = self.backup.lock();
        let previous = state.failures.remove(activity);
        let Err(error) = result else { return true };
        if previous.is_none() {
            tracing::info!(%error, "the backup on vendors cannot {activity}; retrying");
        }
        state
            .failures
            .insert(activity, Failure::after(previous.as_ref(), error.to_string()));
        false
    }
}
