//! Parses a lifecycle configuration. Lifecycle rules delete data, so unknown elements are rejected rather
//! than ignored.

use super::CONFIGURATION;
use crate::error::{Result, S3Error};
use crate::time::UnixMs;
use crate::xml::Element;
use std::collections::BTreeSet;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::cluster::STANDARD;
use ullage_model::fat::ledger::DAY_MS;
use ullage_model::limits::{KEY_BYTES_MAX, TAG_KEY_CHARACTERS_MAX, TAG_VALUE_CHARACTERS_MAX};
use ullage_model::limits::{NEWER_VERSIONS_MAX, RULES_MAX};
use ullage_model::namespace::lifecycle::{ActionTime, Expiration, Filter, FilterForm, Noncurrent, Rule};

/// The same limit as in Amazon S3.
const ID_CHARACTERS_MAX: usize = 255;

const ABOVE: &str = "ObjectSizeGreaterThan";
const BELOW: &str = "ObjectSizeLessThan";
const ABORT: &str = "AbortIncompleteMultipartUpload";
const MARKERS: &str = "ExpiredObjectDeleteMarker";
const NEWER: &str = "NewerNoncurrentVersions";
const NONCURRENT_EXPIRATION: &str = "NoncurrentVersionExpiration";
const NONCURRENT_TRANSITION: &str = "NoncurrentVersionTransition";
const ACTIONS: [&str; 5] = [
    "Expiration",
    "Transition",
    NONCURRENT_EXPIRATION,
    NONCURRENT_TRANSITION,
    ABORT,
];

/// Parses the rules of a document. Rule IDs must be unique; a rule without an ID is assigned one.
pub fn rules(document: &[u8]) -> Result<Vec<Rule>> {
    // Some clients name the root element after its type in the API reference.
    let root = Element::parse(document, "BucketLifecycleConfiguration")
        .or_else(|_| Element::parse(document, CONFIGURATION))?;
    if !(1..=RULES_MAX).contains(&root.only(&["Rule"])?.children.len()) {
        return Err(root.malformed(format_args!("must have 1 to {RULES_MAX} rules")));
    }
    let mut rules = root.children.iter().map(rule).collect::<Result<Vec<_>>>()?;
    let mut ids = BTreeSet::new();
    if let Some(duplicate) = rules
        .iter()
        .find(|rule| !rule.id.is_empty() && !ids.insert(rule.id.clone()))
    {
        return Err(S3Error::argument(
            "ID",
            &duplicate.id,
            "Rule ID must be unique. Found same ID for more than one rule",
        ));
    }
    let unused_ids = (1..=RULES_MAX)
        .map(|number| format!("rule-{number}"))
        .filter(|id| !ids.contains(id));
    for (rule, id) in rules.iter_mut().filter(|rule| rule.id.is_empty()).zip(unused_ids) {
        rule.id = id;
    }
    Ok(rules)
}

fn rule(element: &Element) -> Result<Rule> {
    element.only(&[["ID", "Status", "Prefix", "Filter"].as_slice(), &ACTIONS].concat())?;
    let id = element.text_of("ID")?.unwrap_or_default();
    if id.chars().count() > ID_CHARACTERS_MAX {
        let message = format!("ID length should not exceed allowed limit of {ID_CHARACTERS_MAX}");
        return Err(S3Error::argument("ID", &format!("{id:.256}"), message));
    }
    let transition = |it: &Element| Ok((when(it.only(&["Days", "Date", "StorageClass"])?, 0)?, class(it)?));
    let noncurrent_transition = |it: &Element| {
        Ok((
            noncurrent(it.only(&["NoncurrentDays", NEWER, "StorageClass"])?, 0)?,
            class(it)?,
        ))
    };
    let noncurrent_expiration = |it: &Element| noncurrent(it.only(&["NoncurrentDays", NEWER])?, 1);
    let rule = Rule {
        id: id.to_owned(),
        enabled: element
            .required("Status")?
            .one_of(&[("Enabled", true), ("Disabled", false)])?,
        filter: filter(element)?,
        expiration: element.child("Expiration")?.map(expiration).transpose()?,
        transitions: element.all("Transition").map(transition).collect::<Result<_>>()?,
        noncurrent_expiration: element
            .child(NONCURRENT_EXPIRATION)?
            .map(noncurrent_expiration)
            .transpose()?,
        noncurrent_transitions: element
            .all(NONCURRENT_TRANSITION)
            .map(noncurrent_transition)
            .collect::<Result<_>>()?,
        abort_days: element.child(ABORT)?.map(abort_days).transpose()?,
    };
    if !element
        .children
        .iter()
        .any(|child| ACTIONS.contains(&child.name.as_str()))
    {
        return Err(invalid(
            &rule,
            "At least one action needs to be specified in a rule",
        ));
    }
    check_filter(&rule)?;
    check_times(&rule)?;
    Ok(rule)
}

fn filter(rule: &Element) -> Result<Filter> {
    let (form, conditions) = match (rule.child("Prefix")?, rule.child("Filter")?) {
        (Some(_), None) => (FilterForm::Prefix, rule),
        (None, Some(filter)) if filter.children.len() > 1 => {
            return Err(filter.malformed("has multiple conditions, which must be wrapped in And"));
        }
        (None, Some(filter)) => {
            let (form, conditions) = filter
                .child("And")?
                .map_or((FilterForm::Single, filter), |and| (FilterForm::And, and));
            (form, conditions.only(&["Prefix", "Tag", ABOVE, BELOW])?)
        }
        _ => {
            return Err(
                rule.malformed("must have either Filter or Prefix; an empty Filter matches all objects")
            );
        }
    };
    let size = |name: &'static str| -> Result<Option<u64>> {
        let bytes = conditions.value_of::<i64>(name)?.map(|bytes| {
            u64::try_from(bytes).map_err(|_| {
                S3Error::argument(name, &bytes.to_string(), format!("'{name}' must not be negative"))
            })
        });
        bytes.transpose()
    };
    Ok(Filter {
        form,
        prefix: conditions.text_of("Prefix")?.map(str::to_owned),
        tags: conditions.all("Tag").map(tag).collect::<Result<_>>()?,
        above_bytes: size(ABOVE)?,
        below_bytes: size(BELOW)?,
    })
}

fn tag(element: &Element) -> Result<(String, String)> {
    let key = element.only(&["Key", "Value"])?.required("Key")?.as_str()?;
    let value = element.text_of("Value")?.unwrap_or_default();
    if !(1..=TAG_KEY_CHARACTERS_MAX).contains(&key.chars().count())
        || value.chars().count() > TAG_VALUE_CHARACTERS_MAX
    {
        let message = format!(
            "A tag's Key must have 1 to {TAG_KEY_CHARACTERS_MAX} characters, and its Value at most {TAG_VALUE_CHARACTERS_MAX}."
        );
        return Err(S3Error::invalid_request(message));
    }
    Ok((key.to_owned(), value.to_owned()))
}

fn expiration(action: &Element) -> Result<Expiration> {
    let markers = action
        .only(&["Days", "Date", MARKERS])?
        .value_of(MARKERS)?
        .unwrap_or(false);
    if action.children.iter().all(|child| child.name == MARKERS) {
        Ok(Expiration::DeleteMarkers(markers))
    } else if markers {
        Err(action.malformed(format_args!("cannot have {MARKERS} together with Days or Date")))
    } else {
        when(action, 1).map(Expiration::At)
    }
}

fn when(action: &Element, min_days: u32) -> Result<ActionTime> {
    match (number(action, "Days", min_days)?, action.child("Date")?) {
        (Some(days), None) => Ok(ActionTime::Days(days)),
        (None, Some(date)) => {
            let time = UnixMs::parse_iso8601(date.as_str()?)
                .ok_or_else(|| date.malformed("must be a timestamp such as 2030-01-31T00:00:00Z"))?;
            if !time.0.is_multiple_of(DAY_MS) {
                return Err(S3Error::argument(
                    "Date",
                    &time.iso8601(),
                    "'Date' must be at midnight GMT",
                ));
            }
            Ok(ActionTime::Date(WallTime(time.0)))
        }
        _ => Err(action.malformed("must have either Days or Date")),
    }
}

fn noncurrent(action: &Element, min_days: u32) -> Result<Noncurrent> {
    match (
        number(action, "NoncurrentDays", min_days)?,
        number(action, NEWER, 1)?,
    ) {
        (None, None) => Err(action.malformed("is missing NoncurrentDays")),
        (_, Some(newer)) if newer > NEWER_VERSIONS_MAX => Err(S3Error::argument(
            NEWER,
            &newer.to_string(),
            format!("'{NEWER}' must be at most {NEWER_VERSIONS_MAX}"),
        )),
        (days, newer) => Ok(Noncurrent { days, newer }),
    }
}

fn abort_days(action: &Element) -> Result<u32> {
    const DAYS: &str = "DaysAfterInitiation";
    number(action.only(&[DAYS])?, DAYS, 1)?.ok_or_else(|| action.malformed(format_args!("is missing {DAYS}")))
}

/// Parses an integer child of an action. The value must be at least `min`, which is 0 or 1.
fn number(action: &Element, name: &'static str, min: u32) -> Result<Option<u32>> {
    let Some(given) = action.value_of::<i32>(name)? else {
        return Ok(None);
    };
    u32::try_from(given)
        .ok()
        .filter(|it| *it >= min)
        .map(Some)
        .ok_or_else(|| {
            let kind = if min == 0 { "nonnegative" } else { "positive" };
            S3Error::argument(
                name,
                &given.to_string(),
                format!("'{name}' for {} action must be a {kind} integer", action.name),
            )
        })
}

fn class(action: &Element) -> Result<String> {
    let element = action.required("StorageClass")?;
    match element.as_str()?.trim_ascii() {
        "" | STANDARD => Err(element.malformed("must be a storage class other than STANDARD")),
        class => Ok(class.to_owned()),
    }
}

fn check_filter(rule: &Rule) -> Result<()> {
    let filter = &rule.filter;
    let has_tags_or_size = !filter.tags.is_empty() || filter.has_size();
    let keys: BTreeSet<&String> = filter.tags.iter().map(|(key, _)| key).collect();
    let message = if rule.prefix().len() > KEY_BYTES_MAX {
        format!("The maximum size of a prefix is {KEY_BYTES_MAX}")
    } else if keys.len() < filter.tags.len() {
        "Duplicate Tag Keys are not allowed".to_owned()
    } else if filter
        .below_bytes
        .is_some_and(|below| below <= filter.above_bytes.unwrap_or(0))
    {
        format!("'{BELOW}' must be positive, and greater than '{ABOVE}'")
    } else if has_tags_or_size && rule.abort_days.is_some() {
        format!("{ABORT} cannot be specified with Tags or Object Size")
    } else if has_tags_or_size && rule.expiration == Some(Expiration::DeleteMarkers(true)) {
        format!("{MARKERS} cannot be specified with Tags or Object Size")
    } else {
        return Ok(());
    };
    Err(invalid(rule, &message))
}

fn check_times(rule: &Rule) -> Result<()> {
    let expires = match rule.expiration {
        Some(Expiration::At(when)) => Some(when),
        _ => None,
    };
    check_order(rule, ("Transition", &rule.transitions), expires)?;
    let noncurrent = rule.noncurrent_transitions.iter();
    let noncurrent: Vec<_> = noncurrent
        .filter_map(|(when, class)| Some((ActionTime::Days(when.days?), class.clone())))
        .collect();
    let expires = rule
        .noncurrent_expiration
        .and_then(|it| it.days)
        .map(ActionTime::Days);
    check_order(rule, (NONCURRENT_TRANSITION, &noncurrent), expires)
}

/// Checks that the transitions have distinct storage classes and distinct times, all before the expiration.
fn check_order(
    rule: &Rule,
    (action, transitions): (&str, &[(ActionTime, String)]),
    expires: Option<ActionTime>,
) -> Result<()> {
    let times: BTreeSet<ActionTime> = transitions.iter().map(|(when, _)| *when).collect();
    let classes: BTreeSet<&String> = transitions.iter().map(|(_, class)| class).collect();
    let kinds: BTreeSet<bool> = times
        .iter()
        .chain(&expires)
        .map(|when| matches!(when, ActionTime::Days(_)))
        .collect();
    if kinds.len() > 1 {
        return Err(invalid(
            rule,
            "Found mixed 'Date' and 'Days' based Expiration and Transition actions",
        ));
    }
    if classes.len() < transitions.len() {
        return Err(invalid(
            rule,
            &format!("'StorageClass' must be different for '{action}' actions in same 'Rule'"),
        ));
    }
    if times.len() < transitions.len() || expires.is_some_and(|expires| times.last() >= Some(&expires)) {
        let message =
            format!("Each {action} action must have a distinct time that is earlier than the expiration");
        return Err(S3Error::argument("ID", &rule.id, message));
    }
    Ok(())
}

fn invalid(rule: &Rule, what: &str) -> S3Error {
    let which = if rule.id.is_empty() {
        String::new()
    } else {
        format!(" (rule '{}')", rule.id)
    };
    S3Error::invalid_request(format!("{what}{which}."))
}
