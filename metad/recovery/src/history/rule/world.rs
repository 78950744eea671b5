//! A small model of a store: one server with three disks and a friend, which may grow by two machines with a disk each.
//!
//! Raft commits and changes of the mirror's view are atomic. Dates are not modelled, because the rule reads none. A stamp is stored as
//! the whole log up to its position, so that the properties can compare writes without using the rule's own comparison. That log
//! is also the backup which the disk holds. A start only returns an outcome, and the search carries out those that serve or are accepted.

use super::super::stamp::{History, Incarnation, leadership_id};
use super::{Clause, Evidence, Mirror, Replica, Report, Restore, Rule, Source, Verdict, Waited, Witness};
use ullage_model::fat::lineage::{HistoryPosition, LineageRow};
use ullage_model::ids::ClusterId;

pub const DISKS: usize = 3;
/// The incarnation of a restore that was accepted on another machine, which is later than all of the store's own.
pub const COPY: u8 = 99;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Entry {
    Lead { id: u8, is_sole: bool },
    Write(u8),
    Grow,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Log {
    pub founded: u8,
    pub entries: Vec<Entry>,
}

impl Log {
    pub fn copy() -> Self {
        Self {
            founded: COPY,
            entries: Vec::new(),
        }
        .led(COPY)
    }

    pub fn is_sole(&self) -> bool {
        !self.entries.contains(&Entry::Grow)
    }

    pub fn contains(&self, other: &Self) -> bool {
        self.founded == other.founded && self.entries.starts_with(&other.entries)
    }

    /// Appends a leadership with one write.
    pub fn led(mut self, id: u8) -> Self {
        let is_sole = self.is_sole();
        self.entries
            .extend([Entry::Lead { id, is_sole }, Entry::Write(id)]);
        self
    }

    /// Returns the IDs of its writes as a bit set.
    pub fn writes(&self) -> u128 {
        self.entries.iter().fold(0, |writes, entry| match *entry {
            Entry::Write(id) => writes | (1 << id),
            Entry::Lead { .. } | Entry::Grow => writes,
        })
    }

    fn history(&self) -> History {
        let mut lineage = LineageRow::default();
        for (index, entry) in (1..).zip(&self.entries) {
            if let Entry::Lead { id, is_sole } = *entry {
                let leadership = leadership_id(id.into(), is_sole);
                lineage.starts.push(HistoryPosition { leadership, index });
            }
        }
        History {
            incarnation: Incarnation {
                cluster: ClusterId(1),
                founded: self.founded.into(),
            },
            unrelated: 0..0,
            lineage,
            last_index: Some(self.entries.len() as u64),
            is_sole_voter: self.is_sole(),
        }
    }

    fn witness(&self, source: Source) -> Witness {
        let report = Report::Stamp(self.history().stamp());
        Witness { source, report }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Disk {
    pub stamp: Log,
    pub mirror: Option<Log>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct World {
    pub replica: Option<Log>,
    /// The store's own mirror is on the first disk.
    pub disks: [Disk; DISKS],
    pub is_mirror_dropped: bool,
    /// The log of the other two machines, and the stamp of their disks.
    pub peers: Option<Log>,
    pub friend: Log,
}

/// What is reachable during a start, and the node's settings.
#[derive(Clone, Copy, Debug)]
pub struct Start {
    pub disks: [bool; DISKS],
    pub peers: usize,
    pub waited: Waited,
    pub restore: Option<Restore>,
    /// The incarnation that records these restore settings as accepted, if they are left over.
    pub accepted_by: Option<u8>,
    pub without: Option<Clause>,
}

impl Start {
    /// Returns what the settings request of a replica or mirror with `log`.
    fn requested(self, log: Option<&Log>) -> Option<Restore> {
        match log {
            Some(log) if self.accepted_by == Some(log.founded) => self.restore.and(Some(Restore::Newest)),
            _ => self.restore,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Waits,
    Serves(Log),
    /// The preview lasts for as long as the evidence leads to this verdict.
    Previews(Verdict),
    Stops,
}

impl World {
    pub fn new(log: Log) -> Self {
        Self {
            disks: [true, false, false].map(|has_mirror| Disk {
                stamp: log.clone(),
                mirror: has_mirror.then(|| log.clone()),
            }),
            replica: Some(log.clone()),
            is_mirror_dropped: false,
            peers: None,
            friend: log,
        }
    }

    /// Follows the product: the node decides before it starts Raft, and then the leader decides.
    pub fn start(&self, start: Start) -> Outcome {
        let outcome = self.start_node(start, false);
        let Outcome::Serves(log) = &outcome else {
            return outcome;
        };
        let mut witnesses = self.disk_witnesses(start, true);
        witnesses.push(self.friend.witness(Source::Outsider));
        if let Some(peers) = self.peers.as_ref().filter(|_| !log.is_sole()) {
            witnesses.extend(reachable(peers.witness(Source::Disk), start.peers));
        }
        let evidence = Evidence {
            replica: Replica::Intact {
                history: log.history(),
                is_stopped: false,
                awaits_mirror: false,
            },
            mirrors: Vec::new(),
            witnesses,
            has_other_leader: false,
            restore: None,
            waited: start.waited,
        };
        match verdict(&evidence, start) {
            Verdict::Serve => outcome,
            Verdict::Wait => Outcome::Waits,
            _ => Outcome::Stops,
        }
    }

    pub fn start_node(&self, start: Start, is_stopped: bool) -> Outcome {
        let mirrors = self.mirrors(start);
        let mut evidence = self.evidence(start, is_stopped, &mirrors);
        let group = || self.peers.clone().map_or(Outcome::Stops, Outcome::Serves);
        let first = verdict(&evidence, start);
        match (first, &self.replica) {
            (Verdict::Serve, Some(log)) if log.is_sole() => {
                // A replica catches up with its own mirror when it opens it.
                let longer = mirrors.iter().find(|mirror| mirror.contains(log));
                Outcome::Serves(longer.copied().unwrap_or(log).clone())
            }
            // A running member stops when it finds a later incarnation.
            (Verdict::Serve, Some(_)) if start.peers > 0 && self.is_superseded() => Outcome::Stops,
            (Verdict::Serve, Some(_)) if start.peers > 0 => group(),
            (Verdict::Join, _) => group(),
            (Verdict::Serve | Verdict::Wait, _) => Outcome::Waits,
            (Verdict::Rebuild(index) | Verdict::PreviewOverMirror(index), _) => {
                let Some(&mirror) = mirrors.get(index) else {
                    return Outcome::Stops;
                };
                // Only the loaded mirror shows whether it has accepted the settings.
                let earlier = std::mem::replace(&mut evidence.restore, start.requested(Some(mirror)));
                let loaded = match earlier == evidence.restore {
                    true => first,
                    false => verdict(&evidence, start),
                };
                match loaded {
                    Verdict::Rebuild(_) => Outcome::Serves(mirror.clone()),
                    _ => Outcome::Previews(first),
                }
            }
            (Verdict::Preview, _) => Outcome::Previews(first),
            (Verdict::Stop(_), _) => Outcome::Stops,
        }
    }

    /// Returns the verdict that a running preview compares with its own. It loads no mirror for that.
    pub fn verdict_during_preview(&self, start: Start) -> Verdict {
        verdict(&self.evidence(start, false, &self.mirrors(start)), start)
    }

    /// Whether the peers have founded a later incarnation than the replica's.
    pub fn is_superseded(&self) -> bool {
        let logs = self.replica.as_ref().zip(self.peers.as_ref());
        logs.is_some_and(|(replica, peers)| peers.founded > replica.founded)
    }

    /// Returns the newest backup on the store's own disks.
    pub fn backup(&self) -> Option<&Log> {
        let logs = self.disks.iter().map(|disk| &disk.stamp);
        logs.filter(|log| log.founded != COPY)
            .max_by_key(|log| (log.founded, log.entries.len()))
    }

    /// Returns the writes that any disk, replica or friend still proves, as in [`Log::writes`].
    pub fn proven_writes(&self) -> u128 {
        let on_disks = self
            .disks
            .iter()
            .flat_map(|disk| disk.mirror.iter().chain([&disk.stamp]));
        let logs = on_disks
            .chain(&self.replica)
            .chain(&self.peers)
            .chain([&self.friend]);
        logs.fold(0, |writes, log| writes | log.writes())
    }

    fn mirrors(&self, start: Start) -> Vec<&Log> {
        let attached = self
            .disks
            .iter()
            .zip(start.disks)
            .filter(|(_, is_attached)| *is_attached);
        attached.filter_map(|(disk, _)| disk.mirror.as_ref()).collect()
    }

    fn evidence(&self, start: Start, is_stopped: bool, mirrors: &[&Log]) -> Evidence {
        let mut evidence = Evidence {
            replica: self
                .replica
                .as_ref()
                .map_or(Replica::Empty, |log| Replica::Intact {
                    history: match log.is_sole() {
                        true => log.history(),
                        false => History::unread(log.history().incarnation),
                    },
                    is_stopped,
                    awaits_mirror: !start.disks[0],
                }),
            mirrors: Vec::from_iter(mirrors.iter().map(|log| Mirror {
                history: log.history(),
                is_current: log.founded == COPY || !self.is_mirror_dropped,
            })),
            witnesses: self.disk_witnesses(start, self.replica.is_some()),
            has_other_leader: self.peers.is_some() && start.peers == 2 && !self.is_superseded(),
            restore: start.requested(self.replica.as_ref()),
            waited: start.waited,
        };
        match &self.peers {
            Some(peers) => {
                let witnesses = &mut evidence.witnesses;
                witnesses.extend(reachable(peers.witness(Source::Peer), start.peers));
                if start.peers > 0 && self.is_superseded() {
                    witnesses.push(Witness {
                        source: Source::Peer,
                        report: Report::Stamp(History::unread(peers.history().incarnation).stamp()),
                    });
                }
            }
            // The views on the other disks name the mirror even if its disk is absent.
            None => evidence.mirrors.push(Mirror {
                history: self.disks[0].stamp.history(),
                is_current: false,
            }),
        }
        evidence
    }

    /// A node that has lost `--data` has no list of its disks.
    fn disk_witnesses(&self, start: Start, has_list: bool) -> Vec<Witness> {
        let witness = |(disk, is_attached): (&Disk, bool)| match is_attached {
            false => absent(Source::Disk),
            true if has_list && disk.stamp.founded == COPY => disk.stamp.witness(Source::Outsider),
            true => disk.stamp.witness(Source::Disk),
        };
        self.disks.iter().zip(start.disks).map(witness).collect()
    }
}

fn verdict(evidence: &Evidence, start: Start) -> Verdict {
    let rule = Rule {
        witnesses: &evidence.witnesses,
        without: start.without,
    };
    match start.without {
        None => super::evaluate(evidence),
        Some(_) => rule.verdict(evidence),
    }
}

fn reachable(witness: Witness, count: usize) -> [Witness; 2] {
    [0, 1].map(|peer| {
        if peer < count {
            witness
        } else {
            absent(witness.source)
        }
    })
}

fn absent(source: Source) -> Witness {
    Witness {
        source,
        report: Report::Absent,
    }
}
