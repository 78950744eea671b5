//! Runs Garage on loopback, from a given binary. Every node with storage holds a copy of all data.

use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use tempfile::TempDir;
use ullage_integration::credentials::Credentials;

use crate::commits::etcd::free_ports;
use crate::target::Target;

/// How long to wait for a node to respond after it starts.
const START_TIMEOUT: Duration = Duration::from_secs(60);
const BUCKET: &str = "bench";

#[derive(Clone, Copy, Debug)]
pub struct Layout {
    /// The number of nodes with storage, which is also the replication factor.
    pub copies: usize,
    /// Whether requests go to an additional node that stores nothing.
    pub has_gateway: bool,
    /// Whether metadata and data are synced, as they always are in Ullage.
    pub fsync: bool,
}

/// A running cluster. Dropping it kills the processes and deletes their files.
pub struct Garage {
    program: PathBuf,
    nodes: Vec<Child>,
    address: SocketAddr,
    credentials: Credentials,
    directory: TempDir,
}

impl Garage {
    /// Starts the nodes with their data under `directory`. If a setup command fails, the error includes its output.
    pub fn start(program: &Path, directory: &Path, layout: Layout) -> anyhow::Result<Self> {
        let nodes = layout.copies + usize::from(layout.has_gateway);
        std::fs::create_dir_all(directory).context("cannot create the data directory")?;
        let directory = tempfile::Builder::new()
            .prefix("garage-")
            .tempdir_in(directory)
            .context("cannot create a temporary directory")?;
        let ports = free_ports(2 * nodes)?;
        let hexadecimal = |bytes: usize| hex::encode((0..bytes).map(|_| rand::random()).collect::<Vec<u8>>());
        let mut garage = Self {
            program: program.to_owned(),
            nodes: Vec::new(),
            address: SocketAddr::from(([127, 0, 0, 1], ports[nodes])),
            credentials: Credentials {
                access_key: format!("GK{}", hexadecimal(12)),
                secret_key: hexadecimal(32),
            },
            directory,
        };
        let secret = hexadecimal(32);
        for at in 0..nodes {
            let settings = settings(
                &garage.directory.path().join(format!("{at}")),
                (ports[at], ports[nodes + at]),
                &secret,
                layout,
            );
            std::fs::write(garage.settings(at), settings).context("cannot write Garage's configuration")?;
            let log = File::create(garage.directory.path().join(format!("{at}.log")))
                .context("cannot create Garage's log file")?;
            let node = garage
                .command(at)
                .arg("server")
                .stdin(Stdio::null())
                .stdout(log.try_clone().context("cannot duplicate the log file handle")?)
                .stderr(log)
                .spawn()
                .with_context(|| format!("cannot start {}", program.display()))?;
            garage.nodes.push(node);
        }
        garage.set_up(layout)?;
        Ok(garage)
    }

    /// Returns the endpoint to measure, which is the first node.
    #[must_use]
    pub fn target(&self) -> Target {
        Target {
            label: "garage".to_owned(),
            address: self.address,
            host: self.address.to_string(),
            credentials: self.credentials.clone(),
            region: "us-east-1".to_owned(),
            bucket: BUCKET.to_owned(),
            pids: self.nodes.iter().map(Child::id).collect(),
            data: Some(self.directory.path().to_owned()),
            tls: None,
        }
    }

    /// Connects the nodes, assigns each its own zone, and creates the access key and the bucket.
    fn set_up(&mut self, layout: Layout) -> anyhow::Result<()> {
        let mut names = Vec::new();
        for at in 0..self.nodes.len() {
            names.push(self.wait_for_node(at)?);
        }
        for name in &names[1..] {
            self.run(&["node", "connect", name])?;
        }
        for (at, name) in names.iter().enumerate() {
            let id = name
                .get(..16)
                .with_context(|| format!("invalid Garage node name {name:?}"))?;
            let role = if layout.has_gateway && at == 0 {
                "--gateway"
            } else {
                "--capacity=50G"
            };
            self.run(&["layout", "assign", "-z", &format!("zone-{at}"), role, id])?;
        }
        self.run(&["layout", "apply", "--version", "1"])?;
        let Credentials {
            access_key,
            secret_key,
        } = self.credentials.clone();
        self.run(&["key", "import", "--yes", "-n", "bench", &access_key, &secret_key])?;
        self.run(&["bucket", "create", BUCKET])?;
        let allow = [
            "bucket", "allow", "--read", "--write", "--owner", BUCKET, "--key", "bench",
        ];
        self.run(&allow)?;
        Ok(())
    }

    /// Waits until the node responds, and returns its name as `ID@ADDRESS`.
    fn wait_for_node(&mut self, at: usize) -> anyhow::Result<String> {
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            let result = self
                .run_at(at, &["status"])
                .and_then(|_| self.run_at(at, &["node", "id", "-q"]));
            match result {
                Ok(name) => return Ok(name.trim().to_owned()),
                Err(error) if Instant::now() >= deadline => return Err(error),
                Err(_) => {}
            }
            if let Some(status) = self.nodes[at]
                .try_wait()
                .context("cannot check whether garage is running")?
            {
                bail!("garage exited: {status}");
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    fn settings(&self, at: usize) -> PathBuf {
        self.directory.path().join(format!("{at}.toml"))
    }

    fn command(&self, at: usize) -> Command {
        let mut command = Command::new(&self.program);
        command.arg("-c").arg(self.settings(at)).env("RUST_LOG", "warn");
        command
    }

    fn run(&self, arguments: &[&str]) -> anyhow::Result<String> {
        self.run_at(0, arguments)
    }

    fn run_at(&self, at: usize, arguments: &[&str]) -> anyhow::Result<String> {
        let output = self
            .command(at)
            .args(arguments)
            .output()
            .context("cannot run garage")?;
        ensure!(
            output.status.success(),
            "garage {}: {}",
            arguments.join(" "),
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

impl Drop for Garage {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            // The process may have exited already. Either way, it is gone after the wait.
            let _ = node.kill();
            let _ = node.wait();
        }
    }
}

fn settings(
    directory: &Path,
    (rpc, s3): (u16, u16),
    secret: &str,
    Layout { copies, fsync, .. }: Layout,
) -> String {
    let (metadata, data) = (directory.join("meta"), directory.join("data"));
    format!(
        "metadata_dir = {metadata:?}\ndata_dir = {data:?}\ndb_engine = \"lmdb\"\nreplication_factor = {copies}\n\
         metadata_fsync = {fsync}\ndata_fsync = {fsync}\n\
         rpc_bind_addr = \"127.0.0.1:{rpc}\"\nrpc_public_addr = \"127.0.0.1:{rpc}\"\nrpc_secret = \"{secret}\"\n\
         [s3_api]\ns3_region = \"us-east-1\"\napi_bind_addr = \"127.0.0.1:{s3}\"\nroot_domain = \".s3.localhost\"\n"
    )
}
