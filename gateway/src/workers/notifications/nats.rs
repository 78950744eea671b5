//! Publishes events to NATS.

use crate::workers::failure::Failure;
use crate::workers::outbound::{self, TARGET_TIMEOUT};
use async_nats::{Client, ConnectOptions, HeaderMap, jetstream};
use bytes::Bytes;
use futures::StreamExt as _;
use reqwest::Url;
use std::sync::atomic::Ordering;
use tokio::sync::Mutex;
use ullage_transport::trusted_cas::TrustedCas;
use zeroize::Zeroizing;

const DEFAULT_PORT: u16 = 4222;

pub(crate) struct Nats {
    pub(crate) url: Url,
    pub(crate) subject: String,
    pub(crate) jetstream: bool,
    pub(crate) user: Option<String>,
    pub(crate) secret: Option<Zeroizing<String>>,
    /// Connected on demand. After any failure the client is dropped, along with anything that it still
    /// buffers.
    pub(crate) client: Mutex<Option<Client>>,
}

impl Nats {
    /// Returns once the server has received the message or, with JetStream, once a stream has stored it.
    pub(crate) async fn publish(&self, message: Bytes) -> Result<(), Failure> {
        let result = tokio::time::timeout(TARGET_TIMEOUT, Box::pin(self.try_publish(message))).await;
        let result =
            result.unwrap_or_else(|_| Err(Failure::Temporary("timed out publishing to NATS".to_owned())));
        if result.is_err() {
            *self.client.lock().await = None;
        }
        result
    }

    async fn try_publish(&self, message: Bytes) -> Result<(), Failure> {
        let client = Box::pin(self.connect()).await?;
        let subject = self.subject.clone();
        if self.jetstream {
            // The stream uses the message ID to drop duplicates.
            let mut headers = HeaderMap::new();
            headers.insert("Nats-Msg-Id", blake3::hash(&message).to_string());
            let context = jetstream::new(client);
            let stored = context
                .publish_with_headers(subject, headers, message)
                .await
                .map_err(Failure::temporary)?;
            return stored.await.map(drop).map_err(Failure::temporary);
        }
        // Core NATS has no acknowledgements, but it processes messages in order. If a later message to our
        // own inbox comes back on the same connection, the event has arrived.
        let connects = || client.statistics().connects.load(Ordering::Relaxed);
        let (before, inbox) = (connects(), client.new_inbox());
        let mut echo = client
            .subscribe(inbox.clone())
            .await
            .map_err(Failure::temporary)?;
        client
            .publish(subject, message)
            .await
            .map_err(Failure::temporary)?;
        client
            .publish(inbox, Bytes::new())
            .await
            .map_err(Failure::temporary)?;
        if echo.next().await.is_none() || connects() != before {
            return Err(Failure::Temporary("the connection to NATS was lost".to_owned()));
        }
        Ok(())
    }

    async fn connect(&self) -> Result<Client, Failure> {
        let mut cached = self.client.lock().await;
        if let Some(client) = &*cached {
            return Ok(client.clone());
        }
        let host = outbound::host(&self.url);
        let addresses = outbound::resolve(host, self.url.port().unwrap_or(DEFAULT_PORT))
            .await
            .map_err(Failure::temporary)?;
        let servers: Vec<String> = addresses
            .iter()
            .map(|it| format!("{}://{it}", self.url.scheme()))
            .collect();
        let options = match (self.user.clone(), self.secret.as_deref().cloned()) {
            (Some(user), password) => {
                ConnectOptions::with_user_and_password(user, password.unwrap_or_default())
            }
            (None, Some(token)) => ConnectOptions::with_token(token),
            (None, None) => ConnectOptions::new(),
        };
        // The servers are given as addresses, so the certificate's name must be given separately. Without
        // `tls_optional` that would demand TLS for nats:// too, where the server decides; tls:// always uses
        // it.
        let mut options = options
            .name("ullage")
            .ignore_discovered_servers()
            .tls_server_name(host)
            .tls_optional();
        match TrustedCas::SYSTEM.client_config() {
            Ok(mut tls) => {
                tls.alpn_protocols.clear();
                options = options.tls_client_config(tls);
            }
            Err(error) if self.url.scheme() == "tls" => return Err(Failure::temporary(error)),
            // Plain NATS needs no CA. If the server requires TLS, the handshake fails and is reported.
            Err(error) => tracing::debug!(%error, "connecting to NATS without CA certificates"),
        }
        ullage_transport::install_default_tls_provider();
        let client = Box::pin(options.connect(servers))
            .await
            .map_err(Failure::temporary)?;
        Ok(cached.insert(client).clone())
    }
}
