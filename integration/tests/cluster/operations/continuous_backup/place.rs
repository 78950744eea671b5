//! A place for backups, and the commands that write and read it.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Instant, SystemTime};

use anyhow::{Context as _, bail, ensure};
use serde_json::Value;
use tempfile::TempDir;
use ullage_integration::credentials::Credentials;
use ullage_integration::daemon::{Daemon, output_within, ullage};
use ullage_integration::{metrics, settle};
use ullage_s3_protocol::time::UnixMs;

use crate::operations::fixture::TIMEOUT;

pub const LAG: &str = "ullage_metad_backup_lag_seconds";

pub struct Place {
    pub location: String,
    /// The AWS variables, if the place is in a bucket.
    pub environment: Vec<(String, String)>,
    pub key_file: Option<String>,
    /// The store's KEK file, with which `verify` opens a backup that has no `key_file`.
    pub kek_file: Option<PathBuf>,
    pub directory: TempDir,
}

impl Place {
    pub fn new(kek_file: PathBuf) -> anyhow::Result<Self> {
        let directory = tempfile::tempdir()?;
        let location = directory.path().join("place").display().to_string();
        fs::create_dir(&location)?;
        Ok(Self {
            location,
            environment: Vec::new(),
            key_file: None,
            kek_file: Some(kek_file),
            directory,
        })
    }

    /// Encrypts with a new key from now on. Its file is saved as Notepad would save it.
    pub fn use_new_key(&mut self, name: &str) -> anyhow::Result<()> {
        let path = self.directory.path().join(name);
        output_within(ullage(&[])?.arg("keygen").arg(&path), TIMEOUT)?;
        fs::write(
            &path,
            format!("\u{feff}{}\r\n", fs::read_to_string(&path)?.trim()),
        )?;
        self.key_file = Some(path.display().to_string());
        Ok(())
    }

    pub fn follow(&self, admin: SocketAddr, keys: &Credentials, flags: &[&str]) -> anyhow::Result<Daemon> {
        let mut command = ullage(&[])?;
        command
            .args([
                "admin",
                "--endpoint",
                &admin.to_string(),
                "backup",
                &self.location,
                "--follow",
            ])
            .args(flags);
        command.args(self.key_flag()).envs(self.environment.clone());
        command
            .env("ULLAGE_ROOT_ACCESS_KEY", &keys.access_key)
            .env("ULLAGE_ROOT_SECRET_KEY", &keys.secret_key);
        let (_, log) = tempfile::NamedTempFile::new_in(&self.directory)?.keep()?;
        let mut follower = Daemon::new("backup".to_owned(), log, admin);
        follower.spawn(command)?;
        Ok(follower)
    }

    fn key_flag(&self) -> Option<String> {
        self.key_file.as_ref().map(|path| format!("--key-file={path}"))
    }

    pub fn verify(&self, flags: &[&str]) -> anyhow::Result<Value> {
        let mut command = ullage(&[])?;
        command
            .args(["admin", "--json", "backup", "verify", &self.location])
            .args(flags);
        if let (None, Some(kek_file)) = (&self.key_file, &self.kek_file) {
            command.arg("--key-file").arg(kek_file);
        }
        let output = output_within(
            command.args(self.key_flag()).envs(self.environment.clone()),
            TIMEOUT,
        )?;
        ensure!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    /// Expects `verify` to fail with `reason`, and returns its whole message.
    pub fn expect_rejection(&self, flags: &[&str], reason: &str) -> anyhow::Result<String> {
        match self.verify(flags) {
            Err(error) if error.to_string().contains(reason) => Ok(error.to_string()),
            other => bail!("expected {reason:?}: {other:?}"),
        }
    }

    /// Returns the variables with which a service restores this place.
    pub fn restore_environment(&self) -> Vec<(String, String)> {
        let mut variables = self.environment.clone();
        variables.push(("ULLAGE_RESTORE_FROM".to_owned(), format!("{}/", self.location)));
        variables.extend(
            self.key_file
                .clone()
                .map(|path| ("ULLAGE_RESTORE_KEY_FILE".to_owned(), path)),
        );
        variables
    }

    pub fn full_backups(&self) -> anyhow::Result<Vec<PathBuf>> {
        files(&self.location, "ullage-backup")
    }

    pub fn segments(&self) -> anyhow::Result<Vec<PathBuf>> {
        files(&format!("{}/ullage-log", self.location), "ullage-log")
    }
}

/// Returns the files with an extension, oldest first.
fn files(directory: &str, extension: &str) -> anyhow::Result<Vec<PathBuf>> {
    let paths = fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
    let mut paths = paths.collect::<anyhow::Result<Vec<_>>>()?;
    paths.retain(|path| path.extension().is_some_and(|it| it == extension));
    paths.sort();
    Ok(paths)
}

/// Waits until the lag metric claims that the backup has every write so far.
pub async fn wait_until_backed_up(page: impl AsyncFn() -> anyhow::Result<String>) -> anyhow::Result<()> {
    let started = Instant::now();
    settle::until(TIMEOUT, async || {
        let waited = started.elapsed().as_secs_f64();
        let lag = metrics::sum(&page().await?, LAG, "").context("no lag is reported")?;
        // The metric is rounded down.
        ensure!(lag + 1.0 < waited, "the backup is {lag} s behind");
        Ok(())
    })
    .await
}

pub async fn wait_for_log(follower: &Daemon, text: &str) -> anyhow::Result<()> {
    settle::until(TIMEOUT, async || {
        ensure!(
            follower.log()?.contains(text),
            "no {text:?} in {}",
            follower.log_tail()
        );
        Ok(())
    })
    .await
}

pub fn now() -> anyhow::Result<UnixMs> {
    Ok(UnixMs(SystemTime::UNIX_EPOCH.elapsed()?.as_millis().try_into()?))
}
