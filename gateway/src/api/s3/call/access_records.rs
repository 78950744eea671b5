//! Builds the access log records of a request. It only uses buckets that the request has already loaded or
//! that are cached, so a request that is not logged costs no extra round trip.

use super::progress::Progress;
use super::{Call, OperationResponse};
use crate::api::context::ApiContext;
use crate::proxies::Peer;
use crate::workers::access_log::logging_of;
use crate::workers::access_log::record::{self, Record, Signer, Subject};
use futures::{StreamExt as _, TryStreamExt as _};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method};
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use ullage_gateway_core::data::settings::Bucket;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::namespace::rows::BucketDocumentKind;
use ullage_s3_protocol::responses::DeleteOutcome;
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_protocol::website::ERROR_CODE;
use ullage_s3_protocol::{ErrorCode, Head, Reply, RequestIds};

/// Access log and requester-pays data, collected while a request runs.
#[derive(Debug, Default)]
pub(crate) struct AccessRecords(Mutex<AccessRecordsState>);

#[derive(Debug, Default)]
struct AccessRecordsState {
    /// Whether the request got far enough to become a [`Call`].
    has_call: bool,
    /// Whether the requester pays for the request.
    is_charged: bool,
    signer: Signer,
    subjects: Vec<Subject>,
}

impl AccessRecords {
    fn state(&self) -> MutexGuard<'_, AccessRecordsState> {
        self.0.lock()
    }
}

/// Records a call, whether it succeeded or failed.
pub(crate) fn record_call(call: &Call<'_>) {
    let mut state = call.progress.access_records.state();
    state.has_call = true;
    let head = call.request.effective_head;
    if let Some(bucket) = head.bucket().and_then(|name| cached_bucket(call, name)) {
        state.is_charged = is_charged(call, &bucket);
        if is_logged(&bucket) {
            let operation = record::operation(call.request.head.method(), call.operation);
            state.subjects.push(subject_of(head, bucket, operation));
        }
    }
    if matches!(call.operation, "CopyObject" | "UploadPartCopy")
        && let Some(source) = call.needs().iter().find(|need| need.of_existing)
        && let Some(bucket) = cached_bucket(call, &source.bucket)
    {
        state.is_charged |= is_charged(call, &bucket);
        state.subjects.extend(is_logged(&bucket).then(|| Subject {
            bucket,
            operation: record::operation(&Method::PUT, call.operation) + "_GET",
            key: source.key.clone(),
            version: source.details.version.clone(),
            outcome: None,
        }));
    }
    if !state.subjects.is_empty() {
        state.signer = Signer {
            name: call.caller.principal().arn(),
            scheme: call.request.scheme,
            version: call.request.signature,
        };
    }
}

/// Records the outcome for each key of a DeleteObjects request.
pub(crate) fn record_deletes(call: &Call<'_>, bucket: &str, deletes: &[DeleteOutcome]) {
    let Some(bucket) = cached_bucket(call, bucket).filter(is_logged) else {
        return;
    };
    let subjects = deletes.iter().map(|delete| Subject {
        bucket: Arc::clone(&bucket),
        operation: "BATCH.DELETE.OBJECT".to_owned(),
        key: Some(delete.key.clone()),
        version: delete.version_id.clone(),
        outcome: Some(match &delete.outcome {
            Ok(_) => (204, None),
            Err(error) => (error.status().as_u16(), Some(error.code().as_str().to_owned())),
        }),
    });
    call.progress.access_records.state().subjects.extend(subjects);
}

fn cached_bucket(call: &Call<'_>, name: &str) -> Option<Arc<Bucket>> {
    let admitted = call
        .admitted
        .get()
        .map(|admission| &admission.bucket)
        .filter(|bucket| bucket.name == name);
    admitted
        .cloned()
        .or_else(|| call.store.settings_cache().bucket_last_seen(name))
}

fn is_logged(bucket: &Arc<Bucket>) -> bool {
    logging_of(bucket).is_some()
}

fn subject_of(head: &Head<'_>, bucket: Arc<Bucket>, operation: String) -> Subject {
    Subject {
        bucket,
        operation,
        key: head.key().map(str::to_owned),
        version: head.parameter("versionId").ok().flatten().map(str::to_owned),
        outcome: None,
    }
}

/// A request whose response is ready to be sent.
pub(crate) struct CompletedRequest<'a> {
    pub(crate) shared: &'a Arc<ApiContext>,
    pub(crate) parts: &'a Parts,
    pub(crate) peer: Peer,
    pub(crate) ids: &'a RequestIds,
    pub(crate) progress: &'a Progress,
    /// When the request arrived, on the monotonic clock.
    pub(crate) started: MonotonicTime,
    pub(crate) error: Option<ErrorCode>,
}

impl CompletedRequest<'_> {
    /// Adds `x-amz-request-charged` if the requester pays, and logs the request. A streamed response is
    /// logged when its body ends or is dropped.
    pub(crate) fn finish(&self, response: &mut OperationResponse) {
        let mut state = std::mem::take(&mut *self.progress.access_records.state());
        if state.is_charged && self.error.is_none() {
            let requester = HeaderValue::from_static("requester");
            response
                .reply_mut()
                .headers
                .insert("x-amz-request-charged", requester);
        }
        if !state.has_call {
            state.subjects.extend(self.subject());
        }
        if state.subjects.is_empty() || self.shared.is_preview() {
            return;
        }
        let mut pending = PendingLogRecords {
            shared: Arc::clone(self.shared),
            started: self.started,
            record: self.record(state.signer, response.reply_mut()),
            subjects: state.subjects,
        };
        match response {
            OperationResponse::Whole(_) => drop(pending),
            OperationResponse::Object { first, rest, .. } => {
                pending.count_sent(first);
                let bytes = std::mem::replace(rest, futures::stream::empty().boxed());
                *rest = bytes.inspect_ok(move |bytes| pending.count_sent(bytes)).boxed();
            }
            OperationResponse::Events(_, events) => {
                let all = std::mem::replace(events, futures::stream::empty().boxed());
                *events = all.inspect(move |event| pending.count_sent(event)).boxed();
            }
        }
    }

    /// Returns the log subject of a request that never became a [`Call`]: a website request, a preflight, or
    /// a request that was rejected before its operation started.
    fn subject(&self) -> Option<Subject> {
        let (shared, method) = (self.shared, &self.parts.method);
        let is_website = shared.websites.is_host_of(self.parts);
        let head = if is_website {
            Head::parse_without_query(self.parts, &shared.websites).ok()?
        } else {
            Head::parse(self.parts, &shared.endpoint).ok()?
        };
        let bucket = shared
            .store()?
            .settings_cache()
            .bucket_last_seen(head.bucket()?)
            .filter(is_logged)?;
        let operation = if is_website {
            format!("WEBSITE.{method}.OBJECT")
        } else {
            record::operation(method, self.progress.operation().unwrap_or("Unknown"))
        };
        Some(subject_of(&head, bucket, operation))
    }

    fn record(&self, signer: Signer, reply: &Reply) -> Record {
        let Parts {
            method,
            uri,
            version,
            headers,
            ..
        } = self.parts;
        let target = record::redact_secrets(uri.path_and_query().map_or("/", |target| target.as_str()));
        let turn_around = self.shared.clock.monotonic().since(self.started);
        let ago_ms = u64::try_from(turn_around.as_millis()).unwrap_or(u64::MAX);
        let error = self.error.map(|code| code.as_str().to_owned());
        Record {
            at: UnixMs(self.shared.clock.wall().0.saturating_sub(ago_ms)),
            address: self.peer.address,
            signer,
            request_id: self.ids.request_id.clone(),
            host_id: self.ids.host_id.clone(),
            request_line: format!("{method} {target} {version:?}"),
            outcome: (
                reply.status.as_u16(),
                error.or_else(|| header_text(&reply.headers, ERROR_CODE)),
            ),
            bytes_sent: if method == Method::HEAD {
                0
            } else {
                reply.body.len() as u64
            },
            object_bytes: self.object_bytes(reply).filter(|_| reply.status.is_success()),
            turn_around,
            referer: header_text(headers, "referer").map(|url| record::redact_secrets(&url)),
            user_agent: header_text(headers, "user-agent"),
            host: header_text(headers, "host"),
        }
    }

    fn object_bytes(&self, reply: &Reply) -> Option<u64> {
        let (headers, first) = match self.progress.operation()? {
            "GetObject" | "HeadObject" => (&reply.headers, "content-range"),
            "PutObject" | "UploadPart" => (&self.parts.headers, "x-amz-decoded-content-length"),
            _ => return None,
        };
        let size_header = header_text(headers, first).or_else(|| header_text(headers, "content-length"))?;
        size_header.rsplit('/').next()?.parse().ok()
    }
}

fn header_text(headers: &HeaderMap, name: &str) -> Option<String> {
    headers
        .get(name)
        .map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned())
}

/// Access log records that are written on drop.
struct PendingLogRecords {
    shared: Arc<ApiContext>,
    started: MonotonicTime,
    record: Record,
    subjects: Vec<Subject>,
}

impl PendingLogRecords {
    fn count_sent(&mut self, bytes: &[u8]) {
        self.record.bytes_sent += bytes.len() as u64;
    }
}

impl Drop for PendingLogRecords {
    fn drop(&mut self) {
        let total = self.shared.clock.monotonic().since(self.started);
        for subject in &self.subjects {
            let line = self.record.line(subject, total);
            self.shared
                .reports
                .logs
                .add(&subject.bucket, self.record.at, &line);
        }
    }
}

/// Returns whether the caller pays for its requests to this bucket (Requester Pays).
pub(crate) fn is_charged(call: &Call<'_>, bucket: &Bucket) -> bool {
    bucket.document(BucketDocumentKind::RequestPayment).is_some()
        && call.caller.account() != Some(bucket.account())
}
