//! `ullage admin trace`: prints the S3 requests of all gateways as they end. Records go to standard output, and everything
//! that makes the trace incomplete goes to standard error.

use super::client::{Client, status_of};
use super::print::Printer;
use super::units::Unit;
use crate::escape;
use anyhow::Context as _;
use clap::Args;
use reqwest::StatusCode;
use std::io::{ErrorKind, Write as _};
use std::time::{Duration, Instant};
use ullage_admin_api::trace::{ReadTrace, RequestRecord, TracePage};
use ullage_model::units::count;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Shorter than the trace's TTL, so that it survives a gateway that hangs behind a load balancer.
const POLL_TIMEOUT: Duration = Duration::from_secs(10);
/// The time in which every working gateway learns of a new trace.
const START_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Debug, Args)]
pub(super) struct Trace {
    /// Show only requests that failed or ended early.
    #[arg(long)]
    errors: bool,
    /// Show only requests to this bucket [default: all].
    #[arg(long)]
    bucket: Option<String>,
    /// Show only requests that took longer than this, such as 500ms or 2s [default: all].
    #[arg(long, value_name = "DURATION", value_parser = super::units::duration_ms)]
    slower_than: Option<u64>,
}

pub(super) async fn run(client: &Client, options: &Trace, out: Printer) -> anyhow::Result<()> {
    let mut request = ReadTrace {
        trace: None,
        errors: options.errors,
        bucket: options.bucket.clone(),
        slower_than_ms: options.slower_than,
    };
    let mut page = client.call(&request).await?;
    let mut gaps = Gaps::new();
    loop {
        if request
            .trace
            .replace(page.trace)
            .is_some_and(|previous| previous != page.trace)
        {
            eprintln!(
                "The trace restarted, because the metadata leader changed or the trace was not read in time. An unknown \
                 number of records is missing."
            );
            gaps = Gaps::new();
        }
        gaps.report(&page);
        for record in &page.records {
            let line = if out.is_json() {
                record.to_json()?
            } else {
                line(record)
            };
            match writeln!(std::io::stdout(), "{line}") {
                Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(()),
                written => written.context("cannot write to standard output")?,
            }
        }
        page = next_page(client, &request).await?;
    }
}

/// Retries until a gateway responds, because a trace is most useful while the cluster has problems.
async fn next_page(client: &Client, request: &ReadTrace) -> anyhow::Result<TracePage> {
    let mut has_failed = false;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let response = tokio::time::timeout(POLL_TIMEOUT, client.call(request)).await;
        let error = match response.context("the gateway did not respond") {
            Ok(Ok(page)) => {
                if has_failed {
                    eprintln!("Reconnected.");
                }
                return Ok(page);
            }
            Ok(Err(error)) | Err(error) => error,
        };
        match status_of(&error) {
            Some(StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN) => return Err(error),
            _ if has_failed => {}
            _ => eprintln!("Cannot read the trace; retrying: {error:#}"),
        }
        has_failed = true;
    }
}

/// What the operator already knows about the completeness of one trace.
struct Gaps {
    started: Instant,
    total: u64,
    coverage: String,
}

impl Gaps {
    fn new() -> Self {
        Self {
            started: Instant::now(),
            total: 0,
            coverage: String::new(),
        }
    }

    fn report(&mut self, page: &TracePage) {
        let dropped = page.total.saturating_sub(self.total + page.records.len() as u64);
        self.total = page.total;
        if dropped > 0 {
            eprintln!(
                "Dropped {}. Select fewer with --errors, --bucket or --slower-than.",
                count(dropped, "record")
            );
        }
        let mut coverage = match page.covered.len() {
            0 => "Tracing no gateway.".to_owned(),
            covered => format!(
                "Tracing {}: {}.",
                count(covered, "gateway"),
                page.covered.join(", ")
            ),
        };
        if !page.uncovered.is_empty() {
            if self.started.elapsed() < START_TIMEOUT {
                return;
            }
            let names = page.uncovered.join(", ");
            coverage = format!("{coverage} Not covered (unreachable or starting): {names}.");
        }
        if coverage != self.coverage {
            eprintln!("{}", escape::line(&coverage));
            self.coverage = coverage;
        }
    }
}

fn line(record: &RequestRecord) -> String {
    let path = Vec::from_iter(
        [record.bucket.as_deref(), record.key.as_deref()]
            .into_iter()
            .flatten(),
    );
    let caller = match (&record.caller, &record.access_key) {
        (Some(caller), _) => caller.clone(),
        (None, Some(access_key)) => format!("unverified:{access_key}"),
        (None, None) => "unknown".to_owned(),
    };
    let time = |us| Unit::Microseconds.format(us).replace(' ', "");
    let size = |bytes| Unit::Bytes.format(bytes).replace(' ', "");
    let mut words = vec![
        record.time.clone(),
        record
            .status
            .map_or("---".to_owned(), |status| status.to_string()),
        word(record.operation.as_ref().unwrap_or(&record.method)),
        word(&format!("/{}", path.join("/"))),
    ];
    let fields = [
        ("caller", Some(caller)),
        ("client", Some(record.client.clone())),
        ("in", Some(size(record.received_bytes))),
        ("out", Some(size(record.sent_bytes))),
        ("time", Some(time(record.duration_us))),
        ("metadata", Some(time(record.metadata_us))),
        ("vendors", Some(time(record.vendors_us))),
        ("gateway", Some(record.gateway.clone())),
        ("id", Some(record.request_id.clone())),
        ("error", record.error.clone()),
        ("reason", record.reason.clone()),
    ];
    words.extend(
        fields
            .into_iter()
            .filter_map(|(name, value)| Some(format!("{name}={}", word(&value?)))),
    );
    escape::line(&words.join(" "))
}

/// Quotes text that could otherwise imitate further fields.
fn word(text: &str) -> String {
    if text.contains(|it: char| it.is_whitespace() || matches!(it, '"' | '\\' | '=')) {
        serde_json::Value::from(text).to_string()
    } else {
        text.to_owned()
    }
}
