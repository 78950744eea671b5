//! Keeps a leader from overwriting entries that another member knows to be committed.
//!
//! Raft guarantees that a leader has every committed entry, but only if no voter forgets what it has stored. A
//! voter that returns from a snapshot of its machine can elect a leader that lacks some. Before a leader sends
//! entries, a snapshot or a verdict on a digest, it therefore fetches the member's last committed entry and looks
//! for it in its own history. Terms and indexes can repeat after a rollback, so the entry's content and the
//! lineage are compared too.
//!
//! A member that has diverged gets no further messages from this node, and keeps its data for a recovery. If it
//! wins an election itself, it finds the same about the others and stops contacting them, so they elect a leader
//! again, which reports the rollback. Nothing is stored, because every new leader repeats the check.
//!
//! A member that is merely behind has no entry with which to expose the leader of a cloned majority. It would adopt that history,
//! and forward the original's vendors to the clone, which would order deletions. The member therefore also checks whether the
//! leader's ID still responds at the recorded address, and if so gets no entries from that leader. It stores the addresses of that
//! leader and its followers, so that they stay rejected while their originals are offline.

use super::core::{Core, stopped};
use super::link::{IDENTIFY_TIMEOUT, Link};
use super::state_machine::{APPLIED_ROW, Position};
use super::types::{HEADER_BYTES, LogId, TypeConfig, Vote, decode, decode_header, log_id};
use super::wire::{
    Addressed, COMMITTED, Committed, CommittedRequest, PeerError, PeerHeader, PeerInfo, PeerResponse,
};
use openraft::{RaftState, ServerState};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use tokio::sync::oneshot;
use ullage_metad_store::{Error, LogDatabase, run_blocking};
use ullage_model::fat::lineage::HistoryPosition;
use ullage_model::fat::lineage::{self, LineageRow, RollbackRow};
use ullage_transport::client::Target;
use ullage_transport::client::{CallError, Client};

/// The members that have committed entries which this node lacks.
#[derive(Default)]
pub(super) struct Divergence {
    /// Set once the group exists, which is after its network.
    local: OnceLock<(Weak<Core>, Weak<LogDatabase>)>,
    /// A member without evidence has forked on its own.
    members: Mutex<BTreeMap<u64, Option<RollbackRow>>>,
}

impl Divergence {
    pub(super) fn attach(core: &Arc<Core>, log: &Weak<LogDatabase>) {
        if let Some(link) = &core.link {
            link.divergence
                .local
                .get_or_init(|| (Arc::downgrade(core), Weak::clone(log)));
        }
    }

    pub(super) fn includes(&self, node: u64) -> bool {
        self.members().contains_key(&node)
    }

    pub(super) fn rollback(&self) -> Option<RollbackRow> {
        self.members()
            .values()
            .flatten()
            .max_by_key(|row| row.index)
            .cloned()
    }

    fn core(&self) -> Result<Arc<Core>, Error> {
        let core = self.local.get().and_then(|(core, _)| core.upgrade());
        core.ok_or_else(|| stopped("the Raft group is not running"))
    }

    fn members(&self) -> MutexGuard<'_, BTreeMap<u64, Option<RollbackRow>>> {
        self.members.lock()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeerHistory {
    Compatible,
    /// Unknown, because a deposed leader may lack committed entries. The member rejects its entries and snapshots.
    LaterLeader,
}

/// Returns the position up to which `peer` has committed, for a `caller` that need not be a member of its group.
pub async fn committed_position(
    client: &Client,
    caller: u64,
    peer: &PeerInfo,
    target: &Target,
) -> Result<Option<HistoryPosition>, CallError<PeerError>> {
    let request = Addressed {
        head: PeerHeader {
            cluster: peer.cluster,
            group: peer.group,
            from: caller,
            to: peer.node,
        },
        body: CommittedRequest {
            address: String::new(),
            followers: Vec::new(),
        },
    };
    let response: PeerResponse<Committed> = client
        .call(target, COMMITTED.path, &request, IDENTIFY_TIMEOUT)
        .await?;
    Ok(response.0.position)
}

impl Link {
    /// Fails unless this leader can replicate to `node` without overwriting its committed entries.
    pub(super) async fn check_history_of(&self, node: u64, target: &Target) -> Result<PeerHistory, Error> {
        let failed = |reason: String| Error::Peer {
            action: "replicate to",
            address: target.address.clone(),
            reason,
        };
        let core = self.divergence.core()?;
        let members = core.members().members.into_iter();
        let body = CommittedRequest {
            address: core.config.address.clone(),
            followers: members
                .filter(|member| member.node != core.me.node && member.matched_index.is_some())
                .filter_map(|member| Some((member.node, self.book.address(member.node)?)))
                .collect(),
        };
        let request = self.send(self.head(node), target, COMMITTED, body, self.idle);
        let theirs: Committed = match request.await {
            Ok(theirs) => theirs,
            Err(error) => return Err(failed(error.to_string())),
        };
        let unless_cloned = |history| match theirs.is_leader_cloned {
            true => Err(failed(
                "it has found this leader to be a clone; run `ullage admin status`".to_owned(),
            )),
            false => Ok(history),
        };
        let Some(entry) = theirs.entry else {
            return unless_cloned(PeerHistory::Compatible);
        };
        let ours = core.inspect(move |state| LeaderLog::of(state, entry)).await?;
        let ours = ours.ok_or_else(|| core.not_leader())?;
        if ours.vote.leader_id < theirs.vote.leader_id {
            return unless_cloned(PeerHistory::LaterLeader);
        }
        if !ours.lacks_entry && !core.has_other_content(entry, &theirs).await? {
            self.divergence.members().remove(&node);
            return unless_cloned(PeerHistory::Compatible);
        }
        // A snapshot from before the group grew elects itself. Its entries never had a quorum of this group.
        let members = self.identify(&target.address).await?.members;
        if members.len() == 1 && core.membership().voter_ids().count() > 1 {
            self.divergence.members().insert(node, None);
            return Err(failed("it runs alone with metadata from before it had peers; restart it with all of them in --peers".to_owned()));
        }
        let evidence = RollbackRow {
            witness: format!("metadata node {}", target.address),
            index: entry.index,
            replaced_cluster: None,
        };
        if self
            .divergence
            .members()
            .insert(node, Some(evidence))
            .flatten()
            .is_none()
        {
            tracing::error!(
                address = target.address,
                index = entry.index,
                "the metadata was rolled back: another node has committed log entries that this leader lacks; keep its data, and run `ullage admin status`"
            );
        }
        Err(failed(
            "it has committed log entries that this leader lacks".to_owned(),
        ))
    }
}

/// What the IDs in a leader's log reveal about one entry.
struct LeaderLog {
    vote: Vote,
    lacks_entry: bool,
}

impl LeaderLog {
    fn of(state: &RaftState<TypeConfig>, entry: LogId) -> Option<Self> {
        let lacks_entry = match state.log_ids.purged() {
            Some(purged) if entry.index < purged.index => entry.leader_id > purged.leader_id,
            _ => state.log_ids.get(entry.index) != Some(entry),
        };
        (state.server_state == ServerState::Leader).then_some(Self {
            vote: *state.vote_ref(),
            lacks_entry,
        })
    }
}

impl Core {
    /// Describes what this node knows to be committed, for the `leader` that sent `request`.
    pub(super) async fn committed(&self, leader: u64, request: CommittedRequest) -> Result<Committed, Error> {
        let is_leader_cloned = self.detect_cloned_leader(leader, request).await?;
        // The vote is read last, so that no later leader can have committed any of this.
        let position = self
            .applied_lineage()?
            .and_then(|(lineage, index)| lineage.position(index));
        let marked = self.data.high_water().committed();
        let marked = marked.map(|mark| log_id(mark.term, mark.leader, mark.index));
        let read = self.inspect(move |state| {
            let marked = marked.filter(|mark| state.log_ids.get(mark.index) == Some(*mark));
            (*state.vote_ref(), state.local_committed().copied().max(marked))
        });
        let (vote, entry) = read.await?;
        let content = match entry {
            Some(entry) => self.content_of(entry).await?,
            None => None,
        };
        Ok(Committed {
            vote,
            entry,
            content,
            position,
            is_leader_cloned,
        })
    }

    async fn detect_cloned_leader(&self, leader: u64, request: CommittedRequest) -> Result<bool, Error> {
        let CommittedRequest { address, followers } = request;
        let membership = self.membership();
        let recorded = membership.get_node(&leader).map(|node| node.addr.as_str());
        let is_detected = match recorded {
            Some(recorded) => {
                // After a real move, the recorded address may drop packets. The leader's request must not time out because of that.
                let probe = self.is_running_elsewhere(leader, recorded, &address);
                tokio::time::timeout(self.idle / 2, probe).await == Ok(true)
            }
            None => false,
        };
        let known = Arc::clone(&self.known_clones);
        let data = Arc::clone(&self.data);
        let leader = (leader, address.clone());
        let check = move || known.check_and_record(&data, &leader, &followers, is_detected);
        let is_cloned = run_blocking(self.data.blocks(), check).await?;
        // A clone is reported even if it cannot be stored. The error also keeps it from replicating.
        if is_detected || matches!(is_cloned, Ok(true)) {
            self.conditions
                .record_clone(&address, recorded.unwrap_or("an unknown address"));
        }
        is_cloned
    }

    async fn has_other_content(&self, entry: LogId, theirs: &Committed) -> Result<bool, Error> {
        // A new leader may have applied less than its followers.
        if let Some((seen, (lineage, applied))) = theirs.position.zip(self.applied_lineage()?)
            && seen.index <= applied
            && lineage.lacks(seen, applied)
        {
            return Ok(true);
        }
        let contents = self.content_of(entry).await?.zip(theirs.content);
        Ok(contents.is_some_and(|(ours, theirs)| ours != theirs))
    }

    /// Returns the lineage and the applied index, or `None` if the state is empty.
    fn applied_lineage(&self) -> Result<Option<(LineageRow, u64)>, Error> {
        let state = self.states.current();
        let rows = state.snapshot();
        let Some(row) = rows.raft_row(APPLIED_ROW)? else {
            return Ok(None);
        };
        let applied: Position = decode(&row).map_err(stopped)?;
        Ok(Some((lineage::get(&rows)?, applied.log_id.index)))
    }

    /// Returns the hash of an entry's payload, or `None` if the entry is not in the log database.
    async fn content_of(&self, entry: LogId) -> Result<Option<[u8; 32]>, Error> {
        let local = self.link.as_ref().and_then(|link| link.divergence.local.get());
        let log = local.and_then(|(_, log)| log.upgrade());
        let log = log.ok_or_else(|| stopped("the log is closed"))?;
        let read = move || log.entries(entry.index..entry.index + 1, usize::MAX);
        let stored = run_blocking(self.states.blocks(), read).await?;
        let Some((index, stored)) = stored.inspect_err(|error| self.health.record_error(error))?.pop() else {
            return Ok(None);
        };
        let is_entry = decode_header(index, &stored).map_err(stopped)?.log_id == entry;
        Ok(is_entry.then(|| blake3::hash(&stored[HEADER_BYTES..]).into()))
    }

    /// Reads Raft's current state, which its metrics follow only with a delay.
    pub(super) async fn inspect<T: Send + 'static>(
        &self,
        read: impl FnOnce(&RaftState<TypeConfig>) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let (sender, receiver) = oneshot::channel();
        let request = self
            .raft
            .external_request(move |state| drop(sender.send(read(state))));
        request.await.map_err(stopped)?;
        receiver.await.map_err(stopped)
    }
}
