//! A bucket's notification configuration. ARNs refer to targets that the operator has created, so a client's
//! document can never choose which hosts a gateway connects to.

pub mod events;

use crate::error::{ErrorCode, Result, S3Error};
use crate::percent::decode_query;
use crate::xml::Element;
use events::NAMES;
use std::collections::BTreeMap;
use ullage_model::ids::TargetId;
use ullage_model::namespace::outbox::{Event, NOTIFICATIONS_MAX, NotificationRule};

/// The length limits for a rule ID and for a prefix or suffix are the same as in Amazon S3.
const ID_CHARACTERS_MAX: usize = 255;
pub(crate) const AFFIX_BYTES_MAX: usize = 1024;
pub const ROOT: &str = "NotificationConfiguration";

/// The targets available to a bucket, by name.
pub type Targets = BTreeMap<String, TargetId>;

/// Parses a notification configuration and validates its top-level structure. Use [`notification_rules`] to
/// parse the rules.
pub fn parse_notifications(document: &[u8]) -> Result<Element> {
    let root = Element::parse(document, ROOT)?;
    if root.child("EventBridgeConfiguration")?.is_some() {
        let message = "EventBridge is not supported. Specify a target in a QueueConfiguration instead.";
        return Err(S3Error::new(ErrorCode::NotImplemented, message));
    }
    root.only(&[
        "TopicConfiguration",
        "QueueConfiguration",
        "CloudFunctionConfiguration",
    ])?;
    if root.children.len() > NOTIFICATIONS_MAX {
        return Err(invalid(format!(
            "A bucket can have at most {NOTIFICATIONS_MAX} notification configurations."
        )));
    }
    Ok(root)
}

/// Parses and validates the rules. A rule without an ID is assigned one from `random`, which is also written
/// into `root`.
pub fn notification_rules(
    root: &mut Element,
    targets: &Targets,
    random: &dyn Fn() -> u64,
) -> Result<Vec<NotificationRule>> {
    let mut rules: Vec<NotificationRule> = Vec::new();
    for element in &mut root.children {
        let id = ensure_rule_id(random, element, "Id")?;
        let rule = rule(element, id, targets)?;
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
    Ok(rules)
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
        .ok_or_else(|| element.malformed("is missing Event"))?;
    let mut events = Vec::new();
    for event_element in element.all("Event") {
        for event in matching_events(event_element.as_str()?.trim_ascii())? {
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
        let message = "Unable to validate the following destination configurations: the bucket's account has no such \
         target. An operator can create it with `ullage admin target add`.";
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

/// Returns the events that match a name such as `s3:ObjectCreated:Put` or `s3:ObjectCreated:*`.
fn matching_events(pattern: &str) -> Result<Vec<Event>> {
    let name = pattern.strip_prefix("s3:").unwrap_or_default();
    let family = name.strip_suffix('*').filter(|family| family.ends_with(':'));
    let is_match = |known: &str| family.map_or(known == name, |family| known.starts_with(family));
    let matching: Vec<_> = NAMES.iter().filter(|(known, _)| is_match(known)).collect();
    if matching.is_empty() {
        return Err(S3Error::argument(
            "Event",
            pattern,
            format!("The event {pattern:.64} is not supported for notifications"),
        ));
    }
    Ok(matching.into_iter().filter_map(|(_, event)| *event).collect())
}

/// Returns a rule's prefix and suffix filters, which are URL-encoded like the keys in events. Also
/// capitalizes the filter names in `rule`, as S3 does in its responses.
fn filter(rule: &mut Element) -> Result<(String, String)> {
    rule.child("Filter")?;
    let (mut prefix, mut suffix) = (None, None);
    for filter in rule.children.iter_mut().filter(|it| it.name == "Filter") {
        if let Some(key) = filter.only(&["S3Key"])?.child("S3Key")? {
            key.only(&["FilterRule"])?;
        }
        for part in filter.children.iter_mut().flat_map(|key| &mut key.children) {
            let name: String = part.only(&["Name", "Value"])?.required("Name")?.value()?;
            let (slot, capitalized) = match name.to_ascii_lowercase().as_str() {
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
            for name_element in part.children.iter_mut().filter(|it| it.name == "Name") {
                name_element.text = capitalized.to_owned();
            }
        }
    }
    Ok((prefix.unwrap_or_default(), suffix.unwrap_or_default()))
}

/// Returns whether a single event could match both rules.
fn overlap(one: &NotificationRule, other: &NotificationRule) -> bool {
    one.events.iter().any(|event| other.events.contains(event))
        && (one.prefix.starts_with(&other.prefix) || other.prefix.starts_with(&one.prefix))
        && (one.suffix.ends_with(&other.suffix) || other.suffix.ends_with(&one.suffix))
}

/// Returns the rule's ID from the child element `name`, generating and inserting one if it is missing.
pub(crate) fn ensure_rule_id(
    random: &dyn Fn() -> u64,
    rule: &mut Element,
    name: &'static str,
) -> Result<String> {
    if let Some(id) = rule.text_of(name)?.filter(|id| !id.is_empty()) {
        if id.chars().count() > ID_CHARACTERS_MAX {
            return Err(invalid(format!(
                "ID length should not exceed allowed limit of {ID_CHARACTERS_MAX}"
            )));
        }
        return Ok(id.to_owned());
    }
    let id = format!("{:016x}", random());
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

fn invalid(message: impl Into<String>) -> S3Error {
    S3Error::new(ErrorCode::InvalidArgument, message.into())
}
