//! The context that a handler receives, and the binding of handlers to routes.

use super::counters::Counters;
use super::error::{AdminError, Result};
use futures::future::BoxFuture;
use http::Response;
use std::sync::Arc;
use ullage_admin_api::{Access, ReceivedRequest};
use ullage_gateway::api::context::ApiContext;
use ullage_gateway::api::io::response_body::ResponseBody;
use ullage_gateway::api::s3::call::authorize::Caller;
use ullage_gateway_core::cluster::local_fats::LocalFats;
use ullage_gateway_core::data::store::Store;
use ullage_model::ids::UserId;
use ullage_model::namespace::identity::AdminRights;
use ullage_s3_protocol::time::UnixMs;

/// The context of an authenticated request.
pub(super) struct Call {
    /// The user as whom the handler acts. Operators act as root on the routes that their rights admit.
    pub(super) caller: Caller,
    /// The user who signed the request.
    pub(super) user: UserId,
    pub(super) rights: AdminRights,
    /// The name of `user`.
    pub(super) name: String,
    /// The host name that the caller used for this gateway's admin listener, including the port if one was
    /// given.
    pub(super) host: String,
    /// According to this gateway's wall clock.
    pub(super) now: UnixMs,
    pub(super) store: Arc<Store>,
    pub(super) shared: Arc<ApiContext>,
    pub(super) local_fats: Arc<dyn LocalFats>,
    pub(super) counters: Arc<Counters>,
}

impl Call {
    pub(super) fn require(&self, access: Access) -> Result<()> {
        if access.admits(self.rights) {
            Ok(())
        } else {
            Err(AdminError::forbidden(access))
        }
    }
}

pub(super) type PendingResponse<'a> = BoxFuture<'a, Result<Response<ResponseBody>>>;

/// The function that serves one route.
pub(super) struct Handler {
    /// The route's name.
    pub(super) route: &'static str,
    pub(super) run: for<'a> fn(&'a Call, ReceivedRequest<'a>) -> PendingResponse<'a>,
}

/// Binds `async fn(&Call, Request) -> Result<Response>` to a route. The compiler checks both types against
/// its declaration.
macro_rules! handler {
    ($request:ty => $function:ident) => {{
        fn run<'a>(
            call: &'a $crate::call::Call,
            received: ullage_admin_api::ReceivedRequest<'a>,
        ) -> $crate::call::PendingResponse<'a> {
            Box::pin(async move {
                let request = <$request as ullage_admin_api::Request>::decode(&received)?;
                let response = $function(call, request).await?;
                let encoded = <$request as ullage_admin_api::JsonRequest>::encode_response(&response);
                $crate::response::json(encoded)
            })
        }
        $crate::call::Handler {
            route: <$request as ullage_admin_api::Request>::ROUTE.name,
            run,
        }
    }};
}

pub(super) use handler;
