//! Searches all states of the [`World`] breadth-first. In each, it starts the node with every set of disks and peers, at every stage of
//! the wait and with every restore setting.

use super::world::{DISKS, Disk, Entry, Log, Outcome, Start, TRIAL, World};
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
        Clause::OlderBackupSparesMirror,
        Clause::RestoreSparesLoneMirror,
        Clause::RestoreSparesAbsentMirror,
        Clause::RestoreStoppedReplica,
        Clause::TrialSparesOriginal,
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
    Restore {
        stamps: bool,
    },
    LoseReplica,
    /// The system disk, the data disks in the bit set, or both return to a snapshot.
    RollBack {
        system: bool,
        disks: u8,
        snapshot: usize,
    },
    /// A disk is exchanged for one from a trial restore.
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
    /// The replica was lost or rolled back at some time.
    has_lost_replica: bool,
    /// The store has served an older history, because no evidence was in reach.
    has_rewound: bool,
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
                steps.extend(self.world.peers.is_none().then_some(Step::Restore { stamps }));
            }
            steps.push(if self.world.peers.is_some() {
                Step::RunWithoutPeers
            } else {
                Step::Grow
            });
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
            Step::Run { .. } | Step::RunWithoutPeers | Step::Grow | Step::Restore { .. } => {
                return self.after_run(step, without);
            }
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
                let trial = Log::trial();
                world.disks[disk] = Disk {
                    mirror: Some(trial.clone()),
                    stamp: trial,
                };
            }
            Step::FriendFollowsClone => world.friend = self.current.clone().led(TRIAL),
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
        let mut next = self.clone();
        next.runs += 1;
        next.snapshots.push(self.world.clone());
        let mut log = match (step, self.world.start(start)) {
            (Step::Restore { .. }, _) => Log {
                founded: next.runs,
                entries: Vec::new(),
            },
            (_, Outcome::Serves(log)) => log,
            _ => return None,
        }
        .led(next.runs);
        if matches!(step, Step::Grow) {
            log.entries.push(Entry::Grow);
        }
        let stamps = !matches!(
            step,
            Step::Run { stamps: false, .. } | Step::Restore { stamps: false }
        );
        commit(&mut next.world, &log, start.disks, stamps);
        next.current = next.world.peers.clone().unwrap_or(log);
        next.has_rewound |= !matches!(step, Step::Restore { .. }) && !next.current.contains(&self.current);
        Some(next)
    }

    fn check(&self, without: Option<Clause>) -> Result<(), String> {
        let peer_counts = if self.world.peers.is_some() { 0..=2 } else { 2..=2 };
        for restore in [None, Some(Restore::Newest), Some(Restore::Older)] {
            let complete = Start {
                restore,
                ..complete_start(without)
            };
            let last = self.world.start(complete);
            self.check_complete_start(complete, &last)
                .map_err(|problem| format!("{problem} with {restore:?}: {last:?}"))?;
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
                    self.check_start(start, &outcome, &last)
                        .map_err(|problem| format!("{problem} at {start:?}: {outcome:?}"))?;
                }
            }
        }
        Ok(())
    }

    /// `last` is the outcome once everything has arrived.
    fn check_start(&self, start: Start, outcome: &Outcome, last: &Outcome) -> Result<(), &'static str> {
        if let Outcome::Serves(log) = outcome {
            self.check_served(start, log)?;
        }
        let is_order_irrelevant = match start.waited {
            Waited::Briefly => true,
            Waited::GracePeriod => self.faults <= 1,
            Waited::Timeout => false,
        };
        // A store that stops has changed nothing.
        let has_acted = matches!(outcome, Outcome::Serves(_) | Outcome::Restores);
        if is_order_irrelevant && has_acted && outcome != last {
            return Err("the order of arrival changes the outcome");
        }
        // A restore into an empty directory is how an operator continues without the mirror's disk.
        let is_requested = self.world.replica.is_none() && !start.disks[0];
        if *outcome == Outcome::Restores && !is_requested && self.has_mirror() {
            return Err("a restore supersedes the current mirror");
        }
        let must_serve = !self.has_lost_replica && start.waited == Waited::Timeout && start.peers > 0;
        if must_serve && *outcome != Outcome::Serves(self.current.clone()) {
            return Err("an intact store does not serve");
        }
        Ok(())
    }

    fn check_served(&self, start: Start, log: &Log) -> Result<(), &'static str> {
        let world = &self.world;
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
        let later = stamps
            .iter()
            .filter(|stamp| stamp.founded > log.founded && stamp.founded != TRIAL);
        if log.is_sole() && 2 * later.count() > DISKS {
            return Err("it serves although most disks were restored since");
        }
        if log.founded == TRIAL {
            return Err("a trial restore has taken over");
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

    fn check_complete_start(&self, start: Start, outcome: &Outcome) -> Result<(), &'static str> {
        let world = &self.world;
        let has_mirror = self.has_mirror();
        let expected = match has_mirror && world.replica.is_none() && start.restore == Some(Restore::Older) {
            true => Outcome::Stops,
            false => Outcome::Serves(self.current.clone()),
        };
        let has_intact_peers = world.peers.is_some() && !self.has_rewound;
        if (has_mirror || has_intact_peers) && *outcome != expected {
            return Err("the intact mirror or majority is not used, or a request to rewind it is ignored");
        }
        let trial = World {
            replica: Some(Log::trial()),
            ..world.clone()
        };
        if has_mirror && trial.start(start) != Outcome::Stops {
            return Err("a trial restore takes over the original's disks");
        }
        let is_stopped = *outcome == Outcome::Stops && world.peers.is_none();
        if is_stopped && start.restore == Some(Restore::Newest) {
            // The leader has recorded the rollback in the replica with which it started.
            let mut stopped = world.clone();
            if let Outcome::Serves(log) = world.start_node(start, false) {
                stopped.replica = Some(log);
            }
            if stopped.start_node(start, true) != Outcome::Restores {
                return Err("the restore that the store recommends does not start");
            }
        }
        Ok(())
    }
}
