//! The writes and deletes that a store has acknowledged, and their comparison with what it serves.

use super::copies::Copies;
use super::outcome::Violation;
use crate::admin_json::Admin;
use crate::content::Content;
use crate::daemon::ready_deadline;
use crate::history::{History, Outcome, State};
use crate::http1::Body;
use crate::retry::Fault;
use crate::s3::{Request, Response, S3, elements};
use crate::seed::generator;
use crate::settle;
use anyhow::{Context as _, ensure};
use rand::RngExt as _;
use rand::rngs::StdRng;
use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};
use ullage_admin_api::fat::GetFatObject;

pub(super) const BUCKET: &str = "ledger";
const KEYS: u32 = 20;
const BATCH_OPERATIONS: u32 = 14;
/// Stored in the version's row, inline in a blob file, and in chunks of one or several frames.
const LENGTHS: [u64; 6] = [100, 3000, 5000, 9000, 34_000, 70_000];
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Ledger {
    random: StdRng,
    lengths: &'static [u64],
    history: History,
    /// Everything in `history`, in order.
    operations: Vec<Operation>,
    /// The chunks of each object that was written before the fault.
    chunks: BTreeMap<String, Vec<String>>,
}

struct Operation {
    key: String,
    state: State,
    /// The Unix time of its acknowledgement. It is `None` without one, and once a restore may have undone it.
    acknowledged_ms: Option<u64>,
}

impl Ledger {
    pub(super) fn new(seed: u64) -> Self {
        Self::with_lengths(seed, &LENGTHS)
    }

    pub(super) fn with_lengths(seed: u64, lengths: &'static [u64]) -> Self {
        Self {
            lengths,
            operations: Vec::new(),
            random: generator(seed, 3),
            history: History::default(),
            chunks: BTreeMap::new(),
        }
    }

    /// Writes, overwrites and deletes objects in an undamaged store. Retries only if there is a `fault`.
    pub(super) async fn write_batch(&mut self, s3: &S3, fault: Option<Fault>) -> anyhow::Result<()> {
        for _ in 0..BATCH_OPERATIONS {
            let key = format!("key-{}", self.random.random_range(0..KEYS));
            let length = self.lengths[self.random.random_range(0..self.lengths.len())];
            let exists = self.history.allowed(&key).confirmed != State::Absent;
            let state = if exists && self.random.random() {
                State::Absent
            } else {
                State::Holds(Content::new(self.random.random(), &key, length))
            };
            self.record_attempt(&key, state);
            settle::during(fault, ready_deadline(), async || match state {
                State::Absent => s3.delete(BUCKET, &key).await,
                State::Holds(content) => s3.put(BUCKET, &key, Body::Content(content)).await,
            })
            .await?;
            self.record_acknowledgement()?;
        }
        Ok(())
    }

    /// Writes an inline and a chunked object to a damaged store. Repeating this with the same `prefix` writes the same data.
    pub(super) async fn write_new(&mut self, s3: &S3, prefix: &str) -> anyhow::Result<()> {
        for length in [200, 6000] {
            let key = format!("{prefix}-{length}");
            let content = Content::new(0, &key, length);
            let state = State::Holds(content);
            if self.history.allowed(&key).confirmed != state {
                self.record_attempt(&key, state);
                send(s3, &Request::object("PUT", BUCKET, &key), Body::Content(content))
                    .await?
                    .expect(200)?;
                self.record_acknowledgement()?;
            }
        }
        Ok(())
    }

    fn record_attempt(&mut self, key: &str, state: State) {
        self.history.record(key, state, Outcome::Unknown);
        self.operations.push(Operation {
            key: key.to_owned(),
            state,
            acknowledged_ms: None,
        });
    }

    fn record_acknowledgement(&mut self) -> anyhow::Result<()> {
        let last = self.operations.last_mut().context("nothing was attempted")?;
        last.acknowledged_ms = Some(now_ms()?);
        self.history.record(&last.key, last.state, Outcome::Acknowledged);
        Ok(())
    }

    /// Allows each key to have any state that it has had since the Unix time `time_ms`. Returns whether that affects a write.
    pub(super) fn accept_loss_since(&mut self, time_ms: u64) -> bool {
        self.history = self.as_of(time_ms).history;
        let mut has_loss = false;
        for operation in &mut self.operations {
            has_loss |= operation.acknowledged_ms.take_if(|at| *at >= time_ms).is_some();
        }
        has_loss
    }

    /// Returns a ledger for checking a state that has every write from before `time_ms`, and may have later ones.
    pub(super) fn as_of(&self, time_ms: u64) -> Self {
        let mut earlier = Self::with_lengths(0, self.lengths);
        for operation in &self.operations {
            let outcome = match operation.acknowledged_ms {
                Some(at) if at < time_ms => Outcome::Acknowledged,
                _ => Outcome::Unknown,
            };
            earlier.history.record(&operation.key, operation.state, outcome);
        }
        earlier
    }

    pub(super) async fn record_chunks(&mut self, admin: &Admin) -> anyhow::Result<()> {
        for (key, _) in self
            .history
            .keys()
            .filter(|(_, it)| it.confirmed != State::Absent)
        {
            let chunks = settle::until(ready_deadline(), async || chunks_of(admin, key).await).await?;
            self.chunks.insert(key.to_owned(), chunks);
        }
        Ok(())
    }

    /// Returns the chunks of the objects that were acknowledged after the fault, as far as the damaged store names them.
    pub(super) async fn later_chunks(&self, admin: &Admin) -> Vec<String> {
        let mut later = Vec::new();
        for (key, allowed) in self.history.keys() {
            if allowed.confirmed != State::Absent
                && !self.chunks.contains_key(key)
                && let Ok(Ok(chunks)) = tokio::time::timeout(REQUEST_TIMEOUT, chunks_of(admin, key)).await
            {
                later.extend(chunks);
            }
        }
        later
    }

    pub(super) fn chunks(&self) -> impl Iterator<Item = &String> {
        self.chunks.values().flatten()
    }

    /// Returns whether the fault has destroyed every copy of a chunk.
    pub(super) fn has_destroyed_chunk(&self, survivors: &Copies) -> bool {
        self.chunks().any(|chunk| survivors.of(chunk) == 0)
    }

    /// Lists the bucket and reads every key. The error is a [`Violation`] if a response is wrong rather than missing.
    pub(super) async fn check(&self, s3: &S3, survivors: &Copies) -> anyhow::Result<()> {
        let may_fail = |key: &str| match self.chunks.get(key) {
            Some(chunks) => chunks.iter().any(|chunk| survivors.of(chunk) == 0),
            None => self.has_destroyed_chunk(survivors),
        };
        self.check_except(s3, may_fail).await.map(drop)
    }

    /// As [`Ledger::check`], but the caller decides which reads may fail. Returns whether all have succeeded.
    pub(super) async fn check_except(
        &self,
        s3: &S3,
        may_fail: impl Fn(&str) -> bool,
    ) -> anyhow::Result<bool> {
        let listing = send(s3, &Request::object("GET", BUCKET, ""), Body::Empty).await?;
        ensure!(
            listing.status() != 404,
            Violation::Lost.with("the bucket does not exist")
        );
        let listed = elements(&listing.expect(200)?.body, "Key");
        for key in &listed {
            let allowed = self.history.allowed(key);
            ensure!(
                allowed.confirmed != State::Absent || !allowed.in_doubt.is_empty(),
                Violation::WrongData.with(format!("{key} is listed, but was deleted or never written"))
            );
        }
        for (key, allowed) in self.history.keys() {
            ensure!(
                allowed.permits(State::Absent) || listed.iter().any(|it| it == key),
                Violation::Lost.with(format!("{key} is not listed"))
            );
        }
        // This is a separate loop, so that a failed read cannot hide a key that is missing from the listing.
        let mut is_readable = true;
        for (key, _) in self.history.keys() {
            match self.read(s3, key).await {
                Err(error) if may_fail(key) && !error.is::<Violation>() => is_readable = false,
                result => result?,
            }
        }
        Ok(is_readable)
    }

    async fn read(&self, s3: &S3, key: &str) -> anyhow::Result<()> {
        let allowed = self.history.allowed(key);
        let response = send(s3, &Request::object("GET", BUCKET, key), Body::Empty).await?;
        if response.status() == 404 {
            ensure!(
                allowed.permits(State::Absent),
                Violation::Lost.with(format!("{key} returns 404"))
            );
            return Ok(());
        }
        let body = response.expect(200)?.body;
        let mut states = allowed.in_doubt.iter().chain([&allowed.confirmed]);
        ensure!(
            states.any(|state| matches!(state, State::Holds(content) if content.to_vec() == body)),
            Violation::WrongData.with(format!(
                "{key} returns {} bytes instead of {allowed:?}",
                body.len()
            ))
        );
        Ok(())
    }
}

pub(super) fn now_ms() -> anyhow::Result<u64> {
    Ok(u64::try_from(UNIX_EPOCH.elapsed()?.as_millis())?)
}

/// Checks that a preview rejects a write.
pub(super) async fn check_read_only(s3: &S3) -> anyhow::Result<()> {
    let request = Request::object("PUT", BUCKET, "in-preview");
    let status = send(s3, &request, Body::Empty).await?.status();
    ensure!(
        status == 503,
        Violation::WrongData.with(format!("a write to a preview got status {status}"))
    );
    Ok(())
}

async fn chunks_of(admin: &Admin, key: &str) -> anyhow::Result<Vec<String>> {
    let request = GetFatObject {
        bucket: BUCKET.to_owned(),
        key: key.to_owned(),
        version: None,
        at: None,
    };
    let chunks = admin.call(&request).await?.chunks;
    Ok(chunks.into_iter().map(|it| it.chunk).collect())
}

async fn send(s3: &S3, request: &Request<'_>, body: Body<'_>) -> anyhow::Result<Response> {
    let response = tokio::time::timeout(REQUEST_TIMEOUT, s3.send(request, body)).await;
    response.with_context(|| format!("{} /{BUCKET}/{}", request.method, request.key))?
}
