//! Tests that cannot be simulated: a process that is killed while it writes, and a real file system that runs
//! out of space.

use crate::support::{self, *};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use ullage_model::fat::rows::DeviceState;
use ullage_model::ids::CopyId;
use ullage_protocol::chunk::ChunkRejection;

/// Not a standalone test: this is the child process that [`acknowledged_copies_survive_kill_9`] kills. It
/// prints each copy's counter after receiving its receipt.
#[tokio::test(flavor = "multi_thread")]
async fn child_that_is_killed() {
    let Ok(dir) = std::env::var("ULLAGE_TEST_CHILD_DIR") else {
        return;
    };
    let first: u32 = std::env::var("ULLAGE_TEST_CHILD_FIRST").unwrap().parse().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(Path::new(&dir), 2, &metad).await;
    let mut writers = Vec::new();
    for writer in 0..16 {
        let agent = running.agent.clone();
        writers.push(tokio::spawn(async move {
            for round in 0..=u32::MAX {
                let name = copy(1, first + writer * 4096 + round);
                let plaintext = plaintext_of(name);
                put_ok(&agent, name, plaintext, 2).await;
                println!("\nSTORED {}", name.chunk.counter);
            }
        }));
    }
    for writer in writers {
        writer.await.unwrap();
    }
}

fn plaintext_of(name: CopyId) -> u64 {
    if name.chunk.counter.is_multiple_of(16) {
        500_000
    } else {
        7000
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_copies_survive_kill_9() {
    let dir = TempDir::new().unwrap();
    let mut stored = Vec::new();
    for round in 0..5u32 {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["crash::child_that_is_killed", "--exact", "--nocapture"])
            .env("ULLAGE_TEST_CHILD_DIR", dir.path())
            .env("ULLAGE_TEST_CHILD_FIRST", (round * 100_000).to_string())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let target_count = stored.len() + 60 + 17 * round as usize;
        while stored.len() < target_count {
            let line = lines
                .next()
                .expect("the child test is missing or has exited")
                .unwrap();
            if let Some(counter) = line.strip_prefix("STORED ") {
                stored.push(copy(1, counter.parse().unwrap()));
            }
        }
        child.kill().unwrap();
        child.wait().unwrap();
        // Copies that the child printed before it died were acknowledged too.
        let rest = lines
            .map_while(Result::ok)
            .filter_map(|line| line.strip_prefix("STORED ")?.parse().ok());
        stored.extend(rest.map(|counter| copy(1, counter)));
        if round == 3 {
            std::fs::remove_dir_all(dir.path().join("agent/index")).unwrap();
        }
    }
    let metad = FakeMetad::new(1);
    let running = start(dir.path(), 2, &metad).await;
    for name in &stored {
        check_copy(&running.agent, *name, plaintext_of(*name)).await;
    }
    // No partially written copy is listed as complete.
    for listed in running.agent.list_copies(None, 100_000).await.unwrap() {
        if listed.complete {
            check_copy(&running.agent, listed.copy, plaintext_of(listed.copy)).await;
        }
    }
    running.stop().await;
}

/// A small ext4 file system on a loop device. It is unmounted when dropped.
struct SmallDisk {
    mount: TempDir,
}

impl SmallDisk {
    fn new(image: &Path, megabytes: u64) -> Option<Self> {
        let mount = TempDir::new().unwrap();
        let file = std::fs::File::create(image).unwrap();
        file.set_len(megabytes << 20).unwrap();
        let run = |command: &mut Command| {
            command
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .status()
                .is_ok_and(|status| status.success())
        };
        let is_mounted = run(Command::new("mkfs.ext4").args(["-q", "-m", "0"]).arg(image))
            && run(Command::new("mount")
                .args(["-o", "loop"])
                .arg(image)
                .arg(mount.path()));
        if is_mounted {
            return Some(Self { mount });
        }
        assert!(
            std::env::var_os("CI").is_none(),
            "CI must be able to mount a loop device"
        );
        eprintln!("SKIPPED: cannot mount a loop device (not root?); the full file system test did not run");
        None
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let unmounted = Command::new("umount").arg("-l").arg(self.mount.path()).status();
        assert!(unmounted.is_ok_and(|status| status.success()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn full_file_system_rejects_puts_but_reads_deletes_and_recovers() {
    let dir = TempDir::new().unwrap();
    let Some(disk) = SmallDisk::new(&dir.path().join("image"), 400) else {
        return;
    };
    let metad = FakeMetad::new(1);
    let peers = Arc::new(Peers::default());
    let mut config = config(dir.path(), 1);
    // The configured capacity exceeds the file system's size, so the file system fills up first.
    config.device[0].path = disk.mount.path().to_owned();
    let running = start_with(
        config,
        environment(metad.clone(), peers.clone()),
        metad.clone(),
        &peers,
    )
    .await;
    // Another program fills the disk while the agent is writing.
    let mut stored = Vec::new();
    for counter in 0..20 {
        put_ok(&running.agent, copy(1, counter), 4 << 20, 1).await;
        stored.push(copy(1, counter));
    }
    let hog = std::fs::File::create(disk.mount.path().join("hog")).unwrap();
    let mut free = 512 << 20;
    while free > 1 << 20 {
        let old = hog.metadata().unwrap().len();
        if rustix::fs::fallocate(&hog, rustix::fs::FallocateFlags::empty(), old, free).is_err() {
            free /= 2;
        }
    }
    let mut rejection = None;
    for counter in 20..80 {
        let bytes = support::generate_chunk(4 << 20, u64::from(counter) + 1000);
        match put(&running.agent, copy(1, counter), &bytes, 4 << 20, 1).await {
            Ok(_) => stored.push(copy(1, counter)),
            Err(refusal) => {
                rejection = Some(refusal);
                break;
            }
        }
    }
    assert!(
        matches!(rejection, Some(ChunkRejection::Full { .. })),
        "{rejection:?}"
    );
    running.agent.trigger_heartbeat();
    metad
        .until("the device is reported as full", |state| {
            state
                .heartbeats
                .last()
                .is_some_and(|beat| beat.devices[0].free == 0)
        })
        .await;
    for name in &stored {
        check_copy(&running.agent, *name, 4 << 20).await;
    }
    let half = stored.split_off(stored.len() / 2);
    metad.delete_and_wait(&running.agent, &half).await;
    drop(hog);
    std::fs::remove_file(disk.mount.path().join("hog")).unwrap();
    metad
        .until("the device is healthy again", |state| {
            state.heartbeats.last().is_some_and(|beat| {
                beat.devices[0].state == DeviceState::Healthy && beat.devices[0].free > 8 << 20
            })
        })
        .await;
    tokio::time::sleep(Duration::from_millis(50)).await;
    put_ok(&running.agent, copy(1, 500), 4 << 20, 1).await;
    for name in &stored {
        check_copy(&running.agent, *name, 4 << 20).await;
    }
    running.stop().await;
}
