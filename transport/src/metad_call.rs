//! A call of the metadata service with its message types hidden, so that retries, forwarding and direct calls are compiled once
//! instead of once per row of [`ullage_protocol::calls`].

use crate::client::{CallError, Client, Target};
use futures::future::BoxFuture;
use http::HeaderMap;
use std::any::Any;
use std::time::Duration;
use ullage_model::codec::Versioned;
use ullage_protocol::calls::{Call, CallSpec};
use ullage_protocol::metad::{MetadError, SubmitManyReply, SubmitReply};

/// A request or a response.
pub trait Message: Versioned + Send + Sync + 'static {}

impl<T: Versioned + Send + Sync + 'static> Message for T {}

/// A message that has not been encoded. [`downcast`] restores its type.
pub type AnyMessage = Box<dyn Any + Send>;
pub type AnyResult = Result<AnyMessage, MetadError>;

/// A row of the call table, and a request for it.
pub trait AnyCall: Sync {
    fn spec(&self) -> &CallSpec;

    /// Returns a copy of the request, for a handler in this process.
    fn request(&self) -> AnyMessage;

    /// Makes one attempt over the network.
    fn send_to<'a>(
        &'a self,
        client: &'a Client,
        target: &'a Target,
        headers: HeaderMap,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<AnyMessage, CallError<MetadError>>>;
}

/// Pairs `call` with its `request`.
pub fn erase<Req: Message + Clone, Resp: Message>(call: Call<Req, Resp>, request: &Req) -> impl AnyCall {
    TypedCall { call, request }
}

/// Restores the type of a message.
///
/// # Errors
/// `Unknown` if it has another type, which is a bug.
pub fn downcast<T: 'static>(message: AnyMessage) -> Result<T, MetadError> {
    let mismatch = |_| MetadError::Unknown("a message does not have the type of its call".to_owned());
    message.downcast().map(|message| *message).map_err(mismatch)
}

/// Returns the field in which a node that has forwarded a command names the leader, if `response` has one.
pub fn leader_field(response: &mut AnyMessage) -> Option<&mut Option<String>> {
    if response.is::<SubmitReply>() {
        return response
            .downcast_mut()
            .map(|reply: &mut SubmitReply| &mut reply.leader);
    }
    response
        .downcast_mut()
        .map(|reply: &mut SubmitManyReply| &mut reply.leader)
}

impl Client {
    /// Sends `call` to one metadata node, without retries.
    ///
    /// # Errors
    /// As for [`Client::call`].
    pub async fn call_metad<Req: Message, Resp: Message>(
        &self,
        target: &Target,
        call: Call<Req, Resp>,
        request: &Req,
    ) -> Result<Resp, CallError<MetadError>> {
        self.call(target, call.spec.route.path, request, call.spec.timeout)
            .await
    }
}

struct TypedCall<'a, Req, Resp> {
    call: Call<Req, Resp>,
    request: &'a Req,
}

impl<Req: Message + Clone, Resp: Message> AnyCall for TypedCall<'_, Req, Resp> {
    fn spec(&self) -> &CallSpec {
        &self.call.spec
    }

    fn request(&self) -> AnyMessage {
        Box::new(Req::clone(self.request))
    }

    fn send_to<'a>(
        &'a self,
        client: &'a Client,
        target: &'a Target,
        headers: HeaderMap,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<AnyMessage, CallError<MetadError>>> {
        Box::pin(async move {
            let path = self.call.spec.route.path;
            let response: Resp = client
                .call_with(target, path, headers, self.request, timeout)
                .await?;
            Ok(Box::new(response) as AnyMessage)
        })
    }
}
