//! The agent's small files, which only its user can read and which are replaced atomically and durably.

use crate::error::AgentError;
use serde::{Serialize, de::DeserializeOwned};
use std::io;
use std::path::Path;
use ullage_files::atomic::AtomicFile;
use ullage_files::{fsync, whole_file};

/// Reads a JSON document. Returns `None` if the file does not exist.
pub(super) fn read_json<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, AgentError> {
    let text = match whole_file::read(path, whole_file::LARGE) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(AgentError::file("read", path)(error)),
    };
    serde_json::from_slice(&text)
        .map(Some)
        .map_err(|error| AgentError::Foreign {
            path: path.to_owned(),
            reason: ullage_model::parse_error::redact(&error.to_string()),
        })
}

/// Like [`read_json`], but the error for a damaged file ends with `next_step`.
pub(super) fn read_essential<T: DeserializeOwned>(
    path: &Path,
    next_step: &str,
) -> Result<Option<T>, AgentError> {
    read_json(path).map_err(|error| match error {
        AgentError::Foreign { reason, .. } => damaged(path, &reason, next_step),
        other => other,
    })
}

/// Like [`read_json`], but returns `fallback` for a damaged file.
pub(super) fn read_or_rebuild<T: DeserializeOwned>(
    path: &Path,
    fallback: T,
) -> Result<Option<T>, AgentError> {
    match read_json(path) {
        Err(error @ AgentError::Foreign { .. }) => {
            tracing::warn!(%error, "rebuilding a damaged file from the devices");
            keep_evidence(path);
            Ok(Some(fallback))
        }
        read => read,
    }
}

pub(super) fn damaged(path: &Path, cause: &str, next_step: &str) -> AgentError {
    AgentError::Foreign {
        path: path.to_owned(),
        reason: format!("it is damaged ({cause}). {next_step}"),
    }
}

/// Copies a file that is about to be replaced to `NAME.damaged`. A full disk must not prevent the repair, so a
/// failure is only logged.
pub(super) fn keep_evidence(path: &Path) {
    if let Err(error) = std::fs::copy(path, path.with_extension("damaged"))
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(path = %path.display(), %error, "cannot keep a copy of a damaged file");
    }
}

/// Durably writes a JSON document.
pub(super) fn write_json<T: Serialize>(path: &Path, value: &T) -> Result<(), AgentError> {
    let text = serde_json::to_vec_pretty(value).map_err(|error| AgentError::Foreign {
        path: path.to_owned(),
        reason: error.to_string(),
    })?;
    replace(path, &text)
}

/// Durably replaces a file. After a crash it has either the old or the new content.
pub(super) fn replace(path: &Path, bytes: &[u8]) -> Result<(), AgentError> {
    let file = AtomicFile::new(path, path.with_extension("tmp")).private();
    file.write(bytes).map_err(AgentError::file("write", path))
}

/// Creates a directory and any missing parents, and makes their directory entries durable.
pub(super) fn create_directories(path: &Path) -> Result<(), AgentError> {
    fsync::create_directories(path).map_err(AgentError::file("create", path))
}

/// Makes the entries of a directory durable.
pub(crate) fn sync_directory(path: &Path) -> Result<(), AgentError> {
    fsync::directory(path).map_err(AgentError::file("sync", path))
}
