//! When the metadata disk fills up, commands that add data are rejected and commands that free space still
//! work. Normal operation resumes once there is free space again.

use crate::fakes::{GIB, Gateway, HDD, Node, Vendor, eventually, rows};
use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use ullage_model::command::SessionCommand;
use ullage_model::fat::retained::{DELAY_MS_DEFAULT, accounts, count, erasing};
use ullage_model::ids::AccountId;
use ullage_model::limits::CHUNKS_PER_SCAN_STEP;
use ullage_model::reply::Reply;
use ullage_protocol::metad::MetadError;

const MIB: u64 = 1 << 20;

/// A small ext4 file system on a loop device. It is unmounted on drop.
struct SmallDisk {
    mount: TempDir,
    _image: TempDir,
}

impl SmallDisk {
    fn new(mebibytes: u64) -> Option<Self> {
        let (mount, images) = (TempDir::new().unwrap(), TempDir::new().unwrap());
        let image = images.path().join("image");
        File::create(&image).unwrap().set_len(mebibytes * MIB).unwrap();
        let run = |command: &mut Command| {
            command
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .status()
                .is_ok_and(|status| status.success())
        };
        let mounted = run(Command::new("mkfs.ext4").args(["-q", "-m", "0"]).arg(&image))
            && run(Command::new("mount")
                .args(["-o", "loop"])
                .arg(&image)
                .arg(mount.path()));
        if mounted {
            return Some(Self {
                mount,
                _image: images,
            });
        }
        assert_ne!(
            std::env::var("CI").as_deref(),
            Ok("true"),
            "CI must be able to mount a loop device"
        );
        eprintln!("SKIPPED: cannot mount a loop device (not root?); the full-disk test did not run");
        None
    }

    fn data(&self) -> std::path::PathBuf {
        self.mount.path().join("data")
    }

    /// Fills the disk until about `left` bytes are free.
    fn fill(&self, left: u64) {
        let free = free(self.mount.path());
        let filler = File::create(self.filler()).unwrap();
        rustix::fs::fallocate(
            &filler,
            rustix::fs::FallocateFlags::empty(),
            0,
            free.saturating_sub(left),
        )
        .unwrap();
    }

    fn empty(&self) {
        std::fs::remove_file(self.filler()).unwrap();
    }

    fn filler(&self) -> std::path::PathBuf {
        self.mount.path().join("hog")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let unmounted = Command::new("umount").arg("-l").arg(self.mount.path()).status();
        assert!(unmounted.is_ok_and(|status| status.success()));
    }
}

fn free(path: &Path) -> u64 {
    let found = rustix::fs::statvfs(path).unwrap();
    found.f_bavail * found.f_frsize
}

fn is_full<T>(result: &Result<T, MetadError>) -> bool {
    matches!(result, Err(MetadError::NoSpace(reason)) if reason.contains("disk is full"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_disk_rejects_writes_but_accepts_deletes_until_space_is_freed() {
    let Some(disk) = SmallDisk::new(512) else {
        return;
    };
    let data_dir = disk.data();
    let node = Node::start_with(&data_dir, |config| {
        config.free_mark_bytes = 48 * MIB;
        config.ballast_bytes = 64 * MIB;
    })
    .await;
    let ballast = data_dir.join("ballast");
    let ballast_bytes = std::fs::metadata(&ballast).unwrap().len();
    assert!(
        (8 * MIB..=16 * MIB).contains(&ballast_bytes),
        "the ballast must be at most 1/32 of the disk, but is {ballast_bytes} bytes"
    );
    let vendors = [
        Vendor::register(&node, "a", GIB).await,
        Vendor::register(&node, "b", GIB).await,
    ];
    for vendor in &vendors {
        vendor.heartbeat(&node).await;
    }
    let gateway = Gateway::open(&node).await;
    let fat = gateway.allocate(&node, 300 * MIB).await;
    for object in 0..200 {
        let key = format!("key {object}");
        gateway
            .put(&node, &key, fat.lease, &[&vendors[0], &vendors[1]])
            .await;
        gateway
            .put_inline(&node, &format!("inline {object}"))
            .await
            .unwrap();
        if object >= 40 {
            gateway.delete(&node, &key).await;
        }
    }

    disk.fill(30 * MIB);
    eventually("the disk is reported as full", async || {
        node.metric("ullage_metad_disk_low", &[]) == Some(1.0)
    })
    .await;
    assert!(
        ballast.exists(),
        "the ballast must stay while there is still space for deletes"
    );
    assert!(is_full(&gateway.put_inline(&node, "more").await));
    assert!(is_full(&node.metad.allocate(gateway.allocate_request(MIB)).await));
    gateway.delete(&node, "key 0").await;

    std::fs::write(disk.mount.path().join("hog2"), vec![1; 24 << 20]).unwrap();
    eventually("the ballast file is deleted", async || !ballast.exists()).await;
    assert!(is_full(&gateway.put_inline(&node, "more").await));
    for object in 1..40 {
        gateway.delete(&node, &format!("key {object}")).await;
    }
    gateway.renew(&node, u64::MAX).await.unwrap();
    let returned = SessionCommand::ReturnLease { lease: fat.lease };
    assert_eq!(gateway.submit(&node, returned).await, Ok(Reply::Done));
    eventually(
        "all vendor space is free again, although the metadata disk is full",
        async || {
            gateway.renew(&node, u64::MAX).await.unwrap();
            for vendor in &vendors {
                vendor.heartbeat(&node).await;
            }
            let spaces = node.vendors().await;
            spaces.iter().all(|(_, _, space)| space.free() == space.capacity)
        },
    )
    .await;

    disk.empty();
    std::fs::remove_file(disk.mount.path().join("hog2")).unwrap();
    eventually("writes are accepted again", async || {
        gateway.put_inline(&node, "more").await.is_ok()
    })
    .await;
    eventually("the ballast file is recreated", async || ballast.exists()).await;
    node.stop(&data_dir).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_disk_erases_the_oldest_retained_data_but_spares_what_would_free_no_space() {
    let Some(disk) = SmallDisk::new(512) else {
        return;
    };
    let node = Node::start_with(&disk.data(), |config| {
        // This spares 245 chunks.
        config.free_mark_bytes = 24 * MIB;
        config.first_deletion_delay_ms = DELAY_MS_DEFAULT;
    })
    .await;
    let a = Vendor::register(&node, "a", GIB).await;
    let b = Vendor::register(&node, "b", GIB).await;
    a.heartbeat(&node).await;
    b.heartbeat(&node).await;
    let gateway = Gateway::open(&node).await;
    let fat = gateway.allocate(&node, 600 * MIB).await;
    for _ in 0..=400 {
        gateway.put(&node, "overwritten", fat.lease, &[&a, &b]).await;
    }
    let retained_bytes = async || {
        gateway.renew(&node, u64::MAX).await.unwrap();
        node.metric("ullage_metad_retained_bytes", &[])
            .unwrap_or_default()
    };
    disk.fill(20 * MIB);
    // Garbage collection starts with the first renewal, and the leader erases a whole step as soon as it can spare one.
    eventually("erasing starts", async || {
        retained_bytes().await > 0.0 && node.vendors().await[0].2.deleting > 0
    })
    .await;
    let start = Instant::now();
    while start.elapsed() < Duration::from_millis(node.metad.config().tick_ms) * 5 {
        assert!(retained_bytes().await > 0.0);
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    node.stop(&disk.data()).await;
    assert_eq!(
        retained_copies(&disk, &a, AccountId::FIRST),
        400 - CHUNKS_PER_SCAN_STEP
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_disk_erases_the_retained_data_of_the_account_with_the_most_copies() {
    const QUIET_CHUNKS: usize = 100;
    const BUSY_CHUNKS: usize = 300;
    let Some(disk) = SmallDisk::new(512) else {
        return;
    };
    let node = Node::start_with(&disk.data(), |config| {
        // This spares 245 chunks.
        config.free_mark_bytes = 24 * MIB;
        config.first_deletion_delay_ms = DELAY_MS_DEFAULT;
    })
    .await;
    let a = Vendor::register(&node, "a", 16 * GIB).await;
    let b = Vendor::register(&node, "b", 16 * GIB).await;
    let quiet = Gateway::open(&node).await;
    let busy = quiet.open_for_new_account(&node, "busy").await;
    // The quiet account's data is older and has more bytes.
    for (gateway, chunks) in [(&quiet, (QUIET_CHUNKS, 4 * MIB)), (&busy, (BUSY_CHUNKS, MIB))] {
        a.heartbeat(&node).await;
        b.heartbeat(&node).await;
        gateway.put_large(&node, "key", chunks, &[&a, &b]).await;
        gateway.delete(&node, "key").await;
    }
    let space = async || {
        quiet.renew(&node, u64::MAX).await.unwrap();
        busy.renew(&node, u64::MAX).await.unwrap();
        node.space(a.id).await
    };
    eventually("all data is retained", async || space().await.used == 0).await;
    disk.fill(20 * MIB);
    eventually("erasing starts", async || space().await.deleting > 0).await;
    node.stop(&disk.data()).await;
    let totals = accounts::totals(&rows(&disk.data()), (a.id, HDD)).unwrap();
    let left = Vec::from_iter(totals.keys().map(|account| retained_copies(&disk, &a, *account)));
    assert_eq!(left, [QUIET_CHUNKS, BUSY_CHUNKS - CHUNKS_PER_SCAN_STEP]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn constant_overwrites_retain_a_bounded_number_of_chunks() {
    const OBJECT_CHUNKS: usize = 50;
    const ALLOWANCE: usize = 200;
    const WRITES: usize = 20;
    let directory = TempDir::new().unwrap();
    let node = Node::start_with(directory.path(), |config| {
        config.first_deletion_delay_ms = DELAY_MS_DEFAULT;
        config.retained_allowance_max = ALLOWANCE as u64;
    })
    .await;
    let a = Vendor::register(&node, "a", 16 * GIB).await;
    let b = Vendor::register(&node, "b", 16 * GIB).await;
    let gateway = Gateway::open(&node).await;
    let space = async || {
        gateway.renew(&node, u64::MAX).await.unwrap();
        node.space(a.id).await
    };
    let mut object_bytes = None;
    for _ in 0..WRITES {
        a.heartbeat(&node).await;
        b.heartbeat(&node).await;
        gateway
            .put_large(&node, "key", (OBJECT_CHUNKS, MIB), &[&a, &b])
            .await;
        let bytes = *object_bytes.get_or_insert(space().await.used);
        eventually("the old version is retained", async || {
            space().await.used == bytes
        })
        .await;
    }
    // Two versions are live during an overwrite.
    let retained_max = ALLOWANCE + 3 * OBJECT_CHUNKS;
    eventually("the surplus is erased", async || {
        gateway.renew(&node, u64::MAX).await.unwrap();
        count::get(&**node.metad.rows()).unwrap().chunks <= retained_max as u64
    })
    .await;
    node.stop(directory.path()).await;
    let retained_min = ALLOWANCE + OBJECT_CHUNKS - CHUNKS_PER_SCAN_STEP;
    let retained =
        erasing::count_copies(&rows(directory.path()), (a.id, HDD), AccountId::FIRST, usize::MAX).unwrap();
    assert!((retained_min..=retained_max).contains(&retained), "{retained}");
}

fn retained_copies(disk: &SmallDisk, vendor: &Vendor, account: AccountId) -> usize {
    erasing::count_copies(&rows(&disk.data()), (vendor.id, HDD), account, usize::MAX).unwrap()
}
