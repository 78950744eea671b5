//! Wraps the commands with which an import changes its buckets.

use crate::codec::{decode, encode};
use crate::command::SessionCommand;
use crate::namespace::import::{ImportCommand, ImportWrite, ReportEntry, Run};
use crate::namespace::request::DeleteObject;
use crate::origin::SourceVersion;
use crate::rejection::{ClusterReason, Rejection};

impl SessionCommand {
    /// Returns the command as an import must submit it. `version` and `warning` are used only if the command creates a
    /// version or delete marker. Commands for space and chunks are returned unchanged.
    #[must_use]
    pub fn for_import(self, run: Run, version: Option<SourceVersion>, warning: Option<&ReportEntry>) -> Self {
        if !self.is_import_write() {
            return self;
        }
        Self::Import(Box::new(ImportCommand::Write(ImportWrite {
            run,
            version: version.filter(|_| self.creates_version()),
            warning: warning.filter(|_| self.creates_version()).cloned(),
            command: encode(&self),
        })))
    }

    fn creates_version(&self) -> bool {
        matches!(
            self,
            Self::FinalizeObject(_)
                | Self::CompleteUpload(_)
                | Self::DeleteObject(DeleteObject { version: None, .. })
        )
    }

    fn is_import_write(&self) -> bool {
        self.creates_version()
            || matches!(
                self,
                Self::DeleteObject(_)
                    | Self::CreateUpload { .. }
                    | Self::FinalizePart(_)
                    | Self::CompleteSlice(_)
                    | Self::AbortUpload { .. }
                    | Self::SetBucketDocument { .. }
                    | Self::SetVersioning { .. }
                    | Self::SetBucketAccess { .. }
                    | Self::Lock(_)
                    | Self::Grants(_)
                    | Self::Lifecycle(_)
            )
    }
}

impl ImportWrite {
    pub(crate) fn command(&self) -> Result<SessionCommand, Rejection> {
        let is_valid =
            |it: &SessionCommand| it.is_import_write() && it.creates_version() == self.version.is_some();
        let command = decode(&self.command).ok().filter(is_valid);
        command.ok_or_else(|| ClusterReason::WrappedCommand.into())
    }
}

impl ImportCommand {
    /// Returns whether the command makes the metadata grow. `other` makes the same check for a wrapped command.
    #[must_use]
    pub fn adds_data(&self, other: fn(&SessionCommand) -> bool) -> bool {
        match self {
            Self::Write(write) => {
                write.version.is_some() || write.command().is_ok_and(|command| other(&command))
            }
            Self::Checkpoint { problems, .. } => !problems.is_empty(),
            Self::Start(_) | Self::AdoptBucket { .. } | Self::SetMetadata { .. } => true,
            _ => false,
        }
    }
}
