//! Stores on modelled disks. Each struct declares its processes first, so that they are killed before the disks are unmounted.

use super::objects::BUCKET;
use super::{GIB, Options};
use crate::modelled_disk::{Counts, ModelledDisk};
use crate::peers::rows::Setup;
use crate::peers::stores::{Mirror, Product, Store, minio_on, standalone_with_device_in, wait_for_layout};
use anyhow::ensure;
use std::any::Any;
use std::path::{Path, PathBuf};
use std::time::Duration;
use ullage_integration::admin_json::Admin;
use ullage_integration::cluster::{AgentPlan, Cluster, Node, Plan};
use ullage_integration::nodes::Nodes;
use ullage_integration::s3::S3;
use ullage_integration::settle;
use ullage_integration::vendor_backup::wait_for_backup;

/// Ullage's disks record the last position of the metadata and its backup within this time after a write.
const LAST_STAMPS_AFTER: Duration = Duration::from_secs(12);

/// Where Ullage keeps its metadata and its vendor's index. The other stores always keep everything on the modelled disk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Metadata {
    OnDisk,
    Elsewhere,
}

pub struct SingleNode {
    pub store: Store,
    pub disk: ModelledDisk,
}

impl SingleNode {
    pub async fn start(options: &Options, product: Product, metadata: Metadata) -> anyhow::Result<Self> {
        let disk = spacious_disk(options)?;
        let store = match (product, metadata) {
            (Product::Ullage, Metadata::Elsewhere) => {
                Box::pin(standalone_with_device_in(&disk.path())).await?
            }
            _ => Box::pin(product.start_single_in(&disk.path(), &options.programs)).await?,
        };
        Ok(Self { store, disk })
    }
}

/// One of the recommended layouts, with default settings. Ullage's `--data` is not on the disks.
pub struct Machines {
    pub s3: S3,
    /// `None` for MinIO.
    pub admin: Option<Admin>,
    _processes: Box<dyn Any>,
    pub disks: Vec<ModelledDisk>,
}

impl Machines {
    pub async fn start(options: &Options, product: Product, setup: Setup) -> anyhow::Result<Self> {
        let disks = spacious_disks(options, setup.disks().into())?;
        if product == Product::Minio {
            let paths = Vec::from_iter(disks.iter().map(ModelledDisk::path));
            let store = minio_on(&options.programs, setup, &paths).await?;
            return Ok(Self {
                s3: store.target.s3(),
                admin: None,
                _processes: Box::new(store),
                disks,
            });
        }
        ensure!(
            product == Product::Ullage,
            "{} cannot run these layouts",
            product.name()
        );
        let nodes = start_nodes(setup.nodes().into(), &disks).await?;
        let (s3, admin) = (nodes.s3(0), nodes.admin(0));
        wait_for_layout(&admin, setup, Mirror::On).await?;
        Ok(Self {
            s3,
            admin: Some(admin),
            _processes: Box::new(nodes),
            disks,
        })
    }

    /// Returns what the disks did during `work`, which begins with empty caches and no background work left.
    pub async fn count(&self, work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<Counts> {
        if let Some(admin) = &self.admin {
            admin.wait_until_replicated(settle::deadline()).await?;
            wait_for_backup(admin)?;
            tokio::time::sleep(LAST_STAMPS_AFTER).await;
        }
        self.disks.iter().try_for_each(ModelledDisk::evict)?;
        let before = total_counts(&self.disks)?;
        work.await?;
        Ok(total_counts(&self.disks)?.since(before))
    }
}

/// Starts nodes with default settings, which get equal parts of `disks`.
pub async fn start_nodes(machines: usize, disks: &[ModelledDisk]) -> anyhow::Result<Nodes> {
    let mut nodes = Nodes::plan(machines, None)?;
    for (machine, disks) in nodes
        .machines
        .iter_mut()
        .zip(disks.chunks(disks.len() / machines))
    {
        let arguments = &mut machine.arguments;
        arguments.retain(|it| machines > 1 || !it.starts_with("--peers="));
        arguments.extend(
            disks
                .iter()
                .map(|disk| format!("--disk={}", disk.path().display())),
        );
    }
    nodes.start_until_joined(disks.len()).await?;
    nodes.admin(0).wait_until_healthy(settle::deadline()).await?;
    nodes.s3(0).create_bucket(BUCKET).await?;
    Ok(nodes)
}

/// A cluster in which each vendor has one disk as its device. The metadata and the vendors' indexes are not on these disks.
pub struct Vendors {
    pub cluster: Cluster,
    pub disks: Vec<ModelledDisk>,
}

impl Vendors {
    /// The class has two copies if there are several disks.
    pub async fn start(disks: Vec<ModelledDisk>) -> anyhow::Result<Self> {
        let mut cluster = Cluster::prepare(plan(disks.len()))?;
        for (index, disk) in disks.iter().enumerate() {
            relocate(&cluster.agents[index], &cluster.devices(index)[0], disk)?;
        }
        Box::pin(cluster.start_all()).await?;
        cluster.s3(0).create_bucket(BUCKET).await?;
        Ok(Self { cluster, disks })
    }

    pub fn counts(&self) -> anyhow::Result<Counts> {
        total_counts(&self.disks)
    }

    pub fn evict(&self) -> anyhow::Result<()> {
        self.disks.iter().try_for_each(ModelledDisk::evict)
    }
}

/// There is no deletion delay, because the measurements include the disk's work of erasing and compacting.
pub fn plan(vendors: usize) -> Plan {
    let agent = AgentPlan {
        devices: 1,
        // The device uses its whole file system.
        device_capacity: 0,
        device_class: "hdd".to_owned(),
        ..AgentPlan::default()
    };
    Plan {
        metads: 1,
        gateways: 1,
        agents: vec![agent; vendors],
        copies: if vendors > 1 { 2 } else { 1 },
        ..Plan::default()
    }
    .without_deletion_delay()
}

/// Replaces `directory` in the node's settings with one on `disk`.
pub fn relocate(node: &Node, directory: &Path, disk: &ModelledDisk) -> anyhow::Result<()> {
    let relocated = disk.path().join("ullage");
    std::fs::create_dir(&relocated)?;
    node.edit_settings(&format!("{directory:?}"), &format!("{relocated:?}"))
}

pub fn spacious_disks(options: &Options, count: usize) -> anyhow::Result<Vec<ModelledDisk>> {
    (0..count).map(|_| spacious_disk(options)).collect()
}

fn spacious_disk(options: &Options) -> anyhow::Result<ModelledDisk> {
    ModelledDisk::mount((4 * options.size).max(32 * GIB), &options.disk)
}

pub fn total_counts(disks: &[ModelledDisk]) -> anyhow::Result<Counts> {
    disks
        .iter()
        .try_fold(Counts::default(), |total, disk| Ok(total.plus(disk.counts()?)))
}

/// Returns the segment files of the device under `directory`, oldest first.
pub fn segment_files(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    ullage_integration::process::visit_files(directory, &mut |path| {
        if path.extension() == Some("seg".as_ref()) {
            files.push(path.to_owned());
        }
    });
    files
}
