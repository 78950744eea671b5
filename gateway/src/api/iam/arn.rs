//! IAM ARNs: `arn:aws:iam::ACCOUNT:KIND/PATH/NAME`.

use super::error::{IamError, Result};
use std::fmt;
use ullage_gateway_core::data::settings::BuiltinPolicy;
use ullage_model::ids::AccountId;
use ullage_model::namespace::identity::{EntityRow, Kind, PolicyName};

const PREFIX: &str = "arn:aws:iam::";
/// Takes the place of the account number in the ARNs of built-in policies.
const BUILTIN: &str = "aws";

/// Identifies an entity. Each entity has exactly one ARN, so a policy that names it cannot be bypassed with a
/// different spelling.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Arn<'a> {
    /// `None` for a built-in policy.
    pub(super) account: Option<AccountId>,
    pub(super) kind: Kind,
    pub(super) path: &'a str,
    pub(super) name: &'a str,
}

impl<'a> Arn<'a> {
    /// Built-in policies are represented as entities of the placeholder account `AccountId::ANONYMOUS`.
    pub(super) fn of(row: &'a EntityRow) -> Self {
        let account = Some(row.account()).filter(|account| *account != AccountId::ANONYMOUS);
        Self {
            account,
            kind: row.kind(),
            path: &row.path,
            name: &row.name,
        }
    }

    /// Returns the ARN of a policy that an entity of `account` refers to.
    pub(super) fn of_policy(account: AccountId, policy: &'a PolicyName) -> Self {
        let (account, path) = match policy {
            PolicyName::Own { path, .. } => (Some(account), path.as_str()),
            PolicyName::Builtin(_) => (None, "/"),
        };
        Self {
            account,
            kind: Kind::Policy,
            path,
            name: policy.name(),
        }
    }

    pub(super) fn parse(text: &'a str, kind: Kind) -> Result<Self> {
        let read = || {
            let (account, resource) = text.strip_prefix(PREFIX)?.split_once(':')?;
            let account = match (account, kind) {
                (BUILTIN, Kind::Policy) => None,
                _ => Some(AccountId::parse(account)?),
            };
            let rest = resource
                .strip_prefix(&kind.to_string())
                .filter(|rest| rest.starts_with('/'))?;
            // A provider's name is a URL.
            let (path, name) = rest.split_at(if kind == Kind::Provider {
                1
            } else {
                rest.rfind('/')? + 1
            });
            (!name.is_empty()).then_some(Self {
                account,
                kind,
                path,
                name,
            })
        };
        read().ok_or_else(|| {
            IamError::invalid(format!(
                "ARN {text} is not valid: expected {PREFIX}ACCOUNT:{kind}/NAME."
            ))
        })
    }

    /// Returns the name by which entities of `account` refer to this policy. Whether a customer managed
    /// policy exists is checked later, by the command.
    pub(super) fn policy_in(self, account: AccountId) -> Result<PolicyName> {
        let name = self.name.to_owned();
        match self.account {
            None if self.path == "/" && BuiltinPolicy::named(&name).is_some() => {
                Ok(PolicyName::Builtin(name))
            }
            Some(own) if own == account => Ok(PolicyName::Own {
                name,
                path: self.path.to_owned(),
            }),
            _ => Err(IamError::missing(format!("policy {self}"))),
        }
    }
}

impl fmt::Display for Arn<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            account,
            kind,
            path,
            name,
        } = self;
        match account {
            Some(account) => write!(f, "{PREFIX}{account}:{kind}{path}{name}"),
            None => write!(f, "{PREFIX}{BUILTIN}:{kind}{path}{name}"),
        }
    }
}

/// Returns the ARN of an entity, which may be a root user.
pub(super) fn arn(row: &EntityRow) -> String {
    if row.is_root() {
        format!("{PREFIX}{}:root", row.account())
    } else {
        Arn::of(row).to_string()
    }
}
