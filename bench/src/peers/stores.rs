//! Starts the stores of a setup. The other stores keep their defaults, except that they listen only on loopback and neither check
//! for updates nor send telemetry. On the recommended layouts, Ullage keeps its defaults too. Elsewhere it has no deletion delay.

use super::encryption::{Certificate, check_minio_files};
use super::rows::Setup;
use crate::client::{BenchClient, Context, retry_while_throttled};
use crate::garage::{Garage, Layout};
use crate::target::Target;
use crate::workload::{Spec, Workload};
use anyhow::{Context as _, ensure};
use std::any::Any;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;
use ullage_integration::admin_json::Admin;
use ullage_integration::credentials::Credentials;
use ullage_integration::daemon::{Daemon, NO_DELETION_DELAY, binary, ready_deadline};
use ullage_integration::disks::{DiskStore, Medium};
use ullage_integration::http1::Body;
use ullage_integration::nodes::Nodes;
use ullage_integration::process::{processor_times, visit_files};
use ullage_integration::retry::Fault;
use ullage_integration::s3::S3;
use ullage_integration::settle;
use ullage_integration::standalone::{Options, Standalone};

/// A name and 32 bytes in Base64. The key protects only generated data.
const MINIO_KMS_KEY: &str = "bench:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=";
/// Ullage scrubs its metadata ten seconds after it has started.
const STARTUP_CHECKS_END: Duration = Duration::from_secs(12);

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
    processes: Box<dyn Any>,
}

impl Store {
    /// Restarts the store if it is Ullage, and returns whether it is.
    pub async fn restart(&mut self) -> anyhow::Result<bool> {
        if let Some((store, _)) = self.processes.downcast_mut::<(Standalone, TempDir)>() {
            store.stop().await?;
            store.restart().await?;
            self.target.pids = vec![store.pid()?];
        } else if let Some(store) = self.processes.downcast_mut::<DiskStore>() {
            self.target.pids = restart(&mut store.nodes).await?;
        } else if let Some(nodes) = self.processes.downcast_mut::<Nodes>() {
            self.target.pids = restart(nodes).await?;
        } else {
            return Ok(false);
        }
        tokio::time::sleep(STARTUP_CHECKS_END).await;
        Ok(true)
    }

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

    /// Waits until the store uses less than half a core. After a race at startup, SeaweedFS 4.18 can spin indefinitely in its
    /// master's `KeepConnected` stream, which distorts the rates of all stores.
    pub async fn wait_until_idle(&self) -> anyhow::Result<()> {
        let Target { pids, label, .. } = &self.target;
        settle::until(ready_deadline(), async || {
            let before = processor_times(pids)?;
            tokio::time::sleep(Duration::from_secs(1)).await;
            let cores = processor_times(pids)?.saturating_sub(before).as_secs_f64();
            ensure!(
                cores < 0.5,
                "{label} uses {cores:.1} cores without any requests; repeat this setup with --setups"
            );
            Ok(())
        })
        .await
    }
}

/// Returns the new process IDs.
async fn restart(nodes: &mut Nodes) -> anyhow::Result<Vec<u32>> {
    let vendors = nodes.admin(0).vendors()?.len();
    for index in (0..nodes.machines.len()).rev() {
        nodes.machines[index].daemon.stop().await?;
        nodes.start_until_joined(vendors).await?;
        nodes.admin(0).wait_until_healthy(settle::deadline()).await?;
    }
    pids(nodes)
}

fn pids(nodes: &Nodes) -> anyhow::Result<Vec<u32>> {
    nodes.machines.iter().map(|it| it.daemon.pid()).collect()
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
                | (
                    Self::Seaweedfs | Self::Garage,
                    Setup::SixDisks
                        | Setup::ThreeNodes
                        | Setup::Erasure
                        | Setup::SingleEncrypted
                        | Setup::ErasureEncrypted
                )
        )
    }

    /// Starts the store, and waits until it has accepted an object.
    pub async fn start(self, setup: Setup, programs: &Path) -> anyhow::Result<Store> {
        self.start_in(&tempfile::env::temp_dir(), setup, programs).await
    }

    /// Starts a single node with its files under `parent`.
    pub async fn start_single_in(self, parent: &Path, programs: &Path) -> anyhow::Result<Store> {
        self.start_in(parent, Setup::Single, programs).await
    }

    async fn start_in(self, parent: &Path, setup: Setup, programs: &Path) -> anyhow::Result<Store> {
        let nodes = setup.nodes();
        let program = |name: &str| program(programs, name);
        let mut store = match self {
            Self::Ullage => Box::pin(ullage(&binary()?, parent, setup)).await?,
            Self::Minio => minio(&program("minio")?, parent, setup, &[]).await?,
            Self::Seaweedfs => seaweedfs(&program("weed")?, parent, nodes, setup == Setup::Remote)?,
            Self::Garage => {
                let layout = Layout {
                    copies: nodes.into(),
                    has_gateway: setup == Setup::Remote,
                    fsync: false,
                };
                let garage = Garage::start(&program("garage")?, parent, layout)?;
                Store {
                    target: garage.target(),
                    processes: Box::new(garage),
                }
            }
        };
        self.name().clone_into(&mut store.target.label);
        Box::pin(self.wait_for_first_object(store, setup)).await
    }

    async fn wait_for_first_object(self, store: Store, setup: Setup) -> anyhow::Result<Store> {
        let context = Context::new(&store.target, &Spec::new(Workload::Put, 1 << 20, 1), "");
        let accepted = settle::during(Fault::Restart, ready_deadline(), async || {
            let mut client = BenchClient::new(&context);
            client.ensure_bucket().await?;
            if self == Self::Minio && setup.encrypts_peer() {
                retry_while_throttled(async || client.enable_sse_s3().await).await?;
            }
            retry_while_throttled(async || client.put("first").await).await?;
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
                self != Self::Minio || store.target.data.is_none() || drives == setup.disks(),
                "only {drives} drives are online"
            );
            Ok(())
        });
        accepted
            .await
            .with_context(|| format!("{} did not start", self.name()))?;
        if let (Self::Minio, Some(data)) = (self, &store.target.data) {
            check_minio_files(data, context.content("first"), setup.encrypts_peer())?;
        }
        Ok(store)
    }
}

fn program(programs: &Path, name: &str) -> anyhow::Result<PathBuf> {
    let path = std::path::absolute(programs.join(name))?;
    ensure!(
        path.is_file(),
        "{} does not exist; `make bench-peers` installs it",
        path.display()
    );
    Ok(path)
}

/// Starts MinIO with its drives in `disks`.
pub async fn minio_on(programs: &Path, setup: Setup, disks: &[PathBuf]) -> anyhow::Result<Store> {
    let mut store = minio(
        &program(programs, "minio")?,
        &tempfile::env::temp_dir(),
        setup,
        disks,
    )
    .await?;
    store.target.data = None;
    let store = Box::pin(Product::Minio.wait_for_first_object(store, setup)).await?;
    // A node stores objects before all drives of the others are online.
    let s3 = store.target.s3();
    settle::during(Fault::Restart, ready_deadline(), async || {
        s3.put(&store.target.bucket, "probe", Body::Bytes(b"probe"))
            .await?;
        let mut drives = 0;
        for disk in disks {
            visit_files(disk, &mut |path| {
                drives += usize::from(path.ends_with("probe/xl.meta"))
            });
        }
        ensure!(drives == disks.len(), "only {drives} drives are online");
        Ok(())
    })
    .await?;
    Ok(store)
}

pub fn target(s3: &S3, pids: Vec<u32>, data: &Path) -> Target {
    Target {
        label: String::new(),
        address: s3.address(),
        host: s3.address().to_string(),
        credentials: s3.credentials().clone(),
        region: "us-east-1".to_owned(),
        bucket: "bench".to_owned(),
        pids,
        data: Some(data.to_owned()),
        tls: None,
    }
}

/// Starts Ullage from another binary than the one under test.
pub(super) async fn baseline(setup: Setup, binary: &Path) -> anyhow::Result<Store> {
    let mut store = Box::pin(ullage(binary, &tempfile::env::temp_dir(), setup)).await?;
    super::results::BASELINE.clone_into(&mut store.target.label);
    Box::pin(Product::Ullage.wait_for_first_object(store, setup)).await
}

async fn ullage(binary: &Path, parent: &Path, setup: Setup) -> anyhow::Result<Store> {
    match setup {
        _ if setup.is_recommended() => recommended(setup, Mirror::On, binary).await,
        _ if setup.nodes() == 1 => standalone(binary, parent).await,
        _ => cluster(binary, setup).await,
    }
}

async fn standalone(binary: &Path, parent: &Path) -> anyhow::Result<Store> {
    let directory = tempfile::tempdir_in(parent)?;
    let options = Options {
        binary: Some(binary.to_owned()),
        ..Options::single()
            .without_deletion_delay()
            .at(&directory.path().join("data"))
    };
    let store = Standalone::start(options).await?;
    Ok(Store {
        target: target(&store.s3()?, vec![store.pid()?], store.data()),
        processes: Box::new((store, directory)),
    })
}

/// Starts a standalone store that keeps only its device under `parent`.
pub async fn standalone_with_device_in(parent: &Path) -> anyhow::Result<Store> {
    let mut store = Standalone::start(Options::single().without_deletion_delay()).await?;
    store.stop().await?;
    let device = store.data().join("vendors/v1/d1");
    ullage_integration::faults::run(Command::new("mv").arg(&device).arg(parent))?;
    std::os::unix::fs::symlink(parent.join("d1"), device)?;
    store.restart().await?;
    let store = Store {
        target: target(&store.s3()?, vec![store.pid()?], store.data()),
        processes: Box::new(store),
    };
    Box::pin(Product::Ullage.wait_for_first_object(store, Setup::Single)).await
}

/// Whether the metadata is mirrored to the disks, as it is by default.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mirror {
    On,
    Off,
}

pub(super) async fn recommended(setup: Setup, mirror: Mirror, binary: &Path) -> anyhow::Result<Store> {
    let store = start_recommended(setup, mirror, binary).await?;
    Ok(Store {
        target: target(&store.s3(0), pids(&store.nodes)?, store.nodes.directory()),
        processes: Box::new(store),
    })
}

/// The disks are directories on one file system, like MinIO's drives.
pub async fn start_recommended(setup: Setup, mirror: Mirror, binary: &Path) -> anyhow::Result<DiskStore> {
    let media = vec![Medium::Directory; (setup.disks() / setup.nodes()).into()];
    let mut store = DiskStore::plan(setup.nodes().into(), &media)?.context("cannot create the disks")?;
    if mirror == Mirror::Off {
        store.set_flag_on_all("--metadata-mirror", false);
    }
    for machine in &mut store.nodes.machines {
        binary.clone_into(&mut machine.binary);
    }
    store.start().await?;
    wait_for_layout(&store.admin(0), setup, mirror).await?;
    Ok(store)
}

/// Waits until the nodes have chosen the layout of `setup`, and a single one has its metadata mirrors.
pub async fn wait_for_layout(admin: &Admin, setup: Setup, mirror: Mirror) -> anyhow::Result<()> {
    let layout = format!("{}+{} shards", setup.disks() - setup.parity(), setup.parity());
    let expected = if mirror == Mirror::On && setup.nodes() == 1 {
        2
    } else {
        0
    };
    settle::until(ready_deadline(), async || {
        let protection = &admin.health()?["protection"];
        ensure!(protection["written_as"] == layout, "{protection}");
        let disks: Vec<serde_json::Value> = admin.get("/v1/disks")?;
        let mirrors = disks.iter().filter(|it| it["metadata_mirror"] == true).count();
        ensure!(mirrors == expected, "the metadata has {mirrors} mirrors");
        Ok(())
    })
    .await
}

async fn cluster(binary: &Path, setup: Setup) -> anyhow::Result<Store> {
    let count = setup.nodes().into();
    let mut nodes = Nodes::plan(count, None)?;
    for node in &mut nodes.machines {
        node.arguments.push(NO_DELETION_DELAY.to_owned());
    }
    if setup == Setup::Remote {
        nodes.add_gateway()?;
    }
    let certificate = certificate(setup, nodes.directory())?;
    for machine in &mut nodes.machines {
        binary.clone_into(&mut machine.binary);
        if let Some(Certificate { file, key_file, .. }) = &certificate {
            machine.arguments.extend([
                format!("--tls-cert-file={}", file.display()),
                format!("--tls-key-file={}", key_file.display()),
            ]);
        }
    }
    nodes.start(count).await?;
    let class: &[&str] = match setup {
        Setup::Erasure | Setup::ErasureEncrypted => &["--data-shards=4", "--parity-shards=2"],
        _ => &["--copies=3"],
    };
    nodes
        .admin(0)
        .run(&[&["class", "set", "STANDARD"], class].concat())?;
    let s3 = nodes.s3(nodes.machines.len() - 1);
    Ok(Store {
        target: Target {
            tls: certificate.map(|it| it.trusted),
            ..target(&s3, pids(&nodes)?, nodes.directory())
        },
        processes: Box::new(nodes),
    })
}

fn certificate(setup: Setup, directory: &Path) -> anyhow::Result<Option<Certificate>> {
    (setup == Setup::ErasureEncrypted)
        .then(|| Certificate::create(directory))
        .transpose()
}

/// The processes of another store, which run in its directory.
struct Processes {
    daemons: Vec<Daemon>,
    directory: TempDir,
    s3: S3,
}

impl Processes {
    fn new(parent: &Path, address: SocketAddr) -> anyhow::Result<Self> {
        let credentials = Credentials {
            access_key: "benchmark".to_owned(),
            secret_key: hex::encode(rand::random::<[u8; 16]>()),
        };
        Ok(Self {
            daemons: Vec::new(),
            directory: tempfile::tempdir_in(parent)?,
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
            processes: Box::new(self),
        })
    }
}

/// Without `paths`, the drives are in MinIO's own directory.
async fn minio(program: &Path, parent: &Path, setup: Setup, paths: &[PathBuf]) -> anyhow::Result<Store> {
    let nodes = setup.nodes();
    let disks = setup.disks();
    let ports = crate::commits::etcd::free_ports(nodes.into())?;
    let mut processes = Processes::new(parent, (Ipv4Addr::LOCALHOST, ports[0]).into())?;
    let directory = processes.directory.path().to_owned();
    ensure!(
        !directory.to_string_lossy().contains(' '),
        "MinIO needs a --directory without spaces"
    );
    let certificate = certificate(setup, &processes.directory.path().join(".minio/certs"))?;
    let scheme = if certificate.is_some() { "https" } else { "http" };
    // In a container, MinIO rejects drives at 127.0.0.1. Linux connects 0.0.0.0 to the same address.
    let drive = |index: usize| {
        let parent = paths.get(index).unwrap_or(&directory);
        let (path, port) = (parent.join(format!("drive{index}")), ports[index % ports.len()]);
        match nodes {
            1 => path.display().to_string(),
            _ => format!("{scheme}://0.0.0.0:{port}{}", path.display()),
        }
    };
    let drives = Vec::from_iter((0..disks.into()).map(drive)).join(" ");
    let parity = format!("EC:{}", setup.parity());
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
        variables.extend([
            ("MINIO_STORAGE_CLASS_STANDARD", parity.as_str()),
            ("MINIO_CI_CD", "on"),
        ]);
    }
    if setup.encrypts_peer() {
        variables.push(("MINIO_KMS_SECRET_KEY", MINIO_KMS_KEY));
    }
    for port in &ports {
        let own = format!("0.0.0.0:{port}");
        let variables = [&variables[..], &[("_MINIO_SERVER_LOCAL", own.as_str())]].concat();
        processes.spawn(
            program,
            &format!("server --quiet --address 127.0.0.1:{port} {drives}"),
            &variables,
        )?;
    }
    let mut store = processes.into_store()?;
    store.target.tls = certificate.map(|it| it.trusted);
    // A node has only this port, so a handshake shows that the other nodes must use TLS too.
    for port in ports {
        let mut node = store.target.clone();
        node.address.set_port(port);
        settle::until(ready_deadline(), async || node.connect().await).await?;
    }
    Ok(store)
}

/// One process has the master, the filer, the S3 gateway and, unless it `stores_nothing`, a volume server. The
/// others are volume servers.
fn seaweedfs(program: &Path, parent: &Path, nodes: u8, stores_nothing: bool) -> anyhow::Result<Store> {
    // SeaweedFS needs many ports, so it gets its own address.
    let ip = Ipv4Addr::new(127, 251, rand::random(), 1);
    let mut processes = Processes::new(parent, (ip, 8333).into())?;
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
