//! Samples a process's anonymous memory. The kernel's own high-water mark would include the mapped binary.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::anyhow;
use ullage_integration::process::anonymous_bytes;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

pub struct PeakMemory {
    /// Dropping it stops the thread.
    running: Sender<()>,
    thread: JoinHandle<anyhow::Result<u64>>,
}

impl PeakMemory {
    pub fn watch(pid: u32) -> Self {
        let (running, stopped) = channel();
        let thread = std::thread::spawn(move || {
            let mut peak = 0;
            while stopped.recv_timeout(SAMPLE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                peak = peak.max(anonymous_bytes(pid)?);
            }
            Ok(peak)
        });
        Self { running, thread }
    }

    /// Returns the highest sample, in bytes.
    pub fn finish(self) -> anyhow::Result<u64> {
        drop(self.running);
        let peak = self.thread.join();
        peak.map_err(|_| anyhow!("the memory sampler panicked"))?
    }
}
