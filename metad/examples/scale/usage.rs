//! Memory, CPU and disk usage of this process, as reported by Linux.

use std::fs;
use std::io;
use std::path::Path;
use std::time::Duration;

/// Returns the anonymous resident memory of this process.
pub fn resident_mib() -> io::Result<u64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    Ok(kib.ok_or_else(|| io::Error::other("/proc/self/status has no RssAnon"))? / 1024)
}

/// Returns the CPU time that this process has used, including the clients' share.
pub fn cpu_time() -> io::Result<Duration> {
    Ok(parse_cpu_time(&fs::read_to_string("/proc/self/stat")?))
}

/// Returns the part of the CPU time that was used by RocksDB's flush and compaction threads.
pub fn compaction_time() -> io::Result<Duration> {
    let mut time = Duration::ZERO;
    for thread in fs::read_dir("/proc/self/task")? {
        // Other threads may exit while the directory is being read.
        if let Ok(stat) = fs::read_to_string(thread?.path().join("stat"))
            && stat.contains("(rocksdb:")
        {
            time += parse_cpu_time(&stat);
        }
    }
    Ok(time)
}

/// Returns the sum of `utime` and `stime` from `proc_pid_stat(5)`, which are in ticks of 10 ms.
fn parse_cpu_time(stat: &str) -> Duration {
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    let ticks = fields
        .skip(11)
        .take(2)
        .filter_map(|field| field.parse::<u64>().ok());
    Duration::from_millis(ticks.sum::<u64>() * 10)
}

/// Returns the total size of the files under `path`. A file that is shared with a snapshot is counted twice.
pub fn disk_bytes(path: &Path) -> io::Result<u64> {
    let bytes = fs::metadata(path).and_then(|metadata| match metadata.is_dir() {
        true => fs::read_dir(path)?.map(|entry| disk_bytes(&entry?.path())).sum(),
        false => Ok(metadata.len()),
    });
    match bytes {
        // A compaction has deleted the file in the meantime.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
        bytes => bytes,
    }
}
