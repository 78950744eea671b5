//! A bucket's notification configuration, and the code that it shares with replication. ARNs refer to targets
//! that the operator has created, so a configuration can never choose an address for a gateway to connect to.

use super::operation::Support::{Partly, Yes};
use super::operation::{OnBucket, Operation, Work, document, respond, respond_without_body};
use crate::api::s3::call::errors::operation_error;
use crate::api::s3::call::{Body, Call, audited};
use crate::api::s3::route::Verb::{Get, Put};
use crate::s3_errors::s3_error;
use futures::{FutureExt as _, TryFutureExt as _};
use http::StatusCode;
use ullage_gateway_core::data::settings::bucket_ref;
use ullage_model::cluster_time::WallTime;
use ullage_model::namespace::outbox::{
    Configuration, ConfigurationKind, DOCUMENT_BYTES_MAX, OutboxCommand, Rules,
};
use ullage_s3_policy::Action;
use ullage_s3_protocol::notification::{ROOT, Targets, notification_rules, parse_notifications};
use ullage_s3_protocol::requests::BucketRequest;
use ullage_s3_protocol::xml::XmlWriter;
use ullage_s3_protocol::{ErrorCode, Reply, Result, S3Error};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Partly(
            "see [notifications.md](../using-s3/notifications.md); sends to webhooks and NATS subjects that the operator has configured; EventBridge is not supported",
        ),
        body: document(BODY_BYTES_MAX),
        work: Work::Handler(&OnBucket(Action::PutBucketNotification, |call, body, it| {
            respond(put(call, body, it))
        })),
        ..Operation::new(
            "PutBucketNotificationConfiguration",
            Put.bucket(&["notification"]),
        )
    },
    Operation {
        support: Yes("returns an empty configuration if none is set"),
        work: Work::Handler(&OnBucket(Action::GetBucketNotification, |call, body, it| {
            respond_without_body(body, get(call, it))
        })),
        ..Operation::new(
            "GetBucketNotificationConfiguration",
            Get.bucket(&["notification"]),
        )
    },
];

pub(super) const BODY_BYTES_MAX: u64 = DOCUMENT_BYTES_MAX as u64;

async fn get(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let found = load_document(call, request, ConfigurationKind::Notification).await?;
    Ok(Reply::xml(
        found.unwrap_or_else(|| XmlWriter::document(ROOT, |_| ())),
    ))
}

async fn put(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    let skip = call.request.head.amz("x-amz-skip-destination-validation")?;
    let test =
        (!skip.is_some_and(|it| it.eq_ignore_ascii_case("true"))).then_some(WallTime(call.request.now.0));
    let mut root = parse_notifications(&body.document().await?)?;
    let targets = targets(call, request, ConfigurationKind::Notification).await?;
    let rules = notification_rules(&mut root, &targets, &|| call.shared.random.number())?;
    let configuration = Configuration {
        rules: Rules::Notification(rules),
        document: root.to_document(),
    };
    configure(call, request, &configuration, test).await?;
    Ok(Reply::empty(StatusCode::OK))
}

/// Returns the targets of the bucket's account that this kind of configuration can use.
pub(super) async fn targets(
    call: &Call<'_>,
    request: &BucketRequest,
    kind: ConfigurationKind,
) -> Result<Targets> {
    let account = call.bucket(&request.bucket).await?.account();
    let is_store = kind == ConfigurationKind::Replication;
    let all = call.store.outbox().await.map_err(s3_error)?.targets.into_iter();
    let usable = all.filter(|it| {
        it.row.account == account && it.row.endpoint.is_store() == is_store && !it.queue.is_removed
    });
    Ok(usable.map(|it| (it.row.name, it.id)).collect())
}

/// Returns the configuration's document, if one is set.
pub(super) async fn load_document(
    call: &Call<'_>,
    request: &BucketRequest,
    kind: ConfigurationKind,
) -> Result<Option<String>> {
    let found = call.run_authorized(&request.bucket, |_, bucket| async move {
        let found = call.store.outbox_configuration(bucket.bucket, kind).await?;
        if found.is_none() {
            call.store.settings_cache().confirm_bucket(&bucket).await?;
        }
        Ok(found.map(|it| it.document))
    });
    found.await.map_err(operation_error)
}

/// Stores a validated configuration. A configuration without rules is deleted.
pub(super) async fn configure(
    call: &Call<'_>,
    request: &BucketRequest,
    configuration: &Configuration,
    test: Option<WallTime>,
) -> Result<()> {
    if configuration.document.len() > DOCUMENT_BYTES_MAX {
        let message = format!("The configuration exceeds the maximum size of {DOCUMENT_BYTES_MAX} bytes.");
        return Err(S3Error::new(ErrorCode::InvalidArgument, message));
    }
    let result = call.run_authorized(&request.bucket, |actor, bucket| async move {
        let command = OutboxCommand::Configure {
            actor,
            bucket: bucket_ref(&bucket),
            configuration: configuration.clone(),
            test,
        };
        Ok(call.store.change_outbox(command).await?)
    });
    audited(call, &request.bucket, result.map_err(operation_error).boxed()).await
}
