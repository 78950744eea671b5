//! Detects failures that no caller sees: panics in tasks, which the runtime swallows, and log lines at level
//! ERROR. Also computes a digest of all service and network events.

use parking_lot::Mutex;
use std::cell::RefCell;
use std::fmt::Write;
use std::time::Duration;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

static PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Installs a hook that records every panic in this process and still prints it.
pub fn record_panics() {
    let previous_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        PANICS.lock().push(panic.to_string());
        previous_hook(panic);
    }));
}

/// Returns the panics recorded so far.
pub fn panics() -> Vec<String> {
    PANICS.lock().clone()
}

/// The data that the subscriber has collected.
#[derive(Debug, Default)]
pub struct CapturedEvents {
    /// The digest of all events so far.
    hasher: blake3::Hasher,
    /// The number of events.
    pub events: u64,
    pub errors: Vec<LoggedError>,
}

/// A log line at level ERROR.
#[derive(Debug, PartialEq, Eq)]
pub struct LoggedError {
    /// The name of the host that logged it; empty if none was running.
    pub host: String,
    /// Simulated time since the start of the run.
    pub at: Duration,
    /// The whole line.
    pub text: String,
}

thread_local! {
    static CAPTURED: RefCell<CapturedEvents> = RefCell::default();
    /// The name of the host that is running.
    static HOST: RefCell<String> = RefCell::default();
}

/// Discards the errors logged so far for which `expected` returns true.
pub fn discard_errors(expected: impl Fn(&LoggedError) -> bool) {
    CAPTURED.with_borrow_mut(|captured| captured.errors.retain(|error| !expected(error)));
}

pub fn has_error(matches: impl Fn(&LoggedError) -> bool) -> bool {
    CAPTURED.with_borrow(|captured| captured.errors.iter().any(matches))
}

/// Takes the data that this thread's subscriber has collected.
pub fn take_captured() -> CapturedEvents {
    CAPTURED.take()
}

impl CapturedEvents {
    pub fn digest(&self) -> String {
        self.hasher.finalize().to_hex()[..16].to_owned()
    }
}

/// Receives all events of the services, and the network's events for sent and delivered messages.
#[derive(Debug)]
pub struct RunSubscriber {
    /// Prints events of this level and above.
    pub print: Option<Level>,
    /// Whether network events are included in the digest.
    pub network: bool,
    /// The run's temporary directory, whose random name is left out of the digest.
    pub scratch: String,
}

struct Line {
    text: String,
    network: bool,
}

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        // Formatting every byte of every message would take longer than the simulation.
        if self.network && !matches!(field.name(), "src" | "dst" | "message") {
            return;
        }
        // Writing to a string cannot fail.
        let _ = write!(self.text, " {}={value:?}", field.name());
    }
}

/// Reads the host's name from the span that turmoil enters while the host runs.
struct HostName;

impl Visit for HostName {
    fn record_str(&mut self, _: &Field, name: &str) {
        HOST.with_borrow_mut(|host| name.clone_into(host));
    }

    fn record_debug(&mut self, _: &Field, _: &dyn std::fmt::Debug) {}
}

const NETWORK: &str = "turmoil";

impl Subscriber for RunSubscriber {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let network = metadata.target().starts_with(NETWORK);
        if metadata.is_span() {
            return network && metadata.name() == "node";
        }
        if network {
            return self.network;
        }
        let level = if metadata.target().starts_with("ullage") {
            self.print.unwrap_or(Level::INFO).max(Level::INFO)
        } else {
            self.print.unwrap_or(Level::WARN).max(Level::WARN)
        };
        *metadata.level() <= level
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        span.record(&mut HostName);
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let metadata = event.metadata();
        let network = metadata.target().starts_with(NETWORK);
        // A host's crash is logged outside its runtime, where time follows the real clock and so depends on
        // the speed of this machine.
        let timed = !network && turmoil::in_simulation();
        let now = timed.then(turmoil::sim_elapsed).flatten();
        let now = now.unwrap_or_default();
        let host = HOST.with_borrow(String::clone);
        let mut line = Line {
            text: format!(
                "{:>9.3} {host} {} {}",
                now.as_secs_f64(),
                metadata.level(),
                metadata.target()
            ),
            network,
        };
        event.record(&mut line);
        CAPTURED.with_borrow_mut(|captured| {
            captured.events += 1;
            captured
                .hasher
                .update(line.text.replace(&self.scratch, "").as_bytes());
            if *metadata.level() == Level::ERROR {
                let text = line.text.clone();
                captured.errors.push(LoggedError { host, at: now, text });
            }
        });
        if self.print.is_some_and(|print| *metadata.level() <= print) {
            println!("{}", line.text);
        }
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}

    fn try_close(&self, _: Id) -> bool {
        HOST.with_borrow_mut(String::clear);
        true
    }
}
