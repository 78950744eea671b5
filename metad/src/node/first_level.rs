//! Decides when to raise the format level of a cluster that is new or still unused, and so has no reason to
//! roll back. In any other cluster the operator raises the level.
//!
//! A cluster starts at level 1, and can leave it only after every member has published the level that it
//! supports. Gateways and vendors wait for that. Otherwise the cluster would look ready while it rejects most
//! features, and a second leader would find it in use and leave it at level 1.

use super::Metad;
use crate::error::Error;
use crate::leader::leadership::Leadership;
use std::time::Duration;
use tokio::time::sleep;
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::fat::query;
use ullage_protocol::metad::MetadError;

/// How long a leader waits for the members' rows. It then serves at the old level, because the operator needs a
/// gateway to see the health findings and to remove a dead member.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The progress of raising the level automatically.
pub(crate) enum FirstLevel {
    /// The level has been raised, is left to the operator, or is not supported by a member.
    NotDue,
    /// The member at this address has not published its row.
    AwaitsMember(String),
    /// Every member supports the newest level.
    Due,
}

impl Metad {
    pub(crate) fn first_level(&self) -> Result<FirstLevel, Error> {
        let state = self.stale();
        let is_automatic = query::cluster(&**state)?.is_some_and(|row| row.format_level < FORMAT_LEVEL)
            && self.config().raise_first_level
            && (self.bootstrapped_cluster() || query::is_unused(&**state)?);
        if !is_automatic {
            return Ok(FirstLevel::NotDue);
        }
        let mut progress = FirstLevel::Due;
        for (node, address) in self.group.status().members {
            match query::member(&**state, node)? {
                Some(row) if row.format_level < FORMAT_LEVEL => return Ok(FirstLevel::NotDue),
                Some(_) => {}
                None => progress = FirstLevel::AwaitsMember(address),
            }
        }
        Ok(progress)
    }

    /// Returns whether the leader has stopped waiting for the members' rows.
    pub(crate) fn is_first_level_overdue(&self, leadership: &Leadership) -> bool {
        self.clock().now() >= leadership.since + MEMBERS_TIMEOUT
    }

    /// Delays a new session or a vendor's registration until the background task has raised the level.
    ///
    /// # Errors
    /// `Unavailable` while a member's row is missing. A standalone store, which does not retry, has no other member.
    pub(crate) async fn wait_for_first_level(&self, leadership: &Leadership) -> Result<(), MetadError> {
        if !query::is_unused(&**self.stale()).map_err(Error::from)? {
            return Ok(());
        }
        while !self.is_first_level_overdue(leadership) {
            match self.first_level()? {
                FirstLevel::NotDue => break,
                FirstLevel::Due => self.wake(),
                FirstLevel::AwaitsMember(address) => {
                    return Err(MetadError::Unavailable(format!(
                        "the cluster is still being created; waiting for the metadata node at {address}"
                    )));
                }
            }
            sleep(POLL_INTERVAL).await;
            if self.group.leader_term() != Some(leadership.term) {
                return Err(self.not_leader().into());
            }
        }
        // The placement history needs the wall clock, which cannot be set at level 1.
        if let Some(command) = self.clock_update()? {
            self.propose(&command).await?;
        }
        Ok(())
    }

    /// Returns whether this process bootstrapped the cluster and the format level has not been raised yet.
    pub fn awaits_first_level(&self) -> Result<bool, Error> {
        let cluster = query::cluster(&**self.stale())?;
        Ok(self.bootstrapped_cluster() && cluster.is_none_or(|row| row.format_level < FORMAT_LEVEL))
    }
}
