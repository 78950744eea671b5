//! A replica whose data is damaged or has diverged from the group stops without affecting the others. It
//! stays quarantined until it is replaced.

use super::node::{Node, TIMEOUT, World, eventually, leader};
use bytes::Bytes;
use std::path::Path;
use ullage_metad::Error;
use ullage_metad::raft::RAFT_ROWS;
use ullage_metad::store::{Budget, LogDatabase, LogEntry, StateWrite, States, Steps};
use ullage_model::store::{Change, Column};
use ullage_protocol::members::MembersRequest;

fn budget() -> Budget {
    Budget::new(8 << 20, 16 << 20)
}

/// Changes a row directly in the database, bypassing Raft.
fn tamper(data_dir: &Path) {
    let states = States::open(&data_dir.join("state"), &budget(), Steps::default(), RAFT_ROWS).unwrap();
    let state = states.current();
    let count = Change {
        column: Column::System,
        key: Bytes::from_static(b"count"),
        value: Some(Bytes::copy_from_slice(&1_000_000_u64.to_be_bytes())),
    };
    let write = StateWrite {
        changes: vec![count],
        raft: Vec::new(),
    };
    state.write(&write).unwrap();
    state.flush().unwrap();
}

/// Waits until `node` has failed permanently with an error that contains `reason`, and then shuts it down.
fn assert_stops(node: Node, reason: &str) {
    eventually("the replica stops", || node.group.status().failure.is_some());
    let failure = node.group.status().failure.unwrap();
    assert!(failure.contains(reason), "{failure}");
    eventually("the replica is no longer active in the group", || {
        node.put("no", "x").is_err() && !node.group.leads()
    });
    node.shut_down();
}

/// Checks that a quarantined node's error gives recovery instructions, and that following them works.
fn replace_quarantined_node(world: &World, nodes: &mut Vec<Node>, number: usize, address: &str, old: u64) {
    let peers: Vec<String> = nodes
        .iter()
        .map(|node| node.address.clone())
        .chain([address.to_owned()])
        .collect();
    let rejected = match world.try_start(number, address, &peers, Steps::default()) {
        Err(error) => error,
        Ok(_) => panic!("a quarantined directory was opened"),
    };
    assert!(
        matches!(rejected, Error::Quarantined { node, .. } if node == old),
        "{rejected}"
    );
    let instructions = format!("ullage admin metad add ADDRESS --replaces {old:016x}");
    assert!(rejected.to_string().contains(&instructions), "{rejected}");
    std::fs::rename(world.path(number), world.root_dir.path().join("aside")).unwrap();
    let fresh = world.start(number, address, &peers);
    assert_ne!(fresh.id(), old);
    let leader_index = leader(nodes);
    let request = MembersRequest::Add {
        address: address.to_owned(),
        replaces: Some(old),
    };
    let members = nodes[leader_index]
        .run(nodes[leader_index].group.change_members(request, TIMEOUT))
        .unwrap();
    let voters: Vec<u64> = members
        .members
        .iter()
        .filter(|member| member.voter)
        .map(|member| member.node)
        .collect();
    assert!(
        voters.contains(&fresh.id()) && !voters.contains(&old) && voters.len() == 3,
        "{members:?}"
    );
    fresh.ready();
    nodes.push(fresh);
    let leader_index = leader(nodes);
    nodes[leader_index].put_with_retry("rejoined", "x");
    eventually("the replacement receives entries", || {
        nodes.iter().all(|node| node.applied("rejoined").is_some())
    });
}

fn cluster_with_stopped_follower(world: &World) -> (Vec<Node>, usize, String, u64) {
    let mut nodes = world.cluster(3);
    let leader_index = leader(&nodes);
    for at in 0..40 {
        nodes[leader_index].put_with_retry(&format!("k{at}"), "x");
    }
    let node = nodes.remove((leader_index + 1) % 3);
    let (number, address, id) = (node.number, node.address.clone(), node.id());
    node.shut_down();
    (nodes, number, address, id)
}

#[test]
fn diverged_replica_stops_alone_and_can_be_replaced() {
    let world = World::default();
    let (mut nodes, number, address, id) = cluster_with_stopped_follower(&world);
    tamper(&world.path(number));
    let peers: Vec<String> = nodes.iter().map(|node| node.address.clone()).collect();
    let corrupted = world.start(number, &address, &peers);
    let leader_index = leader(&nodes);
    for at in 0..100 {
        nodes[leader_index].put_with_retry(&format!("l{at}"), "x");
    }
    assert_stops(corrupted, "differs from the others'");
    for node in &nodes {
        assert_eq!(
            node.group.status().failure,
            None,
            "the healthy replicas must keep running"
        );
    }
    let leader_index = leader(&nodes);
    nodes[leader_index].put_with_retry("meanwhile", "x");
    replace_quarantined_node(&world, &mut nodes, number, &address, id);
}

#[test]
fn diverged_leader_also_stops() {
    let world = World::default();
    let (mut nodes, number, address, id) = cluster_with_stopped_follower(&world);
    tamper(&world.path(number));
    let peers: Vec<String> = nodes.iter().map(|node| node.address.clone()).collect();
    let corrupted = world.start(number, &address, &peers);
    corrupted.ready();
    let leader_index = leader(&nodes);
    nodes[leader_index]
        .run(nodes[leader_index].group.hand_over(Some(id), TIMEOUT))
        .unwrap();
    eventually("the diverged node is the leader", || corrupted.group.leads());
    eventually("the divergence is detected", || {
        drop(corrupted.put("more", "x"));
        corrupted.group.status().failure.is_some()
    });
    assert_stops(corrupted, "differs from the others'");
    let leader_index = leader(&nodes);
    nodes[leader_index].put_with_retry("meanwhile", "x");
    replace_quarantined_node(&world, &mut nodes, number, &address, id);
}

#[test]
fn damaged_log_entry_quarantines_the_data_directory() {
    let world = World::default();
    let (mut nodes, number, address, id) = cluster_with_stopped_follower(&world);
    let log = LogDatabase::open(&world.path(number).join("raft-log"), &budget(), Steps::default()).unwrap();
    let (last, _) = log.last().unwrap().unwrap();
    let entry = LogEntry {
        index: last,
        header: b"not what was",
        payload: b"written here",
    };
    log.append([entry].into_iter(), None).unwrap();
    log.sync().unwrap();
    drop(log);
    let opened = world.try_start(number, &address, &[], Steps::default());
    assert!(matches!(opened, Err(Error::Quarantined { .. })));
    drop(opened);
    replace_quarantined_node(&world, &mut nodes, number, &address, id);
}

#[test]
fn damaged_sst_file_quarantines_the_data_directory() {
    let world = World::default();
    let (mut nodes, number, address, id) = cluster_with_stopped_follower(&world);
    let state = world.path(number).join("state");
    let mut tables = 0;
    for directory in std::fs::read_dir(&state).unwrap().flatten() {
        let Ok(files) = std::fs::read_dir(directory.path()) else {
            continue;
        };
        for file in files
            .flatten()
            .map(|file| file.path())
            .filter(|path| path.extension().is_some_and(|kind| kind == "sst"))
        {
            let mut bytes = std::fs::read(&file).unwrap();
            // Damage only data blocks. The index that locates them is at the end of the file.
            let middle = bytes.len() / 8;
            for byte in &mut bytes[..middle.max(16)] {
                *byte ^= 0x55;
            }
            std::fs::write(&file, bytes).unwrap();
            tables += 1;
        }
    }
    assert!(tables > 0, "found no SST files to damage");
    let peers: Vec<String> = nodes.iter().map(|node| node.address.clone()).collect();
    match world.try_start(number, &address, &peers, Steps::default()) {
        Ok(corrupted) => {
            let leader_index = leader(&nodes);
            for at in 0..40 {
                nodes[leader_index].put_with_retry(&format!("k{at}"), "again");
            }
            assert_stops(corrupted, "Corruption");
        }
        Err(Error::Quarantined { .. }) => (),
        Err(error) => panic!("{error}"),
    }
    replace_quarantined_node(&world, &mut nodes, number, &address, id);
}
