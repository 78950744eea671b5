//! The group's status, for health endpoints, operators and request forwarding.

use super::core::Core;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use std::collections::BTreeMap;
use std::time::Duration;
use ullage_metad_store::Identity;
use ullage_protocol::members::{Member, MembersReply};

/// A voter that has not responded to the leader for this long (about thirty heartbeats) counts as offline.
pub(super) const OFFLINE_AFTER: Duration = Duration::from_secs(5);
/// A member that lacks more entries than this needs several seconds to catch up.
const BEHIND_ENTRIES: u64 = 100_000;

/// The group's status, for health and status endpoints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub identity: Identity,
    /// Whether this node is the leader.
    pub leads: bool,
    /// The leader, if known.
    pub leader: Option<u64>,
    pub term: u64,
    /// Last index in the log.
    pub last_index: Option<u64>,
    /// Last applied index. Like the other fields, it may lag briefly. [`super::Group::applied_index`] returns
    /// an up-to-date value.
    pub applied_index: Option<u64>,
    /// Index of the current snapshot.
    pub snapshot_index: Option<u64>,
    /// Index up to which the log was purged.
    pub purged_index: Option<u64>,
    /// Members by id, with their addresses.
    pub members: BTreeMap<u64, String>,
    /// Why the group stopped permanently, if it did.
    pub failure: Option<String>,
}

/// The current leader, as known to this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    pub term: u64,
    /// The leader's id and advertised address.
    pub leader: Option<(u64, String)>,
    /// Whether this node is the leader.
    pub leads: bool,
}

impl Core {
    pub(super) fn status(&self) -> Status {
        let metrics = self.raft_metrics();
        let members = metrics.membership_config.membership().nodes();
        let stopped = metrics.running_state.err().map(|error| error.to_string());
        Status {
            identity: self.me.identity(),
            leads: metrics.state == ServerState::Leader && stopped.is_none(),
            leader: metrics.current_leader.filter(|_| stopped.is_none()),
            term: metrics.current_term,
            last_index: metrics.last_log_index,
            applied_index: metrics.last_applied.map(|log_id| log_id.index),
            snapshot_index: metrics.snapshot.map(|log_id| log_id.index),
            purged_index: metrics.purged.map(|log_id| log_id.index),
            members: members.map(|(id, node)| (*id, node.addr.clone())).collect(),
            failure: self.health.reason().or(stopped),
        }
    }

    pub(super) fn leadership(&self) -> Leadership {
        let term = self.server.borrow_watched().vote.leader_id().term;
        Leadership {
            term,
            leader: self.leader(),
            leads: self.leads(),
        }
    }

    /// Returns the number of entries that `node` lacks, if they are too many for it to acknowledge writes soon
    /// or some of them have been purged. Only the leader knows this.
    pub(super) fn entries_behind(&self, node: u64) -> Option<u64> {
        let metrics = self.raft_metrics();
        let matched = *metrics.replication.as_ref()?.get(&node)?;
        let lacking = metrics
            .last_log_index?
            .saturating_sub(matched.map_or(0, |log_id| log_id.index));
        (node != self.me.node && (matched < metrics.purged || lacking > BEHIND_ENTRIES)).then_some(lacking)
    }

    /// Returns how many more voters can fail before quorum is lost. Only the leader knows which voters
    /// respond, so other nodes return `None`.
    pub(super) fn spare_voters(&self) -> Option<u64> {
        self.term_led()?;
        let metrics = self.raft_metrics();
        let is_online = |voter: &u64| {
            let silent = Self::time_since_response(&metrics, *voter);
            let responds = *voter == self.me.node || silent.is_some_and(|silent| silent < OFFLINE_AFTER);
            responds && self.entries_behind(*voter).is_none()
        };
        // During joint consensus, take the minimum over both voter sets.
        let sets = metrics.membership_config.membership().get_joint_config();
        let spare = sets.iter().map(|voters| {
            let online = voters.iter().filter(|voter| is_online(voter)).count();
            online.saturating_sub(voters.len() / 2 + 1)
        });
        spare.min().map(|spare| spare as u64)
    }

    pub(super) fn members(&self) -> MembersReply {
        let metrics = self.raft_metrics();
        let membership = metrics.membership_config.membership();
        let voters: Vec<u64> = membership.voter_ids().collect();
        let own_last_index = metrics.last_log_index;
        let member = |(id, node): (&u64, &openraft::impls::BasicNode)| {
            let me = *id == self.me.node;
            let silent = Self::time_since_response(&metrics, *id);
            let silent_ms = silent.map(|silent| u64::try_from(silent.as_millis()).unwrap_or(u64::MAX));
            Member {
                node: *id,
                address: node.addr.clone(),
                voter: voters.contains(id),
                leads: metrics.current_leader == Some(*id),
                matched_index: match me {
                    true => own_last_index,
                    false => Self::matched(&metrics, *id).map(|log_id| log_id.index),
                },
                silent_ms: if me { Some(0) } else { silent_ms },
                ..Member::default()
            }
        };
        MembersReply {
            members: membership.nodes().map(member).collect(),
            joint: membership.get_joint_config().len() > 1,
            format_level: None,
        }
    }
}
