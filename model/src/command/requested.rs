//! Wraps a session command together with its origin. The outbox carries the command as bytes; only this layer
//! decodes them.

use crate::codec::{decode, encode};
use crate::command::SessionCommand;
use crate::namespace::outbox::{CommandWithOrigin, OutboxCommand};
use crate::origin::Origin;
use crate::rejection::{ClusterReason, Rejection};

impl CommandWithOrigin {
    /// Wraps `command`, which must not itself be an outbox command.
    #[must_use]
    pub fn new(origin: Origin, command: &SessionCommand) -> Self {
        Self {
            origin,
            command: encode(command),
        }
    }

    pub(crate) fn command(&self) -> Result<SessionCommand, Rejection> {
        match decode(&self.command) {
            Ok(SessionCommand::Outbox(_)) | Err(_) => Err(ClusterReason::WrappedCommand.into()),
            Ok(command) => Ok(command),
        }
    }
}

impl OutboxCommand {
    /// Returns whether the command makes the metadata grow. `other` makes the same check for a wrapped
    /// command.
    #[must_use]
    pub fn adds_data(&self, other: fn(&crate::command::SessionCommand) -> bool) -> bool {
        match self {
            Self::Requested(requested) => requested.command().is_ok_and(|command| other(&command)),
            Self::Configure { configuration, .. } => !configuration.rules.targets().is_empty(),
            Self::StartResync { .. } | Self::ContinueResync(_) => true,
            _ => false,
        }
    }
}
