//! Tests for the copy of the vendor's key on its devices: recovering the vendor's identity after the data
//! directory is lost, and rejecting other vendors' devices. Also tests devices whose file system grows or
//! shrinks.

use crate::support::{
    FakeMetad, Peers, RunningAgent, check_copy, config, copy, environment, put_ok, start_with,
};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use tempfile::TempDir;
use ullage_vendor_agent::{Agent, AgentError, Config, DataDir, Identity};

const KEY: &str = "ullage-vendor-key";

/// Starts an agent that generates its key from `seed` if it needs a new one.
async fn start(config: Config, seed: u8, metad: &Arc<FakeMetad>) -> RunningAgent {
    let peers = Arc::new(Peers::default());
    let mut environment = environment(Arc::clone(metad), Arc::clone(&peers));
    environment.key_seed = Arc::new(move || [seed; 32]);
    start_with(config, environment, Arc::clone(metad), &peers).await
}

/// Expects the agent to fail to start, and returns the directory and the reason from its error.
fn startup_error(config: Config, seed: u8) -> (PathBuf, String) {
    let mut environment = environment(FakeMetad::new(1), Arc::default());
    environment.key_seed = Arc::new(move || [seed; 32]);
    match Agent::open(config, environment) {
        Err(AgentError::Foreign { path, reason }) => (path, reason),
        Err(error) => panic!("{error}"),
        Ok(_) => panic!("the agent started, but should have failed"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn vendor_recovers_its_identity_and_copies_after_losing_its_data_directory() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(config(dir.path(), 2), 1, &metad).await;
    let key = running.agent.public_key();
    for counter in 0..5 {
        put_ok(&running.agent, copy(1, counter), 200_000, 2).await;
    }
    running.stop().await;
    for device in ["device-0", "device-1"] {
        let found = std::fs::metadata(dir.path().join(device).join(KEY)).unwrap();
        assert_eq!(found.permissions().mode() & 0o777, 0o600, "{device}");
    }

    std::fs::remove_dir_all(dir.path().join("agent")).unwrap();
    // The devices are configured in a different order. Their marker files identify them.
    let mut settings = config(dir.path(), 2);
    settings.device.reverse();
    let running = start(settings, 2, &metad).await;
    assert_eq!(
        running.agent.public_key(),
        key,
        "the agent started with a different vendor key"
    );
    for counter in 0..5 {
        check_copy(&running.agent, copy(1, counter), 200_000).await;
    }
    put_ok(&running.agent, copy(2, 1), 200_000, 2).await;
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn starting_before_the_disks_are_mounted_does_not_lose_the_vendor_identity() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let settings = config(dir.path(), 2);
    let running = start(settings.clone(), 1, &metad).await;
    let key = running.agent.public_key();
    put_ok(&running.agent, copy(1, 1), 200_000, 2).await;
    running.stop().await;
    std::fs::remove_dir_all(&settings.data).unwrap();
    let folders = ["device-0", "device-1"].map(|device| dir.path().join(device));
    let disk = |folder: &Path| folder.with_extension("disk");
    let mount = |folder: &Path| {
        std::fs::remove_dir_all(folder).unwrap();
        std::fs::rename(disk(folder), folder).unwrap();
    };
    let unmount = |folder: &Path| {
        std::fs::rename(folder, disk(folder)).unwrap();
        std::fs::create_dir(folder).unwrap();
    };
    folders.iter().for_each(|folder| unmount(folder));

    // The cluster rejects the new key because the vendor's name is taken, so no device was opened.
    let unknown = Identity::new(&[2; 32]);
    let unknown_key = unknown.key.clone();
    drop(DataDir::open(&settings.data, |_| Ok(unknown)).unwrap());
    mount(&folders[0]);
    let (path, reason) = startup_error(settings.clone(), 3);
    assert_eq!(path, folders[1]);
    assert!(reason.contains("mount"), "{reason}");
    unmount(&folders[0]);

    // The new key does not replace the original one even after another start, which initializes devices in
    // the empty mount points.
    let mut environment = environment(Arc::clone(&metad), Arc::default());
    environment.key_seed = Arc::new(|| [3; 32]);
    let agent = Agent::open(settings.clone(), environment).unwrap();
    assert_eq!(agent.public_key(), unknown_key.public_key());
    drop(agent);

    folders.iter().for_each(|folder| mount(folder));
    for seed in [4, 5] {
        let running = start(settings.clone(), seed, &metad).await;
        assert_eq!(
            running.agent.public_key(),
            key,
            "the agent started with a different vendor key"
        );
        check_copy(&running.agent, copy(1, 1), 200_000).await;
        running.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn devices_from_earlier_releases_get_a_copy_of_the_key() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    start(config(dir.path(), 2), 1, &metad).await.stop().await;
    let copies = ["device-0", "device-1"].map(|device| dir.path().join(device).join(KEY));
    let written = std::fs::read(&copies[0]).unwrap();
    copies.iter().for_each(|copy| std::fs::remove_file(copy).unwrap());

    let backup_path = dir.path().join("kept");
    std::fs::rename(dir.path().join("agent"), &backup_path).unwrap();
    let (path, reason) = startup_error(config(dir.path(), 2), 2);
    assert_eq!(path, dir.path().join("device-0"));
    assert!(reason.contains("no copy of that key"), "{reason}");
    assert!(
        !dir.path().join("agent/key").exists(),
        "no new vendor key should have been created"
    );

    std::fs::remove_dir_all(dir.path().join("agent")).unwrap();
    std::fs::rename(&backup_path, dir.path().join("agent")).unwrap();
    start(config(dir.path(), 2), 2, &metad).await.stop().await;
    for copy in copies {
        assert_eq!(std::fs::read(&copy).unwrap(), written, "{}", copy.display());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn devices_of_another_vendor_are_rejected() {
    let dir = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let [one, two] = ["one", "two"].map(|name| dir.path().join(name));
    start(config(&one, 2), 1, &metad).await.stop().await;
    start(config(&two, 1), 2, &metad).await.stop().await;
    let mut settings = config(&one, 2);
    settings.data = dir.path().join("new");

    let mut both = settings.clone();
    both.device[1].path = two.join("device-0");
    let (path, reason) = startup_error(both, 3);
    assert_eq!(path, two.join("device-0"));
    assert!(reason.contains("a different vendor than"), "{reason}");
    assert!(
        reason.contains(&one.join("device-0").display().to_string()),
        "{reason}"
    );

    // A disk that was moved from one server to another.
    let other = Config {
        name: "other".to_owned(),
        ..settings.clone()
    };
    let (path, reason) = startup_error(other, 3);
    assert_eq!(path, one.join("device-0"));
    assert!(
        reason.contains("\"test\"") && reason.contains("\"other\""),
        "{reason}"
    );

    // An empty mount point must not be initialized as a new device.
    let moved_path = one.join("away");
    std::fs::rename(one.join("device-1"), &moved_path).unwrap();
    std::fs::create_dir(one.join("device-1")).unwrap();
    let (path, reason) = startup_error(settings.clone(), 3);
    assert_eq!(path, one.join("device-1"));
    assert!(reason.contains("mount"), "{reason}");
    std::fs::remove_dir(one.join("device-1")).unwrap();
    std::fs::rename(&moved_path, one.join("device-1")).unwrap();

    // A data directory that already has an identity rejects another vendor's device.
    let mut mixed = config(&two, 1);
    mixed.device[0].path = one.join("device-0");
    let (path, _) = startup_error(mixed, 3);
    assert_eq!(path, one.join("device-0"));
    start(settings, 3, &metad).await.stop().await;
}

fn mount(options: &str, at: &Path) -> bool {
    let mut command = Command::new("mount");
    let mounted = command
        .args(["-t", "tmpfs", "-o", options, "tmpfs"])
        .arg(at)
        .status();
    mounted.is_ok_and(|status| status.success())
}

struct MountGuard(PathBuf);

impl Drop for MountGuard {
    fn drop(&mut self) {
        let unmounted = Command::new("umount").arg("-l").arg(&self.0).status();
        assert!(unmounted.is_ok_and(|status| status.success()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reported_capacity_follows_a_file_system_that_grows_or_shrinks() {
    let dir = TempDir::new().unwrap();
    let disk = dir.path().join("disk");
    std::fs::create_dir(&disk).unwrap();
    if !mount("size=1g", &disk) {
        assert!(std::env::var_os("CI").is_none(), "CI must be able to mount");
        eprintln!("SKIPPED: cannot mount (not root?); the file system resize test did not run");
        return;
    }
    let _mounted = MountGuard(disk.clone());
    let metad = FakeMetad::new(1);
    let mut settings = config(dir.path(), 2);
    for (device, name) in settings.device.iter_mut().zip(["a", "b"]) {
        device.path = disk.join(name);
        device.capacity = 0;
    }
    let running = start(settings, 1, &metad).await;
    for (size, mib) in [("size=1g", 1024_u64), ("size=3g", 3072), ("size=2g", 2048)] {
        assert!(mount(&format!("remount,{size}"), &disk));
        running.agent.trigger_heartbeat();
        // The two devices share the file system, and each reserves part of it for compaction.
        let total_bytes = mib << 20;
        let expected = total_bytes * 7 / 10..=total_bytes;
        metad
            .until(&format!("about {mib} MiB of capacity is reported"), |state| {
                let last = state.heartbeats.last();
                last.is_some_and(|beat| {
                    expected.contains(&beat.devices.iter().map(|device| device.capacity).sum())
                        && beat.devices.iter().map(|device| device.free).sum::<u64>() <= total_bytes
                })
            })
            .await;
    }
    running.stop().await;
}
