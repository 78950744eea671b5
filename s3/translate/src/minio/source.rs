//! Translates one statement of a MinIO policy.
//!
//! In an identity policy MinIO matches a bucket request against `bucket/`, so `photos/*` also covers the bucket itself, and
//! `*-logs` covers no bucket. Each statement therefore becomes one for bucket actions and one for object actions, with different
//! resources.

use super::actions::{self, BUCKETS, OBJECTS, Selection};
use super::{Holder, conditions};
use crate::json::{items, validate};
use crate::statement::{self, ARN_PREFIX, Effect, Statement};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use ullage_s3_policy::PolicyKind;

const WILDCARDS: [char; 2] = ['*', '?'];

/// A statement in the normalized form that MinIO exports.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct Source {
    #[serde(rename = "Sid")]
    _sid: Option<String>,
    pub(super) effect: Effect,
    #[serde(default)]
    principal: Value,
    #[serde(default)]
    action: Vec<String>,
    #[serde(default)]
    not_action: Vec<String>,
    #[serde(default)]
    resource: Vec<String>,
    #[serde(default)]
    not_resource: Vec<String>,
    #[serde(default)]
    condition: BTreeMap<String, BTreeMap<String, Value>>,
}

impl Source {
    pub(super) fn selection(&self) -> Selection<'_> {
        Selection {
            actions: &self.action,
            not_actions: &self.not_action,
        }
    }

    pub(super) fn translate(&self, holder: Holder<'_>) -> Result<Vec<Statement>, String> {
        if self.action.is_empty() && self.not_action.is_empty() {
            return Err("it has no actions".to_owned());
        }
        let selection = self.selection();
        let mut on_buckets = selection.translate(&BUCKETS, self.effect);
        let on_objects = selection.translate(&OBJECTS, self.effect);
        if holder != Holder::Identity {
            on_buckets.retain(|it| !["ListAllMyBuckets", "CreateBucket"].contains(it));
        }
        let actions = [on_buckets.as_slice(), &on_objects].concat();
        if actions.is_empty() || !self.applies_to(holder)? {
            return Ok(Vec::new());
        }
        let condition = conditions::translate(&self.condition, holder, self.effect, &actions)?;
        let patterns = self.patterns(holder)?;
        let buckets = self.buckets(&patterns, holder);
        let objects = self.objects(&patterns)?;
        let object_acls = on_buckets
            .contains(&"GetBucketPolicy")
            .then(|| self.for_object_acls(&buckets));
        let mut statements = Vec::new();
        if self.effect == Effect::Deny && self.not_resource.is_empty() && selection.is_all_of_s3() {
            statements.extend(self.statement(&["*"], [buckets, objects].concat()));
        } else {
            statements.extend(self.statement(&on_buckets, buckets));
            statements.extend(self.statement(&on_objects, objects));
        }
        statements.extend(object_acls.flatten());
        for statement in &mut statements {
            statement.principal = (holder != Holder::Identity).then_some("*");
            statement.condition.clone_from(&condition);
            // This comes last, because the new variable contains a slash.
            for resource in statement.resource.iter_mut().chain(&mut statement.not_resource) {
                *resource = conditions::variables(resource, holder)?;
            }
        }
        statements.extend(Vec::from_iter(
            statements.iter().filter_map(Statement::for_private_acl),
        ));
        let kind = match holder {
            Holder::Identity => PolicyKind::Identity,
            Holder::Anonymous { bucket } => PolicyKind::Bucket(bucket),
        };
        if !statements.is_empty() {
            validate(&statement::document(&statements), kind)?;
        }
        Ok(statements)
    }

    /// MinIO matches the principals of a bucket policy against an empty name.
    fn applies_to(&self, holder: Holder<'_>) -> Result<bool, String> {
        let names = items(self.principal.get("AWS").unwrap_or(&self.principal));
        let is_named = |name: &Value| {
            name.as_str()
                .is_some_and(|it| it.starts_with(char::is_alphanumeric))
        };
        match holder {
            Holder::Identity if names.is_empty() => Ok(true),
            Holder::Identity => Err("it has a principal".to_owned()),
            _ if names.iter().any(|name| name == "*") => Ok(true),
            _ if self.effect == Effect::Deny => Ok(names.is_empty() || !names.iter().all(is_named)),
            _ => {
                Err("it names users, but MinIO applies a bucket policy only to anonymous requests".to_owned())
            }
        }
    }

    /// Whether a resource pattern that matches more allows less.
    fn patterns_restrict(&self) -> bool {
        (self.effect == Effect::Deny) == self.not_resource.is_empty()
    }

    /// Returns the entries of `Resource` or `NotResource`, without the ARN prefix.
    fn patterns(&self, holder: Holder<'_>) -> Result<Vec<String>, String> {
        if self.resource.is_empty() == self.not_resource.is_empty() {
            return Err("it must have either Resource or NotResource".to_owned());
        }
        let is_admin = |action: &String| ["admin:", "kms:", "sts:"].iter().any(|it| action.starts_with(it));
        if self.effect == Effect::Deny && self.action.iter().any(is_admin) {
            // MinIO ignores the resources of a statement that has an administrative action.
            return Err("it mixes S3 actions with those of another service".to_owned());
        }
        let pattern = |resource: &String| match resource.strip_prefix(ARN_PREFIX) {
            Some(pattern) => conditions::variables(pattern, holder).map(|_| pattern.to_owned()),
            None if resource == "*" => Ok(resource.clone()),
            None => Err(format!("the resource {resource} is not an S3 ARN")),
        };
        self.resource
            .iter()
            .chain(&self.not_resource)
            .map(pattern)
            .collect()
    }

    fn buckets(&self, patterns: &[String], holder: Holder<'_>) -> Vec<String> {
        if let Holder::Anonymous { bucket } = holder {
            let is_covered = patterns.iter().any(|it| actions::matches(it, bucket.as_bytes()));
            return Vec::from_iter(is_covered.then(|| bucket.to_owned()));
        }
        let mut buckets = Vec::from_iter(patterns.iter().flat_map(|it| bucket_patterns(it)));
        if self.effect == Effect::Deny && self.not_resource.is_empty() {
            buckets.extend(patterns.iter().filter(|it| !it.contains('/')).cloned());
        }
        buckets
    }

    fn objects(&self, patterns: &[String]) -> Result<Vec<String>, String> {
        let mut objects = Vec::new();
        for pattern in patterns.iter().filter(|it| it.contains(['/', '*', '?'])) {
            // Bucket names are ASCII, so the difference concerns only keys.
            if let Some((_, key)) = pattern.split_once(['/', '*']) {
                conditions::check_wildcards(key)?;
            }
            // MinIO also compares a pattern with the key without its final slash.
            if self.patterns_restrict() && !pattern.contains(WILDCARDS) && !pattern.ends_with('/') {
                objects.push(format!("{pattern}/"));
            }
            objects.push(pattern.clone());
        }
        Ok(objects)
    }

    /// Returns a statement with this one's effect, or `None` if it would match no request.
    fn statement(&self, actions: &[&str], patterns: Vec<String>) -> Option<Statement> {
        let mut statement = Statement::new(self.effect, actions, patterns);
        match (self.not_resource.is_empty(), statement.resource.is_empty()) {
            (true, true) => return None,
            (true, false) => {}
            (false, true) => statement.resource.push(format!("{ARN_PREFIX}*")),
            (false, false) => statement.not_resource = std::mem::take(&mut statement.resource),
        }
        (!actions.is_empty()).then_some(statement)
    }

    /// MinIO authorizes GetObjectAcl with s3:GetBucketPolicy on the bucket.
    fn for_object_acls(&self, buckets: &[String]) -> Option<Statement> {
        // With `/*` appended, an inner wildcard also matches keys in other buckets. That is safe only if it allows less.
        let buckets = buckets
            .iter()
            .filter(|it| self.patterns_restrict() || !it.trim_end_matches('*').contains(WILDCARDS));
        self.statement(
            &["GetObjectAcl", "GetObjectVersionAcl"],
            buckets.map(|it| format!("{it}/*")).collect(),
        )
    }
}

/// Returns patterns that match a bucket's name exactly when MinIO's `pattern` equals that name or matches it with a slash appended.
fn bucket_patterns(pattern: &str) -> Vec<String> {
    let whole = (pattern.ends_with('*') || !pattern.contains(WILDCARDS)).then_some(pattern);
    let before_slash = pattern.trim_end_matches('*').strip_suffix(['/', '?']);
    let all = whole.into_iter().chain(before_slash);
    all.filter(|it| !it.is_empty() && !it.contains('/'))
        .map(str::to_owned)
        .collect()
}
