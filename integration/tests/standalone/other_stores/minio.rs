//! A MinIO server on loopback.

use std::net::SocketAddr;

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

pub struct Minio {
    pub address: SocketAddr,
    pub s3: S3,
    // Dropped in this order: the process ends before its directory is removed.
    _daemon: Daemon,
    _directory: TempDir,
}

impl Minio {
    /// Returns `None`, and reports `test` as skipped, if MinIO is not installed.
    pub async fn start(test: &str) -> anyhow::Result<Option<Self>> {
        let Some(program) = clients::find("minio") else {
            clients::skip(test, "minio is not installed");
            return Ok(None);
        };
        let directory = tempfile::tempdir()?;
        let (address, _) = free_addresses()?;
        let mut command = isolated_command(&[], &program);
        command.args(["server", "--quiet", "--address", &address.to_string()]);
        command
            .arg(directory.path().join("data"))
            .env("HOME", directory.path());
        command.envs([
            ("MINIO_ROOT_USER", ACCESS_KEY),
            ("MINIO_ROOT_PASSWORD", SECRET_KEY),
            ("MINIO_UPDATE", "off"),
            ("MINIO_BROWSER", "off"),
        ]);
        let mut daemon = Daemon::new("minio".to_owned(), directory.path().join("log"), address);
        daemon.spawn(command)?;
        settle::until(ready_deadline(), async || {
            let status = http_status(address, "/minio/health/cluster").await?;
            ensure!(status == 200, "MinIO is not ready: {}", daemon.log_tail());
            Ok(())
        })
        .await?;
        let credentials = Credentials {
            access_key: ACCESS_KEY.to_owned(),
            secret_key: SECRET_KEY.to_owned(),
        };
        let s3 = S3::new(address, credentials);
        let create =
            Request::object("PUT", BUCKET, "").headers(&[("x-amz-bucket-object-lock-enabled", "true")]);
        s3.send(&create, Body::Empty).await?.expect(200)?;
        Ok(Some(Self {
            address,
            s3,
            _daemon: daemon,
            _directory: directory,
        }))
    }
}
