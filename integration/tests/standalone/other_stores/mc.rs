//! MinIO's client, with the alias `source` for a test's server.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::ensure;
use tempfile::TempDir;
use ullage_integration::clients;
use ullage_integration::daemon::{output_within, ready_deadline};

use super::minio::{ACCESS_KEY, Minio, SECRET_KEY};

pub struct Mc {
    program: PathBuf,
    url: String,
    directory: TempDir,
}

impl Mc {
    /// Returns `None`, and reports `test` as skipped, if `mc` is not installed.
    pub fn new(test: &str, minio: &Minio) -> anyhow::Result<Option<Self>> {
        let Some(program) = clients::find("mc") else {
            clients::skip(test, "mc is not installed");
            return Ok(None);
        };
        Ok(Some(Self {
            program,
            url: format!("http://{ACCESS_KEY}:{SECRET_KEY}@{}", minio.address),
            directory: tempfile::tempdir()?,
        }))
    }

    /// Returns the working directory of the commands.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Runs a command whose arguments are separated by spaces.
    pub fn run(&self, line: &str) -> anyhow::Result<()> {
        let mut command = Command::new(&self.program);
        command
            .args(line.split_whitespace())
            .current_dir(self.directory())
            .env_clear();
        command
            .env("HOME", self.directory())
            .env("MC_HOST_source", &self.url);
        let output = output_within(&mut command, ready_deadline())?;
        ensure!(output.status.success(), "mc {line}: {output:?}");
        Ok(())
    }
}
