//! Marks unresponsive vendors as stale, then as dead, and finally declares them lost.

use super::vendor_pages::VendorPages;
use super::{Task, TaskAction, TaskContext};
use crate::error::Error;
use std::time::Duration;
use ullage_model::command::Command;
use ullage_model::fat::rows::VendorState;
use ullage_model::fat::{lost_after, query};
use ullage_protocol::link::ALLOWANCE_MAX;

/// Updates the state of vendors from which this leader has received no heartbeat for long enough in its own
/// term. A dead vendor is declared lost, and its chunks are re-replicated, once the configured timeout has
/// expired and unless it is in maintenance. For a disk that rebuilds its index, the timeout counts from its last progress.
#[derive(Debug, Default)]
pub(super) struct UnresponsiveVendors {
    pages: VendorPages,
}

impl Task for UnresponsiveVendors {
    fn next(&mut self, context: &TaskContext<'_>) -> Result<TaskAction, Error> {
        let config = context.metad.config();
        let (stale, dead) = (
            Duration::from_millis(config.stale_ms),
            Duration::from_millis(config.dead_ms),
        );
        let now = context.metad.clock().now();
        let state = context.metad.stale();
        let time = query::cluster_time(&**state)?;
        let Some(page) = self.pages.current(context, &**state)? else {
            return Ok(TaskAction::Idle);
        };
        let reconnect_deadline = context.leadership.reconnect_deadline();
        for row in &page {
            ullage_transport::vendor_names::record(row.vendor, &row.name);
            // Check this before reading the last heartbeat, so that a registration that ends in between
            // counts as contact.
            if context.leadership.soft.is_registering(&row.public_key) {
                continue;
            }
            let vendor = row.vendor;
            let since = context.leadership.since;
            let last_seen = match context.leadership.soft.last_contact(vendor) {
                Some((at, allowance)) => (at.max(since) + allowance).max(reconnect_deadline),
                // The vendor's link has not been reported yet, and is probably slow.
                None if row.characteristics.is_outbound_only() => reconnect_deadline + ALLOWANCE_MAX,
                None => reconnect_deadline,
            };
            // An unreachable vendor is as useless as an unresponsive one, so it goes through the same states.
            let unreachable = context.leadership.soft.reachability.evaluate(row, now);
            let unreachable = unreachable.map_or(Duration::ZERO, |verdict| verdict.duration(now).max(stale));
            let silence = now.since(last_seen).max(unreachable);
            let new_state = match row.state {
                VendorState::Healthy | VendorState::Stale if silence >= dead => VendorState::Dead,
                VendorState::Healthy if silence >= stale => VendorState::Stale,
                VendorState::Dead => {
                    let plan = query::vendor_plan(&**state, vendor)?;
                    let waited = plan.silent.map_or(0, |since| time.since(since));
                    let timeout = config.lost_after_ms.saturating_sub(config.dead_ms);
                    let lost_after = Duration::from_millis(config.lost_after_ms);
                    let machines = &context.leadership.soft.machines;
                    if plan.silent.is_some()
                        && machines.indexing(vendor, lost_after, now).is_none()
                        && !plan.declared_lost
                        && !plan.in_maintenance(time)
                        && waited >= timeout
                        && silence >= dead
                    {
                        let custom_timeout =
                            lost_after::get(&**state, (row, &plan), config.vendor_timeouts(), time)?;
                        let is_expected = custom_timeout
                            .is_some_and(|custom_timeout| custom_timeout.remaining_ms.is_some());
                        if is_expected && row.characteristics.is_off_site() {
                            continue;
                        } else if is_expected {
                            tracing::info!(%vendor, name = row.name,
                                "vendor is offline but expected back; re-replicating only chunks on their last copy");
                        } else {
                            tracing::warn!(%vendor, name = row.name, "vendor declared lost; re-replicating its chunks");
                        }
                        return Ok(TaskAction::Propose(Command::DeclareVendorLost { vendor }));
                    }
                    continue;
                }
                VendorState::Healthy | VendorState::Stale | VendorState::Revoked => continue,
            };
            if row.characteristics.is_off_site() {
                tracing::info!(%vendor, name = row.name, state = ?new_state, "off-site vendor is offline");
            } else {
                tracing::warn!(%vendor, name = row.name, state = ?new_state, "vendor is unresponsive");
            }
            return Ok(TaskAction::Propose(Command::SetVendorState {
                vendor,
                state: new_state,
            }));
        }
        Ok(self.pages.advance(context, &page))
    }
}
