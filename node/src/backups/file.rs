//! Writes a backup to a local file: first under a temporary name, then synced and renamed.

use anyhow::Context;
use std::path::PathBuf;
use tokio::fs::{self, File, OpenOptions};
use tokio::io::AsyncWriteExt as _;
use ullage_files::atomic::AtomicFile;

/// A long file is synced in steps. One large sync could hold up the log segments on the same disk.
const SYNC_BYTES: usize = 64 * 1024 * 1024;

pub struct NewFile {
    file: File,
    temp_path: PathBuf,
    path: PathBuf,
    unsynced_bytes: usize,
}

impl NewFile {
    /// Creates the file that becomes `path`. Until then, its name ends in `temp_suffix`.
    pub async fn create(path: PathBuf, temp_suffix: &str) -> anyhow::Result<Self> {
        let mut temp_path = path.clone().into_os_string();
        temp_path.push(temp_suffix);
        let temp_path = PathBuf::from(temp_path);
        // The backup contains the names of all objects, so only its owner may read it.
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        let file = options
            .open(&temp_path)
            .await
            .with_context(|| format!("cannot write {}", temp_path.display()))?;
        Ok(Self {
            file,
            temp_path,
            path,
            unsynced_bytes: 0,
        })
    }

    pub async fn write(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        let write = async {
            self.file.write_all(bytes).await?;
            // Tokio writes in the background, and a sync would not report that write's error.
            self.file.flush().await?;
            self.unsynced_bytes += bytes.len();
            if self.unsynced_bytes >= SYNC_BYTES {
                self.unsynced_bytes = 0;
                self.file.sync_data().await?;
            }
            anyhow::Ok(())
        };
        write
            .await
            .with_context(|| format!("cannot write {}", self.temp_path.display()))
    }

    pub async fn complete(&mut self) -> anyhow::Result<String> {
        let complete = async {
            self.file.sync_all().await?;
            let path = self.path.clone();
            let temp_path = self.temp_path.clone();
            tokio::task::spawn_blocking(move || AtomicFile::new(&path, temp_path).commit()).await?
        };
        complete
            .await
            .with_context(|| format!("cannot sync and rename the backup to {}", self.path.display()))?;
        Ok(self.path.display().to_string())
    }

    pub async fn abort(&self) {
        if let Err(error) = fs::remove_file(&self.temp_path).await
            && error.kind() != std::io::ErrorKind::NotFound
        {
            tracing::warn!(
                "cannot delete the partial backup {}: {error}",
                self.temp_path.display()
            );
        }
    }
}
