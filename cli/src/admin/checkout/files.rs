//! The local files of a checkout: the partial download and a checkpoint, stored next to the destination file.
//! At any moment, either the object is still in the store or the complete file is on disk. The files in the
//! directory determine which steps remain.
//!
//! 1. Create `FILE.ullage-part`, then the checkpoint `FILE.ullage-checkout`, which identifies the object.
//! 2. Download into the partial file, sync it, and rename it to `FILE`.
//! 3. Sync the file and the directory, release the object, and save the receipts.
//! 4. Delete `FILE.ullage-checkout`.
//!
//! A checkpoint without a partial file therefore means that the download is complete.

use anyhow::{Context as _, bail};
use serde::{Deserialize, Serialize};
use std::ffi::OsString;
use std::fs::{File, OpenOptions, TryLockError};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use ullage_files::atomic::AtomicFile;
use ullage_files::vfs::{Backend as _, Os};
use ullage_files::{fsync, whole_file};

/// Identifies the object that is being downloaded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DownloadCheckpoint {
    pub(super) bucket: String,
    pub(super) key: String,
    /// The requested version, if any.
    pub(super) version: Option<String>,
    pub(super) etag: String,
    pub(super) bytes: u64,
    /// The token of the release offer.
    pub(super) token: String,
    /// The algorithm of the digest that the store has for the object.
    pub(super) algorithm: String,
}

/// The paths of one checkout's files.
#[derive(Clone, Debug)]
pub(super) struct CheckoutFiles {
    pub(super) file: PathBuf,
    part: PathBuf,
    checkpoint: PathBuf,
}

/// The stage that an earlier run of a checkout reached.
#[derive(Debug)]
pub(super) enum CheckoutStage {
    NotStarted,
    Partial(DownloadCheckpoint, File),
    Complete(DownloadCheckpoint, File),
    /// The download completed, but the file has since been replaced or removed.
    Moved(DownloadCheckpoint),
}

impl DownloadCheckpoint {
    /// Returns the ID that identifies the release, once the object has been released.
    pub(super) fn release_id(&self) -> &str {
        self.token.split('.').next().unwrap_or_default()
    }
}

fn with_suffix(file: &Path, suffix: &str) -> PathBuf {
    let mut name = OsString::from(file);
    name.push(suffix);
    PathBuf::from(name)
}

impl CheckoutFiles {
    /// Uses `target` as the destination, or a file inside `target` if that is a directory.
    pub(super) fn new(target: &Path, key: &str) -> anyhow::Result<Self> {
        let file = if target.is_dir() {
            let name = key
                .rsplit('/')
                .find(|part| !part.is_empty() && !matches!(*part, "." | ".."));
            let name = name.with_context(|| {
                format!(
                    "cannot derive a file name from key {key} in {}; specify a file",
                    target.display()
                )
            })?;
            target.join(name)
        } else {
            target.to_path_buf()
        };
        Ok(Self {
            part: with_suffix(&file, ".ullage-part"),
            checkpoint: with_suffix(&file, ".ullage-checkout"),
            file,
        })
    }

    /// Returns the path for the receipts of release `id`. It never overwrites the receipts of another
    /// release.
    pub(super) fn receipts(&self, id: &str) -> PathBuf {
        let path = with_suffix(&self.file, ".receipts.json");
        let is_another = whole_file::read_text(&path, whole_file::LARGE).is_ok_and(|text| !text.contains(id));
        if is_another {
            with_suffix(&self.file, &format!(".receipts-{id}.json"))
        } else {
            path
        }
    }

    /// Determines how far an earlier run got. The returned file is locked while it is open. Fails if another
    /// run holds the lock or the checkpoint is invalid.
    pub(super) fn stage(&self) -> anyhow::Result<CheckoutStage> {
        let text = match whole_file::read(&self.checkpoint, whole_file::LARGE) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(CheckoutStage::NotStarted),
            Err(error) => {
                return Err(error).with_context(|| format!("cannot read {}", self.checkpoint.display()));
            }
        };
        let checkpoint: DownloadCheckpoint = serde_json::from_slice(&text).with_context(|| {
            format!(
                "checkpoint file {} is corrupt; delete it to start over",
                self.checkpoint.display()
            )
        })?;
        match self.open(&self.part, false)? {
            Some(part) => Ok(CheckoutStage::Partial(checkpoint, part)),
            None if !self.is_complete(&checkpoint) => Ok(CheckoutStage::Moved(checkpoint)),
            None => match self.open(&self.file, false)? {
                Some(file) => Ok(CheckoutStage::Complete(checkpoint, file)),
                None => Ok(CheckoutStage::Moved(checkpoint)),
            },
        }
    }

    /// Returns whether the destination file exists and has the expected length.
    pub(super) fn is_complete(&self, checkpoint: &DownloadCheckpoint) -> bool {
        std::fs::metadata(&self.file).is_ok_and(|file| file.is_file() && file.len() == checkpoint.bytes)
    }

    /// Returns the error message for a file that was replaced or removed while the object is still in the
    /// store.
    pub(super) fn moved_message(&self) -> String {
        format!(
            "{} was changed or removed after the download, and the object was not deleted from the store. Delete {} to start over",
            self.file.display(),
            self.checkpoint.display()
        )
    }

    fn open(&self, path: &Path, create: bool) -> anyhow::Result<Option<File>> {
        let opened = OpenOptions::new()
            .read(true)
            .append(true)
            .create(create)
            .open(path);
        let file = match opened {
            Ok(file) => file,
            Err(error) if error.kind() == ErrorKind::NotFound && !create => return Ok(None),
            Err(error) => return Err(error).with_context(|| format!("cannot write {}", path.display())),
        };
        match file.try_lock() {
            Ok(()) => Ok(Some(file)),
            Err(TryLockError::WouldBlock) => {
                bail!("another checkout to {} is already running", self.file.display())
            }
            // If the file system does not support locks, continue without one.
            Err(TryLockError::Error(error)) if error.kind() == ErrorKind::Unsupported => Ok(Some(file)),
            Err(TryLockError::Error(error)) => Err(error).context("cannot lock the file"),
        }
    }

    /// Creates an empty partial file and writes its checkpoint.
    pub(super) fn begin(&self, checkpoint: &DownloadCheckpoint) -> anyhow::Result<File> {
        let part = self
            .open(&self.part, true)?
            .context("the partial download file was not created")?;
        part.set_len(0)?;
        self.sync_directory()?;
        self.checkpoint(checkpoint)?;
        Ok(part)
    }

    /// Writes the checkpoint file, replacing any existing one.
    pub(super) fn checkpoint(&self, checkpoint: &DownloadCheckpoint) -> anyhow::Result<()> {
        save(&self.checkpoint, &serde_json::to_vec_pretty(checkpoint)?)
    }

    /// Syncs the file and its directory. A failed fsync reports lost data only once, and the next one
    /// succeeds regardless, so a failure discards all progress of this checkout.
    pub(super) fn sync(&self, file: &File) -> anyhow::Result<()> {
        let synced = file.sync_all().map_err(anyhow::Error::from);
        let Err(error) = synced.and_then(|()| self.sync_directory()) else {
            return Ok(());
        };
        let name = self.file.display();
        self.discard_progress()
            .with_context(|| format!("cannot sync {name} ({error:#}); delete it before you retry"))?;
        Err(error.context(format!(
            "{name} may be incomplete on disk. The checkout deleted nothing from the store; download it again, with --overwrite if the file exists"
        )))
    }

    /// Syncs the fully downloaded partial file and renames it to the destination.
    pub(super) fn complete(&self, part: &File, overwrite: bool) -> anyhow::Result<()> {
        self.sync(part)?;
        let complete = || {
            if !overwrite && self.file.exists() {
                return Err(std::io::Error::from(ErrorKind::AlreadyExists));
            }
            std::fs::rename(&self.part, &self.file)
        };
        complete().with_context(|| format!("cannot rename the download to {}", self.file.display()))
    }

    /// Deletes the checkpoint and the partial file, so that the next run starts over.
    pub(super) fn discard_progress(&self) -> anyhow::Result<()> {
        for path in [&self.checkpoint, &self.part] {
            Os.remove_if_present(path)
                .with_context(|| format!("cannot delete {}", path.display()))?;
        }
        self.sync_directory()
    }

    fn sync_directory(&self) -> anyhow::Result<()> {
        fsync::parent_of(&self.file)
            .with_context(|| format!("cannot sync the directory of {}", self.file.display()))
    }
}

/// Writes a file atomically.
pub(super) fn save(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    let file = AtomicFile::new(path, with_suffix(path, ".new"));
    file.write(bytes)
        .with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;

    fn checkpoint() -> DownloadCheckpoint {
        DownloadCheckpoint {
            bucket: "cellar".to_owned(),
            key: "a/wine".to_owned(),
            version: None,
            etag: "\"1\"".to_owned(),
            bytes: 4,
            token: "t".to_owned(),
            algorithm: "MD5".to_owned(),
        }
    }

    #[test]
    fn stage_is_recovered_from_files_on_disk() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let files = CheckoutFiles::new(directory.path(), "a/wine")?;
        assert_eq!(files.file, directory.path().join("wine"));
        assert!(matches!(files.stage()?, CheckoutStage::NotStarted));
        let mut part = files.begin(&checkpoint())?;
        assert!(
            files
                .stage()
                .unwrap_err()
                .to_string()
                .contains("another checkout")
        );
        part.write_all(b"red")?;
        drop(part);
        let CheckoutStage::Partial(found, mut part) = files.stage()? else {
            panic!("expected a partial download")
        };
        assert_eq!((found, part.metadata()?.len()), (checkpoint(), 3));
        part.write_all(b"!")?;
        files.complete(&part, false)?;
        drop(part);
        assert!(matches!(files.stage()?, CheckoutStage::Complete(..)));
        std::fs::write(&files.file, "other")?;
        assert!(matches!(files.stage()?, CheckoutStage::Moved(..)));
        std::fs::remove_file(&files.file)?;
        assert!(matches!(files.stage()?, CheckoutStage::Moved(..)));
        files.discard_progress()?;
        assert!(matches!(files.stage()?, CheckoutStage::NotStarted));
        Ok(())
    }

    #[test]
    fn existing_file_is_replaced_only_with_overwrite() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let files = CheckoutFiles::new(&directory.path().join("file"), "wine")?;
        std::fs::write(&files.file, "old")?;
        let part = files.begin(&checkpoint())?;
        assert!(files.complete(&part, false).is_err());
        assert_eq!(std::fs::read(&files.file)?, b"old");
        files.complete(&part, true)?;
        assert_eq!(std::fs::read(&files.file)?, b"");
        Ok(())
    }

    #[test]
    fn failed_sync_discards_progress() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let files = CheckoutFiles::new(&directory.path().join("file"), "wine")?;
        // Syncing /dev/null fails, like syncing a file on a failing disk.
        let failing = File::open("/dev/null")?;
        drop(files.begin(&checkpoint())?);
        assert!(files.complete(&failing, false).is_err());
        assert!(matches!(files.stage()?, CheckoutStage::NotStarted));
        assert_eq!(std::fs::read_dir(directory.path())?.count(), 0);

        let part = files.begin(&checkpoint())?;
        files.complete(&part, false)?;
        let error = files.sync(&failing).unwrap_err().to_string();
        assert!(error.contains("deleted nothing from the store"), "{error}");
        assert!(matches!(files.stage()?, CheckoutStage::NotStarted));
        assert!(
            files.file.exists(),
            "the file must be kept, because it may be complete"
        );
        Ok(())
    }

    #[test]
    fn receipts_of_another_release_are_not_overwritten() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let files = CheckoutFiles::new(&directory.path().join("file"), "wine")?;
        let first = files.receipts("aa");
        assert!(first.ends_with("file.receipts.json"));
        save(&first, b"{\"release\": \"aa\"}")?;
        assert_eq!(files.receipts("aa"), first);
        assert!(files.receipts("bb").ends_with("file.receipts-bb.json"));
        Ok(())
    }
}
