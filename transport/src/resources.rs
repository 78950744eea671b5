//! The memory and cores that this process may use, from which the services derive their defaults.
//!
//! A container or a systemd unit is limited by its control group (cgroup) and by all groups above it. A limit that cannot be
//! read counts as absent. Both values are read once, so a changed limit applies after a restart.

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

/// The machine's memory if /proc is not mounted.
const ASSUMED_MEMORY_BYTES: u64 = 4 << 30;
/// With less memory, buffer pools shrink in proportion, down to a quarter.
const SMALL_MEMORY_BYTES: u64 = 1 << 30;
/// A buffer pool gets its standard size once for each share of this much memory and this many cores.
const MEMORY_BYTES_PER_SHARE: u64 = 8 << 30;
const CORES_PER_SHARE: usize = 8;
const SHARES_MAX: u64 = 8;

/// Returns the machine's memory, or the limit of the process's cgroup if that is lower.
#[must_use]
pub fn memory_bytes() -> u64 {
    static BYTES: LazyLock<u64> = LazyLock::new(|| memory_below(Path::new("/")));
    *BYTES
}

/// Returns the number of cores, limited by the process's CPU affinity and the quota of its cgroup.
#[must_use]
pub fn cores() -> usize {
    static CORES: LazyLock<usize> =
        LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));
    *CORES
}

/// Returns the default size of a pool of transfer buffers that has `standard_bytes` on an ordinary machine.
#[must_use]
pub fn buffer_bytes(standard_bytes: u64) -> u64 {
    scale_buffer(standard_bytes, memory_bytes(), cores())
}

/// Like [`buffer_bytes`], for a pool that slow clients fill. They need no cores, so it also grows with the memory alone.
#[must_use]
pub fn client_buffer_bytes(standard_bytes: u64) -> u64 {
    // The rest of a node needs about this much.
    let spare_bytes = memory_bytes().saturating_sub(SMALL_MEMORY_BYTES);
    buffer_bytes(standard_bytes).max(spare_bytes / 4)
}

/// Returns how many connections a client may open to one busy target. One task serves each connection, so its encryption
/// uses at most one core.
#[must_use]
pub fn connections_per_target() -> usize {
    (cores() / 2).clamp(2, 8)
}

/// More buffers help only if there are cores to fill them, so a pool grows with the scarcer of the two resources.
fn scale_buffer(standard_bytes: u64, memory_bytes: u64, cores: usize) -> u64 {
    // The kernel reports a few percent less than the installed memory.
    let memory_bytes = memory_bytes + memory_bytes / 16;
    let quarters = (memory_bytes / (SMALL_MEMORY_BYTES / 4)).clamp(1, 4);
    let shares = (memory_bytes / MEMORY_BYTES_PER_SHARE).min((cores / CORES_PER_SHARE) as u64);
    standard_bytes / 4 * quarters * shares.clamp(1, SHARES_MAX)
}

fn memory_below(root: &Path) -> u64 {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    groups
        .lines()
        .filter_map(|line| group_limit(root, line))
        .fold(machine_memory(root).unwrap_or(ASSUMED_MEMORY_BYTES), u64::min)
}

fn machine_memory(root: &Path) -> Option<u64> {
    let text = fs::read_to_string(root.join("proc/meminfo")).ok()?;
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    total
        .split_whitespace()
        .next()?
        .parse::<u64>()
        .ok()?
        .checked_mul(1024)
}

/// Returns the lowest limit that applies to one line of /proc/self/cgroup, which has the form `ID:CONTROLLERS:PATH`.
fn group_limit(root: &Path, line: &str) -> Option<u64> {
    let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
    let (mount, files): (_, &[&str]) = match controllers {
        "" => ("sys/fs/cgroup", &["memory.max", "memory.high"]),
        "memory" => ("sys/fs/cgroup/memory", &["memory.limit_in_bytes"]),
        _ => return None,
    };
    // A container may be shown the host's path while its own group is mounted at the top, which is the last ancestor.
    Path::new(group.trim_start_matches('/'))
        .ancestors()
        .flat_map(|group| {
            files
                .iter()
                .map(move |file| root.join(mount).join(group).join(file))
        })
        .filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok())
        .min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn memory_with(groups: &str, limits: &[(&str, &str)]) -> u64 {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        };
        write("proc/meminfo", "MemTotal:       1000 kB\nMemFree:  1 kB");
        write("proc/self/cgroup", groups);
        for (file, limit) in limits {
            write(&format!("sys/fs/cgroup/{file}"), limit);
        }
        memory_below(root.path())
    }

    #[test]
    fn buffers_shrink_with_little_memory_and_grow_only_with_both_memory_and_cores() {
        let machines = [
            (100, 64),
            (512, 64),
            (1024, 1),
            (65_536, 4),
            (4096, 64),
            (65_536, 32),
            (1 << 20, 256),
        ];
        let sizes = machines.map(|(mib, cores): (u64, usize)| scale_buffer(256, mib << 20, cores));
        assert_eq!(sizes, [64, 128, 256, 256, 256, 1024, 2048]);
    }

    #[test]
    fn memory_is_the_lowest_limit_of_the_machine_and_all_enclosing_groups() {
        assert_eq!(memory_with("0::/", &[("memory.max", "max")]), 1_024_000);
        assert_eq!(memory_with("0::/", &[("memory.max", "500")]), 500);
        let nested = [
            ("a/b/memory.max", "900"),
            ("a/memory.high", "700"),
            ("c/memory.max", "1"),
        ];
        assert_eq!(memory_with("0::/a/b", &nested), 700);
        let version_1 = |limit| {
            memory_with(
                "5:cpu:/\n4:memory:/docker/1\n0::/",
                &[("memory/memory.limit_in_bytes", limit)],
            )
        };
        assert_eq!(version_1("600"), 600);
        assert_eq!(version_1("9223372036854771712"), 1_024_000);
    }
}
