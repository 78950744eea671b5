//! Stores logs and inventories in their buckets, as a PutObject of the service that makes them. Two must be allowed to write there:
//! whoever sets the configuration, at that time ([`check`]), and the service, for each file ([`deliver`]).

use super::own_request::{self, Origin};
use super::write::{PUT_OBJECT, PutObject, store_object};
use crate::api::context::ApiContext;
use crate::api::s3::call::Call;
use crate::api::s3::call::authorize::{Authorization, Caller, Need, Needs, RequestFacts};
use crate::api::s3::error::{ErrorCode, Result, S3Error};
use crate::api::s3::io::late::Progress;
use crate::api::s3::io::request_body::ByteSource;
use crate::api::s3::{Authenticated, BodyPlan, BodyUse, Endpoint, Head};
use crate::data::settings::Bucket;
use crate::policy::Action;
use crate::proxies::Peer;
use bytes::Bytes;
use http::request::Builder;
use http::{Method, Request};
use std::net::Ipv4Addr;
use std::sync::OnceLock;
use std::time::Duration;
use ullage_model::namespace::rows::Metadata;

/// Seconds between tries while the store fails: together longer than an election.
const RETRY_PAUSES_S: [u64; 4] = [1, 2, 4, 8];
/// Bytes that the data path is handed at a time, as from a socket.
const SLICE_BYTES: usize = 256 * 1024;

/// Where files go.
#[derive(Debug)]
pub(crate) struct Destination {
    /// Who writes them, as policies name it.
    pub(crate) service: &'static str,
    pub(crate) bucket: String,
    /// The account that must own the bucket.
    pub(crate) account: Option<String>,
    /// Headers of grants and of encryption.
    pub(crate) headers: Vec<(&'static str, String)>,
}

impl Destination {
    fn has_grants(&self) -> bool {
        self.headers
            .iter()
            .any(|(name, _)| name.starts_with("x-amz-grant-"))
    }

    fn request(&self) -> Builder {
        let mut request = Request::builder().method(Method::PUT);
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }
        if self.has_grants() {
            return request;
        }
        // The policies in Amazon's manual demand it.
        request.header("x-amz-acl", "bucket-owner-full-control")
    }

    /// An AccessDenied says `who` needs what; other errors stay.
    fn explain(&self, who: &str, error: S3Error) -> S3Error {
        if error.code() != ErrorCode::AccessDenied {
            return error;
        }
        let grants = if self.has_grants() {
            ", with these grants"
        } else {
            ""
        };
        let owner = self
            .account
            .as_ref()
            .map(|account| format!(", and the account {account} must own it"));
        let (bucket, owner) = (&self.bucket, owner.unwrap_or_default());
        let message = format!(
            "Access Denied: {who} must be allowed s3:PutObject in the bucket {bucket}{grants}{owner}."
        );
        S3Error::new(ErrorCode::AccessDenied, message)
    }
}

/// What is stored.
#[derive(Debug)]
pub(crate) struct File {
    pub(crate) key: String,
    pub(crate) content_type: &'static str,
    pub(crate) bytes: Bytes,
}

/// Requires that the caller could itself store a file as `key`, in the way that `destination` says.
///
/// # Errors
/// What its PutObject would be refused with.
pub(super) async fn check(call: &Call<'_>, destination: &Destination, key: &str) -> Result<()> {
    let parts = own_request::for_object(destination.request(), &destination.bucket, key)?;
    let head = Head::parse(&parts, &Endpoint::default())?;
    let request = PutObject::read(&head)?;
    let actions = [Action::PutObject]
        .into_iter()
        .chain(destination.has_grants().then_some(Action::PutObjectAcl));
    let put = Call {
        caller: call.caller.clone(),
        needs: Needs::Of(
            actions
                .map(|action| Need::object(action, &request.bucket, key))
                .collect(),
        ),
        admitted: OnceLock::new(),
        request: RequestFacts {
            acting: &head,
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
        let sealing = Box::pin(request.options.encryption.sealing(&put, &bucket)).await;
        sealing.map_err(|error| destination.explain("you", error))?;
    }
    request
        .options
        .apply(&put, &put.caller, &bucket, &mut Metadata::default())
        .await
}

/// Stores a file about the bucket `source`.
///
/// # Errors
/// PutObject's.
pub(crate) async fn deliver(
    shared: &ApiContext,
    source: &Bucket,
    destination: &Destination,
    file: &File,
) -> Result<()> {
    let stored = with_retries(|| Box::pin(put(shared, source, destination, file))).await;
    stored.map_err(|error| destination.explain(&format!("the service {}", destination.service), error))
}

/// Tries again, a few times, as long as the failure is one that passes.
pub(crate) async fn with_retries<T, F: Future<Output = Result<T>>>(attempt: impl Fn() -> F) -> Result<T> {
    for pause_s in RETRY_PAUSES_S {
        match attempt().await {
            Err(error) if matches!(error.status().as_u16(), 500 | 503) => {}
            done => return done,
        }
        tokio::time::sleep(Duration::from_secs(pause_s)).await;
    }
    attempt().await
}

async fn put(shared: &ApiContext, source: &Bucket, destination: &Destination, file: &File) -> Result<()> {
    let request = destination
        .request()
        .header("content-type", file.content_type)
        .header("content-length", file.bytes.len());
    let parts = own_request::for_object(request, &destination.bucket, &file.key)?;
    let head = Head::parse(&parts, &Endpoint::default())?;
    let request = PutObject::read(&head)?;
    let plan = BodyPlan::new(&head, &Authenticated::anonymous(&head)?, BodyUse::Object)?;
    let origin = Origin {
        shared,
        store: shared.store().ok_or(ErrorCode::ServiceUnavailable)?,
        level: &shared.reports.level,
        peer: Peer {
            address: Ipv4Addr::UNSPECIFIED.into(),
            tls_version: None,
            is_secure: true,
        },
        request_id: shared.random.number(),
        progress: &Progress::default(),
        authorization: &Authorization::default(),
    };
    let needs = Needs::of_object(Action::PutObject, &request.bucket, &request.key);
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
