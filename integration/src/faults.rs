//! Fault injection: flipped bits in segment files, and file systems that lose power or fill up.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use rand::RngExt as _;
use rand::rngs::StdRng;
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;
use rustix::ioctl;

use crate::clients::{find, skip};
use crate::process::read_sparse;

/// The block size used when scanning a file for non-zero bytes.
const BLOCK_BYTES: usize = 4096;
/// `EXT4_IOC_SHUTDOWN`, `_IOR('X', 125, __u32)` in the kernel's fs/ext4/ext4.h.
const EXT4_IOC_SHUTDOWN: ioctl::Opcode = ioctl::opcode::read::<u32>(b'X', 125);
/// `EXT4_GOING_FLAGS_NOLOGFLUSH`: stop without flushing the journal, as a power cut does.
const NO_LOG_FLUSH: u32 = 2;
/// Shows the process a limit of `$0` bytes in both cgroup versions, in a private mount namespace.
const WITH_LIMIT: &str = "g=/sys/fs/cgroup; mount -t tmpfs none $g && mkdir $g/memory && echo $0 > $g/memory.max \
                          && cp $g/memory.max $g/memory/memory.limit_in_bytes && exec \"$@\"";

/// Returns the command line that runs a program as if its container had `limit_mib` of memory. The limit is not enforced.
/// Skips the test and returns `None` without the permission for it.
#[must_use]
pub fn memory_limit_wrapper(limit_mib: u64) -> Option<Vec<String>> {
    let limit_bytes = (limit_mib << 20).to_string();
    let wrapper = [
        "unshare",
        "--map-root-user",
        "--mount",
        "sh",
        "-c",
        WITH_LIMIT,
        &limit_bytes,
    ];
    if let Err(error) = run(Command::new(wrapper[0]).args(&wrapper[1..]).arg("true")) {
        let reason = format!("needs permission to mount in a user namespace: {error:#}");
        skip("a container's memory limit", &reason);
        return None;
    }
    Some(wrapper.map(str::to_owned).to_vec())
}

/// Builds the preload library that skews a process's wall clock into `directory`. Returns `None` if there is
/// no C compiler.
///
/// # Errors
/// If it cannot be compiled.
pub fn build_clock_skew_library(directory: &Path) -> anyhow::Result<Option<PathBuf>> {
    build_library("wrong_clock", directory)
}

/// Builds `switched_faults.c` into `directory`, and returns the environment that loads it and points `variable` at the file of
/// the same name there. Returns `None` if there is no C compiler.
///
/// # Errors
/// If it cannot be compiled.
pub fn switched_fault(directory: &Path, variable: &str) -> anyhow::Result<Option<Vec<(String, String)>>> {
    Ok(build_library("switched_faults", directory)?.map(|library| {
        let paths = [("LD_PRELOAD", library), (variable, directory.join(variable))];
        let environment = paths.map(|(name, path)| (name.to_owned(), path.display().to_string()));
        environment.into()
    }))
}

/// Builds `slow_reads.c` into `directory`, and returns the environment that loads it. Each byte in `delay_file` then adds a
/// millisecond to the reads that miss RocksDB's cache. Returns `None` if there is no C compiler.
///
/// # Errors
/// If it cannot be compiled.
pub fn slow_reads(
    directory: &Path,
    delay_file: &Path,
) -> anyhow::Result<Option<[(&'static str, PathBuf); 2]>> {
    let library = build_library("slow_reads", directory)?;
    Ok(library.map(|library| {
        [
            ("LD_PRELOAD", library),
            ("READ_DELAY_FILE", delay_file.to_owned()),
        ]
    }))
}

fn build_library(name: &str, directory: &Path) -> anyhow::Result<Option<PathBuf>> {
    compile(name, &["-shared", "-fPIC"], directory.join(format!("{name}.so")))
}

pub(crate) fn build_program(name: &str, directory: &Path) -> anyhow::Result<Option<PathBuf>> {
    compile(name, &[], directory.join(name))
}

pub(crate) fn c_compiler() -> Option<PathBuf> {
    ["cc", "gcc", "clang"].into_iter().find_map(find)
}

fn compile(name: &str, options: &[&str], output: PathBuf) -> anyhow::Result<Option<PathBuf>> {
    let Some(compiler) = c_compiler() else {
        return Ok(None);
    };
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/scripts/{name}.c"));
    let mut command = Command::new(compiler);
    command.args(options).args(["-O1", "-o"]).arg(&output).arg(source);
    let status = command.status().context("start the C compiler")?;
    ensure!(status.success(), "the C compiler failed: {status}");
    Ok(Some(output))
}

/// Returns the environment that skews a process's wall clock by `seconds`, using the library from
/// [`build_clock_skew_library`].
#[must_use]
pub fn clock_skew_environment(library: &Path, seconds: &str) -> Vec<(String, String)> {
    vec![
        ("LD_PRELOAD".to_owned(), library.display().to_string()),
        ("WRONG_CLOCK_SECONDS".to_owned(), seconds.to_owned()),
    ]
}

/// Returns the offsets of the blocks in a file that contain non-zero bytes. The last block may be short.
pub fn written_blocks(path: &Path) -> anyhow::Result<Vec<u64>> {
    let parts = read_sparse(path).with_context(|| format!("read {}", path.display()))?;
    let blocks = parts
        .iter()
        .flat_map(|(start, bytes)| (*start..).step_by(BLOCK_BYTES).zip(bytes.chunks(BLOCK_BYTES)));
    let written = blocks.filter(|(_, block)| ![0; BLOCK_BYTES].starts_with(block));
    Ok(written.map(|(offset, _)| offset).collect())
}

/// Flips one bit of the byte at `offset`.
///
/// # Errors
/// If the file cannot be written, or `offset` is past its end.
pub fn flip_bit(path: &Path, offset: u64, bit: u8) -> anyhow::Result<()> {
    let context = || format!("flip a bit at {offset} of {}", path.display());
    let file = File::options()
        .read(true)
        .write(true)
        .open(path)
        .with_context(context)?;
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).with_context(context)?;
    byte[0] ^= 1 << (bit % 8);
    file.write_all_at(&byte, offset).with_context(context)
}

/// Flips one random bit in a random non-zero block, and returns the byte's offset.
///
/// # Errors
/// If the file has no non-zero block or cannot be written.
pub fn flip_random_bit(path: &Path, random: &mut StdRng) -> anyhow::Result<u64> {
    let blocks = written_blocks(path)?;
    ensure!(!blocks.is_empty(), "{} contains no data", path.display());
    let end = std::fs::metadata(path)?.len();
    let block = blocks[random.random_range(0..blocks.len())];
    let offset = random.random_range(block..(block + BLOCK_BYTES as u64).min(end));
    flip_bit(path, offset, random.random_range(0..8))?;
    Ok(offset)
}

/// Flips a bit in every 16 bytes of every non-zero block. This corrupts every frame of every record, because
/// even a one-byte frame is stored as 17 bytes.
pub fn corrupt_all_frames(path: &Path, random: &mut StdRng) -> anyhow::Result<()> {
    use std::os::unix::fs::FileExt as _;
    let file = std::fs::OpenOptions::new().read(true).write(true).open(path)?;
    for block in written_blocks(path)? {
        let mut bytes = vec![0; BLOCK_BYTES];
        let length = file.read_at(&mut bytes, block)?;
        for group in bytes[..length].chunks_mut(16) {
            let at = random.random_range(0..group.len());
            group[at] ^= 1 << random.random_range(0..8);
        }
        file.write_all_at(&bytes[..length], block)?;
    }
    Ok(())
}

/// A file system that devices may be stored on.
#[derive(Clone, Copy, Debug)]
pub enum FileSystem {
    Ext4,
    Xfs,
    Btrfs,
}

impl FileSystem {
    /// Returns the program that formats an image, and its options.
    fn mkfs(self) -> (&'static str, &'static [&'static str]) {
        match self {
            // Reserve no blocks for root, because the tests run as root and must see a full disk when the
            // reported free space runs out.
            Self::Ext4 => ("mkfs.ext4", &["-q", "-F", "-m", "0"]),
            Self::Xfs => ("mkfs.xfs", &["-q"]),
            Self::Btrfs => ("mkfs.btrfs", &["-q"]),
        }
    }
}

/// A file system in a file, mounted through a loop device. Needs root.
pub struct LoopFileSystem {
    image: PathBuf,
    mount_point: PathBuf,
    mounted: bool,
}

impl LoopFileSystem {
    /// Returns the reason why such a file system cannot be created on this machine, if any.
    #[must_use]
    pub fn unavailable(kind: FileSystem) -> Option<String> {
        if !rustix::process::geteuid().is_root() {
            return Some("needs root to mount".to_owned());
        }
        if !Path::new("/dev/loop-control").exists() {
            return Some("no loop devices".to_owned());
        }
        [kind.mkfs().0, "mount", "umount"]
            .into_iter()
            .find(|program| {
                crate::clients::find(program).is_none() && !Path::new("/usr/sbin").join(program).exists()
            })
            .map(|program| format!("{program} is not installed"))
    }

    /// Creates and mounts a file system of size `bytes` in `directory`.
    pub fn create(kind: FileSystem, directory: &Path, bytes: u64) -> anyhow::Result<Self> {
        let (image, mount_point) = (directory.join("file-system.img"), directory.join("mounted"));
        File::create(&image)
            .context("create the image")?
            .set_len(bytes)
            .context("set the size of the image")?;
        std::fs::create_dir(&mount_point).context("create the mount point")?;
        let (mkfs, options) = kind.mkfs();
        run(Command::new(mkfs).args(options).arg(&image))?;
        let mut file_system = Self {
            image,
            mount_point,
            mounted: false,
        };
        file_system.mount()?;
        Ok(file_system)
    }

    /// Returns the mount point.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.mount_point
    }

    /// Returns the path of the image file. Changes to that file bypass the page cache of the mounted file
    /// system.
    #[must_use]
    pub fn image(&self) -> &Path {
        &self.image
    }

    /// Returns the free bytes that `df` shows once all pending changes are committed.
    pub fn free_bytes(&self) -> anyhow::Result<u64> {
        let directory = File::open(&self.mount_point).context("open the mount point")?;
        rustix::fs::syncfs(&directory).context("syncfs")?;
        let found = rustix::fs::fstatvfs(&directory).context("statvfs")?;
        Ok(found.f_bavail * found.f_frsize)
    }

    /// Creates a file that takes all free space except `left` bytes, and returns its path.
    ///
    /// # Errors
    /// If less than `left` is free, or the allocation fails.
    pub fn fill(&self, left: u64) -> anyhow::Result<PathBuf> {
        let path = self.mount_point.join("owners-file");
        let mut retries = 3;
        loop {
            // This also truncates what a failed attempt has allocated.
            let file = File::create(&path).context("create the owner's file")?;
            let bytes = self.free_bytes()?.checked_sub(left);
            let bytes = bytes.context("the file system is already full")?;
            match fallocate(&file, FallocateFlags::empty(), 0, bytes) {
                // A service has allocated space since the free space was measured.
                Err(Errno::NOSPC) if retries > 0 => retries -= 1,
                result => return result.map(|()| path).context("fill the file system"),
            }
        }
    }

    /// Simulates a power cut on ext4. Every subsequent operation on the file system fails, and data that was
    /// not synced is lost.
    pub fn cut_power(&self) -> anyhow::Result<()> {
        let directory = File::open(&self.mount_point).context("open the mount point")?;
        shut_down(&directory).context("EXT4_IOC_SHUTDOWN")
    }

    /// Unmounts and remounts the file system, which replays the journal.
    ///
    /// # Errors
    /// If a process still has files open in it.
    pub fn remount(&mut self) -> anyhow::Result<()> {
        run(Command::new("umount").arg(&self.mount_point))?;
        self.mounted = false;
        self.mount()
    }

    /// Detaches the file system from its mount point, even while processes have files open in it.
    ///
    /// # Errors
    /// If it is not mounted.
    pub fn unmount(&mut self) -> anyhow::Result<()> {
        run(Command::new("umount").arg("-l").arg(&self.mount_point))?;
        self.mounted = false;
        Ok(())
    }

    /// Mounts the file system again after [`LoopFileSystem::unmount`].
    pub fn mount(&mut self) -> anyhow::Result<()> {
        run(Command::new("mount")
            .args(["-o", "loop"])
            .arg(&self.image)
            .arg(&self.mount_point))?;
        self.mounted = true;
        Ok(())
    }
}

impl Drop for LoopFileSystem {
    fn drop(&mut self) {
        if self.mounted {
            // Unmount lazily, so that a process that failed to exit does not hold the loop device forever.
            let _ = Command::new("umount").arg("-l").arg(&self.mount_point).status();
        }
    }
}

#[allow(unsafe_code)]
pub(crate) fn shut_down(directory: &File) -> rustix::io::Result<()> {
    // SAFETY: the request reads a __u32 of flags through the pointer and writes nothing. `Setter` passes a
    // pointer to a u32 that outlives the call.
    unsafe {
        let request = ioctl::Setter::<EXT4_IOC_SHUTDOWN, u32>::new(NO_LOG_FLUSH);
        ioctl::ioctl(directory, request)
    }
}

pub fn run(command: &mut Command) -> anyhow::Result<()> {
    output_of(command).map(drop)
}

/// As [`run`], and returns the command's trimmed output.
pub(crate) fn output_of(command: &mut Command) -> anyhow::Result<String> {
    // The mount tools are in directories that may be missing from the user's PATH.
    let path = std::env::var("PATH").unwrap_or_default();
    let output = command.env("PATH", format!("{path}:/usr/sbin:/sbin")).output();
    let output = output.with_context(|| format!("start {command:?}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "{command:?}: {}: {stderr}",
        output.status
    );
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write as _;

    #[test]
    fn flips_exactly_one_bit_in_written_block() {
        let directory = tempfile::tempdir().expect("directory");
        let path = directory.path().join("a.seg");
        let mut bytes = vec![0; 5 * BLOCK_BYTES + 100];
        bytes[2 * BLOCK_BYTES + 17] = 9;
        std::fs::write(&path, &bytes).expect("write");
        assert_eq!(written_blocks(&path).expect("blocks"), [2 * BLOCK_BYTES as u64]);
        let offset = flip_random_bit(&path, &mut crate::seed::generator(1, 1)).expect("flip");
        let after = std::fs::read(&path).expect("read");
        let changed: Vec<_> = (0..bytes.len()).filter(|at| bytes[*at] != after[*at]).collect();
        assert_eq!(changed, [usize::try_from(offset).expect("offset")]);
        assert_eq!(offset / BLOCK_BYTES as u64, 2);
        assert_eq!(crate::layout::segment_files(directory.path()), [path]);
    }

    #[test]
    fn power_cut_keeps_only_synced_data() {
        if let Some(reason) = LoopFileSystem::unavailable(FileSystem::Ext4) {
            crate::clients::skip("power_cut_keeps_only_synced_data", &reason);
            return;
        }
        let directory = tempfile::tempdir().expect("directory");
        let mut file_system =
            LoopFileSystem::create(FileSystem::Ext4, directory.path(), 64 << 20).expect("file system");
        let synced = file_system.path().join("synced");
        let mut file = File::create(&synced).expect("file");
        file.write_all(b"kept").expect("write");
        file.sync_all().expect("sync");
        File::open(file_system.path())
            .expect("directory")
            .sync_all()
            .expect("sync");
        let lost = file_system.path().join("lost");
        std::fs::write(&lost, b"gone").expect("write");
        file_system.cut_power().expect("power cut");
        assert!(
            std::fs::write(file_system.path().join("after"), b"x").is_err(),
            "writes must fail after the power cut"
        );
        drop(file);
        file_system.remount().expect("remount");
        assert_eq!(std::fs::read(&synced).expect("read"), b"kept");
        assert!(!lost.exists());
    }
}
