//! Starting a node with `--disk`, and which paths it takes into use, as docs/operating/disks.md describes it.

use crate::nodes::{self, ensure_rejected, wait_for_log};
use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use serde_json::Value;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;
use ullage_integration::admin_json::Admin;
use ullage_integration::content::Content;
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::disks::{BUCKET, Disk, DiskStore, Ledger, Medium};
use ullage_integration::http1::Body;
use ullage_integration::nodes::{NODE_PORT, Nodes};
use ullage_integration::retry::Fault;
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{clients, faults, layout, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;

use crate::backup::accept_complete_preview;
use crate::health::advice;

const OBJECT_BYTES: u64 = 300_000;

fn directories(count: usize) -> anyhow::Result<DiskStore> {
    DiskStore::plan(1, &vec![Medium::Directory; count])?.context("directories need no privileges")
}

fn run(command: &mut Command) -> anyhow::Result<()> {
    let output = output_within(command, ready_deadline())?;
    ensure!(output.status.success(), "{command:?}: {output:?}");
    Ok(())
}

fn init(path: &Path) -> anyhow::Result<Command> {
    let mut command = ullage(&[])?;
    command.args(["admin", "disk", "init", "--yes"]).arg(path);
    Ok(command)
}

fn copy_disk(from: &Path, to: &Path) -> anyhow::Result<()> {
    run(Command::new("cp")
        .args(["-a", "--sparse=always"])
        .arg(from.join("ullage-disk"))
        .arg(to))
}

fn ensure_empty(path: &Path) -> anyhow::Result<()> {
    ensure!(fs::read_dir(path)?.count() == 0, "{path:?} was filled");
    Ok(())
}

async fn wait_for_state(store: &DiskStore, disk: usize, state: &str, cause: &str) -> anyhow::Result<()> {
    let path = store.path(0, disk);
    settle::until(settle::deadline(), async || {
        let disks: Vec<Value> = store.admin(0).get("/v1/disks")?;
        let matches = |it: &Value| {
            it["path"].as_str() == path.to_str()
                && it["state"] == state
                // Without the node's report, which has the error count, the state may be from before a restart.
                && (state != "online" || it["errors"].is_u64())
                && it["cause"].to_string().contains(cause)
        };
        ensure!(
            disks.iter().any(matches),
            "{path:?} is not {state} ({cause}): {disks:?}"
        );
        Ok(())
    })
    .await
}

async fn one_object(store: &DiskStore) -> anyhow::Result<Ledger> {
    let mut ledger = Ledger::create(&store.s3(0), 1).await?;
    ledger.put(&store.s3(0), OBJECT_BYTES).await?;
    Ok(ledger)
}

#[tokio::test(flavor = "multi_thread")]
async fn one_command_creates_a_store_and_never_a_second_one() -> anyhow::Result<()> {
    let mut store =
        DiskStore::plan_in_memory(1, &[Medium::Directory; 2])?.context("directories need no privileges")?;
    let secret_file = store.nodes.secret_file.clone();
    let other_secret = secret_file.with_extension("other");
    fs::rename(&secret_file, &other_secret)?;
    fs::remove_dir(store.path(0, 1))?;
    store.start_machine(0).await?;
    store.wait_for_log(0, "keep a copy off this machine").await?;
    let secrets = fs::read_to_string(&secret_file)?;
    let value = |name| {
        secrets
            .lines()
            .find_map(|line| line.strip_prefix(name))
            .map(str::to_owned)
            .context(name)
    };
    store.nodes.credentials.access_key = value("root_access_key = ")?;
    store.nodes.credentials.secret_key = value("root_secret_key = ")?;
    store.machine(0).daemon.signal(Signal::HUP)?;
    store.wait_for_disks(2).await?;
    let mut ledger = one_object(&store).await?;
    ensure!(store.admin(0).vendors()?.len() == 2 && !store.machine(0).data.join("device").exists());
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    let name = store.vendor(0, 0)?.name;

    store.kill(0)?;
    let mut erase = ullage(&[])?;
    erase.args(["admin", "disk", "erase-shares", "--yes"]);
    faults::run(erase.args([store.path(0, 0), store.path(0, 1)]))?;
    let missing = secret_file.with_extension("missing");
    store.set_flag(0, "--secret-file", missing.display());
    ensure_rejected(&mut store.machine(0).command()?, "node-1 has data of a store")?;
    store.lose_data(0)?;
    ensure_rejected(&mut store.machine(0).command()?, "m0d00 has data of a store")?;
    ensure!(!missing.exists());
    store.set_flag(0, "--secret-file", other_secret.display());
    ensure_rejected(&mut store.machine(0).command()?, "a store with another secret")?;

    store.set_flag(0, "--secret-file", secret_file.display());
    store.remove_flag(0, "--name");
    (0..2).try_for_each(|disk| store.disk(0, disk).unmount())?;
    store.machine(0).spawn()?;
    store.wait_for_log(0, "waiting for a disk").await?;
    // Mounting fails if the mount point was filled.
    (0..2).try_for_each(|disk| store.disk(0, disk).mount())?;
    store.start().await?;
    ledger.check(&store.s3(0)).await?;
    assert_eq!(store.vendor(0, 0)?.name, name);

    store.stop(0).await?;
    store.set_flag(0, "--peers", store.nodes.peers());
    store.start().await?;
    store.stop(0).await?;
    store.remove_flag(0, "--peers");
    for _ in ["with its data directory", "without"] {
        ensure_rejected(
            &mut store.machine(0).command()?,
            &format!("last ran with --peers {}", store.nodes.peers()),
        )?;
        store.lose_data(0)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn blank_disk_beside_an_unmounted_one_creates_no_store() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[Medium::MOUNT, Medium::Directory])? else {
        return Ok(());
    };
    store.machine(0).spawn()?;
    store.wait_for_log(0, "waiting for a disk").await?;
    ensure!(!store.path(0, 0).join("ullage-disk").exists());
    run(&mut init(&store.path(0, 1))?)?;
    store.start().await
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_are_recognised_by_their_identity() -> anyhow::Result<()> {
    let mut other = directories(1)?;
    other.remove_flag(0, "--name");
    other.start().await?;
    let host_name = fs::read_to_string("/proc/sys/kernel/hostname")?;
    ensure!(
        other
            .vendor(0, 0)?
            .name
            .starts_with(&format!("{}:", host_name.trim()))
    );
    other.stop(0).await?;

    // A new store neither adopts the other's metadata nor waits for it.
    let mut store = directories(4)?;
    copy_disk(&other.path(0, 0), &store.path(0, 3))?;
    run(init(&store.path(0, 0))?.args([store.path(0, 1), store.path(0, 2)]))?;
    store.start_machine(0).await?;
    store.wait_for_disks(3).await?;
    let mut ledger = one_object(&store).await?;
    let first = store.vendor(0, 0)?.vendor;
    store.swap((0, 0), (0, 1))?;
    settle::until(settle::deadline(), async || {
        (store.vendor(0, 1)?.vendor == first)
            .then_some(())
            .context("the disk has not moved")
    })
    .await?;
    store.wait_for_disks(3).await?;
    store.stop(0).await?;

    for _ in 4..7 {
        store.add_disk(0, Medium::Directory)?;
    }
    copy_disk(&store.path(0, 0), &store.path(0, 5))?;
    fs::remove_dir(store.path(0, 4))?;
    std::os::unix::fs::symlink(store.path(0, 1), store.path(0, 4))?;
    let identity = store.path(0, 1).join("ullage-disk/identity");
    let intact = fs::read(&identity)?;
    fs::write(&identity, "damaged")?;
    for name in ["identity", "identity-copy"] {
        fs::write(store.path(0, 2).join("ullage-disk").join(name), "")?;
    }
    // The duplicates come before their originals.
    store.machine(0).arguments[1..].reverse();
    store.start_machine(0).await?;
    for (disk, state, cause) in [
        (0, "online", ""),
        (1, "online", ""),
        (2, "failed", "both identity files"),
        (3, "failed", "another store"),
        (4, "failed", "same directory"),
        (5, "failed", "clone"),
        (6, "empty", "disk init"),
    ] {
        wait_for_state(&store, disk, state, cause).await?;
    }
    ensure!(fs::read(&identity)? == intact);
    ensure_empty(&store.path(0, 6))?;
    ensure_rejected(&mut init(&store.path(0, 5))?, "already a disk of a store")?;
    let used = store.path(0, 2).join("ullage-disk");
    let owner = used.metadata()?.uid();
    let sudo = [("SUDO_UID", "1234"), ("SUDO_GID", "1234")];
    run(init(&store.path(0, 2))?.envs(sudo))?;
    assert_eq!(used.metadata()?.uid(), owner);
    run(&mut init(&store.path(0, 6))?)?;
    store.wait_for_disks(4).await?;
    ensure!(store.admin(0).vendors()?.len() == 4);

    store.disk(0, 0).unmount()?;
    wait_for_state(&store, 0, "missing", "no disk is mounted").await?;
    ledger.check(&store.s3(0)).await?;
    store.disk(0, 0).mount()?;
    wait_for_state(&store, 0, "online", "").await?;
    wait_for_state(&store, 5, "failed", "clone").await
}

#[tokio::test(flavor = "multi_thread")]
async fn only_mounted_file_systems_are_taken_into_use() -> anyhow::Result<()> {
    let media = [
        Medium::MOUNT,
        Medium::MOUNT,
        Medium::Directory,
        Medium::Directory,
        Medium::Directory,
        Medium::MOUNT,
    ];
    let Some(mut store) = DiskStore::plan(1, &media)? else {
        return Ok(());
    };
    for (disk, source) in [(3, "unmounted-on-the-host"), (4, "volumes/first/_data")] {
        let source = store.nodes.directory().join(source);
        fs::create_dir_all(&source)?;
        run(Command::new("mount")
            .arg("--bind")
            .arg(source)
            .arg(store.path(0, disk)))?;
    }
    run(Command::new("mount").arg("-oremount,ro").arg(store.path(0, 5)))?;
    store.start_machine(0).await?;
    store.wait_for_disks(3).await?;
    wait_for_state(&store, 2, "empty", "no disk is mounted").await?;
    wait_for_state(&store, 3, "empty", "bind mount").await?;
    wait_for_state(&store, 5, "failed", "Read-only").await?;
    (2..4).try_for_each(|disk| ensure_empty(&store.path(0, disk)))?;

    let fstab = store.nodes.directory().join("fstab");
    fs::write(
        &fstab,
        format!("LABEL=absent {} ext4 nofail", store.path(0, 2).display()),
    )?;
    let script = format!(r#"mount --bind {} /etc/fstab && exec "$0" "$@""#, fstab.display());
    let mut with_fstab = ullage(&["unshare", "--mount", "sh", "-c", &script].map(str::to_owned))?;
    ensure_rejected(
        with_fstab
            .args(["admin", "disk", "init", "--yes"])
            .arg(store.path(0, 2)),
        "nothing is mounted on it",
    )?;

    store.disk(0, 2).replace(Medium::MOUNT)?;
    run(Command::new("mount").arg("-oremount,rw").arg(store.path(0, 5)))?;
    run(init(&store.path(0, 3))?.arg("--owner=1234:5678"))?;
    for name in ["ullage-disk", "ullage-disk/device"] {
        let metadata = store.path(0, 3).join(name).metadata()?;
        assert_eq!((metadata.uid(), metadata.gid()), (1234, 5678));
    }
    store.wait_for_disks(6).await?;
    let mut ledger = one_object(&store).await?;

    // Without --lazy, this succeeds only once the node has closed all files.
    store.disk(0, 0).die()?;
    wait_for_state(&store, 0, "failed", "").await?;
    let path = store.path(0, 0);
    let image = output_within(
        Command::new("sh")
            .args(["-c", r#"losetup -nO BACK-FILE "$(findmnt -no SOURCE "$0")""#])
            .arg(&path),
        ready_deadline(),
    )?;
    settle::until(
        settle::deadline(),
        async || run(Command::new("umount").arg(&path)),
    )
    .await?;
    wait_for_state(&store, 0, "missing", "no disk is mounted").await?;
    ensure_empty(&path)?;
    // A concurrent test's mount namespace may keep the dead file system alive. Removing the mount point unmounts it there too.
    fs::remove_dir(&path)?;
    fs::create_dir(&path)?;
    run(Command::new("mount")
        .arg(String::from_utf8(image.stdout)?.trim())
        .arg(&path))?;
    store.wait_for_disks(6).await?;
    ledger.check(&store.s3(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn disk_that_becomes_read_only_is_reported_read_and_drained() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[Medium::MOUNT, Medium::Directory, Medium::Directory])? else {
        return Ok(());
    };
    // The third path stays unused for now, so every chunk has a copy on the first two.
    run(init(&store.path(0, 0))?.arg(store.path(0, 1)))?;
    store.start_machine(0).await?;
    store.wait_for_disks(2).await?;
    let (admin, s3) = (store.admin(0), store.s3(0));
    admin.run(&["class", "set", "STANDARD", "--copies=2", "--write-quorum=1"])?;
    let mut ledger = Ledger::create(&s3, 1).await?;
    let key = ledger.put(&s3, OBJECT_BYTES).await?;
    settle::until(settle::deadline(), async || {
        ensure!(store.vendor(0, 0)?.room.used > 0, "the disk has no copy");
        Ok(())
    })
    .await?;

    // The kernel rejects `remount,ro` while files are open for writing, so ext4 is made to record an error.
    let script = r#"mount -o remount,errors=remount-ro "$0" &&
        echo test > "/sys/fs/ext4/$(basename "$(findmnt -no SOURCE "$0")")/trigger_fs_error""#;
    run(Command::new("sh").args(["-c", script]).arg(store.path(0, 0)))?;
    let s3 = s3.retrying(Fault::FailedDisk);
    // Recent kernels do not show this state in `statvfs`, so only a write reveals it.
    ledger.put(&s3, OBJECT_BYTES).await?;
    wait_for_state(&store, 0, "read-only", "").await?;
    let failed = store.wait_for_finding(0, "disk_failed").await?;
    ensure!(
        failed.cause.contains(&store.name(0, 0)) && failed.next_step.contains("too few other disks"),
        "{failed:?}"
    );

    store.disk(0, 1).unmount()?;
    wait_for_state(&store, 1, "missing", "no disk is mounted").await?;
    s3.get(BUCKET, &key).await?.expect(200)?;
    store.disk(0, 1).mount()?;

    run(&mut init(&store.path(0, 2))?)?;
    store.wait_for_disks(2).await?;
    // Changes were refused while neither of the first two disks could be written.
    store
        .wait_for_no_finding(0, "metadata_mirror_unreachable")
        .await?;
    // A drain is advised only now that it can finish.
    settle::until(settle::deadline(), async || {
        let findings = admin.findings()?;
        ensure!(
            findings.iter().any(|it| it.next_step.contains("disk drain")),
            "{findings:?}"
        );
        Ok(())
    })
    .await?;
    advice::follow_on_node(&store, Code::DiskFailed, commands::DRAIN_DISK).await?;
    admin.run(&["disk", "drain", "--no-wait", &store.name(0, 0)])?;
    wait_for_state(&store, 0, "removed", "").await?;
    ensure!(store.vendor(0, 2)?.room.used > 0, "the new disk has no copy");
    ledger.check(&s3).await
}

#[tokio::test(flavor = "multi_thread")]
async fn creates_the_store_after_an_interrupted_first_start() -> anyhow::Result<()> {
    let mut store = DiskStore::plan(3, &[Medium::Directory])?.context("directories need no privileges")?;
    // Without the third peer, these two cannot create the store.
    for machine in 0..2 {
        store.machine(machine).spawn()?;
        let key = store
            .path(machine, 0)
            .join("ullage-disk/device/ullage-vendor-key");
        settle::until(ready_deadline(), async || {
            ensure!(key.exists(), "the vendor has not written {key:?}");
            Ok(())
        })
        .await?;
    }
    store.kill(0)?;
    store.lose_data(1)?;

    store.start().await?;
    let mut ledger = Ledger::create(&store.s3(0), 1).await?;
    ledger.put(&store.s3(0), OBJECT_BYTES).await?;
    ledger.check(&store.s3(1)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_backs_up_the_only_write_after_an_idle_minute() -> anyhow::Result<()> {
    let mut store = directories(1)?;
    store.set_flag(0, "--metadata-mirror", false);
    store.start().await?;
    let mut ledger = Ledger::create(&store.s3(0), 1).await?;
    wait_for_backup(&store.admin(0))?;
    // By then the vendor has stopped polling for backup orders, and its heartbeats have slowed down.
    tokio::time::sleep(std::time::Duration::from_secs(70)).await;
    // An inline object does not wake the vendor.
    ledger.put(&store.s3(0), 100).await?;
    store.stop(0).await?;

    store.lose_data(0)?;
    store.set_flag(0, "--restore-from", "vendors");
    store.machine(0).spawn()?;
    accept_complete_preview(&store.admin(0)).await?;
    store.start().await?;
    ledger.check(&store.s3(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_waits_for_a_disk_that_spins_up() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan_in_memory(1, &[Medium::Fuse])? else {
        return Ok(());
    };
    store.set_flag(0, "--metadata-mirror", false);
    store.start().await?;
    let mut ledger = Ledger::create(&store.s3(0), 1).await?;
    ledger.put(&store.s3(0), OBJECT_BYTES).await?;
    wait_for_backup(&store.admin(0))?;
    store.stop(0).await?;
    store.lose_data(0)?;
    store.set_flag(0, "--restore-from", "vendors");

    store.disk(0, 0).hang().await?;
    store.machine(0).spawn()?;
    tokio::time::sleep(std::time::Duration::from_secs(18)).await;
    store.disk(0, 0).resume()?;
    accept_complete_preview(&store.admin(0)).await?;
    store.start().await?;
    let log = store.log(0)?;
    ensure!(!log.contains("does not respond"), "{log}");
    ledger.check(&store.s3(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn hung_disk_blocks_neither_the_start_nor_the_exit() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[Medium::Fuse; 3])? else {
        return Ok(());
    };
    let mut standalone = Standalone::start(Options {
        devices_per_vendor: 1,
        ..Options::default().at(&store.nodes.directory().join("standalone"))
    })
    .await?;
    standalone.stop().await?;
    let directory = layout::vendors(standalone.data()).join("v1");
    fs::remove_dir_all(&directory)?;
    let mut vendor = Disk::create(directory, Medium::Fuse)?;
    vendor.hang().await?;
    store.disk(0, 2).hang().await?;
    tokio::try_join!(store.start(), standalone.restart())?;

    wait_for_state(&store, 2, "hung", "").await?;
    let unused = store.wait_for_finding(0, "disk_unused").await?;
    ensure!(
        unused.cause.contains(&store.name(0, 2)) && unused.cause.contains("because it does not respond"),
        "{unused:?}"
    );
    // The blocked poll never returns, but the path is polled again.
    store.disk(0, 2).replace(Medium::Fuse)?;
    store.wait_for_disks(3).await?;
    store.stop(0).await?;

    run(Command::new("sh")
        .arg("-c")
        .arg(format!("kill -HUP {}", standalone.pid()?)))?;
    settle::until(settle::deadline(), async || {
        let status = Admin::for_standalone(&standalone)?.status()?;
        ensure!(
            status.finding("vendor_offline").is_some(),
            "{:?}",
            status.findings
        );
        ensure!(standalone.log()?.contains("does not respond"));
        Ok(())
    })
    .await?;
    standalone.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn device_vendor_beside_disks_starts_with_current_settings_once_its_files_are_repaired()
-> anyhow::Result<()> {
    let mut store = directories(2)?;
    let devices = ["first-device", "second-device"].map(|name| store.nodes.directory().join(name));
    devices.iter().try_for_each(fs::create_dir)?;
    let tables = devices.map(|path| format!("[[device]]\npath = {path:?}\n"));
    let settings = store.nodes.directory().join("node.toml");
    fs::write(&settings, &tables[0])?;
    store.set_flag(0, "--config", settings.display());
    store.start().await?;
    store.nodes.start_until_joined(3).await?;
    store.stop(0).await?;

    let key = store.machine(0).data.join("vendor/key");
    let intact = std::fs::read(&key)?;
    std::fs::write(&key, "damaged")?;
    store.start().await?;
    store.wait_for_log(0, "continuing without the vendor in").await?;
    store.wait_for_finding(0, "vendor_offline").await?;

    fs::write(&settings, tables.concat())?;
    store.machine(0).daemon.signal(Signal::HUP)?;
    store.wait_for_log(0, "received SIGHUP").await?;
    std::fs::write(&key, intact)?;
    let admin = store.admin(0);
    settle::until(settle::deadline(), async || {
        let status = admin.status()?;
        ensure!(
            status.finding("vendor_offline").is_none(),
            "{:?}",
            status.findings
        );
        let vendors = admin.vendors()?;
        ensure!(
            vendors.iter().any(|vendor| vendor.devices.len() == 2),
            "{vendors:?}"
        );
        Ok(())
    })
    .await?;
    store.stop(0).await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_moves_from_devices_to_disks_on_the_same_paths() -> anyhow::Result<()> {
    let mut store = directories(2)?;
    let paths = [0, 1].map(|disk| store.path(0, disk));
    let flags = |flag: &str| paths.each_ref().map(|path| format!("{flag}={}", path.display()));
    store.remove_flag(0, "--disk");
    store.set_flag(0, "--peers", format!("{}:{NODE_PORT}", store.nodes.ip(1)));
    store.nodes.start_until_joined(1).await?;
    store.nodes.wait_until_serving([0]).await?;
    let admin = store.admin(0);
    admin.run(&["class", "set", "STANDARD", "--yes", "--copies=1"])?;
    let mut ledger = one_object(&store).await?;
    store.stop(0).await?;

    store
        .machine(0)
        .arguments
        .extend([flags("--device"), flags("--disk")].concat());
    store.start().await?;
    store.nodes.start_until_joined(3).await?;
    admin.run(&["vendor", "drain", "node-1", "--wait"])?;
    admin.run(&["vendor", "remove", "node-1"])?;
    store.wait_for_log(0, "--device can be dropped").await?;
    store.stop(0).await?;

    store.remove_flag(0, "--device");
    store.remove_flag(0, "--peers");
    let data = store.machine(0).data.clone();
    for old in [
        data.join("device"),
        data.join("vendor"),
        paths[0].join("segments"),
        paths[1].join("segments"),
    ] {
        fs::remove_dir_all(old)?;
    }
    store.start().await?;
    ensure!(!data.join("vendor").exists());
    ledger.check(&store.s3(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn standalone_store_moves_to_disks() -> anyhow::Result<()> {
    let mut standalone = Standalone::start(Options::single()).await?;
    let content = Content::new(1, "old", OBJECT_BYTES);
    standalone.s3()?.create_bucket(nodes::BUCKET).await?;
    standalone
        .s3()?
        .put(nodes::BUCKET, "old", Body::Content(content))
        .await?;
    standalone.stop().await?;
    // The old vendor starts when its directory returns.
    let directory = layout::vendors(standalone.data()).join("v1");
    fs::rename(&directory, directory.with_extension("disk"))?;
    let mut nodes = with_one_disk(standalone.data())?;
    wait_for_log(&nodes.machines[0].daemon, "disk is in use").await?;
    fs::rename(directory.with_extension("disk"), &directory)?;
    let read = async |nodes: &Nodes| {
        settle::during(Fault::Restart, ready_deadline(), async || {
            nodes.s3(0).check(nodes::BUCKET, "old", content).await
        })
        .await
    };
    nodes.start_until_joined(2).await?;
    read(&nodes).await?;
    nodes.admin(0).run(&["vendor", "drain", "v1", "--wait"])?;
    nodes.admin(0).run(&["vendor", "remove", "v1"])?;
    nodes.machines[0].daemon.stop().await?;
    fs::remove_dir_all(layout::vendors(standalone.data()))?;
    nodes.start_until_joined(1).await?;
    read(&nodes).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn store_from_before_disks_existed_accepts_one() -> anyhow::Result<()> {
    let data = tempfile::tempdir()?;
    let archive = clients::repository().join("integration/tests/released/816675d/data.tar.gz");
    run(Command::new("tar")
        .args([
            "--no-same-owner",
            "--strip-components=1",
            "--exclude=vendors",
            "-xzf",
        ])
        .arg(archive)
        .arg("-C")
        .arg(data.path()))?;
    let mut nodes = with_one_disk(data.path())?;
    nodes.machines[0].daemon.wait_ready(ready_deadline()).await?;
    wait_for_log(&nodes.machines[0].daemon, "disk is in use").await
}

/// Starts a node without `--peers` on the directory of a standalone store.
fn with_one_disk(standalone: &Path) -> anyhow::Result<Nodes> {
    let mut nodes = Nodes::plan(1, Some(standalone))?;
    let disk = format!("--disk={}/disk", nodes.directory().display());
    let machine = &mut nodes.machines[0];
    machine.arguments.retain(|it| !it.starts_with("--peers"));
    machine.arguments.push(disk);
    machine.spawn()?;
    Ok(nodes)
}

#[test]
fn disk_setting_is_validated_in_every_form_without_writing() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let check = |settings: &str| {
        fs::write(directory.path().join("node.toml"), settings)?;
        let mut command = ullage(&[])?;
        command.current_dir(&directory).args([
            "node",
            "--check-config",
            "--config=node.toml",
            "--data=data",
            "--secret-file=secret",
        ]);
        anyhow::Ok(command)
    };
    run(&mut check(
        "disk = ['a', 'b,capacity=1TB,keep_free=10%', { path = 'c', class = 'hdd' }]",
    )?)?;
    run(&mut check("[[disk]]\npath = 'a'\ncapacity = '2GiB'")?)?;
    run(check("")?.env("ULLAGE_DISK", "a; b,class=hdd"))?;
    for (settings, expected) in [
        ("disk = ['a', './a/']", "listed twice"),
        ("disk = ['a,b']", "its own --disk"),
        ("disk = ['a{1...4}']", "not expanded"),
        (
            "disk = ['a,capacity=5']",
            "--disk a: 5 bytes is below the minimum",
        ),
        ("disk = ['a']\npeers = ['127.0.0.1']", "`address` is required"),
        ("", "needs --disk"),
    ] {
        ensure_rejected(&mut check(settings)?, expected)?;
    }
    ensure!(fs::read_dir(&directory)?.count() == 1);
    Ok(())
}
