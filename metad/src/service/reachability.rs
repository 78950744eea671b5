//! Handles the gateways' reports on which vendors they can connect to, and their effect on heartbeats and
//! registrations.

use super::gateway_calls::invalid;
use crate::leader::leadership::Leadership;
use crate::leader::roster::has_reporting_gateways;
use crate::node::Metad;
use std::time::Duration;
use ullage_model::command::Command;
use ullage_model::fat::machines;
use ullage_model::fat::prices;
use ullage_model::fat::prices::IncreaseState;
use ullage_model::fat::query::{self, VendorWithSpace};
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::ids::VendorId;
use ullage_protocol::metad::MetadError;
use ullage_protocol::reachability::ReachabilityReport;

/// How long a new leader waits for the first reports before it lets a stale or dead vendor return without a
/// check.
const FIRST_REPORTS_TIMEOUT: Duration = Duration::from_secs(10);
/// The shortest pause between heartbeats that counts as an interruption.
const HEARTBEAT_GAP_MIN: Duration = Duration::from_secs(5);

impl Metad {
    /// Records which vendors the gateway with the instance number `gateway` can connect to.
    ///
    /// # Errors
    /// Fails if this node is not the leader.
    pub async fn report_reachability(
        &self,
        gateway: u64,
        report: ReachabilityReport,
    ) -> Result<(), MetadError> {
        let leadership = self.leading().await?;
        let reachability = &leadership.soft.reachability;
        reachability.report(gateway, report, self.clock().now());
        Ok(())
    }

    pub(super) fn record_heartbeat_for_reachability(&self, leadership: &Leadership, vendor: VendorId) {
        let gap = Duration::from_millis(self.config().heartbeat_ms.saturating_mul(3));
        let reachability = &leadership.soft.reachability;
        reachability.heartbeat(
            vendor,
            self.clock().now(),
            gap.max(HEARTBEAT_GAP_MIN) + leadership.soft.heartbeat_stretch(),
        );
    }

    /// Whether the vendor is stale or dead, and must stay so until a gateway has reached it.
    pub(super) fn awaits_check(&self, leadership: &Leadership, row: &VendorRow) -> Result<bool, MetadError> {
        if !matches!(row.state, VendorState::Stale | VendorState::Dead) {
            return Ok(false);
        }
        let now = self.clock().now();
        let awaits_reports = match leadership.roster() {
            // The gateways of a large cluster check a vendor only when its turn comes.
            Some(roster) => roster.has_reporting_gateways,
            None => {
                now.since(leadership.since) < FIRST_REPORTS_TIMEOUT
                    && has_reporting_gateways(&self.stale().snapshot())?
            }
        };
        let reachability = &leadership.soft.reachability;
        Ok(reachability.blocks_return(row, now, awaits_reports))
    }

    /// Returns the vendor if `command` would only mark it healthy although it [awaits a
    /// check](Self::awaits_check). Such a registration is not proposed. The next heartbeat updates the
    /// vendor's devices.
    pub(super) fn redundant_registration(
        &self,
        leadership: &Leadership,
        command: &Command,
    ) -> Result<Option<VendorId>, MetadError> {
        let (Command::RegisterVendor(register)
        | Command::EnrolVendor {
            register,
            invite: None,
        }) = command
        else {
            return Ok(None);
        };
        let row = query::vendor_by_key(&**self.stale(), &register.public_key)?;
        let Some(row) = row else {
            return Ok(None);
        };
        let mut registered = row.characteristics.clone();
        let increase = prices::increase(&**self.stale(), row.vendor)?;
        if let Some(pending) = increase.filter(|increase| increase.state == IncreaseState::Pending) {
            registered.price = pending.requested;
        }
        let trust = query::vendor_trust(&**self.stale(), row.vendor)?;
        if trust.owner_assigned {
            registered.owner.clone_from(&register.characteristics.owner);
        }
        let mut requested = register.characteristics.clone();
        if registered.host().is_some() {
            requested.adopt_host();
        }
        let is_same = row.name == register.name && registered == requested;
        Ok((is_same && self.awaits_check(leadership, &row)?).then_some(row.vendor))
    }

    /// Rejects the registration of a vendor that only claims to be a disk.
    pub(super) fn check_disk_claim(&self, command: &Command) -> Result<(), MetadError> {
        let (Command::RegisterVendor(register)
        | Command::ReadmitVendor(register)
        | Command::EnrolVendor { register, .. }) = command
        else {
            return Ok(());
        };
        let invite = match command {
            Command::EnrolVendor { invite, .. } => invite.as_ref(),
            _ => None,
        };
        if register.characteristics.disk().is_some()
            && !machines::may_be_disk(&**self.stale(), &register.public_key, invite)?
        {
            return Err(invalid(
                "this vendor cannot register as a disk, because it did not join as the disk of a node. Remove the \
                 control characters from its `rack`",
            ));
        }
        Ok(())
    }

    /// Removes the unreachable vendors from `vendors`. Only the leader knows which they are, so other nodes
    /// return all.
    pub(super) fn without_unreachable(&self, mut vendors: Vec<VendorWithSpace>) -> Vec<VendorWithSpace> {
        if let Some(leadership) = self.active_leadership() {
            vendors.retain(|(row, _)| leadership.soft.reachability.verdict(row).is_none());
        }
        vendors
    }
}
