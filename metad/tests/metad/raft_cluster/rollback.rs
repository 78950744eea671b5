//! A voter returns from a snapshot of its machine, and commits another history with a voter that was offline.

use super::node::{Node, World, eventually, leader};
use std::process::Command;

/// Stopped nodes, of which `intact` has one history and the other two have another.
struct Fork {
    world: World,
    addresses: Vec<String>,
    intact: usize,
    rolled_back: usize,
    lagging: usize,
}

impl Fork {
    /// The same node leads both histories, so their terms and indexes repeat.
    fn new(original_writes: usize, forked_writes: usize) -> Self {
        let world = World::default();
        let nodes = world.cluster(3);
        let rolled_back = leader(&nodes);
        let (intact, lagging) = ((rolled_back + 1) % 3, (rolled_back + 2) % 3);
        let addresses = nodes.iter().map(|node| node.address.clone()).collect();
        nodes.into_iter().for_each(Node::shut_down);
        let (data, copy) = (world.path(rolled_back), world.root_dir.path().join("copy"));
        assert!(
            Command::new("cp")
                .arg("-a")
                .args([&data, &copy])
                .status()
                .unwrap()
                .success()
        );
        let mut fork = Self {
            world,
            addresses,
            intact,
            rolled_back,
            lagging,
        };
        fork.write(intact, "original", original_writes);
        std::fs::remove_dir_all(&data).unwrap();
        std::fs::rename(copy, data).unwrap();
        fork.write(lagging, "forked", forked_writes);
        fork
    }

    fn write(&mut self, follower: usize, key: &str, count: usize) {
        let nodes = self.start(&[self.rolled_back, follower]);
        let leader = &nodes[leader(&nodes)];
        for _ in 0..count {
            leader.put_with_retry(key, "x");
        }
        nodes.iter().for_each(Node::ready);
        nodes.into_iter().for_each(Node::shut_down);
    }

    /// The first node has the shortest election timeout.
    fn start(&mut self, numbers: &[usize]) -> Vec<Node> {
        let start = |number: &usize| {
            self.world.config.election_min_ms = if *number == numbers[0] { 1000 } else { 3000 };
            self.world.config.election_max_ms = self.world.config.election_min_ms + 500;
            self.world
                .start(*number, &self.addresses[*number], &self.addresses)
        };
        numbers.iter().map(start).collect()
    }

    fn assert_both_histories_survive(&self, nodes: &[Node]) {
        eventually("the majority names the intact node", || {
            let mut evidence = nodes.iter().filter_map(|node| node.group.rollback());
            evidence.any(|it| it.witness.contains(&self.addresses[self.intact]))
        });
        for node in nodes {
            let is_intact = node.number == self.intact;
            assert_eq!(node.group.status().failure, None);
            assert_eq!(node.applied("original").is_some(), is_intact);
            assert_eq!(node.applied("forked").is_some(), !is_intact);
        }
    }
}

#[test]
fn leader_does_not_extend_another_history_with_the_same_terms() {
    let mut fork = Fork::new(20, 40);
    let nodes = fork.start(&[fork.rolled_back, fork.lagging, fork.intact]);
    fork.assert_both_histories_survive(&nodes);
}

#[test]
fn intact_node_that_wins_an_election_overwrites_nothing() {
    let mut fork = Fork::new(40, 20);
    let nodes = fork.start(&[fork.intact, fork.rolled_back, fork.lagging]);
    fork.assert_both_histories_survive(&nodes);
}
