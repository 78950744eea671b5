//! Determines from the mount table whether a path has a file system of its own, or may be a mount point without its disk.
//!
//! Comparing a directory's device with its parent's is not enough. In a container, a bind mount of an unmounted host directory is a
//! mount point too. The table distinguishes the two, because it names the directory of the file system that is mounted.

use crate::{drive, whole_file};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};

/// The directories that exist to hold mount points.
const MOUNT_PARENTS: [&str; 4] = ["/mnt", "/media", "/run/media", "/var/mnt"];
/// Parts of the directory names that Kubernetes and its provisioners create for volumes.
const VOLUME_NAMES: [&str; 3] = ["pvc-", "kubernetes.io~", "provisioner"];

/// The table is read for each query, because the kernel announces only some changes. It is parsed only when it has changed.
static TABLE: Mutex<Table> = Mutex::new(Table {
    text: String::new(),
    mounts: Vec::new(),
});

struct Table {
    text: String,
    mounts: Vec<Mount>,
}

/// How a path is mounted, and on which drives.
#[derive(Clone, Debug)]
pub struct Location {
    pub kind: Kind,
    /// `None` if they cannot be identified, as with tmpfs, ZFS, FUSE and network file systems.
    pub drives: Option<BTreeSet<String>>,
    /// A name that all paths on the file system or ZFS pool have in common.
    pub file_system: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A whole file system, or a volume that a container runtime has created, is mounted at the path.
    Mounted,
    /// fstab or systemd has a mount at this directory, which is not active.
    Unmounted(PathBuf),
    /// The path looks like a mount point without its disk, for this reason.
    Doubtful(String),
    /// An ordinary directory of the file system at this mount point.
    Within(PathBuf),
}

/// A line of `/proc/self/mountinfo`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    id: String,
    /// `MAJOR:MINOR`.
    number: String,
    /// The directory of the file system, or of the Btrfs subvolume, that is mounted.
    root: PathBuf,
    pub point: PathBuf,
    file_system: String,
    source: String,
}

impl Location {
    /// `path` must be absolute, and need not exist.
    pub fn of(path: &Path) -> Self {
        let resolved = resolve(path);
        let Some(mount) = Mount::containing(&resolved) else {
            return Self {
                kind: Kind::Doubtful("/proc/self/mountinfo does not show its file system".to_owned()),
                drives: None,
                file_system: None,
            };
        };
        let fstab = read(Path::new("/etc/fstab"));
        // fstab may name the mount point through a symbolic link, as the operator did.
        let ancestors = path.ancestors().chain(resolved.ancestors());
        let planned = ancestors.filter(|it| is_in_fstab(&fstab, it) || has_mount_unit(it));
        let planned: Vec<PathBuf> = planned.map(resolve).collect();
        let sysfs = Path::new(drive::SYSFS);
        Self {
            kind: mount.classify(&resolved, &planned),
            drives: match mount.file_system.as_str() {
                "btrfs" => drive::below_btrfs(sysfs, &mount.source),
                _ => drive::below_number(sysfs, &mount.number),
            },
            file_system: Some(format!(
                "{} {}",
                mount.file_system,
                mount.zfs_pool().unwrap_or(&mount.number)
            )),
        }
    }
}

impl Mount {
    /// Returns the mount that contains `path`. This does not access the path, so it cannot hang.
    pub fn containing(path: &Path) -> Option<Self> {
        with_table(|mounts| Self::find(mounts, path))
    }

    /// Of several mounts at one directory, the last is on top.
    fn find(mounts: &[Self], path: &Path) -> Option<Self> {
        let above = mounts.iter().filter(|it| path.starts_with(&it.point));
        above.max_by_key(|it| it.point.as_os_str().len()).cloned()
    }

    fn parse(line: &str) -> Option<Self> {
        let fields: Vec<&str> = line.split(' ').collect();
        let [id, _, number, root, point, .., "-", file_system, source, options] = fields[..] else {
            return None;
        };
        let subvolume = options.split(',').find_map(|it| it.strip_prefix("subvol="));
        let root = subvolume.and_then(|it| root.strip_prefix(it)).unwrap_or(root);
        Some(Self {
            id: id.to_owned(),
            number: number.to_owned(),
            root: Path::new("/").join(unescape(root)),
            point: unescape(point),
            file_system: file_system.to_owned(),
            source: source.to_owned(),
        })
    }

    fn zfs_pool(&self) -> Option<&str> {
        self.source
            .split('/')
            .next()
            .filter(|_| self.file_system == "zfs")
    }

    /// Returns the device number of the file system, or a hash of its ZFS pool's name.
    pub fn share(&self) -> Option<u64> {
        if let Some(pool) = self.zfs_pool() {
            return Some(u64::from_le_bytes(
                *blake3::hash(pool.as_bytes()).as_bytes().first_chunk()?,
            ));
        }
        let (major, minor) = self.number.split_once(':')?;
        Some(rustix::fs::makedev(major.parse().ok()?, minor.parse().ok()?))
    }

    /// `planned` has the configured mount points at and above `path`.
    fn classify(&self, path: &Path, planned: &[PathBuf]) -> Kind {
        if let Some(point) = planned
            .iter()
            .find(|it| **it != self.point && it.starts_with(&self.point))
        {
            return Kind::Unmounted(point.clone());
        }
        if self.file_system == "autofs" {
            return Kind::Unmounted(path.to_owned());
        }
        let root = self.root.to_string_lossy();
        let is_volume = self.root.ends_with("_data") || VOLUME_NAMES.iter().any(|name| root.contains(name));
        let is_whole = root == "/" || is_volume;
        if path == self.point {
            return match is_whole {
                true => Kind::Mounted,
                false => Kind::Doubtful(format!(
                    "it is a bind mount of the directory {root}, which is not a file system of its own"
                )),
            };
        }
        let is_unmounted_below = |parent: &&str| {
            (path.starts_with(parent) && Path::new(parent).starts_with(&self.point))
                || (!is_whole && self.root.starts_with(parent))
        };
        match MOUNT_PARENTS.into_iter().find(is_unmounted_below) {
            Some(parent) => Kind::Doubtful(format!("it is in {parent}, but no disk is mounted there")),
            None => Kind::Within(self.point.clone()),
        }
    }
}

/// Returns why the absolute `directory` seems to belong on a volume that is not mounted. Unlike a disk, it may be a bind mount, or be
/// on a file system that is mounted at `/mnt` itself.
pub fn missing_volume(directory: &Path) -> Option<String> {
    // A file in the directory is never a mount point.
    let file = directory.join("file");
    let mount = Mount::containing(&resolve(&file))?;
    let is_at_parent = MOUNT_PARENTS
        .iter()
        .any(|parent| mount.point == Path::new(parent));
    match Location::of(&file).kind {
        Kind::Unmounted(point) => Some(format!("nothing is mounted on {}", point.display())),
        Kind::Doubtful(reason) if !is_at_parent => Some(reason),
        Kind::Doubtful(_) | Kind::Mounted | Kind::Within(_) => None,
    }
}

/// Returns a number that is equal for the subvolumes of a Btrfs file system, and for the datasets of a ZFS pool.
pub(crate) fn share(path: &Path) -> io::Result<u64> {
    let file = File::open(path)?;
    let details = read(Path::new(&format!("/proc/self/fdinfo/{}", file.as_raw_fd())));
    let id = details
        .lines()
        .find_map(|line| line.strip_prefix("mnt_id:"))
        .map(str::trim);
    with_table(|mounts| mounts.iter().find(|it| Some(it.id.as_str()) == id)?.share())
        .ok_or_else(|| io::ErrorKind::NotFound.into())
}

fn with_table<T>(query: impl FnOnce(&[Mount]) -> T) -> T {
    let text = read(Path::new("/proc/self/mountinfo"));
    let mut table = TABLE.lock();
    if table.text != text {
        table.mounts = parse_table(&text);
        table.text = text;
    }
    query(&table.mounts)
}

fn parse_table(text: &str) -> Vec<Mount> {
    text.lines().filter_map(Mount::parse).collect()
}

/// Resolves the symbolic links in the part of `path` that exists.
fn resolve(path: &Path) -> PathBuf {
    match (path.canonicalize(), path.parent(), path.file_name()) {
        (Ok(resolved), _, _) => resolved,
        (Err(_), Some(parent), Some(name)) => resolve(parent).join(name),
        _ => path.to_owned(),
    }
}

fn is_in_fstab(fstab: &str, directory: &Path) -> bool {
    let entries = fstab.lines().filter(|line| !line.trim_start().starts_with('#'));
    entries
        .filter_map(|line| line.split_whitespace().nth(1))
        .any(|point| unescape(point) == directory)
}

fn has_mount_unit(directory: &Path) -> bool {
    let escape = |byte: u8| match byte {
        b'/' => "-".to_owned(),
        _ if byte.is_ascii_alphanumeric() || b":_.".contains(&byte) => char::from(byte).to_string(),
        _ => format!("\\x{byte:02x}"),
    };
    let name: String = directory
        .to_string_lossy()
        .trim_matches('/')
        .bytes()
        .map(escape)
        .collect();
    // A masked unit is a link to /dev/null.
    Path::new(&format!("/etc/systemd/system/{name}.mount")).is_file()
}

fn unescape(field: &str) -> PathBuf {
    field
        .replace("\\040", " ")
        .replace("\\011", "\t")
        .replace("\\134", "\\")
        .into()
}

/// A file that the system does not have is treated as empty.
fn read(file: &Path) -> String {
    String::from_utf8_lossy(&whole_file::read(file, whole_file::LARGE).unwrap_or_default()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::{Mount, is_in_fstab, parse_table};
    use std::path::{Path, PathBuf};

    #[test]
    fn datasets_of_one_zfs_pool_share_their_free_space() {
        let table = "10 1 0:40 / /tank rw shared:5 - zfs tank rw,xattr,noacl\n\
            11 10 0:41 / /srv/a rw - zfs tank/ullage/a rw,xattr,noacl\n\
            12 10 0:42 / /tank/b rw - zfs tank2/ullage/a rw,xattr,noacl\n\
            1 0 0:30 /@ / rw - btrfs /dev/sdc rw,subvol=/@\n";
        let mounts = parse_table(table);
        let share = |id: &str| mounts.iter().find(|it| it.id == id).unwrap().share().unwrap();
        assert_eq!(share("10"), share("11"));
        assert_ne!(share("11"), share("12"));
        assert_eq!(share("1"), rustix::fs::makedev(0, 30));
    }

    #[test]
    fn distinguishes_disks_from_mount_points_without_a_disk() {
        let table = "1 0 8:1 / / rw shared:1 - ext4 /dev/sda1 rw\n\
            2 1 0:9 / /mnt/a\\040b rw - autofs systemd-1 rw\n\
            3 2 8:16 / /mnt/a\\040b rw - xfs /dev/sdb rw\n\
            4 1 0:10 / /auto rw - autofs systemd-1 rw\n\
            5 1 8:1 /srv/b /bound rw - ext4 /dev/sda1 rw\n\
            6 1 8:1 /var/lib/docker/volumes/d1/_data /docker rw - ext4 /dev/sda1 rw\n\
            7 1 8:1 /var/lib/rancher/k3s/storage/pvc-1_a_b /pod rw - ext4 /dev/sda1 rw\n\
            8 1 0:30 /@data /subvolume rw - btrfs /dev/sdc rw,subvol=/@data\n\
            9 1 0:30 /@/mnt /host rw - btrfs /dev/sdc rw,subvol=/@\n";
        let fstab =
            "UUID=1 / ext4\n# UUID=2 /srv/old ext4\nUUID=3\t/srv/c/ xfs nofail\nUUID=4 /mnt/a\\040b xfs\n";
        for (expected, paths) in [
            ("Mounted", &["/mnt/a b", "/docker", "/pod", "/subvolume"][..]),
            ("Unmounted", &["/srv/c", "/srv/c/ullage", "/auto"]),
            (
                "Doubtful",
                &["/mnt/b", "/media/usb/ullage", "/bound", "/host", "/host/a"],
            ),
            ("Within", &["/srv/old", "/mnt/a b/ullage", "/docker/a"]),
        ] {
            for path in paths.iter().map(Path::new) {
                let planned: Vec<PathBuf> = path
                    .ancestors()
                    .filter(|it| is_in_fstab(fstab, it))
                    .map(Path::to_owned)
                    .collect();
                let kind = Mount::find(&parse_table(table), path)
                    .expect("a mount")
                    .classify(path, &planned);
                assert!(format!("{kind:?}").starts_with(expected), "{path:?}: {kind:?}");
            }
        }
    }
}
