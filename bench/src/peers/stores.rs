//! Starts the stores of a setup. The other stores keep their defaults, except that they listen only on loopback and neither check
//! for updates nor send telemetry.

use super::rows::Setup;
use crate::garage::{Garage, Layout};
use crate::target::Target;
use anyhow::{Context as _, ensure};
use std::any::Any;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;
use ullage_integration::credentials::Credentials;
use ullage_integration::daemon::{Daemon, ready_deadline};
use ullage_integration::disks::{DiskStore, Medium};
use ullage_integration::http1::Body;
use ullage_integration::nodes::Nodes;
use ullage_integration::process::visit_files;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, S3};
use ullage_integration::settle;
use ullage_integration::standalone::{Options, Standalone};

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Product {
    Ullage,
    Minio,
    Seaweedfs,
    Garage,
}

/// A running store. Dropping it kills the processes and deletes their files.
pub struct Store {
    pub target: Target,
    _processes: Box<dyn Any>,
}

impl Store {
    /// Fails if a process has exited, because a cluster would then continue with less work.
    pub fn check_running(&self) -> anyhow::Result<()> {
        for pid in &self.target.pids {
            let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
            ensure!(
                !status.contains("State:\tZ"),
                "a process of {} has exited",
                self.target.label
            );
        }
        Ok(())
    }
}

impl Product {
    pub fn name(self) -> &'static str {
        match self {
            Self::Ullage => "Ullage",
            Self::Minio => "MinIO",
            Self::Seaweedfs => "SeaweedFS",
            Self::Garage => "Garage",
        }
    }

    /// A MinIO cluster has no replication. Garage has no erasure coding, and SeaweedFS encodes only volumes that are no longer written.
    pub fn supports(self, setup: Setup) -> bool {
        !matches!(
            (self, setup),
            (Self::Minio, Setup::Replicated | Setup::Remote)
                | (Self::Seaweedfs | Self::Garage, Setup::SixDisks | Setup::Erasure)
        )
    }

    /// Starts the store, and waits until it has accepted an object.
    pub async fn start(self, setup: Setup, programs: &Path) -> anyhow::Result<Store> {
        let nodes = match setup {
            Setup::Single | Setup::OneClient | Setup::SixDisks => 1,
            Setup::Replicated | Setup::Remote => 3,
            Setup::Erasure => 6,
        };
        let disks = if setup == Setup::SixDisks { 6 } else { nodes };
        let program = |name: &str| {
            let path = std::path::absolute(programs.join(name))?;
            ensure!(
                path.is_file(),
                "{} does not exist; `make bench-peers` installs it",
                path.display()
            );
            Ok(path)
        };
        let mut store = match self {
            Self::Ullage if setup == Setup::SixDisks => six_disks(Mirror::On).await?,
            Self::Ullage if nodes == 1 => standalone().await?,
            Self::Ullage => cluster(setup, nodes.into()).await?,
            Self::Minio => minio(&program("minio")?, nodes, disks)?,
            Self::Seaweedfs => seaweedfs(&program("weed")?, nodes, setup == Setup::Remote)?,
            Self::Garage => {
                let layout = Layout {
                    copies: nodes.into(),
                    has_gateway: setup == Setup::Remote,
                    fsync: false,
                };
                let garage = Garage::start(&program("garage")?, &tempfile::env::temp_dir(), layout)?;
                Store {
                    target: garage.target(),
                    _processes: Box::new(garage),
                }
            }
        };
        self.name().clone_into(&mut store.target.label);
        let Target {
            address,
            credentials,
            bucket,
            ..
        } = &store.target;
        let s3 = S3::new(*address, credentials.clone());
        let accepted = settle::during(Fault::Restart, ready_deadline(), async || {
            // The bucket may exist already, so only the object's status counts.
            s3.send(&Request::object("PUT", bucket, ""), Body::Empty).await?;
            s3.put(bucket, "first", Body::Bytes(&vec![1; 1 << 20])).await?;
            // SeaweedFS fails concurrent PUTs until it has created its first set of volumes.
            let (mut volumes, mut drives) = (0, 0);
            if let Some(data) = &store.target.data {
                visit_files(data, &mut |path| {
                    volumes += u32::from(path.extension() == Some("dat".as_ref()));
                    drives += u8::from(path.ends_with("first/xl.meta"));
                });
            }
            ensure!(
                self != Self::Seaweedfs || volumes >= 7,
                "only {volumes} volumes exist"
            );
            ensure!(
                self != Self::Minio || drives == disks,
                "only {drives} drives are online"
            );
            Ok(())
        });
        accepted
            .await
            .with_context(|| format!("{} did not start", self.name()))?;
        Ok(store)
    }
}

pub(super) fn target(s3: &S3, pids: Vec<u32>, data: &Path) -> Target {
    Target {
        label: String::new(),
        address: s3.address(),
        host: s3.address().to_string(),
        credentials: s3.credentials().clone(),
        region: "us-east-1".to_owned(),
        bucket: "bench".to_owned(),
        pids,
        data: Some(data.to_owned()),
    }
}

async fn standalone() -> anyhow::Result<Store> {
    let store = Standalone::start(Options::single()).await?;
    Ok(Store {
        target: target(&store.s3()?, vec![store.pid()?], store.data()),
        _processes: Box::new(store),
    })
}

/// Whether the metadata is mirrored to the disks, as it is by default.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mirror {
    On,
    Off,
}

/// The disks are directories on one file system, like MinIO's drives.
pub(super) async fn six_disks(mirror: Mirror) -> anyhow::Result<Store> {
    let mut store = DiskStore::plan(1, &[Medium::Directory; 6])?.context("cannot create the disks")?;
    store.set_flag(0, "--metadata-mirror", mirror == Mirror::On);
    store.start().await?;
    settle::until(ready_deadline(), async || {
        let protection = &store.admin(0).health()?["protection"];
        ensure!(protection["written_as"] == "4+2 shards", "{protection}");
        let disks: Vec<serde_json::Value> = store.admin(0).get("/v1/disks")?;
        let mirrors = disks.iter().filter(|it| it["metadata_mirror"] == true).count();
        let expected = if mirror == Mirror::On { 2 } else { 0 };
        ensure!(mirrors == expected, "the metadata has {mirrors} mirrors");
        Ok(())
    })
    .await?;
    let pid = store.machine(0).daemon.pid()?;
    Ok(Store {
        target: target(&store.s3(0), vec![pid], store.nodes.directory()),
        _processes: Box::new(store),
    })
}

async fn cluster(setup: Setup, count: usize) -> anyhow::Result<Store> {
    let mut nodes = Nodes::plan(count, None)?;
    if setup == Setup::Remote {
        nodes.add_gateway()?;
    }
    nodes.start(count).await?;
    let class: &[&str] = match setup {
        Setup::Erasure => &["--data-shards=4", "--parity-shards=2"],
        _ => &["--copies=3"],
    };
    nodes
        .admin(0)
        .run(&[&["class", "set", "STANDARD"], class].concat())?;
    let pids: anyhow::Result<Vec<u32>> = nodes.machines.iter().map(|it| it.daemon.pid()).collect();
    let s3 = nodes.s3(nodes.machines.len() - 1);
    Ok(Store {
        target: target(&s3, pids?, nodes.directory()),
        _processes: Box::new(nodes),
    })
}

/// The processes of another store, which run in its directory.
struct Processes {
    daemons: Vec<Daemon>,
    directory: TempDir,
    s3: S3,
}

impl Processes {
    fn new(address: SocketAddr) -> anyhow::Result<Self> {
        let credentials = Credentials {
            access_key: "benchmark".to_owned(),
            secret_key: hex::encode(rand::random::<[u8; 16]>()),
        };
        Ok(Self {
            daemons: Vec::new(),
            directory: tempfile::tempdir()?,
            s3: S3::new(address, credentials),
        })
    }

    fn spawn(&mut self, program: &Path, arguments: &str, variables: &[(&str, &str)]) -> anyhow::Result<()> {
        let directory = self.directory.path();
        let mut command = Command::new(program);
        command.args(arguments.split(' ')).current_dir(directory);
        command
            .env_clear()
            .env("HOME", directory)
            .envs(variables.iter().copied());
        let log = directory.join(format!("{}.log", self.daemons.len()));
        let daemon = Daemon::new(program.display().to_string(), log, self.s3.address());
        self.daemons.push_mut(daemon).spawn(command)
    }

    fn into_store(self) -> anyhow::Result<Store> {
        let pids: anyhow::Result<Vec<u32>> = self.daemons.iter().map(Daemon::pid).collect();
        Ok(Store {
            target: target(&self.s3, pids?, self.directory.path()),
            _processes: Box::new(self),
        })
    }
}

/// The `disks` either all belong to one node, or each to its own.
fn minio(program: &Path, nodes: u8, disks: u8) -> anyhow::Result<Store> {
    let ports = crate::commits::etcd::free_ports(nodes.into())?;
    let mut processes = Processes::new((Ipv4Addr::LOCALHOST, ports[0]).into())?;
    let directory = processes.directory.path().display().to_string();
    ensure!(
        nodes == 1 || !directory.contains(' '),
        "a MinIO cluster needs a --directory without spaces"
    );
    // In a container, MinIO rejects drives at 127.0.0.1. Linux connects 0.0.0.0 to the same address.
    let drives: Vec<String> = ports
        .iter()
        .map(|port| format!("http://0.0.0.0:{port}{directory}/{port}"))
        .collect();
    let drives = match (nodes, disks) {
        (1, 1) => "drive".to_owned(),
        (1, _) => format!("drive{{1...{disks}}}"),
        _ => drives.join(" "),
    };
    let Credentials {
        access_key,
        secret_key,
    } = processes.s3.credentials().clone();
    let mut variables = vec![
        ("MINIO_ROOT_USER", access_key.as_str()),
        ("MINIO_ROOT_PASSWORD", &secret_key),
        ("MINIO_UPDATE", "off"),
        ("MINIO_BROWSER", "off"),
    ];
    if disks > 1 {
        // Without the second variable, erasure coding rejects drives on the root file system.
        variables.extend([("MINIO_STORAGE_CLASS_STANDARD", "EC:2"), ("MINIO_CI_CD", "on")]);
    }
    for port in ports {
        let own = format!("0.0.0.0:{port}");
        let variables = [&variables[..], &[("_MINIO_SERVER_LOCAL", own.as_str())]].concat();
        processes.spawn(
            program,
            &format!("server --quiet --address 127.0.0.1:{port} {drives}"),
            &variables,
        )?;
    }
    processes.into_store()
}

/// One process has the master, the filer, the S3 gateway and, unless it `stores_nothing`, a volume server. The
/// others are volume servers.
fn seaweedfs(program: &Path, nodes: u8, stores_nothing: bool) -> anyhow::Result<Store> {
    // SeaweedFS needs many ports, so it gets its own address.
    let ip = Ipv4Addr::new(127, 251, rand::random(), 1);
    let mut processes = Processes::new((ip, 8333).into())?;
    let Credentials {
        access_key,
        secret_key,
    } = processes.s3.credentials().clone();
    let variables = [
        ("AWS_ACCESS_KEY_ID", access_key.as_str()),
        ("AWS_SECRET_ACCESS_KEY", &secret_key),
    ];
    for node in 0..nodes + u8::from(stores_nothing) {
        std::fs::create_dir(processes.directory.path().join(node.to_string()))?;
        let arguments = match node {
            0 => format!(
                "server -s3 -volume={} -volume.max=100 -master.telemetry=false -master.defaultReplication=00{} \
                 -filer.localSocket=filer.sock -s3.localSocket=s3.sock",
                !stores_nothing,
                nodes - 1
            ),
            _ => format!("volume -max=100 -master={ip}:9333 -port=808{node}"),
        };
        processes.spawn(
            program,
            &format!("{arguments} -dir={node} -ip={ip} -ip.bind={ip}"),
            &variables,
        )?;
    }
    processes.into_store()
}
