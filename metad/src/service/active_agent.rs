//! Applies [`crate::leader::active_agents`] to registrations, enrolments and heartbeats. The agents of a
//! standalone store report no instance, and are never rejected.

use crate::leader::active_agents::Admission;
use crate::leader::leadership::Leadership;
use crate::node::Metad;
use std::time::Duration;
use ullage_model::fat::query;
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::ids::VendorId;
use ullage_model::signature::PublicKey;
use ullage_protocol::agent::Heartbeat;
use ullage_protocol::metad::MetadError;
use ullage_protocol::registration::AgentInstance;

/// An agent may be replaced after this many missed heartbeats, even if `stale_ms` is longer.
const MISSED_HEARTBEATS_MAX: u64 = 5;
/// The number of characters that a finding shows of a rejected agent's address.
const ADDRESS_CHARS_MAX: usize = 100;

impl Metad {
    /// Makes `instance` the vendor's active agent.
    ///
    /// # Errors
    /// `Unavailable` while another agent may be running, and `VendorInUse` once that is certain.
    pub(crate) fn activate_agent(
        &self,
        leadership: &Leadership,
        row: &VendorRow,
        instance: &AgentInstance,
    ) -> Result<(), MetadError> {
        let now = self.clock().now();
        let timeout = self.agent_timeout(leadership, row.vendor);
        let has_same_address =
            instance.address == row.characteristics.address && !row.characteristics.is_outbound_only();
        // A running agent may not have found a new leader yet. After a cold start, however, S3 waits for the vendors.
        let may_still_report = row.state == VendorState::Healthy
            && self.is_witnessed()
            && leadership.soft.last_contact(row.vendor).is_none()
            && now < leadership.since + timeout;
        let admission = if may_still_report && !has_same_address {
            Admission::Wait
        } else {
            leadership
                .soft
                .active_agents
                .lock()
                .register(row.vendor, instance.lock_id, now, timeout)
        };
        match admission {
            Admission::Granted => Ok(()),
            Admission::Wait => Err(MetadError::Unavailable(format!(
                "checking whether another agent is still running as vendor {}",
                row.name
            ))),
            Admission::Rejected => {
                let printable = instance.address.chars().filter(char::is_ascii_graphic);
                let address = printable.take(ADDRESS_CHARS_MAX).collect();
                leadership
                    .health
                    .rejected_clones
                    .lock()
                    .insert(row.vendor, (now, address));
                Err(in_use(row))
            }
        }
    }

    /// Rejects the heartbeat of an agent whose registration another agent has replaced. The address reveals that
    /// even if it happened under an earlier leader.
    pub(super) fn require_active_agent(
        &self,
        leadership: &Leadership,
        row: &VendorRow,
        instance: &AgentInstance,
    ) -> Result<(), MetadError> {
        let now = self.clock().now();
        let mut agents = leadership.soft.active_agents.lock();
        let is_active = !agents.reclaim(row.vendor, instance.lock_id, now)
            && instance.address == row.characteristics.address
            && agents.heartbeat(row.vendor, instance.lock_id, now);
        if is_active { Ok(()) } else { Err(in_use(row)) }
    }

    /// Rejects an agent that reports another history of this incarnation from an address that its vendor has not registered. It may
    /// belong to a cloned cluster, and must neither stop this one nor reclaim the vendor. An agent that has only moved registers
    /// again, and its report counts then.
    pub(super) fn reject_agent_of_cloned_cluster(&self, heartbeat: &Heartbeat) -> Result<(), MetadError> {
        let state = self.stale();
        if let (Some(instance), Some(seen)) = (&heartbeat.instance, &heartbeat.witness.seen)
            && let Some(row) = query::vendor(&**state, heartbeat.vendor)?
            && row.characteristics.address != instance.address
            && seen.cluster == self.cluster()
            && seen.founded == query::incarnation(&**state)?.founded
            && self.relation(seen)?.is_contradiction()
        {
            return Err(in_use(&row));
        }
        Ok(())
    }

    /// Returns the vendor with `key`, if it is admitted and has a running agent.
    pub(super) fn running_vendor(
        &self,
        leadership: &Leadership,
        key: &PublicKey,
    ) -> Result<Option<VendorId>, MetadError> {
        let row = query::vendor_by_key(&**self.stale(), key)?;
        let admitted = row.filter(|row| row.state != VendorState::Revoked);
        Ok(admitted.map(|row| row.vendor).filter(|vendor| {
            let timeout = self.agent_timeout(leadership, *vendor);
            leadership
                .soft
                .active_agents
                .lock()
                .is_running(*vendor, self.clock().now(), timeout)
        }))
    }

    fn agent_timeout(&self, leadership: &Leadership, vendor: VendorId) -> Duration {
        let missed_ms = self.config().heartbeat_ms.saturating_mul(MISSED_HEARTBEATS_MAX);
        let (_, allowance) = leadership.soft.last_contact(vendor).unwrap_or_default();
        Duration::from_millis(missed_ms.min(self.config().stale_ms))
            + allowance.max(leadership.soft.heartbeat_stretch())
    }
}

fn in_use(row: &VendorRow) -> MetadError {
    MetadError::VendorInUse(format!(
        "another agent with the same key is registered as vendor {} ({})",
        row.name, row.characteristics.address
    ))
}
