//! One term in which this node is the leader. It starts once the state is known to include everything that
//! earlier leaders acknowledged, and ends when another node becomes the leader. It owns all of the leader's
//! unreplicated state.

use super::audits::{Audits, FinishedAudit};
use super::ca_reports::CaReports;
use super::health::HealthState;
use super::heartbeat_state::HeartbeatState;
use super::moves::Moves;
use super::pacing;
use super::reclaim::ReclaimRequests;
use super::restore_check::RestoreStage;
use super::roster::{Roster, gateway_sessions};
use super::service_levels::ServiceLevels;
use super::soft_state::SoftState;
use super::witnesses::Witnesses;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use ullage_model::cluster_time::{ClusterTime, MonotonicTime};
use ullage_model::command::Command;
use ullage_model::fat::choice::VendorLoad;
use ullage_model::fat::query::{self, DeletionPermit};
use ullage_model::fat::rows::{AuditOutcome, VendorRow, VendorState};
use ullage_model::ids::{SessionId, VendorId};
use ullage_model::limits::READER_MS;
use ullage_model::store::{Read, StoreError};
use ullage_model::traffic::TrafficState;

/// A term in which this node is the leader.
#[derive(Debug)]
pub(crate) struct Leadership {
    pub(crate) term: u64,
    /// Random, because a term can repeat after a rollback.
    pub(crate) id: u64,
    pub(crate) witnesses: Mutex<Witnesses>,
    /// Meaningful only while the metadata needs the check that follows a restore.
    pub(crate) restore_stage: Mutex<RestoreStage>,
    /// When the leadership started, by this node's monotonic clock.
    pub(crate) since: MonotonicTime,
    /// The reports of vendors and sessions during this term.
    pub(crate) soft: SoftState,
    pub(crate) renewals: super::renewals::Renewals,
    /// The moves in flight.
    pub(crate) moves: Moves,
    /// The open audits.
    pub(crate) audits: Audits,
    pub(crate) ca_reports: CaReports,
    pub(crate) service_levels: ServiceLevels,
    pub(crate) backup: super::vendor_backup::VendorBackup,
    pub(crate) reclaim: ReclaimRequests,
    /// The last health findings, and the scans and polls behind them.
    pub(crate) health: HealthState,
    /// See [`Leadership::roster`].
    pub(crate) roster: Mutex<Option<Arc<Roster>>>,
    /// The state that the heartbeats of a large cluster share, and when it was confirmed.
    pub(crate) heartbeat_state: tokio::sync::Mutex<Option<(MonotonicTime, Arc<HeartbeatState>)>>,
}

impl Leadership {
    /// Returns a recent snapshot of all vendors if the cluster is large, and `None` if it is small.
    pub(crate) fn roster(&self) -> Option<Arc<Roster>> {
        self.roster.lock().clone()
    }

    /// Returns the number of vendors in the roster, or 0 in a small cluster.
    pub(crate) fn roster_size(&self) -> usize {
        self.roster().map_or(0, |roster| roster.vendors.all.len())
    }

    /// See [`pacing::reconnect_deadline`].
    pub(crate) fn reconnect_deadline(&self) -> MonotonicTime {
        pacing::reconnect_deadline(
            self.since,
            self.soft.last_arrival(),
            self.soft.heartbeat_stretch(),
        )
    }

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

    /// Returns the friends that hold part of the off-site copy, with [`SoftState::has_unchecked_damage`] for each. Damage is seldom
    /// isolated, so such a friend cannot vouch for its other copies.
    pub(crate) fn damage_at_friends(
        &self,
        rows: &dyn Read,
    ) -> Result<Vec<(VendorId, Option<bool>)>, StoreError> {
        let mut friends = Vec::new();
        for friend in ullage_model::fat::off_site::get(rows)?.friends {
            let has_data = query::spaces(rows, friend)?
                .iter()
                .any(|(_, space)| space.stored() > 0);
            if has_data && !query::vendor_plan(rows, friend)?.declared_lost {
                friends.push((friend, self.soft.has_unchecked_damage(friend)));
            }
        }
        Ok(friends)
    }

    /// Whether the vendor has quarantined copies, or has yet to count them. After a restore, such a copy may be the
    /// last one of its chunk. A dead vendor is not waited for.
    pub(crate) fn may_hold_quarantined(&self, rows: &dyn Read, row: &VendorRow) -> Result<bool, StoreError> {
        let report = self.soft.last_heartbeat(row.vendor);
        let has_some = report.is_some_and(|report| report.quarantined.copies > 0);
        Ok(match row.state {
            VendorState::Revoked => false,
            VendorState::Dead => has_some,
            _ => has_some || self.awaits_comparison(rows, row)?,
        })
    }

    /// Whether a quarantine is in effect, and the vendor has not compared its copies with the restored FAT.
    pub(crate) fn awaits_comparison(&self, rows: &dyn Read, row: &VendorRow) -> Result<bool, StoreError> {
        let epoch = query::incarnation(rows)?.epoch;
        let report = self.soft.last_heartbeat(row.vendor);
        let has_compared = report.is_some_and(|report| report.compared == epoch);
        Ok(!has_compared && query::is_quarantining(rows)?)
    }

    /// Whether the vendor is online, but may lack copies that the FAT lists, because it has not compared them since it returned.
    pub(crate) fn is_uncompared(&self, rows: &dyn Read, row: &VendorRow) -> Result<bool, StoreError> {
        // A registration is applied before it is recorded, so it is checked first.
        Ok(row.state == VendorState::Healthy
            && (self.soft.is_registering(&row.public_key)
                || self
                    .soft
                    .vendor(row.vendor)
                    .is_none_or(|report| report.is_uncompared))
            && query::spaces(rows, row.vendor)?
                .iter()
                .any(|(_, space)| space.stored() > 0))
    }

    /// Returns the [uncompared](Self::is_uncompared) vendors that have contacted this leader. The losses of any other are
    /// certain to be in a snapshot only if it is taken after this call.
    pub(crate) fn uncompared(&self, rows: &dyn Read) -> Result<BTreeSet<VendorId>, StoreError> {
        let mut candidates = Vec::new();
        for key in self.soft.registering_keys() {
            candidates.extend(query::vendor_by_key(rows, &key)?);
        }
        for vendor in self.soft.uncompared() {
            candidates.extend(query::vendor(rows, vendor)?);
        }
        let mut vendors = BTreeSet::new();
        for row in candidates {
            // No protection figure counts a friend.
            if !row.characteristics.is_off_site() && self.is_uncompared(rows, &row)? {
                vendors.insert(row.vendor);
            }
        }
        Ok(vendors)
    }

    /// Returns which garbage no reader can still be using.
    pub(crate) fn deletion_permit(
        &self,
        rows: &impl Read,
        now: ClusterTime,
    ) -> Result<DeletionPermit, StoreError> {
        // The mover's session is ignored: copies being moved are read by vendors, which report a missing copy
        // themselves.
        let live: BTreeSet<SessionId> = gateway_sessions(rows)?.iter().map(|row| row.session).collect();
        Ok(DeletionPermit {
            below_index: self.soft.safe_index(&live),
            released_before: ClusterTime(now.0.saturating_sub(READER_MS)),
        })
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
