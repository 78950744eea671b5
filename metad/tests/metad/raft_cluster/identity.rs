//! Nodes with the wrong cluster id, group id or node id are rejected.

use super::node::{Node, World, eventually, leader};
use std::time::Duration;
use ullage_metad::Error;

/// Starts a cluster, stops one follower, applies `change` to each line of its marker file, and restarts it.
/// Returns the other nodes and the restarted one.
fn restart_with_changed_marker(
    world: &World,
    change: impl Fn(&str) -> String,
    group: u64,
) -> (Vec<Node>, Node) {
    let mut nodes = world.cluster(3);
    let peers: Vec<String> = nodes.iter().map(|node| node.address.clone()).collect();
    let leader_index = leader(&nodes);
    nodes[leader_index].put_with_retry("before", "x");
    let changed = nodes.remove((leader_index + 1) % 3);
    let number = changed.number;
    changed.shut_down();
    let marker = world.path(number).join("ullage-metad");
    let text = std::fs::read_to_string(&marker).unwrap();
    let lines: Vec<String> = text
        .lines()
        .filter(|line| !line.starts_with("checksum "))
        .map(change)
        .collect();
    let altered = lines.join("\n") + "\n";
    assert!(!text.starts_with(&altered));
    std::fs::write(&marker, altered).unwrap();
    let leader_index = leader(&nodes);
    nodes[leader_index].put_with_retry("meanwhile", "x");
    let restarted = world.start_in_group(number, &peers[number], &peers, group);
    (nodes, restarted)
}

fn assert_rejected(nodes: &[Node], restarted: &Node) {
    let waited = restarted.run(restarted.group.ready(Duration::from_secs(4)));
    assert!(waited.is_err(), "the node was admitted");
    assert!(
        restarted.applied("meanwhile").is_none(),
        "the node received entries"
    );
    assert!(!restarted.group.leads());
    let read = restarted.get("before");
    assert!(read.is_err(), "the node served a linearizable read: {read:?}");
    // The other nodes are not disrupted.
    let term = nodes[leader(nodes)].group.status().term;
    nodes[leader(nodes)].put_with_retry("after", "x");
    assert_eq!(nodes[leader(nodes)].group.status().term, term);
    eventually("the other nodes apply a new write", || {
        nodes.iter().all(|node| node.applied("after").is_some())
    });
}

#[test]
fn rejects_node_from_another_cluster() {
    let world = World::default();
    let other = |line: &str| match line.strip_prefix("cluster ") {
        Some(_) => format!("cluster {:032x}", 5),
        None => line.to_owned(),
    };
    let (nodes, restarted) = restart_with_changed_marker(&world, other, 0);
    assert_eq!(restarted.group.identity().cluster, 5);
    assert_rejected(&nodes, &restarted);
    assert_eq!(
        restarted.group.identity().cluster,
        5,
        "a node's cluster id must never change"
    );
}

#[test]
fn rejects_node_from_another_group() {
    let world = World::default();
    let other = |line: &str| match line.strip_prefix("group ") {
        Some(_) => "group 9".to_owned(),
        None => line.to_owned(),
    };
    let (nodes, restarted) = restart_with_changed_marker(&world, other, 9);
    assert_rejected(&nodes, &restarted);
}

#[test]
fn node_with_changed_id_is_not_mistaken_for_the_old_member() {
    let world = World::default();
    let other = |line: &str| match line.strip_prefix("node ") {
        Some(_) => format!("node {:016x}", 77),
        None => line.to_owned(),
    };
    let (nodes, restarted) = restart_with_changed_marker(&world, other, 0);
    assert_rejected(&nodes, &restarted);
    let members = nodes[leader(&nodes)].group.members();
    assert!(
        members
            .members
            .iter()
            .all(|member| member.node != 77 || !member.voter),
        "{members:?}"
    );
}

#[test]
fn refuses_to_open_data_directory_of_another_group() {
    let world = World::default();
    let nodes = world.cluster(1);
    let address = nodes[0].address.clone();
    for node in nodes {
        node.shut_down();
    }
    let opened = world.try_start_in_group(0, &address, std::slice::from_ref(&address), 4);
    assert!(matches!(opened, Err(Error::OtherGroup { .. })));
}
