//! The open traces, and the state of the gateways' request logs. See [`ullage_protocol::trace`].

use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_protocol::trace::{
    GatewayBatch, OpenTraces, QUEUE_BYTES_MAX, TRACE_TTL_MS, TRACES_MAX, TraceFilter, TraceQueue,
    TraceReport, TraceRequest, TraceResponse,
};

/// A gateway that has not reported for this long is not covered.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a gateway's last report is kept. By then, the gateway has ended its subscriptions.
const REPORT_TTL: Duration = Duration::from_secs(120);

/// Gateways are identified by their instance numbers.
#[derive(Debug, Default)]
pub(crate) struct Traces {
    open: BTreeMap<u64, Trace>,
    log_problems: BTreeMap<u64, (MonotonicTime, String)>,
}

#[derive(Debug, Default)]
struct Trace {
    filter: TraceFilter,
    read_at: MonotonicTime,
    queue: TraceQueue,
    gateways: BTreeMap<u64, LastBatch>,
}

#[derive(Debug, Default)]
struct LastBatch {
    subscription: u64,
    total: u64,
    at: MonotonicTime,
}

impl Traces {
    pub(crate) fn report(&mut self, gateway: u64, report: TraceReport, now: MonotonicTime) -> OpenTraces {
        self.expire(now);
        match report.log_problem {
            Some(problem) => self.log_problems.insert(gateway, (now, problem)),
            None => self.log_problems.remove(&gateway),
        };
        for batch in report.batches {
            if let Some(trace) = self.open.get_mut(&batch.trace) {
                trace.receive(gateway, batch, now);
            }
        }
        OpenTraces(
            self.open
                .iter()
                .map(|(id, trace)| (*id, trace.filter.clone()))
                .collect(),
        )
    }

    /// Returns `None` if too many traces are open. `gateways` are those with a session, and their names.
    pub(crate) fn read(
        &mut self,
        request: TraceRequest,
        gateways: BTreeMap<u64, String>,
        now: MonotonicTime,
    ) -> Option<TraceResponse> {
        self.expire(now);
        let known = request.trace.filter(|id| self.open.contains_key(id));
        if known.is_none() && self.open.len() >= TRACES_MAX {
            return None;
        }
        let id = known.unwrap_or(request.new_trace);
        let trace = self.open.entry(id).or_insert_with(|| Trace {
            filter: request.filter,
            ..Trace::default()
        });
        trace.read_at = now;
        trace.gateways.retain(|_, last| now.since(last.at) < REPORT_TTL);
        let mut response = TraceResponse {
            trace: id,
            batch: trace.queue.take(QUEUE_BYTES_MAX),
            covered: Vec::new(),
            uncovered: Vec::new(),
        };
        for (gateway, name) in gateways {
            match trace.gateways.get(&gateway) {
                Some(last) if now.since(last.at) < REPORT_TIMEOUT => response.covered.push(name),
                _ => response.uncovered.push(name),
            }
        }
        Some(response)
    }

    pub(crate) fn log_problem(&self, gateway: u64) -> Option<String> {
        self.log_problems
            .get(&gateway)
            .map(|(_, problem)| problem.clone())
    }

    fn expire(&mut self, now: MonotonicTime) {
        let ttl = Duration::from_millis(TRACE_TTL_MS);
        self.open.retain(|_, trace| now.since(trace.read_at) < ttl);
        self.log_problems.retain(|_, (at, _)| now.since(*at) < REPORT_TTL);
    }
}

impl Trace {
    fn receive(&mut self, gateway: u64, sent: GatewayBatch, now: MonotonicTime) {
        let last = self.gateways.entry(gateway).or_default();
        if last.subscription != sent.subscription {
            last.subscription = sent.subscription;
            last.total = 0;
        }
        last.at = now;
        let expected = last.total.saturating_add(sent.batch.records.len() as u64);
        // A batch that a later one has overtaken was already counted as dropped.
        let Some(dropped) = sent.batch.total.checked_sub(expected) else {
            return;
        };
        last.total = sent.batch.total;
        self.queue.count_dropped(dropped);
        for record in sent.batch.records {
            self.queue.push(record);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ullage_protocol::trace::TraceBatch;

    fn read(traces: &mut Traces, trace: u64, new_trace: u64, seconds: u64) -> Option<TraceResponse> {
        let request = TraceRequest {
            trace: Some(trace),
            new_trace,
            filter: TraceFilter::default(),
        };
        let gateways = [(1, "new".to_owned()), (2, "old".to_owned())];
        traces.read(request, gateways.into(), MonotonicTime::from_secs(seconds))
    }

    #[test]
    fn counts_every_record_once() {
        let mut traces = Traces::default();
        read(&mut traces, 0, 7, 0).unwrap();
        // The second batch overtakes the third, and then the gateway restarts. The queue holds two records.
        for (subscription, total) in [(1, 1), (1, 3), (1, 2), (2, 1)] {
            let records = vec!["x".repeat(QUEUE_BYTES_MAX / 2)];
            let batch = TraceBatch { records, total };
            let report = TraceReport {
                batches: vec![GatewayBatch {
                    trace: 7,
                    subscription,
                    batch,
                }],
                log_problem: None,
            };
            traces.report(1, report, MonotonicTime::from_secs(1));
        }
        let response = read(&mut traces, 7, 8, 2).unwrap();
        assert_eq!((response.batch.records.len(), response.batch.total), (2, 4));
        assert_eq!(response.uncovered, ["old"]);
        assert_eq!(read(&mut traces, 7, 8, 6).unwrap().uncovered, ["new", "old"]);
    }

    #[test]
    fn limits_open_traces_and_ends_unread_ones() {
        let mut traces = Traces::default();
        for id in 1..=TRACES_MAX as u64 {
            read(&mut traces, 0, id, 0).unwrap();
        }
        assert!(read(&mut traces, 0, 99, 14).is_none());
        assert_eq!(read(&mut traces, 1, 99, 14).unwrap().trace, 1);
        assert_eq!(read(&mut traces, 2, 99, 15).unwrap().trace, 99);
        let open = traces.report(1, TraceReport::default(), MonotonicTime::from_secs(30));
        assert!(open.0.is_empty());
    }
}
