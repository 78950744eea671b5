//! A bucket's replication configuration, the status of versions, and requests that another store's replication sends.

use super::notification::{AFFIX_BYTES_MAX, BODY_BYTES_MAX, Targets, configure, identify, stored, targets};
use super::object_options::Headers;
use super::operation::Here::{Partly, Yes};
use super::operation::{Handler, Operation, Work, answer, answer_bodiless, document};
use crate::api::s3::Reply;
use crate::api::s3::call::authorize::{Need, Needs};
use crate::api::s3::call::{Body, Call};
use crate::api::s3::error::{ErrorCode, Result, S3Error};
use crate::api::s3::requests::BucketRequest;
use crate::api::s3::route::Verb::{Delete, Get, Put};
use crate::api::s3::xml::Element;
use crate::cluster::session::origin;
use crate::policy::Action;
use http::StatusCode;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use ullage_model::namespace::FEATURES_LEVEL;
use ullage_model::namespace::outbox::{
    Configuration, ConfigurationKind, REPLICATION_RULES_MAX, ReplicaState, ReplicationRule, Rules, TargetId,
};
use ullage_model::namespace::rows::Extras;

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        here: Partly(
            "[replication.md](replication.md): to the operator's targets; not ReplicaModifications, ReplicationTime, \
             ExistingObjectReplication",
        ),
        body: document(BODY_BYTES_MAX),
        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            needs: |it| Needs::of_bucket(Action::PutReplicationConfiguration, &it.bucket),
            perform: |call, body, it| answer(put(call, body, it)),
        }),
        ..Operation::new("PutBucketReplication", Put.bucket(&["replication"]))
    },
    Operation {
        here: Yes("ReplicationConfigurationNotFoundError where none is set"),
        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            needs: |it| Needs::of_bucket(Action::GetReplicationConfiguration, &it.bucket),
            perform: |call, body, it| answer_bodiless(body, get(call, it)),
        }),
        ..Operation::new("GetBucketReplication", Get.bucket(&["replication"]))
    },
    Operation {
        here: Yes("what is pending is still sent"),
        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            needs: |it| Needs::of_bucket(Action::PutReplicationConfiguration, &it.bucket),
            perform: |call, body, it| answer_bodiless(body, delete(call, it)),
        }),
        ..Operation::new("DeleteBucketReplication", Delete.bucket(&["replication"]))
    },
];

/// In answers, how a version's replication stands. In requests, with [`REPLICA`], that they come from a replication.
pub(crate) const STATUS: &str = "x-amz-replication-status";
pub(crate) const REPLICA: &str = "REPLICA";
/// Of a storage class or a KMS key at the destination: a key's ARN has some 80.
const NAME_BYTES_MAX: usize = 256;

pub(super) fn describe(extras: &Extras, headers: &mut Headers) {
    headers.extend(status(extras).map(|status| (STATUS, status.to_owned())));
}

/// How a version's replication stands, in S3's word.
pub(crate) fn status(extras: &Extras) -> Option<&'static str> {
    let replication = extras.replication.as_ref()?;
    let states = || replication.replicas.iter().map(|it| it.state);
    let status = if replication.is_replica {
        REPLICA
    } else if states().any(|it| it == ReplicaState::Failed) {
        "FAILED"
    } else if states().all(|it| it == ReplicaState::Completed) {
        "COMPLETED"
    } else {
        "PENDING"
    };
    Some(status)
}

/// Takes a request with [`STATUS`] for a replication's. That needs a permission of its own, since its change is not replicated on.
pub(super) async fn admit_replica(call: &Call<'_>) -> Result<()> {
    let action = match call.operation {
        "PutObject" | "CreateMultipartUpload" | "CompleteMultipartUpload" => Action::ReplicateObject,
        "DeleteObject" => Action::ReplicateDelete,
        _ => return Ok(()),
    };
    let head = call.request.head;
    if let (Some(REPLICA), Some(name), Some(key)) = (head.amz(STATUS)?, head.bucket(), head.key())
        && call.has_level(FEATURES_LEVEL).await?
    {
        let bucket = call.bucket(name).await?;
        call.require(&call.caller, &bucket, &Need::object(action, name, key))?;
        origin::note_replica();
    }
    Ok(())
}

async fn get(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let found = stored(call, request, ConfigurationKind::Replication).await?;
    found.map(Reply::xml).ok_or_else(|| {
        S3Error::from(ErrorCode::ReplicationConfigurationNotFoundError).with("BucketName", &request.bucket)
    })
}

async fn delete(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    if call.has_level(FEATURES_LEVEL).await? {
        let none = Configuration {
            rules: Rules::Replication(Vec::new()),
            document: String::new(),
        };
        configure(call, request, &none, None).await?;
    } else {
        call.bucket(&request.bucket).await?;
    }
    Ok(Reply::empty(StatusCode::NO_CONTENT))
}

async fn put(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    call.require_level(FEATURES_LEVEL, call.operation).await?;
    let mut root = Element::parse(&body.document().await?, "ReplicationConfiguration")?;
    root.only(&["Role", "Rule"])?.text_of("Role")?;
    if !(1..=REPLICATION_RULES_MAX).contains(&root.all("Rule").count()) {
        return Err(root.malformed(format_args!("must have from 1 to {REPLICATION_RULES_MAX} rules")));
    }
    let targets = targets(call, request, ConfigurationKind::Replication).await?;
    let (mut ids, mut rules) = (BTreeSet::new(), Vec::new());
    for element in root.children.iter_mut().filter(|it| it.name == "Rule") {
        let id = identify(call, element, "ID")?;
        if let Some(id) = ids.replace(id) {
            return Err(S3Error::argument("ID", &id, "Rule Id must be unique"));
        }
        rules.push((priority(element)?, rule(element, &targets)?));
    }
    let configuration = Configuration {
        rules: Rules::Replication(ordered(rules)?),
        document: root.to_document(),
    };
    configure(call, request, &configuration, None).await?;
    Ok(Reply::empty(StatusCode::OK))
}

/// A rule's priority; none in the first schema, which has `Prefix` in place of `Filter`.
fn priority(rule: &Element) -> Result<Option<u32>> {
    let priority = rule.value_of::<u32>("Priority")?;
    match (
        rule.child("Filter")?,
        rule.child("Prefix")?,
        rule.child("DeleteMarkerReplication")?,
    ) {
        (Some(_), Some(_), _) => Err(rule.malformed("has both Filter and Prefix")),
        (Some(_), None, None) => Err(invalid(
            "DeleteMarkerReplication must be specified in a rule with a Filter.",
        )),
        (Some(_), None, Some(_)) => Ok(Some(priority.unwrap_or(0))),
        (None, _, None) if priority.is_none() => Ok(None),
        (None, ..) => Err(invalid(
            "Priority and DeleteMarkerReplication can only be used in a rule with a Filter.",
        )),
    }
}

/// Highest priority first, if it is clear which rule counts.
fn ordered(mut rules: Vec<(Option<u32>, ReplicationRule)>) -> Result<Vec<ReplicationRule>> {
    rules.sort_by(|one, other| (Reverse(one.0), &one.1.prefix).cmp(&(Reverse(other.0), &other.1.prefix)));
    for (one, next) in rules.iter().zip(rules.iter().skip(1)) {
        match (one.0, next.0) {
            (Some(one), Some(next)) if one == next => {
                return Err(invalid(format!("Found duplicate priority {one}")));
            }
            (Some(_), None) => return Err(invalid("Either all rules have a Filter, or none has.")),
            (None, None) if next.1.prefix.starts_with(&one.1.prefix) => {
                return Err(invalid(format!(
                    "Found overlapping prefixes '{}' and '{}'",
                    one.1.prefix, next.1.prefix
                )));
            }
            _ => {}
        }
    }
    Ok(rules.into_iter().map(|(_, rule)| rule).collect())
}

fn rule(rule: &Element, targets: &Targets) -> Result<ReplicationRule> {
    rule.only(&[
        "ID",
        "Priority",
        "Prefix",
        "Filter",
        "Status",
        "SourceSelectionCriteria",
        "ExistingObjectReplication",
        "Destination",
        "DeleteMarkerReplication",
    ])?;
    let destination = rule.required("Destination")?.only(&[
        "Bucket",
        "Account",
        "StorageClass",
        "AccessControlTranslation",
        "EncryptionConfiguration",
        "ReplicationTime",
        "Metrics",
    ])?;
    refuse(
        rule,
        "ExistingObjectReplication",
        "the operator sends existing objects with `ullage admin replication resync`",
    )?;
    refuse(destination, "ReplicationTime", "no time is promised")?;
    let conditions = conditions(rule)?;
    let prefix = conditions.text_of("Prefix")?.unwrap_or_default();
    if prefix.len() > AFFIX_BYTES_MAX {
        return Err(invalid(format!("A prefix has at most {AFFIX_BYTES_MAX} bytes.")));
    }
    let tags = tags(conditions)?;
    let delete_markers = rule
        .child("DeleteMarkerReplication")?
        .map_or(Ok(true), is_enabled)?;
    if delete_markers && !tags.is_empty() {
        return Err(invalid(
            "Delete marker replication is not supported if any Tag filter is specified.",
        ));
    }
    Ok(ReplicationRule {
        is_enabled: is_enabled(rule)?,
        prefix: prefix.to_owned(),
        tags,
        delete_markers,
        class: name_in(destination, "StorageClass")?,
        kms_key: kms_key(rule, destination)?,
        target: target(destination, targets)?,
    })
}

/// The element that holds a rule's `Prefix` and `Tag`s.
fn conditions(rule: &Element) -> Result<&Element> {
    let Some(filter) = rule.child("Filter")? else {
        return Ok(rule);
    };
    if filter.only(&["Prefix", "Tag", "And"])?.children.len() > 1 {
        return Err(filter.malformed("must put several conditions into And"));
    }
    filter
        .child("And")?
        .map_or(Ok(filter), |and| and.only(&["Prefix", "Tag"]))
}

fn tags(conditions: &Element) -> Result<Vec<(String, String)>> {
    let (mut keys, mut tags) = (BTreeSet::new(), Vec::new());
    for tag in conditions.all("Tag") {
        let key = tag.only(&["Key", "Value"])?.required("Key")?.as_str()?;
        if !keys.insert(key) {
            return Err(invalid("Duplicate Tag Keys are not allowed."));
        }
        tags.push((key.to_owned(), tag.required("Value")?.as_str()?.to_owned()));
    }
    Ok(tags)
}

fn kms_key(rule: &Element, destination: &Element) -> Result<Option<String>> {
    let mut is_selected = false;
    if let Some(criteria) = rule.child("SourceSelectionCriteria")? {
        criteria.only(&["SseKmsEncryptedObjects", "ReplicaModifications"])?;
        refuse(
            criteria,
            "ReplicaModifications",
            "changes of replicas stay where they are made",
        )?;
        is_selected = criteria
            .child("SseKmsEncryptedObjects")?
            .map_or(Ok(false), is_enabled)?;
    }
    let key = destination
        .child("EncryptionConfiguration")?
        .map_or(Ok(None), |it| name_in(it, "ReplicaKmsKeyID"))?;
    if is_selected && key.is_none() {
        return Err(invalid(
            "ReplicaKmsKeyID must be specified if SseKmsEncryptedObjects is enabled.",
        ));
    }
    Ok(key.filter(|_| is_selected))
}

fn target(destination: &Element, targets: &Targets) -> Result<TargetId> {
    let arn: String = destination.required("Bucket")?.value()?;
    let ["arn", _, "s3", _, _, name] = arn.split(':').collect::<Vec<_>>()[..] else {
        return Err(S3Error::argument("Bucket", &arn, "Invalid ARN"));
    };
    targets.get(name).copied().ok_or_else(|| {
        invalid(format!(
            "Destination bucket must exist: the bucket's account has no target {name:.64}. The store's operator makes one with \
             `ullage admin target add`."
        ))
    })
}

/// The text of a child that only the destination can judge, if it can stand in a header.
fn name_in(parent: &Element, child: &'static str) -> Result<Option<String>> {
    match parent.value_of::<String>(child)? {
        Some(name) if name.len() > NAME_BYTES_MAX || !name.bytes().all(|byte| byte.is_ascii_graphic()) => {
            Err(parent.malformed(format_args!("has no valid {child}")))
        }
        name => Ok(name.filter(|name| !name.is_empty())),
    }
}

fn is_enabled(element: &Element) -> Result<bool> {
    element
        .required("Status")?
        .one_of(&[("Enabled", true), ("Disabled", false)])
}

/// Refuses a feature that is enabled.
fn refuse(parent: &Element, feature: &'static str, instead: &str) -> Result<()> {
    if parent.child(feature)?.map_or(Ok(false), is_enabled)? {
        return Err(S3Error::new(
            ErrorCode::NotImplemented,
            format!("{feature} is not offered: {instead}."),
        ));
    }
    Ok(())
}

fn invalid(message: impl Into<String>) -> S3Error {
    S3Error::new(ErrorCode::InvalidRequest, message.into())
}
