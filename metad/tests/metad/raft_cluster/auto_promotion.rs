//! Automatic voter promotion. The leader promotes nodes at the addresses in `peers` to voters, and replaces
//! members that have lost their data with the new nodes at their addresses.

use super::node::{Node, TIMEOUT, World, eventually, leader};
use crate::loopback::addresses;
use prometheus::core::Collector;
use std::collections::BTreeSet;
use std::time::Duration;
use ullage_metad::raft::GroupConfig;
use ullage_metad::store::NO_CLUSTER;
use ullage_protocol::members::MembersRequest;

/// Longer than the time for which the leader watches a member's address before it concludes that the member
/// has lost its data.
const DATA_LOSS_WAIT: Duration = Duration::from_secs(8);

fn voters(node: &Node) -> BTreeSet<u64> {
    let members = node.group.members().members.into_iter();
    members
        .filter(|member| member.voter)
        .map(|member| member.node)
        .collect()
}

fn ids(nodes: &[Node]) -> BTreeSet<u64> {
    nodes.iter().map(Node::id).collect()
}

/// Waits until every one of `nodes` sees exactly `nodes` as the voters.
fn wait_for_voters(nodes: &[Node]) {
    let expected = ids(nodes);
    eventually("exactly the expected nodes are voters", || {
        let is_stable = |node: &Node| voters(node) == expected && !node.group.members().joint;
        nodes.iter().all(is_stable)
    });
}

fn start(world: &World, numbers: impl IntoIterator<Item = usize>, peers: &[String]) -> Vec<Node> {
    let numbers = numbers.into_iter();
    numbers
        .map(|number| world.start(number, &peers[number], peers))
        .collect()
}

/// Stops a node and moves its data directory away. Returns the new path of the data.
fn wipe(world: &World, node: Node) -> std::path::PathBuf {
    let number = node.number;
    let moved_to = world
        .root_dir
        .path()
        .join(format!("wiped-{number}-{}", node.id()));
    // Shut down cleanly. In this harness, a killed node's databases may keep writing to their old directory.
    node.shut_down();
    std::fs::rename(world.path(number), &moved_to).unwrap();
    moved_to
}

/// Returns the members for which `node` has recorded heartbeat latencies.
fn members_with_latency(node: &Node) -> BTreeSet<String> {
    let families = node.group.metrics().peer_seconds.collect();
    let samples = families.iter().flat_map(|family| family.get_metric());
    let observed = samples.filter(|sample| sample.get_histogram().get_sample_count() > 0);
    observed
        .map(|sample| sample.get_label()[0].value().to_owned())
        .collect()
}

#[test]
fn grows_from_three_to_five_voters_once_all_nodes_have_the_new_peer_list() {
    let world = World::default();
    let peers = addresses(5);
    let mut nodes = start(&world, 0..3, &peers[..3]);
    wait_for_voters(&nodes);
    let mut written = 0;
    let mut write = |nodes: &[Node]| {
        for _ in 0..20 {
            nodes[leader(nodes)].put_with_retry(&format!("key-{written}"), "x");
            written += 1;
        }
        written
    };
    write(&nodes);
    // Start the new nodes first, and then restart the old ones from the highest number down, as a StatefulSet
    // does.
    let newcomers = start(&world, 3..5, &peers);
    newcomers.iter().for_each(Node::ready);
    nodes.extend(newcomers);
    for number in (0..3).rev() {
        let at = nodes.iter().position(|node| node.number == number).unwrap();
        nodes.remove(at).shut_down();
        write(&nodes);
        let restarted = world.start(number, &peers[number], &peers);
        restarted.ready();
        nodes.push(restarted);
    }
    wait_for_voters(&nodes);
    let last = write(&nodes);
    eventually("all nodes have applied all writes", || {
        let has = |node: &Node| (0..last).all(|key| node.applied(&format!("key-{key}")).is_some());
        nodes.iter().all(has)
    });
}

#[test]
fn wiped_follower_or_leader_becomes_a_voter_again() {
    let world = World::default();
    let peers = addresses(3);
    let mut nodes = start(&world, 0..3, &peers);
    wait_for_voters(&nodes);
    for which in ["a follower", "the leader"] {
        let leader_index = leader(&nodes);
        nodes[leader_index].put_with_retry(which, "x");
        let lost = nodes.remove(if which == "the leader" {
            leader_index
        } else {
            (leader_index + 1) % 3
        });
        let (old, number) = (lost.id(), lost.number);
        wipe(&world, lost);
        let fresh = world.start(number, &peers[number], &peers);
        assert_ne!(fresh.id(), old);
        nodes.push(fresh);
        wait_for_voters(&nodes);
        eventually("the new node has the earlier write", || {
            nodes[2].applied(which).is_some()
        });
        assert_eq!(
            nodes[0].group.members().members.len(),
            3,
            "the old member must be removed"
        );
    }
    // The new nodes count towards the quorum, so the group survives the loss of one node.
    let leader_index = leader(&nodes);
    nodes.remove(leader_index).kill();
    nodes[leader(&nodes)].put_with_retry("after", "x");
}

#[test]
fn membership_is_unchanged_without_a_majority_and_recovers_when_data_returns() {
    let world = World::default();
    let peers = addresses(3);
    let mut nodes = start(&world, 0..3, &peers);
    wait_for_voters(&nodes);
    nodes[leader(&nodes)].put_with_retry("before", "x");
    let (before, cluster) = (ids(&nodes), nodes[0].group.identity().cluster);
    let survivor = nodes.pop().unwrap();
    let mut lost: Vec<_> = nodes.into_iter().map(|node| wipe(&world, node)).collect();
    let mut fresh = start(&world, 0..2, &peers);
    std::thread::sleep(DATA_LOSS_WAIT);
    assert_eq!(voters(&survivor), before);
    for node in &fresh {
        assert_eq!(
            node.group.identity().cluster,
            NO_CLUSTER,
            "an empty node bootstrapped or joined a cluster"
        );
    }
    // One of the two nodes never lost its data. For example, its volume was not mounted.
    fresh.remove(0).shut_down();
    std::fs::remove_dir_all(world.path(0)).unwrap();
    std::fs::rename(lost.remove(0), world.path(0)).unwrap();
    let restarted = world.start(0, &peers[0], &peers);
    let nodes = [survivor, restarted, fresh.remove(0)];
    wait_for_voters(&nodes);
    for node in &nodes {
        assert_eq!(node.group.identity().cluster, cluster);
        eventually("the node has the earlier write", || {
            node.applied("before").is_some()
        });
    }
    nodes[leader(&nodes)].put_with_retry("after", "x");
}

#[test]
fn wiped_first_peer_does_not_bootstrap_a_second_cluster() {
    let world = World::default();
    let peers = addresses(3);
    let mut nodes = start(&world, 0..3, &peers);
    wait_for_voters(&nodes);
    nodes[leader(&nodes)].put_with_retry("before", "x");
    let cluster = nodes[0].group.identity().cluster;
    wipe(&world, nodes.remove(0));
    for node in nodes {
        node.kill();
    }
    // The first peer waits while it is alone, and also while one other node is online without a majority.
    let first = world.start(0, &peers[0], &peers);
    let waited = first.run(first.group.ready(Duration::from_secs(2)));
    assert!(waited.is_err(), "the first peer became ready on its own");
    let second = world.start(1, &peers[1], &peers);
    let waited = first.run(first.group.ready(Duration::from_secs(2)));
    assert!(waited.is_err(), "the first peer became ready without a majority");
    assert_eq!(first.group.identity().cluster, NO_CLUSTER);
    let third = world.start(2, &peers[2], &peers);
    let nodes = [first, second, third];
    wait_for_voters(&nodes);
    assert_eq!(nodes[0].group.identity().cluster, cluster);
    eventually("the wiped node has the earlier write", || {
        nodes[0].applied("before").is_some()
    });
}

#[test]
fn removed_node_can_rejoin_only_as_a_new_node() {
    let world = World::default();
    let peers = addresses(3);
    let mut nodes = start(&world, 0..3, &peers);
    wait_for_voters(&nodes);
    let leader_index = leader(&nodes);
    let gone = nodes.remove((leader_index + 1) % 3);
    let leader_index = leader(&nodes);
    let others = |nodes: &[Node]| -> BTreeSet<String> {
        let others = nodes.iter().filter(|node| node.id() != nodes[leader_index].id());
        others.map(|node| node.address.clone()).collect()
    };
    let mut all = others(&nodes);
    all.insert(gone.address.clone());
    eventually("every member has a heartbeat latency metric", || {
        members_with_latency(&nodes[leader_index]) == all
    });
    let request = MembersRequest::Remove { node: gone.id() };
    nodes[leader_index]
        .run(nodes[leader_index].group.change_members(request, TIMEOUT))
        .unwrap();
    eventually("the removed member's heartbeat latency metric is gone", || {
        members_with_latency(&nodes[leader_index]) == others(&nodes)
    });
    // The removed node keeps running at an address that is in every node's `peers`, and is then restarted
    // there.
    std::thread::sleep(Duration::from_secs(4));
    let (number, id) = (gone.number, gone.id());
    gone.shut_down();
    let gone = world.start(number, &peers[number], &peers);
    assert_eq!(gone.id(), id);
    std::thread::sleep(Duration::from_secs(4));
    let members = nodes[leader(&nodes)].group.members().members;
    assert!(members.iter().all(|member| member.node != id), "{members:?}");
    wipe(&world, gone);
    nodes.push(world.start(number, &peers[number], &peers));
    wait_for_voters(&nodes);
}

#[test]
fn promotes_voters_in_pairs_and_only_if_auto_promotion_is_enabled() {
    for auto_promotion in [true, false] {
        let mut world = World::default();
        world.config = GroupConfig {
            auto_promotion,
            ..world.config
        };
        let peers = addresses(5);
        let mut nodes = start(&world, 0..1, &peers[..1]);
        wait_for_voters(&nodes);
        let old = nodes.remove(0);
        old.shut_down();
        nodes = start(&world, 0..2, &peers);
        nodes[1].ready();
        std::thread::sleep(Duration::from_secs(2));
        assert_eq!(
            voters(&nodes[0]),
            BTreeSet::from([nodes[0].id()]),
            "the second node must stay a learner, because two voters tolerate no failure"
        );
        nodes.extend(start(&world, 2..3, &peers));
        if auto_promotion {
            wait_for_voters(&nodes);
            continue;
        }
        nodes[2].ready();
        std::thread::sleep(Duration::from_secs(2));
        assert_eq!(voters(&nodes[0]).len(), 1);
    }
}

#[test]
fn peer_names_may_resolve_to_different_machines_over_time() {
    let world = World::default();
    let names: Vec<String> = (0..4).map(|at| format!("metad-{at}.test:9310")).collect();
    let machine_addresses = addresses(6);
    for (name, address) in names.iter().zip(&machine_addresses) {
        world.faults.alias(name, address);
    }
    let mut nodes = start(&world, 0..3, &names[..3]);
    wait_for_voters(&nodes);
    nodes[leader(&nodes)].put_with_retry("before", "x");
    let before = ids(&nodes);
    let stopped = nodes.remove((leader(&nodes) + 1) % 3);
    let (number, id) = (stopped.number, stopped.id());
    stopped.shut_down();
    // The stopped node's name still resolves to its old address, which now belongs to a new node with a
    // different name.
    world.faults.alias(&names[number], &machine_addresses[3]);
    let other = world.start(3, &names[3], &names[..3]);
    other.ready();
    std::thread::sleep(DATA_LOSS_WAIT);
    assert_eq!(
        voters(&nodes[leader(&nodes)]),
        before,
        "no member has lost its data, so the voters must not change"
    );
    world.faults.alias(&names[number], &machine_addresses[4]);
    let restarted = world.start(number, &names[number], &names[..3]);
    assert_eq!(restarted.id(), id);
    nodes.push(restarted);
    wait_for_voters(&nodes);
    nodes[leader(&nodes)].put_with_retry("after", "x");
    eventually("the node receives entries at its new address", || {
        nodes[2].applied("after").is_some()
    });
    // Move the node again, this time with an empty disk.
    let lost = nodes.pop().unwrap();
    wipe(&world, lost);
    world.faults.alias(&names[number], &machine_addresses[5]);
    nodes.push(world.start(number, &names[number], &names[..3]));
    wait_for_voters(&nodes);
}

#[test]
fn rejects_node_that_advertises_another_members_address() {
    let mut world = World::default();
    let peers = addresses(3);
    let nodes = start(&world, 0..3, &peers);
    wait_for_voters(&nodes);
    let copied = nodes[(leader(&nodes) + 1) % 3].address.clone();
    world.listen_addresses.insert(3, addresses(1).remove(0));
    let newcomer = world.start(3, &copied, &peers);
    let waited = newcomer.run(newcomer.group.ready(Duration::from_secs(3)));
    assert!(waited.is_err(), "the node was admitted");
    assert_eq!(nodes[leader(&nodes)].group.members().members.len(), 3);
}
