//! The signer of a request, with all applicable policies parsed once.

use super::{BuiltinPolicy, Parent, SessionKind, StoredPolicy, Terms, Token};
use std::sync::Arc;
use ullage_model::ids::{AccountId, UserId};
use ullage_model::namespace::identity::{EntityRow, Kind, PolicyText, Rights};
use ullage_model::namespace::request::Actor;
use ullage_model::namespace::rows::{UserPolicy, UserRow};
use ullage_s3_policy::{Fact, Identity, Policy, PolicyKind, Principal, eq_ignoring_case};
use ullage_s3_protocol::time::UnixMs;
use zeroize::Zeroizing;

/// A user or account root, identified by one of its access keys, or the holder of temporary credentials.
#[derive(derive_more::Debug)]
#[debug("User({})", row.user)]
pub struct User {
    /// The row of the user or role. It contains the name that operators use.
    pub row: UserRow,
    pub access_key: String,
    pub secret: Zeroizing<String>,
    pub(super) token: Option<Token>,
    /// The total size of its policies as stored.
    pub(super) document_bytes: usize,
    /// Its tags include the session tags.
    entity: EntityRow,
    unique_id: String,
    policies: Vec<Arc<Policy>>,
    boundary: Option<Arc<Policy>>,
    session: Option<Vec<Arc<Policy>>>,
}

impl User {
    /// Creates the holder of a long-term access key.
    pub fn new(rights: Rights, access_key: &str, secret: Zeroizing<String>) -> Self {
        let mut user = Self {
            unique_id: unique_id(&rights.entity),
            row: rights.user,
            access_key: access_key.to_owned(),
            secret,
            token: None,
            document_bytes: 0,
            entity: rights.entity,
            policies: Vec::new(),
            boundary: None,
            session: None,
        };
        user.policies = rights
            .policies
            .iter()
            .map(|text| user.load_policy(text))
            .collect();
        user.boundary = rights.boundary.map(|text| user.load_policy(&text));
        let by_operator = match user.row.policy.clone() {
            UserPolicy::ReadWrite => Some(Arc::new(Policy::read_write().clone())),
            UserPolicy::ReadOnly => Some(Arc::new(Policy::read_only().clone())),
            UserPolicy::None => None,
            UserPolicy::Document(text) => Some(user.parse(&text, PolicyKind::User)),
        };
        user.policies.extend(by_operator);
        user
    }

    /// Creates the holder of temporary credentials.
    pub(super) fn from_token(mut rights: Rights, access_key: &str, token: Token) -> Self {
        let terms = &token.terms;
        let is_federated = matches!(terms.kind, SessionKind::Federated(_));
        if is_federated && rights.entity.is_root() {
            // A federated user is not root, but receives a subset of root's permissions.
            rights
                .policies
                .push(PolicyText::Builtin(BuiltinPolicy::ADMINISTRATOR.to_owned()));
        }
        let mut limits = std::mem::take(&mut rights.session);
        limits.extend(terms.policy.clone().map(PolicyText::Document));
        let mut user = Self::new(rights, access_key, token.secret.clone().into());
        if is_federated || !limits.is_empty() {
            user.session = Some(limits.iter().map(|text| user.load_policy(text)).collect());
        }
        match &terms.kind {
            SessionKind::Own => {}
            SessionKind::Role(name) => user.unique_id = format!("{}:{name}", user.unique_id),
            SessionKind::Federated(name) => user.unique_id = format!("{}:{name}", user.account()),
        }
        let tags = &mut user.entity.tags;
        tags.retain(|(key, _)| !terms.tags.iter().any(|(other, _)| eq_ignoring_case(other, key)));
        tags.extend_from_slice(&terms.tags);
        user.token = Some(token);
        user
    }

    /// Returns the user's ID and settings version, which commands carry.
    #[must_use]
    pub fn actor(&self) -> Actor {
        Actor {
            user: self.row.user,
            settings_version: self.row.settings_version,
        }
    }

    /// Returns the account in which the user acts.
    #[must_use]
    pub fn account(&self) -> AccountId {
        self.entity.account()
    }

    /// Returns the value of `aws:userid`.
    #[must_use]
    pub fn unique_id(&self) -> &str {
        &self.unique_id
    }

    /// Returns the principal that policies match against. Temporary credentials of the cluster's root act
    /// only as the first account's root.
    #[must_use]
    pub fn principal(&self) -> Principal<'_> {
        let (account, id) = (self.account(), self.unique_id());
        let (path, own) = (self.entity.path.as_str(), self.entity.name.as_str());
        match self.terms().map(|terms| &terms.kind) {
            Some(SessionKind::Role(name)) => Principal::Session {
                account,
                path,
                role: own,
                name,
                id,
            },
            Some(SessionKind::Federated(name)) => Principal::FederatedUser { account, name, id },
            Some(SessionKind::Own) | None if self.entity.is_root() => Principal::AccountRoot { account },
            Some(SessionKind::Own) | None => Principal::User {
                account,
                path,
                name: own,
                id,
            },
        }
    }

    /// Returns the identity policies, permissions boundary and session policies.
    #[must_use]
    pub fn identity(&self) -> Identity<'_> {
        Identity {
            policies: &self.policies,
            boundary: self.boundary.as_deref(),
            session: self.session.as_deref(),
        }
    }

    /// Returns the values of `aws:PrincipalTag/…`.
    #[must_use]
    pub fn tags(&self) -> &[(String, String)] {
        &self.entity.tags
    }

    /// Returns when the credentials were issued, if they are temporary.
    #[must_use]
    pub fn token_issued(&self) -> Option<UnixMs> {
        self.token.as_ref().map(|token| UnixMs(token.issued.0))
    }

    /// Returns the session's terms, if the credentials are temporary.
    #[must_use]
    pub fn terms(&self) -> Option<&Terms> {
        self.token.as_ref().map(|token| &token.terms)
    }

    /// Returns the session's value for a condition key. The key is case-insensitive.
    #[must_use]
    pub fn session_fact(&self, key: &str) -> Option<&str> {
        let (_, value) = self
            .terms()?
            .facts
            .iter()
            .find(|(name, _)| name.eq_ignore_ascii_case(key))?;
        Some(value)
    }

    /// Like [`Self::session_fact`], for a key that can have several values, such as the `amr` claim.
    #[must_use]
    pub fn session_values(&self, key: &str) -> Fact<'_> {
        let facts = self.terms().into_iter().flat_map(|terms| &terms.facts);
        let values: Vec<&str> = facts
            .filter(|(name, _)| name.eq_ignore_ascii_case(key))
            .map(|(_, value)| value.as_str())
            .collect();
        match values[..] {
            [value] => Fact::text(value),
            _ => Fact::set(values),
        }
    }

    /// Returns the long-term key that the user signs with, or that the session was derived from.
    #[must_use]
    pub fn parent(&self) -> Option<Parent> {
        match self.terms() {
            Some(terms) => terms.parent.clone(),
            None => Some(Parent::new(self.row.user, &self.access_key, &self.secret)),
        }
    }

    /// Parses a policy. One that was deleted, or that is built into only a later release, might have denied
    /// anything, so it is treated as denying everything.
    fn load_policy(&mut self, text: &PolicyText) -> Arc<Policy> {
        let builtin = match text {
            PolicyText::Document(text) => return self.parse(text, PolicyKind::Identity),
            PolicyText::Builtin(name) => BuiltinPolicy::named(name),
            PolicyText::Gone => None,
        };
        match builtin {
            Some(builtin) => self.parse(&builtin.document(), PolicyKind::Identity),
            None => Arc::new(Policy::deny_everything().clone()),
        }
    }

    fn parse(&mut self, text: &str, kind: PolicyKind<'_>) -> Arc<Policy> {
        self.document_bytes += text.len();
        Arc::new(StoredPolicy::new(text, kind, &self.row.name).policy().clone())
    }
}

/// Returns the unique ID that IAM shows for an entity: the account number for a root, the canonical ID for a
/// user, and otherwise an ID with Amazon's prefix for the entity's kind.
#[must_use]
pub fn unique_id(entity: &EntityRow) -> String {
    if entity.is_root() {
        return entity.account().to_string();
    }
    non_root_unique_id(entity.kind(), entity.id)
}

pub(super) fn non_root_unique_id(kind: Kind, UserId(id): UserId) -> String {
    match kind {
        Kind::User | Kind::Provider => format!("{id:064x}"),
        Kind::Role => format!("AROA{id:017X}"),
        Kind::Group => format!("AGPA{id:017X}"),
        Kind::Policy => format!("ANPA{id:017X}"),
    }
}
