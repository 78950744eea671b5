//! One try to deliver one entry, to whichever kind of target.

use super::nats::Nats;
use super::outbound::{self, PATIENCE};
use super::remote::Remote;
use super::{copy, events};
use crate::api::context::ApiContext;
use crate::data::get::ObjectName;
use crate::data::store::Store;
use crate::error::Error;
use futures::future::BoxFuture;
use http::header::CONTENT_TYPE;
use reqwest::{Client, Url};
use serde_json::Value;
use std::sync::Arc;
use ullage_model::namespace::outbox::{Endpoint, Entry, Outcome, Target, TargetId, Work};
use ullage_model::rejection::Rejection;
use zeroize::Zeroizing;

/// Why an entry was not delivered, in words for operators and without secrets.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The target as a whole is unavailable. All entries wait, and are retried.
    #[error("{0}")]
    Temporary(String),
    /// The target responds, but this entry failed. It is retried while other keys continue.
    #[error("{0}")]
    Entry(String),
    /// The target will not take this replica.
    #[error("{0}")]
    Permanent(String),
}

impl Failure {
    /// A temporary one that tells all causes of `error`.
    pub(super) fn of(error: impl std::error::Error) -> Self {
        let mut text = error.to_string();
        let mut source = error.source();
        while let Some(cause) = source {
            if !text.contains(&cause.to_string()) {
                text = format!("{text}: {cause}");
            }
            source = cause.source();
        }
        Self::Temporary(text)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            // Its KMS key is disabled, perhaps for good.
            Error::Rejected(Rejection::Encryption(problem)) => Self::Permanent(problem.to_string()),
            Error::Unreadable { .. } | Error::TrafficLimit(_) | Error::Cut(_) | Error::Crypt(_) => {
                Self::Entry(error.to_string())
            }
            error => Self::of(error),
        }
    }
}

impl From<reqwest::Error> for Failure {
    fn from(error: reqwest::Error) -> Self {
        // A webhook's URL may be its secret.
        Self::of(error.without_url())
    }
}

/// A target, ready to be sent to.
pub(crate) struct Sender {
    shared: Arc<ApiContext>,
    store: Arc<Store>,
    target: TargetId,
    connection: Connection,
}

enum Connection {
    Webhook(Client, Url, Option<Zeroizing<String>>),
    Nats(Box<Nats>),
    S3(Box<Remote>),
}

impl Sender {
    /// Connects to nothing yet.
    pub(crate) fn new(
        shared: &Arc<ApiContext>,
        store: &Arc<Store>,
        target: &Target,
    ) -> Result<Self, Failure> {
        let row = &target.row;
        let url = outbound::url(row).map_err(Failure::Temporary)?;
        let secret = store.target_secret(row)?;
        let authorities = row.authorities.as_deref();
        let connection = match row.endpoint.clone() {
            Endpoint::Webhook => Connection::Webhook(outbound::client(&url, authorities)?, url, secret),
            Endpoint::Nats {
                subject,
                jetstream,
                user,
            } => Connection::Nats(Box::new(Nats {
                url,
                subject,
                jetstream,
                user,
                secret,
                client: tokio::sync::Mutex::default(),
            })),
            Endpoint::S3 {
                bucket,
                region,
                access_key,
            } => Connection::S3(Box::new(Remote::new(
                outbound::builder(&url, authorities)?,
                (url, bucket, region),
                (access_key, secret.unwrap_or_default()),
                &shared.clock,
            )?)),
        };
        Ok(Self {
            shared: Arc::clone(shared),
            store: Arc::clone(store),
            target: target.id,
            connection,
        })
    }

    pub(super) fn deliver<'a>(&'a self, entry: &'a Entry) -> BoxFuture<'a, Result<Outcome, Failure>> {
        Box::pin(async move {
            let message = match (&entry.work, &self.connection) {
                (Work::Replicate(version, transfer), Connection::S3(remote)) => {
                    let name = ObjectName {
                        bucket: entry.bucket,
                        key: entry.key.clone(),
                        version: Some(*version),
                        request_id: 0,
                    };
                    let replicating = copy::replicate(&self.store, name, (self.target, &**remote), transfer);
                    return match Box::pin(replicating).await {
                        Ok(outcome) => Ok(outcome),
                        Err(failure) => Err(remote.confirm(failure).await),
                    };
                }
                (Work::Replicate(..), _) => {
                    return Err(Failure::Permanent("the target takes no replicas".to_owned()));
                }
                (Work::Test(time), _) => events::test(&entry.bucket_name, *time),
                (Work::Notify(notice), _) => {
                    events::records(entry, notice, &self.shared.region, self.shared.clock.wall())
                }
            };
            self.publish(&message).await.map(|()| Outcome::Delivered)
        })
    }

    /// Sends a test event past the queue, or asks a store whether its bucket keeps versions.
    pub(crate) fn test(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            match &self.connection {
                Connection::S3(remote) => remote.require_versioning().await,
                _ => self.publish(&events::test("", self.shared.clock.wall())).await,
            }
        })
    }

    async fn publish(&self, message: &Value) -> Result<(), Failure> {
        let body = message.to_string();
        match &self.connection {
            Connection::Webhook(client, url, token) => {
                let mut request = client
                    .post(url.clone())
                    .timeout(PATIENCE)
                    .header(CONTENT_TYPE, "application/json");
                if let Some(token) = token {
                    request = request.bearer_auth(token.as_str());
                }
                let mut response = request.body(body).send().await?;
                let status = response.status();
                if !status.is_success() {
                    let reason = format!("the webhook answered {status}");
                    return Err(match status.as_u16() {
                        // Authentication, overload and proxy errors do not depend on the event.
                        401 | 403 | 407 | 408 | 429 | 502..=504 => Failure::Temporary(reason),
                        _ => Failure::Entry(reason),
                    });
                }
                // Read only to keep the connection: the status has said all.
                drop(outbound::body(&mut response).await);
                Ok(())
            }
            Connection::Nats(nats) => Box::pin(nats.publish(body.into())).await,
            Connection::S3(_) => Err(Failure::Temporary("the target takes no events".to_owned())),
        }
    }
}
