//! Searches all states of the [`World`] breadth-first. In each, it starts the node with every set of disks and peers, at every stage of
//! the wait and with every restore setting. In a store that has been restored, those settings are left over.

use super::world::{COPY, DISKS, Disk, Entry, Log, Outcome, Start, World};
use super::{Clause, Restore, Waited};
use std::collections::{HashSet, VecDeque};

const FAULTS_MAX: u8 = 2;
/// Each run has one write, and the initial state has another.
const RUNS_MAX: u8 = 2;
const ALL_DISKS: [bool; DISKS] = [true; DISKS];

#[test]
fn complete_rule_has_no_counterexample() {
    let steps_max = if std::env::var_os("ULLAGE_TEST_ALL").is_some() {
        usize::MAX
    } else {
        3
    };
    match search(None, steps_max) {
        Ok(states) => println!("searched {states} states"),
        Err(counterexample) => panic!("{counterexample}"),
    }
}

#[test]
fn removing_any_clause_gives_a_counterexample() {
    for clause in [
        Clause::AheadRefutes,
        Clause::ForkRefutes,
        Clause::OutsidersForkIsIgnored,
        Clause::SoleVotersForkIsForeign,
        Clause::ForeignMajorityRefutes,
        Clause::SuccessorRefutes,
        Clause::OutsidersHaveNoVote,
        Clause::RestoreSupersedesStamps,
        Clause::MirrorIsCurrent,
        Clause::MirrorIsUnrefuted,
        Clause::MirrorNeedsMostDisks,
        Clause::AwaitAllBriefly,
        Clause::AwaitMostDisks,
        Clause::AwaitMirror,
        Clause::AwaitPeers,
        Clause::AwaitAllBeforeLoss,
        Clause::JoinLeader,
        Clause::JoinSuccessor,
        Clause::OlderBackupSparesMirror,
        Clause::PreviewStoppedReplica,
    ] {
        match search(Some(clause), 3) {
            Ok(_) => panic!("{clause:?} is not needed"),
            Err(counterexample) => println!("without {clause:?}: {counterexample}"),
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// The store starts and acknowledges a write. It may crash before the stamps are saved.
    Run {
        absent: Option<usize>,
        stamps: bool,
    },
    RunWithoutPeers,
    Grow,
    /// The operator accepts a preview: of the newest backup if the store cannot serve, and otherwise of an earlier time.
    Accept {
        stamps: bool,
    },
    /// The operator accepts a preview of the other two machines, while this one is down.
    AcceptOnPeers,
    LoseReplica,
    /// The system disk, the data disks in the bit set, or both return to a snapshot.
    RollBack {
        system: bool,
        disks: u8,
        snapshot: usize,
    },
    /// A disk is exchanged for one from an accepted copy of the store.
    Stray(usize),
    /// The friend presents the stamp of a clone, or its oldest one.
    FriendFollowsClone,
    FriendReplays,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct State {
    world: World,
    snapshots: Vec<World>,
    /// The history that the store has served last. Once it has peers, that is theirs.
    current: Log,
    /// The replica was lost, rolled back or superseded at some time.
    has_lost_replica: bool,
    /// The store has served an older history, because no evidence was in reach.
    has_rewound: bool,
    /// The writes whose loss the operator has accepted, as in [`Log::writes`].
    discarded: u128,
    faults: u8,
    runs: u8,
}

fn search(without: Option<Clause>, steps_max: usize) -> Result<usize, String> {
    let log = Log {
        founded: 0,
        entries: Vec::new(),
    }
    .led(0);
    let world = World::new(log.clone());
    // The first snapshot is from the same leadership, before its write.
    let early = World::new(Log {
        founded: 0,
        entries: log.entries[..1].to_vec(),
    });
    let first = State {
        snapshots: vec![early],
        current: log,
        world,
        has_lost_replica: false,
        has_rewound: false,
        discarded: 0,
        faults: 0,
        runs: 0,
    };
    let mut seen = HashSet::new();
    let mut queue = VecDeque::from([(first, Vec::new())]);
    while let Some((state, path)) = queue.pop_front() {
        state
            .check(without)
            .map_err(|problem| format!("after {path:?}, {problem}"))?;
        for step in state.steps().into_iter().filter(|_| path.len() < steps_max) {
            if let Some(next) = state
                .after(step, without)
                .filter(|next| seen.insert(next.clone()))
            {
                queue.push_back((next, [&path[..], &[step]].concat()));
            }
        }
    }
    Ok(seen.len())
}

fn complete_start(without: Option<Clause>) -> Start {
    Start {
        disks: ALL_DISKS,
        peers: 2,
        waited: Waited::Timeout,
        restore: None,
        accepted_by: None,
        without,
    }
}

/// Stores `log` in the replica, and on the `attached` disks that the leader accepts.
fn commit(world: &mut World, log: &Log, attached: [bool; DISKS], stamps: bool) {
    let accepts = |stamp: &Log| stamp.founded < log.founded || log.contains(stamp);
    world.replica = Some(log.clone());
    world.is_mirror_dropped = !attached[0] || !accepts(&world.disks[0].stamp);
    if !world.is_mirror_dropped {
        world.disks[0].mirror = log.is_sole().then(|| log.clone());
    }
    for (disk, is_attached) in world.disks.iter_mut().zip(attached) {
        if stamps && is_attached && accepts(&disk.stamp) {
            disk.stamp = log.clone();
        }
    }
    if stamps && accepts(&world.friend) {
        world.friend = log.clone();
    }
    if !log.is_sole() {
        world.peers = Some(log.clone());
    }
}

impl State {
    fn steps(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        // The two disks without a mirror are interchangeable.
        if self.runs < RUNS_MAX {
            for stamps in [true, false] {
                steps.extend([None, Some(0), Some(1)].map(|absent| Step::Run { absent, stamps }));
                steps.extend(self.world.peers.is_none().then_some(Step::Accept { stamps }));
            }
            match self.world.peers {
                Some(_) => steps.extend([Step::RunWithoutPeers, Step::AcceptOnPeers]),
                None => steps.push(Step::Grow),
            }
        }
        if self.faults < FAULTS_MAX {
            steps.extend([Step::LoseReplica, Step::FriendFollowsClone, Step::FriendReplays]);
            steps.extend((0..DISKS).map(Step::Stray));
            for snapshot in 0..self.snapshots.len() {
                let sets = [
                    (true, 0),
                    (true, 0b111),
                    (false, 0b001),
                    (false, 0b011),
                    (false, 0b110),
                ];
                steps.extend(sets.map(|(system, disks)| Step::RollBack {
                    system,
                    disks,
                    snapshot,
                }));
            }
        }
        steps
    }

    fn after(&self, step: Step, without: Option<Clause>) -> Option<Self> {
        let mut next = self.clone();
        let world = &mut next.world;
        match step {
            Step::Run { .. } | Step::RunWithoutPeers | Step::Grow => return self.after_run(step, without),
            Step::Accept { stamps } => return self.after_acceptance(stamps, without),
            Step::AcceptOnPeers => return self.after_acceptance_on_peers(),
            Step::LoseReplica => world.replica = None,
            Step::RollBack {
                system,
                disks,
                snapshot,
            } => {
                let old = &self.snapshots[snapshot];
                if system {
                    world.replica.clone_from(&old.replica);
                }
                for disk in (0..DISKS).filter(|disk| (disks >> disk) & 1 == 1) {
                    world.disks[disk] = old.disks[disk].clone();
                }
            }
            Step::Stray(disk) => {
                world.disks[disk] = Disk {
                    mirror: Some(Log::copy()),
                    stamp: Log::copy(),
                };
            }
            Step::FriendFollowsClone => world.friend = self.current.clone().led(COPY),
            Step::FriendReplays => world.friend = self.snapshots[0].friend.clone(),
        }
        next.has_lost_replica |= next.world.replica != self.world.replica;
        next.faults += 1;
        Some(next)
    }

    fn after_run(&self, step: Step, without: Option<Clause>) -> Option<Self> {
        let mut start = complete_start(without);
        match step {
            Step::Run {
                absent: Some(disk), ..
            } => start.disks[disk] = false,
            Step::RunWithoutPeers => {
                start.peers = 0;
                // A fork on most of the group's disks stops it, and this machine has three of the five.
                start.disks[1] = false;
            }
            _ => {}
        }
        let Outcome::Serves(log) = self.world.start(start) else {
            return None;
        };
        let mut next = self.next_run();
        let mut log = log.led(next.runs);
        if matches!(step, Step::Grow) {
            log.entries.push(Entry::Grow);
        }
        let stamps = !matches!(step, Step::Run { stamps: false, .. });
        commit(&mut next.world, &log, start.disks, stamps);
        next.current = next.world.peers.clone().unwrap_or(log);
        next.has_rewound |= !next.current.contains(&self.current);
        Some(next)
    }

    fn after_acceptance(&self, stamps: bool, without: Option<Clause>) -> Option<Self> {
        let gives_preview = |restore| {
            let start = Start {
                restore: Some(restore),
                ..complete_start(without)
            };
            matches!(self.world.start(start), Outcome::Previews(_))
        };
        let backup = if gives_preview(Restore::Newest) {
            self.world.backup()?
        } else if gives_preview(Restore::Earlier) {
            self.snapshots[0].backup()?
        } else {
            return None;
        };
        let mut next = self.founded_on(backup);
        commit(&mut next.world, &next.current, ALL_DISKS, stamps);
        Some(next)
    }

    fn after_acceptance_on_peers(&self) -> Option<Self> {
        let mut next = self.founded_on(self.world.backup()?);
        if next.current.is_sole() {
            next.current.entries.push(Entry::Grow);
        }
        next.world.peers = Some(next.current.clone());
        next.has_lost_replica = true;
        Some(next)
    }

    /// Makes a new incarnation of `backup` the current history. The operator gives up the other writes that can be found now.
    fn founded_on(&self, backup: &Log) -> Self {
        let mut next = self.next_run();
        next.discarded |= self.world.proven_writes() & !backup.writes();
        next.current = Log {
            founded: next.runs,
            entries: backup.entries.clone(),
        }
        .led(next.runs);
        next
    }

    fn next_run(&self) -> Self {
        let mut next = self.clone();
        next.runs += 1;
        next.snapshots.push(self.world.clone());
        next
    }

    fn check(&self, without: Option<Clause>) -> Result<(), String> {
        let accepted_by = (self.current.founded > 0).then_some(self.current.founded);
        for restore in [
            None,
            Some(Restore::Newest),
            Some(Restore::External),
            Some(Restore::Earlier),
        ] {
            let new = Start {
                restore,
                ..complete_start(without)
            };
            if accepted_by.is_some() {
                self.check_complete_start(new)?;
            }
            let complete = Start { accepted_by, ..new };
            let last = self.check_complete_start(complete)?;
            // Only an empty replica distinguishes an external backup from the newest one.
            if restore != Some(Restore::External) || self.world.replica.is_none() {
                self.check_partial_starts(complete, &last)?;
            }
        }
        Ok(())
    }

    /// `last` is the outcome once everything has arrived.
    fn check_partial_starts(&self, complete: Start, last: &Outcome) -> Result<(), String> {
        let peer_counts = if self.world.peers.is_some() { 0..=2 } else { 2..=2 };
        let endless_preview = Outcome::Previews(self.world.verdict_during_preview(complete));
        for (bits, peers) in
            (0..1 << DISKS).flat_map(|bits| peer_counts.clone().map(move |peers| (bits, peers)))
        {
            for waited in [Waited::Briefly, Waited::GracePeriod, Waited::Timeout] {
                let disks = std::array::from_fn(|disk| (bits >> disk) & 1 == 1);
                let start = Start {
                    disks,
                    peers,
                    waited,
                    ..complete
                };
                let outcome = self.world.start(start);
                let checked = if outcome == endless_preview && matches!(last, Outcome::Serves(_)) {
                    Err("the preview does not end when the arrival of a disk or peer lets the store serve")
                } else {
                    self.check_start(start, &outcome, last)
                };
                checked.map_err(|problem| format!("{problem} at {start:?}: {outcome:?}"))?;
            }
        }
        Ok(())
    }

    fn check_start(&self, start: Start, outcome: &Outcome, last: &Outcome) -> Result<(), &'static str> {
        let is_order_irrelevant = match start.waited {
            Waited::Briefly => true,
            Waited::GracePeriod => self.faults <= 1,
            Waited::Timeout => false,
        };
        // Only a store that serves has changed anything.
        if let Outcome::Serves(log) = outcome {
            self.check_served(start, log)?;
            if is_order_irrelevant && outcome != last {
                return Err("the order of arrival changes the outcome");
            }
        }
        let is_early_exit =
            *outcome == Outcome::Stops && self.world.peers.is_none() && start.waited != Waited::Timeout;
        if is_early_exit && matches!(last, Outcome::Serves(_)) {
            return Err("a single server exits although a late disk would let it serve");
        }
        let must_serve = !self.has_lost_replica
            && start.waited == Waited::Timeout
            && start.peers > 0
            && !self.requests_preview(start);
        if must_serve && *outcome != Outcome::Serves(self.current.clone()) {
            return Err("an intact store does not serve");
        }
        Ok(())
    }

    /// Whether the settings request a preview even of a store that could serve.
    fn requests_preview(&self, start: Start) -> bool {
        start.accepted_by.is_none()
            && match start.restore {
                Some(Restore::Earlier) => true,
                Some(Restore::External) => self.world.replica.is_none(),
                Some(Restore::Newest) | None => false,
            }
    }

    fn check_served(&self, start: Start, log: &Log) -> Result<(), &'static str> {
        let world = &self.world;
        if world.peers.is_none() && self.requests_preview(start) {
            return Err("a request for a preview changes the replica and the disks");
        }
        let attached = world
            .disks
            .iter()
            .zip(start.disks)
            .filter(|(_, is_attached)| *is_attached);
        let stamps: Vec<&Log> = attached.map(|(disk, _)| &disk.stamp).collect();
        let peers = world.peers.iter().filter(|_| start.peers > 0);
        // A group reports the writes of a sole voter that it lacks, but keeps serving.
        let is_lost = |stamp: &Log| {
            stamp.founded == log.founded && !log.contains(stamp) && (log.is_sole() || !stamp.is_sole())
        };
        if stamps.iter().copied().chain(peers).any(is_lost) {
            return Err("it serves without a write that a witness proves");
        }
        let kept_or_discarded = log.writes() | self.discarded;
        if stamps
            .iter()
            .any(|stamp| stamp.founded < log.founded && stamp.writes() & !kept_or_discarded != 0)
        {
            return Err("a restore has lost a write that the operator has not agreed to lose");
        }
        let later = stamps
            .iter()
            .filter(|stamp| stamp.founded > log.founded && stamp.founded != COPY);
        if log.is_sole() && 2 * later.count() > DISKS {
            return Err("it serves although most disks were restored since");
        }
        if log.founded == COPY {
            return Err("an accepted copy has taken over");
        }
        if world.replica.is_none() && self.faults == 1 && *log != self.current {
            return Err("a rebuild has lost writes");
        }
        Ok(())
    }

    fn has_mirror(&self) -> bool {
        let world = &self.world;
        !world.is_mirror_dropped
            && world.disks[0].mirror.as_ref() == Some(&self.current)
            && world.disks.iter().all(|disk| disk.stamp == self.current)
            && self.current.contains(&world.friend)
    }

    /// Returns the outcome.
    fn check_complete_start(&self, start: Start) -> Result<Outcome, String> {
        let outcome = self.world.start(start);
        match self.check_outcome(start, &outcome) {
            Ok(()) => Ok(outcome),
            Err(problem) => Err(format!("{problem} at {start:?}: {outcome:?}")),
        }
    }

    fn check_outcome(&self, start: Start, outcome: &Outcome) -> Result<(), &'static str> {
        let world = &self.world;
        let has_intact_peers = world.peers.is_some() && !self.has_rewound;
        if world.peers.is_none() && self.requests_preview(start) {
            if !matches!(outcome, Outcome::Previews(_)) {
                return Err("a request for a preview is ignored");
            }
        } else if world.is_superseded() && start.restore.is_none() {
            if *outcome != Outcome::Stops {
                return Err("a superseded replica does not stop");
            }
        } else if (self.has_mirror() || has_intact_peers) && *outcome != Outcome::Serves(self.current.clone())
        {
            return Err("the intact mirror or majority is not used");
        }
        let is_stopped = *outcome == Outcome::Stops && world.peers.is_none();
        if is_stopped && start.restore == Some(Restore::Newest) {
            // The leader has recorded the rollback in the replica with which it started.
            let mut stopped = world.clone();
            if let Outcome::Serves(log) = world.start_node(start, false) {
                stopped.replica = Some(log);
            }
            if !matches!(stopped.start_node(start, true), Outcome::Previews(_)) {
                return Err("the restore that the store recommends gives no preview");
            }
        }
        Ok(())
    }
}
