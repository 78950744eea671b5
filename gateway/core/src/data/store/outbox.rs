//! Commands and queries for notifications and replication.

use super::Store;
use crate::data::get::{self, Lookup, Object, ObjectName};
use crate::error::Error;
use ullage_model::ids::TargetId;
use ullage_model::ids::{BucketId, SessionId};
use ullage_model::namespace::lookup::ByteRange;
use ullage_model::namespace::outbox::{
    Configuration, ConfigurationKind, Entry, OutboxCommand, Overview, TargetRow,
};
use ullage_model::namespace::rows::{Versioning, WrappedKey};
use ullage_model::typed::{outbox_query, session_command};
use zeroize::Zeroizing;

impl Store {
    /// Submits a command that changes targets, rules or queues.
    pub async fn change_outbox(&self, command: OutboxCommand) -> Result<(), Error> {
        let settings = match command {
            OutboxCommand::Configure { actor, bucket, .. } => Some((actor, bucket)),
            _ => None,
        };
        let result = self
            .submit(session_command::Outbox(Box::new(command)), settings)
            .await;
        if let Some((actor, bucket)) = settings {
            self.engine.settings.invalidate(actor.user, bucket.bucket);
        }
        self.outbox_changes.notify_one();
        result
    }

    /// Waits until this gateway has submitted an outbox command.
    pub async fn outbox_changed(&self) {
        self.outbox_changes.notified().await;
    }

    /// Returns all targets and resyncs.
    pub async fn outbox(&self) -> Result<Overview, Error> {
        self.query(outbox_query::Overview).await
    }

    /// Returns up to `limit` entries of a queue with their numbers, starting at number `from`.
    pub async fn outbox_entries(
        &self,
        target: TargetId,
        from: u64,
        limit: usize,
    ) -> Result<Vec<(u64, Entry)>, Error> {
        self.query(outbox_query::Entries { target, from, limit }).await
    }

    /// Returns a bucket's notification or replication configuration, if it has one.
    pub async fn outbox_configuration(
        &self,
        bucket: BucketId,
        kind: ConfigurationKind,
    ) -> Result<Option<Configuration>, Error> {
        self.query(outbox_query::Configuration(bucket, kind)).await
    }

    /// Returns whether `session`, which has claimed a queue, is this gateway's live session.
    #[must_use]
    pub fn holds_claim(&self, session: Option<SessionId>) -> bool {
        let own = self.engine.keeper.session();
        session == Some(own.id) && !own.has_ended()
    }

    /// Opens a version for replication. A deleted bucket is treated as empty.
    pub async fn open_replicated(&self, name: ObjectName, range: ByteRange) -> Result<Lookup<Object>, Error> {
        get::open(&self.engine, Versioning::Enabled, name, range).await
    }

    /// Seals a target's secret, bound to the target's name and URL.
    #[must_use]
    pub fn seal_target_secret(&self, target: &TargetRow, secret: &str) -> WrappedKey {
        let context = &self.engine.context;
        context
            .kek
            .seal_secret(&target.secret_name(), secret, &*context.random)
    }

    /// Returns a target's secret, if it has one.
    ///
    /// # Errors
    /// Fails if the secret was sealed under another KEK or for another target.
    pub fn target_secret(&self, target: &TargetRow) -> Result<Option<Zeroizing<String>>, Error> {
        let kek = &self.engine.context.kek;
        target
            .secret
            .as_ref()
            .map(|sealed| kek.open_secret(&target.secret_name(), sealed))
            .transpose()
    }
}
