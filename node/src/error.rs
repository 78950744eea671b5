//! Errors as the operator sees them.

use std::path::Path;
use ullage_model::shell;

/// An invalid flag, setting or file. The process exits with status 2.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct BadConfiguration(pub String);

/// Returns the error for a missing setting, with instructions for supplying it.
pub fn missing_setting(file: Option<&Path>, name: &str) -> BadConfiguration {
    let flag = name.replace('_', "-");
    BadConfiguration(match file {
        Some(file) => format!(
            "the setting `{name}` is required: specify --{flag}, or set it in {}",
            file.display()
        ),
        None => {
            format!("the setting `{name}` is required: specify --{flag}, or a settings file with --config")
        }
    })
}

/// Returns the shell-escaped name by which this program was invoked, for suggested commands that users can
/// paste.
pub fn program_name() -> String {
    let argv0 = std::env::args_os().next().unwrap_or_else(|| "ullage".into());
    shell::word(&argv0.to_string_lossy())
}

/// Formats an error with its causes, skipping any cause that the message already ends with.
pub fn format_error_chain(error: &anyhow::Error) -> String {
    let mut message = String::new();
    for cause in error.chain().map(ToString::to_string) {
        if !message.ends_with(&cause) {
            let separator = if message.is_empty() { "" } else { ": " };
            message = format!("{message}{separator}{cause}");
        }
    }
    message
}
