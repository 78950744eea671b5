//! The file `cloned` in the data directory, which keeps a rejected agent from starting again. A service manager
//! would otherwise restart it until the other agent is briefly offline, and the two would take turns.
//!
//! Only the file's existence matters, so damage is harmless. Without it, the leader rejects the agent again.

use super::files::replace;
use crate::error::AgentError;
use std::path::Path;

pub(super) const FILE: &str = "cloned";

/// Fails if an agent with the data directory `data` was rejected earlier.
pub(crate) fn check(data: &Path) -> Result<(), AgentError> {
    let marker = data.join(FILE);
    if marker.try_exists().map_err(AgentError::file("read", &marker))? {
        let reason =
            "this agent was rejected earlier, because another agent with the same key was running".to_owned();
        return Err(AgentError::Cloned { reason, marker });
    }
    Ok(())
}

/// Records a rejection, and returns the error that stops the agent. Blocks.
pub(crate) fn record(data: &Path, reason: String) -> AgentError {
    let marker = data.join(FILE);
    if let Err(error) = replace(&marker, format!("{reason}\n").as_bytes()) {
        tracing::error!(%error, "cannot record that this agent was rejected as a clone; do not restart it");
    }
    AgentError::Cloned { reason, marker }
}
