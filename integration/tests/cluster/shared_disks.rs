//! Devices on file systems that their owners also use. A vendor's free space tracks the file system's, and
//! the owner's data has priority.

use std::fs::File;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use rustix::fs::{FallocateFlags, fallocate};
use serde_json::Value;
use ullage_integration::admin_json::Admin;
use ullage_integration::clients::skip;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::faults::{FileSystem, LoopFileSystem};
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::Request;
use ullage_integration::{seed, settle};

const MIB: u64 = 1 << 20;
const BUCKET: &str = "shared";
/// Shorter than the TTL of an idle gateway's lease, which offloading must not wait for.
const TIMEOUT: Duration = Duration::from_secs(100);
const KEEP_FREE: u64 = 128 * MIB;
const BELOW_KEEP_FREE: &str = "device_below_keep_free";

/// A file system that also holds a file of its owner.
struct SharedDisk {
    owners_file: File,
    owners_bytes: u64,
    file_system: LoopFileSystem,
    _image: tempfile::TempDir,
}

impl SharedDisk {
    fn create(test: &str, bytes: u64) -> anyhow::Result<Option<Self>> {
        Self::format(FileSystem::Ext4, test, bytes)
    }

    fn format(kind: FileSystem, test: &str, bytes: u64) -> anyhow::Result<Option<Self>> {
        if let Some(reason) = LoopFileSystem::unavailable(kind) {
            skip(test, &reason);
            return Ok(None);
        }
        let image = tempfile::tempdir()?;
        let file_system = LoopFileSystem::create(kind, image.path(), bytes)?;
        Ok(Some(Self {
            owners_file: File::create(file_system.path().join("owners-file"))?,
            owners_bytes: 0,
            file_system,
            _image: image,
        }))
    }

    /// Returns the flags for a vendor with these devices on this file system, without a `capacity`.
    fn devices(&self, names: &[&str]) -> Vec<String> {
        let paths = names.iter().map(|name| self.file_system.path().join(name));
        let flag = |path: PathBuf| format!("--device={},keep_free={KEEP_FREE}", path.display());
        paths.map(flag).collect()
    }

    fn free(&self) -> anyhow::Result<u64> {
        self.file_system.free_bytes()
    }

    fn owner_appends(&mut self, bytes: u64) -> anyhow::Result<()> {
        fallocate(
            &self.owners_file,
            FallocateFlags::empty(),
            self.owners_bytes,
            bytes,
        )
        .with_context(|| format!("the owner cannot write after {} MiB", self.owners_bytes / MIB))?;
        self.owners_bytes += bytes;
        Ok(())
    }

    fn owner_deletes_all(&mut self) -> anyhow::Result<()> {
        self.owners_bytes = 0;
        Ok(self.owners_file.set_len(0)?)
    }
}

fn plan(metads: usize) -> Plan {
    // Only `keep_free` may start the offloading.
    let agent = AgentPlan {
        devices: 1,
        settings: "high_water_percent = 0".to_owned(),
        ..AgentPlan::default()
    };
    Plan {
        metads,
        gateways: 1,
        agents: vec![agent; 2],
        ..Plan::default()
    }
}

fn json(admin: &Admin, arguments: &[&str]) -> anyhow::Result<Value> {
    Ok(serde_json::from_str(
        &admin.run(&[&["--json"], arguments].concat())?,
    )?)
}

#[tokio::test(flavor = "multi_thread")]
async fn owner_can_fill_disk_while_copies_are_offloaded() -> anyhow::Result<()> {
    const TEST: &str = "owner_can_fill_disk_while_copies_are_offloaded";
    const OBJECTS: u64 = 24;
    const OBJECT_BYTES: u64 = 4 * MIB;
    const STEP: u64 = 4 * MIB;
    // The unused part of the segment that is being written stays allocated, and the owner leaves a few steps free.
    const UNAVAILABLE: u64 = 64 * MIB + 5 * STEP;
    let seed = seed::announce(TEST);
    let Some(mut disk) = SharedDisk::create(TEST, 512 * MIB)? else {
        return Ok(());
    };
    let empty = disk.free()?;
    let mut cluster = Cluster::prepare(plan(1))?;
    cluster.agents[0].arguments = disk.devices(&["device"]);
    cluster.start_all().await?;
    let (s3, admin) = (cluster.s3(0), cluster.admin(0));
    settle::until(TIMEOUT, async || admin.run(&["rebalance", "pause"])).await?;
    s3.create_bucket(BUCKET).await?;
    let content = |number: u64| Content::new(seed, &number.to_string(), OBJECT_BYTES);
    for number in 0..OBJECTS {
        let key = number.to_string();
        s3.put(BUCKET, &key, Body::Content(content(number))).await?;
    }
    admin.wait_until_replicated(TIMEOUT).await?;

    // Both vendors have a copy of everything, so nothing can move yet and the finding persists.
    disk.owner_appends(disk.free()? - KEEP_FREE + STEP)?;
    settle::during(Fault::FullDisk, TIMEOUT, async || {
        let status = admin.status()?;
        let finding = status.finding(BELOW_KEEP_FREE).context("no finding")?;
        ensure!(finding.subject.name == cluster.agents[0].name, "{finding:?}");
        // The gateway may still hold a lease there, and the segment that is being written has space.
        let request = Request::object("PUT", BUCKET, "rejected");
        s3.send(&request, Body::Content(content(0))).await?.expect(507)
    })
    .await?;
    ensure!(
        !s3.list_keys(BUCKET, "").await?.contains(&"rejected".to_owned()),
        "a write was accepted below keep_free"
    );

    // Offloading frees space as soon as the spare vendor runs, so this is checked before it starts.
    let goal = empty - UNAVAILABLE;
    ensure!(
        goal > disk.owners_bytes + disk.free()?,
        "the owner's data would fit without offloading"
    );
    let spare = cluster.add_agent(&AgentPlan::default())?;
    cluster.agents[spare].restart().await?;
    let (mut read, mut progress) = (0, Instant::now());
    while disk.owners_bytes + STEP <= goal {
        // The owner slows down on a loaded machine instead of racing the vendor.
        let free = disk.free()?;
        if free >= 4 * STEP {
            disk.owner_appends(STEP)?;
            progress = Instant::now();
        }
        ensure!(
            progress.elapsed() < TIMEOUT,
            "the vendor leaves only {free} bytes free"
        );
        let number = read % OBJECTS;
        s3.check(BUCKET, &number.to_string(), content(number)).await?;
        read += 1;
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    settle::until(TIMEOUT, async || {
        let vendors = admin.vendors()?;
        let space = &vendors
            .iter()
            .find(|it| it.name == cluster.agents[0].name)
            .context("no such vendor")?
            .room;
        ensure!(space.used + space.erasing + space.free == 0, "{space:?}");
        Ok(())
    })
    .await?;
    admin.wait_until_replicated(TIMEOUT).await?;

    // The first two vendors held the only copies, so this reads what was offloaded.
    cluster.agents[1].kill()?;
    for number in 0..OBJECTS {
        let key = number.to_string();
        settle::during(Fault::Kill, TIMEOUT, async || {
            s3.check(BUCKET, &key, content(number)).await
        })
        .await?;
    }
    disk.owner_deletes_all()?;
    settle::during(Fault::FullDisk, TIMEOUT, async || {
        let status = admin.status()?;
        ensure!(status.finding(BELOW_KEEP_FREE).is_none(), "{status:?}");
        s3.put(BUCKET, "accepted", Body::Content(content(0))).await
    })
    .await?;
    Ok(())
}

/// Waits until `status`, the vendors' devices and every metadata node's metrics report the free space of
/// `disk`, counted only once.
async fn expect_free_space_of(disk: &SharedDisk, cluster: &Cluster) -> anyhow::Result<u64> {
    let admin = cluster.admin(0);
    settle::until(TIMEOUT, async || {
        // Each device keeps two segments for compaction.
        let max_free = disk.free()? - KEEP_FREE;
        let expected = max_free - 320 * MIB..=max_free;
        let status = admin.get::<Value>("/v1/status")?;
        let free = status["room"]["free"]
            .as_u64()
            .context("status does not report free space")?;
        ensure!(expected.contains(&free), "expected {expected:?}: {status}");
        ensure!(status["room"]["capacity"].as_u64() <= Some(max_free), "{status}");
        let vendors = admin.get::<Value>("/v1/vendors")?;
        let devices = vendors
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|it| it["devices"].as_array())
            .flatten();
        let device_total: u64 = devices.filter_map(|it| it["free"].as_u64()).sum();
        ensure!(
            expected.contains(&device_total),
            "expected {expected:?}: {vendors}"
        );
        for node in &cluster.metads {
            let page = node.daemon.metrics().await?;
            let lines = page
                .lines()
                .filter(|it| it.starts_with("ullage_metad_room_bytes{") && it.contains("state=\"free\""));
            let metric_total: u64 = lines
                .filter_map(|it| it.rsplit(' ').next()?.parse::<u64>().ok())
                .sum();
            ensure!(
                expected.contains(&metric_total),
                "expected {expected:?}, {} exports {metric_total}",
                node.name
            );
        }
        Ok(free)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn btrfs_subvolumes_share_their_free_space() -> anyhow::Result<()> {
    let Some(disk) = SharedDisk::format(FileSystem::Btrfs, "Btrfs subvolumes", 3072 * MIB)? else {
        return Ok(());
    };
    for name in ["a", "b", "c"] {
        let path = disk.file_system.path().join(name);
        let output = Command::new("btrfs")
            .args(["subvolume", "create"])
            .arg(path)
            .output()?;
        ensure!(output.status.success(), "{output:?}");
    }
    let mut cluster = Cluster::prepare(plan(1))?;
    cluster.agents[0].arguments = disk.devices(&["a", "b"]);
    cluster.agents[1].arguments = disk.devices(&["c"]);
    cluster.start_all().await?;
    expect_free_space_of(&disk, &cluster).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn free_space_follows_the_file_system_and_counts_once() -> anyhow::Result<()> {
    let Some(mut disk) =
        SharedDisk::create("free_space_follows_the_file_system_and_counts_once", 3072 * MIB)?
    else {
        return Ok(());
    };
    let mut cluster = Cluster::prepare(Plan {
        metad_settings: "vendors.dead_ms = 8000".to_owned(),
        ..plan(3)
    })?;
    cluster.agents[0].arguments = disk.devices(&["a", "b"]);
    cluster.agents[1].arguments = disk.devices(&["c", "d"]);
    cluster.start_all().await?;
    let admin = cluster.admin(0);
    expect_free_space_of(&disk, &cluster).await?;

    disk.owner_appends(1024 * MIB)?;
    let free = expect_free_space_of(&disk, &cluster).await?;
    // Either vendor alone has space for this much, but not both.
    let too_much = (free / 4 * 3).to_string();
    settle::until(TIMEOUT, async || {
        let fitting = json(&admin, &["fat", "what-if", "--bytes", &(free / 4).to_string()])?;
        ensure!(fitting["short_bytes"] == 0, "{fitting}");
        let short = json(&admin, &["fat", "what-if", "--bytes", &too_much])?;
        ensure!(short["short_bytes"].as_u64() > Some(0), "{short}");
        let reserved = admin.output(&["reserve", "create", "--size", &too_much, "--for", "1h"])?;
        let error = String::from_utf8_lossy(&reserved.stderr);
        ensure!(error.contains("reserve less"), "{reserved:?}");
        Ok(())
    })
    .await?;

    // A dead vendor has no free space, and the other one may use the whole file system.
    disk.owner_deletes_all()?;
    cluster.agents[1].kill()?;
    settle::until(TIMEOUT, async || {
        let vendors = admin.vendors()?;
        let dead = vendors
            .iter()
            .find(|it| it.name == cluster.agents[1].name)
            .context("no such vendor")?;
        ensure!(dead.state == "dead" && dead.room.free == 0, "{dead:?}");
        Ok(())
    })
    .await?;
    expect_free_space_of(&disk, &cluster).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn keep_free_reclaims_deleted_data_from_that_vendor_only() -> anyhow::Result<()> {
    const TEST: &str = "keep_free_reclaims_deleted_data_from_that_vendor_only";
    // More than the 128 MiB that a device needs for writing and compaction, or erasing it would leave no capacity.
    const DELETED: u64 = 208 * MIB;
    let seed = seed::announce(TEST);
    let Some(mut disk) = SharedDisk::create(TEST, 768 * MIB)? else {
        return Ok(());
    };
    let mut cluster = Cluster::prepare(plan(1))?;
    cluster.agents[0].arguments = disk.devices(&["device"]);
    cluster.start_all().await?;
    let (s3, admin) = (cluster.s3(0), cluster.admin(0));
    s3.create_bucket(BUCKET).await?;
    s3.put(BUCKET, "key", Body::Content(Content::new(seed, "key", DELETED)))
        .await?;
    s3.delete(BUCKET, "key").await?;
    let show = || admin.get::<Value>("/v1/deletion-delay");
    settle::until(TIMEOUT, async || {
        ensure!(show()?["retained_bytes"].as_u64() >= Some(2 * DELETED));
        Ok(())
    })
    .await?;

    // No copy can be offloaded, because the other vendor has them all.
    disk.owner_appends(disk.free()? - KEEP_FREE + 16 * MIB)?;
    settle::until(TIMEOUT, async || {
        let delay = show()?;
        ensure!(admin.status()?.finding(BELOW_KEEP_FREE).is_none());
        ensure!(
            disk.free()? >= KEEP_FREE + KEEP_FREE / 4 && delay["retained_bytes"].as_u64() < Some(2 * DELETED),
            "{delay}"
        );
        Ok(())
    })
    .await?;
    // A lease from before the disk shrank may still cause a 503.
    settle::during(Fault::FullDisk, TIMEOUT, async || {
        let request = Request::object("PUT", BUCKET, "key");
        let response = s3
            .send(&request, Body::Content(Content::new(seed, "new", MIB)))
            .await?;
        assert_ne!(response.status(), 507, "{}", response.text());
        response.expect(200)
    })
    .await?;
    let delay = json(&admin, &["deletion-delay", "show"])?;
    ensure!(delay["complete_since_ms"] == 0, "{delay}");
    Ok(())
}
