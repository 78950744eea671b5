//! Logging setup. Logs are written to standard error, and are quiet in normal operation. `ULLAGE_LOG` sets
//! the filter (`info`, `ullage_gateway=debug`), and `ULLAGE_LOG_FORMAT=json` writes each line as a JSON
//! object. Vendor IDs in each line are annotated with the vendors' names. Control characters are escaped,
//! so that text from a vendor or a tenant can neither forge a line nor control the terminal.

use crate::escape;
use serde_json::{Map, Value};
use std::io::{self, IsTerminal, Write};
use tracing::{Level, Metadata};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::MakeWriter;
use ullage_transport::vendor_names::{self, VendorNames};

/// The default filter: warnings and errors, the audit log (`ullage_gateway::api::audit::AUDIT`),
/// membership changes of the metadata nodes (`ullage_metad::raft::MEMBERS`), and the start and end of every health finding.
const DEFAULT_FILTER: &str = "warn,openraft=error,async_nats=off,ullage_audit=info,ullage_backup=info,ullage_members=info,\
    ullage_metad::health::monitor=info,ullage_vendor_agent::membership::findings=info";

/// The colours and styles that the subscriber uses on a terminal, each after an escape character.
const STYLES: [&str; 9] = ["[0m", "[1m", "[2m", "[3m", "[31m", "[32m", "[33m", "[34m", "[35m"];

/// A writer for standard error that counts ERROR lines. The subscriber requests one writer per line.
#[derive(Clone, Copy)]
struct LogWriter {
    is_json: bool,
    has_colours: bool,
}

impl LogWriter {
    /// Escapes all control characters except the final newline and the subscriber's own styles.
    fn escaped(self, line: &str) -> String {
        let mut parts = line.strip_suffix('\n').unwrap_or(line).split('\x1b');
        let mut safe = escape::line(parts.next().unwrap_or_default());
        for part in parts {
            let is_style = self.has_colours && STYLES.iter().any(|style| part.starts_with(style));
            safe.push_str(if is_style { "\x1b" } else { r"\u001b" });
            safe.push_str(&escape::line(part));
        }
        // An error has its advice on a second line, which a log entry cannot have.
        if !self.is_json {
            safe = safe.replace(r"\nWhat to do:", ". What to do:");
        }
        safe + "\n"
    }

    /// Adds vendor names to a line. A JSON line keeps its values, which log queries match, and gets the names
    /// in a separate field.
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

impl Write for LogWriter {
    /// The subscriber passes each line in one call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line);
        let annotated = vendor_names::with_recorded(|names| self.with_names(&text, names));
        io::stderr().write_all(self.escaped(annotated.as_deref().unwrap_or(&text)).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

impl MakeWriter<'_> for LogWriter {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        *self
    }

    fn make_writer_for(&self, line: &Metadata<'_>) -> Self {
        if *line.level() == Level::ERROR {
            ullage_node::process_metrics::count_logged_error();
        }
        self.make_writer()
    }
}

/// Starts logging for the whole process. An admin command does not repeat the store's warnings about its secret files.
pub fn start(is_admin_command: bool) {
    vendor_names::enable();
    let format = std::env::var("ULLAGE_LOG_FORMAT").unwrap_or_default();
    let format = format.trim().to_ascii_lowercase();
    let is_json = format == "json";
    let secret_files = if is_admin_command { "off" } else { "warn" };
    let default = format!("{DEFAULT_FILTER},ullage_transport::secret_file={secret_files}");
    let (filter, filter_error) = match EnvFilter::try_from_env("ULLAGE_LOG") {
        Ok(filter) => (filter, None),
        Err(error) => (
            EnvFilter::new(default),
            std::env::var_os("ULLAGE_LOG").map(|_| error),
        ),
    };
    let has_colours = io::stderr().is_terminal();
    let logs = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(has_colours)
        // Reporting internal errors would panic if standard error is a closed pipe.
        .log_internal_errors(false)
        .with_writer(LogWriter { is_json, has_colours });
    if is_json {
        logs.json().init();
    } else {
        logs.with_target(false).init();
    }
    if let Some(error) = filter_error {
        tracing::warn!(%error, "ULLAGE_LOG is ignored; use a filter such as `info` or `warn,ullage_gateway=debug`");
    }
    if !["", "text", "json"].contains(&format.as_str()) {
        tracing::warn!("ULLAGE_LOG_FORMAT is ignored; use `text` or `json`");
    }
}

#[cfg(test)]
mod tests {
    use super::{DEFAULT_FILTER, LogWriter};

    #[test]
    fn logged_text_cannot_add_a_line_or_control_the_terminal() {
        for (has_colours, style) in [(true, "\x1b[33m"), (false, r"\u001b[33m")] {
            let writer = LogWriter {
                is_json: false,
                has_colours,
            };
            assert_eq!(
                writer.escaped("\x1b[33mWARN key=ü\r\nERROR \x1b[2J\u{202e}\n"),
                format!("{style}WARN key=ü\\r\\nERROR \\u001b[2J\\u202e\n")
            );
        }
    }

    #[test]
    fn advice_of_a_logged_error_continues_its_line() {
        let writer = LogWriter {
            is_json: false,
            has_colours: false,
        };
        let line = writer.escaped("ERROR refusing to start\nWhat to do: mount it\n");
        assert_eq!(line, "ERROR refusing to start. What to do: mount it\n");
    }

    #[test]
    fn default_filter_includes_audit_and_membership_logs() {
        for target in [ullage_gateway::api::audit::AUDIT, ullage_metad::raft::MEMBERS] {
            let expected = format!("{target}=info");
            assert!(DEFAULT_FILTER.split(',').any(|directive| directive == expected));
        }
    }
}
