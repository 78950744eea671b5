//! Runs the reachability check on addresses that vendors have not registered yet: see
//! [`ullage_protocol::address_check`].

use crate::data::engine::Engine;
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep_until;
use ullage_model::ids::VendorId;
use ullage_protocol::address_check::{AddressCheck, AddressCheckReport};
use ullage_protocol::calls;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// Polls the leader for checks and reports their results, until it is dropped.
pub async fn run(engine: Arc<Engine>) {
    let mut report = AddressCheckReport::default();
    loop {
        if report.results.is_empty() {
            sleep_until(engine.keeper.next_tick(POLL_INTERVAL)).await;
        }
        // If the report is lost, the leader orders the same checks again.
        let previous = std::mem::take(&mut report);
        if engine.keeper.is_preview() {
            continue;
        }
        match engine.context.metad.call(calls::ADDRESS_CHECKS, previous).await {
            Ok(orders) => {
                let checks = orders.checks.into_iter();
                report.results = join_all(checks.map(|(vendor, order)| check(&engine, vendor, order))).await;
            }
            Err(error) => tracing::debug!(%error, "cannot poll for address checks"),
        }
    }
}

async fn check(engine: &Engine, vendor: VendorId, order: AddressCheck) -> (VendorId, u64, Vec<bool>) {
    let addresses = order.addresses.into_iter();
    let pings = addresses.map(|address| engine.context.agents.ping_at(vendor, address, CHECK_TIMEOUT));
    (vendor, order.id, join_all(pings).await)
}
