//! Membership changes and leadership transfers.

use super::node::{Node, TIMEOUT, World, eventually, free_address, leader};
use crate::loopback::addresses;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use ullage_metad::Error;
use ullage_metad::store::{Step, Steps};
use ullage_protocol::members::{MembersReply, MembersRequest};

fn change(nodes: &[Node], request: MembersRequest) -> Result<MembersReply, Error> {
    let leader_index = leader(nodes);
    nodes[leader_index].run(nodes[leader_index].group.change_members(request, TIMEOUT))
}

fn voters(members: &MembersReply) -> Vec<u64> {
    let voters = members.members.iter().filter(|member| member.voter);
    voters.map(|member| member.node).collect()
}

#[test]
fn replaces_lost_node_in_a_single_membership_change() {
    let world = World::default();
    let mut nodes = world.cluster(3);
    let peers: Vec<String> = nodes.iter().map(|node| node.address.clone()).collect();
    let leader_index = leader(&nodes);
    nodes[leader_index].put_with_retry("before", "x");
    let lost = nodes.remove((leader_index + 1) % 3);
    let (old, number) = (lost.id(), lost.number);
    // Shut down cleanly. In this harness, a killed node's databases may keep writing to their old directory.
    lost.shut_down();
    std::fs::rename(world.path(number), world.root_dir.path().join("moved-away")).unwrap();
    // The same machine with an empty disk is a different node.
    let fresh = world.start(number, &peers[number], &peers);
    let new = fresh.id();
    assert_ne!(new, old);
    let request = MembersRequest::Add {
        address: fresh.address.clone(),
        replaces: Some(old),
    };
    let members = change(&nodes, request).unwrap();
    assert!(
        voters(&members).contains(&new) && !voters(&members).contains(&old),
        "{members:?}"
    );
    assert!(
        members.members.iter().all(|member| member.node != old),
        "{members:?}"
    );
    fresh.ready();
    assert!(fresh.applied("before").is_some());
    // The new node counts towards the quorum, so the group survives the loss of another node.
    nodes.push(fresh);
    let leader_index = leader(&nodes);
    nodes.remove((leader_index + 1) % 3).kill();
    let leader_index = leader(&nodes);
    nodes[leader_index].put_with_retry("after", "x");
}

#[test]
fn rejects_removal_that_would_leave_no_live_majority() {
    let world = World::default();
    let mut nodes = world.cluster(3);
    let leader_index = leader(&nodes);
    let dead = nodes.remove((leader_index + 1) % 3);
    let dead_id = dead.id();
    dead.kill();
    let leader_index = leader(&nodes);
    let live_id = nodes[1 - leader_index].id();
    let rejected = change(&nodes, MembersRequest::Remove { node: live_id });
    assert!(matches!(rejected, Err(Error::Members { .. })), "{rejected:?}");
    let unknown = change(&nodes, MembersRequest::Remove { node: 12345 });
    assert!(matches!(unknown, Err(Error::Members { .. })), "{unknown:?}");
    let members = change(&nodes, MembersRequest::Remove { node: dead_id }).unwrap();
    assert_eq!(voters(&members).len(), 2, "{members:?}");
}

#[test]
fn removed_leader_steps_down_and_the_others_continue() {
    let world = World::default();
    let mut nodes = world.cluster(3);
    let leader_index = leader(&nodes);
    nodes[leader_index].put_with_retry("before", "x");
    let gone = nodes[leader_index].id();
    change(&nodes, MembersRequest::Remove { node: gone }).unwrap();
    let removed = nodes.remove(leader_index);
    let leader_index = leader(&nodes);
    nodes[leader_index].put_with_retry("after", "x");
    assert_eq!(voters(&nodes[leader_index].group.members()).len(), 2);
    eventually("the removed node is no longer the leader", || {
        !removed.group.leads()
    });
    // The removed node does not rejoin automatically, even after some time.
    std::thread::sleep(Duration::from_secs(4));
    let members = nodes[leader(&nodes)].group.members();
    assert!(
        members.members.iter().all(|member| member.node != gone),
        "{members:?}"
    );
}

#[test]
fn next_leader_completes_an_interrupted_membership_change() {
    let world = World::default();
    let held: Vec<Arc<AtomicBool>> = (0..3).map(|_| Arc::default()).collect();
    let hold_syncs = |is_held: Arc<AtomicBool>| {
        Steps::hooked(move |step| {
            let deadline = Instant::now() + TIMEOUT;
            while step == Step::LogSync && is_held.load(Ordering::SeqCst) && Instant::now() < deadline {
                std::thread::sleep(Duration::from_millis(10));
            }
            Ok(())
        })
    };
    let peers = addresses(3);
    let mut nodes: Vec<Node> = (0..3)
        .map(|number| {
            let steps = hold_syncs(Arc::clone(&held[number]));
            world.try_start(number, &peers[number], &peers, steps).unwrap()
        })
        .collect();
    for node in &nodes {
        node.ready();
    }
    let newcomer = world.start(3, &free_address(), &peers);
    newcomer.ready();
    eventually("all nodes know three voters and one learner", || {
        nodes.iter().all(|node| {
            let members = node.group.members();
            !members.joint && voters(&members).len() == 3 && members.members.len() == 4
        })
    });
    let leader_index = leader(&nodes);
    nodes[leader_index].put_with_retry("before", "x");
    let removed = nodes[(leader_index + 1) % 3].id();
    // While neither follower syncs, the old configuration has no majority to commit the change.
    let followers = [1, 2].map(|offset| (leader_index + offset) % 3);
    for index in followers {
        held[index].store(true, Ordering::SeqCst);
    }
    let group = Arc::clone(&nodes[leader_index].group);
    let request = MembersRequest::Add {
        address: newcomer.address.clone(),
        replaces: Some(removed),
    };
    let mut change = nodes[leader_index].spawn(async move { group.change_members(request, TIMEOUT).await });
    eventually("a follower has the joint configuration", || {
        if change.is_finished() {
            panic!("the change has ended: {:?}", nodes[leader_index].run(&mut change));
        }
        followers.iter().any(|index| nodes[*index].group.members().joint)
    });
    nodes.remove(leader_index).kill();
    for index in followers {
        held[index].store(false, Ordering::SeqCst);
    }
    nodes.push(newcomer);
    // The node that is being removed must keep running. Without it, the old configuration has no majority to
    // complete the change.
    let at = nodes.iter().position(|node| node.id() == removed).unwrap();
    let leaving = nodes.remove(at);
    eventually("the membership change is complete", || {
        nodes.iter().all(|node| {
            let members = node.group.members();
            !members.joint && !voters(&members).contains(&removed) && voters(&members).len() == 3
        })
    });
    leaving.kill();
    let leader_index = leader(&nodes);
    nodes[leader_index].put_with_retry("after", "x");
}

#[test]
fn transfers_leadership_only_to_a_reachable_voter() {
    let world = World::default();
    let nodes = world.cluster(3);
    let peers: Vec<String> = nodes.iter().map(|node| node.address.clone()).collect();
    let learner = world.start(3, &free_address(), &peers);
    learner.ready();
    let leader_index = leader(&nodes);
    nodes[leader_index].put_with_retry("before", "x");
    let (old_leader, unreachable, reachable) = (
        &nodes[leader_index],
        &nodes[(leader_index + 1) % 3],
        &nodes[(leader_index + 2) % 3],
    );
    world.faults.partition(old_leader.number, unreachable.number);
    world.faults.partition(reachable.number, unreachable.number);
    let short_timeout = Duration::from_millis(1500);
    let hand_over = |to: Option<u64>, timeout| old_leader.run(old_leader.group.hand_over(to, timeout));
    for (to, description) in [
        (old_leader.id(), "itself"),
        (learner.id(), "a learner"),
        (unreachable.id(), "an unreachable node"),
        (777, "an unknown node"),
    ] {
        let rejected = hand_over(Some(to), short_timeout);
        assert!(
            matches!(rejected, Err(Error::Members { .. })),
            "{description}: {rejected:?}"
        );
        assert!(
            old_leader.group.leads(),
            "leadership was transferred to {description}"
        );
    }
    let next = hand_over(None, TIMEOUT).unwrap();
    assert_eq!(next, reachable.id());
    eventually("the reachable voter is the leader", || reachable.group.leads());
    reachable.put_with_retry("after", "x");
    let rejected = old_leader.run(old_leader.group.hand_over(None, short_timeout));
    assert!(matches!(rejected, Err(Error::NotLeader { .. })), "{rejected:?}");
}

#[test]
fn concurrent_membership_changes_do_not_undo_each_other() {
    let world = World::default();
    let mut nodes = world.cluster(3);
    let peers: Vec<String> = nodes.iter().map(|node| node.address.clone()).collect();
    let newcomers = addresses(2);
    let newcomers: Vec<Node> = (0..2)
        .map(|at| world.start(3 + at, &newcomers[at], &peers))
        .collect();
    let leader_index = leader(&nodes);
    let group = &nodes[leader_index].group;
    let add = |address: &str| {
        let request = MembersRequest::Add {
            address: address.to_owned(),
            replaces: None,
        };
        group.change_members(request, TIMEOUT)
    };
    let (one, other) = (add(&newcomers[0].address), add(&newcomers[1].address));
    let (one, other) = nodes[leader_index].run(async { tokio::join!(one, other) });
    assert!(one.is_ok() && other.is_ok(), "{one:?} {other:?}");
    let members = group.members();
    assert!(!members.joint, "{members:?}");
    assert_eq!(voters(&members).len(), 5, "{members:?}");
    // A group of five survives the loss of two nodes.
    nodes.extend(newcomers);
    let leader_index = leader(&nodes);
    let mut lost = vec![(leader_index + 1) % 5, leader_index];
    lost.sort_unstable();
    for at in lost.into_iter().rev() {
        nodes.remove(at).kill();
    }
    let leader_index = leader(&nodes);
    nodes[leader_index].put_with_retry("after", "x");
}

#[test]
fn leadership_transfer_fails_quickly_when_the_other_nodes_are_down() {
    let world = World::default();
    let mut nodes = world.cluster(3);
    let leader_index = leader(&nodes);
    let old_leader = nodes.remove(leader_index);
    for other in nodes {
        other.kill();
    }
    let began = std::time::Instant::now();
    let rejected = old_leader.run(old_leader.group.hand_over(None, 4 * TIMEOUT));
    assert!(rejected.is_err(), "{rejected:?}");
    assert!(began.elapsed() < TIMEOUT / 2, "{:?}", began.elapsed());
}
