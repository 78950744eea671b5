//! A bucket's replication configuration and the replication status of object versions.

use crate::error::{ErrorCode, Result, S3Error};
use crate::metadata::Headers;
use crate::notification::{AFFIX_BYTES_MAX, Targets, ensure_rule_id};
use crate::xml::Element;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use ullage_model::ids::TargetId;
use ullage_model::namespace::outbox::{REPLICATION_RULES_MAX, ReplicationRule};
use ullage_model::namespace::rows::Extras;
use ullage_model::namespace::rows::ReplicaState;

/// In responses, this header reports a version's replication status. In requests, the value [`REPLICA`] marks
/// replication traffic.
pub const STATUS: &str = "x-amz-replication-status";
/// The replication status of an object that was created by replication.
pub const REPLICA: &str = "REPLICA";
/// Maximum length of a storage class or KMS key name at the destination. A key ARN has about 80 bytes.
const NAME_BYTES_MAX: usize = 256;

/// Adds the replication status header, if the version has a status.
pub fn describe(extras: &Extras, headers: &mut Headers) {
    headers.extend(status(extras).map(|status| (STATUS, status.to_owned())));
}

/// Returns a version's replication status as S3 spells it.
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

/// Parses a replication configuration and validates its top-level structure. Use [`replication_rules`] to
/// parse the rules.
pub fn parse_replication(document: &[u8]) -> Result<Element> {
    let root = Element::parse(document, "ReplicationConfiguration")?;
    root.only(&["Role", "Rule"])?.text_of("Role")?;
    if !(1..=REPLICATION_RULES_MAX).contains(&root.all("Rule").count()) {
        return Err(root.malformed(format_args!("must have 1 to {REPLICATION_RULES_MAX} rules")));
    }
    Ok(root)
}

/// Parses and validates the rules, and returns them in order of precedence. A rule without an ID is assigned
/// one from `random`, which is also written into `root`.
pub fn replication_rules(
    root: &mut Element,
    targets: &Targets,
    random: &dyn Fn() -> u64,
) -> Result<Vec<ReplicationRule>> {
    let (mut ids, mut rules) = (BTreeSet::new(), Vec::new());
    for element in root.children.iter_mut().filter(|it| it.name == "Rule") {
        let id = ensure_rule_id(random, element, "ID")?;
        if let Some(id) = ids.replace(id) {
            return Err(S3Error::argument("ID", &id, "Rule Id must be unique"));
        }
        rules.push((priority(element)?, rule(element, targets)?));
    }
    ordered(rules)
}

/// Returns a rule's priority, or `None` for the V1 schema, which uses `Prefix` instead of `Filter`.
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

/// Sorts the rules by descending priority. Fails if their precedence is ambiguous.
fn ordered(mut rules: Vec<(Option<u32>, ReplicationRule)>) -> Result<Vec<ReplicationRule>> {
    rules.sort_by(|one, other| (Reverse(one.0), &one.1.prefix).cmp(&(Reverse(other.0), &other.1.prefix)));
    for (one, next) in rules.iter().zip(rules.iter().skip(1)) {
        match (one.0, next.0) {
            (Some(one), Some(next)) if one == next => {
                return Err(invalid(format!("Found duplicate priority {one}")));
            }
            (Some(_), None) => return Err(invalid("Either all rules or no rules must have a Filter.")),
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
    reject_if_enabled(
        rule,
        "ExistingObjectReplication",
        "an operator can replicate existing objects with `ullage admin replication resync`",
    )?;
    reject_if_enabled(
        destination,
        "ReplicationTime",
        "there is no guaranteed replication time",
    )?;
    let conditions = conditions(rule)?;
    let prefix = conditions.text_of("Prefix")?.unwrap_or_default();
    if prefix.len() > AFFIX_BYTES_MAX {
        return Err(invalid(format!(
            "A prefix must not be longer than {AFFIX_BYTES_MAX} bytes."
        )));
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

/// Returns the element that contains a rule's `Prefix` and `Tag` elements.
fn conditions(rule: &Element) -> Result<&Element> {
    let Some(filter) = rule.child("Filter")? else {
        return Ok(rule);
    };
    if filter.only(&["Prefix", "Tag", "And"])?.children.len() > 1 {
        return Err(filter.malformed("has multiple conditions, which must be wrapped in And"));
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
        reject_if_enabled(
            criteria,
            "ReplicaModifications",
            "changes to replicas are not replicated back",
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
            "Destination bucket must exist: the bucket's account has no target named {name:.64}. An operator can create it with `ullage admin target add`."
        ))
    })
}

/// Returns the text of a child element that only the destination can validate, after checking that it is safe
/// to send in a header.
fn name_in(parent: &Element, child: &'static str) -> Result<Option<String>> {
    match parent.value_of::<String>(child)? {
        Some(name) if name.len() > NAME_BYTES_MAX || !name.bytes().all(|byte| byte.is_ascii_graphic()) => {
            Err(parent.malformed(format_args!("has an invalid {child}")))
        }
        name => Ok(name.filter(|name| !name.is_empty())),
    }
}

fn is_enabled(element: &Element) -> Result<bool> {
    element
        .required("Status")?
        .one_of(&[("Enabled", true), ("Disabled", false)])
}

/// Returns NotImplemented if an unsupported feature is enabled.
fn reject_if_enabled(parent: &Element, feature: &'static str, hint: &str) -> Result<()> {
    if parent.child(feature)?.map_or(Ok(false), is_enabled)? {
        return Err(S3Error::new(
            ErrorCode::NotImplemented,
            format!("{feature} is not supported: {hint}."),
        ));
    }
    Ok(())
}

fn invalid(message: impl Into<String>) -> S3Error {
    S3Error::new(ErrorCode::InvalidRequest, message.into())
}
