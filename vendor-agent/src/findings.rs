//! Logs the leader's health findings about this vendor. The vendor's owner may have no access to the store's status.

use crate::sync::{Shared, lock};
use tokio::time::Instant;
use ullage_model::health::Finding;
use ullage_model::health_log::FindingLog;

pub(crate) struct Findings {
    started: Instant,
    log: Shared<FindingLog>,
}

impl Default for Findings {
    fn default() -> Self {
        Self {
            started: Instant::now(),
            log: Shared::default(),
        }
    }
}

impl Findings {
    /// Logs what has changed since the previous heartbeat.
    pub(crate) fn report(&self, current: &[Finding]) {
        let changes = lock(&self.log).update(current, self.started.elapsed());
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
