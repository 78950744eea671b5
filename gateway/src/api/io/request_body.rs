//! Request bodies. They are read on demand, decoded and verified by the protocol layer, and discarded if they
//! are not needed. Streamed bodies are buffered only one read at a time.

use super::response_body::ResponseBody;
use crate::api::limits::{
    ANONYMOUS_MEMORY, DOCUMENT_MEMORY, DRAIN_BYTES_AFTER, DRAIN_BYTES_BEFORE, DRAIN_WAIT_AFTER,
    DRAIN_WAIT_BEFORE,
};
use crate::api::{connection_shares, trace};
use crate::background_md5::BackgroundMd5;
use crate::s3_errors::{log_overload, s3_error};
use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Response, header};
use http_body::Body as _;
use http_body_util::{BodyExt as _, Either, Full};
use hyper::body::Incoming;
use prometheus::IntCounter;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::timeout;
use ullage_gateway_core::error::Error;
use ullage_gateway_core::limits::BODY_LAG_MAX;
use ullage_gateway_core::memory::{Budget, MemoryPermit};
use ullage_gateway_core::pace::Pace;
use ullage_gateway_core::spare_cores;
use ullage_s3_protocol::body::BodyDigests;
use ullage_s3_protocol::md5::Backlog;
use ullage_s3_protocol::refusal::Refusal;
use ullage_s3_protocol::{BodyDecoder, BodyPlan, ErrorCode, RequiredDigests, Result, S3Error};

#[derive(Debug)]
pub struct RequestBody {
    incoming: Either<Incoming, Full<Bytes>>,
    received: Option<IntCounter>,
    /// The client waits for `100 Continue` before it sends the body.
    expects_continue: bool,
    /// There is no body, so `100 Continue` is never sent.
    empty: bool,
    /// The body has been polled, which sends `100 Continue`.
    started: bool,
    /// Reading failed, so nothing more can be read.
    broken: bool,
    pace: Pace,
    /// The memory of the document or form that is being read.
    memory: Weak<MemoryPermit>,
}

/// Creates the memory budget for the request documents of one listener.
pub fn document_memory() -> Budget {
    Budget::new(
        DOCUMENT_MEMORY,
        "the memory budget for request bodies is exhausted",
    )
}

/// Creates the memory budget for documents and forms from unauthenticated clients.
pub fn anonymous_memory() -> Budget {
    Budget::new(
        ANONYMOUS_MEMORY,
        "the memory budget for unauthenticated request bodies is exhausted",
    )
}

/// What to do with the connection after the response.
#[derive(Debug)]
pub enum ConnectionAction {
    /// Keep it open for the next request.
    KeepAlive,
    Close,
    /// Keep reading for a while, so that the client sees the response, and then close it.
    DrainAndClose(RequestBody),
}

impl ConnectionAction {
    /// Sets `Connection: close` if necessary, and starts draining the rest of the body where required.
    ///
    /// The connection is never reused after a chunked request. Any Content-Length that accompanied
    /// Transfer-Encoding, in either order, is not visible here, and an intermediary may have trusted it (RFC
    /// 9112, section 6.1).
    pub fn apply(self, parts: &Parts, response: &mut Response<ResponseBody>) {
        let close = match self {
            Self::KeepAlive => parts.headers.contains_key(header::TRANSFER_ENCODING),
            Self::Close => true,
            Self::DrainAndClose(body) => {
                // The task is limited in bytes and time, and there is at most one per connection.
                tokio::spawn(body.linger());
                true
            }
        };
        if close {
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(header::CONNECTION, close);
        }
    }
}

impl RequestBody {
    /// `received` counts the bytes that are read.
    pub fn new(incoming: Incoming, headers: &HeaderMap, received: IntCounter) -> Self {
        let expects_continue = headers
            .get(header::EXPECT)
            .is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"100-continue"));
        Self {
            empty: incoming.is_end_stream(),
            incoming: Either::Left(incoming),
            received: Some(received),
            expects_continue,
            started: false,
            broken: false,
            pace: Pace::default(),
            memory: Weak::new(),
        }
    }

    /// Creates the body of a request that the gateway sends to itself.
    pub(crate) fn in_memory(bytes: Bytes) -> Self {
        Self {
            empty: bytes.is_empty(),
            incoming: Either::Right(Full::new(bytes)),
            received: None,
            expects_continue: false,
            started: false,
            broken: false,
            pace: Pace::default(),
            memory: Weak::new(),
        }
    }

    /// Whether the request has no body.
    pub(crate) fn is_empty(&self) -> bool {
        self.empty
    }

    /// Returns the next bytes from the connection, or `None` at the end. This sends `100 Continue` if the
    /// client is waiting for it, so call it only for authenticated requests. Cancel-safe.
    ///
    /// # Errors
    /// IncompleteBody if the client disconnects or violates HTTP framing; RequestTimeout if it stops sending;
    /// SlowDown if others need its connection or memory.
    pub(crate) async fn read(&mut self) -> Result<Option<Bytes>> {
        self.started = true;
        loop {
            let Some(frame) = self.pace.wait(self.incoming.frame()).await else {
                self.check_pace()?;
                continue;
            };
            match frame {
                None => return Ok(None),
                Some(Ok(frame)) => {
                    // S3 does not use HTTP trailers.
                    if let Ok(data) = frame.into_data() {
                        self.pace.received(data.len());
                        if let Some(received) = &self.received {
                            received.inc_by(data.len() as u64);
                            trace::note(|record| record.received_bytes += data.len() as u64);
                        }
                        return Ok(Some(data));
                    }
                }
                Some(Err(_)) => {
                    self.broken = true;
                    return Err(ErrorCode::IncompleteBody.into());
                }
            }
        }
    }

    fn check_pace(&self) -> Result<()> {
        if self.pace.has_timed_out() {
            return Err(ErrorCode::RequestTimeout.into());
        }
        let lags = self.pace.lag() >= BODY_LAG_MAX;
        if lags && connection_shares::must_yield() {
            log_overload("a client sent its body too slowly while the gateway was short of connections");
            return Err(S3Error::from(ErrorCode::SlowDown).with_cause(Refusal::Connections));
        }
        if let Some(memory) = self.memory.upgrade()
            && (memory.is_preempted() || (lags && memory.must_yield()))
        {
            let reason =
                "other requests were waiting for the memory of a request body that was still arriving";
            return Err(s3_error(Error::SlowDown(reason)));
        }
        Ok(())
    }

    /// Makes reading fail if other requests need `memory`, until the returned permit is dropped.
    pub(crate) fn read_into(&mut self, memory: MemoryPermit) -> Arc<MemoryPermit> {
        let memory = Arc::new(memory);
        self.memory = Arc::downgrade(&memory);
        memory
    }

    /// Reads and verifies a whole document, up to the size limit in `plan`. It counts against `memory` until
    /// it is dropped.
    ///
    /// # Errors
    /// Any decoder error; SlowDown if the memory budget is exhausted; the errors of [`RequestBody::read`].
    pub async fn document(&mut self, plan: BodyPlan, memory: &Budget) -> Result<Bytes> {
        let (document, _) = self.document_with_response_memory(plan, memory, |_| 0).await?;
        Ok(document)
    }

    /// Like [`RequestBody::document`], but also reserves memory for the response. `response_bytes` computes
    /// the maximum response size from the document size. Both are reserved together, so that an operation
    /// never starts without the memory for its response.
    pub(crate) async fn document_with_response_memory(
        &mut self,
        plan: BodyPlan,
        memory: &Budget,
        response_bytes: impl Fn(u64) -> u64,
    ) -> Result<(Bytes, MemoryPermit)> {
        let bytes_max = if self.incoming.is_end_stream() {
            0
        } else {
            plan.bytes_max()
        };
        let reserved = memory
            .admit(bytes_max.saturating_add(response_bytes(bytes_max)))
            .await;
        let reserved = self.read_into(reserved.map_err(s3_error)?);
        let mut decoder = BodyDecoder::new(plan, RequiredDigests::default());
        let mut slices = Vec::new();
        let mut document = BytesMut::new();
        while let Some(data) = self.read().await? {
            decoder.push(data, &mut slices)?;
            for slice in slices.drain(..) {
                document.extend_from_slice(&slice);
            }
        }
        decoder.finish()?;
        let for_document = reserved.split_shared(bytes_max);
        Ok((
            for_document.hold(document.freeze()),
            reserved.split_shared(u64::MAX),
        ))
    }

    /// Discards the unread part of the body before the response is sent, and decides what happens to the
    /// connection.
    pub async fn discard_unread(mut self) -> ConnectionAction {
        if self.empty && self.expects_continue {
            // The final response is sent without `100 Continue`. The AWS CLI (botocore before 1.44) then
            // reuses its status for the next request on the connection, and treats that request's response as
            // empty.
            return ConnectionAction::Close;
        }
        if self.incoming.is_end_stream() {
            return ConnectionAction::KeepAlive;
        }
        if self.broken || (self.expects_continue && !self.started) {
            // A client that did not receive `100 Continue` may send either its next request or the body, so
            // the connection cannot be reused.
            return ConnectionAction::Close;
        }
        let left = self.incoming.size_hint().upper();
        if left.is_some_and(|left| left <= DRAIN_BYTES_BEFORE)
            && self.drain(DRAIN_BYTES_BEFORE, DRAIN_WAIT_BEFORE).await
        {
            return ConnectionAction::KeepAlive;
        }
        if self.broken {
            return ConnectionAction::Close;
        }
        ConnectionAction::DrainAndClose(self)
    }

    /// Keeps reading for a while after the response has been sent.
    pub(crate) async fn linger(mut self) {
        self.drain(DRAIN_BYTES_AFTER, DRAIN_WAIT_AFTER).await;
    }

    /// Discards data, and returns whether the body ended within `bytes_max` bytes and `wait`.
    async fn drain(&mut self, bytes_max: u64, wait: Duration) -> bool {
        let reading = async {
            let mut bytes = 0_u64;
            while let Ok(next) = self.read().await {
                let Some(data) = next else { return true };
                bytes = bytes.saturating_add(data.len() as u64);
                if bytes > bytes_max {
                    break;
                }
            }
            false
        };
        timeout(wait, reading).await.unwrap_or(false)
    }
}

/// A source of the bytes of an object or a part.
pub(crate) trait ByteSource: Send {
    /// Returns the next bytes, or `None` at the end.
    fn read(&mut self) -> impl Future<Output = Result<Option<Bytes>>> + Send;
}

impl ByteSource for RequestBody {
    fn read(&mut self) -> impl Future<Output = Result<Option<Bytes>>> + Send {
        RequestBody::read(self)
    }
}

/// Returns the decoder, and the slices of the read that it was given.
type Decoding = BoxFuture<'static, Result<(BodyDecoder, Vec<Bytes>)>>;

/// The bytes of an object or a part. They are decoded as they arrive and verified after the last one.
#[derive(derive_more::Debug)]
pub(crate) struct DecodedBody<'a, S> {
    source: &'a mut S,
    decoder: Option<BodyDecoder>,
    /// Has the decoder while it hashes the latest read of a signed body. The request encrypts the read before it meanwhile.
    #[debug(skip)]
    decoding: Option<Decoding>,
    /// The slices from one read, in reverse order.
    decoded: Vec<Bytes>,
    ended: bool,
    md5: BackgroundMd5,
    /// Must be submitted to `md5` before more is read.
    backlog: Option<Backlog>,
    digests: Option<BodyDigests>,
}

impl<'a, S: ByteSource> DecodedBody<'a, S> {
    pub(crate) fn new(source: &'a mut S, plan: BodyPlan, wanted: RequiredDigests) -> Self {
        Self {
            source,
            decoder: Some(BodyDecoder::new(plan, wanted)),
            decoding: None,
            decoded: Vec::new(),
            ended: false,
            md5: BackgroundMd5::default(),
            backlog: None,
            digests: None,
        }
    }

    /// Returns the next bytes of the object, or `None` at the end if the length is as declared. The content
    /// is verified separately, by [`DecodedBody::digests`]. After a call has been cancelled, the body must not be read further.
    ///
    /// # Errors
    /// Fails if the body does not match what the headers declared.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>> {
        loop {
            if let Some(slice) = self.decoded.pop() {
                return Ok(Some(slice));
            }
            if self.ended {
                return Ok(None);
            }
            self.submit_backlog().await?;
            let data = self.source.read().await?;
            if let Some(decoding) = self.decoding.take() {
                let (decoder, decoded) = decoding.await?;
                (self.backlog, self.decoded) = (decoder.md5_backlog(), decoded);
                self.decoder = Some(decoder);
            }
            let mut decoder = self.decoder.take().ok_or(ErrorCode::IncompleteBody)?;
            match data {
                Some(data) if decoder.is_signed() && spare_cores::should_take(data.len()) => {
                    self.decoding = Some(spare_cores::start(move || {
                        let mut decoded = Vec::new();
                        decoder.push(data, &mut decoded)?;
                        Ok((decoder, decoded))
                    }));
                }
                Some(data) => {
                    decoder.push(data, &mut self.decoded)?;
                    self.backlog = self.decoder.insert(decoder).md5_backlog();
                }
                None => {
                    self.decoder.insert(decoder).check_length()?;
                    self.ended = true;
                }
            }
            self.decoded.reverse();
        }
    }

    /// Waits until hashing has caught up, so that [`DecodedBody::next`] waits only for the client.
    ///
    /// # Errors
    /// InternalError if hashing failed.
    pub(crate) async fn submit_backlog(&mut self) -> Result<()> {
        if let Some(backlog) = self.backlog.take() {
            self.md5.submit(backlog).await?;
        }
        Ok(())
    }

    /// Verifies and returns the digests of the whole body. The body must not be committed before this
    /// succeeds. The later it is called, the more of the hashing is batched with that of other bodies.
    ///
    /// # Errors
    /// Fails if verification fails. IncompleteBody if [`DecodedBody::next`] has not returned `None` yet, or
    /// after an earlier error.
    pub(crate) fn digests(&mut self) -> Result<BodyDigests> {
        if let Some(digests) = self.digests {
            return Ok(digests);
        }
        let decoder = self.decoder.take().filter(|_| self.ended);
        let digests = decoder.ok_or(ErrorCode::IncompleteBody)?.finish()?;
        self.digests = Some(digests);
        Ok(digests)
    }
}
