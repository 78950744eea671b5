//! Restricts the names in a policy to particular users and roles, so that a later holder of a name gains nothing from it.
//!
//! Only entries that benefit the principal are bound: `Principal` in an Allow, and `NotPrincipal` in a Deny. A Deny's `Principal`
//! keeps matching every holder of the name.

use super::document::{Effect, Policy, PrincipalClause};
use super::principal::{Member, PrincipalEntry};
use ullage_model::ids::AccountId;
use ullage_model::namespace::identity::Kind;

/// A user or role's account, kind, and name without its path.
type Name = (AccountId, Kind, String);

impl Policy {
    /// Returns the names to look up for [`Policy::bind`], in a policy that belongs to `account`.
    pub fn names_to_bind(&mut self, account: AccountId) -> Vec<Name> {
        let entries = self.beneficiaries().flatten();
        entries.flat_map(|entry| names(entry, account)).collect()
    }

    /// Binds each name from [`Policy::names_to_bind`], in that order, to a unique ID. A name without one matches no caller.
    pub fn bind(&mut self, account: AccountId, mut unique_ids: impl Iterator<Item = Option<String>>) {
        for entry in self.beneficiaries().flatten() {
            let count = names(entry, account).len();
            if count > 0 {
                let ids = unique_ids.by_ref().take(count).flatten().collect();
                *entry = PrincipalEntry::Bound(Box::new(entry.clone()), ids);
            }
        }
    }

    fn beneficiaries(&mut self) -> impl Iterator<Item = &mut Vec<PrincipalEntry>> {
        self.statements
            .iter_mut()
            .filter_map(|it| match (it.effect, &mut it.principals) {
                (Effect::Allow, PrincipalClause::Listed(entries))
                | (Effect::Deny, PrincipalClause::AllExcept(entries)) => Some(entries),
                _ => None,
            })
    }
}

/// Returns the names of the entities that an entry can match.
fn names(entry: &PrincipalEntry, policy_account: AccountId) -> Vec<Name> {
    let PrincipalEntry::Member(account, member) = entry else {
        return Vec::new();
    };
    let (kind, names) = match member {
        // The operator can create a user whose name contains a slash, which looks like a path.
        Member::User(text) => (
            Kind::User,
            [Some(text.as_str()), text.rsplit_once('/').map(|it| it.1)],
        ),
        Member::Role(text) => (Kind::Role, [text.rsplit('/').next(), None]),
        Member::Session(text) => (Kind::Role, [text.split('/').next(), None]),
        Member::Root | Member::FederatedUser(_) => return Vec::new(),
    };
    let account = account.unwrap_or(policy_account);
    names
        .into_iter()
        .flatten()
        .map(|name| (account, kind, name.to_owned()))
        .collect()
}
