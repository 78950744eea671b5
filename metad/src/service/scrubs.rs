//! Handles an operator's request to scrub a vendor.

use super::unavailable;
use crate::node::Metad;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_protocol::metad::MetadError;
use ullage_protocol::scrub::{ScrubRequest, ScrubResponse};

/// How long a vendor may take to confirm a request. It is shorter than one attempt of the caller.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(12);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Metad {
    /// Orders a scrub of all devices of a vendor, and returns when the vendor has saved the order. From then
    /// on the scrub does not depend on this leader.
    ///
    /// # Errors
    /// Fails if the vendor is unknown or revoked, or this node loses its leadership in the meantime.
    pub async fn request_scrub(&self, request: ScrubRequest) -> Result<ScrubResponse, MetadError> {
        let leadership = self.leading().await?;
        let vendor = self.admitted_vendor(request.vendor)?.vendor;
        leadership
            .backup
            .update(|state| state.needs_verification |= state.copies.contains_key(&vendor));
        let (soft, deadline) = (&leadership.soft, Instant::now() + CONFIRMATION_TIMEOUT);
        let stale = Duration::from_millis(self.config().stale_ms).max(CONFIRMATION_TIMEOUT);
        let mut ordered = None;
        loop {
            if self.leading().await?.term != leadership.term {
                return Err(unavailable(
                    "the leader changed while the scrub was being ordered",
                ));
            }
            let last_seen = soft.vendor(vendor).map_or(leadership.since, |seen| seen.at);
            if self.clock().now().since(last_seen) >= stale || Instant::now() >= deadline {
                return Ok(ScrubResponse::Offline);
            }
            match (soft.scrubs.reported(vendor), ordered) {
                (Some((0, _)), _) => return Ok(ScrubResponse::Disabled),
                (Some((_, accepted)), Some(number)) if accepted >= number => {
                    return Ok(ScrubResponse::Started(number));
                }
                (Some(_), None) => ordered = Some(soft.scrubs.request(vendor)),
                _ => {}
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
