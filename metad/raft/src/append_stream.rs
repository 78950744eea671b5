//! The stream of log entries to a follower. Requests are sent as openraft produces them and responses return
//! in the same order, so requests are pipelined. The stream's flow-control windows limit the bytes in flight.
//! The stream fails if the follower does not respond in time to outstanding requests.

use super::link::Link;
use super::network::{RaftRpcError, ResponseFrames, open_stream, unreachable};
use super::read_demand::ReadDemand;
use super::types::{TypeConfig, decode, encode};
use super::wire::{APPEND, AppendStreamResult, StreamHead, encode_append};
use futures::stream::{self, BoxStream, Stream, StreamExt};
use openraft::raft::{AppendEntriesRequest, AppendResult};
use parking_lot::Mutex;
use prometheus::IntGauge;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::time::{Instant, Sleep};
use ullage_transport::client::Target;
use ullage_transport::frame::framed;

/// The maximum number of requests in flight. Entries that arrive in the meantime are sent as one request
/// after the next response. More would not help: a follower that is syncing one request would not start on a
/// third before it has synced the second.
const IN_FLIGHT_MAX: u64 = 2;
/// The maximum while a read on the follower is waiting. openraft accepts no more than this before it has responded.
const IN_FLIGHT_FOR_READS_MAX: u64 = 64;

/// How long a request is delayed if it has no entries and only advances the commit index. Under load, entries
/// follow immediately and carry the commit index too.
const COMMIT_ONLY_DELAY: Duration = Duration::from_millis(2);

type Request = AppendEntriesRequest<TypeConfig>;

/// openraft's outgoing requests, shared by the body that sends them and the task that waits for the
/// responses. Once that task stops waiting, no further request is taken, however long the transport keeps the
/// body.
///
/// openraft builds a request when it is polled, from everything that is pending at that time. Polling late
/// therefore produces fewer and larger requests.
struct Outgoing<S> {
    input: Option<S>,
    sent: u64,
    acknowledged: u64,
    /// The index up to which the requests so far let the follower apply its log.
    applicable: u64,
    demand: Arc<ReadDemand>,
    /// Whether the first request has been sent. After it, a request without entries only carries the commit
    /// index.
    has_started: bool,
    /// A delayed request without entries. Any later request supersedes it, and the response to that request
    /// covers both.
    delayed: Option<Request>,
    until: Pin<Box<Sleep>>,
    /// The waker of the task that polled while too many requests were in flight.
    waker: Option<Waker>,
}

impl<S> Outgoing<S>
where
    S: Stream<Item = Request> + Unpin,
{
    fn new(input: S, demand: Arc<ReadDemand>) -> Self {
        Self {
            input: Some(input),
            sent: 0,
            acknowledged: 0,
            applicable: 0,
            demand,
            has_started: false,
            delayed: None,
            until: Box::pin(tokio::time::sleep(COMMIT_ONLY_DELAY)),
            waker: None,
        }
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Request>> {
        let is_read_waiting = self.demand.watch(context.waker()) > self.applicable;
        let limit = if is_read_waiting {
            IN_FLIGHT_FOR_READS_MAX
        } else {
            IN_FLIGHT_MAX
        };
        if self.sent - self.acknowledged >= limit {
            self.waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        while let Some(input) = self.input.as_mut() {
            let next = match input.poll_next_unpin(context) {
                Poll::Ready(Some(request)) if request.entries.is_empty() && self.has_started => {
                    if self.delayed.replace(request).is_none() {
                        self.until.as_mut().reset(Instant::now() + COMMIT_ONLY_DELAY);
                    }
                    continue;
                }
                Poll::Ready(Some(request)) => {
                    self.has_started = true;
                    self.delayed = None;
                    Some(request)
                }
                Poll::Ready(None) => {
                    self.input = None;
                    self.delayed.take()
                }
                Poll::Pending => {
                    if self.delayed.is_none() {
                        return Poll::Pending;
                    }
                    if !is_read_waiting {
                        std::task::ready!(self.until.as_mut().poll(context));
                    }
                    self.delayed.take()
                }
            };
            if let Some(request) = &next {
                self.sent += 1;
                let last = request
                    .entries
                    .last()
                    .map(|entry| entry.log_id)
                    .or(request.prev_log_id);
                self.applicable = last.min(request.leader_commit).map_or(0, |log_id| log_id.index);
            }
            return Poll::Ready(next);
        }
        Poll::Ready(None)
    }

    fn acknowledge(&mut self) {
        // A follower that shuts down or rejects the stream sends an error even if no request is in flight.
        self.acknowledged = self.sent.min(self.acknowledged + 1);
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

/// The response side of the stream. Dropping it also drops the pending requests.
struct AppendResponses<S> {
    outgoing: Arc<Mutex<Outgoing<S>>>,
    in_flight_peak: IntGauge,
    responses: ResponseFrames,
    idle: Duration,
    ended: bool,
}

impl<S> Drop for AppendResponses<S> {
    fn drop(&mut self) {
        let mut outgoing = self.outgoing.lock();
        let waker = outgoing.waker.take();
        drop((outgoing.input.take(), outgoing.delayed.take()));
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl<S> AppendResponses<S>
where
    S: Stream<Item = Request> + Unpin,
{
    async fn next(&mut self) -> Option<Result<AppendResult<TypeConfig>, RaftRpcError>> {
        loop {
            let has_outstanding = {
                let outgoing = self.outgoing.lock();
                outgoing.sent > outgoing.acknowledged
            };
            let response = match tokio::time::timeout(self.idle, self.responses.next()).await {
                Ok(response) => response?,
                Err(_) if has_outstanding => {
                    return Some(Err(unreachable(
                        "timed out waiting for the follower's response to appended entries",
                    )
                    .into()));
                }
                Err(_) => continue,
            };
            {
                let mut outgoing = self.outgoing.lock();
                let in_flight = outgoing.sent - outgoing.acknowledged;
                let in_flight = i64::try_from(in_flight).unwrap_or(i64::MAX);
                if in_flight > self.in_flight_peak.get() {
                    self.in_flight_peak.set(in_flight);
                }
                outgoing.acknowledge();
            }
            let response = response.map_err(|error| unreachable(error).into());
            return Some(
                response.and_then(|bytes| match decode::<AppendStreamResult>(&bytes) {
                    Ok(Ok(result)) => Ok(result.map_err(Into::into)),
                    Ok(Err(error)) => Err(unreachable(error).into()),
                    Err(error) => Err(unreachable(error).into()),
                }),
            );
        }
    }
}

/// Opens an append stream to node `to`.
pub(super) async fn open<S>(
    link: &Link,
    to: u64,
    target: Target,
    input: S,
) -> Result<BoxStream<'static, Result<AppendResult<TypeConfig>, RaftRpcError>>, RaftRpcError>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    let head = encode(&StreamHead(link.head(to))).map_err(unreachable)?;
    let demand = link.read_demands.register_stream(to);
    let outgoing = Arc::new(Mutex::new(Outgoing::new(input, demand)));
    let sending = Arc::clone(&outgoing);
    let requests = stream::poll_fn(move |context| sending.lock().poll_next(context));
    let requests = requests.map(|request| encode_append(&request).map(|bytes| framed(&bytes)));
    let body = stream::once(std::future::ready(Ok(framed(&head)))).chain(requests);
    let mut receiver = AppendResponses {
        outgoing,
        in_flight_peak: link.in_flight_peak.clone(),
        responses: stream::empty().boxed(),
        idle: link.idle,
        ended: false,
    };
    receiver.responses = open_stream(link, &target, APPEND, body.boxed()).await?;
    let responses = stream::unfold(receiver, |mut receiver| async move {
        if receiver.ended {
            return None;
        }
        let next = receiver.next().await?;
        // The stream ends after a rejection or a failure.
        receiver.ended = !matches!(next, Ok(Ok(_)));
        Some((next, receiver))
    });
    Ok(responses.boxed())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::super::types::{CommandBytes, Entry, Vote, log_id};
    use super::{COMMIT_ONLY_DELAY, Outgoing, Request};
    use bytes::Bytes;
    use futures::FutureExt;
    use futures::stream::{self, BoxStream, StreamExt};
    use openraft::EntryPayload;
    use openraft::entry::RaftEntry;
    use tokio::sync::mpsc;

    struct Fixture {
        openraft: Option<mpsc::UnboundedSender<Request>>,
        outgoing: Outgoing<BoxStream<'static, Request>>,
    }

    impl Fixture {
        fn new() -> Self {
            let (openraft, mut receiver) = mpsc::unbounded_channel();
            let input = stream::poll_fn(move |context| receiver.poll_recv(context)).boxed();
            Self {
                openraft: Some(openraft),
                outgoing: Outgoing::new(input, std::sync::Arc::default()),
            }
        }

        /// Simulates a request from openraft with `entries` entries after `prev`, and the commit index
        /// `committed`.
        fn produce(&self, prev: u64, entries: u64, committed: u64) {
            let payload = || EntryPayload::Normal(CommandBytes(Bytes::from_static(b"a command")));
            let entry = |index| Entry::new(log_id(3, 7, index), payload());
            let request = Request {
                vote: Vote::new_committed(3, 7),
                prev_log_id: Some(log_id(3, 7, prev)),
                leader_commit: Some(log_id(3, 7, committed)),
                entries: (prev + 1..=prev + entries).map(entry).collect(),
            };
            self.openraft.as_ref().unwrap().send(request).unwrap();
        }

        /// Polls the next outgoing request, as its entry count and commit index. Returns `None` if no request
        /// is ready.
        fn poll_sent(&mut self) -> Option<Option<(usize, u64)>> {
            let next = std::future::poll_fn(|context| self.outgoing.poll_next(context)).now_or_never()?;
            Some(next.map(|request| (request.entries.len(), request.leader_commit.unwrap().index)))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn commit_index_is_sent_with_following_entries() {
        let mut fixture = Fixture::new();
        fixture.produce(10, 0, 5);
        assert_eq!(
            fixture.poll_sent(),
            Some(Some((0, 5))),
            "a probe is sent immediately"
        );
        fixture.produce(10, 2, 5);
        assert_eq!(fixture.poll_sent(), Some(Some((2, 5))));
        fixture.outgoing.acknowledge();
        fixture.outgoing.acknowledge();
        fixture.produce(12, 0, 11);
        fixture.produce(12, 0, 12);
        assert_eq!(fixture.poll_sent(), None);
        fixture.produce(12, 1, 12);
        assert_eq!(fixture.poll_sent(), Some(Some((1, 12))));
        tokio::time::sleep(2 * COMMIT_ONLY_DELAY).await;
        assert_eq!(
            fixture.poll_sent(),
            None,
            "the commit index has already been sent"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn commit_index_is_sent_alone_if_no_entries_follow() {
        let mut fixture = Fixture::new();
        fixture.produce(10, 1, 5);
        assert_eq!(fixture.poll_sent(), Some(Some((1, 5))));
        fixture.produce(11, 0, 10);
        assert_eq!(fixture.poll_sent(), None);
        tokio::time::sleep(COMMIT_ONLY_DELAY / 2).await;
        fixture.produce(11, 0, 11);
        assert_eq!(fixture.poll_sent(), None);
        tokio::time::sleep(COMMIT_ONLY_DELAY / 2).await;
        assert_eq!(
            fixture.poll_sent(),
            Some(Some((0, 11))),
            "the delay counts from the first delayed request"
        );
        fixture.outgoing.acknowledge();
        fixture.outgoing.acknowledge();
        fixture.produce(11, 0, 12);
        assert_eq!(fixture.poll_sent(), None);
        fixture.openraft = None;
        assert_eq!(
            fixture.poll_sent(),
            Some(Some((0, 12))),
            "a delayed request is flushed when the input ends"
        );
        assert_eq!(fixture.poll_sent(), Some(None));
    }

    #[tokio::test(start_paused = true)]
    async fn response_without_a_request_acknowledges_nothing() {
        let mut fixture = Fixture::new();
        fixture.outgoing.acknowledge();
        for prev in 0..3 {
            fixture.produce(prev, 1, 0);
        }
        assert_eq!(fixture.poll_sent(), Some(Some((1, 0))));
        assert_eq!(fixture.poll_sent(), Some(Some((1, 0))));
        assert_eq!(fixture.poll_sent(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn at_most_two_requests_are_in_flight() {
        let mut fixture = Fixture::new();
        for prev in 0..4 {
            fixture.produce(prev, 1, 0);
        }
        assert_eq!(fixture.poll_sent(), Some(Some((1, 0))));
        assert_eq!(fixture.poll_sent(), Some(Some((1, 0))));
        assert_eq!(fixture.poll_sent(), None);
        fixture.outgoing.acknowledge();
        assert_eq!(fixture.poll_sent(), Some(Some((1, 0))));
        assert_eq!(fixture.poll_sent(), None);
    }
}
