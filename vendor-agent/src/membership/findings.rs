//! Logs the leader's health findings about this vendor, because the vendor's owner may not have access to the
//! cluster's status.

use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::time::Instant;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::health::{Code, Finding};
use ullage_model::health_log::FindingLog;

pub(crate) struct Findings {
    started: Instant,
    log: Mutex<FindingLog>,
    unreachable: AtomicBool,
}

impl Default for Findings {
    fn default() -> Self {
        Self {
            started: Instant::now(),
            log: Mutex::default(),
            unreachable: AtomicBool::new(false),
        }
    }
}

impl Findings {
    pub(crate) fn is_unreachable(&self) -> bool {
        self.unreachable.load(Ordering::Relaxed)
    }

    /// Logs the findings that have appeared or cleared since the previous heartbeat.
    pub(crate) fn report(&self, current: &[Finding]) {
        let unreachable = current.iter().any(|finding| finding.is(Code::VendorUnreachable));
        self.unreachable.store(unreachable, Ordering::Relaxed);
        let changes = self
            .log
            .lock()
            .update(current, MonotonicTime::after_origin(self.started.elapsed()));
        for Finding {
            code,
            cause,
            next_step,
            ..
        } in changes.appeared
        {
            tracing::warn!(code, cause, next_step, "health finding");
        }
        for Finding { code, cause, .. } in changes.cleared {
            tracing::info!(code, cause, "health finding cleared");
        }
    }
}
