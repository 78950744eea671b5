//! A translated policy statement, and the packing of statements into policies that fit IAM's size limit.

use serde::Serialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use ullage_model::namespace::identity::quota::MANAGED_CHARACTERS_MAX;

pub const ARN_PREFIX: &str = "arn:aws:s3:::";
/// The space for statements in a managed policy, without the enclosing document.
const STATEMENTS_BYTES_MAX: usize = MANAGED_CHARACTERS_MAX - 64;

/// Values by operator and condition key.
pub type Conditions = BTreeMap<String, BTreeMap<String, Vec<String>>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, serde::Deserialize)]
pub enum Effect {
    Allow,
    Deny,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Statement {
    pub effect: Effect,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub principal: Option<&'static str>,
    pub action: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub resource: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub not_resource: Vec<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub condition: Conditions,
}

impl Statement {
    /// Takes actions without `s3:`, and resources without the ARN prefix.
    pub fn new(effect: Effect, actions: &[&str], resources: impl IntoIterator<Item = String>) -> Self {
        let resources = BTreeSet::from_iter(resources);
        Self {
            effect,
            principal: None,
            action: actions.iter().map(|name| format!("s3:{name}")).collect(),
            resource: resources.iter().map(|it| format!("{ARN_PREFIX}{it}")).collect(),
            not_resource: Vec::new(),
            condition: Conditions::new(),
        }
    }

    pub fn deny_all() -> Self {
        Self::new(Effect::Deny, &["*"], ["*".to_owned()])
    }

    pub fn when(mut self, operator: &str, key: &str, values: &[&str]) -> Self {
        let values = values.iter().map(|it| (*it).to_owned()).collect();
        let keys = self.condition.entry(operator.to_owned()).or_default();
        keys.insert(key.to_owned(), values);
        self
    }

    /// Returns the companion of an Allow for uploads or for creating buckets. Many clients send `x-amz-acl: private` with those
    /// requests. MinIO and Garage ignore it, whereas Ullage requires the permission to set an ACL.
    pub fn for_private_acl(&self) -> Option<Self> {
        let acl_action = |action: &String| match action.as_str() {
            "s3:PutObject" => Some("s3:PutObjectAcl".to_owned()),
            "s3:CreateBucket" => Some("s3:PutBucketAcl".to_owned()),
            _ => None,
        };
        let action = Vec::from_iter(self.action.iter().filter_map(acl_action));
        (self.effect == Effect::Allow && !action.is_empty()).then(|| {
            let statement = Self {
                action,
                ..self.clone()
            };
            statement.when(
                "StringEquals",
                "s3:x-amz-acl",
                &["private", "bucket-owner-full-control"],
            )
        })
    }
}

pub fn document(statements: &[Statement]) -> Value {
    json!({ "Version": "2012-10-17", "Statement": statements })
}

/// Distributes statements over managed policies, which together have the same effect. A statement with too many resources is
/// split. Returns `None` if one is too large even so.
pub fn pack(statements: &[Statement]) -> Option<Vec<Vec<Statement>>> {
    let mut pending = Vec::from_iter(statements.iter().rev().cloned());
    let mut policies: Vec<(usize, Vec<Statement>)> = Vec::new();
    while let Some(mut statement) = pending.pop() {
        let bytes = json!(statement).to_string().len() + 1;
        if bytes > STATEMENTS_BYTES_MAX {
            if statement.resource.len() < 2 {
                return None;
            }
            let resource = statement.resource.split_off(statement.resource.len() / 2);
            pending.extend([
                Statement {
                    resource,
                    ..statement.clone()
                },
                statement,
            ]);
        } else if let Some((used, policy)) = policies
            .iter_mut()
            .find(|it| it.0 + bytes <= STATEMENTS_BYTES_MAX)
        {
            *used += bytes;
            policy.push(statement);
        } else {
            policies.push((bytes, vec![statement]));
        }
    }
    Some(policies.into_iter().map(|(_, policy)| policy).collect())
}

/// Joins statements that differ only in their `Resource`.
pub fn merged(statements: impl IntoIterator<Item = Statement>) -> Vec<Statement> {
    let mut all: Vec<Statement> = Vec::new();
    for new in statements {
        let same = all.iter_mut().find(|it| {
            (
                it.effect,
                it.principal,
                &it.action,
                &it.not_resource,
                &it.condition,
            ) == (
                new.effect,
                new.principal,
                &new.action,
                &new.not_resource,
                &new.condition,
            )
        });
        match same {
            Some(statement) => statement.resource.extend(new.resource),
            None => all.push(new),
        }
    }
    for statement in &mut all {
        statement.resource.sort();
        statement.resource.dedup();
    }
    all
}
