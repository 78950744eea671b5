//! Binds the names in a bucket or trust policy to the users and roles that had them when it was saved. The result holds IDs, which
//! are never reused, so even a cached policy grants nothing to a user that has just been re-created.

use super::SettingsCache;
use super::user::non_root_unique_id;
use crate::error::Error;
use std::collections::BTreeSet;
use ullage_model::ids::AccountId;
use ullage_model::namespace::identity::{NameHolder, NamesInPolicy, PolicyOwner};
use ullage_model::typed::identity_query;
use ullage_s3_policy::Policy;

impl SettingsCache {
    /// Binds `policy`, which was parsed from `text` and belongs to `account`. Returns the names that have later holders.
    ///
    /// # Errors
    /// `StaleSettings` if `text` is no longer the stored policy, or the metadata service does not respond.
    pub async fn bind_policy(
        &self,
        (account, owner): (AccountId, PolicyOwner),
        text: &str,
        policy: &mut Policy,
    ) -> Result<BTreeSet<String>, Error> {
        let names = policy.names_to_bind(account);
        let session = self.keeper.session();
        if names.is_empty() {
            return Ok(BTreeSet::new());
        }
        let query = identity_query::NameHolders(Box::new(NamesInPolicy::new(owner, text, names.clone())));
        let holders = Box::pin(session.read(query)).await?.ok_or(Error::StaleSettings)?;
        let found = || names.iter().zip(&holders);
        let unique_ids = found().map(|((_, kind, _), holder)| match holder {
            NameHolder::Original(id) => Some(non_root_unique_id(*kind, *id)),
            NameHolder::None | NameHolder::Later => None,
        });
        policy.bind(account, unique_ids);
        Ok(found()
            .filter(|(_, holder)| **holder == NameHolder::Later)
            .map(|((account, kind, name), _)| format!("{account}:{kind}/{name}"))
            .collect())
    }
}
