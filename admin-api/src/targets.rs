//! The targets of notifications and replication, and resyncs. No response contains a secret.

use crate::error::InvalidRequest;
use crate::route::routes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use ullage_model::namespace::outbox::{Endpoint, Overview, Target as StoredTarget};

const REGION_DEFAULT: &str = "us-east-1";

routes! {
    /// Lists the targets of notifications and replication.
    ListTargets = GET "/v1/targets", Read -> Vec<Target>;

    /// Adds or replaces a target.
    AddTarget = PUT "/v1/targets/{}", Root, path(name: String), body(NewTarget = json) -> Target;

    /// Removes a target.
    RemoveTarget = DELETE "/v1/targets/{}", Root, path(name: String), query(
        /// Removes the target even if it is in use. Queued events are lost, and queued replicas fail.
        force: bool = flag,
    ) -> Target;

    /// Sends a test event to a target, or checks that its bucket has versioning.
    TestTarget = POST "/v1/targets/{}/test", Root, path(name: String) -> TestedTarget;

    /// Returns the state of a bucket's replication.
    GetReplication = GET "/v1/replication/{}", Read, path(bucket: String) -> Replication;

    /// Starts replicating the versions that predate a bucket's rules or have failed.
    StartResync = POST "/v1/replication/{}/resync", Root, path(bucket: String), body(ResyncRequest = json)
        -> Replication;
}

/// A target to add.
#[derive(Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewTarget {
    /// The target's protocol.
    pub kind: TargetKind,
    /// Its URL: `http://` or `https://`, or `nats://` or `tls://` for NATS.
    pub url: String,
    /// The name or ID of the account whose buckets may use it. The default is the first account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// A webhook's bearer token, the token or password for NATS, or the secret key for S3.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
    /// The CA certificates to trust instead of the system's, in PEM.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// The maximum number of queued entries. The default is 1,000,000.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queue_limit: Option<u64>,
    /// Replaces the target with this name and keeps its queue.
    #[serde(default)]
    pub replace: bool,
    /// For NATS: the subject of the events.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// For NATS: an event counts as delivered only when a JetStream stream has stored it.
    #[serde(default)]
    pub jetstream: bool,
    /// For NATS: the user whose password is `secret`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// For S3: the destination bucket.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bucket: Option<String>,
    /// For S3: the destination's region. The default is `us-east-1`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// For S3: the access key at the destination.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access_key: Option<String>,
}

/// The protocol of a target.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum TargetKind {
    /// Events are posted over HTTP.
    #[default]
    Webhook,
    /// Events are published to NATS.
    Nats,
    /// Objects are replicated to another S3 store.
    S3,
}

impl NewTarget {
    /// Returns the protocol-specific part of the target.
    ///
    /// Fails if a field is missing, malformed, or belongs to another kind of target.
    pub fn endpoint(&self) -> Result<Endpoint, InvalidRequest> {
        let invalid = |message: &str| InvalidRequest(message.to_owned());
        let has_nats_fields = self.subject.is_some() || self.jetstream || self.user.is_some();
        let has_s3_fields = self.bucket.is_some() || self.region.is_some() || self.access_key.is_some();
        if (has_nats_fields && self.kind != TargetKind::Nats)
            || (has_s3_fields && self.kind != TargetKind::S3)
        {
            return Err(invalid(
                "subject, jetstream and user apply only to nats targets; bucket, region and access_key apply only to s3 targets",
            ));
        }
        Ok(match self.kind {
            TargetKind::Webhook => Endpoint::Webhook,
            TargetKind::Nats if self.ca.is_some() => {
                return Err(invalid(
                    "ca is not supported for nats targets: gateways use their system CA certificates or SSL_CERT_FILE",
                ));
            }
            TargetKind::Nats => Endpoint::Nats {
                subject: protocol_token("subject", self.subject.as_deref())?,
                jetstream: self.jetstream,
                user: self.user.clone(),
            },
            TargetKind::S3 if self.secret.is_none() => {
                return Err(invalid("the secret key is missing: s3 targets require one"));
            }
            TargetKind::S3 => Endpoint::S3 {
                bucket: protocol_token("bucket", self.bucket.as_deref())?,
                region: protocol_token("region", self.region.as_deref().or(Some(REGION_DEFAULT)))?,
                access_key: protocol_token("access_key", self.access_key.as_deref())?,
            },
        })
    }
}

/// Validates a field that is inserted without escaping into URLs, headers or protocol lines.
fn protocol_token(field: &str, text: Option<&str>) -> Result<String, InvalidRequest> {
    let is_plain = |part: &str| {
        !part.is_empty()
            && part
                .bytes()
                .all(|it| it.is_ascii_alphanumeric() || b"-_:@+=$".contains(&it))
    };
    let text = text.filter(|text| text.split('.').all(is_plain));
    text.map(str::to_owned).ok_or_else(|| {
        InvalidRequest(format!(
            "{field} is required, and may contain only letters, digits and -_:@+=$, separated by single dots"
        ))
    })
}

/// A target of notifications or replication, and its queue.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Target {
    /// The target's name.
    pub name: String,
    /// `webhook`, `nats` or `s3`.
    pub kind: String,
    /// The ARN by which bucket configurations refer to it.
    pub arn: String,
    /// The 12-digit ID of the account whose buckets may use it.
    pub account: String,
    /// Its URL without the query, which may contain a secret.
    pub url: String,
    /// Its NATS subject or its S3 bucket.
    pub destination: Option<String>,
    /// `idle`, `delivering`, `failing`, `full` or `removed`.
    pub state: String,
    /// The number of queued entries.
    pub waiting: u64,
    /// The maximum number of queued entries.
    pub queue_limit: u64,
    /// The number of entries that were delivered.
    pub delivered: u64,
    /// The number of entries that failed permanently.
    pub failed: u64,
    /// The name of the gateway that delivers the queue.
    pub gateway: Option<String>,
    /// Why delivery is failing now.
    pub error: Option<String>,
    /// The cause of the last permanent failure.
    pub last_failure: Option<String>,
}

impl Target {
    /// `region` is the gateway's region, which is part of the ARN.
    #[must_use]
    pub fn new(target: &StoredTarget, region: &str) -> Self {
        let StoredTarget { row, queue, .. } = target;
        let (kind, destination) = match &row.endpoint {
            Endpoint::Webhook => ("webhook", None),
            Endpoint::Nats { subject, .. } => ("nats", Some(subject.clone())),
            Endpoint::S3 { bucket, .. } => ("s3", Some(bucket.clone())),
        };
        Self {
            name: row.name.clone(),
            kind: kind.to_owned(),
            arn: match row.endpoint {
                Endpoint::S3 { .. } => format!("arn:aws:s3:::{}", row.name),
                Endpoint::Webhook | Endpoint::Nats { .. } => {
                    format!("arn:aws:sqs:{region}:{}:{}", row.account, row.name)
                }
            },
            account: row.account.to_string(),
            url: row.url.split('?').next().unwrap_or_default().to_owned(),
            destination,
            state: state(target).to_owned(),
            waiting: queue.waiting,
            queue_limit: row.queue_limit,
            delivered: queue.delivered,
            failed: queue.failed,
            gateway: target.gateway.clone(),
            error: queue.error.clone(),
            last_failure: queue.last_failure.clone(),
        }
    }
}

fn state(StoredTarget { row, queue, .. }: &StoredTarget) -> &'static str {
    match queue.waiting {
        _ if queue.is_removed => "removed",
        0 => "idle",
        waiting if waiting >= row.queue_limit => "full",
        _ if queue.error.is_some() => "failing",
        _ => "delivering",
    }
}

/// The result of a successful test.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct TestedTarget {
    /// The target's name.
    pub name: String,
    /// Always `passed`. A failed test returns status 502.
    pub test: String,
}

/// Totals for the queues of all targets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct OutboxStatus {
    /// The number of targets.
    pub targets: usize,
    /// The number of queued entries.
    pub waiting: u64,
    /// The number of entries that failed permanently.
    pub failed: u64,
    /// The names of the targets to which delivery is failing.
    pub failing: Vec<String>,
    /// The names of the targets whose queues are full.
    pub full: Vec<String>,
    /// The number of resyncs in progress.
    pub resyncs: usize,
}

impl OutboxStatus {
    /// Returns `None` if there are no targets.
    #[must_use]
    pub fn new(overview: &Overview) -> Option<Self> {
        let targets = &overview.targets;
        let names = |expected_state: &str| {
            let matching = targets.iter().filter(|it| state(it) == expected_state);
            matching.map(|it| it.row.name.clone()).collect()
        };
        (!targets.is_empty()).then(|| Self {
            targets: targets.len(),
            waiting: targets.iter().map(|it| it.queue.waiting).sum(),
            failed: targets.iter().map(|it| it.queue.failed).sum(),
            failing: names("failing"),
            full: names("full"),
            resyncs: overview.resyncs.len(),
        })
    }
}

/// The scope of a resync.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ResyncRequest {
    /// Sends every version again, for a destination that has lost them.
    #[serde(default)]
    pub all: bool,
}

/// The state of a bucket's replication.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Replication {
    /// The bucket's name.
    pub bucket: String,
    /// The resync in progress, or null if there is none.
    pub resync: Option<Resync>,
    /// The bucket's targets by name. Their figures cover all buckets that use them.
    pub targets: BTreeMap<String, Target>,
}

/// The progress of a resync.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Resync {
    /// Whether it sends every version again.
    pub all: bool,
    /// The number of versions that were examined.
    pub seen: u64,
    /// The number of versions that were queued.
    pub queued: u64,
}
