//! Logs: to standard error, quiet when all is well. `ULLAGE_LOG` filters them (`info`, `ullage_gateway=debug`),
//! `ULLAGE_LOG_FORMAT=json` makes each line an object.

use prometheus::IntCounter;
use std::io::{IsTerminal, Stderr};
use std::sync::OnceLock;
use tracing::{Level, Metadata};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::MakeWriter;

/// Unless told otherwise: what is amiss, the audit log (`ullage_gateway::api::audit::AUDIT`), and changes of the metadata nodes
/// (`ullage_metad::raft::MEMBERS`).
const QUIET: &str = "warn,openraft=error,async_nats=off,ullage_audit=info,ullage_members=info";

/// Counts errors from when there is a page to show them on.
static ERRORS: OnceLock<IntCounter> = OnceLock::new();

/// Has every line of level ERROR counted by `errors` from now on. Only the first counter of a process is heard.
pub fn count_errors(errors: IntCounter) {
    // A process runs one service, and asks once.
    let _ = ERRORS.set(errors);
}

/// Standard error, which is asked for once per line.
struct CountedLines;

impl MakeWriter<'_> for CountedLines {
    type Writer = Stderr;

    fn make_writer(&self) -> Stderr {
        std::io::stderr()
    }

    fn make_writer_for(&self, line: &Metadata<'_>) -> Stderr {
        if *line.level() == Level::ERROR
            && let Some(errors) = ERRORS.get()
        {
            errors.inc();
        }
        self.make_writer()
    }
}

/// Starts logging for the whole process.
pub fn start() {
    let filter = EnvFilter::try_from_env("ULLAGE_LOG").unwrap_or_else(|_| EnvFilter::new(QUIET));
    let logs = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(std::io::stderr().is_terminal())
        // It would panic where nobody reads the log any more.
        .log_internal_errors(false)
        .with_writer(CountedLines);
    if std::env::var("ULLAGE_LOG_FORMAT").is_ok_and(|format| format.trim().eq_ignore_ascii_case("json")) {
        logs.json().init();
    } else {
        logs.with_target(false).init();
    }
}

#[cfg(test)]
mod tests {
    use super::QUIET;

    #[test]
    fn changes_are_logged_unless_told_otherwise() {
        for target in [ullage_gateway::api::audit::AUDIT, ullage_metad::raft::MEMBERS] {
            let shown = format!("{target}=info");
            assert!(QUIET.split(',').any(|directive| directive == shown));
        }
    }
}
