//! Batches concurrent calls to the metadata service. While the maximum number of batches is in flight,
//! further calls are queued, and they are sent as one message as soon as a response frees a slot. A call that
//! finds a free slot is sent at once, so batching never delays a lone call.

use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use ullage_protocol::metad::MetadError;

/// The maximum number of batches in flight. A limit of one would slightly reduce the load on the metadata
/// nodes, but where each node has its own machine, commands would wait longer to be sent.
const BATCHES_IN_FLIGHT_MAX: usize = 2;
/// The maximum number of queued calls.
const QUEUED_CALLS_MAX: usize = 16 * 1024;
/// The maximum total size of the queued calls.
const QUEUED_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Limits on the size of one batch.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchLimits {
    pub(super) calls: usize,
    /// The first call of a batch may exceed this limit.
    pub(super) bytes: usize,
}

struct QueuedCall<Req, Resp> {
    number: u64,
    bytes: usize,
    request: Req,
    reply_tx: oneshot::Sender<Result<Resp, MetadError>>,
}

struct Queue<Req, Resp> {
    waiting: VecDeque<QueuedCall<Req, Resp>>,
    waiting_bytes: usize,
    next: u64,
    in_flight: usize,
}

/// Batches calls of one kind.
pub(super) struct Batches<Req, Resp> {
    limits: BatchLimits,
    queue: Mutex<Queue<Req, Resp>>,
}

impl<Req, Resp> Batches<Req, Resp>
where
    Req: Send + 'static,
    Resp: Send + 'static,
{
    pub(super) fn new(limits: BatchLimits) -> Arc<Self> {
        Arc::new(Self {
            limits,
            queue: Mutex::new(Queue {
                waiting: VecDeque::new(),
                waiting_bytes: 0,
                next: 0,
                in_flight: 0,
            }),
        })
    }

    /// Sends `request`, whose size is `bytes`, in a batch with any other queued calls. `send` sends one batch
    /// and returns the results in the order of the calls. A call that is still queued after `timeout` is
    /// withdrawn and never sent.
    pub(super) async fn call<F, Sent>(
        self: &Arc<Self>,
        request: Req,
        bytes: usize,
        timeout: Duration,
        send: F,
    ) -> Result<Resp, MetadError>
    where
        F: Fn(Vec<Req>) -> Sent + Send + 'static,
        Sent: Future<Output = Vec<Result<Resp, MetadError>>> + Send,
    {
        let (reply_tx, mut reply_rx) = oneshot::channel();
        let (number, slot) = {
            let mut queue = self.queue.lock();
            let is_full = queue.waiting.len() >= QUEUED_CALLS_MAX
                || (!queue.waiting.is_empty() && queue.waiting_bytes + bytes > QUEUED_BYTES_MAX);
            if is_full {
                return Err(MetadError::Overloaded);
            }
            let number = queue.next;
            queue.next += 1;
            queue.waiting_bytes += bytes;
            queue.waiting.push_back(QueuedCall {
                number,
                bytes,
                request,
                reply_tx,
            });
            let free = queue.in_flight < BATCHES_IN_FLIGHT_MAX;
            queue.in_flight += usize::from(free);
            (
                number,
                free.then(|| SendSlot {
                    batches: Arc::clone(self),
                    released: false,
                }),
            )
        };
        if let Some(slot) = slot {
            // Use a separate task, so that cancelling this call does not affect the other calls in the batch.
            tokio::spawn(async move { slot.run(send).await });
        }
        let cancelled = || {
            Err(MetadError::Unknown(
                "the batch that contained the request was cancelled".to_owned(),
            ))
        };
        match tokio::time::timeout(timeout, &mut reply_rx).await {
            Ok(result) => result.unwrap_or_else(|_| cancelled()),
            Err(_) if self.withdraw(number) => Err(MetadError::Unavailable(
                "the request timed out in the queue while earlier requests were waiting for a response"
                    .to_owned(),
            )),
            // The call is already in flight, and the send has its own timeout.
            Err(_) => reply_rx.await.unwrap_or_else(|_| cancelled()),
        }
    }

    /// Removes a call from the queue. Returns false if it is already in flight.
    fn withdraw(&self, number: u64) -> bool {
        let mut queue = self.queue.lock();
        let at = queue
            .waiting
            .binary_search_by_key(&number, |waiting| waiting.number);
        let Some(withdrawn) = at.ok().and_then(|at| queue.waiting.remove(at)) else {
            return false;
        };
        queue.waiting_bytes -= withdrawn.bytes;
        true
    }

    /// Dequeues the calls for the next batch, skipping those that have been cancelled.
    fn take(&self) -> Vec<QueuedCall<Req, Resp>> {
        let mut queue = self.queue.lock();
        let mut taken = Vec::new();
        let mut bytes = 0;
        while let Some(first) = queue.waiting.front() {
            let fits = taken.is_empty() || bytes + first.bytes <= self.limits.bytes;
            if taken.len() >= self.limits.calls || !fits {
                break;
            }
            let Some(first) = queue.waiting.pop_front() else {
                break;
            };
            queue.waiting_bytes -= first.bytes;
            if !first.reply_tx.is_closed() {
                bytes += first.bytes;
                taken.push(first);
            }
        }
        taken
    }
}

/// Permission to have one batch in flight at a time.
struct SendSlot<Req, Resp> {
    batches: Arc<Batches<Req, Resp>>,
    released: bool,
}

impl<Req, Resp> SendSlot<Req, Resp>
where
    Req: Send + 'static,
    Resp: Send + 'static,
{
    async fn run<F, Sent>(mut self, send: F)
    where
        F: Fn(Vec<Req>) -> Sent + Send,
        Sent: Future<Output = Vec<Result<Resp, MetadError>>> + Send,
    {
        while !self.release_if_idle() {
            let taken = self.batches.take();
            if taken.is_empty() {
                continue;
            }
            let (requests, reply_txs): (Vec<_>, Vec<_>) = taken
                .into_iter()
                .map(|call| (call.request, call.reply_tx))
                .unzip();
            let mut results = send(requests).await.into_iter();
            for reply_tx in reply_txs {
                let missing = || {
                    Err(MetadError::Unknown(
                        "the batch response has fewer results than requests".to_owned(),
                    ))
                };
                // The send fails only if the caller has stopped waiting.
                drop(reply_tx.send(results.next().unwrap_or_else(missing)));
            }
        }
    }

    /// Releases the slot if the queue is empty. No call is missed, because one that arrives later finds the
    /// slot free.
    fn release_if_idle(&mut self) -> bool {
        let mut queue = self.batches.queue.lock();
        self.released = queue.waiting.is_empty();
        queue.in_flight -= usize::from(self.released);
        self.released
    }
}

impl<Req, Resp> Drop for SendSlot<Req, Resp> {
    fn drop(&mut self) {
        if !self.released {
            self.batches.queue.lock().in_flight -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(
        clippy::unwrap_used,
        clippy::cast_possible_truncation,
        reason = "tests fail by panicking, and their numbers are small"
    )]

    use super::{Arc, BATCHES_IN_FLIGHT_MAX, BatchLimits, Batches, Duration, MetadError};
    use parking_lot::Mutex;
    use tokio::sync::Semaphore;

    const TIMEOUT: Duration = Duration::from_secs(60);

    /// Records the batches that were sent, and responds to each when it gets a permit.
    #[derive(Clone)]
    struct MockSender {
        messages: Arc<Mutex<Vec<Vec<u32>>>>,
        permits: Arc<Semaphore>,
    }

    impl MockSender {
        fn new() -> Self {
            Self {
                messages: Arc::default(),
                permits: Arc::new(Semaphore::new(0)),
            }
        }

        async fn send(self, message: Vec<u32>) -> Vec<Result<u32, MetadError>> {
            self.messages.lock().push(message.clone());
            self.permits.acquire().await.unwrap().forget();
            message.into_iter().map(|number| Ok(number * 10)).collect()
        }

        fn messages(&self) -> Vec<Vec<u32>> {
            self.messages.lock().clone()
        }
    }

    fn call(
        batches: &Arc<Batches<u32, u32>>,
        sent: &MockSender,
        number: u32,
        timeout: Duration,
    ) -> tokio::task::JoinHandle<Result<u32, MetadError>> {
        let (batches, sent) = (Arc::clone(batches), sent.clone());
        tokio::spawn(async move {
            let send = move |message| sent.clone().send(message);
            batches.call(number, 10, timeout, send).await
        })
    }

    async fn run_pending_tasks() {
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn queued_calls_are_batched_in_order_within_limits() {
        let batches = Batches::new(BatchLimits { calls: 4, bytes: 30 });
        let sent = MockSender::new();
        let mut calls = Vec::new();
        for number in 0..9 {
            calls.push(call(&batches, &sent, number, TIMEOUT));
            run_pending_tasks().await;
        }
        let alone: Vec<Vec<u32>> = (0..BATCHES_IN_FLIGHT_MAX as u32)
            .map(|number| vec![number])
            .collect();
        assert_eq!(
            sent.messages(),
            alone,
            "the first calls are sent at once, one per batch"
        );
        sent.permits.add_permits(100);
        for (number, call) in calls.into_iter().enumerate() {
            assert_eq!(call.await.unwrap(), Ok(number as u32 * 10));
        }
        let mut batched = sent.messages().split_off(BATCHES_IN_FLIGHT_MAX);
        batched.sort();
        assert_eq!(batched, [vec![2, 3, 4], vec![5, 6, 7], vec![8]]);
        let later = call(&batches, &sent, 9, TIMEOUT);
        assert_eq!(later.await.unwrap(), Ok(90), "the send slots were released");
    }

    #[tokio::test(start_paused = true)]
    async fn queue_is_limited_in_bytes() {
        let bytes = super::QUEUED_BYTES_MAX / 2;
        let batches = Batches::new(BatchLimits { calls: 4, bytes });
        let sent = MockSender::new();
        let call = |number| {
            let (batches, sent) = (Arc::clone(&batches), sent.clone());
            tokio::spawn(async move {
                let send = move |message| sent.clone().send(message);
                batches.call(number, bytes, TIMEOUT, send).await
            })
        };
        let mut taken = Vec::new();
        for number in 0..BATCHES_IN_FLIGHT_MAX as u32 + 2 {
            taken.push(call(number));
            run_pending_tasks().await;
        }
        assert_eq!(call(9).await.unwrap(), Err(MetadError::Overloaded));
        sent.permits.add_permits(100);
        for (number, call) in taken.into_iter().enumerate() {
            assert_eq!(call.await.unwrap(), Ok(number as u32 * 10));
        }
        assert_eq!(call(9).await.unwrap(), Ok(90), "the queue has capacity again");
    }

    #[tokio::test(start_paused = true)]
    async fn timeout_withdraws_queued_call_but_waits_for_call_in_flight() {
        let batches = Batches::new(BatchLimits { calls: 4, bytes: 30 });
        let sent = MockSender::new();
        let short = Duration::from_secs(1);
        let mut in_flight = Vec::new();
        for number in 0..BATCHES_IN_FLIGHT_MAX as u32 {
            in_flight.push(call(&batches, &sent, number, short));
            // Send each call separately. Otherwise the first batch includes the second call and leaves a slot
            // free.
            run_pending_tasks().await;
        }
        let cancelled = call(&batches, &sent, 7, TIMEOUT);
        let queued = call(&batches, &sent, 8, short);
        run_pending_tasks().await;
        cancelled.abort();
        let withdrawn = queued.await.unwrap();
        assert!(
            matches!(withdrawn, Err(MetadError::Unavailable(_))),
            "{withdrawn:?}"
        );
        sent.permits.add_permits(100);
        for (number, call) in in_flight.into_iter().enumerate() {
            assert_eq!(
                call.await.unwrap(),
                Ok(number as u32 * 10),
                "a call in flight gets its response even after the timeout"
            );
        }
        run_pending_tasks().await;
        assert_eq!(
            sent.messages().len(),
            BATCHES_IN_FLIGHT_MAX,
            "cancelled and withdrawn calls are not sent"
        );
    }
}
