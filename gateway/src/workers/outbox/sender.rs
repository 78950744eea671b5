//! Makes a single attempt to deliver one entry to any kind of target.

use crate::workers::failure::Failure;
use crate::workers::notifications::nats::Nats;
use crate::workers::notifications::webhook::Webhook;
use crate::workers::replication::remote::Remote;
use crate::workers::{outbound, replication};
use futures::future::BoxFuture;
use serde_json::Value;
use std::sync::Arc;
use ullage_gateway_core::data::get::ObjectName;
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::environment::Clock;
use ullage_model::ids::TargetId;
use ullage_model::namespace::outbox::{Endpoint, Entry, Outcome, Target, Work};
use ullage_s3_protocol::notification::events;

/// A client for one target.
pub struct Sender {
    region: String,
    clock: Arc<dyn Clock>,
    store: Arc<Store>,
    target: TargetId,
    connection: Connection,
}

enum Connection {
    Webhook(Webhook),
    Nats(Box<Nats>),
    S3(Box<Remote>),
}

impl Sender {
    /// Creates the client without connecting.
    pub fn new(
        region: &str,
        clock: &Arc<dyn Clock>,
        store: &Arc<Store>,
        target: &Target,
    ) -> Result<Self, Failure> {
        let row = &target.row;
        let url = outbound::url(row).map_err(Failure::Temporary)?;
        let secret = store.target_secret(row)?;
        let ca_certificates = row.authorities.as_deref();
        let connection = match row.endpoint.clone() {
            Endpoint::Webhook => Connection::Webhook(Webhook {
                client: outbound::client(&url, ca_certificates).map_err(Failure::temporary)?,
                url,
                token: secret,
            }),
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
                outbound::builder(&url, ca_certificates).map_err(Failure::temporary)?,
                (url, bucket, region),
                (access_key, secret.unwrap_or_default()),
                clock,
            )?)),
        };
        Ok(Self {
            region: region.to_owned(),
            clock: Arc::clone(clock),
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
                    let replicating =
                        replication::replicate(&self.store, name, (self.target, &**remote), transfer);
                    return match Box::pin(replicating).await {
                        Ok(outcome) => Ok(outcome),
                        Err(failure) => Err(remote.confirm(failure).await),
                    };
                }
                (Work::Replicate(..), _) => {
                    return Err(Failure::Permanent(
                        "this kind of target does not accept replicas".to_owned(),
                    ));
                }
                (Work::Test(time), _) => events::test(&entry.bucket_name, *time),
                (Work::Notify(notice), _) => events::records(entry, notice, &self.region, self.clock.wall()),
            };
            self.publish(&message).await.map(|()| Outcome::Delivered)
        })
    }

    /// Sends a test event, bypassing the queue. For an S3 target, checks instead that its bucket has
    /// versioning enabled.
    pub fn test(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            match &self.connection {
                Connection::S3(remote) => remote.require_versioning().await,
                _ => self.publish(&events::test("", self.clock.wall())).await,
            }
        })
    }

    async fn publish(&self, message: &Value) -> Result<(), Failure> {
        let body = message.to_string();
        match &self.connection {
            Connection::Webhook(webhook) => webhook.publish(body).await,
            Connection::Nats(nats) => Box::pin(nats.publish(body.into())).await,
            Connection::S3(_) => Err(Failure::Temporary(
                "this kind of target does not accept events".to_owned(),
            )),
        }
    }
}
