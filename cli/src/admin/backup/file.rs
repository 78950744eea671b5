//! Writes a backup to a local file: first under a temporary name, then synced and renamed.

use super::name::BackupName;
use anyhow::Context;
use std::fs::{self, File, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

pub(super) struct NewFile {
    file: File,
    temp_path: PathBuf,
    path: PathBuf,
    name: BackupName,
}

impl NewFile {
    /// Creates the file at `target`, or inside `target` if that is a directory.
    pub(super) fn create(target: &Path, name: &BackupName) -> anyhow::Result<Self> {
        let path = if target.is_dir() {
            target.join(&name.file_name)
        } else {
            target.to_path_buf()
        };
        let mut temp_path = path.clone().into_os_string();
        temp_path.push(".new");
        let temp_path = PathBuf::from(temp_path);
        // The backup contains the names of all objects, so only its owner may read it.
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        let file = options
            .open(&temp_path)
            .with_context(|| format!("cannot write {}", temp_path.display()))?;
        let name = name.clone();
        Ok(Self {
            file,
            temp_path,
            path,
            name,
        })
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        let written = self.file.write_all(bytes);
        written.with_context(|| format!("cannot write {}", self.temp_path.display()))
    }

    pub(super) fn complete(&mut self) -> anyhow::Result<String> {
        let complete = || {
            self.file.sync_all()?;
            fs::rename(&self.temp_path, &self.path)?;
            ullage_transport::fsync::parent_of(&self.path)
        };
        complete()
            .with_context(|| format!("cannot sync and rename the backup to {}", self.path.display()))?;
        Ok(self.path.display().to_string())
    }

    pub(super) fn abort(&self) {
        if let Err(error) = fs::remove_file(&self.temp_path)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            eprintln!(
                "cannot delete the partial backup {}: {error}",
                self.temp_path.display()
            );
        }
    }

    pub(super) fn prune(&self, keep: u32) -> anyhow::Result<Vec<String>> {
        let directory = self.directory();
        let mut names = Vec::new();
        for entry in fs::read_dir(directory)? {
            names.extend(entry?.file_name().into_string().ok());
        }
        let older = self.name.expired(names, keep);
        for name in &older {
            fs::remove_file(directory.join(name)).with_context(|| format!("cannot delete {name}"))?;
        }
        Ok(older)
    }

    fn directory(&self) -> &Path {
        let parent = self.path.parent();
        parent
            .filter(|parent| !parent.as_os_str().is_empty())
            .unwrap_or(Path::new("."))
    }
}
