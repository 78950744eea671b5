//! The interface between the gateway's APIs and its data path: objects, parts, listings and settings. It
//! identifies users by ID and buckets by row, and is independent of any client protocol.
//!
//! Every call that reaches the metadata service can fail because that service rejects it or does not respond.
//! The methods document only their other errors.
//!
//! A call that changes something carries the settings versions that it was authorized under.
//! `Error::StaleSettings` means that those versions were outdated and the caches have been invalidated: the
//! caller should look up the settings, authorize the request and retry, a limited number of times.

mod admin;
mod audits;
mod backups;
mod checkout;
mod classes;
mod copy;
mod delete_bucket;
mod deletion_delay;
pub mod edit;
pub mod encryption;
mod fat;
pub mod grants;
pub mod identity;
mod imports;
mod ledgers;
pub mod lifecycle;
pub mod lock;
mod metad;
mod move_controls;
mod multipart;
pub mod off_site;
pub mod outbox;
mod parts;
mod placement_history;
pub mod recovery;
pub mod reports;
mod reservations;
mod sign_outs;
mod storage_proofs;
mod tagging;
mod tenant_limits;
mod traces;
mod trust;
mod users;
mod vendors;
mod versions;

pub use checkout::Offer;
pub use fat::UserObjects;
pub use imports::SourceSecret;
pub use multipart::{CompleteRequest, NewUpload};
pub use ullage_model::typed::PartSummary;
pub use versions::DeleteRequest;

use super::engine::Engine;
use super::get::hedge::HedgeBudget;
use super::get::{self, FoundVersion, Lookup, Object, ObjectName};
use super::outage::{self, LastSearch, VendorOutage};
use super::path_probes;
use super::put::finalize::Finish;
use super::put::plan::PutRequest;
use super::put::validate::VerifiedBatches;
use super::put::{PutError, Upload, put};
use super::reachability::{self, Reachability};
use super::settings::{SettingsCache, User};
use crate::cluster::agent_client::AgentClient;
use crate::cluster::flow::Flows;
use crate::cluster::kek_rotation;
use crate::cluster::key_uses::KeyUses;
use crate::cluster::metad_client::MetadClient;
use crate::cluster::paths::{PathTable, PathView};
use crate::cluster::session::{ClusterView, GatewayContext};
use crate::cluster::session_keeper::SessionKeeper;
use crate::cluster::transfers::TransferCounters;
use crate::environment::{Clock, Randomness};
use crate::error::Error;
use crate::kek::Kek;
use crate::limits::{DECODE_MEMORY, EXTENT_MEMORY, UPLOAD_ADMISSION_TIMEOUT, UPLOAD_MEMORY_DEFAULT};
use crate::memory::{Budget, BufferPool};
use crate::metrics::Metrics;
use futures::future::BoxFuture;
use std::sync::Arc;
use tokio::sync::Notify;
use ullage_model::command::SessionCommand;
use ullage_model::ids::BucketId;
use ullage_model::namespace::lookup::{ByteRange, ListReply, ListRequest};
use ullage_model::namespace::request::{Actor, BucketRef};
use ullage_model::namespace::rows::{
    BucketAccess, BucketDocumentKind, BucketRow, BucketUsageRow, VersionRow,
};
use ullage_model::query::{Query, QueryResponse};
use ullage_model::rejection::check_level;
use ullage_model::reply::Reply;
use ullage_model::typed::{Request, query, session_command};
use ullage_transport::supervisor::Supervisor;

/// The dependencies of a [`Store`].
#[derive(Clone, Debug)]
pub struct StoreParts {
    /// A human-readable name for the gateway.
    pub name: String,
    pub metad: Arc<dyn MetadClient>,
    pub agents: Arc<dyn AgentClient>,
    pub clock: Arc<dyn Clock>,
    pub random: Arc<dyn Randomness>,
    pub kek: Kek,
    pub metrics: Metrics,
    /// The memory budget for incoming bodies, in bytes.
    pub upload_memory: u64,
    /// The memory budget for read-ahead, in bytes.
    pub read_memory: u64,
    /// This gateway's own size limit for inline blobs.
    pub inline_bytes: u64,
}

/// The data path. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Store {
    engine: Arc<Engine>,
    tasks: Arc<Supervisor>,
    import_changes: Arc<Notify>,
    outbox_changes: Arc<Notify>,
    sign_outs: Arc<sign_outs::KnownSignOuts>,
}

impl Store {
    /// Opens a session and starts its background tasks. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// `Error::Rejected` if the cluster's data was sealed under another KEK.
    pub fn start(parts: StoreParts) -> BoxFuture<'static, Result<Self, Error>> {
        Box::pin(async move {
            let context = Arc::new(GatewayContext {
                metad: parts.metad,
                agents: parts.agents,
                flows: Flows::new(Arc::clone(&parts.clock)),
                clock: parts.clock,
                random: parts.random,
                kek: parts.kek,
                paths: PathTable::default(),
                transfers: TransferCounters::default(),
                key_uses: KeyUses::default(),
                metrics: parts.metrics,
                has_reached_preview: false.into(),
                supervisor: Supervisor::default(),
            });
            let keeper = SessionKeeper::open(Arc::clone(&context), parts.name).await?;
            let pipelined_bytes = ullage_transport::resources::buffer_bytes(UPLOAD_MEMORY_DEFAULT);
            let engine = Arc::new(Engine {
                settings: SettingsCache::new(Arc::clone(&context), Arc::clone(&keeper)),
                upload_memory: Budget::new(parts.upload_memory, "the gateway's upload memory is exhausted")
                    .with_timeout(UPLOAD_ADMISSION_TIMEOUT),
                pipelined_memory: Budget::new(pipelined_bytes, "too many chunks are in flight"),
                read_memory: Budget::new(parts.read_memory, "the gateway's read memory is exhausted"),
                decode_memory: Budget::new(DECODE_MEMORY, "the gateway's decoding memory is exhausted"),
                extent_memory: Budget::new(EXTENT_MEMORY, "the gateway's memory for extents is exhausted"),
                hedge_budget: HedgeBudget::default(),
                windows: Arc::default(),
                pool: Arc::new(BufferPool::new(pipelined_bytes.min(parts.upload_memory))),
                verified: VerifiedBatches::default(),
                reachability: Reachability::default(),
                last_search: LastSearch::default(),
                inline_bytes: parts.inline_bytes,
                keeper: Arc::clone(&keeper),
                context,
            });
            let tasks = Arc::new(engine.context.supervisor.sibling());
            let rotation = kek_rotation::follow_rotation(engine.context.kek.clone(), Arc::clone(&keeper));
            tasks.spawn("KEK rotation", rotation);
            tasks.spawn("session renewal", keeper.run());
            tasks.spawn("memory watch", Engine::watch_memory(Arc::clone(&engine)));
            tasks.spawn("address checks", super::address_checks::run(Arc::clone(&engine)));
            tasks.spawn("chunk conversion", super::conversion::run(Arc::clone(&engine)));
            tasks.spawn("path probes", path_probes::run(Arc::clone(&engine)));
            tasks.spawn("reachability", reachability::run(Arc::clone(&engine)));
            let sign_outs = Arc::new(sign_outs::KnownSignOuts::default());
            let retries = sign_outs::retry_pending(Arc::clone(&engine), Arc::clone(&sign_outs));
            tasks.spawn("console sign-outs", retries);
            Ok(Self {
                engine,
                tasks,
                import_changes: Arc::default(),
                outbox_changes: Arc::default(),
                sign_outs,
            })
        })
    }

    /// Closes the session gracefully. Requests that are still running fail. If the metadata service does not
    /// respond, this returns an error and the session expires later.
    pub fn shutdown(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            self.tasks.abort();
            self.engine.keeper.close().await
        })
    }

    /// Returns the supervisor of the data path's background tasks.
    #[must_use]
    pub fn tasks(&self) -> &Supervisor {
        &self.tasks
    }

    /// Returns the cache of buckets and users.
    #[must_use]
    pub fn settings_cache(&self) -> &SettingsCache {
        &self.engine.settings
    }

    /// Returns a random number for a new version ID.
    #[must_use]
    pub fn random_number(&self) -> u64 {
        self.engine.context.random.number()
    }

    /// Returns whether the gateway has a live session.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        !self.engine.keeper.session().has_ended()
    }

    /// Returns whether the gateway's latest session belongs to the preview of a restore.
    #[must_use]
    pub fn is_preview(&self) -> bool {
        self.engine.keeper.is_preview()
    }

    /// Returns whether a quorum of the metadata service has responded recently.
    #[must_use]
    pub fn reaches_quorum(&self) -> bool {
        self.engine.keeper.reaches_quorum()
    }

    /// Returns why this gateway can use no vendor, or `None` if it can use one.
    pub fn vendor_outage(&self) -> BoxFuture<'_, Result<Option<VendorOutage>, Error>> {
        Box::pin(outage::find(&self.engine))
    }

    /// Returns the latest known state of the cluster: vendors, classes and inlining.
    #[must_use]
    pub fn view(&self) -> Arc<ClusterView> {
        self.engine.keeper.session().view()
    }

    /// Returns this gateway's measurements of its path to each vendor.
    #[must_use]
    pub fn paths(&self) -> Vec<PathView> {
        let context = &self.engine.context;
        let states = self.view().states();
        let paths = context.paths.view(&states, context.clock.monotonic());
        paths
            .into_iter()
            .map(|path| path.with_link_rates(&context.flows))
            .collect()
    }

    /// Stores a body as an object or as a part of a multipart upload, depending on how `upload` finishes. See
    /// [`put`].
    pub async fn put<U: Upload>(
        &self,
        request: &PutRequest,
        upload: &mut U,
    ) -> Result<<U::Finish as Finish>::Output, PutError<U::Rejection>> {
        put(&self.engine, request, upload).await
    }

    /// Returns the metadata of the version that `name` refers to.
    ///
    /// # Errors
    /// If the key is not found, fails with `Rejected(NoSuchBucket)` if the bucket was deleted, or with
    /// `StaleSettings` if it was recreated.
    pub async fn head(&self, bucket: &BucketRow, name: &ObjectName) -> Result<Lookup<FoundVersion>, Error> {
        self.head_with_part(bucket, name, None).await
    }

    /// Like [`Store::head`], but also returns information about `part`, if it is given and exists.
    pub async fn head_with_part(
        &self,
        bucket: &BucketRow,
        name: &ObjectName,
        part: Option<u32>,
    ) -> Result<Lookup<FoundVersion>, Error> {
        let version = get::head(&self.engine, bucket.versioning, name, part).await?;
        self.confirm_absence(bucket, version).await
    }

    /// Opens the version that `name` refers to for reading. `range` is the range that is most likely to be
    /// read; its locations are fetched together with the version.
    ///
    /// # Errors
    /// The same as [`Store::head`].
    pub async fn open(
        &self,
        bucket: &BucketRow,
        name: ObjectName,
        range: ByteRange,
    ) -> Result<Lookup<Object>, Error> {
        let object = get::open(&self.engine, bucket.versioning, name, range).await?;
        self.confirm_absence(bucket, object).await
    }

    /// Returns a page of a bucket's keys. If the page is empty, this can fail like [`Store::head`].
    pub async fn list(&self, bucket: &BucketRow, request: ListRequest) -> Result<ListReply, Error> {
        let page = self.query(query::List(request)).await?;
        if page.objects.is_empty() && page.common_prefixes.is_empty() {
            self.engine.settings.confirm_bucket(bucket).await?;
        }
        Ok(page)
    }

    /// Creates a bucket.
    ///
    /// # Errors
    /// `Rejected(BucketExists)` if the name is taken.
    pub async fn create_bucket(
        &self,
        actor: Actor,
        name: &str,
        region: &str,
        access: BucketAccess,
    ) -> Result<BucketId, Error> {
        let command = session_command::CreateBucket {
            actor,
            name: name.to_owned(),
            region: region.to_owned(),
            access,
            now: self.engine.context.clock.wall(),
        };
        self.engine.settings.invalidate_bucket(name);
        self.submit_as(command, actor).await
    }

    /// Returns the current version of a bucket's settings document, bypassing the cache. If there is none,
    /// this can fail like [`Store::head`].
    pub async fn bucket_document(
        &self,
        bucket: &BucketRow,
        kind: BucketDocumentKind,
    ) -> Result<Option<String>, Error> {
        let query = query::BucketDocument {
            bucket: bucket.bucket,
            kind,
        };
        let found = self.query(query).await?;
        if found.is_none() {
            self.engine.settings.confirm_bucket(bucket).await?;
        }
        Ok(found)
    }

    /// Sets or deletes one of a bucket's settings documents.
    pub async fn set_bucket_document(
        &self,
        actor: Actor,
        bucket: BucketRef,
        kind: BucketDocumentKind,
        document: Option<String>,
    ) -> Result<(), Error> {
        let command = session_command::SetBucketDocument {
            actor,
            bucket,
            kind,
            document,
        };
        self.change_bucket(command, actor, bucket).await
    }

    /// Returns the buckets whose names start with `prefix` and sort after `after`, in name order, and whether
    /// there are more.
    pub async fn buckets(
        &self,
        prefix: String,
        after: Option<String>,
        limit: usize,
    ) -> Result<(Vec<BucketRow>, bool), Error> {
        self.query(query::Buckets { prefix, after, limit }).await
    }

    /// Returns the exact usage of a bucket.
    pub async fn usage(&self, bucket: BucketId) -> Result<BucketUsageRow, Error> {
        let usage = self.usage_of(vec![bucket]).await?;
        usage.first().copied().ok_or(Error::UnexpectedResponse("usage"))
    }

    /// Returns the exact usage of each of at most `LIST_PAGE_KEYS_MAX` buckets.
    pub async fn usage_of(&self, buckets: Vec<BucketId>) -> Result<Vec<BucketUsageRow>, Error> {
        self.query(query::Usage(buckets)).await
    }

    /// Returns the cached user of an access key. See [`SettingsCache::user`].
    pub async fn user(&self, access_key: &str) -> Result<Arc<User>, Error> {
        self.engine.settings.user(access_key).await
    }

    /// Returns the locations of all copies of a version's chunks, starting at byte `offset`. The result is
    /// empty at the end of the version.
    pub async fn locate(
        &self,
        version: &VersionRow,
        offset: u64,
    ) -> Result<Vec<ullage_model::namespace::lookup::LocatedSpan>, Error> {
        let bytes = version.bytes.saturating_sub(offset);
        match get::source_of(version) {
            Some(source) if bytes > 0 => {
                self.query(query::Locate {
                    source,
                    offset,
                    bytes,
                })
                .await
            }
            _ => Ok(Vec::new()),
        }
    }

    /// Refreshes the view of the cluster without waiting for the next session renewal, for example after a
    /// class was changed through this gateway.
    pub async fn refresh(&self) -> Result<(), Error> {
        self.engine.keeper.renew().await
    }

    /// Rejects a request that needs format level `needed`, if the cluster is below it. A view that shows a lower level is
    /// refreshed first, because another gateway may have just finalized the upgrade.
    async fn require_level(&self, needed: u32) -> Result<(), Error> {
        if self.view().format_level < needed {
            Box::pin(self.refresh()).await?;
        }
        Ok(check_level(self.view().format_level, needed)?)
    }

    /// Queries the replicated state, if the cluster's format level supports the query.
    pub async fn query<Q: Request<Query>>(&self, query: Q) -> Result<Q::Response, Error> {
        Ok(Q::extract(self.query_untyped(query.into_message()).await?)?)
    }

    fn query_untyped(&self, query: Query) -> BoxFuture<'_, Result<QueryResponse, Error>> {
        Box::pin(async move {
            self.require_level(query.level()).await?;
            let session = self.engine.keeper.live_session().await?;
            Ok(session.query(query).await?.response)
        })
    }

    async fn submit_as<C: Request<SessionCommand>>(
        &self,
        command: C,
        actor: Actor,
    ) -> Result<C::Response, Error> {
        let bucket = BucketRef {
            bucket: BucketId(0),
            settings_version: 0,
        };
        self.submit(command, Some((actor, bucket))).await
    }

    /// Submits a change to a bucket's settings. The cached settings are invalidated even after an error, because the
    /// change may have been applied.
    async fn change_bucket<C: Request<SessionCommand>>(
        &self,
        command: C,
        actor: Actor,
        bucket: BucketRef,
    ) -> Result<C::Response, Error> {
        let result = self.submit(command, None).await;
        self.engine.settings.invalidate(actor.user, bucket.bucket);
        result
    }

    /// Submits a command that is not tied to a particular session. If it was not applied because the session
    /// had ended, it is resubmitted under the next session.
    async fn submit<C: Request<SessionCommand>>(
        &self,
        command: C,
        settings: Option<(Actor, BucketRef)>,
    ) -> Result<C::Response, Error> {
        Ok(C::extract(
            self.submit_untyped(command.into_message(), settings).await?,
        )?)
    }

    fn submit_untyped(
        &self,
        command: SessionCommand,
        settings: Option<(Actor, BucketRef)>,
    ) -> BoxFuture<'_, Result<Reply, Error>> {
        Box::pin(async move {
            let keeper = &self.engine.keeper;
            let mut result = keeper.live_session().await?.submit(command.clone()).await;
            if result == Err(Error::SessionLost) {
                result = keeper.live_session().await?.submit(command).await;
            }
            if let (Err(Error::StaleSettings), Some((actor, bucket))) = (&result, settings) {
                self.engine.settings.invalidate(actor.user, bucket.bucket);
            }
            result
        })
    }

    /// If nothing was found, checks whether the bucket was deleted or recreated since it was cached.
    async fn confirm_absence<T>(&self, bucket: &BucketRow, found: Lookup<T>) -> Result<Lookup<T>, Error> {
        if matches!(found, Lookup::NotFound) {
            self.engine.settings.confirm_bucket(bucket).await?;
        }
        Ok(found)
    }
}
