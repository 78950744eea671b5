//! Measures processes and directories from outside: memory, CPU time and disk usage.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use rustix::fs::{Advice, SeekFrom, fadvise, seek};
use rustix::io::Errno;

/// Clock ticks per second in `/proc/PID/stat` (`USER_HZ`, which is 100 on all current Linux systems).
const TICKS_PER_SECOND: u64 = 100;
/// Size of a block in `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// Returns the anonymous resident memory of a process in bytes, which excludes the page cache.
///
/// # Errors
/// If the process no longer exists.
pub fn anonymous_bytes(pid: u32) -> anyhow::Result<u64> {
    let path = format!("/proc/{pid}/status");
    let status = std::fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:"))
        .context("no RssAnon line")?;
    let kib: u64 = line
        .trim()
        .trim_end_matches("kB")
        .trim()
        .parse()
        .context("RssAnon is not a number")?;
    Ok(kib * 1024)
}

/// Returns the user and system CPU time of a process.
///
/// # Errors
/// If the process no longer exists.
pub fn processor_time(pid: u32) -> anyhow::Result<Duration> {
    let path = format!("/proc/{pid}/stat");
    let stat = std::fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
    // The second field is the command in parentheses and may contain any character, so count the fields after
    // it.
    let (_, rest) = stat.rsplit_once(')').context("no command in stat")?;
    let fields: Vec<&str> = rest.split_whitespace().collect();
    let tick = |index: usize| {
        fields
            .get(index)
            .and_then(|field| field.parse::<u64>().ok())
            .context("short stat line")
    };
    Ok(Duration::from_millis(
        (tick(11)? + tick(12)?) * 1000 / TICKS_PER_SECOND,
    ))
}

/// Returns the total user and system CPU time of several processes.
///
/// # Errors
/// If one of them no longer exists.
pub fn processor_times(pids: &[u32]) -> anyhow::Result<Duration> {
    pids.iter().map(|pid| processor_time(*pid)).sum()
}

/// Returns the number of a process's TCP listeners and unconnected UDP sockets. One UDP socket on 127.0.0.1 is
/// not counted: a gateway opens it when it sends its first probe, which may or may not have happened.
pub fn listening_sockets(pid: u32) -> anyhow::Result<usize> {
    let descriptors = std::fs::read_dir(format!("/proc/{pid}/fd"))?;
    // A descriptor may be closed during the listing.
    let open: Vec<_> = descriptors
        .filter_map(|it| it.ok()?.path().read_link().ok())
        .collect();
    // A table may repeat a row if it changes while it is read.
    let mut listening = std::collections::BTreeSet::new();
    let mut has_probed = false;
    for (table, state) in [("tcp", "0A"), ("tcp6", "0A"), ("udp", "07"), ("udp6", "07")] {
        let text = match std::fs::read_to_string(format!("/proc/{pid}/net/{table}")) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            text => text?,
        };
        let rows = text
            .lines()
            .map(|line| line.split_whitespace().collect::<Vec<_>>());
        for row in rows.filter(|row| row[3] == state) {
            let socket = format!("socket:[{}]", row[9]);
            if open.iter().any(|it| it == Path::new(&socket)) {
                has_probed |= table == "udp" && row[1].starts_with("0100007F:");
                listening.insert(socket);
            }
        }
    }
    Ok(listening.len() - usize::from(has_probed))
}

/// Returns the disk usage of a directory tree in bytes. Like `du`, it counts allocated blocks and excludes
/// holes. Files that are deleted during the walk count as zero.
#[must_use]
pub fn disk_bytes(directory: &Path) -> u64 {
    let mut total = 0;
    visit_files(directory, &mut |path| {
        if let Ok(metadata) = path.symlink_metadata() {
            total += metadata.blocks() * BLOCK_BYTES;
        }
    });
    total
}

/// Returns the data ranges of a sparse file, each with its offset. Segment files consist mostly of holes.
pub fn read_sparse(path: &Path) -> io::Result<Vec<(u64, Vec<u8>)>> {
    let file = File::open(path)?;
    // Preallocated space counts as a hole only until the kernel reads ahead into it, so find all holes before
    // reading.
    fadvise(&file, 0, None, Advice::Random)?;
    let (mut ranges, mut end) = (Vec::new(), 0);
    loop {
        let start = match seek(&file, SeekFrom::Data(end)) {
            Err(Errno::NXIO) => break,
            start => start?,
        };
        end = seek(&file, SeekFrom::Hole(start))?;
        ranges.push((start, end));
    }
    let mut parts = Vec::new();
    for (start, end) in ranges {
        seek(&file, SeekFrom::Start(start))?;
        let mut bytes = Vec::new();
        (&file).take(end - start).read_to_end(&mut bytes)?;
        parts.push((start, bytes));
    }
    Ok(parts)
}

/// Calls `visit` for every file under a directory. Entries that are deleted during the walk are skipped.
pub fn visit_files(directory: &Path, visit: &mut dyn FnMut(&Path)) {
    let mut pending = vec![directory.to_owned()];
    while let Some(next) = pending.pop() {
        let Ok(entries) = std::fs::read_dir(&next) else {
            continue;
        };
        let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
        paths.sort();
        for path in paths {
            match path.symlink_metadata() {
                Ok(metadata) if metadata.is_dir() => pending.push(path),
                Ok(_) => visit(&path),
                Err(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_memory_and_cpu_time_of_own_process() {
        let pid = std::process::id();
        assert!(anonymous_bytes(pid).expect("memory") > 100_000);
        assert!(processor_time(pid).expect("time") < Duration::from_secs(100_000));
        assert!(anonymous_bytes(u32::MAX).is_err());
    }

    #[test]
    fn disk_bytes_counts_allocated_blocks_not_file_lengths() {
        let directory = tempfile::tempdir().expect("directory");
        let sparse = std::fs::File::create(directory.path().join("sparse")).expect("file");
        sparse.set_len(100 << 20).expect("length");
        std::fs::create_dir(directory.path().join("sub")).expect("directory");
        std::fs::write(directory.path().join("sub/full"), vec![1; 1 << 20]).expect("write");
        std::fs::File::open(directory.path().join("sub/full"))
            .expect("open")
            .sync_all()
            .expect("sync");
        let bytes = disk_bytes(directory.path());
        assert!((1 << 20..4 << 20).contains(&bytes), "{bytes}");
    }
}
