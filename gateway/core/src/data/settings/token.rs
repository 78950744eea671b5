//! Temporary credentials. The cluster stores nothing about them: their entire state is in the session token.
//! That is a [`Token`], encoded as a version byte followed by postcard, sealed under the KEK and bound to its
//! access key, in URL-safe Base64.

use serde::{Deserialize, Serialize};
use ullage_model::cluster_time::WallTime;
use ullage_model::codec::versioned;
use ullage_model::ids::UserId;
use ullage_model::namespace::identity::PolicyName;

const PARENT_CONTEXT: &str = "Ullage 2026 session token: digest of the parent's secret v1";

/// The contents of a session token.
#[derive(Clone, Serialize, Deserialize, derive_more::Debug)]
#[debug("Token({})", terms.principal)]
pub struct Token {
    /// The secret access key.
    pub secret: String,
    pub issued: WallTime,
    /// The token is rejected from this time on.
    pub expires: WallTime,
    /// The session's principal and restrictions.
    pub terms: Terms,
}

versioned!(Token);

impl Token {
    /// A token from a clock that was ahead is rejected, because it would outlive its duration.
    #[must_use]
    pub fn is_valid_at(&self, now: WallTime) -> bool {
        now < self.expires && !self.issued.is_far_after(now)
    }
}

/// The identity that a session acts as. A session has no permissions of its own: each request is evaluated
/// with the current permissions of the user or role.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Terms {
    /// The user or role.
    pub principal: UserId,
    pub kind: SessionKind,
    /// The long-term access key that the session was derived from. `None` for a web identity.
    pub parent: Option<Parent>,
    /// The inline session policy.
    pub policy: Option<String>,
    /// The managed session policies.
    pub managed: Vec<PolicyName>,
    /// Session tags, which override the principal's tags.
    pub tags: Vec<(String, String)>,
    /// The keys of the tags that carry over to the next assumed role.
    pub transitive: Vec<String>,
    /// Condition keys and their values, such as the source identity and the claims of a web identity.
    pub facts: Vec<(String, String)>,
}

/// The STS call that created a session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionKind {
    /// GetSessionToken.
    #[default]
    Own,
    /// AssumeRole or AssumeRoleWithWebIdentity, with the role session name.
    Role(String),
    /// GetFederationToken, with the federated user's name.
    Federated(String),
}

/// The long-term access key behind a session. The session is valid only while the key belongs to the same
/// user and has the same secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parent {
    /// The key's owner.
    pub user: UserId,
    pub access_key: String,
    secret_digest: [u8; 32],
}

impl Parent {
    #[must_use]
    pub fn new(user: UserId, access_key: &str, secret: &str) -> Self {
        Self {
            user,
            access_key: access_key.to_owned(),
            secret_digest: blake3::derive_key(PARENT_CONTEXT, secret.as_bytes()),
        }
    }
}
