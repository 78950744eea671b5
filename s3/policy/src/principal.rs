//! The callers of requests, and the principals that statements name.

use super::json::Json;
use super::key::{ConditionKey, Fact};
use super::other_keys::{SERVICE_NAMES, VIA_MCP_SERVICE};
use super::value::arn_parts;
use super::{PolicyError, Result};
use ullage_model::ids::AccountId;

/// The caller of a request. `id` is the value of `aws:userid`. A `path` begins and ends with a slash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Principal<'a> {
    /// An unauthenticated caller.
    Anonymous,
    /// The holder of the cluster's root keys, who is also the root user of the first account.
    Root {
        /// The canonical user ID.
        id: &'a str,
    },
    /// The root user of any other account.
    AccountRoot { account: AccountId },
    User {
        account: AccountId,
        path: &'a str,
        name: &'a str,
        id: &'a str,
    },
    /// A session of an assumed role.
    Session {
        /// The role's account.
        account: AccountId,
        /// The role's path.
        path: &'a str,
        /// The role's name.
        role: &'a str,
        /// The session's name.
        name: &'a str,
        id: &'a str,
    },
    /// A caller with credentials from GetFederationToken.
    FederatedUser {
        /// The account of the caller that requested the credentials.
        account: AccountId,
        /// The name that was passed to GetFederationToken.
        name: &'a str,
        id: &'a str,
    },
    /// One of the store's own services, with a name such as `logging.s3.amazonaws.com`.
    Service(&'a str),
    /// A caller authenticated by the identity provider with this ARN.
    Federated(&'a str),
}

impl<'a> Principal<'a> {
    /// Returns the account that the caller belongs to, if any.
    pub fn account(&self) -> Option<AccountId> {
        match *self {
            Self::Anonymous | Self::Service(_) | Self::Federated(_) => None,
            Self::Root { .. } => Some(AccountId::FIRST),
            Self::AccountRoot { account }
            | Self::User { account, .. }
            | Self::Session { account, .. }
            | Self::FederatedUser { account, .. } => Some(account),
        }
    }

    pub fn is_root(&self) -> bool {
        matches!(self, Self::Root { .. } | Self::AccountRoot { .. })
    }

    /// Returns the caller's ARN, if it belongs to an account.
    pub fn arn(&self) -> Option<String> {
        let account = self.account()?;
        Some(match self {
            Self::User { path, name, .. } => format!("arn:aws:iam::{account}:user{path}{name}"),
            Self::Session { role, name, .. } => format!("arn:aws:sts::{account}:assumed-role/{role}/{name}"),
            Self::FederatedUser { name, .. } => format!("arn:aws:sts::{account}:federated-user/{name}"),
            _ => format!("arn:aws:iam::{account}:root"),
        })
    }

    /// Returns the value of a condition key that describes the caller, or `Absent` for any other key.
    pub fn fact(&self, key: &ConditionKey) -> Fact<'a> {
        use ConditionKey as Key;
        match (key, *self) {
            (Key::Username, Self::User { name, .. }) | (Key::PrincipalServiceName, Self::Service(name)) => {
                Fact::text(name)
            }
            (Key::Userid, Self::AccountRoot { account }) => Fact::text(account.to_string()),
            (
                Key::Userid,
                Self::Root { id }
                | Self::User { id, .. }
                | Self::Session { id, .. }
                | Self::FederatedUser { id, .. },
            ) => Fact::text(id),
            (
                Key::PrincipalArn,
                Self::Session {
                    account, path, role, ..
                },
            ) => Fact::text(format!("arn:aws:iam::{account}:role{path}{role}")),
            (Key::PrincipalArn, _) => Fact::of(self.arn()),
            (Key::PrincipalAccount, Self::Anonymous) => Fact::text("anonymous"),
            (Key::PrincipalAccount, _) => Fact::of(self.account().map(|account| account.to_string())),
            (Key::PrincipalType, _) => Fact::of(self.kind()),
            (_, Self::Anonymous) => Fact::Absent,
            (Key::PrincipalIsService, Self::Service(_)) => Fact::text("true"),
            (Key::PrincipalIsService | Key::ViaService, _) => Fact::text("false"),
            (Key::Other(key), Self::Service(name)) if key.eq_ignore_ascii_case(SERVICE_NAMES) => {
                Fact::set([name])
            }
            (Key::Other(key), _) if key.eq_ignore_ascii_case(VIA_MCP_SERVICE) => Fact::text("false"),
            _ => Fact::Absent,
        }
    }

    fn kind(&self) -> Option<&'static str> {
        match self {
            Self::Anonymous => Some("Anonymous"),
            Self::Root { .. } | Self::AccountRoot { .. } => Some("Account"),
            Self::User { .. } => Some("User"),
            Self::Session { .. } => Some("AssumedRole"),
            Self::FederatedUser { .. } => Some("FederatedUser"),
            Self::Service(_) | Self::Federated(_) => None,
        }
    }
}

/// How specifically a statement or an ACL grant matches a caller. The more specific the match, the less the
/// caller's own policies have to allow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum PrincipalMatch {
    /// No match.
    #[default]
    None,
    /// Matches the caller's account, whose own policies decide which of its identities get access.
    Account,
    /// Matches the role that the caller has assumed.
    Role,
    /// Matches the caller itself, or all callers.
    Caller,
}

/// An identity within an account, named by the part of its ARN after the first slash.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Member {
    /// The account itself.
    Root,
    /// `user/PATH/NAME`
    User(String),
    /// `role/PATH/NAME`
    Role(String),
    /// `assumed-role/ROLE/NAME`
    Session(String),
    /// `federated-user/NAME`
    FederatedUser(String),
}

impl Member {
    /// Returns how specifically this matches a caller from the same account.
    fn match_level(&self, principal: &Principal<'_>) -> PrincipalMatch {
        let is_same = |named: &str, path: &str, name: &str| {
            named.strip_suffix(name) == Some(path.strip_prefix('/').unwrap_or(path))
        };
        match (self, *principal) {
            (Self::Root, _) if principal.is_root() => PrincipalMatch::Caller,
            (Self::Root, _) => PrincipalMatch::Account,
            (Self::User(named), Principal::User { path, name, .. }) if is_same(named, path, name) => {
                PrincipalMatch::Caller
            }
            (Self::Role(named), Principal::Session { path, role, .. }) if is_same(named, path, role) => {
                PrincipalMatch::Role
            }
            (Self::Session(named), Principal::Session { role, name, .. })
                if named.split_once('/') == Some((role, name)) =>
            {
                PrincipalMatch::Caller
            }
            (Self::FederatedUser(named), Principal::FederatedUser { name, .. }) if named == name => {
                PrincipalMatch::Caller
            }
            _ => PrincipalMatch::None,
        }
    }
}

/// One entry of `Principal` or `NotPrincipal`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PrincipalEntry {
    /// `*`: all callers, including anonymous ones.
    Wildcard,
    /// An identity in the given account, or in the resource's account if none is given.
    Member(Option<AccountId>, Member),
    /// A `Member` that matches only the users or roles with these unique IDs.
    Bound(Box<Self>, Vec<String>),
    /// The user or root user of the first account with this canonical ID.
    Canonical(String),
    Service(String),
    Federated(String),
}

impl PrincipalEntry {
    /// Parses `"*"` or `{"AWS": …, "CanonicalUser": …, "Service": …, "Federated": …}`.
    ///
    /// # Errors
    /// If an entry cannot identify any principal.
    pub(super) fn parse_all(value: &Json, element: &str) -> Result<Vec<Self>> {
        match value {
            Json::Text(text) if text == "*" => return Ok(vec![Self::Wildcard]),
            Json::Text(text) => return Err(invalid(text)),
            _ => {}
        }
        let mut entries = Vec::new();
        for (kind, values) in value.fields(element)? {
            for text in values.texts(kind)? {
                let entry = match kind.as_str() {
                    "AWS" if text == "*" => Some(Self::Wildcard),
                    // Wildcards would be compared literally, and so could never match.
                    _ if text.is_empty() || text.contains(['*', '?']) => None,
                    "AWS" => account_member(text),
                    "CanonicalUser" => parse_canonical_id(text),
                    "Service" => Some(Self::Service(text.to_owned())),
                    "Federated" => Some(Self::Federated(text.to_owned())),
                    other => return Err(invalid(other)),
                };
                entries.push(entry.ok_or_else(|| invalid(text))?);
            }
        }
        if entries.is_empty() {
            return Err(PolicyError::new(format!("{element} must not be empty.")));
        }
        Ok(entries)
    }

    /// Returns how specifically the entry matches `principal`, in a policy that belongs to `policy_account`.
    pub(super) fn match_level(&self, principal: &Principal<'_>, policy_account: AccountId) -> PrincipalMatch {
        match (self, *principal) {
            (Self::Wildcard, _) => PrincipalMatch::Caller,
            // A session's ID is that of its role, a colon, and the session's name.
            (Self::Bound(entry, ids), Principal::User { id, .. } | Principal::Session { id, .. })
                if ids.iter().any(|it| id.split(':').next() == Some(it.as_str())) =>
            {
                entry.match_level(principal, policy_account)
            }
            (Self::Member(account, member), _)
                if principal.account() == Some(account.unwrap_or(policy_account)) =>
            {
                member.match_level(principal)
            }
            (Self::Canonical(named), Principal::Root { id } | Principal::User { id, .. }) if named == id => {
                PrincipalMatch::Caller
            }
            // In other accounts' policies, the canonical ID of the cluster's root user identifies the first
            // account.
            (Self::Canonical(named), _)
                if policy_account != AccountId::FIRST
                    && principal.account() == Some(AccountId::FIRST)
                    && AccountId::from_canonical_id(named) == Some(AccountId::FIRST) =>
            {
                PrincipalMatch::Account
            }
            (Self::Service(named), Principal::Service(name)) if named == name => PrincipalMatch::Caller,
            (Self::Federated(named), Principal::Federated(arn)) if is_provider(named, arn) => {
                PrincipalMatch::Caller
            }
            _ => PrincipalMatch::None,
        }
    }
}

/// A provider is identified either by its ARN, in which the account may be omitted, or by its host and path
/// alone.
fn is_provider(named: &str, arn: &str) -> bool {
    let bare = named
        .strip_prefix("arn:aws:iam:::oidc-provider/")
        .unwrap_or(named);
    named == arn
        || arn
            .split_once(":oidc-provider/")
            .is_some_and(|(_, provider)| provider == bare)
}

fn invalid(text: &str) -> PolicyError {
    PolicyError::new(format!("Invalid principal in policy: {text:?}."))
}

/// Parses an account number, or the ARN of an identity in an account.
fn account_member(text: &str) -> Option<PrincipalEntry> {
    if let Some(account) = AccountId::parse(text) {
        return Some(PrincipalEntry::Member(Some(account), Member::Root));
    }
    let [_, partition, service, "", number, resource] = arn_parts(text)? else {
        return None;
    };
    let account = if number.is_empty() {
        None
    } else {
        Some(AccountId::parse(number)?)
    };
    let account_member = match (service, resource.split_once('/')) {
        ("iam", None) if resource == "root" => Member::Root,
        (_, Some((_, ""))) => return None,
        ("iam", Some(("user", name))) => Member::User(name.to_owned()),
        ("iam", Some(("role", name))) => Member::Role(name.to_owned()),
        ("sts", Some(("assumed-role", name))) if name.contains('/') => Member::Session(name.to_owned()),
        ("sts", Some(("federated-user", name))) => Member::FederatedUser(name.to_owned()),
        _ => return None,
    };
    partition
        .starts_with("aws")
        .then_some(PrincipalEntry::Member(account, account_member))
}

fn parse_canonical_id(text: &str) -> Option<PrincipalEntry> {
    if let Some(account) = AccountId::from_canonical_id(text).filter(|it| *it != AccountId::FIRST) {
        return Some(PrincipalEntry::Member(Some(account), Member::Root));
    }
    let hex = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
    (text.len() == 64 && text.bytes().all(hex)).then(|| PrincipalEntry::Canonical(text.to_owned()))
}
