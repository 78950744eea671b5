//! Copies objects and parts by reference, within the FAT.

use super::Store;
use crate::error::Error;
use ullage_model::command::SessionCommand;
use ullage_model::namespace::request::{Actor, BucketRef, CopyObject, CopyPart};
use ullage_model::typed::{Request, StoredVersion, session_command};

impl Store {
    /// Creates a version that refers to the data of another version, without reading any data.
    ///
    /// # Errors
    /// `Rejected(SourceChanged)` if the source is now a different version.
    pub async fn copy(&self, copy: CopyObject) -> Result<StoredVersion, Error> {
        let (actor, source, target) = (copy.actor, copy.source, copy.target);
        let command = session_command::CopyObject(copy);
        self.submit_copy(command, actor, source, target).await
    }

    /// Creates a part that refers to data of an object, without reading any data.
    ///
    /// # Errors
    /// `Rejected(SourceChanged)` if the source is now a different version, or `Rejected(TooManyExtents)` if
    /// the data must be copied byte by byte instead.
    pub async fn copy_part(&self, copy: CopyPart) -> Result<(), Error> {
        let (actor, source, target) = (copy.actor, copy.source, copy.target);
        let command = session_command::CopyPart(copy);
        self.submit_copy(command, actor, source, target).await
    }

    /// `StaleSettings` does not identify the outdated bucket, so it invalidates both.
    async fn submit_copy<C: Request<SessionCommand>>(
        &self,
        command: C,
        actor: Actor,
        source: BucketRef,
        target: BucketRef,
    ) -> Result<C::Response, Error> {
        let copied = self.submit(command, Some((actor, target))).await;
        if matches!(copied, Err(Error::StaleSettings)) {
            self.engine.settings.invalidate(actor.user, source.bucket);
        }
        copied
    }
}
