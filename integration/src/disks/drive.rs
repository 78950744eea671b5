//! A spinning drive with bad sectors, slow errors and spin-up, below a real file system and page cache.
//!
//! `faulty_drive.c` serves the drive from its own process. A test that served it from a thread could not be killed while another of
//! its threads waits for the drive.

use crate::faults::{FileSystem, LoopFileSystem, build_program, c_compiler, output_of, run};
use anyhow::{Context as _, ensure};
use rustix::fs::{Advice, fadvise};
use rustix::ioctl;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use ullage_model::limits::BLOCK_BYTES;

/// `FIBMAP` in the kernel's linux/fs.h.
const FIBMAP: ioctl::Opcode = 1;

pub struct Drive(Child);

impl Drive {
    /// Returns the reason why a drive cannot be created on this machine, if any.
    #[must_use]
    pub fn unavailable() -> Option<String> {
        let can_serve = Path::new("/dev/fuse").exists() && c_compiler().is_some();
        LoopFileSystem::unavailable(FileSystem::Ext4)
            .or_else(|| (!can_serve).then(|| "needs /dev/fuse and a C compiler".to_owned()))
    }

    /// Mounts the ext4 `image` at `path`.
    pub(super) fn mount(image: &Path, path: &Path) -> anyhow::Result<Self> {
        let directory = tempfile::tempdir_in(path.parent().context("the mount point has no parent")?)?;
        let program =
            build_program("faulty_drive", directory.path())?.context("a drive needs a C compiler")?;
        let file = directory.path().join("drive");
        File::create(&file)?;
        let mut command = Command::new(program);
        command
            .arg(image)
            .arg(&file)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut drive = Self(command.process_group(0).spawn()?);
        // The first response follows the mount.
        drive.failed_reads()?;
        let attached = output_of(
            Command::new("losetup")
                .args(["--find", "--show", "--direct-io=on"])
                .arg(&file),
        );
        run(Command::new("umount").arg("--lazy").arg(&file))?;
        let device = attached?;
        let queue = Path::new("/sys/block")
            .join(device.trim_start_matches("/dev/"))
            .join("queue");
        let options = [
            "-t",
            "ext4",
            "-o",
            "noinit_itable,no_prefetch_block_bitmaps",
            &device,
        ];
        let mounted = run(Command::new("mount").args(options).arg(path));
        // A device that is in use is detached when its file system is unmounted.
        run(Command::new("losetup").args(["--detach", &device]))?;
        mounted?;
        fs::write(queue.join("rotational"), "1")?;
        Ok(drive)
    }

    /// Makes reads of the block at `offset` of the file at `path` fail after `delay`, until the block is written. The file is evicted
    /// from the page cache.
    pub fn break_sector(&mut self, path: &Path, offset: u64, delay: Duration) -> anyhow::Result<()> {
        let file = File::open(path).with_context(|| format!("open {path:?}"))?;
        file.sync_all()?;
        let block = physical_block(&file, offset)?;
        ensure!(block > 0, "{path:?} has no data at {offset}");
        self.send(&format!("bad {} {}", block * BLOCK_BYTES, delay.as_millis()))?;
        Ok(fadvise(&file, 0, None, Advice::DontNeed)?)
    }

    /// Makes the next read or write wait for `spin_up`.
    pub fn spin_down(&mut self, spin_up: Duration) -> anyhow::Result<()> {
        self.send(&format!("sleep {}", spin_up.as_millis())).map(drop)
    }

    /// Returns the number of attempts to read a bad sector, including the kernel's.
    pub fn failed_reads(&mut self) -> anyhow::Result<u64> {
        self.send("count")
    }

    fn send(&mut self, command: &str) -> anyhow::Result<u64> {
        let (input, output) = self
            .0
            .stdin
            .as_mut()
            .zip(self.0.stdout.as_mut())
            .context("the drive has no pipes")?;
        input.write_all(format!("{command}\n").as_bytes())?;
        let mut response = String::new();
        BufReader::new(output).read_line(&mut response)?;
        response.trim().parse().context("the drive has exited")
    }
}

impl Drop for Drive {
    fn drop(&mut self) {
        if let Err(error) = self.0.kill().and_then(|()| self.0.wait()) {
            eprintln!("cannot stop a drive: {error}");
        }
    }
}

/// Returns 0 for a hole.
#[allow(unsafe_code)]
fn physical_block(file: &File, offset: u64) -> anyhow::Result<u64> {
    let mut block = i32::try_from(offset / BLOCK_BYTES)?;
    // SAFETY: the request reads and writes one int through the pointer, which outlives the call.
    unsafe { ioctl::ioctl(file, ioctl::Updater::<FIBMAP, i32>::new(&mut block)) }.context("FIBMAP")?;
    Ok(u64::try_from(block)?)
}
