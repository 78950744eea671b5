//! Handles the queries of gateways, which are linearizable reads. Any node serves them, except that a sole voter serves all reads of objects.
//!
//! A query that waits for the disk must delay no other. Each short query is therefore first evaluated against the cache, on the
//! caller's task. After a miss it is evaluated again on a thread of its own. A batch has only one response, so it leaves out the
//! queries for which the disk is slow, and the gateway sends each of them alone.

use super::batch_cache::BatchRowCache;
use super::gateway_calls::invalid;
use super::unavailable;
use super::witnesses::reads_objects;
use crate::node::Metad;
use crate::store::OpenState;
use futures::future::join_all;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use ullage_model::namespace::outbox::OutboxQuery;
use ullage_model::namespace::reports::ReportsQuery;
use ullage_model::query::{Query, QueryResponse, evaluate};
use ullage_model::store::{Read, StoreError};
use ullage_protocol::metad::{MetadError, QueryManyReply, QueryManyRequest, QueryReply};

/// How long a batch waits for the disk. A read from the page cache or an SSD takes less, and is not worth another request.
const BATCH_DISK_WAIT: Duration = Duration::from_millis(1);

type QueryResult = Result<QueryResponse, MetadError>;

impl Metad {
    /// Runs a linearizable query.
    ///
    /// # Errors
    /// Fails if the read cannot be confirmed or the store fails.
    pub async fn query(self: &Arc<Self>, query: Query) -> Result<QueryReply, MetadError> {
        let is_object_read = reads_objects(&query);
        let may_reveal_write = is_object_read || reports_on_objects(&query);
        if may_reveal_write {
            self.redirect_to_sole_voter()?;
        }
        if is_object_read {
            self.check_history().await?;
        }
        let index = self.group.applied_index();
        let state = self.reads.linearizable().await?;
        if is_object_read {
            // A follower may have learned of a rollback only while it caught up.
            self.reject_if_rolled_back()?;
            self.reject_if_just_founded()?;
        }
        let response = if query.reads_many_rows() {
            let permit = self.long_query()?;
            // Hold the permit until the work is done, even if the caller stops waiting.
            let work = move || {
                let result = evaluate(&state.snapshot(), &query).map_err(unavailable);
                drop(permit);
                result
            };
            self.run_blocking(work).await??
        } else {
            let cached = evaluate_cached(&state.cached_snapshot(), &query);
            match cached {
                Some(result) => result?,
                None => Box::pin(self.evaluate_from_disk(state, query)).await?,
            }
        };
        if may_reveal_write {
            self.check_read_is_protected()?;
        }
        Ok(QueryReply { index, response })
    }

    /// Runs a batch of linearizable queries.
    ///
    /// # Errors
    /// Fails if the read cannot be confirmed.
    pub async fn query_many(&self, request: QueryManyRequest) -> Result<QueryManyReply, MetadError> {
        let object_reads: Vec<bool> = request.queries.iter().map(reads_objects).collect();
        if object_reads.contains(&true) {
            self.redirect_to_sole_voter()?;
            self.wait_for_witnesses().await?;
        }
        let index = self.group.applied_index();
        let state = &self.reads.linearizable().await?;
        let cached = self.evaluate_batch_cached(state, &request.queries);
        let mut responses = Vec::with_capacity(cached.len());
        let mut disk_reads = Vec::new();
        for (position, (query, result)) in request.queries.into_iter().zip(cached).enumerate() {
            if result.is_none() && !self.is_disk_slow.load(Ordering::Relaxed) {
                disk_reads.push(async move {
                    let read = self.evaluate_from_disk(Arc::clone(state), query);
                    let result = tokio::time::timeout(BATCH_DISK_WAIT, read).await.ok();
                    result.map(|result| (position, result))
                });
            }
            responses.push(result.unwrap_or(Err(MetadError::Overloaded)));
        }
        for (position, result) in join_all(disk_reads).await.into_iter().flatten() {
            responses[position] = result;
        }
        if let Err(error) = self.check_read_is_protected() {
            for (response, _) in responses
                .iter_mut()
                .zip(object_reads)
                .filter(|(_, is_read)| *is_read)
            {
                *response = Err(error.clone());
            }
        }
        Ok(QueryManyReply { index, responses })
    }

    fn evaluate_batch_cached(&self, state: &OpenState, queries: &[Query]) -> Vec<Option<QueryResult>> {
        let snapshot = state.cached_snapshot();
        let rows = BatchRowCache::new(&snapshot);
        let history = self.reject_if_rolled_back();
        let admit = |query: &Query| {
            if query.reads_many_rows() {
                return Err(invalid(
                    "this query reads many rows and cannot be part of a batch",
                ));
            }
            if reads_objects(query) {
                history.clone()?;
                self.reject_if_just_founded()?;
            }
            Ok(())
        };
        let run = |query| match admit(query) {
            Ok(()) => evaluate_cached(&rows, query),
            Err(error) => Some(Err(error)),
        };
        queries.iter().map(run).collect()
    }

    async fn evaluate_from_disk(&self, state: Arc<OpenState>, query: Query) -> QueryResult {
        let permit = Arc::clone(&self.disk_queries).acquire_owned().await;
        let permit = permit.map_err(unavailable)?;
        let is_disk_slow = Arc::clone(&self.is_disk_slow);
        let work = move || {
            let started = Instant::now();
            let result = evaluate(&state.snapshot(), &query).map_err(unavailable);
            is_disk_slow.store(started.elapsed() > BATCH_DISK_WAIT, Ordering::Relaxed);
            drop(permit);
            result
        };
        self.run_blocking(work).await?
    }
}

/// Returns `None` if the query needs the disk.
fn evaluate_cached(rows: &impl Read, query: &Query) -> Option<QueryResult> {
    match evaluate(rows, query) {
        Err(StoreError::NotCached) => None,
        result => Some(result.map_err(unavailable)),
    }
}

/// Whether the response names objects to an operator or to another system. It must not show a write that could still be lost, but
/// is served after a rollback. None of these queries is batched.
fn reports_on_objects(query: &Query) -> bool {
    matches!(
        query,
        Query::UserObjects { .. }
            | Query::Checkout { .. }
            | Query::Reports(ReportsQuery::Page(_))
            | Query::Outbox(OutboxQuery::Entries { .. })
    )
}
