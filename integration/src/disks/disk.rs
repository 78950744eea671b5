//! A mount point with a disk that can die, hang, be unmounted and be replaced.

use super::Drive;
use crate::clients::find;
use crate::daemon::ready_deadline;
use crate::faults::{FileSystem, LoopFileSystem, run, shut_down};
use crate::settle;
use anyhow::{Context as _, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

/// The directory beside the mount points that holds the images.
pub(super) const IMAGES: &str = "images";
const MOUNT_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// What a disk is made of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Medium {
    /// Needs no privileges, but can neither die nor hang.
    Directory,
    /// A sparse image on a loop device. It can die.
    Ext4 { mib: u64 },
    /// A directory that bindfs serves. It can die and hang, and cannot punch holes.
    Fuse,
}

impl Medium {
    /// For tests in which the size does not matter.
    pub const MOUNT: Self = Self::Ext4 { mib: 1024 };

    /// Returns the reason why such a disk cannot be created on this machine, if any.
    #[must_use]
    pub fn unavailable(self) -> Option<String> {
        match self {
            Self::Directory => None,
            Self::Ext4 { .. } => LoopFileSystem::unavailable(FileSystem::Ext4),
            Self::Fuse => {
                let can_mount = rustix::process::geteuid().is_root() && Path::new("/dev/fuse").exists();
                (!can_mount || find("bindfs").is_none())
                    .then(|| "needs bindfs, /dev/fuse and root".to_owned())
            }
        }
    }
}

/// Dropping a disk unmounts it. Drop it before the processes that use it, which may be unable to exit while it hangs.
pub struct Disk {
    path: PathBuf,
    medium: Medium,
    /// The image or directory with the disk's contents. A [`Medium::Directory`] is there only while it is unmounted.
    backing: PathBuf,
    is_mounted: bool,
    is_dead: bool,
    is_hung: bool,
    /// The bindfs processes. The last one serves the current mount, and the others serve files that are still open.
    servers: Vec<Child>,
    drive: Option<Drive>,
}

impl Disk {
    /// Mounts an empty disk at `path`. Its contents are stored beside `path`.
    pub fn create(path: PathBuf, medium: Medium) -> anyhow::Result<Self> {
        fs::create_dir_all(&path)?;
        let mut disk = Self {
            path,
            medium,
            backing: PathBuf::new(),
            is_mounted: false,
            is_dead: false,
            is_hung: false,
            servers: Vec::new(),
            drive: None,
        };
        disk.replace(medium)?;
        Ok(disk)
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    #[must_use]
    pub fn medium(&self) -> Medium {
        self.medium
    }

    /// Returns the size of the file system, as `df` shows it.
    pub fn size_bytes(&self) -> anyhow::Result<u64> {
        let found = rustix::fs::statvfs(&self.path)?;
        Ok(found.f_blocks * found.f_frsize)
    }

    pub(crate) fn works(&self) -> bool {
        self.is_mounted && !self.is_dead && !self.is_hung
    }

    /// Makes all I/O fail, also on open files. The disk stays mounted.
    pub fn die(&mut self) -> anyhow::Result<()> {
        // Otherwise this would shut down the file system that contains the mount point.
        ensure!(self.has_own_file_system()?, "{:?} is not a mount", self.path);
        match self.medium {
            Medium::Directory => bail!("a directory cannot die; use Medium::MOUNT"),
            Medium::Ext4 { .. } => shut_down(&File::open(&self.path)?)?,
            Medium::Fuse => {
                let mut server = self.servers.pop().context("bindfs is not running")?;
                server.kill()?;
                server.wait()?;
            }
        }
        self.is_dead = true;
        self.is_hung = false;
        Ok(())
    }

    /// Blocks every operation that the kernel cannot serve from its cache, until [`Disk::resume`].
    pub async fn hang(&mut self) -> anyhow::Result<()> {
        let pid = self.signal_server(Signal::STOP)?;
        self.is_hung = true;
        settle::until(ready_deadline(), async || {
            for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
                let status = fs::read_to_string(thread?.path().join("status"))?;
                ensure!(status.contains("State:\tT"), "a thread of bindfs is running");
            }
            Ok(())
        })
        .await
    }

    pub fn resume(&mut self) -> anyhow::Result<()> {
        self.is_hung = false;
        self.signal_server(Signal::CONT).map(drop)
    }

    /// Leaves an empty mount point. Open files stay usable, as after `umount -l`.
    pub fn unmount(&mut self) -> anyhow::Result<()> {
        if !self.is_mounted {
            return Ok(());
        }
        if self.medium == Medium::Directory {
            // The test may have deleted the directory.
            fs::create_dir_all(&self.path)?;
            fs::rename(&self.path, &self.backing)?;
            fs::create_dir_all(&self.path)?;
        } else {
            run(Command::new("umount")
                .args(["--lazy", "--no-canonicalize"])
                .arg(&self.path))?;
        }
        self.is_mounted = false;
        self.drive = None;
        Ok(())
    }

    /// Brings the same disk back after [`Disk::unmount`] or [`Disk::die`].
    pub fn mount(&mut self) -> anyhow::Result<()> {
        self.unmount()?;
        match self.medium {
            Medium::Directory => fs::rename(&self.backing, &self.path)
                .with_context(|| format!("{:?} was written to while it was unmounted", self.path))?,
            Medium::Ext4 { .. } => self.mount_image()?,
            Medium::Fuse => self.start_server()?,
        }
        self.is_mounted = true;
        self.is_dead = false;
        self.is_hung = false;
        Ok(())
    }

    /// Mounts a new, empty disk at the same path.
    pub fn replace(&mut self, medium: Medium) -> anyhow::Result<()> {
        self.unmount()?;
        if self.backing.is_file() {
            fs::remove_file(&self.backing)?;
        }
        self.medium = medium;
        self.is_dead = false;
        self.backing = self.new_backing();
        if let Medium::Ext4 { mib } = medium {
            fs::create_dir_all(self.path.with_file_name(IMAGES))?;
            File::create(&self.backing)?.set_len(mib << 20)?;
            // The defaults for a small image would give it small blocks and far more overhead than a real disk has.
            let options = "-q -F -m 0 -b 4096 -i 65536 -J size=4 -O ^resize_inode";
            run(Command::new("mkfs.ext4")
                .args(options.split(' '))
                .arg(&self.backing))?;
        } else {
            fs::create_dir(&self.backing)?;
        }
        self.mount()
    }

    /// Copies the image of a mounted [`Medium::Ext4`], and returns the copy's path. No process may write meanwhile.
    pub fn snapshot(&self) -> anyhow::Result<PathBuf> {
        rustix::fs::syncfs(File::open(&self.path)?)?;
        let copy = self.new_backing();
        run(Command::new("cp").arg(&self.backing).arg(&copy))?;
        Ok(copy)
    }

    /// Mounts a copy of any disk's [`Disk::snapshot`] in place of this disk.
    pub fn restore(&mut self, snapshot: &Path) -> anyhow::Result<()> {
        self.unmount()?;
        self.replace_image(snapshot)?;
        self.mount()
    }

    /// Moves a mounted [`Medium::Ext4`] to a [`Drive`], until it is unmounted. No process may use the disk meanwhile.
    pub fn attach_drive(&mut self) -> anyhow::Result<()> {
        let copy = self.snapshot()?;
        self.unmount()?;
        fs::remove_file(std::mem::replace(&mut self.backing, copy))?;
        self.drive = Some(Drive::mount(&self.backing, &self.path)?);
        self.is_mounted = true;
        Ok(())
    }

    pub fn drive(&mut self) -> anyhow::Result<&mut Drive> {
        self.drive.as_mut().context("the disk has no drive")
    }

    fn replace_image(&mut self, source: &Path) -> anyhow::Result<()> {
        let copy = self.new_backing();
        run(Command::new("cp").arg(source).arg(&copy))?;
        Ok(fs::remove_file(std::mem::replace(&mut self.backing, copy))?)
    }

    /// Exchanges the disks of two mount points.
    pub(super) fn swap(&mut self, other: &mut Self) -> anyhow::Result<()> {
        self.unmount()?;
        other.unmount()?;
        std::mem::swap(self, other);
        std::mem::swap(&mut self.path, &mut other.path);
        self.mount()?;
        other.mount()
    }

    fn mount_image(&mut self) -> anyhow::Result<()> {
        if self.is_dead {
            // While a file is open, mounting the same image would return the dead file system. A real disk returns as a new device too.
            self.replace_image(&self.backing.clone())?;
        }
        run(Command::new("mount")
            .args(["-t", "ext4", "-o", "loop,noinit_itable,no_prefetch_block_bitmaps"])
            .arg(&self.backing)
            .arg(&self.path))
    }

    fn start_server(&mut self) -> anyhow::Result<()> {
        let mut command = Command::new(find("bindfs").context("bindfs is not installed")?);
        command.arg("-f").arg(&self.backing).arg(&self.path);
        self.servers.push(command.spawn().context("start bindfs")?);
        self.is_hung = false;
        let started = Instant::now();
        while !self.has_own_file_system()? {
            ensure!(
                started.elapsed() < ready_deadline(),
                "bindfs has not mounted {:?}",
                self.path
            );
            std::thread::sleep(MOUNT_POLL_INTERVAL);
        }
        Ok(())
    }

    fn has_own_file_system(&self) -> anyhow::Result<bool> {
        let parent = self.path.parent().context("the mount point has no parent")?;
        Ok(self.is_hung || fs::metadata(&self.path)?.dev() != fs::metadata(parent)?.dev())
    }

    /// Returns the server's process ID.
    fn signal_server(&self, signal: Signal) -> anyhow::Result<u32> {
        let server = self.servers.last().filter(|_| self.medium == Medium::Fuse);
        let server = server.context("only a working Medium::Fuse can hang")?;
        kill_process(Pid::from_child(server), signal)?;
        Ok(server.id())
    }

    fn new_backing(&self) -> PathBuf {
        let name = format!("backing-{:016x}", rand::random::<u64>());
        match self.medium {
            Medium::Ext4 { .. } => self.path.with_file_name(IMAGES).join(name),
            Medium::Directory | Medium::Fuse => self.path.with_file_name(name),
        }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        for server in &mut self.servers {
            if let Err(error) = server.kill().and_then(|()| server.wait()) {
                eprintln!("cannot kill bindfs: {error}");
            }
        }
        if self.medium != Medium::Directory
            && let Err(error) = self.unmount()
        {
            eprintln!("{error:#}");
        }
    }
}
