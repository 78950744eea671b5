//! Snapshot transfers: to a node whose log entries have been purged, resumed after an interruption, and
//! during a membership change.

use super::node::{Node, TIMEOUT, World, eventually, leader};
use crate::loopback::addresses;
use std::path::Path;
use std::time::{Duration, Instant};
use ullage_metad::raft::GroupConfig;
use ullage_model::store::{Column, Read};
use ullage_protocol::members::MembersRequest;

/// Returns a test environment whose nodes retain very little log.
fn world_with_short_log() -> World {
    let world = World::default();
    World {
        config: GroupConfig {
            snapshot_after_bytes: 150_000,
            keep_log_bytes: 50_000,
            ..world.config
        },
        timeout: TIMEOUT,
        ..world
    }
}

fn fill(node: &Node, from: usize, count: usize, bytes: usize) {
    let value = noise(1, bytes);
    let commands: Vec<_> = (from..from + count)
        .map(|at| crate::support::put(format!("k{at}").as_bytes(), &value))
        .collect();
    for batch in commands.chunks(200) {
        let results = node.run(node.proposer.propose_batch(batch.to_vec()));
        assert!(results.iter().all(Result::is_ok), "{results:?}");
    }
}

/// Writes until the leader has purged its log beyond `index`.
fn purge_beyond(node: &Node, index: u64, from: usize) -> usize {
    let mut written = from;
    eventually("the log is purged", || {
        if node
            .group
            .status()
            .purged_index
            .is_some_and(|purged| purged > index)
        {
            return true;
        }
        fill(node, written, 200, 500);
        written += 200;
        false
    });
    written
}

fn count(node: &Node) -> Option<bytes::Bytes> {
    node.group.state().get(Column::System, b"count").unwrap()
}

#[test]
fn lagging_node_receives_snapshot_when_its_entries_are_purged() {
    let world = world_with_short_log();
    let mut nodes = world.cluster(3);
    let peers: Vec<String> = nodes.iter().map(|node| node.address.clone()).collect();
    let leader_index = leader(&nodes);
    nodes[leader_index].put_with_retry("before", "x");
    let stopped = nodes.remove((leader_index + 1) % 3);
    let number = stopped.number;
    let old_last_index = stopped.group.status().last_index.unwrap();
    stopped.kill();
    let leader_index = leader(&nodes);
    let written = purge_beyond(&nodes[leader_index], old_last_index, 0);
    // Leftover files in the incoming directory must not affect the transfer.
    let incoming = world.path(number).join("state/incoming");
    std::fs::create_dir_all(&incoming).unwrap();
    std::fs::write(incoming.join("junk.sst"), b"junk").unwrap();
    std::fs::write(incoming.join("CURRENT"), b"MANIFEST-0000junk\n").unwrap();

    let restarted = world.start(number, &peers[number], &peers);
    restarted.ready();
    eventually("the node reports the new snapshot", || {
        restarted.group.status().snapshot_index > Some(old_last_index)
    });
    assert!(restarted.group.metrics().snapshot_bytes_received.get() > 0);
    for at in 0..written {
        assert!(
            restarted.applied(&format!("k{at}")).is_some(),
            "k{at} of {written} is missing"
        );
    }
    nodes[leader_index].put_with_retry("after", "x");
    eventually("the node receives entries after the snapshot", || {
        restarted.applied("after").is_some()
    });
    assert_eq!(
        count(&restarted),
        count(&nodes[leader_index]),
        "each command must be applied exactly once"
    );
    // The installed snapshot is durable.
    restarted.kill();
    let restarted = world.start(number, &peers[number], &peers);
    restarted.ready();
    assert!(restarted.applied("k0").is_some() && restarted.applied("after").is_some());
}

#[test]
fn damaged_snapshot_is_not_sent_and_its_node_votes_until_it_can_be_spared() {
    let world = world_with_short_log();
    let mut nodes = world.cluster(3);
    let peers: Vec<String> = nodes.iter().map(|node| node.address.clone()).collect();
    let lost = nodes.remove((leader(&nodes) + 1) % 3);
    let number = lost.number;
    lost.kill();
    std::fs::remove_dir_all(world.path(number)).unwrap();
    let damaged = &nodes[leader(&nodes)];
    let written = purge_beyond(damaged, 1, 0);
    let status = || damaged.group.status();
    eventually("the snapshot covers the whole log", || {
        let covers = status().snapshot_index == status().last_index;
        if !covers {
            damaged.run(damaged.group.trigger_snapshot()).unwrap();
        }
        covers
    });
    let state = world.path(damaged.number).join("state");
    let pointer = std::fs::read_to_string(state.join("pointer")).unwrap();
    let snapshot = state.join(pointer.lines().last().unwrap().replace(' ', "-"));
    let tables = std::fs::read_dir(snapshot)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let tables = tables.filter(|path| path.extension().is_some_and(|kind| kind == "sst"));
    let table = tables.max_by_key(|path| path.metadata().unwrap().len()).unwrap();
    let mut bytes = std::fs::read(&table).unwrap();
    bytes[100] ^= 1;
    // Break the link to the live state, so that only the transfer can find the damage.
    std::fs::remove_file(&table).unwrap();
    std::fs::write(&table, bytes).unwrap();

    let replacement = world.start(number, &peers[number], &peers);
    replacement.ready();
    assert!((0..written).all(|at| replacement.applied(&format!("k{at}")).is_some()));
    eventually("the damaged replica stops", || status().failure.is_some());
    assert!(status().failure.unwrap().contains(table.to_str().unwrap()));
    nodes.retain(|node| node.group.status().failure.is_none());
    nodes.push(replacement);
    nodes[leader(&nodes)].put_with_retry("after", "x");
}

#[test]
fn interrupted_snapshot_transfer_resumes_where_it_stopped() {
    let world = world_with_short_log();
    let mut nodes = world.cluster(3);
    let peers: Vec<String> = nodes.iter().map(|node| node.address.clone()).collect();
    let leader_index = leader(&nodes);
    let stopped = nodes.remove((leader_index + 1) % 3);
    let number = stopped.number;
    let old_last_index = stopped.group.status().last_index.unwrap_or(0);
    stopped.kill();
    let leader_index = leader(&nodes);
    // Write incompressible data, twice as much as is transferred before the partition.
    for at in 0..24 {
        nodes[leader_index].put_bytes_with_retry(&format!("n{at}"), &noise(at, 500_000));
    }
    purge_beyond(&nodes[leader_index], old_last_index, 0);
    // From here on, the snapshot does not change.
    eventually("the snapshot covers the whole log", || {
        let covers = || {
            let status = nodes[leader_index].group.status();
            status.snapshot_index == status.last_index
        };
        if !covers() {
            nodes[leader_index]
                .run(nodes[leader_index].group.trigger_snapshot())
                .unwrap();
            std::thread::sleep(Duration::from_millis(200));
        }
        covers()
    });

    world.faults.partition_after(number, 6_000_000);
    let restarted = world.start(number, &peers[number], &peers);
    let incoming = world.path(number).join("state/incoming");
    let arrived = || {
        let files = std::fs::read_dir(&incoming).into_iter().flatten();
        files
            .flatten()
            .filter_map(|file| file.metadata().ok())
            .map(|file| file.len())
            .sum::<u64>()
    };
    eventually("part of the snapshot has arrived", || arrived() > 2_000_000);
    eventually("the link is partitioned", || {
        nodes
            .iter()
            .any(|node| world.faults.is_partitioned(node.number, number))
    });
    let (mut before, mut since) = (arrived(), Instant::now());
    eventually("no more bytes arrive", || {
        let now = arrived();
        if now != before {
            (before, since) = (now, Instant::now());
        }
        since.elapsed() > Duration::from_millis(500)
    });
    world.faults.heal();
    restarted.ready();
    assert!(restarted.applied("n23").is_some());
    let metrics = restarted.group.metrics();
    assert!(
        metrics.snapshot_bytes_resumed.get() > 0,
        "none of the {before} bytes already transferred were reused; {} bytes were received",
        metrics.snapshot_bytes_received.get()
    );
}

/// Returns deterministic pseudo-random bytes.
fn noise(seed: u64, bytes: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let next = std::iter::repeat_with(move || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_be_bytes()[3]
    });
    next.take(bytes).collect()
}

#[test]
fn membership_can_change_while_a_snapshot_is_being_installed() {
    let world = world_with_short_log();
    let mut nodes = world.cluster(3);
    let mut peers: Vec<String> = nodes.iter().map(|node| node.address.clone()).collect();
    let leader_index = leader(&nodes);
    let stopped = nodes.remove((leader_index + 1) % 3);
    let (number, id) = (stopped.number, stopped.id());
    let old_last_index = stopped.group.status().last_index.unwrap_or(0);
    stopped.kill();
    let leader_index = leader(&nodes);
    let written = purge_beyond(&nodes[leader_index], old_last_index, 0);
    peers.extend(addresses(1));
    let newcomer = world.start(3, &peers[3], &peers[..3]);
    let restarted = world.start(number, &peers[number], &peers[..3]);
    let request = MembersRequest::Add {
        address: newcomer.address.clone(),
        replaces: None,
    };
    let added = nodes[leader_index]
        .run(nodes[leader_index].group.change_members(request, TIMEOUT))
        .unwrap();
    assert_eq!(
        added.members.iter().filter(|member| member.voter).count(),
        4,
        "{added:?}"
    );
    nodes.extend([newcomer, restarted]);
    for node in &nodes {
        node.ready();
        eventually("the node knows all four voters", || {
            let members = node.group.members();
            !members.joint && members.members.iter().filter(|member| member.voter).count() == 4
        });
        assert!(node.applied(&format!("k{}", written - 1)).is_some());
    }
    let leader_index = leader(&nodes);
    let gone = nodes
        .iter()
        .map(Node::id)
        .find(|other| *other != id && *other != nodes[leader_index].id());
    let request = MembersRequest::Remove { node: gone.unwrap() };
    let left = nodes[leader_index]
        .run(nodes[leader_index].group.change_members(request, TIMEOUT))
        .unwrap();
    assert_eq!(left.members.len(), 3, "{left:?}");
}

/// Copies the files in a directory, without recursing.
fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for file in std::fs::read_dir(from).unwrap() {
        let file = file.unwrap();
        std::fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}

/// An entry is applied once a majority has synced it, so it can reach this node's state on disk before this
/// node has synced it to its own log. After a power failure at that point, the state contains entries that
/// the log does not. Those entries count as purged.
#[test]
fn leader_that_lost_its_log_tail_in_a_power_failure_can_still_add_members() {
    let defaults = World::default();
    // A busy machine must not cause a leader change before the new node has joined.
    let world = World {
        config: GroupConfig {
            heartbeat_ms: 300,
            election_min_ms: 3_000,
            election_max_ms: 4_000,
            ..defaults.config
        },
        ..defaults
    };
    let mut nodes = world.cluster(3);
    let peers: Vec<String> = nodes.iter().map(|node| node.address.clone()).collect();
    let leader_index = leader(&nodes);
    nodes[leader_index].put_with_retry("in the snapshot", "x");
    nodes[leader_index]
        .run(nodes[leader_index].group.trigger_snapshot())
        .unwrap();
    eventually("a snapshot exists", || {
        nodes[leader_index].group.status().snapshot_index.is_some()
    });
    nodes[leader_index].put_with_retry("in the log", "x");
    let log = world.path(nodes[leader_index].number).join("raft-log");
    let synced = world.root_dir.path().join("synced");
    let mark = log.with_file_name("high-water");
    let synced_mark = std::fs::read(&mark).unwrap();
    copy(&log, &synced);
    nodes[leader_index].put_with_retry("in the state", "x");
    let crashed = nodes.remove(leader_index);
    let number = crashed.number;
    // Shut down cleanly, so that nothing writes to the directory afterwards.
    crashed.shut_down();
    std::fs::remove_dir_all(&log).unwrap();
    std::fs::rename(&synced, &log).unwrap();
    std::fs::write(mark, synced_mark).unwrap();

    let restarted = world.start(number, &peers[number], &peers);
    restarted.ready();
    assert!(restarted.applied("in the state").is_some());
    let status = restarted.group.status();
    assert!(
        status.purged_index.is_some(),
        "the missing entries should count as purged: {status:?}"
    );
    nodes.push(restarted);
    eventually("the restarted node is the leader", || {
        let leader_index = leader(&nodes);
        let request = MembersRequest::Transfer {
            to: nodes.last().map(Node::id),
        };
        nodes[leader_index].number == number
            || nodes[leader_index]
                .run(nodes[leader_index].group.change_members(request, TIMEOUT))
                .is_ok()
    });
    let newcomer = world.start(3, &addresses(1)[0], &peers);
    newcomer.ready();
    for key in ["in the snapshot", "in the log", "in the state"] {
        assert!(newcomer.applied(key).is_some(), "{key}");
    }
    assert_eq!(
        nodes[leader(&nodes)].number,
        number,
        "a different leader added the new node"
    );
}
