//! A MinIO server on loopback.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::ensure;
use tempfile::TempDir;
use ullage_integration::credentials::Credentials;
use ullage_integration::daemon::{Daemon, isolated_command, ready_deadline};
use ullage_integration::http1::{Body, http_status};
use ullage_integration::s3::{Request, S3};
use ullage_integration::standalone::free_addresses;
use ullage_integration::{clients, settle};

pub const ACCESS_KEY: &str = "minio-root";
pub const SECRET_KEY: &str = "minio-root-secret";
/// A bucket with versioning and Object Lock, but no default retention.
pub const BUCKET: &str = "versioned";
/// The name and value of the only key for SSE-S3 and SSE-KMS.
const KMS_KEY: &str = "minio-key:MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";

pub struct Minio {
    pub address: SocketAddr,
    pub s3: S3,
    program: PathBuf,
    // Dropped in this order: the process ends before its directory is removed.
    daemon: Daemon,
    directory: TempDir,
}

impl Minio {
    /// Returns `None`, and reports `test` as skipped, if MinIO is not installed.
    pub async fn start(test: &str) -> anyhow::Result<Option<Self>> {
        let Some(minio) = Self::start_empty(test).await? else {
            return Ok(None);
        };
        let create =
            Request::object("PUT", BUCKET, "").headers(&[("x-amz-bucket-object-lock-enabled", "true")]);
        minio.s3.send(&create, Body::Empty).await?.expect(200)?;
        Ok(Some(minio))
    }

    /// As [`Minio::start`], but without [`BUCKET`].
    pub async fn start_empty(test: &str) -> anyhow::Result<Option<Self>> {
        let Some(program) = clients::find("minio") else {
            clients::skip(test, "minio is not installed");
            return Ok(None);
        };
        let directory = tempfile::tempdir()?;
        let (address, _) = free_addresses()?;
        let credentials = Credentials {
            access_key: ACCESS_KEY.to_owned(),
            secret_key: SECRET_KEY.to_owned(),
        };
        let mut minio = Self {
            address,
            s3: S3::new(address, credentials),
            program,
            daemon: Daemon::new("minio".to_owned(), directory.path().join("log"), address),
            directory,
        };
        minio.restart().await?;
        Ok(Some(minio))
    }

    /// Sends SIGKILL.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        self.daemon.kill()
    }

    /// Starts the process with the same address and data, and waits until it is ready.
    pub async fn restart(&mut self) -> anyhow::Result<()> {
        let mut command = isolated_command(&[], &self.program);
        command.args(["server", "--quiet", "--address", &self.address.to_string()]);
        command
            .arg(self.directory.path().join("data"))
            .env("HOME", self.directory.path());
        command.envs([
            ("MINIO_ROOT_USER", ACCESS_KEY),
            ("MINIO_ROOT_PASSWORD", SECRET_KEY),
            ("MINIO_KMS_SECRET_KEY", KMS_KEY),
            ("MINIO_UPDATE", "off"),
            ("MINIO_BROWSER", "off"),
        ]);
        self.daemon.spawn(command)?;
        settle::until(ready_deadline(), async || {
            let status = http_status(self.address, "/minio/health/cluster").await?;
            ensure!(status == 200, "MinIO is not ready: {}", self.daemon.log_tail());
            Ok(())
        })
        .await
    }
}
