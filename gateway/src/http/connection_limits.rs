//! The number of concurrent connections that each listener accepts. Further ones wait in the kernel's accept
//! queue.
//!
//! Each connection needs a file descriptor. Clients must not be able to use them all, because the gateway needs
//! some to reach vendors, and in a node it shares them with the devices and the metadata.

use ullage_files::whole_file;

const CONNECTIONS_MIN: usize = 16;
const CONNECTIONS_MAX: usize = 8192;
/// The descriptors that a process needs regardless of its load.
const RESERVED_FILES: usize = 256;
const LIMITS_FILE: &str = "/proc/self/limits";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ConnectionLimits {
    pub(super) s3: usize,
    pub(super) admin: usize,
}

impl ConnectionLimits {
    /// Derives the limits from this process's limit on open files.
    pub(super) fn of_process() -> Self {
        let table = whole_file::read_text(LIMITS_FILE.as_ref(), whole_file::SMALL).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read {LIMITS_FILE}; assuming that open files are unlimited");
            String::new()
        });
        let row = table.lines().find_map(|line| line.strip_prefix("Max open files"));
        let files = row.and_then(|row| row.split_whitespace().next()?.parse::<usize>().ok());
        let files = files.unwrap_or(usize::MAX);
        let s3 = (files.saturating_sub(RESERVED_FILES) / 2).clamp(CONNECTIONS_MIN, CONNECTIONS_MAX);
        if s3 < CONNECTIONS_MAX {
            tracing::info!(
                files,
                connections = s3,
                "the limit on open files restricts S3 connections; to accept more, raise `LimitNOFILE` or `ulimit -Hn` to 65536"
            );
        }
        Self {
            s3,
            admin: (files / 8).clamp(CONNECTIONS_MIN, CONNECTIONS_MAX),
        }
    }
}
