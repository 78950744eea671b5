//! Internal requests that the gateway sends to itself, to fetch website pages and to store access logs and
//! inventories. They follow the same code path as client requests, so that all bucket settings apply to them.

use crate::api::context::ApiContext;
use crate::api::s3::call::Call;
use crate::api::s3::call::authorize::{Authorization, Caller, RequestFacts};
use crate::api::s3::call::progress::Progress;
use crate::proxies::Peer;
use http::request::{Builder, Parts};
use std::sync::OnceLock;
use ullage_gateway_core::data::store::Store;
use ullage_s3_protocol::percent::{self, Slash};
use ullage_s3_protocol::requests::needs::RequiredPermissions;
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_protocol::{ErrorCode, Head, Result, S3Error};

/// The context of an internal request. The fields are the same as in [`Call`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct InternalRequestContext<'a> {
    pub(crate) shared: &'a ApiContext,
    pub(crate) store: &'a Store,
    pub(crate) peer: Peer,
    pub(crate) request_id: u64,
    pub(crate) progress: &'a Progress,
    pub(crate) authorization: &'a Authorization,
}

impl<'a> InternalRequestContext<'a> {
    /// Creates an unsigned call.
    pub(super) fn call(
        self,
        operation: &'static str,
        head: &'a Head<'a>,
        caller: Caller,
        needs: RequiredPermissions,
    ) -> Call<'a> {
        Call {
            operation,
            shared: self.shared,
            store: self.store,
            caller,
            access_key: None,
            needs,
            admitted: OnceLock::new(),
            request: RequestFacts {
                head,
                effective_head: head,
                peer: self.peer,
                now: UnixMs(self.shared.clock.wall().0),
                scheme: None,
                signature: None,
                authorization: self.authorization,
            },
            request_id: self.request_id,
            region: &self.shared.config.region,
            url: (self.peer.scheme(), head.host(), head.raw_path()),
            progress: self.progress,
            expected_owner: None,
        }
    }
}

/// Builds the head of a path-style request for an object, with the method and headers of `request`. Fails
/// with InvalidArgument if a header value is invalid.
pub(super) fn for_object(request: Builder, bucket: &str, key: &str) -> Result<Parts> {
    let (bucket, key) = (
        percent::encode(bucket, Slash::Encode),
        percent::encode(key, Slash::Keep),
    );
    let request = request
        .uri(format!("/{bucket}/{key}"))
        .header("host", "localhost")
        .body(());
    let request = request.map_err(|error| S3Error::new(ErrorCode::InvalidArgument, error.to_string()))?;
    Ok(request.into_parts().0)
}
