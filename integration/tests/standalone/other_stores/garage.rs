//! A single Garage node on loopback, with no buckets.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use ullage_integration::credentials::Credentials;
use ullage_integration::daemon::{Daemon, isolated_command, output_within, ready_deadline};
use ullage_integration::http1::http_status;
use ullage_integration::s3::S3;
use ullage_integration::standalone::free_addresses;
use ullage_integration::{clients, settle};

/// A key that may create buckets. Garage accepts only keys of this shape.
pub const ACCESS_KEY: &str = "GK0123456789abcdef01234567";
pub const SECRET_KEY: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";
pub const ADMIN_TOKEN: &str = "garage-admin-token";

pub struct Garage {
    pub address: SocketAddr,
    pub admin_address: SocketAddr,
    pub s3: S3,
    program: PathBuf,
    // Dropped in this order: the process ends before its directory is removed.
    daemon: Daemon,
    directory: TempDir,
}

impl Garage {
    /// Returns `None`, and reports `test` as skipped, if Garage is not installed.
    pub async fn start(test: &str) -> anyhow::Result<Option<Self>> {
        Self::start_in_region(test, "us-east-1").await
    }

    pub async fn start_in_region(test: &str, region: &str) -> anyhow::Result<Option<Self>> {
        let Some(program) = clients::find("garage") else {
            clients::skip(test, "garage is not installed");
            return Ok(None);
        };
        let directory = tempfile::tempdir()?;
        let ((address, admin_address), (rpc, _)) = (free_addresses()?, free_addresses()?);
        let (metadata, data) = (directory.path().join("meta"), directory.path().join("data"));
        let settings = format!(
            "metadata_dir = {metadata:?}\ndata_dir = {data:?}\ndb_engine = \"lmdb\"\nreplication_factor = 1\n\
             rpc_bind_addr = \"{rpc}\"\nrpc_public_addr = \"{rpc}\"\nrpc_secret = \"{SECRET_KEY}\"\n\
             [s3_api]\ns3_region = \"{region}\"\napi_bind_addr = \"{address}\"\n\
             [admin]\napi_bind_addr = \"{admin_address}\"\nadmin_token = \"{ADMIN_TOKEN}\"\n"
        );
        std::fs::write(directory.path().join("garage.toml"), settings)?;
        let credentials = Credentials {
            access_key: ACCESS_KEY.to_owned(),
            secret_key: SECRET_KEY.to_owned(),
        };
        let mut garage = Self {
            address,
            admin_address,
            s3: S3::in_region(address, credentials, region),
            program,
            daemon: Daemon::new("garage".to_owned(), directory.path().join("log"), admin_address),
            directory,
        };
        let server = garage.command(&["server"]);
        garage.daemon.spawn(server)?;
        garage.set_up().await?;
        Ok(Some(garage))
    }

    /// Runs the `garage` command against this node, and returns its standard output.
    pub fn run(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let output = output_within(&mut self.command(arguments), ready_deadline())?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "garage {arguments:?}: {stderr}");
        Ok(String::from_utf8(output.stdout)?)
    }

    async fn set_up(&self) -> anyhow::Result<()> {
        settle::until(ready_deadline(), async || self.run(&["status"]).map(drop)).await?;
        let node = self.run(&["node", "id", "-q"])?;
        let node = node.get(..16).context("Garage printed no node ID")?;
        self.run(&["layout", "assign", "-z", "zone", "--capacity=10G", node])?;
        self.run(&["layout", "apply", "--version", "1"])?;
        settle::until(ready_deadline(), async || {
            let status = http_status(self.admin_address, "/health").await?;
            ensure!(status == 200, "Garage is not ready: {}", self.daemon.log_tail());
            http_status(self.address, "/").await.map(drop)
        })
        .await?;
        self.run(&["key", "import", "--yes", "-n", "creator", ACCESS_KEY, SECRET_KEY])?;
        self.run(&["key", "allow", "--create-bucket", ACCESS_KEY])?;
        Ok(())
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = isolated_command(&[], &self.program);
        command.arg("-c").arg(self.directory.path().join("garage.toml"));
        command.args(arguments).env("RUST_LOG", "warn");
        command
    }
}
