//! What sysfs reports about the block devices below a file system. Partitions and logical volumes of one drive count as one disk.

use crate::whole_file;
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

const BY_NUMBER: &str = "/sys/dev/block";

/// The entries in sysfs of a block device and of those below it, as with LVM or LUKS. It ends at an array, which may survive the loss
/// of a member.
#[derive(Debug)]
pub struct BlockDevice(Vec<PathBuf>);

impl BlockDevice {
    /// Returns `None` if the file system with this `st_dev` is not on a single block device.
    #[must_use]
    pub fn of(device: u64) -> Option<Self> {
        let only_member = |entry: &PathBuf| {
            let mut members = members(entry);
            members.next().filter(|_| members.next().is_none())
        };
        let top = Some(entry_of(device)).filter(|entry| entry.exists())?;
        Some(Self(std::iter::successors(Some(top), only_member).collect()))
    }

    /// Virtual disks usually claim to rotate, so only `true` is reliable.
    #[must_use]
    pub fn is_solid_state(&self) -> bool {
        self.0.last().and_then(|entry| queue_setting(entry, "rotational")) == Some(0)
    }

    /// Returns the size of the largest request, if the device is known to be a spinning disk.
    #[must_use]
    pub fn spinning_request_bytes(&self) -> Option<u64> {
        let entry = self.0.first()?;
        if queue_setting(entry, "rotational")? == 0 || is_virtio(entry) {
            return None;
        }
        Some(queue_setting(entry, "max_sectors_kb")? * 1024)
    }

    /// A file system can keep serving its cache after its disk is unplugged, but the disk's entry disappears.
    #[must_use]
    pub fn is_unplugged(&self) -> bool {
        self.0.iter().any(|entry| {
            matches!(entry.try_exists(), Ok(false))
                || matches!(
                    attribute(entry, "device/state").as_deref(),
                    Some("offline" | "dead")
                )
        })
    }
}

/// Returns the drive's entry in sysfs. `number` is the mount's `MAJOR:MINOR`, which on Btrfs is not that of its `source`.
pub(crate) fn find(number: &str, source: &str) -> Option<PathBuf> {
    below(&Path::new(BY_NUMBER).join(number)).or_else(|| {
        let name = source.strip_prefix("/dev/")?;
        match Path::new(source).metadata() {
            Ok(node) => below(&entry_of(node.rdev())),
            // A container has sysfs, but no device nodes.
            Err(_) => below(&Path::new("/sys/class/block").join(name)),
        }
    })
}

/// An array over several drives counts as a drive of its own.
fn below(entry: &Path) -> Option<PathBuf> {
    let entry = entry.canonicalize().ok()?;
    if entry.join("partition").exists() {
        return below(entry.parent()?);
    }
    let mut drives: BTreeSet<PathBuf> = members(&entry).filter_map(|member| below(&member)).collect();
    match drives.len() {
        1 => drives.pop_first(),
        _ => Some(entry),
    }
}

/// Virtio disks claim to be rotational whatever stores them.
fn is_virtio(entry: &Path) -> bool {
    entry
        .canonicalize()
        .is_ok_and(|path| path.to_string_lossy().contains("/virtio"))
        || members(entry).any(|member| is_virtio(&member))
}

fn entry_of(device: u64) -> PathBuf {
    Path::new(BY_NUMBER).join(format!(
        "{}:{}",
        rustix::fs::major(device),
        rustix::fs::minor(device)
    ))
}

/// Returns the devices directly below a volume or an array.
fn members(entry: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let listing = std::fs::read_dir(entry.join("slaves"));
    listing
        .into_iter()
        .flatten()
        .flatten()
        .map(|member| member.path())
}

fn queue_setting(entry: &Path, name: &str) -> Option<u64> {
    attribute(entry, &format!("queue/{name}"))?.parse().ok()
}

/// Reads an attribute of a disk. The entry of a partition is inside that of its disk.
fn attribute(entry: &Path, name: &str) -> Option<String> {
    let read = |directory| whole_file::read_text(&entry.join(directory).join(name), whole_file::SMALL).ok();
    Some([".", ".."].into_iter().find_map(read)?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use std::fs;

    #[test]
    fn partitions_and_volumes_resolve_to_their_drive() -> std::io::Result<()> {
        let directory = tempfile::tempdir()?;
        let root = directory.path().canonicalize()?;
        for partition in ["sda/sda1", "sda/sda2", "sdb/sdb1"] {
            fs::create_dir_all(root.join(partition))?;
            fs::write(root.join(partition).join("partition"), "1")?;
        }
        for (volume, member) in [
            ("dm-0", "sda/sda1"),
            ("dm-0", "sda/sda2"),
            ("md0", "sda/sda1"),
            ("md0", "sdb/sdb1"),
            ("dm-1", "md0"),
        ] {
            let members = root.join(volume).join("slaves");
            fs::create_dir_all(&members)?;
            std::os::unix::fs::symlink(root.join(member), members.join(member.replace('/', "-")))?;
        }
        for (entry, drive) in [
            ("sda/sda2", "sda"),
            ("sdb", "sdb"),
            ("dm-0", "sda"),
            ("dm-1", "md0"),
        ] {
            assert_eq!(super::below(&root.join(entry)), Some(root.join(drive)), "{entry}");
        }
        Ok(())
    }
}
