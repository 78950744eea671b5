//! Tests of how transfers, probes and failures affect the ranking of vendors.

use super::{AvoidReason, Direction, Fault, PathTable, SCORE_MAX, TransferSample};
use crate::limits::{StallTimeouts, TRANSFER_STALL_TIMEOUT};
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::rows::VendorState;
use ullage_model::ids::VendorId;

const NOW: MonotonicTime = MonotonicTime::from_secs(1000);

fn healthy(vendors: &[u64]) -> Vec<(VendorId, VendorState)> {
    vendors
        .iter()
        .map(|&vendor| (VendorId(vendor), VendorState::Healthy))
        .collect()
}

fn transfers(paths: &PathTable, vendor: u64, ms: u64) {
    for _ in 0..20 {
        let took = Duration::from_millis(ms);
        paths.succeeded(
            VendorId(vendor),
            NOW,
            TransferSample {
                direction: Direction::Write,
                bytes: 1 << 20,
                took,
            },
        );
    }
}

#[test]
fn ranks_faster_vendor_first_and_avoids_outlier() {
    let paths = PathTable::default();
    transfers(&paths, 1, 20);
    transfers(&paths, 2, 10);
    transfers(&paths, 3, 2000);
    let ranking = paths.rank(&healthy(&[1, 2, 3]), Direction::Write, NOW);
    assert_eq!(
        ranking
            .chosen
            .iter()
            .map(|(vendor, _)| vendor.0)
            .collect::<Vec<_>>(),
        [2, 1]
    );
    assert_eq!(ranking.chosen[0].1, SCORE_MAX);
    assert_eq!(ranking.avoided[0].2, AvoidReason::Outlier);
}

#[test]
fn invalid_data_zeroes_score_and_starts_cooldown_that_expires() {
    let paths = PathTable::default();
    paths.failed(VendorId(1), NOW, Fault::InvalidData);
    let ranking = paths.rank(&healthy(&[1, 2]), Direction::Write, NOW);
    assert_eq!(ranking.chosen, [(VendorId(2), SCORE_MAX)]);
    assert_eq!(ranking.avoided, [(VendorId(1), 0, AvoidReason::CoolingDown)]);
    let later = NOW + Duration::from_secs(600);
    assert_eq!(
        paths
            .rank(&healthy(&[1, 2]), Direction::Write, later)
            .chosen
            .len(),
        2
    );
}

#[test]
fn busy_vendor_counts_as_offline_only_if_it_stays_busy() {
    let paths = PathTable::default();
    let seems_offline = |at| paths.seems_offline(VendorId(1), VendorState::Healthy, at);
    for _ in 0..5 {
        paths.failed(VendorId(1), NOW, Fault::Busy);
    }
    assert!(!seems_offline(NOW));
    let later = NOW + Duration::from_secs(5);
    for _ in 0..5 {
        paths.failed(VendorId(1), later, Fault::Busy);
    }
    assert!(seems_offline(later));
    transfers(&paths, 1, 10);
    paths.failed(VendorId(1), later, Fault::Failed);
    assert!(seems_offline(later), "an unreachable vendor counts as offline");
}

#[test]
fn a_vendor_near_its_traffic_limit_is_read_only_when_the_others_have_failed() {
    let paths = PathTable::default();
    let used = |sent_bytes| super::TrafficReport {
        monthly_limit: Some(100),
        sent_bytes,
        ..Default::default()
    };
    paths.update_traffic(&[(VendorId(1), used(96)), (VendorId(2), used(85))]);
    paths.failed(VendorId(3), NOW, Fault::Unresponsive);
    let ranking = paths.rank(&healthy(&[1, 2, 3, 4]), Direction::Read, NOW);
    let avoided: Vec<u64> = ranking.avoided.iter().map(|(vendor, ..)| vendor.0).collect();
    assert_eq!((ranking.chosen.len(), avoided), (1, vec![2, 3, 1]));
    paths.update_traffic(&[]);
    assert_eq!(
        paths.rank(&healthy(&[1, 2]), Direction::Read, NOW).chosen.len(),
        2
    );
}

#[test]
fn ranks_dead_vendors_last() {
    let paths = PathTable::default();
    paths.failed(VendorId(2), NOW, Fault::Failed);
    let vendors = [
        (VendorId(1), VendorState::Dead),
        (VendorId(2), VendorState::Healthy),
    ];
    let ranking = paths.rank(&vendors, Direction::Read, NOW);
    assert!(ranking.chosen.is_empty());
    assert_eq!(ranking.avoided[0].0, VendorId(2));
}

#[test]
fn ranks_nearer_vendor_first_and_penalizes_lost_probes() {
    let paths = PathTable::default();
    let ms = Duration::from_millis;
    for _ in 0..10 {
        paths.probed(VendorId(1), ms(40), Some(7), 0);
        paths.probed(VendorId(2), ms(1), Some(1), 0);
        paths.probed(VendorId(3), ms(1), None, 3);
    }
    let vendors = healthy(&[1, 2, 3]);
    let ranking = paths.rank(&vendors, Direction::Write, NOW);
    assert_eq!(ranking.chosen[0].0, VendorId(2));
    let view = paths.view(&vendors, NOW);
    assert_eq!(
        (view[0].hops, view[1].hops, view[2].hops),
        (Some(7), Some(1), None)
    );
    assert!(view[2].loss > 0.5 && view[1].loss == 0.0, "{view:?}");
    assert_eq!(view[2].avoided, Some(AvoidReason::Failing));
    for _ in 0..20 {
        paths.probe_failed(VendorId(2));
    }
    assert_eq!(paths.view(&vendors, NOW)[1].avoided, Some(AvoidReason::Failing));
    paths.retain_vendors(|vendor| vendor == VendorId(1));
    assert_eq!(paths.view(&vendors, NOW)[1].hops, None, "forgotten");
}

#[test]
fn avoids_slow_vendor_only_while_measurement_is_fresh() {
    let paths = PathTable::default();
    transfers(&paths, 1, 10);
    transfers(&paths, 2, 2400);
    let reason = |at| paths.view(&healthy(&[1, 2, 3]), at)[1].avoided;
    assert_eq!(reason(NOW), Some(AvoidReason::Outlier));
    assert_eq!(
        reason(NOW + super::MEASUREMENT_TTL),
        None,
        "the vendor may be tried again"
    );
    let all_slow = PathTable::default();
    transfers(&all_slow, 1, 2400);
    transfers(&all_slow, 2, 2500);
    let view = all_slow.view(&healthy(&[1, 2]), NOW);
    assert!(view.iter().all(|path| path.avoided.is_none()), "{view:?}");
    transfers(&all_slow, 3, 1000);
    let view = all_slow.view(&healthy(&[1, 2, 3]), NOW);
    assert_eq!(view[1].avoided, Some(AvoidReason::TooSlow));
}

#[test]
fn stall_timeout_follows_measurements_within_limits() {
    let paths = PathTable::default();
    let StallTimeouts { initial, min, max } = TRANSFER_STALL_TIMEOUT;
    assert_eq!(paths.stall_timeout(VendorId(1), Direction::Write), initial);
    transfers(&paths, 1, 5);
    assert_eq!(paths.stall_timeout(VendorId(1), Direction::Write), min);
    assert_eq!(paths.stall_timeout(VendorId(1), Direction::Read), initial);
    for _ in 0..2 {
        let waited = paths.stall_timeout(VendorId(1), Direction::Write);
        paths.timed_out(VendorId(1), Direction::Write, NOW, waited);
    }
    assert!(paths.stall_timeout(VendorId(1), Direction::Write) > min);
    transfers(&paths, 2, 60_000);
    assert_eq!(paths.stall_timeout(VendorId(2), Direction::Write), max);
}

#[test]
fn sends_directly_when_chain_is_much_slower() {
    let paths = PathTable::default();
    transfers(&paths, 1, 50);
    paths.succeeded_by_relay(VendorId(1), NOW, Duration::from_millis(120));
    assert!(!paths.has_relay_trouble(&[VendorId(1)], NOW));
    paths.succeeded_by_relay(VendorId(1), NOW, Duration::from_secs(9));
    assert!(
        !paths.has_relay_trouble(&[VendorId(1)], NOW),
        "one slow transfer may only have waited for a connection"
    );
    for _ in 0..20 {
        paths.succeeded_by_relay(VendorId(1), NOW, Duration::from_millis(900));
    }
    assert!(paths.has_relay_trouble(&[VendorId(1), VendorId(2)], NOW));
    let later = NOW + super::COOLDOWN.max;
    assert!(
        !paths.has_relay_trouble(&[VendorId(1)], later),
        "chains are tried again after the cooldown"
    );
}

#[test]
fn local_vendor_loses_its_advantage_but_not_its_disadvantage() {
    for (local, expected) in [(1, [700, 700, 400]), (3, [1000, 700, 400])] {
        let mut ranking = super::Ranking {
            chosen: vec![(VendorId(1), 1000), (VendorId(2), 700), (VendorId(3), 400)],
            avoided: Vec::new(),
        };
        ranking.remove_local_advantage(|vendor| vendor == VendorId(local));
        assert!(ranking.chosen.iter().map(|it| it.1).eq(expected), "{ranking:?}");
    }
}
