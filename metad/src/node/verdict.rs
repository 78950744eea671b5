//! Gives the vendors' reports to [`evaluate`], on behalf of the leader.

use super::Metad;
use crate::error::Error;
use crate::history::{
    self, Evidence, History, Obstacle, Replica, Report, Source, Stamp, Verdict, Waited, Witness, evaluate,
};
use crate::leader::leadership::Leadership;
use std::collections::BTreeSet;
use ullage_model::fat::lineage::RollbackRow;
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::fat::{query, written_off};
use ullage_model::ids::VendorId;
use ullage_protocol::machine::PathState;

impl Metad {
    /// Returns the history that this replica has applied, or `None` if it is empty.
    pub(crate) fn history(&self) -> Result<Option<History>, Error> {
        History::applied(&self.stale().snapshot(), self.group.is_sole_voter_and_leader())
    }

    /// Records a rollback that the vendors prove. Returns false while the leader has to wait for more of them.
    pub(crate) fn evaluate_vendors(&self, leadership: &Leadership) -> Result<bool, Error> {
        let mut vendors = query::vendor_rows(&**self.stale(), query::Kinds::All)?;
        let witnesses = self.vendor_witnesses(leadership, &mut vendors)?;
        // The history is read after the stamps, so that none of this leader's own is ahead of it.
        let history = self.history()?.ok_or(Error::LeaderNotReady)?;
        let has_disks = vendors.iter().any(|row| row.characteristics.disk().is_some());
        // Disks mount late and spin up, whereas separate vendors are already running.
        let timeout = match has_disks && !self.config().surroundings.replica.has_awaited_disks() {
            true => history::TIMEOUT,
            false => history::GRACE_PERIOD,
        };
        let evidence = Evidence {
            // No vendor that reports later can give a running leader another history.
            waited: match history::refutation(&history, &witnesses) {
                Some(_) => Waited::Timeout,
                None => Waited::of(leadership.health.started.elapsed(), timeout),
            },
            replica: Replica::Intact {
                history,
                is_stopped: false,
                awaits_mirror: false,
            },
            mirrors: Vec::new(),
            witnesses,
            has_other_leader: false,
            restore: None,
        };
        let verdict = evaluate(&evidence);
        if let Verdict::Stop(Obstacle::Refuted(witness)) = verdict
            && let Report::Stamp(stamp) = &evidence.witnesses[witness].report
            && self.rollback()?.is_none()
        {
            self.record_rollback(leadership, vendors.get(witness), stamp);
        }
        Ok(verdict != Verdict::Wait)
    }

    /// Removes the revoked `vendors`. Returns a witness for each of the others, followed by those that this history does not list.
    fn vendor_witnesses(
        &self,
        leadership: &Leadership,
        vendors: &mut Vec<VendorRow>,
    ) -> Result<Vec<Witness>, Error> {
        let state = self.stale();
        let mut stamps = leadership.witnesses.lock().stamps.clone();
        for row in vendors.extract_if(.., |row| row.state == VendorState::Revoked) {
            stamps.remove(&row.vendor);
        }
        let trust = query::trust_rules(&**state)?;
        let is_friend =
            |vendor: &VendorId| trust.owner_assigned.contains(vendor) || trust.on_probation.contains(vendor);
        let has_own = vendors.iter().any(|row| !is_friend(&row.vendor));
        let source = |vendor: &VendorId| {
            if has_own && is_friend(vendor) {
                Source::Outsider
            } else {
                Source::Disk
            }
        };
        let has_stamp = stamps.values().any(Option::is_some);
        let mut missed = self.disks_that_missed_the_start();
        // The operator has accepted a restore without these.
        missed.extend(written_off::disks(&**state)?);
        let mut witnesses = Vec::new();
        for row in vendors {
            // An older copy may list every vendor as offline, so that alone must not end the wait.
            let is_awaited = match row.characteristics.disk() {
                _ if missed.contains(&row.vendor) => false,
                Some(_) => !has_stamp || !query::vendor_plan(&**state, row.vendor)?.declared_lost,
                None => !has_stamp || row.state == VendorState::Healthy,
            };
            let report = match stamps.remove(&row.vendor) {
                Some(Some(stamp)) => Report::Stamp(stamp),
                None if is_awaited => Report::Absent,
                Some(None) | None => Report::Blank,
            };
            witnesses.push(Witness {
                source: source(&row.vendor),
                report,
            });
        }
        // These have a certificate of the store, so they have joined in a history that this one lacks.
        let mut unlisted = leadership.witnesses.lock().of_other_clusters.clone();
        unlisted.extend(
            stamps
                .into_iter()
                .filter_map(|(vendor, stamp)| Some((vendor, stamp?))),
        );
        witnesses.extend(unlisted.iter().map(|(vendor, stamp)| Witness {
            source: source(vendor),
            report: Report::Stamp(*stamp),
        }));
        Ok(witnesses)
    }

    /// Returns the node's own disks for which it has already waited in vain.
    fn disks_that_missed_the_start(&self) -> BTreeSet<VendorId> {
        let surroundings = &self.config().surroundings;
        let Some(report) = surroundings
            .disks
            .as_ref()
            .filter(|_| surroundings.replica.has_awaited_disks())
        else {
            return BTreeSet::new();
        };
        let report = report.borrow();
        let unusable = report
            .disks
            .iter()
            .filter(|path| !matches!(path.state, PathState::Starting | PathState::Running));
        unusable.filter_map(|path| path.vendor).collect()
    }

    fn record_rollback(&self, leadership: &Leadership, vendor: Option<&VendorRow>, stamp: &Stamp) {
        let row = RollbackRow {
            witness: vendor.map_or_else(
                || "a vendor that it does not list".to_owned(),
                |row| format!("vendor {}", row.name),
            ),
            index: stamp.position.map_or(0, |position| position.index),
            replaced_cluster: Some(stamp.incarnation.cluster).filter(|cluster| *cluster != self.cluster()),
        };
        tracing::error!(
            witness = row.witness,
            index = row.index,
            "the metadata was rolled back: it lacks a committed log entry that a vendor has seen; run `ullage admin status`"
        );
        leadership.witnesses.lock().rollback = Some(row);
        self.wake();
    }
}
