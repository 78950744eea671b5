//! Logs: to standard error, quiet when all is well. `ULLAGE_LOG` filters them (`info`, `ullage_gateway=debug`),
//! `ULLAGE_LOG_FORMAT=json` makes each line an object. Vendors' names are added to the ids in each line.

use prometheus::IntCounter;
use serde_json::{Map, Value};
use std::io::{self, IsTerminal, Write};
use std::sync::OnceLock;
use tracing::{Level, Metadata};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::MakeWriter;
use ullage_transport::vendor_names::{self, VendorNames};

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
#[derive(Clone, Copy)]
struct CountedLines {
    is_json: bool,
}

impl CountedLines {
    /// A JSON line keeps its values, which log queries match, and gets the names in a field of their own.
    fn with_names(self, line: &str, names: &VendorNames) -> String {
        if !self.is_json {
            return names.annotate(line);
        }
        let mentioned = names
            .mentions(line)
            .map(|(_, id, name)| (id.to_owned(), name.into()));
        let mentioned: Map<String, Value> = mentioned.collect();
        match line.strip_suffix("}\n") {
            Some(open) if !mentioned.is_empty() => {
                format!("{open},\"vendor_names\":{}}}\n", Value::Object(mentioned))
            }
            _ => line.to_owned(),
        }
    }
}

impl Write for CountedLines {
    /// The subscriber passes each line in one call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let named =
            vendor_names::with_recorded(|names| self.with_names(&String::from_utf8_lossy(line), names));
        io::stderr().write_all(named.as_ref().map_or(line, String::as_bytes))?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

impl MakeWriter<'_> for CountedLines {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        *self
    }

    fn make_writer_for(&self, line: &Metadata<'_>) -> Self {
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
    vendor_names::enable();
    let is_json =
        std::env::var("ULLAGE_LOG_FORMAT").is_ok_and(|format| format.trim().eq_ignore_ascii_case("json"));
    let filter = EnvFilter::try_from_env("ULLAGE_LOG").unwrap_or_else(|_| EnvFilter::new(QUIET));
    let logs = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(io::stderr().is_terminal())
        // It would panic where nobody reads the log any more.
        .log_internal_errors(false)
        .with_writer(CountedLines { is_json });
    if is_json {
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
