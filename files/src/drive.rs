//! What sysfs reports about the block devices below a file system. Partitions, logical volumes, arrays and Btrfs file systems
//! resolve to the set of drives below them. Sysfs ends at a virtual disk, a loop device or a RAID controller, so each counts as a drive.

use crate::whole_file;
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

pub(crate) const SYSFS: &str = "/sys";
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

/// Returns the drives below the block device with the number `MAJOR:MINOR`, or `None` if any is unknown.
pub(crate) fn below_number(sysfs: &Path, number: &str) -> Option<BTreeSet<String>> {
    below(&sysfs.join("dev/block").join(number))
}

/// Returns the drives of the Btrfs file system that was mounted from `source`, which is only one of its devices.
pub(crate) fn below_btrfs(sysfs: &Path, source: &str) -> Option<BTreeSet<String>> {
    let name = source.strip_prefix("/dev/")?;
    let entry = match Path::new(source).metadata() {
        Ok(node) => entry_of(node.rdev()),
        // A container has sysfs, but no device nodes.
        Err(_) => sysfs.join("class/block").join(name),
    };
    let entry = entry.canonicalize().ok()?;
    let name = entry.file_name()?;
    let mut lists = entries(&sysfs.join("fs/btrfs")).map(|file_system| file_system.join("devices"));
    below_all(entries(&lists.find(|devices| devices.join(name).exists())?))
}

fn below(entry: &Path) -> Option<BTreeSet<String>> {
    let entry = entry.canonicalize().ok()?;
    if entry.join("partition").exists() {
        return below(entry.parent()?);
    }
    if members(&entry).next().is_some() {
        return below_all(members(&entry));
    }
    let name = entry.file_name()?.display().to_string();
    let is_memory = name.starts_with("ram") || name.starts_with("zram");
    (!is_memory).then(|| [name].into())
}

fn below_all(devices: impl Iterator<Item = PathBuf>) -> Option<BTreeSet<String>> {
    let mut drives = BTreeSet::new();
    for device in devices {
        drives.extend(below(&device)?);
    }
    Some(drives)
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
    entries(&entry.join("slaves"))
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let listing = std::fs::read_dir(directory);
    listing.into_iter().flatten().flatten().map(|entry| entry.path())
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
    use super::{below_btrfs, below_number};
    use std::collections::BTreeSet;
    use std::fs;

    /// The links are those that the kernel's `bd_link_disk_holder` and `btrfs_sysfs_add_device` create.
    #[test]
    fn partitions_volumes_arrays_and_btrfs_resolve_to_their_drives() -> std::io::Result<()> {
        let directory = tempfile::tempdir()?;
        let sysfs = directory.path();
        let device = |path: &str| sysfs.join("devices").join(path);
        for partition in ["a/a1", "a/a2", "b/b1", "b/b2", "c/c1", "md0/md0p1"] {
            fs::create_dir_all(device(partition))?;
            fs::write(device(partition).join("partition"), "1")?;
        }
        for (list, members) in [
            ("devices/linear/slaves", &["a/a1", "a/a2"][..]),
            ("devices/spanning/slaves", &["a/a2", "c/c1"]),
            ("devices/md0/slaves", &["a/a1", "b/b1"]),
            ("devices/crypt/slaves", &["md0/md0p1"]),
            ("devices/cached/slaves", &["b/b2", "zram0"]),
            ("fs/btrfs/first/devices", &["b/b2", "spanning"]),
            ("fs/btrfs/second/devices", &["c/c1"]),
            ("fs/btrfs/features", &[]),
            ("class/block", &["b/b2", "c/c1", "a/a1"]),
            (
                "dev/block",
                &["a/a2", "b", "linear", "spanning", "crypt", "cached"],
            ),
        ] {
            fs::create_dir_all(sysfs.join(list))?;
            for member in members.iter().copied().map(device) {
                fs::create_dir_all(&member)?;
                let name = member.file_name().expect("a name");
                std::os::unix::fs::symlink(&member, sysfs.join(list).join(name))?;
            }
        }
        let text = |drives: Option<BTreeSet<String>>| drives.map_or("unknown".to_owned(), String::from_iter);
        for (number, expected) in [
            ("a2", "a"),
            ("b", "b"),
            ("linear", "a"),
            ("spanning", "ac"),
            ("crypt", "ab"),
            ("cached", "unknown"),
            ("0:27", "unknown"),
        ] {
            assert_eq!(text(below_number(sysfs, number)), expected, "{number}");
        }
        for (source, expected) in [("/dev/b2", "abc"), ("/dev/c1", "c"), ("/dev/a1", "unknown")] {
            assert_eq!(text(below_btrfs(sysfs, source)), expected, "{source}");
        }
        Ok(())
    }
}
