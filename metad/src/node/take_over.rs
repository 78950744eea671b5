//! Takeover: before a newly elected node acts as the leader, it applies everything that earlier leaders
//! acknowledged, raises the metadata of an older release to a format level at which this one serves, and commits its own member
//! row and its wall clock.

use super::Metad;
use crate::error::Error;
use crate::leader::audits::Audits;
use crate::leader::ca_reports::CaReports;
use crate::leader::health::HealthState;
use crate::leader::leadership::Leadership;
use crate::leader::moves::Moves;
use crate::leader::renewals::Renewals;
use crate::leader::service_levels::ServiceLevels;
use crate::leader::soft_state::SoftState;
use std::sync::Arc;
use std::time::Duration;
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::command::{Command, raise};
use ullage_model::fat::ledger::{self, DAY_MS};
use ullage_model::fat::query;
use ullage_model::fat::rows::MemberRow;
use ullage_model::reply::Reply;

/// How long a call waits for a newly elected node to take over.
const TAKE_OVER_TIMEOUT: Duration = Duration::from_secs(5);
/// The replicated wall clock may differ from this node's by this much, because cluster time advances in steps
/// and loses some time.
const DRIFT_MS: u64 = 5000;

impl Metad {
    /// Returns this node's leadership if it is the leader. A newly elected node takes over first.
    ///
    /// A call that holds the leadership may read the applied state directly: it includes everything that was
    /// acknowledged before this node's election, and everything that this node has acknowledged since. If
    /// another leader has made changes in the meantime without this node's knowledge, `decide` sees them when
    /// the call's command is committed. A call that proposes no command must confirm its read
    /// ([`Metad::confirmed`]).
    ///
    /// # Errors
    /// [`Error::NotLeader`], or [`Error::LeaderNotReady`] while the takeover has not succeeded.
    pub(crate) async fn leading(&self) -> Result<Arc<Leadership>, Error> {
        let term = self.group.leader_term().ok_or_else(|| self.not_leader())?;
        if let Some(leadership) = self.leadership_in_term(term) {
            return Ok(leadership);
        }
        let taken = tokio::time::timeout(TAKE_OVER_TIMEOUT, self.take_over()).await;
        taken.map_err(|_| Error::LeaderNotReady)?
    }

    /// Returns the state for a linearizable read in the term of `leadership`. A quorum has confirmed, after
    /// this call started, that no node was the leader in a later term.
    ///
    /// # Errors
    /// The errors of [`crate::reads::Reads::linearizable`], and [`Error::LeaderNotReady`] if the term has
    /// ended.
    pub(crate) async fn confirmed(
        &self,
        leadership: &Leadership,
    ) -> Result<Arc<crate::store::OpenState>, Error> {
        let state = self.reads.linearizable().await?;
        // The read may have been confirmed by another leader.
        if self.group.leader_term() != Some(leadership.term) {
            return Err(Error::LeaderNotReady);
        }
        Ok(state)
    }

    /// Returns the error for a call that only the leader can handle.
    pub(crate) fn not_leader(&self) -> Error {
        Error::NotLeader {
            leader: self.remote_leader().map(|(_, address)| address),
        }
    }

    /// Returns the leader if it is another node.
    pub(crate) fn remote_leader(&self) -> Option<(u64, String)> {
        self.group.leader().filter(|(node, _)| *node != self.node())
    }

    /// Returns this node's leadership if it is the leader and has taken over.
    pub(crate) fn active_leadership(&self) -> Option<Arc<Leadership>> {
        self.leadership_in_term(self.group.leader_term()?)
    }

    fn leadership_in_term(&self, term: u64) -> Option<Arc<Leadership>> {
        let current = self.leadership.lock();
        current.clone().filter(|current| current.term == term)
    }

    /// Takes over as the leader. Concurrent calls are serialized, and later ones return the existing
    /// leadership.
    pub(crate) async fn take_over(&self) -> Result<Arc<Leadership>, Error> {
        let _guard = self.taking_over.lock().await;
        let term = self.group.leader_term().ok_or_else(|| self.not_leader())?;
        if let Some(leadership) = self.leadership_in_term(term) {
            return Ok(leadership);
        }
        // A leader's first read waits for the first entry of its own term, which follows every entry that was
        // acknowledged earlier.
        self.reads.linearizable().await?;
        self.initialise().await?;
        self.raise_to_served_level().await?;
        self.load_saved_time().await?;
        let id = crate::history::leadership_id(self.random(), self.group.is_sole_voter_and_leader());
        if let Some(command) = self.lineage_update(id, term)? {
            self.propose(&command).await?;
        }
        self.commit_own_row().await?;
        // Work that was waiting for a leader runs immediately after the takeover, and must get correct dates.
        if let Some(command) = self.clock_update()? {
            self.propose(&command).await?;
        }
        if self.group.leader_term() != Some(term) {
            return Err(Error::LeaderNotReady);
        }
        tracing::info!(term, "this node is now the leader");
        let leadership = Arc::new(Leadership {
            term,
            id,
            witnesses: Default::default(),
            restore_stage: Default::default(),
            since: self.clock().now(),
            renewals: Renewals::new(query::cluster_time(&**self.stale())?),
            soft: SoftState::default(),
            moves: Moves::default(),
            audits: Audits::default(),
            ca_reports: CaReports::default(),
            service_levels: ServiceLevels::default(),
            backup: Default::default(),
            reclaim: Default::default(),
            health: HealthState::default(),
            roster: Default::default(),
            heartbeat_state: Default::default(),
        });
        // Otherwise the first heartbeats of a large cluster would each read all vendors.
        self.refresh_roster(&leadership).await?;
        let mut current = self.leadership.lock();
        *current = Some(Arc::clone(&leadership));
        Ok(leadership)
    }

    /// Commits this node's member row if it is missing or out of date. Its access tokens are valid only if
    /// their key is in that row.
    pub(crate) async fn commit_own_row(&self) -> Result<(), Error> {
        let Some(command) = self.own_row_update()? else {
            return Ok(());
        };
        match self.propose(&command).await? {
            Reply::Done => Ok(()),
            other => Err(Error::Members {
                reason: format!("unexpected reply when committing this node's member record: {other:?}"),
            }),
        }
    }

    /// Returns the command that updates this node's member row, if the row is missing or out of date.
    pub(crate) fn own_row_update(&self) -> Result<Option<Command>, Error> {
        Ok(raise::member_update(&**self.stale(), &self.own_row())?)
    }

    pub(super) fn own_row(&self) -> MemberRow {
        MemberRow {
            node: self.node(),
            address: self.config().advertise.clone(),
            issuer: self.token_signer().issuer(),
            format_level: FORMAT_LEVEL,
            left: None,
            release: env!("CARGO_PKG_VERSION").to_owned(),
        }
    }

    /// Returns the command that sets the cluster's wall clock to this node's, if the two differ.
    pub(crate) fn clock_update(&self) -> Result<Option<Command>, Error> {
        let state = self.stale();
        let rows = &**state;
        let now = self.clock().wall();
        let replicated = ledger::now(rows, query::cluster_time(rows)?)?;
        let drift = replicated.map_or(DRIFT_MS, |replicated| replicated.0.abs_diff(now.0));
        if drift > DAY_MS {
            tracing::warn!(
                days = drift / DAY_MS,
                "this node's clock differs from the previous leader's by more than a day; one of the clocks is wrong, or the cluster had no leader for that long"
            );
        }
        Ok((drift >= DRIFT_MS).then_some(Command::CloseLedgerPeriods { now }))
    }
}
