//! Targets of notifications and replication, and resyncs. No answer has a secret.

use super::documents::{document, json};
use crate::api::admin::Call;
use crate::api::admin::error::{AdminError, Result};
use crate::api::context::ApiContext;
use crate::api::outbox::outbound;
use crate::api::outbox::sender::Sender;
use http::{Method, StatusCode};
use reqwest::Certificate;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use ullage_model::namespace::FEATURES_LEVEL;
use ullage_model::namespace::identity::AccountId;
use ullage_model::namespace::outbox::{
    ConfigurationKind, Endpoint, OutboxCommand, OutboxProblem, Target, TargetRow,
};

/// Nearly three hours of 100 changes a second.
const QUEUE_LIMIT_DEFAULT: u64 = 1_000_000;
const REGION_DEFAULT: &str = "us-east-1";

/// A route under `/v1/targets` or `/v1/replication`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::api::admin) enum TargetRoute {
    List,
    Add(String),
    Remove(String),
    Test(String),
    Replication(String),
    Resync(String),
}

impl TargetRoute {
    pub(super) fn of(method: &Method, family: &str, rest: &str) -> Self {
        let name = rest.to_owned();
        match (family, rest.split_once('/')) {
            ("replication", Some((bucket, "resync"))) => Self::Resync(bucket.to_owned()),
            ("replication", _) => Self::Replication(name),
            (_, Some((name, "test"))) => Self::Test(name.to_owned()),
            _ if rest.is_empty() => Self::List,
            _ if method == Method::DELETE => Self::Remove(name),
            _ => Self::Add(name),
        }
    }

    pub(super) fn entry(&self) -> (&'static str, &'static str) {
        match self {
            Self::List => ("GET", "/v1/targets"),
            Self::Add(_) => ("PUT", "/v1/targets/{}"),
            Self::Remove(_) => ("DELETE", "/v1/targets/{}"),
            Self::Test(_) => ("POST", "/v1/targets/{}/test"),
            Self::Replication(_) => ("GET", "/v1/replication/{}"),
            Self::Resync(_) => ("POST", "/v1/replication/{}/resync"),
        }
    }

    pub(super) async fn answer(self, call: &Call, shared: &Arc<ApiContext>) -> Result<Vec<u8>> {
        let shown = |target: &Target| TargetView::new(target, &shared.region);
        match self {
            Self::List => json(
                &call
                    .store
                    .outbox()
                    .await?
                    .targets
                    .iter()
                    .map(shown)
                    .collect::<Vec<_>>(),
            ),
            Self::Add(name) => json(&shown(&add(call, &name).await?)),
            Self::Remove(name) => {
                let mut target = named(call, &name).await?;
                let force = call.parameter("force") == Some("true");
                call.store
                    .change_outbox(OutboxCommand::RemoveTarget { name, force })
                    .await?;
                target.queue.is_removed = true;
                json(&shown(&target))
            }
            Self::Test(name) => {
                let target = named(call, &name).await?;
                let failed = |failure| {
                    AdminError::new(
                        StatusCode::BAD_GATEWAY,
                        "TargetFailed",
                        format!("{name}: {failure}"),
                    )
                };
                let sender = Sender::new(shared, &call.store, &target).map_err(failed)?;
                sender.test().await.map_err(failed)?;
                json(&BTreeMap::from([("name", name.as_str()), ("test", "passed")]))
            }
            Self::Replication(bucket) => json(&replication(call, bucket, &shared.region).await?),
            Self::Resync(name) => {
                let ResyncRequest { all } = document(call)?;
                call.store.outbox().await?;
                call.store.directory().forget_bucket(&name);
                let bucket = call.store.directory().bucket(&name).await?.bucket;
                call.store
                    .change_outbox(OutboxCommand::StartResync { bucket, all })
                    .await?;
                json(&replication(call, name, &shared.region).await?)
            }
        }
    }
}

/// The document of `PUT /v1/targets/NAME`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewTarget {
    kind: Kind,
    url: String,
    account: Option<String>,
    secret: Option<String>,
    ca: Option<String>,
    queue_limit: Option<u64>,
    #[serde(default)]
    replace: bool,
    subject: Option<String>,
    #[serde(default)]
    jetstream: bool,
    user: Option<String>,
    bucket: Option<String>,
    region: Option<String>,
    access_key: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Webhook,
    Nats,
    S3,
}

impl NewTarget {
    fn endpoint(&self) -> Result<Endpoint> {
        let of_nats = self.subject.is_some() || self.jetstream || self.user.is_some();
        let of_s3 = self.bucket.is_some() || self.region.is_some() || self.access_key.is_some();
        if (of_nats && self.kind != Kind::Nats) || (of_s3 && self.kind != Kind::S3) {
            return Err(AdminError::invalid(
                "subject, jetstream and user are for nats; bucket, region and access_key for s3",
            ));
        }
        Ok(match self.kind {
            Kind::Webhook => Endpoint::Webhook,
            Kind::Nats if self.ca.is_some() => {
                return Err(AdminError::invalid(
                    "nats takes no ca: it trusts the gateways' system, or their SSL_CERT_FILE",
                ));
            }
            Kind::Nats => Endpoint::Nats {
                subject: word("subject", self.subject.as_deref())?,
                jetstream: self.jetstream,
                user: self.user.clone(),
            },
            Kind::S3 if self.secret.is_none() => {
                return Err(AdminError::invalid("the secret key is missing"));
            }
            Kind::S3 => Endpoint::S3 {
                bucket: word("bucket", self.bucket.as_deref())?,
                region: word("region", self.region.as_deref().or(Some(REGION_DEFAULT)))?,
                access_key: word("access_key", self.access_key.as_deref())?,
            },
        })
    }
}

/// A field that goes into URLs, headers or lines of a protocol as it is.
fn word(field: &str, text: Option<&str>) -> Result<String> {
    let is_plain = |part: &str| {
        !part.is_empty()
            && part
                .bytes()
                .all(|it| it.is_ascii_alphanumeric() || b"-_:@+=$".contains(&it))
    };
    let text = text.filter(|text| text.split('.').all(is_plain));
    text.map(str::to_owned).ok_or_else(|| {
        AdminError::invalid(format!(
            "{field} must be given, in letters, digits and -_:@+=$ with single dots between"
        ))
    })
}

async fn add(call: &Call, name: &str) -> Result<Target> {
    let new: NewTarget = document(call)?;
    // Refuses below the format level, where not every metadata node could read the command.
    call.store.outbox().await?;
    let mut row = TargetRow {
        name: name.to_owned(),
        account: match &new.account {
            Some(named) => super::accounts::find(call, named).await?.account,
            None => AccountId::FIRST,
        },
        endpoint: new.endpoint()?,
        url: new.url,
        secret: None,
        authorities: new.ca,
        queue_limit: new.queue_limit.unwrap_or(QUEUE_LIMIT_DEFAULT),
    };
    outbound::url(&row).map_err(AdminError::invalid)?;
    if let Some(pem) = &row.authorities
        && !Certificate::from_pem_bundle(pem.as_bytes()).is_ok_and(|found| !found.is_empty())
    {
        return Err(AdminError::invalid("ca has no certificate in PEM"));
    }
    if let Some(secret) = &new.secret {
        if secret.is_empty() || secret.contains(char::is_control) {
            return Err(AdminError::invalid(
                "the secret must be one line that is not empty",
            ));
        }
        row.secret = Some(call.store.seal_target_secret(&row, secret));
    }
    call.store
        .change_outbox(OutboxCommand::AddTarget {
            row,
            replace: new.replace,
        })
        .await?;
    named(call, name).await
}

async fn named(call: &Call, name: &str) -> Result<Target> {
    let mut targets = call.store.outbox().await?.targets.into_iter();
    targets
        .find(|it| it.row.name == name && !it.queue.is_removed)
        .ok_or_else(|| AdminError::not_found(format!("there is no target {name:?}")))
}

#[derive(Serialize)]
struct TargetView {
    name: String,
    kind: Kind,
    /// What configurations call it.
    arn: String,
    account: String,
    /// Without its query, which may be a secret.
    url: String,
    /// Its subject or its bucket.
    destination: Option<String>,
    state: &'static str,
    waiting: u64,
    queue_limit: u64,
    delivered: u64,
    failed: u64,
    /// Which one delivers.
    gateway: Option<String>,
    error: Option<String>,
    last_failure: Option<String>,
}

impl TargetView {
    fn new(target: &Target, region: &str) -> Self {
        let Target { row, queue, .. } = target;
        let (kind, destination) = match &row.endpoint {
            Endpoint::Webhook => (Kind::Webhook, None),
            Endpoint::Nats { subject, .. } => (Kind::Nats, Some(subject.clone())),
            Endpoint::S3 { bucket, .. } => (Kind::S3, Some(bucket.clone())),
        };
        Self {
            name: row.name.clone(),
            kind,
            arn: match kind {
                Kind::S3 => format!("arn:aws:s3:::{}", row.name),
                Kind::Webhook | Kind::Nats => format!("arn:aws:sqs:{region}:{}:{}", row.account, row.name),
            },
            account: row.account.to_string(),
            url: row.url.split('?').next().unwrap_or_default().to_owned(),
            destination,
            state: state(target),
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

fn state(Target { row, queue, .. }: &Target) -> &'static str {
    match queue.waiting {
        _ if queue.is_removed => "removed",
        0 => "idle",
        waiting if waiting >= row.queue_limit => "full",
        _ if queue.error.is_some() => "failing",
        _ => "delivering",
    }
}

/// The queues in `/v1/status`.
#[derive(Debug, Serialize)]
pub(in crate::api::admin) struct OutboxStatus {
    targets: usize,
    waiting: u64,
    failed: u64,
    /// Names of targets.
    failing: Vec<String>,
    full: Vec<String>,
    resyncs: usize,
}

/// How the queues stand, if there are any.
pub(super) async fn status(call: &Call) -> Result<Option<OutboxStatus>> {
    if call.store.view().format_level < FEATURES_LEVEL {
        return Ok(None);
    }
    let overview = call.store.outbox().await?;
    let targets = &overview.targets;
    let names = |wanted: &str| {
        targets
            .iter()
            .filter(|it| state(it) == wanted)
            .map(|it| it.row.name.clone())
            .collect()
    };
    Ok((!targets.is_empty()).then(|| OutboxStatus {
        targets: targets.len(),
        waiting: targets.iter().map(|it| it.queue.waiting).sum(),
        failed: targets.iter().map(|it| it.queue.failed).sum(),
        failing: names("failing"),
        full: names("full"),
        resyncs: overview.resyncs.len(),
    }))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ResyncRequest {
    #[serde(default)]
    all: bool,
}

#[derive(Serialize)]
struct ReplicationView {
    bucket: String,
    /// `null` unless one runs.
    resync: Option<ResyncView>,
    /// By name. Their figures are of all buckets that name them.
    targets: BTreeMap<String, TargetView>,
}

#[derive(Serialize)]
struct ResyncView {
    all: bool,
    seen: u64,
    queued: u64,
}

async fn replication(call: &Call, name: String, region: &str) -> Result<ReplicationView> {
    call.store.directory().forget_bucket(&name);
    let bucket = call.store.directory().bucket(&name).await?.bucket;
    let configuration = call
        .store
        .outbox_configuration(bucket, ConfigurationKind::Replication)
        .await?;
    let named = configuration
        .ok_or_else(|| AdminError::not_found(OutboxProblem::NotReplicated.to_string()))?
        .rules
        .targets();
    let overview = call.store.outbox().await?;
    let resync = overview.resyncs.iter().find(|it| it.bucket == bucket);
    let targets = overview.targets.iter().filter(|it| named.contains(&it.id));
    Ok(ReplicationView {
        bucket: name,
        resync: resync.map(|it| ResyncView {
            all: it.row.all,
            seen: it.row.seen,
            queued: it.row.queued,
        }),
        targets: targets
            .map(|it| (it.row.name.clone(), TargetView::new(it, region)))
            .collect(),
    })
}
