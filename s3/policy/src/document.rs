//! Parses and validates policy documents, and matches statements against requests. Anything that is not
//! recognised is rejected, never ignored.

use super::action::{Action, Actions, Level, RequestedAction};
use super::budget::Context;
use super::condition::{self, Condition};
use super::evaluate::PolicyRequest;
use super::json::Json;
use super::key::{self, ConditionKey};
use super::other_keys;
use super::pattern::{Pattern, Syntax};
use super::principal::{Member, Principal, PrincipalEntry, PrincipalMatch};
use super::value::arn_parts;
use super::{
    BUCKET_POLICY_BYTES_MAX, IAM_POLICY_BYTES_MAX, PolicyError, Result, STATEMENTS_MAX, USER_POLICY_BYTES_MAX,
};
use std::collections::BTreeSet;
use std::sync::LazyLock;
use ullage_model::ids::AccountId;

/// What a policy is attached to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyKind<'a> {
    /// A bucket policy for the named bucket. It must name its principals, and may refer only to this bucket.
    Bucket(&'a str),
    /// A user policy set through the admin API. It applies to that user, and grants nothing outside S3.
    User,
    /// A policy of a user, group, role or session, set through IAM or STS. It applies to the identity that it
    /// is attached to, for any service.
    Identity,
    /// A role's trust policy, which specifies who may assume the role.
    Trust,
}

impl PolicyKind<'_> {
    /// Returns whether the policy may name only S3's actions, resources and keys. IAM policies may also name
    /// those of unknown services.
    fn is_s3_only(self) -> bool {
        matches!(self, Self::Bucket(_) | Self::User)
    }
}

/// A parsed policy.
#[derive(Clone, Debug)]
pub struct Policy {
    pub(super) statements: Vec<Statement>,
    pub(super) grants_s3_only: bool,
    pub(super) is_trust: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Statement {
    pub(super) sid: Option<Box<str>>,
    pub(super) effect: Effect,
    pub(super) principals: PrincipalClause,
    actions: NegatableList<Actions>,
    resources: NegatableList<Resource>,
    pub(super) conditions: Vec<Condition>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Allow,
    Deny,
}

/// The principals that a statement applies to.
#[derive(Clone, Debug)]
pub(super) enum PrincipalClause {
    /// The identity that the policy is attached to.
    Holder,
    Listed(Vec<PrincipalEntry>),
    AllExcept(Vec<PrincipalEntry>),
}

impl PrincipalClause {
    pub(super) fn entries(&self) -> &[PrincipalEntry] {
        match self {
            Self::Holder => &[],
            Self::Listed(entries) | Self::AllExcept(entries) => entries,
        }
    }

    /// Returns how specifically the clause matches `principal`, in a policy that belongs to `policy_account`.
    /// In `NotPrincipal`, an account matches only its root user.
    pub(super) fn match_level(&self, principal: &Principal<'_>, policy_account: AccountId) -> PrincipalMatch {
        let entry = self
            .entries()
            .iter()
            .map(|entry| entry.match_level(principal, policy_account));
        match (self, entry.max().unwrap_or_default()) {
            (Self::Listed(_), match_level) => match_level,
            (Self::AllExcept(_), PrincipalMatch::Role | PrincipalMatch::Caller) => PrincipalMatch::None,
            (Self::AllExcept(_) | Self::Holder, _) => PrincipalMatch::Caller,
        }
    }
}

/// Matches if any entry does, or, for `NotAction` and `NotResource`, if none does.
#[derive(Clone, Debug)]
struct NegatableList<T> {
    negated: bool,
    entries: Vec<T>,
}

impl<T> NegatableList<T> {
    fn contains(&self, matches: impl Fn(&T) -> bool) -> bool {
        self.entries.iter().any(matches) != self.negated
    }
}

/// One `Resource` entry: `*`, a `bucket` or `bucket/key` pattern, or a pattern for complete ARNs.
#[derive(Clone, Debug)]
struct Resource {
    pattern: Pattern,
    levels: Levels,
}

/// The kinds of resource that a pattern can match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Levels {
    Buckets,
    Objects,
    Both,
    /// Any resource of any service.
    Everything,
    /// Any resource whose ARN matches.
    Arns,
}

impl Policy {
    /// Parses a policy document.
    ///
    /// # Errors
    /// If the document is too long, is not JSON, or contains anything that is not recognised. The error names
    /// the cause.
    pub fn parse(text: &str, kind: PolicyKind<'_>) -> Result<Self> {
        let bytes_max = match kind {
            PolicyKind::Bucket(_) => BUCKET_POLICY_BYTES_MAX,
            PolicyKind::User => USER_POLICY_BYTES_MAX,
            PolicyKind::Identity | PolicyKind::Trust => IAM_POLICY_BYTES_MAX,
        };
        if text.len() > bytes_max {
            return Err(PolicyError::new(format!(
                "Policy size of {} bytes exceeds the limit of {bytes_max} bytes.",
                text.len()
            )));
        }
        let document = Json::parse(text)?;
        let (mut variables, mut statements) = (false, None);
        for (name, value) in document.fields("The policy")? {
            match name.as_str() {
                "Version" => variables = supports_variables(value.text(name)?)?,
                "Id" => drop(value.text(name)?),
                "Statement" => statements = Some(value.one_or_more()),
                other => return Err(unknown_field(other)),
            }
        }
        let statements = statements.unwrap_or_default();
        if statements.is_empty() || statements.len() > STATEMENTS_MAX {
            return Err(PolicyError::new(format!(
                "Policy must have 1 to {STATEMENTS_MAX} statements, not {}.",
                statements.len()
            )));
        }
        check_sids(statements)?;
        let statements = statements
            .iter()
            .map(|value| Statement::parse(value, kind, variables));
        Ok(Self {
            statements: statements.collect::<Result<_>>()?,
            grants_s3_only: kind.is_s3_only(),
            is_trust: kind == PolicyKind::Trust,
        })
    }

    /// Returns the built-in `readwrite` policy, which allows all S3 actions.
    pub fn read_write() -> &'static Self {
        static POLICY: LazyLock<Policy> = LazyLock::new(|| Policy::simple(Effect::Allow, &["*"]));
        &POLICY
    }

    /// Returns the built-in `readonly` policy, which allows S3 reads and listings.
    pub fn read_only() -> &'static Self {
        static POLICY: LazyLock<Policy> =
            LazyLock::new(|| Policy::simple(Effect::Allow, &["s3:Get*", "s3:List*"]));
        &POLICY
    }

    /// Returns a policy that denies everything. It takes the place of a stored document that cannot be
    /// parsed.
    pub fn deny_everything() -> &'static Self {
        static POLICY: LazyLock<Policy> = LazyLock::new(|| Policy::simple(Effect::Deny, &["*"]));
        &POLICY
    }

    fn simple(effect: Effect, actions: &[&str]) -> Self {
        Self {
            grants_s3_only: true,
            is_trust: false,
            statements: vec![Statement {
                sid: (effect == Effect::Deny).then(|| "replaces a deleted or invalid policy".into()),
                effect,
                principals: PrincipalClause::Holder,
                actions: NegatableList {
                    negated: false,
                    entries: actions
                        .iter()
                        .filter_map(|text| Actions::parse(text).ok())
                        .collect(),
                },
                resources: Resource::everything(),
                conditions: Vec::new(),
            }],
        }
    }

    /// Returns whether a statement allows `principal` an S3 action other than `Get…` and `List…`, on any resource
    /// and under any condition. `account` owns the policy.
    pub fn may_allow_changes(&self, principal: &Principal<'_>, account: AccountId) -> bool {
        let is_change = |action: &&Action| !["Get", "List"].iter().any(|it| action.as_str().starts_with(it));
        self.statements.iter().any(|statement| {
            let is_listed = |action: &Action| statement.actions.contains(|it| it.contains(*action));
            statement.effect == Effect::Allow
                && statement.principals.match_level(principal, account) > PrincipalMatch::Account
                && Action::ALL.iter().filter(is_change).any(is_listed)
        })
    }

    /// Returns the accounts, users, roles and sessions that the policy names as principals, each with its
    /// account if the ARN includes one.
    pub fn named_members(&self) -> impl Iterator<Item = (Option<AccountId>, &Member)> {
        let named = self.statements.iter().flat_map(|it| it.principals.entries());
        named.filter_map(|named| match named {
            PrincipalEntry::Member(account, member) => Some((*account, member)),
            _ => None,
        })
    }

    /// Assigns each principal to the account that `resolve` returns for the account in its ARN.
    pub fn resolve_accounts(&mut self, resolve: impl Fn(Option<AccountId>) -> AccountId) {
        for statement in &mut self.statements {
            if let PrincipalClause::Listed(all) | PrincipalClause::AllExcept(all) = &mut statement.principals
            {
                for named in all {
                    if let PrincipalEntry::Member(account, _) = named {
                        *account = Some(resolve(*account));
                    }
                }
            }
        }
    }
}

/// Validates the policy's `Version`, and returns whether it supports policy variables.
fn supports_variables(text: &str) -> Result<bool> {
    match text {
        "2012-10-17" => Ok(true),
        "2008-10-17" => Ok(false),
        other => Err(PolicyError::new(format!(
            "The policy must contain a valid version string, not {other:?}."
        ))),
    }
}

fn unknown_field(element: &str) -> PolicyError {
    PolicyError::new(format!("Unknown field {element:?} in the policy."))
}

/// Checks that the statement IDs in a policy are unique.
fn check_sids(statements: &[Json]) -> Result<()> {
    let mut seen = BTreeSet::new();
    for statement in statements {
        for (_, sid) in statement
            .fields("Statement")?
            .iter()
            .filter(|(name, _)| name == "Sid")
        {
            let sid = sid.text("Sid")?;
            if !sid.is_empty() && !seen.insert(sid) {
                return Err(PolicyError::new(format!(
                    "Statement IDs (SID) must be unique: {sid:?}."
                )));
            }
        }
    }
    Ok(())
}

impl Statement {
    fn parse(value: &Json, kind: PolicyKind<'_>, variables: bool) -> Result<Self> {
        let (mut effect, mut principals, mut actions, mut resources) = (None, None, None, None);
        let mut conditions = Vec::new();
        let mut sid = None;
        for (name, value) in value.fields("Statement")? {
            let is_duplicate = match name.as_str() {
                "Sid" => {
                    sid = Some(value.text(name)?).filter(|it| !it.is_empty()).map(Box::from);
                    false
                }
                "Effect" => effect.replace(self::effect(value.text(name)?)?).is_some(),
                "Principal" => principals
                    .replace(PrincipalClause::Listed(PrincipalEntry::parse_all(value, name)?))
                    .is_some(),
                "NotPrincipal" => principals
                    .replace(PrincipalClause::AllExcept(PrincipalEntry::parse_all(
                        value, name,
                    )?))
                    .is_some(),
                "Action" | "NotAction" => {
                    let read = if kind.is_s3_only() {
                        Actions::parse
                    } else {
                        Actions::parse_any
                    };
                    actions.replace(parse_negatable(name, value, read)?).is_some()
                }
                "Resource" | "NotResource" if kind == PolicyKind::Trust => {
                    return Err(PolicyError::new(
                        "A trust policy must not have a Resource: it always applies to its own role.",
                    ));
                }
                "Resource" | "NotResource" => {
                    let read = |text: &str| Resource::parse(text, kind, variables);
                    resources.replace(parse_negatable(name, value, read)?).is_some()
                }
                "Condition" => {
                    conditions = condition::parse(value, variables)?;
                    false
                }
                other => return Err(unknown_field(other)),
            };
            if is_duplicate {
                return Err(PolicyError::new(format!(
                    "A statement must not have both {} and its negated form.",
                    name.trim_start_matches("Not")
                )));
            }
        }
        let missing = |name: &str| PolicyError::new(format!("Missing required field {name} in a statement."));
        let statement = Self {
            sid,
            effect: effect.ok_or_else(|| missing("Effect"))?,
            principals: match (kind, principals) {
                (PolicyKind::Bucket(_) | PolicyKind::Trust, Some(principals)) => principals,
                (PolicyKind::Bucket(_) | PolicyKind::Trust, None) => return Err(missing("Principal")),
                (PolicyKind::User | PolicyKind::Identity, None) => PrincipalClause::Holder,
                (PolicyKind::User | PolicyKind::Identity, Some(_)) => {
                    return Err(PolicyError::new(
                        "An identity policy must not have a Principal: it applies to the user, group or role that it is attached to.",
                    ));
                }
            },
            actions: actions.ok_or_else(|| missing("Action"))?,
            resources: match kind {
                PolicyKind::Trust => Resource::everything(),
                _ => resources.ok_or_else(|| missing("Resource"))?,
            },
            conditions,
        };
        statement.check(kind)?;
        Ok(statement)
    }

    /// Rejects statements that cannot have the effect that their author intended.
    fn check(&self, kind: PolicyKind<'_>) -> Result<()> {
        if matches!(self.principals, PrincipalClause::AllExcept(_)) && self.effect == Effect::Allow {
            return Err(PolicyError::new(
                "NotPrincipal requires the Effect Deny: with Allow it would grant access to all other callers, including anonymous ones.",
            ));
        }
        if !kind.is_s3_only() {
            return Ok(());
        }
        let is_unknown = |key: &&ConditionKey| matches!(key, ConditionKey::Other(name) if !other_keys::is_valid_for_s3(name));
        if let Some(unknown) = self.keys().find(is_unknown) {
            return Err(key::invalid(unknown.name()));
        }
        let tests_tags = self.conditions.iter().any(Condition::tests_object_tags);
        let supports_tags = |actions: &Actions| actions.supports_object_tags();
        if tests_tags && !self.actions.negated && !self.actions.entries.iter().all(supports_tags) {
            return Err(PolicyError::new(
                "Conditions do not apply to combination of actions and resources in statement: one of the actions does not support s3:ExistingObjectTag.",
            ));
        }
        if kind == PolicyKind::User || self.actions.negated || self.resources.negated {
            return Ok(());
        }
        let has_other_than = |levels| self.resources.entries.iter().any(|it| it.levels != levels);
        let (has_buckets, has_objects) = (has_other_than(Levels::Objects), has_other_than(Levels::Buckets));
        for actions in &self.actions.entries {
            let applies = |level| match level {
                Level::Service => false,
                Level::Bucket => has_buckets,
                Level::Object => has_objects,
            };
            if !actions.levels().any(applies) {
                return Err(PolicyError::new(
                    "Action does not apply to any resource(s) in statement: object actions require a \
                     resource like arn:aws:s3:::bucket/*, and bucket actions one like \
                     arn:aws:s3:::bucket.",
                ));
            }
        }
        Ok(())
    }

    /// Returns all keys that the statement's conditions and variables use.
    pub(super) fn keys(&self) -> impl Iterator<Item = &ConditionKey> {
        let resource_keys = self.resources.entries.iter().flat_map(|it| it.pattern.keys());
        self.conditions
            .iter()
            .flat_map(Condition::keys)
            .chain(resource_keys)
    }

    /// Returns whether the statement can apply to an S3 action that Ullage recognises.
    pub(super) fn covers_s3_actions(&self) -> bool {
        self.actions.negated || self.actions.entries.iter().any(Actions::includes_s3)
    }

    /// Returns whether the statement's actions, resources and conditions match the request, or `None` if that
    /// is not known yet.
    pub(super) fn matches(&self, request: &PolicyRequest<'_>, context: Context<'_>) -> Option<bool> {
        let matches = self.covers(request, context);
        let mut is_known = true;
        for condition in self.conditions.iter().filter(|_| matches) {
            match condition.holds(self.effect, context) {
                Some(true) => {}
                Some(false) => return Some(false),
                None => is_known = false,
            }
        }
        is_known.then_some(matches)
    }

    /// Returns the key of the first false condition, if the actions and resources match.
    pub(super) fn failed_condition(
        &self,
        request: &PolicyRequest<'_>,
        context: Context<'_>,
    ) -> Option<String> {
        let mut conditions = self.covers(request, context).then_some(&self.conditions)?.iter();
        let failed = conditions.find(|it| it.holds(self.effect, context) == Some(false))?;
        Some(failed.key.name().to_owned())
    }

    fn covers(&self, request: &PolicyRequest<'_>, context: Context<'_>) -> bool {
        let budget = context.budget;
        // An Allow must cover all of a prefix, and a Deny any part of it. `NotResource` reverses that.
        let needs_all = (self.effect == Effect::Allow) != self.resources.negated;
        budget.spend(1 + self.actions.entries.len() / 4)
            && self
                .actions
                .contains(|actions| actions.matches(request.action, budget))
            && self
                .resources
                .contains(|resource| resource.covers(request, needs_all, context))
    }
}

fn effect(text: &str) -> Result<Effect> {
    match text {
        "Allow" => Ok(Effect::Allow),
        "Deny" => Ok(Effect::Deny),
        other => Err(PolicyError::new(format!("Invalid effect: {other:?}."))),
    }
}

fn parse_negatable<T>(
    name: &str,
    value: &Json,
    read: impl Fn(&str) -> Result<T>,
) -> Result<NegatableList<T>> {
    let entries = value.texts(name)?.into_iter().map(read);
    Ok(NegatableList {
        negated: name.starts_with("Not"),
        entries: entries.collect::<Result<_>>()?,
    })
}

impl Resource {
    fn everything() -> NegatableList<Self> {
        let (pattern, levels) = (Pattern::everything(), Levels::Everything);
        NegatableList {
            negated: false,
            entries: vec![Self { pattern, levels }],
        }
    }

    fn covers(&self, request: &PolicyRequest<'_>, needs_all: bool, context: Context<'_>) -> bool {
        let matches = |text: &str| match (request.facts.resource_is_prefix(), needs_all) {
            (false, _) => self.pattern.matches(text, context),
            (true, true) => self.pattern.matches_all_under(text, context),
            (true, false) => self.pattern.matches_any_under(text, context),
        };
        match (self.levels, request.action) {
            (Levels::Everything, _) => true,
            (Levels::Arns, RequestedAction::S3(_)) => {
                context.budget.spend(4 + request.resource.len() / 128)
                    && matches(&["arn:aws:s3:::", request.resource].concat())
            }
            (Levels::Arns, _) | (_, RequestedAction::S3(_)) => matches(request.resource),
            (_, RequestedAction::Other(_)) => false,
        }
    }

    /// Parses `*` or `arn:aws:s3:::bucket/key`, with wildcards allowed after the last colon. IAM policies may
    /// contain any ARN.
    fn parse(text: &str, kind: PolicyKind<'_>, variables: bool) -> Result<Self> {
        let invalid =
            |reason: &str| PolicyError::new(format!("Policy has invalid resource {text:?}: {reason}."));
        let syntax = Syntax {
            wildcards: true,
            variables,
        };
        let unsplit = |levels| Pattern::parse(text, syntax).map(|pattern| Self { pattern, levels });
        let path = match arn_parts(text) {
            _ if text == "*" => return unsplit(Levels::Everything),
            Some([_, "aws" | "aws-cn" | "aws-us-gov", "s3", "", "", path]) if !path.is_empty() => path,
            _ if kind.is_s3_only() => return Err(invalid("it is not an S3 bucket or object ARN")),
            _ if text.starts_with("arn:") => return unsplit(Levels::Arns),
            _ => return Err(invalid("it is neither an ARN nor *")),
        };
        let pattern = Pattern::parse(path, syntax)?;
        let special = |character: char| matches!(character, '*' | '?' | '$');
        let fixed = &path[..path.find(special).unwrap_or(path.len())];
        if let PolicyKind::Bucket(bucket) = kind {
            let is_in_bucket = match fixed.split_once('/') {
                Some((name, _)) => name == bucket,
                None if fixed.len() == path.len() => fixed == bucket,
                None => bucket.starts_with(fixed),
            };
            if !is_in_bucket {
                return Err(invalid(
                    "a bucket policy may refer only to its own bucket and the objects in it",
                ));
            }
        }
        let levels = if path.contains('/') {
            Levels::Objects
        } else if fixed.len() == path.len() {
            Levels::Buckets
        } else {
            Levels::Both
        };
        Ok(Self { pattern, levels })
    }
}
