//! The simulated clients. Each one puts (in one request or as a multipart upload), copies, gets, deletes and
//! lists a few keys through one gateway's data path, as the S3 handlers do. It records every operation and
//! its result.

mod copies;
pub mod operator;
mod parts;
mod versions;

use crate::history::{History, PendingOperation};
use crate::linearizability::{Action, Condition, Value};
use crate::progress::Requests;
use bytes::Bytes;
use rand::RngExt;
use rand::rngs::StdRng;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use ullage_gateway_core::data::get::ObjectName;
use ullage_gateway_core::data::put::finalize::{Finish, ObjectFinish};
use ullage_gateway_core::data::put::plan::PutRequest;
use ullage_gateway_core::data::put::{PutError, Upload};
use ullage_gateway_core::data::settings::bucket_ref;
use ullage_gateway_core::data::store::{DeleteRequest, Store};
use ullage_gateway_core::error::Error;
use ullage_model::checksum::Etag;
use ullage_model::ids::VersionName;
use ullage_model::namespace::lookup::{ByteRange, ListRequest};
use ullage_model::namespace::request::{Actor, Conditions, EtagMatch};
use ullage_model::namespace::rows::{BucketRow, Metadata, ROOT_USER};
use ullage_model::rejection::Rejection;

/// The bucket that all clients use.
pub const BUCKET: &str = "bucket";
/// The storage class of all objects.
pub const CLASS: &str = "STANDARD";
/// The number of keys that the clients use.
const KEYS: u64 = 8;
/// The share of the requests that change something.
const WRITE_PERCENT: i32 = 62;
/// A larger chunk is split into shards at every format level.
const STRIPE_BYTES_MIN: u64 = 128 << 10;
/// The length of a canary. No other body has it, so it identifies the canaries' chunks in the FAT.
pub const CANARY_BYTES: u64 = 65_000;
const FIRST_CANARY: Value = 1 << 40;
/// How long a client waits for a response.
pub const TIMEOUT: Duration = Duration::from_secs(25);
/// The user that all clients act as.
pub const ROOT: Actor = Actor {
    user: ROOT_USER,
    settings_version: 0,
};

pub struct Client {
    /// Unique within a run.
    pub number: usize,
    pub store: Store,
    pub history: History,
    pub random: StdRng,
    /// Whether every fourth put is large enough to be erasure-coded.
    pub writes_stripes: bool,
}

fn md5_of(value: Value) -> [u8; 16] {
    let mut md5 = [0xe7; 16];
    md5[..8].copy_from_slice(&value.to_be_bytes());
    md5
}

/// Returns the ETag of a value, from which the value can be recovered.
pub fn etag_of(value: Value) -> Etag {
    match parts::is_multipart(value) {
        true => Etag::Multipart(md5_of(value), 1),
        false => Etag::Md5(md5_of(value)),
    }
}

/// Returns the value that has this ETag.
fn value_of(etag: &Etag) -> Option<Value> {
    let (Etag::Md5(md5) | Etag::Multipart(md5, _)) = etag;
    let value = md5.first_chunk().map(|bytes| Value::from_be_bytes(*bytes))?;
    (etag_of(value) == *etag).then_some(value)
}

/// Like [`value_of`], but panics if the ETag found under `key` belongs to no value.
fn expect_value(key: &str, etag: &Etag) -> Value {
    value_of(etag).unwrap_or_else(|| panic!("{key} has an ETag that no client wrote: {etag}"))
}

/// Derives a body, including its length, from the value. Some bodies are small enough to be stored inline,
/// and some are large enough to be split into pieces.
pub fn body_of(value: Value) -> Bytes {
    let (length, mut state) = length_of(value);
    let mut body = Vec::with_capacity(usize::try_from(length).unwrap_or(0) + 8);
    while (body.len() as u64) < length {
        body.extend_from_slice(&crate::entropy::mix(&mut state).to_be_bytes());
    }
    body.truncate(usize::try_from(length).unwrap_or(0));
    Bytes::from(body)
}

/// Returns the length of a value's body, and the seed of its bytes.
fn length_of(value: Value) -> (u64, u64) {
    let mut state = value;
    let length = match crate::entropy::mix(&mut state) % 10 {
        _ if value >= FIRST_CANARY => CANARY_BYTES,
        0 => 0,
        1..5 => 1 + crate::entropy::mix(&mut state) % 4_096,
        5..9 => 4_097 + crate::entropy::mix(&mut state) % 60_000,
        _ => 65_536 + crate::entropy::mix(&mut state) % 250_000,
    };
    (length, state)
}

/// Returns a new value whose body is large enough to be erasure-coded.
pub fn fresh_large_value(history: &History) -> Value {
    loop {
        let value = history.fresh_value();
        if length_of(value).0 > STRIPE_BYTES_MIN {
            return value;
        }
    }
}

pub fn fresh_canary(history: &History) -> Value {
    FIRST_CANARY + history.fresh_value()
}

/// A request body that arrives in fragments, as it would from a socket.
struct Body<F> {
    pieces: Vec<Bytes>,
    finish: F,
}

impl<F> Body<F> {
    fn new(body: &Bytes, finish: F) -> Self {
        let mut pieces: Vec<Bytes> = body.chunks(50_000).map(|piece| body.slice_ref(piece)).collect();
        pieces.reverse();
        Self { pieces, finish }
    }
}

impl<F: Finish + Clone + Sync> Upload for Body<F> {
    type Finish = F;
    type Rejection = Infallible;

    async fn next(&mut self) -> Result<Option<Bytes>, Infallible> {
        Ok(self.pieces.pop())
    }

    async fn finish(&mut self, _stale: bool) -> Result<F, Infallible> {
        Ok(self.finish.clone())
    }
}

/// Converts a condition to the equivalent of S3's conditional headers.
fn conditions(condition: Condition) -> Conditions {
    match condition {
        Condition::Always => Conditions::default(),
        Condition::IfAbsent => Conditions {
            if_none_match: Some(EtagMatch::Any),
            ..Conditions::default()
        },
        Condition::IfValue(value) => Conditions {
            if_match: Some(EtagMatch::OneOf(vec![etag_of(value).to_string()])),
            ..Conditions::default()
        },
    }
}

fn into_error(error: PutError<Infallible>) -> Error {
    match error {
        PutError::Failed(error) => error,
        PutError::Rejected(never) => match never {},
    }
}

/// Returns whether a put took effect, or `None` if the outcome is unknown.
fn put_outcome(result: &Result<(), Error>) -> Option<bool> {
    match result {
        Ok(()) => Some(true),
        Err(Error::Rejected(Rejection::PreconditionFailed)) => Some(false),
        // Some of these errors imply that nothing was written, but the check does not rely on that.
        Err(_) => None,
    }
}

impl Client {
    /// Sends random requests until `stop` is set.
    pub async fn run(mut self, stop: Arc<AtomicBool>) {
        while !stop.load(Ordering::Relaxed) {
            let pause = self.random.random_range(1..250);
            tokio::time::sleep(Duration::from_millis(pause)).await;
            self.step(Requests::All).await;
        }
    }

    /// Sends one random request. The S3 API would keep these clients from a preview.
    pub async fn step(&mut self, requests: Requests) {
        if self.store.is_preview() {
            return;
        }
        let key = format!("key-{}", self.random.random_range(0..KEYS));
        let Ok(Ok(bucket)) = tokio::time::timeout(TIMEOUT, self.store.settings_cache().bucket(BUCKET)).await
        else {
            return;
        };
        let first = if requests == Requests::Reads {
            WRITE_PERCENT
        } else {
            0
        };
        match self.random.random_range(first..100) {
            0..24 => self.put(&bucket, &key, Condition::Always).await,
            24..32 => {
                let other = format!("key-{}", self.random.random_range(0..KEYS));
                self.copy(&bucket, &key, &other).await;
            }
            32..34 => self.abandon_upload(&bucket, &key).await,
            34..40 => self.put(&bucket, &key, Condition::IfAbsent).await,
            40..50 => match self.history.last_value(&key) {
                Some(value) => self.put(&bucket, &key, Condition::IfValue(value)).await,
                None => self.put(&bucket, &key, Condition::IfAbsent).await,
            },
            50..WRITE_PERCENT => self.delete(&bucket, &key).await,
            WRITE_PERCENT..94 => drop(self.get(&bucket, &key, None).await),
            _ => self.list(&bucket).await,
        }
    }

    /// Writes a new value and records the outcome in the history.
    pub async fn put(&self, bucket: &BucketRow, key: &str, condition: Condition) {
        let mut value = self.history.fresh_value();
        if self.writes_stripes && value.is_multiple_of(4) {
            value = fresh_large_value(&self.history);
        }
        let write = |done| Action::Write {
            value,
            condition,
            done,
        };
        let pending = self.history.begin(self.number, key, write(None));
        let result = tokio::time::timeout(TIMEOUT, self.try_put(bucket, key, value, condition)).await;
        if let Ok(result) = result {
            self.record_result(
                &pending,
                put_outcome(&result).map(|done| write(Some(done))),
                &result,
            );
        }
    }

    pub async fn try_put(
        &self,
        bucket: &BucketRow,
        key: &str,
        value: Value,
        condition: Condition,
    ) -> Result<(), Error> {
        if parts::is_multipart(value) {
            return self.put_in_parts(bucket, key, value, condition).await;
        }
        let finish = ObjectFinish {
            actor: ROOT,
            bucket: bucket_ref(bucket),
            key: key.to_owned(),
            conditions: conditions(condition),
            etag: etag_of(value),
            checksum: None,
            metadata: Metadata::default(),
        };
        self.send(value, finish).await.map(drop)
    }

    /// Uploads the body of `value`.
    async fn send<F: Finish + Clone + Sync>(&self, value: Value, finish: F) -> Result<F::Output, Error> {
        let body = body_of(value);
        let request = PutRequest {
            class: CLASS.to_owned(),
            bytes: value.is_multiple_of(2).then_some(body.len() as u64),
            request_id: value,
            reserved: None,
        };
        let mut upload = Body::new(&body, finish);
        self.store.put(&request, &mut upload).await.map_err(into_error)
    }

    async fn delete(&self, bucket: &BucketRow, key: &str) {
        let pending = self
            .history
            .begin(self.number, key, Action::Delete { existed: None });
        let deleting = self.store.delete(DeleteRequest {
            actor: ROOT,
            bucket: bucket_ref(bucket),
            key: key.to_owned(),
            version: None,
            conditions: Conditions::default(),
        });
        if let Ok(result) = tokio::time::timeout(TIMEOUT, deleting).await {
            let outcome = result.as_ref().ok().map(|deleted| Action::Delete {
                existed: Some(deleted.existed),
            });
            self.record_result(&pending, outcome, &result.map(drop));
        }
    }

    /// Reads a key, or one version of it, and returns whether the read succeeded.
    ///
    /// # Panics
    /// If the read returns bytes that were never written.
    pub async fn get(&self, bucket: &BucketRow, key: &str, version: Option<VersionName>) -> bool {
        let invoked = self.history.instant();
        match tokio::time::timeout(TIMEOUT, self.try_get(bucket, key, version)).await {
            Ok(Ok(seen)) => {
                if version.is_none() {
                    self.record_read(key, invoked, seen);
                }
                true
            }
            Ok(Err(error)) => {
                tracing::debug!(client = self.number, key, %error, "a read failed");
                false
            }
            Err(_) => false,
        }
    }

    /// Returns the value of a key without reading its chunks, and records nothing.
    pub async fn head(&self, bucket: &BucketRow, key: &str) -> Result<Option<Value>, Error> {
        let request = ListRequest {
            bucket: bucket.bucket,
            prefix: key.to_owned(),
            delimiter: String::new(),
            after: None,
            limit: 1,
        };
        let objects = self.store.list(bucket, request).await?.objects;
        let found = objects.iter().find(|(name, _)| name == key);
        Ok(found.map(|(_, row)| expect_value(key, &row.etag)))
    }

    async fn try_get(
        &self,
        bucket: &BucketRow,
        key: &str,
        version: Option<VersionName>,
    ) -> Result<Option<Value>, Error> {
        let name = ObjectName {
            bucket: bucket.bucket,
            key: key.to_owned(),
            version,
            request_id: self.history.instant(),
        };
        let range = ByteRange::From {
            first: 0,
            bytes: u64::MAX,
        };
        let Some(object) = self.store.open(bucket, name, range).await?.found() else {
            return Ok(None);
        };
        let value = expect_value(key, &object.version.etag);
        let mut body = Vec::new();
        let mut stream = object.read(0, u64::MAX);
        while let Some(bytes) = stream.next().await? {
            body.extend_from_slice(&bytes);
        }
        assert!(
            body == body_of(value),
            "{key}: the body differs from the one stored as value {value}"
        );
        Ok(Some(value))
    }

    /// Records a listing as one read of each key. The keys need not be observed at the same instant.
    async fn list(&self, bucket: &BucketRow) {
        let invoked = self.history.instant();
        let request = ListRequest {
            bucket: bucket.bucket,
            prefix: "key-".to_owned(),
            delimiter: String::new(),
            after: None,
            limit: 1000,
        };
        let Ok(Ok(page)) = tokio::time::timeout(TIMEOUT, self.store.list(bucket, request)).await else {
            return;
        };
        for number in 0..KEYS {
            let key = format!("key-{number}");
            let found = page.objects.iter().find(|(name, _)| *name == key);
            let seen = found.map(|(_, row)| expect_value(&key, &row.etag));
            self.record_read(&key, invoked, seen);
        }
    }

    /// A preview may be thrown away, so its reads are no part of the store's history.
    pub fn record_read(&self, key: &str, invoked: u64, seen: Option<Value>) {
        if !self.store.is_preview() {
            self.history.read(self.number, key, invoked, seen);
        }
    }

    fn record_result(&self, pending: &PendingOperation, outcome: Option<Action>, result: &Result<(), Error>) {
        match outcome {
            Some(action) => self.history.end(pending, action),
            None => tracing::debug!(
                client = self.number,
                ?result,
                "the outcome of an operation is unknown"
            ),
        }
    }
}
