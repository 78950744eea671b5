//! `ullage vendor-agent --show`: prints the local FAT as a table, read from the running agent or directly
//! from its devices.

use crate::BadConfiguration;
use anyhow::Context;
use std::io::{BufWriter, ErrorKind, Write};
use ullage_vendor_agent::{AgentError, Config, LocalCopy};

/// Prints one line for each copy in the local FAT.
///
/// # Errors
/// There is no local FAT, or it cannot be read.
pub fn show(config: Config) -> anyhow::Result<()> {
    let runtime = crate::runtime()?;
    let mut out = BufWriter::new(std::io::stdout().lock());
    // The listing continues after a write error, because it cannot be interrupted and is harmless.
    let mut printed = write_header(&mut out);
    let listed = runtime.block_on(ullage_vendor_agent::show(config, |copy| {
        if printed.is_ok() {
            printed = write_row(&mut out, &copy);
        }
    }));
    listed.map_err(|error| match error {
        AgentError::Config { .. } | AgentError::Foreign { .. } => BadConfiguration(error.to_string()).into(),
        other => anyhow::Error::from(other).context("cannot show the local FAT"),
    })?;
    match printed.and_then(|()| out.flush()) {
        // The reader closed the pipe, as `head` does.
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        other => other.context("cannot write to standard output"),
    }
}

fn write_header(out: &mut impl Write) -> std::io::Result<()> {
    let [chunk, lease, bytes, state] = ["CHUNK", "LEASE", "BYTES", "STATE"];
    writeln!(
        out,
        "{chunk:<24} {lease:>10} {bytes:>10}  {state:<8} PIECES (device:segment:offset)"
    )
}

fn write_row(out: &mut impl Write, copy: &LocalCopy) -> std::io::Result<()> {
    let chunk = format!("{}.{}", copy.copy.chunk.lease.0, copy.copy.chunk.counter);
    let state = match copy {
        LocalCopy { erased: true, .. } => "deleted",
        LocalCopy { complete: false, .. } => "partial",
        LocalCopy { kept: true, .. } => "kept",
        LocalCopy { .. } => "complete",
    };
    let pieces = copy
        .pieces
        .iter()
        .map(|piece| format!("{}:{}:{}", piece.device.0, piece.segment, piece.offset));
    let pieces: Vec<String> = pieces.collect();
    let (lease, bytes, pieces) = (copy.copy.lease.0, copy.plaintext_bytes, pieces.join(" "));
    writeln!(out, "{chunk:<24} {lease:>10} {bytes:>10}  {state:<8} {pieces}")
}
