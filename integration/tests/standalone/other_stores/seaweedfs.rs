//! All services of SeaweedFS in one process on loopback, with no buckets.

use std::net::TcpListener;

use tempfile::{TempDir, TempPath};
use ullage_integration::credentials::Credentials;
use ullage_integration::daemon::{Daemon, isolated_command, ready_deadline};
use ullage_integration::http1::http_status;
use ullage_integration::s3::S3;
use ullage_integration::standalone::free_addresses;
use ullage_integration::{clients, settle};

pub struct SeaweedFs {
    pub s3: S3,
    // Dropped in this order: the process ends before its files are removed.
    _daemon: Daemon,
    _directory: TempDir,
    /// SeaweedFS has no flag for the location of its gRPC sockets.
    _sockets: Vec<TempPath>,
}

impl SeaweedFs {
    /// Returns `None`, and reports `test` as skipped, if SeaweedFS is not installed.
    pub async fn start(test: &str) -> anyhow::Result<Option<Self>> {
        let Some(program) = clients::find("weed") else {
            clients::skip(test, "SeaweedFS is not installed");
            return Ok(None);
        };
        let directory = tempfile::tempdir()?;
        let credentials = Credentials {
            access_key: "seaweedfs".to_owned(),
            secret_key: "secret-of-seaweedfs".to_owned(),
        };
        let ip = free_addresses()?.0.ip();
        let mut command = isolated_command(&[], &program);
        command
            .current_dir(&directory)
            .env("AWS_ACCESS_KEY_ID", &credentials.access_key)
            .env("AWS_SECRET_ACCESS_KEY", &credentials.secret_key)
            .args(["-logtostderr", "server", "-dir=.", "-s3", "-s3.port.iceberg=0"])
            .args(["-master.peers=none", "-master.telemetry=false"])
            .args(["-volume.max=100", "-volume.minFreeSpace=0"])
            .args(["-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"])
            .args([format!("-ip={ip}"), format!("-ip.bind={ip}")]);
        let mut reserved = Vec::new();
        let mut sockets = Vec::new();
        for service in ["s3", "master", "volume", "filer"] {
            let http = TcpListener::bind((ip, 0))?;
            let grpc = TcpListener::bind((ip, 0))?;
            let grpc_port = grpc.local_addr()?.port();
            command.arg(format!("-{service}.port={}", http.local_addr()?.port()));
            command.arg(format!("-{service}.port.grpc={grpc_port}"));
            sockets.push(TempPath::try_from_path(format!(
                "/tmp/seaweedfs-{service}-grpc-{grpc_port}.sock"
            ))?);
            reserved.extend([http, grpc]);
        }
        let address = reserved[0].local_addr()?;
        let master = reserved[2].local_addr()?;
        drop(reserved);
        let mut daemon = Daemon::new("seaweedfs".to_owned(), directory.path().join("log"), address);
        daemon.spawn(command)?;
        settle::until(ready_deadline(), async || {
            http_status(address, "/status").await?;
            let status = http_status(master, "/dir/assign").await?;
            anyhow::ensure!(status == 200, "SeaweedFS has no volumes: {}", daemon.log_tail());
            Ok(())
        })
        .await?;
        Ok(Some(Self {
            s3: S3::new(address, credentials),
            _daemon: daemon,
            _directory: directory,
            _sockets: sockets,
        }))
    }
}
