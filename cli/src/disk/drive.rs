//! Finds the physical drive below a file system, so that partitions and logical volumes of one drive count as one disk.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// Returns the drive's entry in sysfs. `number` is the mount's `MAJOR:MINOR`, which on Btrfs is not that of its `source`.
pub(super) fn find(number: &str, source: &str) -> Option<PathBuf> {
    let by_number = |number: &str| below(&Path::new("/sys/dev/block").join(number));
    by_number(number).or_else(|| {
        let name = source.strip_prefix("/dev/")?;
        match Path::new(source).metadata().map(|it| it.rdev()) {
            Ok(device) => by_number(&format!(
                "{}:{}",
                rustix::fs::major(device),
                rustix::fs::minor(device)
            )),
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
    let members = std::fs::read_dir(entry.join("slaves"))
        .into_iter()
        .flatten()
        .flatten();
    let mut drives: BTreeSet<PathBuf> = members.filter_map(|member| below(&member.path())).collect();
    match drives.len() {
        1 => drives.pop_first(),
        _ => Some(entry),
    }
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
