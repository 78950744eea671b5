//! Stores access logs and inventory reports in their destination buckets, as a PutObject by the service that
//! generates them. Two principals need write access: the user who sets the configuration, at that time
//! ([`check`]), and the service, for every file ([`WorkerHost`]).

use super::internal_request::{self, InternalRequestContext};
use super::write::{PUT_OBJECT, store_object};
use super::{encryption, object_options, root_request};
use crate::api::context::ApiContext;
use crate::api::io::request_body::ByteSource;
use crate::api::s3::call::Call;
use crate::api::s3::call::authorize::{Authorization, Caller, RequestFacts};
use crate::api::s3::call::progress::Progress;
use crate::proxies::Peer;
use crate::workers::context::{File, Host, with_retries};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::net::Ipv4Addr;
use std::sync::{Arc, OnceLock};
use ullage_gateway_core::data::settings::Bucket;
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::data::store::encryption::Sealing;
use ullage_model::namespace::rows::Metadata;
use ullage_s3_policy::Action;
use ullage_s3_protocol::delivery::Destination;
use ullage_s3_protocol::requests::needs::{RequiredPermission, RequiredPermissions};
use ullage_s3_protocol::requests::write::PutObject;
use ullage_s3_protocol::sse::RequestedEncryption;
use ullage_s3_protocol::{Authenticated, BodyPlan, BodyUse, Endpoint, ErrorCode, Head, Result};

/// A file is passed to the data path in slices of this size, as if it came from a socket.
const SLICE_BYTES: usize = 256 * 1024;

/// Checks that the caller could store a file as `key` with the options in `destination`. Fails with the error
/// that the caller's own PutObject would get.
pub(super) async fn check(call: &Call<'_>, destination: &Destination, key: &str) -> Result<()> {
    let parts = internal_request::for_object(destination.request(), &destination.bucket, key)?;
    let head = Head::parse(&parts, &Endpoint::default())?;
    let request = PutObject::read(&head)?;
    let actions = [Action::PutObject]
        .into_iter()
        .chain(destination.has_grants().then_some(Action::PutObjectAcl));
    let put = Call {
        caller: call.caller.clone(),
        needs: RequiredPermissions::Of(
            actions
                .map(|action| RequiredPermission::object(action, &request.bucket, key))
                .collect(),
        ),
        admitted: OnceLock::new(),
        request: RequestFacts {
            effective_head: &head,
            ..call.request
        },
        expected_owner: destination.account.clone(),
        ..*call
    };
    let bucket = put
        .bucket(&request.bucket)
        .await
        .map_err(|error| destination.explain("you", error))?;
    if put.awaits_kms_key() {
        let sealing = Box::pin(encryption::sealing(&request.options.encryption, &put, &bucket)).await;
        sealing.map_err(|error| destination.explain("you", error))?;
    }
    object_options::apply(
        &request.options,
        &put,
        &put.caller,
        &bucket,
        &mut Metadata::default(),
    )
    .await
}

/// Gives the background workers access to the data path, and stores their files.
pub(crate) struct WorkerHost {
    shared: Arc<ApiContext>,
}

impl WorkerHost {
    pub(crate) fn new(shared: Arc<ApiContext>) -> Self {
        Self { shared }
    }

    fn context<'a>(
        &'a self,
        (progress, authorization): &'a RequestState,
    ) -> Result<InternalRequestContext<'a>> {
        Ok(InternalRequestContext {
            shared: &self.shared,
            store: self.shared.store().ok_or(ErrorCode::ServiceUnavailable)?,
            peer: Peer {
                address: Ipv4Addr::UNSPECIFIED.into(),
                is_proxy: false,
                tls_version: None,
                is_secure: true,
            },
            request_id: self.shared.random.number(),
            progress,
            authorization,
        })
    }
}

type RequestState = (Progress, Authorization);

impl Host for WorkerHost {
    fn send_as_root(&self, request: http::Request<Bytes>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { root_request::send(self.context(&RequestState::default())?, request).await })
    }

    fn sealing<'a>(
        &'a self,
        bucket: &'a Bucket,
        requested: &'a RequestedEncryption,
    ) -> BoxFuture<'a, Result<Sealing>> {
        Box::pin(async move {
            root_request::sealing(self.context(&RequestState::default())?, bucket, requested).await
        })
    }

    fn serving(&self) -> Option<&Arc<Store>> {
        self.shared.serving().filter(|store| !store.is_preview())
    }

    fn deliver<'a>(
        &'a self,
        source: &'a Bucket,
        destination: &'a Destination,
        file: &'a File,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let stored = with_retries(|| Box::pin(put(self, source, destination, file))).await;
            stored
                .map_err(|error| destination.explain(&format!("the service {}", destination.service), error))
        })
    }
}

async fn put(host: &WorkerHost, source: &Bucket, destination: &Destination, file: &File) -> Result<()> {
    let request = destination
        .request()
        .header("content-type", file.content_type)
        .header("content-length", file.bytes.len());
    let parts = internal_request::for_object(request, &destination.bucket, &file.key)?;
    let head = Head::parse(&parts, &Endpoint::default())?;
    let request = PutObject::read(&head)?;
    let plan = BodyPlan::new(&head, &Authenticated::anonymous(&head)?, BodyUse::Object)?;
    let state = RequestState::default();
    let origin = host.context(&state)?;
    let needs = RequiredPermissions::of_object(Action::PutObject, &request.bucket, &request.key);
    let call = Call {
        expected_owner: destination.account.clone(),
        ..origin.call(
            PUT_OBJECT.name,
            &head,
            Caller::service(destination.service, source),
            needs,
        )
    };
    store_object(&call, (&mut InMemory(file.bytes.clone()), plan), &request)
        .await
        .map(drop)
}

struct InMemory(Bytes);

impl ByteSource for InMemory {
    async fn read(&mut self) -> Result<Option<Bytes>> {
        let slice = self.0.split_to(self.0.len().min(SLICE_BYTES));
        Ok((!slice.is_empty()).then_some(slice))
    }
}
