//! What this process and its directory take of the machine, as Linux tells.

use std::fs;
use std::io;
use std::path::Path;
use std::time::Duration;

/// Anonymous resident memory, in MiB.
pub fn resident_mib() -> io::Result<u64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    Ok(kib.ok_or_else(|| io::Error::other("/proc/self/status has no RssAnon"))? / 1024)
}

/// Processor time so far, clients included.
pub fn cpu_time() -> io::Result<Duration> {
    Ok(time_of(&fs::read_to_string("/proc/self/stat")?))
}

/// Of that, the time of RocksDB's threads, which flush and compact.
pub fn compaction_time() -> io::Result<Duration> {
    let mut time = Duration::ZERO;
    for thread in fs::read_dir("/proc/self/task")? {
        // Other threads come and go.
        if let Ok(stat) = fs::read_to_string(thread?.path().join("stat"))
            && stat.contains("(rocksdb:")
        {
            time += time_of(&stat);
        }
    }
    Ok(time)
}

/// `utime` and `stime` of `proc_pid_stat(5)`, in ticks of 10 ms.
fn time_of(stat: &str) -> Duration {
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    let ticks = fields
        .skip(11)
        .take(2)
        .filter_map(|field| field.parse::<u64>().ok());
    Duration::from_millis(ticks.sum::<u64>() * 10)
}

/// Bytes of the files at and below `path`. One that a snapshot shares counts twice.
pub fn disk_bytes(path: &Path) -> io::Result<u64> {
    let bytes = fs::metadata(path).and_then(|about| match about.is_dir() {
        true => fs::read_dir(path)?.map(|entry| disk_bytes(&entry?.path())).sum(),
        false => Ok(about.len()),
    });
    match bytes {
        // Compacted away meanwhile.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
        bytes => bytes,
    }
}
