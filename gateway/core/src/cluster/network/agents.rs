//! The network client for vendor agents. Their addresses come from the latest session renewal, and each agent
//! must authenticate as the expected vendor. An outbound-only vendor is called over the connections that it
//! has opened to the vendor port.
//!
//! Chunks of a vendor in the same process are read, confirmed and written by direct calls. Probes and all other calls still use its
//! advertised address.

use super::vendor_port::PortState;
use super::{CHANNEL_CALLS, CHANNEL_READS, CHANNEL_WRITES, probing, put};
use crate::cluster::agent_client::{
    AgentClient, ChunkStream, PathMeasurement, PlainStream, ReportStream, StoredStream, VendorLookup,
};
use crate::cluster::local_fats::{LocalCopies, LocalFatError, LocalFats};
use crate::environment::{Clock, Randomness};
use crate::limits::{CONFIRMATION_TIMEOUT, LOCAL_FAT_TIMEOUT, PROOF_TIMEOUT, REFUSAL_BYTES_MAX};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, stream};
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use ullage_model::codec;
use ullage_model::ids::{CopyId, DeviceId, VendorId};
use ullage_model::limits::{COPIES_PER_BATCH, FRAME_BYTES, FRAME_TAG_BYTES};
use ullage_protocol::chunk::{
    ChunkHeader, ChunkRejection, DownloadConfirmation, ListCopiesReply, ListCopiesRequest, ReadRequest,
};
use ullage_protocol::frames::CopyKey;
use ullage_protocol::metad::{EmptyMessage, VendorInfo};
use ullage_protocol::probe::ProbeCookie;
use ullage_protocol::proof::{ProveReply, ProveRequest};
use ullage_protocol::routes;
use ullage_transport::api::sequence_header;
use ullage_transport::client::{CallError, Client, IncomingBody, Target};
use ullage_transport::identity::{Expect, Identity};
use ullage_transport::network::Network;

/// Clones share all state.
#[derive(Clone, Debug)]
pub struct NetworkAgents {
    pub(super) client: Client,
    pub(super) port: Arc<PortState>,
    addresses: Arc<RwLock<BTreeMap<VendorId, String>>>,
    lookup: Arc<OnceLock<VendorLookup>>,
    prober: Arc<probing::PathProber>,
    local: Option<Arc<dyn AgentClient>>,
}

impl NetworkAgents {
    /// Creates a client that knows no vendors until [`AgentClient::update_vendors`] is called.
    #[must_use]
    pub fn new(
        client: Client,
        network: Arc<dyn Network>,
        clock: Arc<dyn Clock>,
        random: Arc<dyn Randomness>,
    ) -> Self {
        Self {
            prober: Arc::new(probing::PathProber::new(client.clone(), network, clock, random)),
            client,
            port: Arc::default(),
            addresses: Arc::default(),
            lookup: Arc::default(),
            local: None,
        }
    }

    /// Uses `local` for the chunks of the vendors that it reports as local.
    #[must_use]
    pub fn with_local(self, local: Option<Arc<dyn AgentClient>>) -> Self {
        Self { local, ..self }
    }

    fn local(&self, vendor: VendorId) -> Option<&dyn AgentClient> {
        self.local.as_deref().filter(|local| local.is_local(vendor))
    }

    /// Makes `vendor` known to this client, if it exists and the gateway's view is partial.
    pub(super) async fn look_up(&self, vendor: VendorId) -> Result<(), ChunkRejection> {
        let Some(VendorLookup(lookup)) = self.lookup.get() else {
            return Ok(());
        };
        lookup(vendor)
            .await
            .map_err(|error| ChunkRejection::Link(format!("cannot look up {vendor}: {error}")))
    }

    fn target(&self, vendor: VendorId, channel: u8) -> Option<Target> {
        let addresses = self.addresses.read();
        Some(Target {
            address: addresses.get(&vendor)?.clone(),
            expect: Expect::Exactly(Identity::Vendor(vendor)),
            channel,
        })
    }

    pub(super) fn known_target(&self, vendor: VendorId, channel: u8) -> Result<Target, ChunkRejection> {
        let unknown = || ChunkRejection::Link(format!("this gateway has no address for vendor {vendor}"));
        let target = self.target(vendor, channel).ok_or_else(unknown)?;
        if target.is_reversed() && self.port.address().is_none() {
            return Err(ChunkRejection::Link(format!(
                "{vendor} is outbound-only, and this gateway has no vendor_listen setting"
            )));
        }
        Ok(target)
    }

    async fn list(
        &self,
        vendor: VendorId,
        after: Option<CopyId>,
        limit: usize,
    ) -> Result<ListCopiesReply, LocalFatError> {
        self.look_up(vendor)
            .await
            .map_err(|error| LocalFatError::Failed(error.to_string()))?;
        let target = self.target(vendor, CHANNEL_CALLS);
        let target = target.ok_or(LocalFatError::Unreachable(vendor))?;
        let request = ListCopiesRequest {
            after,
            limit: limit.clamp(1, COPIES_PER_BATCH),
        };
        let response = self
            .client
            .call(&target, routes::COPIES, &request, LOCAL_FAT_TIMEOUT);
        response
            .await
            .map_err(|error: CallError<ChunkRejection>| match error {
                CallError::Application(refusal) => LocalFatError::Failed(format!("{vendor}: {refusal}")),
                error => LocalFatError::Failed(format!("{vendor}: {error}")),
            })
    }
}

impl AgentClient for NetworkAgents {
    fn put_chunk(
        &self,
        to: VendorId,
        header: ChunkHeader,
        parts: ChunkStream,
    ) -> BoxFuture<'static, Result<ReportStream, ChunkRejection>> {
        if let Some(local) = self.local(to) {
            return local.put_chunk(to, header, parts);
        }
        let target = self.known_target(to, CHANNEL_WRITES);
        let client = self.client.clone();
        async move {
            let mut headers = headers(header.request_id);
            headers.extend(sequence_header(header.sequence));
            let target = target?;
            let body = put::body(&header, client.level(&target), parts);
            let response = client.open(&target, routes::CHUNK_PUT, headers, body).await;
            Ok(put::reports(to, success_body(response).await?))
        }
        .boxed()
    }

    fn read(
        &self,
        to: VendorId,
        request: ReadRequest,
    ) -> BoxFuture<'static, Result<StoredStream, ChunkRejection>> {
        if let Some(local) = self.local(to) {
            return local.read(to, request);
        }
        let target = self.known_target(to, CHANNEL_READS);
        let client = self.client.clone();
        async move {
            let headers = headers(request.request_id);
            let target = target?;
            let body = Full::new(codec::encode_at(&request, client.level(&target)));
            let body = body.map_err(|never: Infallible| match never {}).boxed_unsync();
            let response = client.open(&target, routes::CHUNK_READ, headers, body).await;
            let response = success_body(response).await?;
            let max_bytes = u64::from(request.frames) * (FRAME_BYTES + FRAME_TAG_BYTES);
            Ok(stored_stream(response, max_bytes))
        }
        .boxed()
    }

    fn read_plain(&self, to: VendorId, request: &ReadRequest, key: CopyKey) -> Option<PlainStream> {
        self.local(to)?.read_plain(to, request, key)
    }

    fn confirm_downloads(
        &self,
        to: VendorId,
        confirmation: DownloadConfirmation,
    ) -> BoxFuture<'static, Result<(), ChunkRejection>> {
        if let Some(local) = self.local(to) {
            return local.confirm_downloads(to, confirmation);
        }
        let target = self.known_target(to, CHANNEL_CALLS);
        let client = self.client.clone();
        async move {
            let response: Result<EmptyMessage, CallError<ChunkRejection>> = client
                .call(
                    &target?,
                    routes::CONFIRM_DOWNLOADS,
                    &confirmation,
                    CONFIRMATION_TIMEOUT,
                )
                .await;
            match response {
                Ok(_) => Ok(()),
                Err(error) => Err(ChunkRejection::Link(error.to_string())),
            }
        }
        .boxed()
    }

    fn prove(
        &self,
        to: VendorId,
        request: ProveRequest,
    ) -> BoxFuture<'static, Result<ProveReply, ChunkRejection>> {
        let target = self.known_target(to, CHANNEL_READS);
        let client = self.client.clone();
        async move {
            let response = client
                .call(&target?, routes::CHUNK_PROVE, &request, PROOF_TIMEOUT)
                .await;
            response.map_err(|error: CallError<ChunkRejection>| match error {
                CallError::Application(refusal) => refusal,
                error => ChunkRejection::Link(error.to_string()),
            })
        }
        .boxed()
    }

    fn is_local(&self, vendor: VendorId) -> bool {
        self.local(vendor).is_some()
    }

    fn can_serve_locally(&self, vendor: VendorId) -> Option<bool> {
        self.local(vendor)?.can_serve_locally(vendor)
    }

    fn update_vendors(&self, vendors: &[VendorInfo]) {
        let addresses_by_vendor: BTreeMap<VendorId, String> = addresses(vendors).collect();
        self.prober
            .retain_vendors(|vendor| addresses_by_vendor.contains_key(&vendor));
        *self.addresses.write() = addresses_by_vendor;
        self.port.update_vendors(vendors, &self.client);
    }

    fn add_vendors(&self, vendors: &[VendorInfo], revoked: &[VendorId]) {
        self.addresses.write().extend(addresses(vendors));
        self.port.add_vendors(vendors, revoked, &self.client);
    }

    fn set_lookup(&self, lookup: VendorLookup) {
        self.lookup.get_or_init(|| lookup);
    }

    fn vendor_port(&self) -> Option<String> {
        self.port.address().map(str::to_owned)
    }

    fn allowance(&self, to: VendorId) -> Duration {
        let target = self.target(to, CHANNEL_CALLS);
        target.map_or(Duration::ZERO, |target| self.client.allowance(&target))
    }

    fn ping(&self, to: VendorId, timeout: Duration) -> Option<BoxFuture<'static, Result<bool, String>>> {
        let (target, client) = (self.target(to, CHANNEL_CALLS)?, self.client.clone());
        let ping = async move {
            // Every release serves this route, and does so without disk I/O.
            let response: Result<ProbeCookie, CallError<ChunkRejection>> = client
                .call(&target, routes::PROBE_COOKIE, &EmptyMessage, timeout)
                .await;
            match response {
                Err(CallError::NotSent { reason, .. } | CallError::Unknown { reason, .. }) => Err(reason),
                Err(CallError::Application(ChunkRejection::NotReady)) => Ok(false),
                Ok(_) | Err(CallError::Status { .. } | CallError::Application(_)) => Ok(true),
            }
        };
        Some(ping.boxed())
    }

    fn ping_at(&self, to: VendorId, address: String, timeout: Duration) -> BoxFuture<'static, bool> {
        let client = self.client.clone();
        let target = Target {
            address,
            expect: Expect::Exactly(Identity::Vendor(to)),
            // No other request uses this channel, so the connection can be dropped afterwards.
            channel: u8::MAX,
        };
        Box::pin(async move {
            let response: Result<ProbeCookie, CallError<ChunkRejection>> = client
                .call(&target, routes::PROBE_COOKIE, &EmptyMessage, timeout)
                .await;
            client.forget(&target);
            !matches!(
                response,
                Err(CallError::NotSent { .. } | CallError::Unknown { .. })
            )
        })
    }

    fn probe(&self, to: VendorId) -> Option<BoxFuture<'static, Result<PathMeasurement, ChunkRejection>>> {
        let target = self.target(to, CHANNEL_CALLS)?;
        let prober = Arc::clone(&self.prober);
        Some(async move { prober.probe(to, target).await }.boxed())
    }
}

impl LocalFats for NetworkAgents {
    fn copies(
        &self,
        vendor: VendorId,
        after: Option<CopyId>,
        limit: usize,
    ) -> BoxFuture<'_, Result<LocalCopies, LocalFatError>> {
        async move {
            let page = self.list(vendor, after, limit).await?;
            Ok(LocalCopies {
                copies: page.copies,
                next: page.next,
            })
        }
        .boxed()
    }

    fn device_paths(&self, vendor: VendorId) -> BoxFuture<'_, Vec<(DeviceId, String)>> {
        async move {
            match self.list(vendor, None, 1).await {
                Ok(page) => page.devices,
                Err(error) => {
                    tracing::debug!(%vendor, %error, "cannot get the vendor's device paths");
                    Vec::new()
                }
            }
        }
        .boxed()
    }
}

fn addresses(vendors: &[VendorInfo]) -> impl Iterator<Item = (VendorId, String)> {
    vendors.iter().filter_map(|info| {
        let address = &info.row.characteristics.address;
        (!address.is_empty()).then(|| (info.row.vendor, address.clone()))
    })
}

fn headers(request_id: u64) -> HeaderMap {
    let mut headers = HeaderMap::new();
    // Cannot fail, because hexadecimal digits are valid in a header value.
    if let Ok(id) = HeaderValue::from_str(&format!("{request_id:016x}")) {
        headers.insert(routes::REQUEST_ID, id);
    }
    headers
}

/// Returns the body of a successful response, and converts any other response into a rejection.
pub(super) async fn success_body(
    response: Result<Response<IncomingBody>, CallError<Infallible>>,
) -> Result<IncomingBody, ChunkRejection> {
    let response = response.map_err(|error| ChunkRejection::Link(error.to_string()))?;
    let status = response.status();
    if status == StatusCode::OK {
        return Ok(response.into_body());
    }
    let body_bytes = Limited::new(response.into_body(), REFUSAL_BYTES_MAX)
        .collect()
        .await;
    let body_bytes = match body_bytes {
        Ok(body_bytes) => body_bytes.to_bytes(),
        Err(error) if error.is::<LengthLimitError>() => Bytes::new(),
        Err(error) => {
            return Err(ChunkRejection::Link(format!(
                "the vendor returned {status}, and reading the response body failed: {error}"
            )));
        }
    };
    if status == StatusCode::CONFLICT {
        let refusal = codec::decode::<ChunkRejection>(&body_bytes);
        return Err(refusal.unwrap_or_else(|error| ChunkRejection::Link(error.to_string())));
    }
    Err(match status {
        StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS => ChunkRejection::Overloaded,
        _ => ChunkRejection::Link(format!(
            "the vendor returned {status}: {}",
            String::from_utf8_lossy(&body_bytes)
        )),
    })
}

/// Streams the stored bytes in `body`, and fails if there are more than `max_bytes`.
fn stored_stream(body: IncomingBody, max_bytes: u64) -> StoredStream {
    let bytes = stream::try_unfold((body, max_bytes), |(mut body, left)| async move {
        loop {
            let frame = match body.frame().await {
                None => return Ok(None),
                Some(Err(error)) => return Err(ChunkRejection::Link(error.to_string())),
                Some(Ok(frame)) => frame,
            };
            let Ok(bytes) = frame.into_data() else { continue };
            let Some(left) = left.checked_sub(bytes.len() as u64) else {
                return Err(ChunkRejection::Link(
                    "the vendor sent more bytes than were requested".to_owned(),
                ));
            };
            return Ok(Some((bytes, (body, left))));
        }
    });
    bytes.boxed()
}
