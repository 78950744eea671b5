//! Temporary credentials. Nothing is stored of them: all that they are is in their session token, which is a [`Token`] as a
//! version byte and postcard, sealed under the KEK for its access key, in URL-safe Base64.

use serde::{Deserialize, Serialize};
use std::fmt;
use ullage_model::cluster_time::WallTime;
use ullage_model::codec::versioned;
use ullage_model::ids::UserId;
use ullage_model::namespace::identity::PolicyName;

const PARENT_CONTEXT: &str = "Ullage 2026 session token: digest of the parent's secret v1";

/// What a session token says.
#[derive(Clone, Serialize, Deserialize)]
pub struct Token {
    /// The secret key.
    pub secret: String,
    /// When it was made.
    pub issued: WallTime,
    /// From when on it is refused.
    pub expires: WallTime,
    /// Whose it is, and within which limits.
    pub terms: Terms,
}

versioned!(Token);

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({})", self.terms.principal)
    }
}

/// As whom a session acts. It has no rights of its own: they are those that the user or the role has at each request.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Terms {
    /// The user or the role.
    pub principal: UserId,
    /// How it came about.
    pub kind: SessionKind,
    /// The access key that it goes back to; none of a web identity.
    pub parent: Option<Parent>,
    /// Its inline session policy.
    pub policy: Option<String>,
    /// Its managed session policies.
    pub managed: Vec<PolicyName>,
    /// Its tags, which win over those of the principal.
    pub tags: Vec<(String, String)>,
    /// Keys of those that pass on to the next role.
    pub transitive: Vec<String>,
    /// Condition keys and their values: the source identity, claims of a web identity.
    pub facts: Vec<(String, String)>,
}

/// Which call made a session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionKind {
    /// GetSessionToken.
    #[default]
    Own,
    /// AssumeRole or AssumeRoleWithWebIdentity, with this name for the session.
    Role(String),
    /// GetFederationToken, with this name.
    Federated(String),
}

/// A lasting access key. Sessions count only as long as it signs for the same user with the same secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parent {
    /// Its holder.
    pub user: UserId,
    /// The key.
    pub access_key: String,
    secret_digest: [u8; 32],
}

impl Parent {
    /// Of this key pair.
    #[must_use]
    pub fn new(user: UserId, access_key: &str, secret: &str) -> Self {
        Self {
            user,
            access_key: access_key.to_owned(),
            secret_digest: blake3::derive_key(PARENT_CONTEXT, secret.as_bytes()),
        }
    }
}
