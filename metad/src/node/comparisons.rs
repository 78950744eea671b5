//! Limits concurrent comparisons with vendors' local FATs. Every agent compares after it starts, so a restart of
//! many agents would otherwise occupy all of a node's cores.

use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use ullage_protocol::metad::MetadError;

const RUNNING_MAX: usize = 2;
/// A waiting request counts towards the limit on calls from vendors, most of which must remain for heartbeats.
const WAITING_MAX: usize = 256;

#[derive(Debug)]
pub(crate) struct Comparisons {
    running: Arc<Semaphore>,
    waiting: Semaphore,
}

impl Default for Comparisons {
    fn default() -> Self {
        Self {
            running: Arc::new(Semaphore::new(RUNNING_MAX)),
            waiting: Semaphore::new(WAITING_MAX),
        }
    }
}

impl Comparisons {
    /// Waits until a comparison may run. Fails at once if the queue is full.
    pub(crate) async fn acquire(&self) -> Result<OwnedSemaphorePermit, MetadError> {
        let _waiting = self.waiting.try_acquire().map_err(|_| MetadError::Overloaded)?;
        let permit = Arc::clone(&self.running).acquire_owned().await;
        permit.map_err(|_| MetadError::Overloaded)
    }
}

#[cfg(test)]
mod tests {
    use super::{Comparisons, MetadError, RUNNING_MAX, WAITING_MAX};
    use futures::FutureExt as _;

    #[test]
    fn comparisons_wait_in_a_bounded_queue() {
        let comparisons = Comparisons::default();
        let acquire = || comparisons.acquire().boxed();
        let running = [(); RUNNING_MAX].map(|()| acquire().now_or_never().unwrap().unwrap());
        let mut waiting = [(); WAITING_MAX].map(|()| acquire());
        assert!(waiting.iter_mut().all(|call| call.now_or_never().is_none()));
        assert!(matches!(
            acquire().now_or_never(),
            Some(Err(MetadError::Overloaded))
        ));
        drop(running);
        assert!(matches!(waiting[0].as_mut().now_or_never(), Some(Ok(_))));
    }
}
