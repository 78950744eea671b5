use super::{Flows, LIMIT_MIN, RATE_MIN, RATE_TTL};
use crate::cluster::paths::Direction;
use crate::environment::SystemClock;
use futures::FutureExt as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use ullage_model::ids::VendorId;

const VENDOR: VendorId = VendorId(1);
const MIB: u64 = 1 << 20;
const SECOND: Duration = Duration::from_secs(1);

fn flows() -> Flows {
    Flows::new(Arc::new(SystemClock::default()))
}

#[tokio::test(start_paused = true)]
async fn measures_the_link_over_all_transfers_and_not_while_it_is_idle() {
    let flows = flows();
    for _ in 0..2 {
        let mut first = flows.admit(VENDOR, Direction::Read, 100_000).await;
        let mut second = flows.admit(VENDOR, Direction::Read, 100_000).await;
        for _ in 0..4 {
            sleep(SECOND / 4).await;
            first.progressed(25_000);
            second.progressed(25_000);
        }
        drop((first, second));
        sleep(10 * SECOND).await;
    }
    assert!(flows.rate(VENDOR, Direction::Read).unwrap().abs_diff(200_000) < 100);
    assert_eq!(flows.rate(VENDOR, Direction::Write), None);
    sleep(RATE_TTL).await;
    assert_eq!(flows.rate(VENDOR, Direction::Read), None);
}

#[tokio::test(start_paused = true)]
async fn admits_in_order_and_forgets_cancelled_waiters() {
    let flows = flows();
    let large = flows.admit(VENDOR, Direction::Write, 4 * MIB).await;
    let mut waiters = [(); 3].map(|()| Box::pin(flows.admit(VENDOR, Direction::Write, MIB)));
    assert!(waiters.iter_mut().all(|waiter| waiter.now_or_never().is_none()));
    assert!(flows.try_admit(VENDOR, Direction::Write, 1).is_none());
    let [cancelled, second, mut third] = waiters;
    drop((cancelled, large));
    assert!((&mut third).now_or_never().is_none());
    drop(second.await);
    // It has been admitted by now, but was never polled again.
    drop(third);
    let load = flows.load(VENDOR, Direction::Write);
    assert_eq!((load.in_flight, load.queued), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn the_limit_covers_a_long_fast_link_after_two_round_trips() {
    let flows = flows();
    for _ in 0..2 {
        let limit = flows.load(VENDOR, Direction::Write).limit();
        let mut permit = flows.admit(VENDOR, Direction::Write, limit).await;
        sleep(SECOND / 10).await;
        permit.progressed(limit);
    }
    assert!(flows.load(VENDOR, Direction::Write).limit() > 12_500_000);
}

#[tokio::test(start_paused = true)]
async fn small_transfers_neither_lower_the_rate_nor_look_stalled() {
    let flows = flows();
    let mut previous = flows.admit(VENDOR, Direction::Read, 100).await;
    for _ in 0..20 {
        let next = flows.admit(VENDOR, Direction::Read, 100).await;
        sleep(SECOND).await;
        previous.progressed(100);
        previous = next;
    }
    let load = previous.load();
    assert_eq!((load.rate, load.stalled_for), (None, Duration::ZERO));
}

#[tokio::test(start_paused = true)]
async fn a_trickle_counts_as_a_stall_and_the_minimum_rate_does_not() {
    for (rate, is_stalled) in [(u64::from(RATE_MIN), false), (100, true)] {
        let flows = flows();
        let mut permit = flows.admit(VENDOR, Direction::Read, LIMIT_MIN).await;
        for _ in 0..10 {
            sleep(SECOND).await;
            permit.progressed(rate);
        }
        let stalled_for = flows.load(VENDOR, Direction::Read).stalled_for;
        assert_eq!(stalled_for >= 5 * SECOND, is_stalled);
    }
}

#[tokio::test(start_paused = true)]
async fn a_probe_behind_a_queue_does_not_raise_the_round_trip() {
    let flows = flows();
    flows.probed(VENDOR, SECOND / 10);
    let permit = flows.admit(VENDOR, Direction::Write, MIB).await;
    flows.probed(VENDOR, SECOND);
    assert_eq!(flows.load(VENDOR, Direction::Read).round_trip, SECOND / 10);
    drop(permit);
    flows.probed(VENDOR, SECOND / 2);
    assert_eq!(flows.load(VENDOR, Direction::Read).round_trip, SECOND / 2);
}

#[tokio::test(start_paused = true)]
async fn a_transfer_that_becomes_urgent_passes_the_queue() {
    let flows = flows();
    let running = flows.admit(VENDOR, Direction::Read, MIB).await;
    let mut earlier = flows.enqueue(VENDOR, Direction::Read, MIB, 1);
    let mut later = flows.enqueue(VENDOR, Direction::Read, MIB, 2);
    later.set_priority(0);
    drop(running);
    assert!((&mut earlier).now_or_never().is_none());
    assert!(later.now_or_never().is_some());
}
