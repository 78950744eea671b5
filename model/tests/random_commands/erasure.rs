//! Random commands under a class that changes between erasure coding and copies, with more large writes, losses,
//! repairs and conversions than the other tests have.

use crate::cluster::Cluster;
use crate::{Action, Rule, action};
use proptest::prelude::{Just, ProptestConfig, Strategy, any, prop, prop_oneof};
use proptest::test_runner::{RngSeed, TestRunner};
use std::cell::Cell;

/// The operations that succeeded in a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Coverage {
    pub rebuilds: usize,
    pub conversions_to_shards: usize,
    pub conversions_to_copies: usize,
}

/// Generates the codes that five vendors can hold, with and without the limit per zone.
fn coded_rule() -> impl Strategy<Value = Rule> {
    (2..=3_u32, 1..=2_u32, 0..3_u32, 1..=2_u32).prop_map(|(data, parity, zones, pieces)| Rule {
        data_shards: Some(data),
        zones,
        pieces,
        ..Rule::plain(data + parity)
    })
}

fn actions() -> impl Strategy<Value = Vec<Action>> {
    let g = || any::<u8>();
    let lease = |gateway| Action::ChooseLease {
        gateway,
        bytes: 450_000,
        min_bytes: 100_000,
    };
    let class = prop_oneof![3 => coded_rule(), 2 => (1..4_u32).prop_map(Rule::plain)];
    let group = prop_oneof![
        10 => action().prop_map(|action| vec![action]),
        4 => (g(), g(), g(), 100_000..420_000_u64, g()).prop_map(move |(gateway, number, vendors, bytes, key)| vec![
            lease(gateway),
            Action::Finalize { gateway, lease: number, vendors, bytes, key },
        ]),
        4 => (g(), g(), g(), g(), prop::bool::weighted(0.1)).prop_map(move |(gateway, chunk, number, vendors, crashes)| vec![
            lease(gateway),
            Action::Convert { gateway, chunk, lease: number, vendors, crashes },
        ]),
        1 => class.prop_map(|rule| vec![Action::SetClass { rule }, Action::Scan, Action::Scan]),
        2 => (g(), g()).prop_map(|(vendor, copy)| vec![Action::Damage { vendor, copy }]),
        4 => g().prop_map(|chunk| vec![Action::Scan, Action::Repair { chunk, crashes: false }]),
        3 => (g(), g()).prop_map(|(gateway, lease)| vec![Action::ReturnLease { gateway, lease }]),
        4 => g().prop_map(|vendor| vec![Action::VendorWork { vendor, closes: 8, deletions: 8 }]),
        1 => Just(vec![Action::CollectGarbage]),
    ];
    prop::collection::vec(group, 60..120).prop_map(|groups| groups.concat())
}

#[test]
fn repair_and_conversion_converge_and_never_lower_protection() {
    // The seed is fixed so that the coverage is certain. Set PROPTEST_RNG_SEED and PROPTEST_CASES to try others.
    let config = ProptestConfig {
        cases: 16,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    let total = Cell::new([0; 3]);
    let mut runner = TestRunner::new(proptest::test_runner::contextualize_config(config));
    let result = runner.run(&(coded_rule(), actions()), |(rule, actions)| {
        let mut cluster = Cluster::new(Rule::plain(1));
        for action in [Action::RaiseFormat, Action::SetClass { rule }]
            .iter()
            .chain(&actions)
        {
            cluster.act(action);
            cluster.check();
        }
        let (covered, [rebuilds, to_shards, to_copies]) = (cluster.coverage, total.get());
        total.set([
            rebuilds + covered.rebuilds,
            to_shards + covered.conversions_to_shards,
            to_copies + covered.conversions_to_copies,
        ]);
        cluster.close_everything();
        Ok(())
    });
    result.unwrap();
    println!(
        "rebuilds, conversions to shards, conversions to copies: {:?}",
        total.get()
    );
    assert!(!total.get().contains(&0), "some operation never succeeded");
}

#[test]
fn repair_converges_while_disks_move_between_machines() {
    let config = ProptestConfig {
        cases: 8,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    let rule = prop_oneof![coded_rule(), (2..4_u32).prop_map(Rule::plain)];
    let mut runner = TestRunner::new(proptest::test_runner::contextualize_config(config));
    let result = runner.run(
        &(rule, actions(), any::<[(u8, u8); 12]>()),
        |(rule, actions, moves)| {
            let mut cluster = Cluster::new(Rule::plain(1));
            cluster.act(&Action::RaiseFormat);
            cluster.act(&Action::SetClass { rule });
            for (actions, (vendor, machine)) in actions.chunks(actions.len().div_ceil(moves.len())).zip(moves)
            {
                for action in [Action::MoveDisk { vendor, machine }].iter().chain(actions) {
                    cluster.act(action);
                    cluster.check();
                }
            }
            cluster.close_everything();
            Ok(())
        },
    );
    result.unwrap();
}
