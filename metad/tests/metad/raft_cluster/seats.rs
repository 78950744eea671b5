//! What the leader changes by itself: nodes at the addresses of `peers` vote, and new ones take the places of those whose
//! data is gone.

use super::node::{Node, PATIENCE, World, eventually, leader};
use crate::loopback::addresses;
use prometheus::core::Collector;
use std::collections::BTreeSet;
use std::time::Duration;
use ullage_metad::raft::GroupConfig;
use ullage_metad::store::NO_CLUSTER;
use ullage_protocol::members::MembersRequest;

/// Longer than the leader watches a member's address before it believes that its data is gone.
const LONG_ENOUGH: Duration = Duration::from_secs(8);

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

/// Waits until exactly `nodes` vote, as each of them knows.
fn all_vote(nodes: &[Node]) {
    let wanted = ids(nodes);
    eventually("exactly these vote", || {
        let settled = |node: &Node| voters(node) == wanted && !node.group.members().joint;
        nodes.iter().all(settled)
    });
}

fn start(world: &World, numbers: impl IntoIterator<Item = usize>, seats: &[String]) -> Vec<Node> {
    let numbers = numbers.into_iter();
    numbers
        .map(|number| world.start(number, &seats[number], seats))
        .collect()
}

/// Ends a node and empties its data directory. Its data lies at the answered path from then on.
fn wipe(world: &World, node: Node) -> std::path::PathBuf {
    let number = node.number;
    let aside = world.home.path().join(format!("wiped-{number}-{}", node.id()));
    // In good order: here a killed node's databases may still write to where they were.
    node.shut_down();
    std::fs::rename(world.path(number), &aside).unwrap();
    aside
}

/// The members whose answers to heartbeats `node` has timed.
fn timed(node: &Node) -> BTreeSet<String> {
    let families = node.group.metrics().peer_seconds.collect();
    let samples = families.iter().flat_map(|family| family.get_metric());
    let answered = samples.filter(|sample| sample.get_histogram().get_sample_count() > 0);
    answered
        .map(|sample| sample.get_label()[0].value().to_owned())
        .collect()
}

#[test]
fn three_become_five_when_all_have_the_longer_list() {
    let world = World::default();
    let seats = addresses(5);
    let mut nodes = start(&world, 0..3, &seats[..3]);
    all_vote(&nodes);
    let mut written = 0;
    let mut write = |nodes: &[Node]| {
        for _ in 0..20 {
            nodes[leader(nodes)].put_soon(&format!("key-{written}"), "x");
            written += 1;
        }
        written
    };
    write(&nodes);
    // New ones first, then the others from the highest on, as a StatefulSet does.
    let newcomers = start(&world, 3..5, &seats);
    newcomers.iter().for_each(Node::ready);
    nodes.extend(newcomers);
    for number in (0..3).rev() {
        let at = nodes.iter().position(|node| node.number == number).unwrap();
        nodes.remove(at).shut_down();
        write(&nodes);
        let back = world.start(number, &seats[number], &seats);
        back.ready();
        nodes.push(back);
    }
    all_vote(&nodes);
    let last = write(&nodes);
    eventually("everybody has everything", || {
        let has = |node: &Node| (0..last).all(|key| node.applied(&format!("key-{key}")).is_some());
        nodes.iter().all(has)
    });
}

#[test]
fn a_node_whose_data_is_gone_votes_again_and_so_does_the_leader() {
    let world = World::default();
    let seats = addresses(3);
    let mut nodes = start(&world, 0..3, &seats);
    all_vote(&nodes);
    for which in ["a follower", "the leader"] {
        let led = leader(&nodes);
        nodes[led].put_soon(which, "x");
        let lost = nodes.remove(if which == "the leader" { led } else { (led + 1) % 3 });
        let (old, number) = (lost.id(), lost.number);
        wipe(&world, lost);
        let fresh = world.start(number, &seats[number], &seats);
        assert_ne!(fresh.id(), old);
        nodes.push(fresh);
        all_vote(&nodes);
        eventually("it has what was written", || nodes[2].applied(which).is_some());
        assert_eq!(
            nodes[0].group.members().members.len(),
            3,
            "the old one is forgotten"
        );
    }
    // They count: one may be lost.
    let led = leader(&nodes);
    nodes.remove(led).kill();
    nodes[leader(&nodes)].put_soon("after", "x");
}

#[test]
fn without_a_majority_nothing_changes_and_what_comes_back_goes_on() {
    let world = World::default();
    let seats = addresses(3);
    let mut nodes = start(&world, 0..3, &seats);
    all_vote(&nodes);
    nodes[leader(&nodes)].put_soon("before", "x");
    let (before, cluster) = (ids(&nodes), nodes[0].group.identity().cluster);
    let survivor = nodes.pop().unwrap();
    let mut lost: Vec<_> = nodes.into_iter().map(|node| wipe(&world, node)).collect();
    let mut fresh = start(&world, 0..2, &seats);
    std::thread::sleep(LONG_ENOUGH);
    assert_eq!(voters(&survivor), before);
    for node in &fresh {
        assert_eq!(
            node.group.identity().cluster,
            NO_CLUSTER,
            "an empty node has begun something"
        );
    }
    // One of the two had its data all the time, say on a volume that was not mounted.
    fresh.remove(0).shut_down();
    std::fs::remove_dir_all(world.path(0)).unwrap();
    std::fs::rename(lost.remove(0), world.path(0)).unwrap();
    let back = world.start(0, &seats[0], &seats);
    let nodes = [survivor, back, fresh.remove(0)];
    all_vote(&nodes);
    for node in &nodes {
        assert_eq!(node.group.identity().cluster, cluster);
        eventually("it has what was written", || node.applied("before").is_some());
    }
    nodes[leader(&nodes)].put_soon("after", "x");
}

#[test]
fn the_first_peer_founds_no_second_cluster_when_its_data_is_gone() {
    let world = World::default();
    let seats = addresses(3);
    let mut nodes = start(&world, 0..3, &seats);
    all_vote(&nodes);
    nodes[leader(&nodes)].put_soon("before", "x");
    let cluster = nodes[0].group.identity().cluster;
    wipe(&world, nodes.remove(0));
    for node in nodes {
        node.kill();
    }
    // Alone it waits, and with another one that is there but has no majority.
    let first = world.start(0, &seats[0], &seats);
    let waited = first.run(first.group.ready(Duration::from_secs(2)));
    assert!(waited.is_err(), "it has begun something");
    let second = world.start(1, &seats[1], &seats);
    let waited = first.run(first.group.ready(Duration::from_secs(2)));
    assert!(waited.is_err(), "it has begun something");
    assert_eq!(first.group.identity().cluster, NO_CLUSTER);
    let third = world.start(2, &seats[2], &seats);
    let nodes = [first, second, third];
    all_vote(&nodes);
    assert_eq!(nodes[0].group.identity().cluster, cluster);
    eventually("it has what was written", || nodes[0].applied("before").is_some());
}

#[test]
fn who_was_removed_comes_back_only_as_a_new_node() {
    let world = World::default();
    let seats = addresses(3);
    let mut nodes = start(&world, 0..3, &seats);
    all_vote(&nodes);
    let led = leader(&nodes);
    let gone = nodes.remove((led + 1) % 3);
    let led = leader(&nodes);
    let others = |nodes: &[Node]| -> BTreeSet<String> {
        let others = nodes.iter().filter(|node| node.id() != nodes[led].id());
        others.map(|node| node.address.clone()).collect()
    };
    let mut all = others(&nodes);
    all.insert(gone.address.clone());
    eventually("each member is timed", || timed(&nodes[led]) == all);
    let request = MembersRequest::Remove { node: gone.id() };
    nodes[led]
        .run(nodes[led].group.change_members(request, PATIENCE))
        .unwrap();
    eventually("nobody is timed who is no member", || {
        timed(&nodes[led]) == others(&nodes)
    });
    // It still runs, at a seat of everybody's, and is started again there.
    std::thread::sleep(Duration::from_secs(4));
    let (number, id) = (gone.number, gone.id());
    gone.shut_down();
    let gone = world.start(number, &seats[number], &seats);
    assert_eq!(gone.id(), id);
    std::thread::sleep(Duration::from_secs(4));
    let members = nodes[leader(&nodes)].group.members().members;
    assert!(members.iter().all(|member| member.node != id), "{members:?}");
    wipe(&world, gone);
    nodes.push(world.start(number, &seats[number], &seats));
    all_vote(&nodes);
}

#[test]
fn a_fourth_waits_for_a_fifth_and_all_for_an_operator_if_told_so() {
    for seats_on in [true, false] {
        let mut world = World::default();
        world.config = GroupConfig {
            auto_promotion: seats_on,
            ..world.config
        };
        let seats = addresses(5);
        let mut nodes = start(&world, 0..1, &seats[..1]);
        all_vote(&nodes);
        let old = nodes.remove(0);
        old.shut_down();
        nodes = start(&world, 0..2, &seats);
        nodes[1].ready();
        std::thread::sleep(Duration::from_secs(2));
        assert_eq!(
            voters(&nodes[0]),
            BTreeSet::from([nodes[0].id()]),
            "two bear no loss"
        );
        nodes.extend(start(&world, 2..3, &seats));
        if seats_on {
            all_vote(&nodes);
            continue;
        }
        nodes[2].ready();
        std::thread::sleep(Duration::from_secs(2));
        assert_eq!(voters(&nodes[0]).len(), 1);
    }
}

#[test]
fn names_may_come_to_mean_other_machines() {
    let world = World::default();
    let names: Vec<String> = (0..4).map(|at| format!("metad-{at}.test:9310")).collect();
    let places = addresses(6);
    for (name, place) in names.iter().zip(&places) {
        world.cuts.name(name, place);
    }
    let mut nodes = start(&world, 0..3, &names[..3]);
    all_vote(&nodes);
    nodes[leader(&nodes)].put_soon("before", "x");
    let before = ids(&nodes);
    let away = nodes.remove((leader(&nodes) + 1) % 3);
    let (number, id) = (away.number, away.id());
    away.shut_down();
    // Its name still means where it was, and there a new node is by now that goes by another name.
    world.cuts.name(&names[number], &places[3]);
    let other = world.start(3, &names[3], &names[..3]);
    other.ready();
    std::thread::sleep(LONG_ENOUGH);
    assert_eq!(voters(&nodes[leader(&nodes)]), before, "nobody's data is gone");
    world.cuts.name(&names[number], &places[4]);
    let back = world.start(number, &names[number], &names[..3]);
    assert_eq!(back.id(), id);
    nodes.push(back);
    all_vote(&nodes);
    nodes[leader(&nodes)].put_soon("after", "x");
    eventually("it is given entries at its new place", || {
        nodes[2].applied("after").is_some()
    });
    // The same with an empty disk.
    let lost = nodes.pop().unwrap();
    wipe(&world, lost);
    world.cuts.name(&names[number], &places[5]);
    nodes.push(world.start(number, &names[number], &names[..3]));
    all_vote(&nodes);
}

#[test]
fn who_says_to_be_where_another_one_is_is_not_let_in() {
    let mut world = World::default();
    let seats = addresses(3);
    let nodes = start(&world, 0..3, &seats);
    all_vote(&nodes);
    let copied = nodes[(leader(&nodes) + 1) % 3].address.clone();
    world.places.insert(3, addresses(1).remove(0));
    let newcomer = world.start(3, &copied, &seats);
    let waited = newcomer.run(newcomer.group.ready(Duration::from_secs(3)));
    assert!(waited.is_err(), "it was let in");
    assert_eq!(nodes[leader(&nodes)].group.members().members.len(), 3);
}
