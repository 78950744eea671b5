//! Explains a denial to the operator. This is a second evaluation, so it cannot affect the decision. It names statements
//! and condition keys, but none of the request's values.

use super::action::RequestedAction;
use super::document::{Effect, Policy, Statement};
use super::evaluate::{Evaluator, Pass, Policies, PolicyRequest};
use super::key::{ConditionKey, Fact};
use super::principal::PrincipalMatch;

/// A policy, and how an explanation refers to it.
type Named<'a> = (&'static str, &'a Policy);

impl Evaluator {
    /// Returns why an action is not allowed. It spends this evaluator's work limit, so use another one for decisions.
    pub fn explain(&self, request: &PolicyRequest<'_>, policies: Policies<'_>) -> String {
        let cause = self
            .run(request, policies, |pass| pass.cause())
            .unwrap_or_else(|| {
                "a policy variable is ambiguous, or the policy evaluation limit was reached".to_owned()
            });
        match request.action {
            RequestedAction::S3(action) => format!("s3:{}: {cause}", action.as_str()),
            RequestedAction::Other(action) => format!("{action}: {cause}"),
        }
    }
}

impl Pass<'_> {
    fn cause(&self) -> String {
        let Policies {
            identity,
            account,
            resource,
            restricted,
            ..
        } = self.policies;
        let resource_name = if self.is_trust {
            "the trust policy"
        } else {
            "the bucket policy"
        };
        let resource = Vec::from_iter(resource.map(|it| (resource_name, it)));
        let own = Vec::from_iter(identity.policies.iter().map(|it| ("an identity policy", &**it)));
        let boundary = Vec::from_iter(identity.boundary.map(|it| ("the permissions boundary", it)));
        let session = identity.session.unwrap_or_default().iter();
        let session = Vec::from_iter(session.map(|it| ("a session policy", &**it)));

        let all = [&resource[..], &own[..], &boundary[..], &session[..]].concat();
        let denies = |it: &Statement| self.applies(it).then(|| self.note_on_address(it));
        if let Some((statement, note)) = self.find(&all, Effect::Deny, denies) {
            return format!("denied by {statement}{note}");
        }
        let allows = |policies: &[Named<'_>]| {
            policies
                .iter()
                .any(|(_, it)| self.match_level(it, Effect::Allow) != PrincipalMatch::None)
        };
        let principal = self.request.principal;
        let is_foreign = principal.account().is_some_and(|it| it != account);
        let (cause, candidates) = if identity.boundary.is_some() && !allows(&boundary) {
            ("the permissions boundary does not allow it", boundary)
        } else if identity.session.is_some() && !allows(&session) {
            ("no session policy allows it", session)
        } else if restricted && allows(&resource) {
            (
                "the bucket policy cannot allow it, because public access is blocked or another account owns the object",
                Vec::new(),
            )
        } else if allows(&resource) {
            ("an identity policy must also allow it", own)
        } else if self.is_trust {
            ("the trust policy does not allow it", resource)
        } else if is_foreign && (principal.is_root() || allows(&own)) {
            (
                "the caller is in another account, so the bucket policy or an ACL must allow it",
                resource,
            )
        } else {
            ("no policy allows it", [resource, own].concat())
        };
        match self.find(&candidates, Effect::Allow, |it| {
            let key = it.failed_condition(self.request, self.context)?;
            Some((key, self.note_on_address(it)))
        }) {
            Some((statement, (key, note))) => {
                format!("{cause}; the condition on {key} in {statement} is not met{note}")
            }
            None => cause.to_owned(),
        }
    }

    /// Returns a clause to append if the statement tests an address that is concealed.
    fn note_on_address(&self, statement: &Statement) -> &'static str {
        let key = ConditionKey::SourceIp;
        if statement.conditions.iter().any(|it| it.key == key) && self.context.fact(&key) == Fact::Concealed {
            "; the client's address is unknown, because a proxy is not in trusted_proxies or sends no X-Forwarded-For"
        } else {
            ""
        }
    }

    /// Names the first statement about the caller for which `test` returns a value.
    fn find<T>(
        &self,
        policies: &[Named<'_>],
        effect: Effect,
        test: impl Fn(&Statement) -> Option<T>,
    ) -> Option<(String, T)> {
        for (name, policy) in policies {
            for (index, statement) in policy.statements.iter().enumerate() {
                let principals = &statement.principals;
                if !self.context.budget.spend(1 + principals.entries().len()) {
                    return None;
                }
                if statement.effect == effect
                    && principals.match_level(self.request.principal, self.policies.account)
                        != PrincipalMatch::None
                    && let Some(found) = test(statement)
                {
                    let sid = statement.sid.as_ref().map(|sid| format!(" ({sid:.128})"));
                    let sid = sid.unwrap_or_default();
                    return Some((format!("statement {}{sid} of {name}", index + 1), found));
                }
            }
        }
        None
    }
}
