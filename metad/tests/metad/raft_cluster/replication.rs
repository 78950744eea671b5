//! Elections, replication and reads. A majority keeps serving requests, and a minority must not.

use super::node::{Node, TIMEOUT, World, eventually, leader};
use crate::loopback::addresses;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use ullage_metad::Error;
use ullage_metad::raft::GroupConfig;
use ullage_metad::store::{Step, Steps};
use ullage_model::store::{Column, Read};
use ullage_transport::client::ClientLimits;

#[test]
fn acknowledged_write_is_readable_on_every_node() {
    let world = World::default();
    let nodes = world.cluster(3);
    let leader_index = leader(&nodes);
    for round in 0..20 {
        let text = format!("value {round}");
        nodes[leader_index].put_with_retry("key", &text);
        for node in &nodes {
            let found = node.get("key").unwrap();
            assert_eq!(
                found.as_deref(),
                Some(text.as_bytes()),
                "round {round}, node {}",
                node.number
            );
        }
    }
    let follower = &nodes[(leader_index + 1) % 3];
    let rejected = follower.put("key", "elsewhere");
    let Err(Error::NotLeader {
        leader: Some(leader_address),
    }) = rejected
    else {
        panic!("a follower accepted a proposal: {rejected:?}");
    };
    assert_eq!(leader_address, nodes[leader_index].address);
}

#[test]
fn elects_leader_when_vote_sync_exceeds_election_timeout() {
    fail_over_with_slow_vote_syncs(3);
}

/// With five nodes, the other voters are a majority without the winner, so one of them can win a pre-vote while the winner syncs.
#[test]
fn five_nodes_elect_leader_when_vote_sync_exceeds_election_timeout() {
    fail_over_with_slow_vote_syncs(5);
}

fn fail_over_with_slow_vote_syncs(node_count: usize) {
    let (mut world, defaults) = (World::default(), GroupConfig::default());
    world.config.election_min_ms = defaults.election_min_ms;
    world.config.election_max_ms = defaults.election_max_ms;
    // One sync outlasts the shortest election timeout, and the two that an election needs outlast the longest.
    let sync_time = Duration::from_millis(defaults.election_min_ms + 100);
    assert!(2 * sync_time > Duration::from_millis(defaults.election_max_ms));
    let is_slow = Arc::new(AtomicBool::new(false));
    let switch = Arc::clone(&is_slow);
    let steps = Steps::hooked(move |step| {
        if step == Step::VoteWrite && switch.load(Ordering::Relaxed) {
            std::thread::sleep(sync_time);
        }
        Ok(())
    });
    let peers = addresses(node_count);
    let start = |number: usize| world.try_start(number, &peers[number], &peers, steps.clone());
    let mut nodes: Vec<Node> = (0..node_count).map(|number| start(number).unwrap()).collect();
    nodes.iter().for_each(Node::ready);
    let lost = nodes.remove(leader(&nodes));
    is_slow.store(true, Ordering::Relaxed);
    lost.kill();
    let elected = leader(&nodes);
    nodes[elected].put_with_retry("key", "written after the failover");
}

#[test]
fn leader_failover_loses_no_acknowledged_write() {
    // This test times elections, so it uses the production timeouts.
    let (mut world, defaults) = (World::default(), GroupConfig::default());
    world.config.election_min_ms = defaults.election_min_ms;
    world.config.election_max_ms = defaults.election_max_ms;
    let mut nodes = world.cluster(3);
    let peers: Vec<String> = nodes.iter().map(|node| node.address.clone()).collect();
    let mut written = 0;
    let mut took = Vec::new();
    for round in 0..3 {
        for _ in 0..20 {
            nodes[leader(&nodes)].put_with_retry(&format!("k{written}"), "x");
            written += 1;
        }
        let lost = nodes.remove(leader(&nodes));
        let number = lost.number;
        let since = Instant::now();
        lost.kill();
        let leader_index = leader(&nodes);
        nodes[leader_index].put_with_retry("after", &format!("round {round}"));
        took.push(since.elapsed());
        for at in 0..written {
            assert!(
                nodes[leader_index].applied(&format!("k{at}")).is_some(),
                "k{at} was lost in round {round}"
            );
        }
        nodes.push(world.start(number, &peers[number], &peers));
        nodes.last().unwrap().ready();
    }
    // The tight limit applies to the median, because a stall of the test machine can inflate one sample.
    took.sort();
    assert!(took[1] < Duration::from_secs(5), "writes resumed after {took:?}");
    assert!(took[2] < Duration::from_secs(15), "writes resumed after {took:?}");
    for node in &nodes {
        eventually("the restarted nodes have caught up", || {
            (0..written).all(|at| node.applied(&format!("k{at}")).is_some())
        });
    }
}

#[test]
fn minority_serves_no_reads_or_writes() {
    let world = World {
        timeout: Duration::from_secs(2),
        ..World::default()
    };
    let nodes = world.cluster(3);
    let leader_index = leader(&nodes);
    nodes[leader_index].put_with_retry("key", "old");
    let others: Vec<usize> = (0..3).filter(|number| *number != leader_index).collect();
    for other in &others {
        world.faults.partition(leader_index, *other);
    }
    // The old leader may still believe that it is the leader, but no other node confirms that.
    let read_result = nodes[leader_index].get("key");
    assert!(
        read_result.is_err(),
        "a minority served a linearizable read: {read_result:?}"
    );
    let write_result = nodes[leader_index].put("key", "lost?");
    let unknown = matches!(
        write_result,
        Err(Error::OutcomeUnknown { .. } | Error::NotLeader { .. } | Error::LeaderNotReady)
    );
    assert!(unknown, "a minority accepted a write: {write_result:?}");
    let majority: Vec<&Node> = others.iter().map(|number| &nodes[*number]).collect();
    eventually("the majority elects a leader and accepts a write", || {
        majority
            .iter()
            .any(|node| node.group.leads() && node.put("key", "new").is_ok())
    });
    for node in &majority {
        eventually("the majority returns the new value", || {
            node.get("key")
                .is_ok_and(|found| found.as_deref() == Some(b"new"))
        });
    }
    let stale = nodes[leader_index].get("key");
    assert!(stale.is_err(), "the deposed leader served {stale:?}");
    world.faults.heal();
    eventually("the old leader has rejoined as a follower", || {
        nodes[leader_index]
            .get("key")
            .is_ok_and(|found| found.as_deref() == Some(b"new"))
    });
}

/// The leader first contacts the follower that confirmed the previous read. From the second iteration on,
/// that is the unresponsive follower.
#[test]
fn read_succeeds_when_last_confirming_follower_becomes_unresponsive() {
    let world = World::default();
    let nodes = world.cluster(3);
    let leader_index = leader(&nodes);
    nodes[leader_index].put_with_retry("key", "value");
    for unresponsive in [1, 2, 1].map(|step| (leader_index + step) % 3) {
        world.faults.pause_responses(unresponsive, leader_index);
        assert_eq!(nodes[leader_index].get("key").unwrap().unwrap(), "value");
        world.faults.resume_responses(unresponsive, leader_index);
    }
}

/// A response that was in flight while the other nodes elected a new leader must not confirm the old leader's
/// leadership, regardless of what it has sent them since.
#[test]
fn deposed_leader_does_not_mistake_stale_response_for_a_new_one() {
    let defaults = World::default();
    // Connections with paused responses must stay open until the other nodes have elected a leader, however
    // busy the machine is.
    let world = World {
        config: GroupConfig {
            idle_ms: 60_000,
            ..defaults.config
        },
        calls: ClientLimits {
            keep_alive: Duration::from_secs(60),
            ..defaults.calls
        },
        ..defaults
    };
    let nodes = world.cluster(3);
    let leader_index = leader(&nodes);
    // A write needs only one follower. Until the other has responded too, the leader does not stream entries to it.
    for value in ["older", "old"] {
        nodes[leader_index].put_with_retry("key", value);
        let index = nodes[leader_index].group.applied_index();
        eventually("both followers have applied the write", || {
            nodes.iter().all(|node| node.group.applied_index() >= index)
        });
    }
    let others = [(leader_index + 1) % 3, (leader_index + 2) % 3];
    for other in others {
        world.faults.pause_responses(other, leader_index);
    }
    let last = nodes[leader_index].group.status().last_index.unwrap();
    let proposer = nodes[leader_index].proposer.clone();
    let written = nodes[leader_index].spawn(async move {
        let command = crate::support::put(b"more", b"x");
        proposer.propose_bytes(command).await
    });
    for other in others {
        eventually("the followers have received and acknowledged the entry", || {
            nodes[other].group.status().last_index > Some(last)
        });
    }
    for other in others {
        world.faults.drop_requests(other, leader_index);
        world.faults.drop_requests(leader_index, other);
    }
    eventually("the followers elect a new leader and accept a write", || {
        others
            .iter()
            .any(|other| nodes[*other].group.leads() && nodes[*other].put("key", "new").is_ok())
    });

    let rounds = || nodes[leader_index].group.metrics().read_rounds.get();
    let before = rounds();
    let (reads, state) = (
        nodes[leader_index].reads.clone(),
        Arc::clone(&nodes[leader_index].group),
    );
    let read = nodes[leader_index].spawn(async move {
        reads.linearizable().await?;
        Ok::<_, Error>(state.state().get(Column::Versions, b"key").unwrap())
    });
    eventually("the read has started", || rounds() > before);
    // The first follower's response commits the entry, and the deposed leader notifies the second follower of
    // the commit. Only then does the second follower's response to the entry arrive.
    world.faults.resume_responses(others[0], leader_index);
    eventually("the entry is committed", || {
        nodes[leader_index].group.applied_index() > last
    });
    let dropped_before = world.faults.dropped_bytes(others[1], leader_index);
    eventually("the commit notification is sent to the second follower", || {
        world.faults.dropped_bytes(others[1], leader_index) > dropped_before
    });
    world.faults.resume_responses(others[1], leader_index);
    let read = nodes[leader_index].run(read).unwrap();
    assert!(read.is_err(), "the deposed leader served {read:?}");
    drop(nodes[leader_index].run(written));
}

#[test]
fn pipelines_entries_without_waiting_for_earlier_responses() {
    let world = World::default();
    let nodes = world.cluster(3);
    let leader_index = leader(&nodes);
    let commands: Vec<_> = (0..2000)
        .map(|at| crate::support::put(format!("k{at}").as_bytes(), &[1; 200]))
        .collect();
    // Retry, because if the leader's own disk is the slowest, all pending entries are sent in a single
    // request.
    eventually(
        "a second request is sent before the response to the first arrives",
        || {
            let before = nodes[leader_index].group.metrics().entries.get();
            let results =
                nodes[leader_index].run(nodes[leader_index].proposer.propose_batch(commands.clone()));
            assert!(results.iter().all(Result::is_ok));
            assert!(nodes[leader_index].group.metrics().entries.get() - before >= 2000);
            nodes[leader_index].group.metrics().appends_in_flight_most.get() > 1
        },
    );
    for node in &nodes {
        eventually("every node has applied the entries", || {
            node.applied("k1999").is_some()
        });
    }
}

#[test]
fn partitioned_follower_does_not_delay_writes_or_disrupt_the_leader() {
    // The election timeout is long enough that CPU or disk contention triggers no election, but short enough
    // that the partitioned node starts a few.
    let defaults = World::default();
    let world = World {
        config: GroupConfig {
            election_min_ms: 1_500,
            election_max_ms: 2_000,
            ..defaults.config
        },
        timeout: TIMEOUT,
        ..defaults
    };
    let nodes = world.cluster(3);
    let leader_index = leader(&nodes);
    nodes[leader_index].put_with_retry("before", "x");
    let term = nodes[leader_index].group.status().term;
    let lost = &nodes[(leader_index + 1) % 3];
    let other = &nodes[(leader_index + 2) % 3];
    world.faults.partition(leader_index, lost.number);
    world.faults.partition(other.number, lost.number);
    let mut took = Vec::new();
    for at in 0..40 {
        let since = Instant::now();
        nodes[leader_index].put(&format!("k{at}"), "x").unwrap();
        took.push(since.elapsed());
        std::thread::sleep(Duration::from_millis(100));
    }
    took.sort();
    assert!(took[37] < Duration::from_secs(2), "writes took {took:?}");
    assert!(took[39] < Duration::from_secs(5), "a write was delayed: {took:?}");
    assert_eq!(
        nodes[leader_index].group.status().term,
        term,
        "the partitioned node disrupted the others"
    );
    assert!(lost.get("before").is_err(), "the partitioned node served a read");
    world.faults.heal();
    eventually("the partitioned node has caught up", || {
        lost.applied("k39").is_some()
    });
    assert_eq!(
        nodes[leader_index].group.status().term,
        term,
        "the partitioned node disrupted the others when it rejoined"
    );
}

#[test]
fn dead_member_is_retried_at_a_limited_rate() {
    let world = World::default();
    let mut nodes = world.cluster(3);
    let leader_index = leader(&nodes);
    let dead = nodes.remove((leader_index + 1) % 3);
    let number = dead.number;
    dead.kill();
    let leader_index = leader(&nodes);
    nodes[leader_index].put_with_retry("before", "x");
    let before = world.faults.connect_attempts(number);
    let since = Instant::now();
    while since.elapsed() < Duration::from_secs(3) {
        nodes[leader_index].put_with_retry("meanwhile", "x");
        std::thread::sleep(Duration::from_millis(20));
    }
    let dialled = world.faults.connect_attempts(number) - before;
    // Expect ten heartbeats and four appends per second, with a few connection attempts per call.
    assert!(
        (2..300).contains(&dialled),
        "{dialled} connection attempts in three seconds"
    );
}

/// The configured heartbeat interval is the time that a follower has to respond to a heartbeat, including its
/// syncs.
#[test]
fn accepts_heartbeat_response_until_the_next_heartbeat_is_due() {
    let defaults = World::default();
    let world = World {
        config: GroupConfig {
            heartbeat_ms: 1_000,
            election_min_ms: 4_000,
            election_max_ms: 5_000,
            ..defaults.config
        },
        ..defaults
    };
    let nodes = world.cluster(3);
    let leader_index = leader(&nodes);
    let slow = (leader_index + 1) % 3;
    let since = Instant::now();
    world
        .faults
        .delay_responses(slow, leader_index, Duration::from_millis(850));
    eventually("the leader accepts a slow response", || {
        let members = nodes[leader_index].group.members().members;
        let member = members.iter().find(|member| member.node == nodes[slow].id());
        let silent = member.and_then(|member| member.silent_ms).unwrap_or(u64::MAX);
        Duration::from_millis(silent.saturating_add(100)) < since.elapsed()
    });
}

#[test]
fn reads_on_every_node_wait_for_no_sync() {
    let mut world = World::default();
    // A stream that waits for a stalled follower must stay open, however busy the machine is.
    world.config.idle_ms = 60_000;
    let stalls: [Arc<AtomicBool>; 3] = Default::default();
    let peers = addresses(3);
    let start = |number: usize| {
        let stall = Arc::clone(&stalls[number]);
        let steps = Steps::hooked(move |step| {
            let started = Instant::now();
            while step == Step::LogSync && stall.load(Ordering::SeqCst) && started.elapsed() < 2 * TIMEOUT {
                std::thread::sleep(Duration::from_millis(5));
            }
            Ok(())
        });
        world.try_start(number, &peers[number], &peers, steps).unwrap()
    };
    let nodes = [0, 1, 2].map(start);
    nodes.iter().for_each(Node::ready);
    let leading = &nodes[leader(&nodes)];
    let check = |value: &str| {
        for node in &nodes {
            assert_eq!(node.get("key").unwrap().unwrap(), value, "node {}", node.number);
        }
    };
    leading.put_with_retry("key", "first");
    let index = leading.group.applied_index();
    eventually("the leader streams to both followers", || {
        let members = leading.group.members().members;
        members.iter().all(|member| member.matched_index >= Some(index))
    });

    // One follower serves writes that only the other two nodes have synced.
    stalls[(leading.number + 1) % 3].store(true, Ordering::SeqCst);
    for value in ["a", "b", "c", "d", "e", "committed"] {
        leading.put_with_retry("key", value);
        check(value);
    }

    for stall in &stalls {
        stall.store(true, Ordering::SeqCst);
    }
    let last = leading.group.status().last_index;
    let proposer = leading.proposer.clone();
    let command = crate::support::put(b"key", b"pending");
    let written = leading.spawn(async move { proposer.propose_bytes(command).await });
    eventually("the other follower is syncing too", || {
        nodes[(leading.number + 2) % 3].group.status().last_index > last
    });
    check("committed");
    for other in [1, 2] {
        world
            .faults
            .partition(leading.number, (leading.number + other) % 3);
    }
    assert!(leading.get("key").is_err(), "a partitioned leader served a read");
    for stall in &stalls {
        stall.store(false, Ordering::SeqCst);
    }
    written.abort();
}
