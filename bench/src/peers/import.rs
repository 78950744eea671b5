//! `bench import`: compares an import from MinIO with `rclone sync`, and measures the memory of a large import.
//!
//! Every turn copies the same bucket into a new standalone store, and is timed from the start of the command to its end.

use super::rows::Setup;
use super::stores::{Product, Store};
use crate::stats::median;
use crate::target::Target;
use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use ullage_integration::admin_json::Admin;
use ullage_integration::content::Content;
use ullage_integration::daemon::isolated_command;
use ullage_integration::http1::Body;
use ullage_integration::process::anonymous_bytes;
use ullage_integration::s3::{Request, S3};
use ullage_integration::standalone::{self, Standalone};
use ullage_model::units::format_bytes;

/// The number and size of the objects, and the transfers that an import runs at once for that size.
const WORKLOADS: [(u64, u64, u32); 2] = [(10_000, 4 << 10, 32), (64, 16 << 20, 8)];
const VERSIONS_PER_KEY: u64 = 10;

#[derive(clap::Args)]
pub struct Options {
    /// Directory for the stores' data. It needs 5 GiB of free space.
    #[arg(long)]
    directory: PathBuf,
    /// Directory with the program minio.
    #[arg(long, default_value = "target/peers/bin")]
    programs: PathBuf,
    /// Path of rclone.
    #[arg(long, default_value = "rclone")]
    rclone: PathBuf,
    /// Number of rounds.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
    /// Instead, import this many empty versions from another Ullage, and print the importing store's memory [default: none].
    #[arg(long)]
    versions: Option<u64>,
}

pub async fn run(options: &Options) -> anyhow::Result<()> {
    std::fs::create_dir_all(&options.directory).context("cannot create the data directory")?;
    // An error only means that the directory was already set.
    let _ = tempfile::env::override_temp_dir(&options.directory.canonicalize()?);
    match options.versions {
        Some(versions) => {
            memory(
                &Product::Ullage.start(Setup::Single, &options.programs).await?,
                versions,
            )
            .await
        }
        None => {
            speed(
                &Product::Minio.start(Setup::Single, &options.programs).await?,
                options,
            )
            .await
        }
    }
}

async fn speed(Store { target: source, .. }: &Store, options: &Options) -> anyhow::Result<()> {
    let s3 = S3::new(source.address, source.credentials.clone());
    println!(
        "| objects | `import start --wait` | of which the final pass | `rclone sync` | ratio | range |\n|---|---|---|---|---|---|"
    );
    for (count, bytes, transfers) in WORKLOADS {
        let bucket = format!("size-{bytes}");
        s3.create_bucket(&bucket).await?;
        fill(&s3, &bucket, count, count, bytes).await?;
        let (mut seconds, mut final_pass) = ([Vec::new(), Vec::new()], Vec::new());
        for round in 0..usize::from(options.rounds) {
            for tool in [round % 2, 1 - round % 2] {
                let store = Standalone::start(standalone::Options::single()).await?;
                rustix::fs::sync();
                let started = Instant::now();
                if tool == 0 {
                    let import = start_import(source, &store, &bucket, &["--wait"])?;
                    final_pass.push(
                        import["last_check"]["elapsed_ms"]
                            .as_f64()
                            .context("no final pass")?
                            / 1000.0,
                    );
                } else {
                    rclone_sync(&options.rclone, [&s3, &store.s3()?], &bucket, transfers)?;
                }
                seconds[tool].push(started.elapsed().as_secs_f64());
                let (copy, last) = (store.s3()?, key(count - 1));
                ensure!(
                    copy.list_keys(&bucket, "").await?.len() as u64 == count,
                    "objects are missing"
                );
                copy.check(&bucket, &last, Content::new(1, &last, bytes)).await?;
            }
        }
        let mut ratios: Vec<f64> = seconds[0]
            .iter()
            .zip(&seconds[1])
            .map(|(ours, theirs)| theirs / ours)
            .collect();
        ratios.sort_by(f64::total_cmp);
        let [ours, last, theirs, ratio] =
            [&seconds[0], &final_pass, &seconds[1], &ratios].map(|it| median(it));
        let (size, lowest, highest) = (format_bytes(bytes), ratios[0], ratios[ratios.len() - 1]);
        println!(
            "| {count} of {size} | {ours:.1} s | {last:.1} s | {theirs:.1} s | {ratio:.2} × | {lowest:.2}–{highest:.2} |"
        );
    }
    Ok(())
}

async fn memory(Store { target: source, .. }: &Store, versions: u64) -> anyhow::Result<()> {
    let (s3, bucket) = (S3::new(source.address, source.credentials.clone()), "versions");
    // Like MinIO's buckets, this one has no ACLs.
    let create = Request::object("PUT", bucket, "").headers(&[
        ("x-amz-bucket-object-lock-enabled", "true"),
        ("x-amz-object-ownership", "BucketOwnerEnforced"),
    ]);
    s3.send(&create, Body::Empty).await?.expect(200)?;
    fill(&s3, bucket, versions, versions.div_ceil(VERSIONS_PER_KEY), 0).await?;
    println!(
        "The source holds {} after storing them.",
        format_bytes(anonymous_bytes(source.pids[0])?)
    );
    let store = Standalone::start(standalone::Options::single()).await?;
    let (admin, started) = (Admin::for_standalone(&store)?, Instant::now());
    start_import(source, &store, bucket, &[])?;
    println!("| versions | time | peak memory |\n|---|---|---|");
    let (mut peak, mut next) = (0, versions / 10);
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        peak = anonymous_bytes(store.pid()?)?.max(peak);
        let import: Value = serde_json::from_str(&admin.run(&["--json", "import", "status", "bench"])?)?;
        let is_done = !import["last_copy"].is_null();
        let pass = &import[if is_done { "last_copy" } else { "pass" }];
        let copied = pass["copied_versions"].as_u64().context("no progress")?;
        if copied >= next || is_done {
            println!(
                "| {copied} | {} s | {} |",
                started.elapsed().as_secs(),
                format_bytes(peak)
            );
            next += versions / 10;
        }
        ensure!(
            import["error"].is_null() && (!is_done || copied == versions),
            "the import failed: {import}"
        );
        if is_done {
            return Ok(());
        }
    }
}

fn key(number: u64) -> String {
    format!("{:04}/{number:09}", number / 1000)
}

async fn fill(s3: &S3, bucket: &str, versions: u64, keys: u64, bytes: u64) -> anyhow::Result<()> {
    eprintln!(
        "Storing {versions} versions of {} at the source",
        format_bytes(bytes)
    );
    let put = |number: u64| async move {
        let key = key(number % keys);
        s3.put(bucket, &key, Body::Content(Content::new(1, &key, bytes)))
            .await
            .map(drop)
    };
    stream::iter(0..versions)
        .map(put)
        .buffer_unordered(64)
        .try_collect()
        .await
}

fn start_import(source: &Target, store: &Standalone, bucket: &str, flags: &[&str]) -> anyhow::Result<Value> {
    let secret = tempfile::NamedTempFile::new()?;
    std::fs::write(&secret, &source.credentials.secret_key)?;
    let start = [
        "--json",
        "import",
        "start",
        "bench",
        &format!("--from=http://{}", source.address),
        &format!("--source-access-key={}", source.credentials.access_key),
        &format!("--source-secret-file={}", secret.path().display()),
        &format!("--bucket={bucket}"),
    ];
    Ok(serde_json::from_str(
        &Admin::for_standalone(store)?.run(&[&start, flags].concat())?,
    )?)
}

/// The flags spare rclone its HEAD requests, and give it as many transfers as the import has.
fn rclone_sync(rclone: &Path, stores: [&S3; 2], bucket: &str, transfers: u32) -> anyhow::Result<()> {
    let remote = |s3: &S3| {
        let (address, keys) = (s3.address(), s3.credentials());
        format!(
            ":s3,provider=Minio,endpoint='http://{address}',access_key_id='{}',secret_access_key='{}':{bucket}",
            keys.access_key, keys.secret_key
        )
    };
    let mut command = isolated_command(&[], rclone);
    command.args([
        "sync",
        "--config=",
        "--checksum",
        "--fast-list",
        "--use-server-modtime",
        "--s3-no-head",
    ]);
    command
        .arg(format!("--transfers={transfers}"))
        .args(stores.map(remote))
        .env_remove("AWS_CA_BUNDLE");
    let output = command.output().context("cannot run rclone")?;
    ensure!(
        output.status.success(),
        "rclone failed: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}
