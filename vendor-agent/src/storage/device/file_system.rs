//! Detects the features of a device's file system, and classifies its errors.
//!
//! A device needs only files that can be written, synced, truncated, renamed and removed. Hole punching,
//! preallocation and direct I/O are used where they are supported. NFS before version 4.2, many SMB shares
//! and most FUSE file systems support none of them.

use rustix::fs::FallocateFlags;
use rustix::io::Errno;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::path::Path;
use ullage_model::limits::BLOCK_BYTES;
use ullage_transport::file_system::{self, BTRFS, Preallocation, ZFS};
use ullage_transport::whole_file;

/// ext4, XFS, Btrfs and tmpfs, which all support hole punching and preallocation.
const FULL_FEATURED: [u32; 4] = [0xef53, 0x5846_5342, BTRFS, 0x0102_1994];
/// NFS, CIFS and SMB2.
pub(super) const NFS_AND_SMB: [u32; 3] = [0x6969, 0xff53_4d42, 0xfe53_4d42];
/// FUSE, 9P and CephFS.
const OTHER_REMOTE: [u32; 3] = [0x6573_5546, 0x0102_1997, 0x00c3_6400];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FileSystem {
    magic: u32,
    /// `FALLOC_FL_PUNCH_HOLE` works.
    pub(super) punches: bool,
    /// `fallocate` works, so a write into a segment does not run out of space.
    pub(super) preallocates: bool,
    /// As on ZFS, neither `fallocate` nor zeros occupy space, and overwriting a block needs a free one.
    pub(super) is_thin: bool,
}

impl FileSystem {
    /// Probes the file system of `directory` with a scratch file. If it is too full for that, infers the
    /// features from its type.
    pub(super) fn of(directory: &Path) -> io::Result<Self> {
        let magic = file_system::magic(directory)?;
        let by_type = FULL_FEATURED.contains(&magic);
        let path = directory.join("punch.tmp");
        let probed = File::create(&path).and_then(|file| {
            let preallocation = file_system::preallocate(&file, BLOCK_BYTES);
            let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            let punches = match rustix::fs::fallocate(&file, flags, 0, BLOCK_BYTES) {
                Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => Ok(false),
                punched => punched.map(|()| true),
            };
            drop(file);
            std::fs::remove_file(&path)?;
            Ok((preallocation?, punches?))
        });
        match probed {
            Ok((preallocation, punches)) => Ok(Self {
                magic,
                punches,
                preallocates: preallocation == Preallocation::Reserved,
                is_thin: preallocation == Preallocation::Ignored,
            }),
            Err(error) if is_out_of_space(&error) => Ok(Self {
                magic,
                punches: by_type,
                preallocates: by_type,
                is_thin: magic == ZFS,
            }),
            Err(error) => Err(error),
        }
    }

    /// Returns a number that is equal for paths that share their free space. `device` is the `st_dev` of `path`, which differs
    /// between Btrfs subvolumes, and between the datasets of a ZFS pool.
    pub(super) fn share(self, path: &Path, device: u64) -> u64 {
        if !self.is_btrfs() && !self.is_zfs() {
            return device;
        }
        mounted_share(path).unwrap_or_else(|error| {
            tracing::warn!(%error, path = %path.display(), "cannot find the mount in /proc; space that subvolumes or datasets share is counted twice");
            device
        })
    }

    pub(super) fn is_zfs(self) -> bool {
        self.magic == ZFS
    }

    pub(super) fn is_btrfs(self) -> bool {
        self.magic == BTRFS
    }

    /// Returns whether a file may get another inode number when the kernel evicts it from its cache, as on
    /// exFAT, FUSE and some SMB mounts.
    pub(super) fn may_renumber_inodes(self) -> bool {
        !FULL_FEATURED.contains(&self.magic) && !self.is_zfs()
    }

    /// Returns whether a server or a user-space process serves the files. If so, any call can block, even
    /// `close` and a read of cached pages.
    pub(super) fn is_remote(self) -> bool {
        self.is_nfs_or_smb() || OTHER_REMOTE.contains(&self.magic)
    }

    pub(super) fn is_nfs_or_smb(self) -> bool {
        NFS_AND_SMB.contains(&self.magic)
    }
}

/// Returns the device number that the mount table has for the file system of `path`, or a hash of its ZFS pool's name.
fn mounted_share(path: &Path) -> io::Result<u64> {
    let read = |name: &str| {
        let bytes = whole_file::read(&Path::new("/proc/self").join(name), whole_file::LARGE)?;
        io::Result::Ok(String::from_utf8_lossy(&bytes).into_owned())
    };
    let file = File::open(path)?;
    let details = read(&format!("fdinfo/{}", file.as_raw_fd()))?;
    let mount = details.lines().find_map(|line| line.strip_prefix("mnt_id:"));
    let table = read("mountinfo")?;
    mount
        .and_then(|mount| share_in_table(&table, mount.trim()))
        .ok_or_else(|| io::ErrorKind::NotFound.into())
}

fn share_in_table(table: &str, mount_id: &str) -> Option<u64> {
    let fields = table
        .lines()
        .find_map(|line| line.strip_prefix(mount_id)?.strip_prefix(' '))?;
    if let Some((_, dataset)) = fields.split_once(" - zfs ") {
        let pool = dataset.split(['/', ' ']).next()?;
        return Some(u64::from_le_bytes(
            *blake3::hash(pool.as_bytes()).as_bytes().first_chunk()?,
        ));
    }
    let (major, minor) = fields.split(' ').nth(1)?.split_once(':')?;
    Some(rustix::fs::makedev(major.parse().ok()?, minor.parse().ok()?))
}

/// Returns whether `error` means that the file system is full or the user's quota is exhausted.
pub(super) fn is_out_of_space(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOSPC | Errno::DQUOT))
}

/// Returns whether `error` means that the process or the machine is out of file descriptors or memory.
pub(super) fn is_shortage(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM | Errno::NOBUFS)
    )
}

/// Returns whether `error` concerns the connection to the mount's server rather than the stored data. The SMB client returns
/// `EAGAIN` for an interrupted request, and `EBADF` for a file that was opened before the server restarted.
pub(super) fn is_disconnected(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(
            Errno::NOTCONN
                | Errno::TIMEDOUT
                | Errno::HOSTDOWN
                | Errno::HOSTUNREACH
                | Errno::CONNABORTED
                | Errno::CONNRESET
                | Errno::STALE
                | Errno::AGAIN
                | Errno::BADF
        )
    )
}

#[cfg(test)]
mod tests {
    use super::share_in_table;

    #[test]
    fn datasets_of_one_zfs_pool_share_their_free_space() {
        let table = "10 1 0:40 / /tank rw shared:5 - zfs tank rw,xattr,noacl\n\
            11 10 0:41 / /srv/a rw - zfs tank/ullage/a rw,xattr,noacl\n\
            12 10 0:42 / /tank/b rw - zfs tank2/ullage/a rw,xattr,noacl\n\
            1 0 0:30 /@ / rw - btrfs /dev/sdc rw,subvol=/@\n";
        let share = |mount_id| share_in_table(table, mount_id).unwrap();
        assert_eq!(share("10"), share("11"));
        assert_ne!(share("11"), share("12"));
        assert_eq!(share("1"), rustix::fs::makedev(0, 30));
    }
}
