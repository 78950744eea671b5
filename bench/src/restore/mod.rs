//! Measures `--restore-from vendors` on real processes. docs/reference/benchmarks.md describes the method and its limits.

mod synthetic;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use clap::{Args, value_parser};
use serde::Deserialize;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::Request;
use ullage_integration::settle;
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_metad::leader::vendor_backup::chain_entries_max;

use crate::commits::metad::Metad;
use crate::objects::peak_memory_mib;
use crate::objects::writer::{self, Writer};

const BUCKET: &str = "restored";
/// The one object whose chunk is really stored. It is too large to be inlined.
const REAL_KEY: &str = "real";
const REAL_BODY: [u8; 8192] = [7; 8192];
const TIMEOUT: Duration = Duration::from_secs(1800);
/// The size of a log entry is estimated from this many.
const SAMPLE_OBJECTS: u64 = 2000;

#[derive(Args, Debug)]
pub struct Options {
    /// Data directory for the cluster. Allow 3 GB per million objects.
    #[arg(long)]
    directory: PathBuf,
    /// Number of objects in the full backup.
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u64).range(1..=1_000_000_000))]
    objects: u64,
    /// Length of the log after the full backup. At 100, a large store would start its next full backup.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u64).range(0..100))]
    log_percent: u64,
    /// A line for the metadata node's settings file, such as 'metadata_memory = "2GiB"'. May be repeated.
    #[arg(long)]
    setting: Vec<String>,
}

#[derive(Deserialize)]
struct BackupSize {
    bytes: u64,
    full_backups: u64,
}

pub async fn run(options: &Options) -> anyhow::Result<()> {
    let started = Instant::now();
    let announce = |step: &str| eprintln!("{:.0?}: {step} …", started.elapsed());
    let mut cluster = start(options).await?;
    announce("generating the metadata");
    let scratch = tempfile::tempdir()?;
    let file = generate(&cluster, options.objects, scratch.path()).await?;
    announce("loading it");
    cluster.kill_all()?;
    wipe_metadata(&mut cluster, &file.display().to_string())?;
    start_and_read(&mut cluster, None).await?;
    accept_and_read(&cluster).await?;
    drop(scratch);

    announce("backing up to the vendors");
    let full = backup_size(&cluster).await?;
    announce("writing the log");
    let metad = Metad::connect(cluster, 0).await?;
    let logged = write_log(&metad, full.bytes, options.log_percent).await?;
    let mut cluster = metad.into_cluster();
    let chain = backup_size(&cluster).await?;
    ensure!(
        chain.full_backups == 1,
        "the store took another full backup; lower --log-percent"
    );

    announce("restoring");
    cluster.kill_all()?;
    wipe_metadata(&mut cluster, "vendors")?;
    let restoring = Instant::now();
    start_and_read(&mut cluster, Some(0)).await?;
    let previewed = restoring.elapsed();
    accept_and_read(&cluster).await?;
    let elapsed = restoring.elapsed();
    let acceptance = elapsed.saturating_sub(previewed);
    check_samples(&cluster, options.objects, logged).await?;
    println!(
        "| objects in the full backup | in the log | full backup | log | preview after | acceptance | serving after | peak memory |\n|---|---|---|---|---|---|---|---|\n\
         | {} | {logged} | {} MB | {} MB | {previewed:.1?} | {acceptance:.1?} | {elapsed:.1?} | {} MiB |",
        options.objects,
        full.bytes / 1_000_000,
        (chain.bytes - full.bytes) / 1_000_000,
        peak_memory_mib(&cluster.metads[0])?,
    );
    Ok(())
}

async fn start(options: &Options) -> anyhow::Result<Cluster> {
    crate::peers::use_directory(&options.directory)?;
    let vendor = AgentPlan {
        devices: 1,
        device_capacity: (32 << 30) + options.objects * 4000,
        ..AgentPlan::default()
    };
    Cluster::start(Plan {
        metads: 1,
        agents: vec![vendor; 3],
        gateways: 1,
        copies: 3,
        // The chunks of the log's objects are never sent, so audits would fail.
        metad_settings: format!("vendors.audits_per_day = 0\n{}", options.setting.join("\n")),
        ..Plan::default()
    })
    .await
}

/// Returns the path of a full backup of `cluster` with `objects` more objects.
async fn generate(cluster: &Cluster, objects: u64, directory: &Path) -> anyhow::Result<PathBuf> {
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    s3.put(BUCKET, REAL_KEY, Body::Bytes(&REAL_BODY)).await?;
    let admin = cluster.admin(0);
    admin.wait_until_replicated(TIMEOUT).await?;
    let file = directory.join("synthetic.ullage-backup");
    synthetic::write(&admin.plain_backup()?, objects, &file)?;
    Ok(file)
}

fn wipe_metadata(cluster: &mut Cluster, restore_from: &str) -> anyhow::Result<()> {
    let node = &mut cluster.metads[0];
    node.arguments = vec![format!("--restore-from={restore_from}")];
    Ok(std::fs::remove_dir_all(node.data())?)
}

/// Starts all services except `lost_vendor`, and waits until the preview serves the real object.
async fn start_and_read(cluster: &mut Cluster, lost_vendor: Option<usize>) -> anyhow::Result<()> {
    cluster.metads[0].spawn()?;
    for (number, vendor) in cluster.agents.iter_mut().enumerate() {
        if Some(number) != lost_vendor {
            vendor.spawn()?;
        }
    }
    cluster.gateways[0].spawn()?;
    cluster.metads[0].wait_ready(TIMEOUT).await?;
    cluster.gateways[0].wait_ready(TIMEOUT).await?;
    read_real_object(cluster).await
}

/// Includes the wait until the preview has counted its objects.
/// Uses the command, because the tests' helper allows less time than a large store needs.
async fn accept_and_read(cluster: &Cluster) -> anyhow::Result<()> {
    let accept = [
        "restore",
        "accept",
        "--yes",
        "--discard-later",
        "--without-absent",
        "--widen-access",
    ];
    cluster.admin(0).run(&accept)?;
    read_real_object(cluster).await
}

async fn read_real_object(cluster: &Cluster) -> anyhow::Result<()> {
    let s3 = cluster.s3(0);
    let get = async || s3.get(BUCKET, REAL_KEY).await?.expect(200);
    let response = settle::during(Fault::Restore, TIMEOUT, get).await?;
    ensure!(
        response.body == REAL_BODY,
        "the restored object has another content"
    );
    Ok(())
}

async fn backup_size(cluster: &Cluster) -> anyhow::Result<BackupSize> {
    let status = settle::until(TIMEOUT, async || wait_for_backup(&cluster.admin(0))).await?;
    Ok(serde_json::from_value(status)?)
}

/// Commits objects until the log has reached `percent` of its limit in bytes or in entries, and returns their number.
async fn write_log(metad: &Metad, full_bytes: u64, percent: u64) -> anyhow::Result<u64> {
    let writer = Writer::new(metad, 100).await?;
    writer.write(0..SAMPLE_OBJECTS, None).await?;
    let sample_bytes = backup_size(metad.cluster())
        .await?
        .bytes
        .saturating_sub(full_bytes);
    let objects_max = (full_bytes * SAMPLE_OBJECTS / sample_bytes.max(1)).min(chain_entries_max(full_bytes));
    let objects = SAMPLE_OBJECTS.max(objects_max * percent / 100);
    writer.write(SAMPLE_OBJECTS..objects, None).await?;
    Ok(objects)
}

/// Checks that objects from all parts of the full backup and of the log exist, including the last ones.
async fn check_samples(cluster: &Cluster, objects: u64, logged: u64) -> anyhow::Result<()> {
    let s3 = cluster.s3(0);
    for percent in 0..=100 {
        let in_full = synthetic::key((objects - 1) * percent / 100, objects);
        let in_log = writer::key((logged - 1) * percent / 100);
        for (bucket, key) in [(BUCKET, in_full), ("bench", in_log)] {
            let response = s3
                .send(&Request::object("HEAD", bucket, &key), Body::Empty)
                .await?;
            response
                .expect(200)
                .with_context(|| format!("{bucket}/{key} is not restored"))?;
        }
    }
    Ok(())
}
