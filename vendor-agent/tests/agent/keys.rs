//! The vendor's key on its devices: who comes back when the data directory is lost, and whose devices are refused. And
//! devices whose file system grows and shrinks.

use crate::support::{FakeMetad, Peers, Running, check_copy, config, copy, environment, put_ok, start_with};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use tempfile::TempDir;
use ullage_vendor_agent::{Agent, AgentError, Config, DataDir, Identity};

const KEY: &str = "ullage-vendor-key";

/// Starts an agent that would make a key from `seed` if it needed one.
async fn start(config: Config, seed: u8, metad: &Arc<FakeMetad>) -> Running {
    let peers = Arc::new(Peers::default());
    let mut environment = environment(Arc::clone(metad), Arc::clone(&peers));
    environment.key_seed = Box::new(move || [seed; 32]);
    start_with(config, environment, Arc::clone(metad), &peers).await
}

/// The folder that an agent names when it refuses to start, and why.
fn refused(config: Config, seed: u8) -> (PathBuf, String) {
    let mut environment = environment(FakeMetad::new(1), Arc::default());
    environment.key_seed = Box::new(move || [seed; 32]);
    match Agent::open(config, environment) {
        Err(AgentError::Foreign { path, reason }) => (path, reason),
        Err(error) => panic!("{error}"),
        Ok(_) => panic!("it starts"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vendor_whose_data_directory_is_lost_comes_back_with_all_its_copies() {
    let home = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let running = start(config(home.path(), 2), 1, &metad).await;
    let key = running.agent.public_key();
    for counter in 0..5 {
        put_ok(&running.agent, copy(1, counter), 200_000, 2).await;
    }
    running.stop().await;
    for device in ["device-0", "device-1"] {
        let found = std::fs::metadata(home.path().join(device).join(KEY)).unwrap();
        assert_eq!(found.permissions().mode() & 0o777, 0o600, "{device}");
    }

    std::fs::remove_dir_all(home.path().join("agent")).unwrap();
    // In the settings in another order: the markers say which is which.
    let mut settings = config(home.path(), 2);
    settings.device.reverse();
    let running = start(settings, 2, &metad).await;
    assert_eq!(running.agent.public_key(), key, "another vendor came");
    for counter in 0..5 {
        check_copy(&running.agent, copy(1, counter), 200_000).await;
    }
    put_ok(&running.agent, copy(2, 1), 200_000, 2).await;
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_before_the_disks_are_mounted_does_not_keep_the_vendor_away() {
    let home = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let settings = config(home.path(), 2);
    let running = start(settings.clone(), 1, &metad).await;
    let key = running.agent.public_key();
    put_ok(&running.agent, copy(1, 1), 200_000, 2).await;
    running.stop().await;
    std::fs::remove_dir_all(&settings.data).unwrap();
    let folders = ["device-0", "device-1"].map(|device| home.path().join(device));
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

    // The cluster refuses the new key, for the vendor's name is taken: no device was opened.
    let unknown = Identity::new(&[2; 32]);
    let unknown_key = unknown.key.clone();
    drop(DataDir::open(&settings.data, |_| Ok(unknown)).unwrap());
    mount(&folders[0]);
    let (path, reason) = refused(settings.clone(), 3);
    assert_eq!(path, folders[1]);
    assert!(reason.contains("mount"), "{reason}");
    unmount(&folders[0]);

    // Nor does it help to come again, or to have made devices where the disks belong.
    let mut environment = environment(Arc::clone(&metad), Arc::default());
    environment.key_seed = Box::new(|| [3; 32]);
    let agent = Agent::open(settings.clone(), environment).unwrap();
    assert_eq!(agent.public_key().0, unknown_key.verifying_key().to_bytes());
    drop(agent);

    folders.iter().for_each(|folder| mount(folder));
    for seed in [4, 5] {
        let running = start(settings.clone(), seed, &metad).await;
        assert_eq!(running.agent.public_key(), key, "another vendor came");
        check_copy(&running.agent, copy(1, 1), 200_000).await;
        running.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn devices_of_earlier_releases_get_their_copy_of_the_key() {
    let home = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    start(config(home.path(), 2), 1, &metad).await.stop().await;
    let copies = ["device-0", "device-1"].map(|device| home.path().join(device).join(KEY));
    let written = std::fs::read(&copies[0]).unwrap();
    copies.iter().for_each(|copy| std::fs::remove_file(copy).unwrap());

    let kept = home.path().join("kept");
    std::fs::rename(home.path().join("agent"), &kept).unwrap();
    let (path, reason) = refused(config(home.path(), 2), 2);
    assert_eq!(path, home.path().join("device-0"));
    assert!(reason.contains("no copy of that key"), "{reason}");
    assert!(
        !home.path().join("agent/key").exists(),
        "no other vendor was made"
    );

    std::fs::remove_dir_all(home.path().join("agent")).unwrap();
    std::fs::rename(&kept, home.path().join("agent")).unwrap();
    start(config(home.path(), 2), 2, &metad).await.stop().await;
    for copy in copies {
        assert_eq!(std::fs::read(&copy).unwrap(), written, "{}", copy.display());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn devices_of_others_make_nobody_their_vendor() {
    let home = TempDir::new().unwrap();
    let metad = FakeMetad::new(1);
    let [one, two] = ["one", "two"].map(|name| home.path().join(name));
    start(config(&one, 2), 1, &metad).await.stop().await;
    start(config(&two, 1), 2, &metad).await.stop().await;
    let mut settings = config(&one, 2);
    settings.data = home.path().join("new");

    let mut both = settings.clone();
    both.device[1].path = two.join("device-0");
    let (path, reason) = refused(both, 3);
    assert_eq!(path, two.join("device-0"));
    assert!(reason.contains("another vendor than"), "{reason}");
    assert!(
        reason.contains(&one.join("device-0").display().to_string()),
        "{reason}"
    );

    // A disk that was pulled from one server and put into another one.
    let other = Config {
        name: "other".to_owned(),
        ..settings.clone()
    };
    let (path, reason) = refused(other, 3);
    assert_eq!(path, one.join("device-0"));
    assert!(
        reason.contains("\"test\"") && reason.contains("\"other\""),
        "{reason}"
    );

    // What is not mounted must not be made anew.
    let away = one.join("away");
    std::fs::rename(one.join("device-1"), &away).unwrap();
    std::fs::create_dir(one.join("device-1")).unwrap();
    let (path, reason) = refused(settings.clone(), 3);
    assert_eq!(path, one.join("device-1"));
    assert!(reason.contains("mount"), "{reason}");
    std::fs::remove_dir(one.join("device-1")).unwrap();
    std::fs::rename(&away, one.join("device-1")).unwrap();

    // A data directory that is somebody's takes no device of another.
    let mut mixed = config(&two, 1);
    mixed.device[0].path = one.join("device-0");
    let (path, _) = refused(mixed, 3);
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

struct Mounted(PathBuf);

impl Drop for Mounted {
    fn drop(&mut self) {
        let unmounted = Command::new("umount").arg("-l").arg(&self.0).status();
        assert!(unmounted.is_ok_and(|status| status.success()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_system_that_grows_or_shrinks_is_used_as_it_is() {
    let home = TempDir::new().unwrap();
    let disk = home.path().join("disk");
    std::fs::create_dir(&disk).unwrap();
    if !mount("size=1g", &disk) {
        assert!(std::env::var_os("CI").is_none(), "CI must be able to mount");
        eprintln!("SKIPPED: cannot mount (not root?); the test of a file system that grows did not run");
        return;
    }
    let _mounted = Mounted(disk.clone());
    let metad = FakeMetad::new(1);
    let mut settings = config(home.path(), 2);
    for (device, name) in settings.device.iter_mut().zip(["a", "b"]) {
        device.path = disk.join(name);
        device.capacity = 0;
    }
    let running = start(settings, 1, &metad).await;
    for (size, mib) in [("size=1g", 1024_u64), ("size=3g", 3072), ("size=2g", 2048)] {
        assert!(mount(&format!("remount,{size}"), &disk));
        running.agent.trigger_heartbeat();
        // Two devices have it together; some of it is in hand for each.
        let most = mib << 20;
        let wanted = most * 7 / 10..=most;
        metad
            .until(&format!("{mib} MiB are offered"), |state| {
                let last = state.heartbeats.last();
                last.is_some_and(|beat| {
                    wanted.contains(&beat.devices.iter().map(|device| device.capacity).sum())
                        && beat.devices.iter().map(|device| device.free).sum::<u64>() <= most
                })
            })
            .await;
    }
    running.stop().await;
}
