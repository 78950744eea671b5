//! Shares a gateway's capacity for S3 Select between accounts.
//!
//! A select may run for 45 minutes and cannot be paused, so a fair queue alone would let one account starve
//! all others. Any account may therefore fill the [`SELECT_SLOTS`] general slots, and a small additional
//! reserve is open only to accounts that run few selects. A freed slot is given to the waiting account that
//! runs the fewest selects, and within an account to the request that has waited longest. The memory for
//! Parquet pages has a similar reserve.

use crate::api::limits::{
    SELECT_PAGE_MEMORY, SELECT_RESERVE_PAGE_MEMORY, SELECT_RESERVE_SHARES, SELECT_RESERVE_SLOTS, SELECT_SLOTS,
};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::oneshot;
use ullage_gateway_core::error::Error;
use ullage_gateway_core::limits::{ADMISSION_QUEUE, ADMISSION_TIMEOUT};
use ullage_model::ids::AccountId;

const BUSY: &str = "too many selects are running";

/// The caller's account. All anonymous callers share `None`.
type Tenant = Option<AccountId>;

/// The running and waiting selects of a gateway.
#[derive(Debug, Default)]
pub(crate) struct SelectSlots(Arc<Mutex<State>>);

/// A select's place in the queue, and then its slot and its page memory. Dropping it releases them.
#[derive(Debug)]
pub(crate) struct Slot {
    state: Arc<Mutex<State>>,
    id: u64,
    tenant: Tenant,
}

/// Both maps are keyed by the order of arrival.
#[derive(Debug, Default)]
struct State {
    next_id: u64,
    waiting: BTreeMap<u64, (Tenant, oneshot::Sender<()>)>,
    /// The tenant of each running select, and the bytes of page memory that it holds.
    running: BTreeMap<u64, (Tenant, u64)>,
}

impl SelectSlots {
    /// Waits for a slot.
    ///
    /// # Errors
    /// `SlowDown` after [`ADMISSION_TIMEOUT`], or immediately if the tenant already has [`ADMISSION_QUEUE`]
    /// requests waiting.
    pub(crate) async fn admit(&self, tenant: Tenant) -> Result<Slot, Error> {
        let (slot, started) = self.enqueue(tenant).ok_or(Error::SlowDown(BUSY))?;
        match tokio::time::timeout(ADMISSION_TIMEOUT, started).await {
            Ok(Ok(())) => Ok(slot),
            Ok(Err(_)) | Err(_) => Err(Error::SlowDown(BUSY)),
        }
    }

    fn enqueue(&self, tenant: Tenant) -> Option<(Slot, oneshot::Receiver<()>)> {
        let mut state = self.0.lock();
        if state
            .waiting
            .values()
            .filter(|(owner, _)| *owner == tenant)
            .count()
            >= ADMISSION_QUEUE
        {
            return None;
        }
        let (start, started) = oneshot::channel();
        let id = state.next_id;
        state.next_id += 1;
        state.waiting.insert(id, (tenant, start));
        state.start_waiting();
        let state = Arc::clone(&self.0);
        Some((Slot { state, id, tenant }, started))
    }
}

impl Slot {
    /// Reserves more memory for Parquet pages until the select ends, and returns whether it was available. It
    /// never waits, because selects that hold pages would wait for each other.
    pub(crate) fn reserve_pages(&self, bytes: u64) -> bool {
        let mut state = self.state.lock();
        let total = bytes + state.running.values().map(|(_, held)| held).sum::<u64>();
        let own = bytes + state.page_bytes_of(self.tenant).sum::<u64>();
        let fits_reserve = total <= SELECT_PAGE_MEMORY + SELECT_RESERVE_PAGE_MEMORY
            && own <= SELECT_RESERVE_PAGE_MEMORY / SELECT_RESERVE_SHARES as u64;
        let fits = total <= SELECT_PAGE_MEMORY || fits_reserve;
        if fits && let Some((_, held)) = state.running.get_mut(&self.id) {
            *held += bytes;
        }
        fits
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        state.waiting.remove(&self.id);
        if state.running.remove(&self.id).is_some() {
            state.start_waiting();
        }
    }
}

impl State {
    /// Returns the page memory of each running select of `tenant`, in bytes.
    fn page_bytes_of(&self, tenant: Tenant) -> impl Iterator<Item = u64> {
        let own = self.running.values().filter(move |(owner, _)| *owner == tenant);
        own.map(|(_, held)| *held)
    }

    fn start_waiting(&mut self) {
        while let Some((tenant, start, id)) = self.take_next() {
            self.running.insert(id, (tenant, 0));
            // If the request was cancelled meanwhile, dropping its `Slot` frees the slot again.
            let _ = start.send(());
        }
    }

    fn take_next(&mut self) -> Option<(Tenant, oneshot::Sender<()>, u64)> {
        let waiting = self.waiting.iter();
        let (own, id) = waiting
            .map(|(id, (tenant, _))| (self.page_bytes_of(*tenant).count(), *id))
            .min()?;
        let reserve = match own < SELECT_RESERVE_SLOTS / SELECT_RESERVE_SHARES {
            true => SELECT_RESERVE_SLOTS,
            false => 0,
        };
        if self.running.len() >= SELECT_SLOTS + reserve {
            return None;
        }
        self.waiting
            .remove(&id)
            .map(|(tenant, start)| (tenant, start, id))
    }
}

#[cfg(test)]
mod tests {
    use super::{SELECT_PAGE_MEMORY, SELECT_SLOTS, SelectSlots, Slot, Tenant};
    use ullage_model::ids::AccountId;

    const BUSY_TENANT: Tenant = Some(AccountId::FIRST);
    const OTHER_TENANT: Tenant = None;

    fn start(slots: &SelectSlots, tenant: Tenant) -> Option<Slot> {
        let (slot, mut started) = slots.enqueue(tenant)?;
        started.try_recv().ok().map(|()| slot)
    }

    #[test]
    fn freed_slot_is_given_to_account_with_fewest_running_selects() {
        let slots = SelectSlots::default();
        let mut busy: Vec<Slot> = std::iter::from_fn(|| start(&slots, BUSY_TENANT)).collect();
        let other: Vec<Slot> = std::iter::from_fn(|| start(&slots, OTHER_TENANT)).collect();
        assert_eq!((busy.len(), other.len()), (SELECT_SLOTS, 2));

        let (_earlier, mut earlier_started) = slots.enqueue(BUSY_TENANT).unwrap();
        let (_later, mut later_started) = slots.enqueue(OTHER_TENANT).unwrap();
        busy.truncate(SELECT_SLOTS - 3);
        assert!(later_started.try_recv().is_ok() && earlier_started.try_recv().is_err());
        busy.pop();
        assert!(earlier_started.try_recv().is_ok());
    }

    #[test]
    fn one_account_cannot_take_all_page_memory() {
        let slots = SelectSlots::default();
        let (busy, other) = (
            start(&slots, BUSY_TENANT).unwrap(),
            start(&slots, OTHER_TENANT).unwrap(),
        );
        assert!(busy.reserve_pages(SELECT_PAGE_MEMORY) && !busy.reserve_pages(1));
        assert!(other.reserve_pages(32 << 20) && !other.reserve_pages(1));
        drop(busy);
        assert!(other.reserve_pages(SELECT_PAGE_MEMORY - (32 << 20)));
    }
}
