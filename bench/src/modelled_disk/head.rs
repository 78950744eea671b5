//! The arithmetic of the model: the order in which one head serves requests, and the time that each takes.
//!
//! The head sweeps towards higher offsets and then returns to the lowest waiting request (C-LOOK). A short gap ahead of it passes at
//! the transfer rate. Any other movement costs a seek, even one block backwards. A flush is a barrier, as on a SATA drive. The head has
//! its own clock, so a caller that is scheduled late changes neither the order nor the busy time of the requests that are queued.
//!
//! A read fails at its first bad sector, after that sector's delay, and a write repairs the sectors that it covers. A drive that has
//! been idle for long enough spins up before its next request. All other requests wait meanwhile.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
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

#[derive(Clone, Copy, Debug)]
pub struct Standby {
    /// The idle time after which the drive spins down.
    pub after: Duration,
    pub spin_up: Duration,
}

pub struct Served<R> {
    pub request: Request<R>,
    pub has_seek: bool,
    pub has_failed: bool,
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
    pub failed_reads: u64,
    pub spin_ups: u64,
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
            failed_reads: operator(self.failed_reads, other.failed_reads),
            spin_ups: operator(self.spin_ups, other.spin_ups),
        }
    }
}

pub struct Head<R> {
    pub counts: Counts,
    /// The offset of each bad sector, and how long the drive tries to read it.
    pub bad_sectors: BTreeMap<u64, Duration>,
    standby: Option<Standby>,
    /// In order of arrival. The kernel limits its length.
    queue: Vec<Request<R>>,
    position: u64,
    busy_until: Duration,
}

impl<R> Head<R> {
    pub fn new(standby: Option<Standby>) -> Self {
        Self {
            bad_sectors: BTreeMap::new(),
            standby,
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
        let mut start = self.busy_until.max(self.queue.first()?.arrival);
        if let Some(standby) = self.standby.filter(|it| start - self.busy_until >= it.after) {
            start += standby.spin_up;
            self.counts.spin_ups += 1;
        }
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
        let error_delay = self.visit_sectors(&request);
        let time = time + error_delay.unwrap_or_default();
        match request.operation {
            Operation::Read if error_delay.is_some() => self.counts.failed_reads += 1,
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
            has_failed: error_delay.is_some(),
            end: self.busy_until,
        })
    }

    /// Returns the delay of the error if `request` fails.
    fn visit_sectors(&mut self, request: &Request<R>) -> Option<Duration> {
        let range = request.offset..request.offset + request.bytes;
        if request.operation == Operation::Write {
            self.bad_sectors.retain(|offset, _| !range.contains(offset));
        }
        self.bad_sectors.range(range).next().map(|(_, delay)| *delay)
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
        serve_with(Head::new(None), requests)
    }

    fn serve_with(mut head: Head<usize>, requests: &[(Operation, u64, u64)]) -> (Vec<u128>, Counts) {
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
            ..Counts::default()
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
    fn bad_sector_delays_the_queue_until_it_is_written() {
        let mut head = Head::new(None);
        head.bad_sectors.insert(BLOCK + 512, Duration::from_secs(2));
        let (ends, counts) = serve_with(
            head,
            &[(Read, 1, 0), (Read, 2, 0), (Write, 1, 3000), (Read, 1, 4000)],
        );
        assert_eq!(ends, [2002, 2003, 3009, 4009]);
        assert_eq!((counts.failed_reads, counts.read_bytes), (1, 2 * BLOCK));
    }

    #[test]
    fn spins_up_once_after_a_long_pause() {
        let head = Head::new(Some(Standby {
            after: Duration::from_secs(1),
            spin_up: Duration::from_secs(18),
        }));
        let (ends, counts) = serve_with(head, &[(Read, 0, 900), (Read, 1, 2000), (Read, 2, 5000)]);
        assert_eq!(ends, [901, 20_001, 20_002]);
        assert_eq!(counts.spin_ups, 1);
    }

    #[test]
    fn does_not_reorder_across_a_flush() {
        assert_eq!(
            serve(&[(Write, 9, 0), (Flush, 0, 0), (Write, 0, 0)]).0,
            [9, 17, 26]
        );
    }
}
