//! The arithmetic of the model: the order in which one head serves requests, and the time that each takes.
//!
//! The head sweeps towards higher offsets and then returns to the lowest waiting request (C-LOOK). A short gap ahead of it passes at
//! the transfer rate. Any other movement costs a seek, even one block backwards. A flush is a barrier, as on a SATA drive. The head has
//! its own clock, so a caller that is scheduled late changes neither the order nor the busy time of the requests that are queued.

use serde::{Deserialize, Serialize};
use std::time::Duration;

const SEEK_TIME: Duration = Duration::from_millis(8);
const FLUSH_TIME: Duration = Duration::from_millis(8);
const BYTES_PER_SECOND: u64 = 150_000_000;
/// The longest gap that needs no seek, about a fifth of a track.
const SHORT_GAP_BYTES: u64 = 256 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Read,
    Write,
    Flush,
}

pub struct Request<R> {
    pub operation: Operation,
    pub offset: u64,
    pub bytes: u64,
    /// The time since the disk was created.
    pub arrival: Duration,
    pub reply: R,
}

pub struct Served<R> {
    pub request: Request<R>,
    pub has_seek: bool,
    /// The time since the disk was created at which the request completes.
    pub end: Duration,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    pub requests: u64,
    pub seeks: u64,
    pub flushes: u64,
    pub read_bytes: u64,
    pub written_bytes: u64,
    pub busy_ns: u64,
}

impl Counts {
    pub fn busy_seconds(self) -> f64 {
        self.busy_ns as f64 / 1e9
    }

    pub fn since(self, earlier: Self) -> Self {
        self.combine(earlier, u64::saturating_sub)
    }

    pub fn plus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }

    fn combine(self, other: Self, operator: fn(u64, u64) -> u64) -> Self {
        Self {
            requests: operator(self.requests, other.requests),
            seeks: operator(self.seeks, other.seeks),
            flushes: operator(self.flushes, other.flushes),
            read_bytes: operator(self.read_bytes, other.read_bytes),
            written_bytes: operator(self.written_bytes, other.written_bytes),
            busy_ns: operator(self.busy_ns, other.busy_ns),
        }
    }
}

pub struct Head<R> {
    pub counts: Counts,
    /// In order of arrival. The kernel limits its length.
    queue: Vec<Request<R>>,
    position: u64,
    busy_until: Duration,
}

impl<R> Head<R> {
    pub fn new() -> Self {
        Self {
            counts: Counts::default(),
            queue: Vec::new(),
            position: 0,
            busy_until: Duration::ZERO,
        }
    }

    pub fn submit(&mut self, request: Request<R>) {
        self.queue.push(request);
    }

    pub fn serve_next(&mut self) -> Option<Served<R>> {
        let start = self.busy_until.max(self.queue.first()?.arrival);
        let nearest = self
            .queue
            .iter()
            .take_while(|it| it.arrival <= start && it.operation != Operation::Flush)
            .enumerate()
            // Offsets behind the head wrap around, so they follow all those ahead of it.
            .min_by_key(|(_, it)| it.offset.wrapping_sub(self.position))
            .map(|(index, _)| index);
        let request = self.queue.remove(nearest.unwrap_or(0));
        let gap = request.offset.wrapping_sub(self.position);
        let has_seek = request.operation != Operation::Flush && gap > SHORT_GAP_BYTES;
        let transfer = |bytes: u64| Duration::from_nanos(bytes * 1_000_000_000 / BYTES_PER_SECOND);
        let time = if request.operation == Operation::Flush {
            FLUSH_TIME
        } else {
            self.position = request.offset + request.bytes;
            transfer(request.bytes) + if has_seek { SEEK_TIME } else { transfer(gap) }
        };
        match request.operation {
            Operation::Read => self.counts.read_bytes += request.bytes,
            Operation::Write => self.counts.written_bytes += request.bytes,
            Operation::Flush => self.counts.flushes += 1,
        }
        self.counts.requests += 1;
        self.counts.seeks += u64::from(has_seek);
        self.counts.busy_ns += u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        self.busy_until = start + time;
        Some(Served {
            request,
            has_seek,
            end: self.busy_until,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Operation::{Flush, Read, Write};
    use super::*;

    /// The bytes that the disk transfers in a millisecond.
    const BLOCK: u64 = 150_000;

    /// Takes each request's operation, block number and arrival in ms. Returns when each completes, in ms.
    fn serve(requests: &[(Operation, u64, u64)]) -> (Vec<u128>, Counts) {
        let mut head = Head::new();
        for (index, &(operation, block, arrival_ms)) in requests.iter().enumerate() {
            head.submit(Request {
                operation,
                offset: block * BLOCK,
                bytes: BLOCK,
                arrival: Duration::from_millis(arrival_ms),
                reply: index,
            });
        }
        let mut ends = vec![0; requests.len()];
        while let Some(served) = head.serve_next() {
            ends[served.request.reply] = served.end.as_millis();
        }
        (ends, head.counts)
    }

    #[test]
    fn charges_for_seeks_flushes_and_bytes_but_not_for_idle_time() {
        let (ends, counts) = serve(&[(Write, 5, 0), (Flush, 0, 0), (Read, 6, 100), (Read, 6, 200)]);
        assert_eq!(ends, [9, 17, 101, 209]);
        let expected = Counts {
            requests: 4,
            seeks: 2,
            flushes: 1,
            read_bytes: 2 * BLOCK,
            written_bytes: BLOCK,
            busy_ns: 27_000_000,
        };
        assert_eq!(counts, expected);
        assert_eq!(counts.plus(counts).since(counts), expected);
    }

    #[test]
    fn passes_over_a_short_gap_but_seeks_over_a_long_one() {
        let (ends, counts) = serve(&[(Read, 1, 0), (Read, 4, 0)]);
        assert_eq!(ends, [2, 11]);
        assert_eq!(counts.seeks, 1);
    }

    #[test]
    fn sweeps_upwards_and_then_returns_to_the_lowest_offset() {
        let (ends, _) = serve(&[
            (Read, 5, 0),
            (Read, 3, 1),
            (Read, 9, 1),
            (Read, 2, 1),
            (Read, 6, 1),
        ]);
        assert_eq!(ends, [9, 29, 19, 28, 10]);
    }

    #[test]
    fn does_not_wait_for_a_nearer_request_that_has_not_arrived() {
        assert_eq!(serve(&[(Read, 5, 0), (Read, 9, 1), (Read, 6, 10)]).0, [9, 18, 27]);
    }

    #[test]
    fn does_not_reorder_across_a_flush() {
        assert_eq!(
            serve(&[(Write, 9, 0), (Flush, 0, 0), (Write, 0, 0)]).0,
            [9, 17, 26]
        );
    }
}
