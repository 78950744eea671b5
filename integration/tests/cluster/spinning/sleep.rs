//! The data disks of an idle node can sleep, and requests wait for them to spin up.

use anyhow::ensure;
use futures::future::join_all;
use rustix::fs::{Advice, fadvise, major, minor, syncfs};
use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_integration::content::Content;
use ullage_integration::disks::{BUCKET, Disk, DiskStore, Medium};
use ullage_integration::http1::Body;
use ullage_integration::{clients, layout, seed, settle};

const DISKS: usize = 3;
const SPIN_UP: Duration = Duration::from_secs(20);
/// The longest spin-up that the manual allows.
const SPIN_UP_MAX: Duration = Duration::from_secs(30);

/// Returns the fields of the disk's I/O statistics in sysfs.
fn statistics(mount: &File) -> anyhow::Result<Vec<u64>> {
    let device = mount.metadata()?.dev();
    let stat = std::fs::read_to_string(format!("/sys/dev/block/{}:{}/stat", major(device), minor(device)))?;
    stat.split_whitespace().map(|field| Ok(field.parse()?)).collect()
}

/// Returns the sectors that were read from and written to each disk, after writing back all dirty pages.
fn sectors(store: &DiskStore) -> anyhow::Result<Vec<[u64; 2]>> {
    let of_disk = |disk| {
        let mount = File::open(store.path(0, disk))?;
        syncfs(&mount)?;
        let fields = statistics(&mount)?;
        Ok([fields[2], fields[6]])
    };
    (0..DISKS).map(of_disk).collect()
}

async fn wait_until_quiet(store: &DiskStore, quiet: Duration) -> anyhow::Result<()> {
    let mut before = sectors(store)?;
    let mut changed_at = Instant::now();
    let deadline = changed_at + 2 * quiet + settle::deadline();
    while changed_at.elapsed() < quiet {
        sleep(Duration::from_secs(1)).await;
        let now = sectors(store)?;
        if now != before {
            println!("I/O after {:?}: {now:?}", changed_at.elapsed());
            before = now;
            changed_at = Instant::now();
            ensure!(changed_at < deadline, "the disks never become quiet");
        }
    }
    Ok(())
}

fn drop_cached(path: &Path) -> anyhow::Result<()> {
    Ok(fadvise(File::open(path)?, 0, None, Advice::DontNeed)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_disks_see_no_io_and_their_death_is_reported() -> anyhow::Result<()> {
    let seed = seed::announce("idle_disks_see_no_io");
    // The short time exceeds the intervals of all probes and listings, and the long one that of the leader's checkpoints.
    let quiet = Duration::from_secs(seed::ci_or_all(12, 330));
    let Some(mut store) = DiskStore::plan(1, &[Medium::MOUNT; DISKS])? else {
        return Ok(());
    };
    // The first audit of a vendor is never deferred.
    store.set_flag(0, "--vendors-audits-per-day", 0);
    store.start().await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    let s3 = store.s3(0);
    s3.create_bucket(BUCKET).await?;
    let before = sectors(&store)?;
    s3.put(BUCKET, "key", Body::Content(Content::new(seed, "key", 500_000)))
        .await?;
    ensure!(sectors(&store)? != before, "the counters do not show I/O");
    // This ends the gateway's lease, which it would otherwise renew for two minutes.
    store.stop(0).await?;
    store.start().await?;

    wait_until_quiet(&store, quiet).await?;
    store.disk(0, 0).die()?;
    store.disk(0, 1).unmount()?;
    store.wait_for_disks(DISKS - 2).await
}

#[tokio::test(flavor = "multi_thread")]
async fn first_requests_wait_for_disks_to_spin_up() -> anyhow::Result<()> {
    let name = "first_requests_wait_for_disks_to_spin_up";
    let seed = seed::announce(name);
    if let Some(reason) = Medium::Fuse.unavailable().or_else(|| Medium::MOUNT.unavailable()) {
        clients::skip(name, &reason);
        return Ok(());
    }
    let Some(mut store) = DiskStore::plan_in_memory(1, &[])? else {
        return Ok(());
    };
    // While the file system with their images hangs, the disks serve only what is cached.
    let mut images = Disk::create(store.nodes.directory().join("images"), Medium::Fuse)?;
    for _ in 0..DISKS {
        store.add_disk(0, Medium::MOUNT)?;
    }
    store.start().await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    let s3 = store.s3(0);
    s3.create_bucket(BUCKET).await?;
    let small = Content::new(seed, "small", 20_000);
    let large = Content::new(seed, "large", 2_000_000);
    s3.put(BUCKET, "small", Body::Content(small)).await?;
    s3.put(BUCKET, "large", Body::Content(large)).await?;
    for segment in (0..DISKS).flat_map(|disk| layout::segment_files(&store.path(0, disk))) {
        drop_cached(&segment)?;
    }
    for image in std::fs::read_dir(images.path())? {
        drop_cached(&image?.path())?;
    }

    images.hang().await?;
    let started = Instant::now();
    let read = async |key, content| {
        s3.check(BUCKET, key, content).await?;
        ensure!(started.elapsed() >= SPIN_UP, "{key} was cached");
        anyhow::Ok(())
    };
    let write = async |key, content| s3.put(BUCKET, key, Body::Content(content)).await.map(drop);
    let results = tokio::join!(
        Box::pin(read("small", small)),
        Box::pin(read("large", large)),
        Box::pin(write("new-inline", Content::new(seed, "inline", 10))),
        Box::pin(write("new-small", small)),
        Box::pin(write("new-large", large)),
        async {
            sleep(SPIN_UP).await;
            images.resume()
        }
    );
    let results = <[anyhow::Result<()>; 6]>::from(results);
    ensure!(results.iter().all(Result::is_ok), "{results:#?}");
    ensure!(
        !store.log(0)?.contains("device is offline"),
        "a disk was declared failed"
    );
    store.admin(0).wait_until_healthy(settle::deadline()).await
}

/// Lets the disk below `mount` spin up at its first request, and returns when that request came.
async fn spin_up_on_demand(platter: &mut Disk, mount: File) -> anyhow::Result<Instant> {
    const REQUESTS_IN_FLIGHT: usize = 8;
    let deadline = Instant::now() + 2 * SPIN_UP_MAX;
    while statistics(&mount)?[REQUESTS_IN_FLIGHT] == 0 && Instant::now() < deadline {
        sleep(Duration::from_millis(100)).await;
    }
    let requested_at = Instant::now();
    sleep(SPIN_UP_MAX).await;
    platter.resume()?;
    Ok(requested_at)
}

/// Sends `method` to a store whose disks sleep, and other requests while they spin up.
async fn wakes_all_disks_together(method: &str, has_mirror: bool) -> anyhow::Result<()> {
    let seed = seed::announce("wakes_all_disks_together");
    if let Some(reason) = Medium::Fuse.unavailable().or_else(|| Medium::MOUNT.unavailable()) {
        clients::skip("wakes_all_disks_together", &reason);
        return Ok(());
    }
    let Some(mut store) = DiskStore::plan_in_memory(1, &[])? else {
        return Ok(());
    };
    // Each image is on its own file system, which hangs while the disk sleeps. The loop device keeps it open.
    let mut platters = Vec::new();
    let mut images = Vec::new();
    for _ in 0..DISKS {
        let mut platter = Disk::create(store.nodes.directory().join("images"), Medium::Fuse)?;
        store.add_disk(0, Medium::MOUNT)?;
        for image in std::fs::read_dir(platter.path())? {
            images.push(File::open(image?.path())?);
        }
        platter.unmount()?;
        platters.push(platter);
    }
    store.set_flag(0, "--vendors-audits-per-day", 0);
    store.set_flag(0, "--metadata-mirror", has_mirror);
    store.start().await?;
    let s3 = store.s3(0);
    s3.create_bucket(BUCKET).await?;
    let small = Content::new(seed, "small", 20_000);
    let large = Content::new(seed, "large", 2_000_000);
    s3.put(BUCKET, "small", Body::Content(small)).await?;
    s3.put(BUCKET, "large", Body::Content(large)).await?;
    // This ends the gateway's lease, which it would otherwise renew for two minutes.
    store.stop(0).await?;
    store.start().await?;
    // A disk counts as asleep only after a minute.
    wait_until_quiet(&store, Duration::from_secs(61)).await?;
    for segment in (0..DISKS).flat_map(|disk| layout::segment_files(&store.path(0, disk))) {
        drop_cached(&segment)?;
    }
    for image in images {
        fadvise(image, 0, None, Advice::DontNeed)?;
    }

    let logged = store.log(0)?.len();
    let mut spin_ups = Vec::new();
    for (disk, platter) in platters.iter_mut().enumerate() {
        let mount = File::open(store.path(0, disk))?;
        platter.hang().await?;
        spin_ups.push(spin_up_on_demand(platter, mount));
    }
    let started = Instant::now();
    let write = async |key, content| s3.put(BUCKET, key, Body::Content(content)).await.map(drop);
    let first = async {
        match method {
            "GET" => s3.check(BUCKET, "small", small).await?,
            _ => write("new-large", large).await?,
        }
        anyhow::Ok(started.elapsed())
    };
    let others = async {
        sleep(SPIN_UP_MAX / 3).await;
        tokio::try_join!(
            Box::pin(s3.check(BUCKET, "large", large)),
            Box::pin(write("new-inline", Content::new(seed, "inline", 10))),
            Box::pin(write("new-small", small)),
            Box::pin(async {
                // The gateway has then been unable to renew its session for as long as it lasts.
                sleep(SPIN_UP_MAX / 2 - Duration::from_secs(2)).await;
                s3.check(BUCKET, "small", small).await
            }),
        )
    };
    let (took, others, requested) = tokio::join!(Box::pin(first), Box::pin(others), join_all(spin_ups));
    let delays: anyhow::Result<Vec<Duration>> = requested.into_iter().map(|at| Ok(at? - started)).collect();
    let delays = delays?;
    println!("the disks began to spin up after {delays:?}, and the {method} took {took:?}");
    ensure!(took? >= SPIN_UP_MAX, "the request needed no disk");
    others?;
    // Without help, the later requests would wake the other disks.
    ensure!(delays.iter().all(|delay| *delay < SPIN_UP_MAX / 6), "{delays:?}");
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    let log = store.log(0)?.split_off(logged);
    for text in [
        "ERROR",
        "mirror has failed",
        "cannot keep the list",
        "unresponsive",
    ] {
        ensure!(!log.contains(text), "the log contains {text}: {log}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn write_wakes_the_mirror_and_all_other_disks_together() -> anyhow::Result<()> {
    Box::pin(wakes_all_disks_together("PUT", true)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn write_without_a_mirror_wakes_all_disks_together() -> anyhow::Result<()> {
    Box::pin(wakes_all_disks_together("PUT", false)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn read_wakes_all_disks_together() -> anyhow::Result<()> {
    Box::pin(wakes_all_disks_together("GET", true)).await
}
