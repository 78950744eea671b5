//! Lets a permit shrink to the bytes that its holder has received, and grow again without deadlock.
//!
//! Holders that each have a part of what they need could fill a budget and then wait for each other. Trimmed
//! permits therefore leave a quarter of the budget, the *headroom*, and a permit is trimmed only if all of it
//! fits there. To grow, a holder requests everything that it has released, ahead of new requests. The headroom
//! is held only by requests that need nothing more, so it always becomes free for the next one.

use super::{Budget, MemoryPermit, Stage, UNIT_BYTES};
use crate::error::Error;
use crate::limits::CLIENT_IDLE_TIMEOUT;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Counts a permit as trimmed until this is dropped.
#[derive(Debug)]
pub struct Trimmed {
    permit: Arc<MemoryPermit>,
    kept_bytes: u64,
    released_bytes: u64,
}

impl Budget {
    /// Releases all of `permit` except `bytes`. Returns `None` if that would release nothing, or risk a deadlock.
    #[must_use]
    pub fn trim(&self, permit: &Arc<MemoryPermit>, bytes: u64) -> Option<Trimmed> {
        let mut state = self.state.lock();
        let kept_bytes = bytes.next_multiple_of(UNIT_BYTES);
        if kept_bytes >= permit.bytes() || permit.bytes() > state.headroom || kept_bytes > state.trimmable {
            return None;
        }
        let released_bytes = permit.bytes.swap(kept_bytes, Ordering::Relaxed) - kept_bytes;
        state.trimmable -= kept_bytes;
        state.memory.release(permit.user, released_bytes);
        state.admit_waiters();
        Some(Trimmed {
            permit: Arc::clone(permit),
            kept_bytes,
            released_bytes,
        })
    }

    /// Waits until the permit has its original size again.
    ///
    /// # Errors
    /// `Error::SlowDown` if that takes longer than a client may pause.
    pub async fn restore(&self, trimmed: Trimmed) -> Result<(), Error> {
        let request = self.enqueue(trimmed.permit.user, trimmed.released_bytes, Stage::Started);
        let rest = self.wait(request, CLIENT_IDLE_TIMEOUT).await?;
        let bytes = rest.bytes.swap(0, Ordering::Relaxed);
        trimmed.permit.bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }
}

impl Trimmed {
    /// Returns whether trimmed permits hold so much that a waiting request cannot become one of them. Otherwise
    /// it only waits for other permits to be trimmed or released.
    #[must_use]
    pub fn blocks_waiters(&self) -> bool {
        let state = self.permit.state.lock();
        state.fronts().any(|(_, waiter)| waiter.bytes > state.trimmable)
    }
}

impl Drop for Trimmed {
    fn drop(&mut self) {
        self.permit.state.lock().trimmable += self.kept_bytes;
    }
}
