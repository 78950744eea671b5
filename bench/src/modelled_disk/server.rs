//! `bench spinning-disk`: the process that mounts one modelled disk, serves it and removes it again.
//!
//! The disk's contents are in memory, so the machine's real disk adds no noise. This process never opens a file on the modelled disk:
//! if it were killed during such a call, it would wait for itself forever.

use super::fuse::DiskFiles;
use super::{MODEL_DIRECTORY, MOUNT_DIRECTORY, Settings, output_of, stop_signal};
use anyhow::{Context as _, ensure};
use rustix::fs::{MemfdFlags, memfd_create};
use std::fs::File;
use std::io::Write as _;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use ullage_model::units::parse_bytes;

/// A real drive does not wait for the CPU.
const NICENESS: i32 = -15;

#[derive(clap::Args)]
pub struct Options {
    /// The disk is mounted at DIRECTORY/mount, and DIRECTORY/model/counts has its counts as JSON. Appending the line
    /// `OFFSET DELAY_MS` to DIRECTORY/model/bad-sectors makes reads of that byte fail after the delay, until it is written.
    #[arg(long)]
    directory: PathBuf,
    /// Size of the disk. Every block that is written takes memory.
    #[arg(long, default_value = "32GiB", value_parser = parse_bytes)]
    capacity: u64,
    /// Also stop when standard input is closed [default: only on a signal].
    #[arg(long)]
    until_eof: bool,
    #[command(flatten)]
    settings: Settings,
}

pub async fn run(options: &Options) -> anyhow::Result<()> {
    ensure!(
        rustix::process::geteuid().is_root(),
        "the modelled disk needs a loop device; run this command as root"
    );
    let stopped = stop_signal()?;
    if let Err(error) = rustix::process::setpriority_process(None, NICENESS) {
        eprintln!("cannot raise the modelled disk's priority, so it is slower on a busy machine: {error}");
    }
    let mut cleanup = Cleanup(Vec::new());
    mount(options, &mut cleanup)?;
    writeln!(
        std::io::stdout(),
        "mounted at {}",
        options.directory.join(MOUNT_DIRECTORY).display()
    )?;
    let (sender, closed) = tokio::sync::oneshot::channel();
    if options.until_eof {
        std::thread::spawn(move || sender.send(std::io::copy(&mut std::io::stdin(), &mut std::io::sink())));
    }
    tokio::select! {
        () = stopped => {}
        _ = closed, if options.until_eof => {}
    }
    Ok(())
}

fn mount(options: &Options, cleanup: &mut Cleanup) -> anyhow::Result<()> {
    let model = options.directory.join(MODEL_DIRECTORY);
    let mount = options.directory.join(MOUNT_DIRECTORY);
    std::fs::create_dir_all(&options.directory)?;
    create_directory(model.clone(), cleanup)?;
    let files = DiskFiles::start(
        formatted_image(options.capacity)?,
        options.settings.standby(),
        options.settings.open_trace()?,
    )?;
    let session = fuser::spawn_mount(files, &model, &fuser::Config::default())
        .context("cannot mount a FUSE file system")?;
    cleanup.push(move || session.umount_and_join());

    let device = output_of(
        Command::new("losetup")
            .args(["--find", "--show", "--direct-io=on"])
            .arg(model.join("disk")),
    )?;
    let attached = device.clone();
    cleanup.push(move || output_of(Command::new("losetup").args(["--detach", &attached])));
    configure_queue(&device, options.settings.read_ahead, cleanup)?;

    // Removing this directory also unmounts the disk in mount namespaces that have copied it, which releases the loop device.
    create_directory(mount.clone(), cleanup)?;
    output_of(
        Command::new("mount")
            .args(["-t", "ext4", "-o", "noinit_itable", &device])
            .arg(&mount),
    )?;
    cleanup.push(move || output_of(Command::new("umount").arg("--lazy").arg(mount)));
    Ok(())
}

fn create_directory(path: PathBuf, cleanup: &mut Cleanup) -> anyhow::Result<()> {
    std::fs::create_dir(&path).with_context(|| format!("cannot create {}", path.display()))?;
    cleanup.push(move || std::fs::remove_dir(path));
    Ok(())
}

fn formatted_image(bytes: u64) -> anyhow::Result<File> {
    let image = File::from(memfd_create("modelled-disk", MemfdFlags::CLOEXEC)?);
    image.set_len(bytes)?;
    let path = format!("/proc/{}/fd/{}", std::process::id(), image.as_raw_fd());
    // The image reads as zeros, so neither the inode tables nor the journal need to be initialised, now or later.
    let arguments = "-q -F -T default -m 0 -E lazy_itable_init=1,lazy_journal_init=1";
    output_of(Command::new("mkfs.ext4").args(arguments.split(' ')).arg(path))?;
    Ok(image)
}

fn configure_queue(device: &str, read_ahead_bytes: u64, cleanup: &mut Cleanup) -> anyhow::Result<()> {
    let sysfs = Path::new("/sys/block").join(device.trim_start_matches("/dev/"));
    ensure!(
        std::fs::read_to_string(sysfs.join("loop/dio"))?.trim() == "1",
        "{device} does not use direct I/O, so it would send only one request at a time"
    );
    // Writeback throttling has the kernel's default for rotational devices.
    for (name, value) in [
        ("rotational", 1),
        ("read_ahead_kb", read_ahead_bytes >> 10),
        ("wbt_lat_usec", 75_000),
    ] {
        let path = sysfs.join("queue").join(name);
        let previous = match std::fs::read(&path) {
            // Not every kernel throttles writeback.
            Err(_) if name == "wbt_lat_usec" => continue,
            previous => previous?,
        };
        std::fs::write(&path, value.to_string())
            .with_context(|| format!("cannot write {}", path.display()))?;
        // A loop device keeps these settings for its next user.
        cleanup.push(move || std::fs::write(path, previous));
    }
    Ok(())
}

type Step = Box<dyn FnOnce() -> anyhow::Result<()>>;

/// Runs its steps in reverse order when it is dropped.
struct Cleanup(Vec<Step>);

impl Cleanup {
    fn push<T, E: Into<anyhow::Error>>(&mut self, step: impl FnOnce() -> Result<T, E> + 'static) {
        self.0
            .push(Box::new(move || step().map(drop).map_err(Into::into)));
    }
}

impl Drop for Cleanup {
    fn drop(&mut self) {
        // All steps run before anything is printed, because printing panics if the terminal is gone.
        let errors: Vec<_> = self.0.drain(..).rev().filter_map(|step| step().err()).collect();
        for error in errors {
            eprintln!("cannot remove a part of the modelled disk: {error:#}");
        }
    }
}
