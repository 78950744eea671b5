//! Handles the calls of a vendor's owner; see [`ullage_protocol::owner`]. A revoked vendor can still read its
//! status and earnings until its certificate expires.

use super::unavailable;
use crate::leader::leadership::Leadership;
use crate::node::Metad;
use ullage_model::command::Command;
use ullage_model::fat::departure::{self, DepartureChange};
use ullage_model::fat::ledger::EarningsPage;
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::fat::{move_controls, query};
use ullage_model::ids::VendorId;
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::store::{Read, StoreError};
use ullage_protocol::address_check::{
    ADDRESSES_PER_CHECK, AddressCheck, AddressCheckOrders, AddressCheckReport, AddressCheckResult,
};
use ullage_protocol::metad::MetadError;
use ullage_protocol::owner::{DepartureObstacle, DepartureRequest, EarningsRequest, OwnSpace, OwnStatus};

/// Enough for a DNS name and a port.
const ADDRESS_BYTES_MAX: usize = 260;

impl Metad {
    /// Returns the status of `vendor`.
    ///
    /// # Errors
    /// Fails if this node is not the leader, the vendor is unknown, or the store fails.
    pub(crate) async fn own_status(&self, vendor: VendorId) -> Result<OwnStatus, MetadError> {
        let leadership = self.leading().await?;
        let state = self.stale();
        let rows = state.snapshot();
        let row = query::vendor(&rows, vendor)?;
        let row = row.ok_or(Rejection::NoSuchVendor(vendor))?;
        self.read_own_status(&leadership, &rows, row).map_err(unavailable)
    }

    fn read_own_status(
        &self,
        leadership: &Leadership,
        rows: &impl Read,
        row: VendorRow,
    ) -> Result<OwnStatus, StoreError> {
        let vendor = row.vendor;
        let seen = leadership.soft.last_heartbeat(vendor);
        let mut space = OwnSpace::default();
        for (class, class_space) in query::spaces(rows, vendor)? {
            let unused = class_space.capacity.saturating_sub(class_space.taken());
            let reported = seen.as_ref().and_then(|seen| seen.free.get(&class));
            space.capacity += class_space.capacity;
            space.used += class_space.stored();
            space.erasing += class_space.deleting;
            space.free += reported.map_or(unused, |reported| unused.min(*reported));
        }
        let departure = departure::get(rows, vendor)?;
        let obstacle = match departure {
            Some(_) => self.departure_obstacle(leadership, rows, &row, space.used)?,
            None => None,
        };
        let ports = leadership.soft.reachability.gateway_ports(self.clock().now());
        Ok(OwnStatus {
            vendor,
            state: row.state,
            gateways_accept_vendors: !ports.addresses.is_empty(),
            space,
            traffic: seen.map(|seen| seen.traffic),
            audits: query::standing(rows, vendor)?.audits,
            availability: ullage_model::fat::ledger::availability(rows, vendor)?,
            probation_audits_left: query::probation(rows, vendor)?.map(|it| (it.required - it.passed).into()),
            is_draining: query::vendor_plan(rows, vendor)?.drain.is_some(),
            departure,
            obstacle,
            findings: leadership.health.findings_about(vendor),
            name: row.name,
            characteristics: row.characteristics,
        })
    }

    fn departure_obstacle(
        &self,
        leadership: &Leadership,
        rows: &impl Read,
        row: &VendorRow,
        used: u64,
    ) -> Result<Option<DepartureObstacle>, StoreError> {
        let is_stalled = || {
            let moves = leadership.moves.lock();
            !moves.waiting.is_empty() && moves.tally.drain_rate(self.clock().now()) == 0
        };
        Ok(if row.state == VendorState::Revoked {
            None
        } else if leadership.may_hold_quarantined(rows, row)? {
            Some(DepartureObstacle::QuarantinedCopies)
        } else if query::vendor_plan(rows, row.vendor)?.drain.is_none() {
            Some(DepartureObstacle::NoReplacement)
        } else if used > 0 && move_controls::get(rows)?.repair.paused {
            Some(DepartureObstacle::RepairPaused)
        } else if row.state != VendorState::Healthy {
            Some(DepartureObstacle::Offline)
        } else {
            (used > 0 && is_stalled()).then_some(DepartureObstacle::NoReplacement)
        })
    }

    /// Starts or cancels the departure of `vendor`, and returns its resulting status.
    ///
    /// # Errors
    /// Fails if this node is not the leader, or the vendor is unknown or revoked.
    pub(crate) async fn change_departure(
        &self,
        vendor: VendorId,
        request: DepartureRequest,
    ) -> Result<OwnStatus, MetadError> {
        self.leading().await?;
        let row = self.admitted_vendor(vendor)?;
        let current = departure::get(&**self.stale(), vendor)?;
        if current.is_some() != request.leave {
            let change = match request.leave {
                true => DepartureChange::Request,
                false => DepartureChange::Cancel,
            };
            let reply = self.propose(&Command::ChangeDeparture { vendor, change }).await?;
            if let Reply::Refused(rejection) = reply {
                return Err(rejection.into());
            }
            tracing::info!(target: "ullage_audit", %vendor, name = row.name, ?change, "departure changed by the vendor's owner");
            self.wake();
        }
        self.own_status(vendor).await
    }

    /// Returns one page of the ledger of `vendor`. Any node can serve this call.
    ///
    /// # Errors
    /// Fails if the read cannot be confirmed, or the store fails.
    pub(crate) async fn own_earnings(
        &self,
        vendor: VendorId,
        request: EarningsRequest,
    ) -> Result<EarningsPage, MetadError> {
        let state = self.reads.linearizable().await?;
        let page = self.run_blocking(move || {
            ullage_model::fat::ledger::earnings(&state.snapshot(), vendor, request.from)
        });
        page.await?.map_err(unavailable)
    }

    /// Starts or polls a check of the addresses at which `vendor` may be reachable.
    ///
    /// # Errors
    /// Fails if this node is not the leader, the vendor is unknown or revoked, or the request exceeds the
    /// limits.
    pub(crate) async fn check_addresses(
        &self,
        vendor: VendorId,
        request: AddressCheck,
    ) -> Result<AddressCheckResult, MetadError> {
        let is_invalid = |address: &String| address.len() > ADDRESS_BYTES_MAX || !address.contains(':');
        if request.addresses.len() > ADDRESSES_PER_CHECK || request.addresses.iter().any(is_invalid) {
            let limit = format!(
                "a check accepts at most {ADDRESSES_PER_CHECK} addresses (HOST:PORT) of up to {ADDRESS_BYTES_MAX} bytes each"
            );
            return Err(Rejection::Invalid(limit).into());
        }
        let leadership = self.leading().await?;
        let now = self.clock().now();
        // A vendor that has just enrolled sends no heartbeats until the check has ended. It has registered no
        // devices and gets no writes, so it need not be reported as offline meanwhile.
        if self.admitted_vendor(vendor)?.devices.is_empty() {
            leadership.soft.registered(vendor, now);
        }
        leadership.soft.address_checks.poll(vendor, request, now)
    }

    /// Records the results of the address checks of `gateway`, and returns its next checks.
    ///
    /// # Errors
    /// Fails if this node is not the leader.
    pub(crate) async fn exchange_address_checks(
        &self,
        gateway: u64,
        report: AddressCheckReport,
    ) -> Result<AddressCheckOrders, MetadError> {
        let leadership = self.leading().await?;
        let checks = &leadership.soft.address_checks;
        Ok(checks.exchange(gateway, report, self.clock().now()))
    }
}
