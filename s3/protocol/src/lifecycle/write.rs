//! Serializes a lifecycle configuration. Each rule contains exactly the elements that the client sent,
//! because Terraform polls until it reads back what it wrote.

use super::CONFIGURATION;
use crate::convert::time;
use crate::xml::XmlWriter;
use ullage_model::namespace::lifecycle::{ActionTime, Expiration, Filter, FilterForm, Noncurrent, Rule};

/// Returns the response body of GetBucketLifecycleConfiguration.
pub fn document(rules: &[Rule]) -> String {
    XmlWriter::document(CONFIGURATION, |xml| {
        for it in rules {
            element(xml, "Rule", |xml| rule(xml, it));
        }
    })
}

fn rule(xml: &mut XmlWriter, rule: &Rule) {
    xml.text("ID", &rule.id);
    let filter = |xml: &mut XmlWriter| conditions(xml, &rule.filter);
    match rule.filter.form {
        FilterForm::Prefix => filter(xml),
        FilterForm::Single => element(xml, "Filter", filter),
        FilterForm::And => element(xml, "Filter", |xml| element(xml, "And", filter)),
    }
    xml.text("Status", if rule.enabled { "Enabled" } else { "Disabled" });
    for (at, class) in &rule.transitions {
        element(xml, "Transition", |xml| {
            when(xml, *at);
            xml.text("StorageClass", class);
        });
    }
    if let Some(expiration) = rule.expiration {
        element(xml, "Expiration", |xml| match expiration {
            Expiration::At(at) => when(xml, at),
            Expiration::DeleteMarkers(is_on) => xml.boolean("ExpiredObjectDeleteMarker", is_on),
        });
    }
    for (at, class) in &rule.noncurrent_transitions {
        element(xml, "NoncurrentVersionTransition", |xml| {
            noncurrent(xml, *at);
            xml.text("StorageClass", class);
        });
    }
    if let Some(at) = rule.noncurrent_expiration {
        element(xml, "NoncurrentVersionExpiration", |xml| noncurrent(xml, at));
    }
    if let Some(days) = rule.abort_days {
        element(xml, "AbortIncompleteMultipartUpload", |xml| {
            xml.number("DaysAfterInitiation", days.into())
        });
    }
}

fn conditions(xml: &mut XmlWriter, filter: &Filter) {
    xml.optional_text("Prefix", filter.prefix.as_deref());
    for (key, value) in &filter.tags {
        element(xml, "Tag", |xml| {
            xml.text("Key", key);
            xml.text("Value", value);
        });
    }
    number(xml, "ObjectSizeGreaterThan", filter.above_bytes);
    number(xml, "ObjectSizeLessThan", filter.below_bytes);
}

fn when(xml: &mut XmlWriter, when: ActionTime) {
    match when {
        ActionTime::Days(days) => xml.number("Days", days.into()),
        ActionTime::Date(date) => xml.text("Date", &time(date).iso8601()),
    }
}

fn noncurrent(xml: &mut XmlWriter, when: Noncurrent) {
    number(xml, "NoncurrentDays", when.days);
    number(xml, "NewerNoncurrentVersions", when.newer);
}

fn number(xml: &mut XmlWriter, name: &str, number: Option<impl Into<u64>>) {
    if let Some(number) = number {
        xml.number(name, number.into());
    }
}

fn element(xml: &mut XmlWriter, name: &str, content: impl FnOnce(&mut XmlWriter)) {
    xml.open(name);
    content(xml);
    xml.close(name);
}
