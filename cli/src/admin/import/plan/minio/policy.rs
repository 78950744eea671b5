//! Translates one MinIO policy.
//!
//! An Allow that cannot be translated is omitted as a whole, so it never loses a condition. A Deny that cannot be translated fails
//! the whole policy, and the caller then denies everything to the policy's holders.
//!
//! MinIO matches a bucket request against `bucket/`, so `photos/*` also covers the bucket itself, and `*-logs` covers no bucket.
//! Each statement therefore becomes one for bucket actions and one for object actions, with different resources.

use super::actions::{BUCKETS, OBJECTS, Selection};
use super::conditions::{self, EXISTING_TAG_KEY, SOURCE_IP_KEY, USER_KEY};
use crate::admin::import::plan::statement::{self, ARN_PREFIX, Effect, Statement};
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use ullage_s3_policy::{Action, Policy, PolicyKind};

const WILDCARDS: [char; 2] = ['*', '?'];

pub(super) struct Translated {
    pub(super) statements: Vec<Statement>,
    pub(super) notes: Vec<String>,
}

/// A statement in the normalized form that MinIO exports.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Source {
    #[serde(rename = "Sid")]
    _sid: Option<String>,
    effect: Effect,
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

/// The error completes a sentence that ends in "because".
pub(super) fn translate(document: &Value) -> Result<Translated, String> {
    let sources = match document.get("Statement") {
        Some(Value::Array(all)) => all.as_slice(),
        Some(Value::Null) => &[],
        _ => return Err("the export has no statements for it".to_owned()),
    };
    let (mut statements, mut notes, mut omitted) = (Vec::new(), Vec::new(), BTreeSet::new());
    for (number, value) in (1_usize..).zip(sources) {
        let source = Source::deserialize(value).map_err(|error| error.to_string());
        if let Ok(source) = &source
            && source.effect == Effect::Allow
        {
            omitted.extend(source.selection().without_equivalent().map(summarize_action));
        }
        match source.and_then(|source| source.translate()) {
            Ok(translated) => statements.extend(translated),
            Err(reason) if value["Effect"] == "Allow" => {
                notes.push(format!("Statement {number} (Allow) is omitted: {reason}."))
            }
            Err(reason) => {
                return Err(format!(
                    "statement {number} (Deny) cannot be translated: {reason}"
                ));
            }
        }
    }
    if !omitted.is_empty() {
        notes.push(format!(
            "These actions have no equivalent, and are not granted: {}.",
            Vec::from_iter(omitted).join(", ")
        ));
    }
    let mut tested = statements.iter().flat_map(|it| it.condition.values());
    if tested.any(|keys| keys.contains_key(SOURCE_IP_KEY)) {
        notes.push(format!(
            "It tests {SOURCE_IP_KEY}, which MinIO takes from X-Forwarded-For. If clients connect through a proxy, add it \
             to the gateways' trusted_proxies. Otherwise the policy sees the proxy's address, and may allow more."
        ));
    }
    // A user who gets this policy later may lack the tag, and would escape a restriction that depends on it.
    if statement::document(&statements).to_string().contains(USER_KEY) {
        statements.push(Statement::deny_all().when("Null", USER_KEY, &["true"]));
    }
    Ok(Translated { statements, notes })
}

/// No action outside S3 is translated, so the service is enough.
fn summarize_action(action: &str) -> String {
    match action.split_once(':') {
        Some((service, _)) if service != "s3" => format!("{service}:*"),
        _ => action.to_owned(),
    }
}

impl Source {
    fn selection(&self) -> Selection<'_> {
        Selection {
            actions: &self.action,
            not_actions: &self.not_action,
        }
    }

    fn translate(&self) -> Result<Vec<Statement>, String> {
        if self.action.is_empty() && self.not_action.is_empty() {
            return Err("it has no actions".to_owned());
        }
        let selection = self.selection();
        let on_buckets = selection.translate(&BUCKETS, self.effect);
        let on_objects = selection.translate(&OBJECTS, self.effect);
        if on_buckets.is_empty() && on_objects.is_empty() {
            return Ok(Vec::new());
        }
        self.check_tag_conditions(on_buckets.iter().chain(&on_objects).copied())?;
        let patterns = self.patterns()?;
        let mut buckets = Vec::from_iter(patterns.iter().flat_map(|it| bucket_patterns(it)));
        let objects = Vec::from_iter(patterns.iter().filter(|it| it.contains(['/', '*', '?'])).cloned());
        let is_plain_deny = self.effect == Effect::Deny && self.not_resource.is_empty();
        if is_plain_deny {
            buckets.extend(patterns.iter().filter(|it| !it.contains('/')).cloned());
        }
        let mut statements = Vec::new();
        if is_plain_deny && selection.is_all_of_s3() {
            statements.extend(self.statement(&["*"], &[buckets, objects].concat())?);
        } else {
            statements.extend(self.statement(&on_buckets, &buckets)?);
            statements.extend(self.statement(&on_objects, &objects)?);
            if on_buckets.contains(&"GetBucketPolicy") {
                statements.extend(self.for_object_acls(&buckets)?);
            }
        }
        statements.extend(Vec::from_iter(
            statements.iter().filter_map(Statement::for_private_acl),
        ));
        if !statements.is_empty() {
            Policy::parse(
                &statement::document(&statements).to_string(),
                PolicyKind::Identity,
            )
            .and_then(|policy| policy.check_keys(PolicyKind::Identity))
            .map_err(|error| error.to_string().trim_end_matches('.').to_owned())?;
        }
        Ok(statements)
    }

    /// Returns the entries of `Resource` or `NotResource`, without the ARN prefix.
    fn patterns(&self) -> Result<Vec<String>, String> {
        if self.resource.is_empty() == self.not_resource.is_empty() {
            return Err("it must have either Resource or NotResource".to_owned());
        }
        let is_admin = |action: &String| ["admin:", "kms:", "sts:"].iter().any(|it| action.starts_with(it));
        if self.effect == Effect::Deny && self.action.iter().any(is_admin) {
            // MinIO ignores the resources of a statement that has an administrative action.
            return Err("it mixes S3 actions with those of another service".to_owned());
        }
        let pattern = |resource: &String| match resource.strip_prefix(ARN_PREFIX) {
            Some(pattern) => conditions::variables(pattern).map(|_| pattern.to_owned()),
            None if resource == "*" => Ok(resource.clone()),
            None => Err(format!("the resource {resource} is not an S3 ARN")),
        };
        self.resource
            .iter()
            .chain(&self.not_resource)
            .map(pattern)
            .collect()
    }

    /// Returns a statement with this one's effect and conditions, or `None` if it would match no request.
    fn statement(&self, actions: &[&str], patterns: &[String]) -> Result<Option<Statement>, String> {
        let patterns: Vec<_> = patterns
            .iter()
            .map(|it| conditions::variables(it))
            .collect::<Result<_, _>>()?;
        let mut statement = Statement::new(self.effect, actions, patterns);
        statement.condition = conditions::translate(&self.condition)?;
        match (self.not_resource.is_empty(), statement.resource.is_empty()) {
            (true, true) => return Ok(None),
            (true, false) => {}
            (false, true) => statement.resource.push(format!("{ARN_PREFIX}*")),
            (false, false) => statement.not_resource = std::mem::take(&mut statement.resource),
        }
        Ok((!actions.is_empty()).then_some(statement))
    }

    /// MinIO authorizes GetObjectAcl with s3:GetBucketPolicy on the bucket.
    fn for_object_acls(&self, buckets: &[String]) -> Result<Option<Statement>, String> {
        // With `/*` appended, an inner wildcard also matches keys in other buckets. That is safe only if it allows less.
        let may_widen = (self.effect == Effect::Deny) == self.not_resource.is_empty();
        let buckets = buckets
            .iter()
            .filter(|it| may_widen || !it.trim_end_matches('*').contains(WILDCARDS));
        self.statement(
            &["GetObjectAcl"],
            &Vec::from_iter(buckets.map(|it| format!("{it}/*"))),
        )
    }

    fn check_tag_conditions<'a>(&self, mut actions: impl Iterator<Item = &'a str>) -> Result<(), String> {
        let tests_tags = self
            .condition
            .values()
            .flat_map(BTreeMap::keys)
            .any(|key| key.starts_with(EXISTING_TAG_KEY));
        let sees_tags = |name: &str| {
            Action::ALL
                .iter()
                .any(|it| it.as_str() == name && it.supports_object_tags())
        };
        match actions.find(|name| tests_tags && !sees_tags(name)) {
            Some(name) => Err(format!(
                "Ullage does not provide {EXISTING_TAG_KEY} for s3:{name}"
            )),
            None => Ok(()),
        }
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
