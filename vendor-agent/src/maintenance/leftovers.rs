//! Delays the deletion of leftovers, the copies under a closed lease that the FAT does not list.
//!
//! If one leadership lasted from a copy's arrival to its verdict, the copy was never committed. Otherwise its
//! commit may have been lost just before a crash, too late for any witness to know. The leftovers of such a
//! *doubtful* lease are held for [`HOLD`], unless space is short or the operator releases them. The lease stays
//! unevaluated in the local FAT meanwhile, so a restart only starts the wait again. Once any vendor has disputed
//! the history of the metadata, only the operator ends the wait.

use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;
use ullage_model::fat::query::ClosedLeases;
use ullage_model::fat::rows::{DeviceReport, DeviceState};
use ullage_model::ids::LeaseId;
use ullage_protocol::witness::WitnessOrders;

/// Short enough to end on a machine that is turned off every night.
const HOLD: Duration = Duration::from_secs(6 * 3600);
/// Space is short if the vendor has less than its capacity divided by this free, and less than this multiple of the
/// leftovers.
const SHORT_DIVISOR: u64 = 10;

#[derive(Default)]
pub(crate) struct Leftovers {
    /// `None` until a leader has responded.
    pub(super) leadership: Option<u64>,
    pub(super) is_suspended: bool,
    pub(super) released: ClosedLeases,
    is_space_short: bool,
    doubtful: BTreeMap<LeaseId, Doubt>,
}

struct Doubt {
    since: Instant,
    /// It stays set, because a new leader knows of a dispute only after that vendor has reported.
    is_disputed: bool,
    /// 0 until the lease has been reconciled with the current leader.
    held_bytes: u64,
}

impl Leftovers {
    /// Applies a heartbeat response, and returns whether it is from a new leadership.
    pub(super) fn follow(
        &mut self,
        orders: &WitnessOrders,
        unevaluated: impl FnOnce() -> Vec<LeaseId>,
    ) -> bool {
        self.is_suspended = orders.suspends_deletion;
        self.released.clone_from(&orders.released);
        let is_new = orders.leadership.is_some() && orders.leadership != self.leadership;
        if is_new {
            self.leadership = orders.leadership;
            for lease in unevaluated() {
                self.hold(lease, 0);
            }
        }
        for doubt in self.doubtful.values_mut() {
            doubt.is_disputed |= orders.keeps_leftovers;
        }
        is_new
    }

    pub(super) fn set_space(&mut self, devices: &[DeviceReport]) {
        // A device with a large capacity may share its file system, so little free space can be normal for it.
        let needed = self.held_bytes().saturating_mul(SHORT_DIVISOR);
        let healthy = || {
            devices
                .iter()
                .filter(|device| device.state == DeviceState::Healthy)
        };
        let free = healthy().map(|device| device.free).fold(0, u64::saturating_add);
        let capacity = healthy()
            .map(|device| device.capacity)
            .fold(0, u64::saturating_add);
        self.is_space_short = free < needed.min(capacity / SHORT_DIVISOR);
    }

    pub(super) fn must_wait(&self, lease: LeaseId) -> bool {
        let is_doubtful = self
            .doubtful
            .get(&lease)
            .is_some_and(|doubt| doubt.is_disputed || doubt.since.elapsed() < HOLD && !self.is_space_short);
        self.is_suspended || is_doubtful && !self.released.is_closed(lease)
    }

    /// Whether reconciling `lease` again would change nothing.
    pub(super) fn is_held(&self, lease: LeaseId) -> bool {
        self.doubtful
            .get(&lease)
            .is_some_and(|doubt| doubt.held_bytes > 0)
            && self.must_wait(lease)
    }

    /// Whether the wait of any held lease has ended.
    pub(super) fn is_any_due(&self) -> bool {
        self.doubtful
            .iter()
            .any(|(lease, doubt)| doubt.held_bytes > 0 && !self.must_wait(*lease))
    }

    pub(super) fn hold(&mut self, lease: LeaseId, held_bytes: u64) {
        let doubt = self.doubtful.entry(lease).or_insert_with(|| Doubt {
            since: Instant::now(),
            is_disputed: false,
            held_bytes,
        });
        doubt.held_bytes = held_bytes;
    }

    pub(super) fn forget(&mut self, lease: LeaseId) {
        self.doubtful.remove(&lease);
    }

    pub(super) fn held_bytes(&self) -> u64 {
        self.doubtful.values().map(|doubt| doubt.held_bytes).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ullage_model::ids::DeviceId;

    #[tokio::test(start_paused = true)]
    async fn wait_ends_with_time_or_short_space_unless_history_is_in_doubt() {
        let mut orders = WitnessOrders {
            leadership: Some(1),
            ..WitnessOrders::default()
        };
        let mut leftovers = Leftovers::default();
        leftovers.follow(&orders, || vec![LeaseId(1)]);
        leftovers.follow(&orders, || vec![LeaseId(1), LeaseId(2)]);
        assert!(leftovers.must_wait(LeaseId(1)) && !leftovers.must_wait(LeaseId(2)));
        leftovers.hold(LeaseId(1), 50);
        for (free, is_due) in [(99, true), (100, false)] {
            leftovers.set_space(&[DeviceReport {
                device: DeviceId(0),
                class: String::new(),
                capacity: 1000,
                free,
                state: DeviceState::Healthy,
            }]);
            assert_eq!(leftovers.is_any_due(), is_due);
        }
        tokio::time::advance(HOLD).await;
        assert!(leftovers.is_any_due());
        orders.keeps_leftovers = true;
        leftovers.follow(&orders, Vec::new);
        orders.keeps_leftovers = false;
        leftovers.follow(&orders, Vec::new);
        assert!(!leftovers.is_any_due() && !leftovers.must_wait(LeaseId(2)));
        orders.released.mark = LeaseId(2);
        leftovers.follow(&orders, Vec::new);
        assert!(leftovers.is_any_due());
        orders.suspends_deletion = true;
        leftovers.follow(&orders, Vec::new);
        assert!(!leftovers.is_any_due() && leftovers.must_wait(LeaseId(2)));
    }
}
