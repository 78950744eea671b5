//! Evaluates policies in the same order as Amazon (IAM user guide, "Policy evaluation logic").
//!
//! An explicit deny in any policy takes precedence. Within an account, an allow in either the caller's
//! policies or the resource's policy is sufficient. For cross-account access, and for a role's trust policy,
//! both sides must allow. The exact requirement on the caller's side depends on how specifically the
//! resource's policy names the caller (`PrincipalMatch`).
//!
//! Some condition keys, such as the tags of an existing object, have no value until the object has been
//! looked up. If such a key could change the outcome, the result is `Decision::Undetermined`, and the request
//! must be evaluated again after the lookup. A decision that exceeds the request's work limit, or that
//! depends on an ambiguous policy variable, is a deny.

use super::action::RequestedAction;
use super::budget::{Budget, Context};
use super::document::{Effect, Policy, PrincipalClause, Statement};
use super::key::Facts;
use super::principal::{Principal, PrincipalEntry, PrincipalMatch};
use parking_lot::{Mutex, MutexGuard};
use std::cell::Cell;
use std::sync::Arc;
use ullage_model::ids::AccountId;

/// A request to perform one action on one resource.
#[derive(Clone, Copy, Debug)]
pub struct PolicyRequest<'a> {
    pub principal: &'a Principal<'a>,
    pub action: RequestedAction<'a>,
    /// For S3: `bucket`, `bucket/key`, or empty for service-level actions. For other services: an ARN.
    pub resource: &'a str,
    /// The request context, which supplies the values of condition keys.
    pub facts: &'a dyn Facts,
}

/// The caller's identity-based policies.
#[derive(Clone, Copy, Debug, Default)]
pub struct Identity<'a> {
    /// The policies of the user and its groups, or of the role. At least one must allow the action.
    pub policies: &'a [Arc<Policy>],
    /// The permissions boundary, which must also allow the action.
    pub boundary: Option<&'a Policy>,
    /// The session policies, if the session has any. At least one must also allow the action.
    pub session: Option<&'a [Arc<Policy>]>,
}

/// Everything that can allow or deny a request.
#[derive(Clone, Copy, Debug)]
pub struct Policies<'a> {
    /// The caller's policies.
    pub identity: Identity<'a>,
    /// The account that owns the resource.
    pub account: AccountId,
    /// The bucket's policy, or the role's trust policy.
    pub resource: Option<&'a Policy>,
    /// If set, the resource's policy can deny access but cannot grant it.
    pub restricted: bool,
    /// How specifically an ACL grant for this action matches the caller.
    pub acl: PrincipalMatch,
}

impl Default for Policies<'_> {
    fn default() -> Self {
        Self {
            identity: Identity::default(),
            account: AccountId::FIRST,
            resource: None,
            restricted: false,
            acl: PrincipalMatch::None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Explicit deny: a statement denies the action, which overrides any allow.
    Denied,
    /// The action is allowed.
    Allowed,
    /// Implicit deny: nothing allows the action.
    NotAllowed,
    /// The outcome depends on a condition key whose value is not known yet
    /// ([`Fact::Unknown`](super::Fact::Unknown)).
    Undetermined,
}

/// Evaluates a request that needs only one decision.
pub fn evaluate(request: &PolicyRequest<'_>, policies: Policies<'_>) -> Decision {
    Evaluator::default().evaluate(request, policies)
}

/// Evaluates all decisions of one request. They share a limit on the work, and the results of request-wide conditions.
#[derive(Debug, Default)]
pub struct Evaluator(Mutex<Budget>);

impl Evaluator {
    /// Evaluates one action. The cluster's root user is always allowed, so that it can repair a policy that
    /// locks out all users; only trust policies apply to it. A decision that cannot be completed within the
    /// work limit is [`Decision::Denied`].
    pub fn evaluate(&self, request: &PolicyRequest<'_>, policies: Policies<'_>) -> Decision {
        self.run(request, policies, |pass| pass.decide())
            .unwrap_or(Decision::Denied)
    }

    /// Returns whether the action would be allowed if every unknown condition turned out in the caller's
    /// favour.
    pub fn may_be_allowed(&self, request: &PolicyRequest<'_>, policies: Policies<'_>) -> bool {
        let allowed = self.run(request, policies, |mut pass| {
            let is_denied = pass.denies();
            pass.assume_unknown_true = true;
            !is_denied && pass.allows()
        });
        allowed.unwrap_or(false)
    }

    /// Returns whether the work limit has been reached, in which case all further decisions are denied.
    pub fn is_exhausted(&self) -> bool {
        self.budget().is_exhausted()
    }

    fn budget(&self) -> MutexGuard<'_, Budget> {
        self.0.lock()
    }

    /// Returns `None` if the result is unreliable.
    pub(super) fn run<T>(
        &self,
        request: &PolicyRequest<'_>,
        policies: Policies<'_>,
        decide: impl FnOnce(Pass<'_>) -> T,
    ) -> Option<T> {
        let mut budget = self.budget();
        budget.begin_decision();
        let result = decide(Pass::new(request, policies, &budget));
        budget.is_conclusive().then_some(result)
    }
}

/// One pass over the statements, with one assumption about conditions that are not known yet.
pub(super) struct Pass<'a> {
    pub(super) request: &'a PolicyRequest<'a>,
    pub(super) policies: Policies<'a>,
    pub(super) context: Context<'a>,
    pub(super) is_trust: bool,
    assume_unknown_true: bool,
    saw_unknown: Cell<bool>,
}

impl<'a> Pass<'a> {
    fn new(request: &'a PolicyRequest<'a>, policies: Policies<'a>, budget: &'a Budget) -> Self {
        Self {
            request,
            policies,
            context: Context::new(request.facts, budget),
            is_trust: policies.resource.is_some_and(|policy| policy.is_trust),
            assume_unknown_true: false,
            saw_unknown: Cell::new(false),
        }
    }

    fn decide(mut self) -> Decision {
        if matches!(self.request.principal, Principal::Root { .. }) && !self.is_trust {
            return Decision::Allowed;
        }
        if self.denies() {
            return Decision::Denied;
        }
        if self.saw_unknown.get() {
            return Decision::Undetermined;
        }
        if self.allows() {
            return Decision::Allowed;
        }
        self.assume_unknown_true = true;
        if self.saw_unknown.get() && self.allows() {
            Decision::Undetermined
        } else {
            Decision::NotAllowed
        }
    }

    fn denies(&self) -> bool {
        let Identity {
            policies,
            boundary,
            session,
        } = self.policies.identity;
        let shared = policies
            .iter()
            .chain(session.unwrap_or_default())
            .map(|policy| &**policy);
        let mut all = shared.chain(boundary).chain(self.policies.resource);
        all.any(|policy| self.match_level(policy, Effect::Deny) != PrincipalMatch::None)
    }

    fn allows(&self) -> bool {
        let Policies {
            identity,
            account,
            resource,
            restricted,
            acl,
        } = self.policies;
        let allows = |policy: &Policy| self.match_level(policy, Effect::Allow) != PrincipalMatch::None;
        let any_allows = |policies: &[Arc<Policy>]| policies.iter().any(|policy| allows(policy));
        let is_within_limits =
            identity.boundary.is_none_or(allows) && identity.session.is_none_or(any_allows);
        let by_identity =
            is_within_limits && (self.request.principal.is_root() || any_allows(identity.policies));
        let granted = || {
            let granting = resource.filter(|_| !restricted);
            granting.map_or(acl, |policy| self.match_level(policy, Effect::Allow).max(acl))
        };
        match self.request.principal.account() {
            Some(caller_account) if caller_account != account => {
                by_identity && granted() != PrincipalMatch::None
            }
            Some(_) if by_identity && !self.is_trust => true,
            _ => match granted() {
                PrincipalMatch::None => false,
                PrincipalMatch::Account => by_identity,
                PrincipalMatch::Role => is_within_limits,
                PrincipalMatch::Caller => true,
            },
        }
    }

    /// Returns the most specific match of the caller among the applicable statements that have this effect.
    pub(super) fn match_level(&self, policy: &Policy, effect: Effect) -> PrincipalMatch {
        if policy.grants_s3_only
            && effect == Effect::Allow
            && matches!(self.request.action, RequestedAction::Other(_))
        {
            return PrincipalMatch::None;
        }
        let (mut best, budget) = (PrincipalMatch::None, self.context.budget);
        budget.spend(policy.statements.len() / 8);
        for statement in policy.statements.iter().filter(|it| it.effect == effect) {
            if !budget.spend(1 + statement.principals.entries().len()) {
                break;
            }
            let match_level = statement
                .principals
                .match_level(self.request.principal, self.policies.account);
            if match_level > best && self.applies(statement) {
                best = match_level;
            }
        }
        best
    }

    /// Every account chooses its own user names. In a statement whose principal is `*`, the name of a user
    /// from another account must therefore never gain that user access.
    pub(super) fn applies(&self, statement: &Statement) -> bool {
        let with_name = self.applies_to(self.context, statement);
        let is_cross_account = !self.policies.restricted
            && matches!(self.request.principal, Principal::User { account, .. } if *account != self.policies.account);
        if !is_cross_account
            || !matches!(&statement.principals, PrincipalClause::Listed(entries) if entries.contains(&PrincipalEntry::Wildcard))
        {
            return with_name;
        }
        let without_name = self.context.without_username();
        match statement.effect {
            Effect::Allow => with_name && self.applies_to(without_name, statement),
            Effect::Deny => with_name || self.applies_to(without_name, statement),
        }
    }

    fn applies_to(&self, context: Context<'_>, statement: &Statement) -> bool {
        let applies = statement.matches(self.request, context);
        let is_unknown = context.budget.saw_unknown_variable.take();
        applies.filter(|_| !is_unknown).unwrap_or_else(|| {
            self.saw_unknown.set(true);
            self.assume_unknown_true
        })
    }
}
