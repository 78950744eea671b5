//! Commands and questions of notifications and replication.

use super::Store;
use crate::data::get::{self, Lookup, Object, ObjectName};
use crate::error::Error;
use ullage_model::command::SessionCommand;
use ullage_model::ids::TargetId;
use ullage_model::ids::{BucketId, SessionId};
use ullage_model::namespace::lookup::ByteRange;
use ullage_model::namespace::outbox::{
    Configuration, ConfigurationKind, Entry, OutboxCommand, OutboxQuery, OutboxResponse, Overview, TargetRow,
};
use ullage_model::namespace::rows::{Versioning, WrappedKey};
use ullage_model::query::{Query, QueryResponse};
use ullage_model::reply::Reply;
use zeroize::Zeroizing;

impl Store {
    /// Has a command about targets, rules or queues decided.
    ///
    /// # Errors
    /// A refusal, or that the metadata service does not answer.
    pub async fn change_outbox(&self, command: OutboxCommand) -> Result<(), Error> {
        let settings = match command {
            OutboxCommand::Configure { actor, bucket, .. } => Some((actor, bucket)),
            _ => None,
        };
        let done = self
            .submit(SessionCommand::Outbox(Box::new(command)), settings)
            .await;
        if let Some((actor, bucket)) = settings {
            self.engine.directory.invalidate(actor.user, bucket.bucket);
        }
        expect_answer!(done?, Reply::Done => (), "a change of the outbox")
    }

    /// All targets and resyncs.
    ///
    /// # Errors
    /// When the metadata service does not answer, or its format level has none.
    pub async fn outbox(&self) -> Result<Overview, Error> {
        let answer = self.ask_outbox(OutboxQuery::Overview).await?;
        expect_answer!(answer, OutboxResponse::Overview(overview) => overview, "targets")
    }

    /// Up to `limit` entries of a queue with their numbers, from number `from` on.
    ///
    /// # Errors
    /// As [`Store::outbox`].
    pub async fn outbox_entries(
        &self,
        target: TargetId,
        from: u64,
        limit: usize,
    ) -> Result<Vec<(u64, Entry)>, Error> {
        let answer = self
            .ask_outbox(OutboxQuery::Entries { target, from, limit })
            .await?;
        expect_answer!(answer, OutboxResponse::Entries(entries) => entries, "entries of a queue")
    }

    /// A bucket's notifications or its replication, if set.
    ///
    /// # Errors
    /// As [`Store::outbox`].
    pub async fn outbox_configuration(
        &self,
        bucket: BucketId,
        kind: ConfigurationKind,
    ) -> Result<Option<Configuration>, Error> {
        let answer = self.ask_outbox(OutboxQuery::Configuration(bucket, kind)).await?;
        expect_answer!(answer, OutboxResponse::Configuration(found) => found, "a configuration")
    }

    async fn ask_outbox(&self, query: OutboxQuery) -> Result<OutboxResponse, Error> {
        expect_answer!(self.query(Query::Outbox(query)).await?, QueryResponse::Outbox(answer) => *answer, "the outbox")
    }

    /// Whether a queue that `session` has claimed is this gateway's.
    #[must_use]
    pub fn holds_claim(&self, session: Option<SessionId>) -> bool {
        let own = self.engine.keeper.session();
        session == Some(own.id) && !own.has_ended()
    }

    /// A version that is replicated, ready to be read. There is nothing in a bucket that is gone.
    ///
    /// # Errors
    /// When the metadata service does not answer.
    pub async fn open_replicated(&self, name: ObjectName, range: ByteRange) -> Result<Lookup<Object>, Error> {
        get::open(&self.engine, Versioning::Enabled, name, range).await
    }

    /// Seals a target's secret, bound to its name and its URL.
    #[must_use]
    pub fn seal_target_secret(&self, target: &TargetRow, secret: &str) -> WrappedKey {
        let context = &self.engine.context;
        context
            .kek
            .seal_secret(&target.secret_name(), secret, &*context.random)
    }

    /// A target's secret, if it has one.
    ///
    /// # Errors
    /// When it was sealed under another key or for another target.
    pub fn target_secret(&self, target: &TargetRow) -> Result<Option<Zeroizing<String>>, Error> {
        let kek = &self.engine.context.kek;
        target
            .secret
            .as_ref()
            .map(|sealed| kek.open_secret(&target.secret_name(), sealed))
            .transpose()
    }
}
