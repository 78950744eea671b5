//! Bootstrapping a group, and which nodes may join it.

use super::node::{TIMEOUT, World, eventually, free_address, leader};
use crate::loopback::addresses;
use std::time::Duration;
use ullage_metad::store::NO_CLUSTER;
use ullage_protocol::members::MembersRequest;

#[test]
fn first_listed_node_bootstraps_the_cluster_and_the_others_join() {
    let world = World::default();
    let peers = addresses(3);
    let second = world.start(1, &peers[1], &peers);
    let third = world.start(2, &peers[2], &peers);
    // Two of the three nodes are running, but the first peer is not, so no cluster is created.
    let early = second.run(second.group.ready(Duration::from_secs(2)));
    assert!(
        early.is_err(),
        "a cluster was bootstrapped without the first peer"
    );
    assert_eq!(second.group.identity().cluster, NO_CLUSTER);
    let founder = world.start(0, &peers[0], &peers);
    let nodes = [founder, second, third];
    for node in &nodes {
        node.ready();
    }
    let cluster = nodes[0].group.identity().cluster;
    assert_ne!(cluster, NO_CLUSTER);
    let members = nodes[0].group.members();
    assert!(
        members.members.iter().all(|member| member.voter) && !members.joint,
        "{members:?}"
    );
    for node in &nodes {
        assert_eq!(node.group.identity().cluster, cluster);
        assert_eq!(node.group.members().members.len(), 3);
    }
    // The node ids and the cluster id survive a restart.
    let ids: Vec<u64> = nodes.iter().map(super::node::Node::id).collect();
    for node in nodes {
        node.shut_down();
    }
    let nodes: Vec<_> = (0..3)
        .map(|number| world.start(number, &peers[number], &peers))
        .collect();
    for (node, id) in nodes.iter().zip(ids) {
        node.ready();
        assert_eq!((node.id(), node.group.identity().cluster), (id, cluster));
    }
}

#[test]
fn unlisted_empty_node_joins_as_learner_until_an_operator_promotes_it() {
    let world = World::default();
    let mut nodes = world.cluster(3);
    let leader_index = leader(&nodes);
    nodes[leader_index].put_with_retry("before", "x");
    let peers: Vec<String> = nodes.iter().map(|node| node.address.clone()).collect();
    let newcomer = world.start(3, &free_address(), &peers);
    newcomer.ready();
    eventually("the new node has the earlier write", || {
        newcomer.applied("before").is_some()
    });
    let members = nodes[leader_index].group.members();
    let found = members.members.iter().find(|member| member.node == newcomer.id());
    assert!(found.is_some_and(|member| !member.voter), "{members:?}");
    let request = MembersRequest::Add {
        address: newcomer.address.clone(),
        replaces: None,
    };
    let members = nodes[leader_index]
        .run(nodes[leader_index].group.change_members(request, TIMEOUT))
        .unwrap();
    assert_eq!(
        members.members.iter().filter(|member| member.voter).count(),
        4,
        "{members:?}"
    );
    nodes.push(newcomer);
}

#[test]
fn node_that_restarts_at_a_new_address_is_reached_there() {
    let world = World::default();
    let mut nodes = world.cluster(3);
    let peers: Vec<String> = nodes.iter().map(|node| node.address.clone()).collect();
    let leader_index = leader(&nodes);
    let follower = (leader_index + 1) % 3;
    nodes.remove(follower).shut_down();
    let elsewhere = free_address();
    let restarted = world.start(follower, &elsewhere, &peers);
    restarted.ready();
    let id = restarted.id();
    nodes.push(restarted);
    eventually("all nodes know the new address", || {
        nodes.iter().all(|node| {
            let members = node.group.members();
            let member = members.members.into_iter().find(|member| member.node == id);
            member.is_some_and(|member| member.address == elsewhere && member.voter)
        })
    });
    let leader_index = leader(&nodes);
    nodes[leader_index].put_with_retry("after", "x");
    eventually("the node receives entries at its new address", || {
        nodes[2].applied("after").is_some()
    });
}

#[test]
fn moved_majority_finds_itself_only_after_the_originals_have_stopped() {
    let world = World::default();
    let nodes = world.cluster(3);
    nodes[leader(&nodes)].put_with_retry("before", "x");
    eventually("all nodes have the write", || {
        nodes.iter().all(|node| node.applied("before").is_some())
    });
    let old: Vec<String> = nodes.iter().map(|node| node.address.clone()).collect();
    for node in nodes {
        node.shut_down();
    }
    for (original, copy) in [(0, 3), (1, 4)] {
        let mut command = std::process::Command::new("cp");
        command.arg("-a").args([world.path(original), world.path(copy)]);
        assert!(command.status().unwrap().success());
    }
    // No leader can expose the copies, and each of them reaches only its own original and the other copy.
    for (one, other) in [(0, 1), (0, 4), (1, 3)] {
        world.faults.partition(one, other);
    }
    let originals = [0, 1].map(|number| world.start(number, &old[number], &old));
    let new = addresses(3);
    let copies = [0, 1].map(|number| world.start(number + 3, &new[number], &new));
    let waited = copies[0].run(copies[0].group.ready(Duration::from_secs(10)));
    assert!(waited.is_err(), "the copies formed a second group");

    for node in originals {
        node.shut_down();
    }
    eventually("the membership has the new addresses", || {
        let members = copies[0].group.status().members;
        copies.iter().all(|node| members[&node.id()] == node.address)
    });
    copies[1].ready();
    assert!(copies[1].applied("before").is_some());
}

#[test]
fn nodes_with_different_secrets_do_not_form_a_cluster() {
    let world = World::default();
    let peers = addresses(2);
    let founder = world.start(0, &peers[0], &peers);
    let foreign = World {
        secret: [8; 32],
        ..World::default()
    };
    let foreign = foreign.start(1, &peers[1], &peers);
    let waited = founder.run(founder.group.ready(Duration::from_secs(3)));
    assert!(
        waited.is_err(),
        "a cluster was bootstrapped with a node that has a different secret"
    );
    assert_eq!(founder.group.identity().cluster, NO_CLUSTER);
    assert_eq!(foreign.group.identity().cluster, NO_CLUSTER);
}
