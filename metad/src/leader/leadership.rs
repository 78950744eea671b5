//! One term in which this node is the leader. It starts once the state is known to include everything that
//! earlier leaders acknowledged, and ends when another node becomes the leader. It owns all of the leader's
//! unreplicated state.

use super::audits::{Audits, FinishedAudit};
use super::health::HealthState;
use super::moves::Moves;
use super::soft_state::SoftState;
use std::time::Duration;
use ullage_model::command::Command;
use ullage_model::fat::choice::VendorLoad;
use ullage_model::fat::rows::AuditOutcome;
use ullage_model::ids::VendorId;
use ullage_model::traffic::TrafficState;

/// A term in which this node is the leader.
#[derive(Debug)]
pub(crate) struct Leadership {
    pub(crate) term: u64,
    /// When the leadership started, by this node's monotonic clock.
    pub(crate) since: Duration,
    /// The reports of vendors and sessions during this term.
    pub(crate) soft: SoftState,
    /// The moves in flight.
    pub(crate) moves: Moves,
    /// The open audits.
    pub(crate) audits: Audits,
    /// The last health findings, and the scans and polls behind them.
    pub(crate) health: HealthState,
}

impl Leadership {
    /// Orders a scrub if the proof was wrong, and returns the command that records the outcome.
    pub(crate) fn conclude_audit(&self, audit: FinishedAudit) -> Command {
        let FinishedAudit {
            vendor,
            copy,
            outcome,
        } = audit;
        if outcome == AuditOutcome::Wrong {
            self.soft.scrubs.damage_found(vendor, [copy]);
        }
        Command::NoteAudit {
            vendor,
            copy,
            outcome,
        }
    }

    /// Returns the load that the vendor last reported.
    pub(crate) fn load_of(&self, vendor: VendorId) -> VendorLoad {
        let report = self.soft.vendor(vendor);
        report.map_or_else(VendorLoad::default, |report| VendorLoad {
            reported_free: report.free,
            in_flight_bytes: report.in_flight_bytes,
            near_traffic_limit: report.traffic.state() >= TrafficState::NearLimit,
        })
    }
}
