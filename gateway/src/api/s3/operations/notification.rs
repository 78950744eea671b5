//! A bucket's notification configuration, and what it shares with that of replication. ARNs name targets that the operator has
//! made: nothing in a document says where a gateway connects to.

use super::operation::Here::{Partly, Yes};
use super::operation::{Handler, Operation, Work, answer, answer_bodiless, document};
use crate::api::outbox::events::NAMES;
use crate::api::s3::Reply;
use crate::api::s3::call::authorize::Needs;
use crate::api::s3::call::errors::{s3_error, write_error};
use crate::api::s3::call::{Body, Call, audited};
use crate::api::s3::conditions::WriteCondition;
use crate::api::s3::error::{ErrorCode, Result, S3Error};
use crate::api::s3::percent::decode_query;
use crate::api::s3::requests::BucketRequest;
use crate::api::s3::route::Verb::{Get, Put};
use crate::api::s3::xml::{Element, XmlWriter};
use crate::data::put::PutError;
use crate::data::settings::bucket_ref;
use crate::policy::Action;
use futures::{FutureExt as _, TryFutureExt as _};
use http::StatusCode;
use std::collections::BTreeMap;
use ullage_model::cluster_time::WallTime;
use ullage_model::namespace::FEATURES_LEVEL;
use ullage_model::namespace::outbox::{
    Configuration, ConfigurationKind, DOCUMENT_BYTES_MAX, Event, NOTIFICATIONS_MAX, NotificationRule,
    OutboxCommand, OutboxProblem, Rules, TargetId,
};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        here: Partly(
            "[notifications.md](notifications.md): to the operator's webhooks and NATS subjects; no EventBridge",
        ),
        body: document(BODY_BYTES_MAX),
        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            needs: |it| Needs::of_bucket(Action::PutBucketNotification, &it.bucket),
            perform: |call, body, it| answer(put(call, body, it)),
        }),
        ..Operation::new(
            "PutBucketNotificationConfiguration",
            Put.bucket(&["notification"]),
        )
    },
    Operation {
        here: Yes("an empty element where none is set"),
        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            needs: |it| Needs::of_bucket(Action::GetBucketNotification, &it.bucket),
            perform: |call, body, it| answer_bodiless(body, get(call, it)),
        }),
        ..Operation::new(
            "GetBucketNotificationConfiguration",
            Get.bucket(&["notification"]),
        )
    },
];

pub(super) const BODY_BYTES_MAX: u64 = DOCUMENT_BYTES_MAX as u64;
/// Of a rule's id, and of a prefix or a suffix, as in S3.
const ID_CHARACTERS_MAX: usize = 255;
pub(super) const AFFIX_BYTES_MAX: usize = 1024;
const ROOT: &str = "NotificationConfiguration";

/// The targets that a bucket may name, by name.
pub(super) type Targets = BTreeMap<String, TargetId>;

async fn get(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let found = stored(call, request, ConfigurationKind::Notification).await?;
    Ok(Reply::xml(
        found.unwrap_or_else(|| XmlWriter::document(ROOT, |_| ())),
    ))
}

async fn put(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    call.require_level(FEATURES_LEVEL, call.operation).await?;
    let skip = call.request.head.amz("x-amz-skip-destination-validation")?;
    let test =
        (!skip.is_some_and(|it| it.eq_ignore_ascii_case("true"))).then_some(WallTime(call.request.now.0));
    let mut root = Element::parse(&body.document().await?, ROOT)?;
    if root.child("EventBridgeConfiguration")?.is_some() {
        let message = "There is no EventBridge here: name a target in a QueueConfiguration.";
        return Err(S3Error::new(ErrorCode::NotImplemented, message));
    }
    root.only(&[
        "TopicConfiguration",
        "QueueConfiguration",
        "CloudFunctionConfiguration",
    ])?;
    if root.children.len() > NOTIFICATIONS_MAX {
        return Err(invalid(format!(
            "A bucket has at most {NOTIFICATIONS_MAX} notification configurations."
        )));
    }
    let targets = targets(call, request, ConfigurationKind::Notification).await?;
    let mut rules: Vec<NotificationRule> = Vec::new();
    for element in &mut root.children {
        let id = identify(call, element, "Id")?;
        let rule = rule(element, id, &targets)?;
        if rules.iter().any(|other| other.id == rule.id) {
            return Err(S3Error::argument(
                "Id",
                &rule.id,
                "Same ID used for multiple configurations. IDs must be unique.",
            ));
        }
        if rules.iter().any(|other| overlap(other, &rule)) {
            return Err(invalid(
                "Configuration is ambiguously defined. Cannot have overlapping suffixes in two rules if the prefixes are \
                 overlapping for the same event type.",
            ));
        }
        rules.push(rule);
    }
    let configuration = Configuration {
        rules: Rules::Notification(rules),
        document: root.to_document(),
    };
    configure(call, request, &configuration, test).await?;
    Ok(Reply::empty(StatusCode::OK))
}

fn rule(element: &mut Element, id: String, targets: &Targets) -> Result<NotificationRule> {
    let destination = match element.name.as_str() {
        "TopicConfiguration" => "Topic",
        "QueueConfiguration" => "Queue",
        _ => "CloudFunction",
    };
    element.only(&["Id", destination, "Event", "Filter", "InvocationRole"])?;
    element
        .all("Event")
        .next()
        .ok_or_else(|| element.malformed("lacks Event"))?;
    let mut events = Vec::new();
    for asked in element.all("Event") {
        for event in events_named(asked.as_str()?.trim_ascii())? {
            if !events.contains(&event) {
                events.push(event);
            }
        }
    }
    let (prefix, suffix) = filter(element)?;
    let arn: String = element.required(destination)?.value()?;
    let name = match arn.split(':').collect::<Vec<_>>()[..] {
        ["arn", _, "sqs" | "sns", _, _, name] | ["arn", _, "lambda", _, _, "function", name] => name,
        _ => {
            return Err(S3Error::argument(
                destination,
                &arn,
                "The ARN could not be parsed",
            ));
        }
    };
    let target = *targets.get(name).ok_or_else(|| {
        let message = "Unable to validate the following destination configurations: the bucket's account has no such target. \
                       The store's operator makes one with `ullage admin target add`.";
        S3Error::argument(destination, &arn, message)
    })?;
    Ok(NotificationRule {
        id,
        target,
        events,
        prefix,
        suffix,
    })
}

/// The events of a name like `s3:ObjectCreated:Put` or `s3:ObjectCreated:*`.
fn events_named(asked: &str) -> Result<Vec<Event>> {
    let name = asked.strip_prefix("s3:").unwrap_or_default();
    let family = name.strip_suffix('*').filter(|family| family.ends_with(':'));
    let is_meant = |known: &str| family.map_or(known == name, |family| known.starts_with(family));
    let meant: Vec<_> = NAMES.iter().filter(|(known, _)| is_meant(known)).collect();
    if meant.is_empty() {
        return Err(S3Error::argument(
            "Event",
            asked,
            format!("The event {asked:.64} is not supported for notifications"),
        ));
    }
    Ok(meant.into_iter().filter_map(|(_, event)| *event).collect())
}

/// A rule's prefix and suffix, which are written as keys are in events. Their names get the capitals that S3 answers with.
fn filter(rule: &mut Element) -> Result<(String, String)> {
    rule.child("Filter")?;
    let (mut prefix, mut suffix) = (None, None);
    for filter in rule.children.iter_mut().filter(|it| it.name == "Filter") {
        if let Some(key) = filter.only(&["S3Key"])?.child("S3Key")? {
            key.only(&["FilterRule"])?;
        }
        for part in filter.children.iter_mut().flat_map(|key| &mut key.children) {
            let name: String = part.only(&["Name", "Value"])?.required("Name")?.value()?;
            let (slot, shown) = match name.to_ascii_lowercase().as_str() {
                "prefix" => (&mut prefix, "Prefix"),
                "suffix" => (&mut suffix, "Suffix"),
                _ => {
                    return Err(S3Error::argument(
                        "FilterRule.Name",
                        &name,
                        "filter rule name must be either prefix or suffix",
                    ));
                }
            };
            let value = part.text_of("Value")?.unwrap_or_default();
            let value = decode_query(value).unwrap_or(value.into()).into_owned();
            if value.len() > AFFIX_BYTES_MAX {
                return Err(invalid(format!(
                    "Size of filter rule value cannot exceed {AFFIX_BYTES_MAX} bytes in UTF-8."
                )));
            }
            if slot.replace(value).is_some() {
                return Err(invalid(format!(
                    "Cannot specify more than one {name} rule in a filter."
                )));
            }
            for named in part.children.iter_mut().filter(|it| it.name == "Name") {
                named.text = shown.to_owned();
            }
        }
    }
    Ok((prefix.unwrap_or_default(), suffix.unwrap_or_default()))
}

/// Whether an event could match both.
fn overlap(one: &NotificationRule, other: &NotificationRule) -> bool {
    one.events.iter().any(|event| other.events.contains(event))
        && (one.prefix.starts_with(&other.prefix) || other.prefix.starts_with(&one.prefix))
        && (one.suffix.ends_with(&other.suffix) || other.suffix.ends_with(&one.suffix))
}

/// A rule's id in its child `name`; one that has none gets one.
pub(super) fn identify(call: &Call<'_>, rule: &mut Element, name: &'static str) -> Result<String> {
    if let Some(id) = rule.text_of(name)?.filter(|id| !id.is_empty()) {
        if id.chars().count() > ID_CHARACTERS_MAX {
            return Err(invalid(format!(
                "ID length should not exceed allowed limit of {ID_CHARACTERS_MAX}"
            )));
        }
        return Ok(id.to_owned());
    }
    let id = format!("{:016x}", call.shared.random.number());
    rule.children.retain(|it| it.name != name);
    rule.children.insert(
        0,
        Element {
            name: name.to_owned(),
            text: id.clone(),
            children: Vec::new(),
        },
    );
    Ok(id)
}

/// Those of the bucket's account that are of this kind.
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

/// A configuration's document, if it is set.
pub(super) async fn stored(
    call: &Call<'_>,
    request: &BucketRequest,
    kind: ConfigurationKind,
) -> Result<Option<String>> {
    let found = call.decided(&request.bucket, |_, bucket| async move {
        if !call.has_level(FEATURES_LEVEL).await.map_err(PutError::Refused)? {
            return Ok(None);
        }
        let found = call.store.outbox_configuration(bucket.bucket, kind).await?;
        if found.is_none() {
            call.store.directory().confirm_bucket(&bucket).await?;
        }
        Ok(found.map(|it| it.document))
    });
    found
        .await
        .map_err(|error| write_error(error, &WriteCondition::Always))
}

/// Sets a configuration that was verified; one without rules is deleted.
pub(super) async fn configure(
    call: &Call<'_>,
    request: &BucketRequest,
    configuration: &Configuration,
    test: Option<WallTime>,
) -> Result<()> {
    if configuration.document.len() > DOCUMENT_BYTES_MAX {
        return Err(invalid(format!(
            "A configuration has at most {DOCUMENT_BYTES_MAX} bytes."
        )));
    }
    let done = call.decided(&request.bucket, |actor, bucket| async move {
        let command = OutboxCommand::Configure {
            actor,
            bucket: bucket_ref(&bucket),
            configuration: configuration.clone(),
            test,
        };
        Ok(call.store.change_outbox(command).await?)
    });
    let done = done.map_err(|error| write_error(error, &WriteCondition::Always));
    audited(call, &request.bucket, done.boxed()).await
}

fn invalid(message: impl Into<String>) -> S3Error {
    S3Error::new(ErrorCode::InvalidArgument, message.into())
}

impl From<&OutboxProblem> for S3Error {
    fn from(problem: &OutboxProblem) -> Self {
        match problem {
            OutboxProblem::QueueFull(target) => Self::new(
                ErrorCode::SlowDown,
                format!(
                    "Nothing was changed: too many events wait for the target {target}. Try again later, or tell the operator."
                ),
            ),
            OutboxProblem::NeedsVersioning => Self::new(
                ErrorCode::InvalidRequest,
                "Versioning must be 'Enabled' on the bucket to apply a replication configuration",
            ),
            OutboxProblem::IsReplicated => Self::new(
                ErrorCode::InvalidBucketState,
                "The bucket has a replication configuration. To change its versioning state, first delete that.",
            ),
            other => Self::new(ErrorCode::InvalidRequest, other.to_string()),
        }
    }
}
