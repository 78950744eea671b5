//! Lets several vendors serve on one port, and join and leave it at any time.
//!
//! A client names the vendor that it expects in its TLS handshake, and gets that vendor's certificate and routes. The name only
//! selects: the client still checks the identity in the certificate. A client that sends no known name reaches the
//! default endpoint.

use super::{Endpoint, ServerLimits, accept_connections};
use crate::identity::Identity;
use crate::network::Listener;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// The endpoints of one port. Clones share them.
#[derive(Clone, Default)]
pub struct SharedPort(Arc<Mutex<Vec<Entry>>>);

struct Entry {
    endpoint: Arc<Endpoint>,
    is_default: bool,
}

impl SharedPort {
    /// Passes the connections of `listener` to the endpoints until `stop`.
    pub fn accept(
        &self,
        listener: Box<dyn Listener>,
        limits: ServerLimits,
        stop: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        Box::pin(accept_connections(listener, self.clone(), limits, None, stop))
    }

    /// Adds `endpoint` immediately. The future returns once the endpoint has been stopped and its requests have drained. Dropping
    /// the future stops the endpoint.
    pub fn serve(&self, endpoint: Endpoint, is_default: bool) -> BoxFuture<'static, ()> {
        let endpoint = Arc::new(endpoint);
        self.0.lock().push(Entry {
            endpoint: Arc::clone(&endpoint),
            is_default,
        });
        let registration = Registration {
            port: self.clone(),
            endpoint: Arc::clone(&endpoint),
        };
        Box::pin(async move {
            endpoint.stop.cancelled().await;
            drop(registration);
            endpoint.connections.close();
            endpoint.connections.wait().await;
        })
    }

    pub(super) fn only(endpoint: Endpoint) -> Self {
        let entry = Entry {
            endpoint: Arc::new(endpoint),
            is_default: true,
        };
        Self(Arc::new(Mutex::new(vec![entry])))
    }

    /// The identities are not indexed, because a vendor gets a new one when a restored cluster readmits it.
    pub(super) fn select(&self, named: Option<Identity>) -> Option<Arc<Endpoint>> {
        let entries = self.0.lock();
        let is_named = |entry: &&Entry| named.is_some() && entry.endpoint.credentials.identity() == named;
        let default = || entries.iter().find(|entry| entry.is_default);
        let selected = entries.iter().find(is_named).or_else(default)?;
        Some(Arc::clone(&selected.endpoint))
    }
}

/// Removes an endpoint from its port when it is dropped.
struct Registration {
    port: SharedPort,
    endpoint: Arc<Endpoint>,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.endpoint.stop.cancel();
        self.port
            .0
            .lock()
            .retain(|entry| !Arc::ptr_eq(&entry.endpoint, &self.endpoint));
    }
}
