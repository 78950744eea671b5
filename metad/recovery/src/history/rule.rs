//! The rule that selects a history. Each [`Clause`] has a name, so that the exhaustive search in `search` can remove it and show
//! what goes wrong without it.

#[cfg(test)]
mod search;
#[cfg(test)]
mod world;

use super::stamp::{History, Relation, Stamp};
use serde::{Deserialize, Serialize};

/// Everything that a verdict depends on.
#[derive(Clone, Debug)]
pub struct Evidence {
    pub replica: Replica,
    /// At most one for each incarnation.
    pub mirrors: Vec<Mirror>,
    pub witnesses: Vec<Witness>,
    /// A quorum of the other nodes has confirmed one of them as the leader.
    pub has_other_leader: bool,
    pub restore: Option<Restore>,
    pub waited: Waited,
}

#[derive(Clone, Debug)]
pub enum Replica {
    Empty,
    Damaged,
    Intact {
        history: History,
        /// A leader has recorded in it that it was rolled back.
        is_stopped: bool,
        /// A disk that it lists as a current mirror is absent.
        awaits_mirror: bool,
    },
}

#[derive(Clone, Debug)]
pub struct Mirror {
    pub history: History,
    /// A quorum of the disks' views shows that it was not dropped.
    pub is_current: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Witness {
    pub source: Source,
    pub report: Report,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// One of the operator's own disks or vendors.
    Disk,
    /// Another metadata node.
    Peer,
    /// Another owner's vendor, or a disk that the node does not list. It has no vote.
    Outsider,
}

/// Peers send it, so its layout is fixed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Report {
    Absent,
    /// It has no stamp, or is not expected to report.
    Blank,
    Stamp(Stamp),
    /// A disk responds, but its stamp is damaged. It may have seen later writes, and waiting for it would not help.
    Unreadable,
}

/// What the restore settings request. Settings that the metadata records as accepted count as [`Restore::Newest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restore {
    /// The newest backup on the vendors or at the friends. Any current replica or mirror is better.
    Newest,
    /// A backup in another place, which a node with metadata ignores.
    External,
    /// An earlier time.
    Earlier,
}

/// How long the start has waited for absent witnesses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Waited {
    Briefly,
    GracePeriod,
    Timeout,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Get the metadata from the other nodes' leader.
    Join,
    Wait,
    /// Continue with the replica as it is. The rules for empty and damaged replicas still apply.
    Serve,
    /// Replace the replica with the mirror at this index.
    Rebuild(usize),
    /// Show the requested backup, and change nothing until the operator accepts it.
    Preview,
    /// As `Preview`, unless the current mirror at this index records the restore settings as accepted.
    PreviewOverMirror(usize),
    Stop(Obstacle),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The witness at this index proves that the replica lacks writes, and no mirror has them.
    Refuted(usize),
    NoCurrentMirror,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Clause {
    AheadRefutes,
    ForkRefutes,
    OutsidersForkIsIgnored,
    SoleVotersForkIsForeign,
    ForeignMajorityRefutes,
    SuccessorRefutes,
    OutsidersHaveNoVote,
    RestoreSupersedesStamps,
    MirrorIsCurrent,
    MirrorIsUnrefuted,
    MirrorNeedsMostDisks,
    AwaitAllBriefly,
    AwaitMostDisks,
    AwaitMirror,
    AwaitPeers,
    AwaitAllBeforeLoss,
    JoinLeader,
    JoinSuccessor,
    OlderBackupSparesMirror,
    PreviewStoppedReplica,
}

pub fn evaluate(evidence: &Evidence) -> Verdict {
    Rule::complete(&evidence.witnesses).verdict(evidence)
}

/// Returns the index of a witness that proves that `history` is not the current one.
pub fn refutation(history: &History, witnesses: &[Witness]) -> Option<usize> {
    Rule::complete(witnesses).refutation(history)
}

/// Returns the index of a peer that leads a later incarnation.
pub fn successor(history: &History, witnesses: &[Witness]) -> Option<usize> {
    witnesses.iter().position(|witness| match &witness.report {
        // Only the disks of an empty peer report a position in another incarnation.
        Report::Stamp(stamp @ Stamp { position: None, .. }) => {
            witness.source == Source::Peer && history.relation(stamp) == Relation::Foreign
        }
        _ => false,
    })
}

struct Rule<'a> {
    witnesses: &'a [Witness],
    /// Only tests remove a clause.
    without: Option<Clause>,
}

/// The disks' reports about one history.
#[derive(Default)]
struct Votes {
    included: usize,
    superseded: usize,
    contradicting: usize,
    absent: usize,
    blank: usize,
    unreadable: usize,
}

impl Votes {
    fn expected(&self) -> usize {
        self.included + self.superseded + self.contradicting + self.absent
    }
}

impl<'a> Rule<'a> {
    fn complete(witnesses: &'a [Witness]) -> Self {
        Self {
            witnesses,
            without: None,
        }
    }

    fn verdict(&self, evidence: &Evidence) -> Verdict {
        let Replica::Intact {
            history,
            is_stopped,
            awaits_mirror,
        } = &evidence.replica
        else {
            return self.replace(evidence, Obstacle::NoCurrentMirror);
        };
        // The leader of a group decides for its members, unless a mirror shows that the group has ended.
        let is_member = history.last_index.is_none();
        // The operator has started this node for a restore, and has accepted it on another one.
        if evidence.restore.is_some()
            && successor(history, self.witnesses).is_some()
            && self.has(Clause::JoinSuccessor)
        {
            return Verdict::Join;
        }
        if let Some(witness) = self.refutation(history) {
            match self.replace(evidence, Obstacle::Refuted(witness)) {
                rebuild @ Verdict::Rebuild(_) => return rebuild,
                Verdict::Wait if evidence.mirrors.iter().any(|mirror| self.is_usable(mirror)) => {
                    return Verdict::Wait;
                }
                verdict if !is_member => return verdict,
                _ => {}
            }
        }
        if !is_member && self.must_wait(history, *awaits_mirror, evidence.waited) {
            return Verdict::Wait;
        }
        let is_unusable = *is_stopped && self.has(Clause::PreviewStoppedReplica);
        match evidence.restore.filter(|_| !evidence.has_other_leader) {
            Some(restore) if is_unusable || restore == Restore::Earlier => Verdict::Preview,
            _ => Verdict::Serve,
        }
    }

    /// Decides what takes the place of an empty, damaged or refuted replica.
    fn replace(&self, evidence: &Evidence, obstacle: Obstacle) -> Verdict {
        if evidence.has_other_leader && self.has(Clause::JoinLeader) {
            return Verdict::Join;
        }
        if let Some(index) = evidence.mirrors.iter().position(|mirror| self.is_usable(mirror)) {
            let wants_older = match evidence.restore {
                Some(Restore::Earlier) => true,
                Some(Restore::External) => matches!(evidence.replica, Replica::Empty),
                Some(Restore::Newest) | None => false,
            };
            // A restored store may be a copy, and the absent disks may be the original's.
            let history = &evidence.mirrors[index].history;
            return if self.must_wait(history, history.incarnation.founded > 0, evidence.waited) {
                Verdict::Wait
            } else if wants_older && self.has(Clause::OlderBackupSparesMirror) {
                Verdict::PreviewOverMirror(index)
            } else {
                Verdict::Rebuild(index)
            };
        }
        let has_no_evidence = evidence.mirrors.is_empty() && obstacle == Obstacle::NoCurrentMirror;
        let is_any_absent = self.is_absent(Source::Disk) || self.is_absent(Source::Peer);
        if is_any_absent
            && !has_no_evidence
            && evidence.waited != Waited::Timeout
            && self.has(Clause::AwaitAllBeforeLoss)
        {
            Verdict::Wait
        } else if evidence.restore.is_some() {
            Verdict::Preview
        } else if has_no_evidence {
            Verdict::Serve
        } else {
            Verdict::Stop(obstacle)
        }
    }

    fn refutation(&self, history: &History) -> Option<usize> {
        let votes = self.votes(history);
        let is_outvoted = 2 * votes.contradicting > votes.expected() + votes.blank + votes.unreadable;
        self.witnesses.iter().position(|witness| {
            let Report::Stamp(stamp) = &witness.report else {
                return false;
            };
            match self.relation(history, stamp) {
                Relation::Included | Relation::Superseded => false,
                Relation::Ahead => self.has(Clause::AheadRefutes),
                // A fork is never outvoted, because a stale leader stamps its own majority.
                Relation::Forked => {
                    let is_ignored =
                        witness.source == Source::Outsider && self.has(Clause::OutsidersForkIsIgnored);
                    !is_ignored && self.has(Clause::ForkRefutes)
                }
                Relation::Foreign if witness.source == Source::Peer => self.has(Clause::SuccessorRefutes),
                Relation::ForkedAlone | Relation::Foreign => {
                    is_outvoted && self.has_vote(witness) && self.has(Clause::ForeignMajorityRefutes)
                }
            }
        })
    }

    fn is_usable(&self, mirror: &Mirror) -> bool {
        // Superseded stamps do not count for a mirror, or one disk from a restored copy would take over the store.
        let votes = self.votes(&mirror.history);
        // A store that was never restored cannot be such a copy, so half of its disks are enough.
        let wins_tie = mirror.history.incarnation.founded == 0 && votes.contradicting == 0;
        let has_most_disks = 2 * votes.included + usize::from(wins_tie) > votes.expected();
        (mirror.is_current || !self.has(Clause::MirrorIsCurrent))
            && (self.refutation(&mirror.history).is_none() || !self.has(Clause::MirrorIsUnrefuted))
            && (has_most_disks || !self.has(Clause::MirrorNeedsMostDisks))
    }

    fn must_wait(&self, history: &History, awaits_mirror: bool, waited: Waited) -> bool {
        let votes = self.votes(history);
        let has_most_disks = 2 * (votes.included + votes.superseded) > votes.expected() + votes.unreadable;
        let needs_more_disks = (waited == Waited::Briefly && self.has(Clause::AwaitAllBriefly))
            || (!has_most_disks && self.has(Clause::AwaitMostDisks))
            || (awaits_mirror && self.has(Clause::AwaitMirror));
        let needs_peers = self.is_absent(Source::Peer) && self.has(Clause::AwaitPeers);
        waited != Waited::Timeout && ((votes.absent > 0 && needs_more_disks) || needs_peers)
    }

    fn votes(&self, history: &History) -> Votes {
        let mut votes = Votes::default();
        for witness in self.witnesses.iter().filter(|witness| self.has_vote(witness)) {
            match &witness.report {
                Report::Absent => votes.absent += 1,
                Report::Blank => votes.blank += 1,
                Report::Unreadable => votes.unreadable += 1,
                Report::Stamp(stamp) => match self.relation(history, stamp) {
                    Relation::Included => votes.included += 1,
                    Relation::Superseded => votes.superseded += 1,
                    _ => votes.contradicting += 1,
                },
            }
        }
        votes
    }

    fn relation(&self, history: &History, stamp: &Stamp) -> Relation {
        match history.relation(stamp) {
            Relation::ForkedAlone if !self.has(Clause::SoleVotersForkIsForeign) => Relation::Forked,
            Relation::Superseded if !self.has(Clause::RestoreSupersedesStamps) => Relation::Foreign,
            relation => relation,
        }
    }

    fn has_vote(&self, witness: &Witness) -> bool {
        match witness.source {
            Source::Disk => true,
            Source::Peer => false,
            Source::Outsider => !self.has(Clause::OutsidersHaveNoVote),
        }
    }

    fn is_absent(&self, source: Source) -> bool {
        self.witnesses.contains(&Witness {
            source,
            report: Report::Absent,
        })
    }

    fn has(&self, clause: Clause) -> bool {
        self.without != Some(clause)
    }
}
