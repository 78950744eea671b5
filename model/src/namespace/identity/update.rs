//! Changes several settings of an entity in one command, so that no request is authorized under a mixture of old and new ones.

use super::{Change, NewKey, change, entities};
use crate::ids::UserId;
use crate::namespace::rows::UserPolicy;
use crate::namespace::user;
use crate::rejection::Rejection;
use crate::step::{Step, TransitionError};
use serde::{Deserialize, Serialize};

/// The operator's changes to one entity. If one of them is rejected, none takes effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntityUpdate {
    pub entity: UserId,
    /// Applied in order.
    pub changes: Vec<Change>,
    /// Replaces the policy in a user's `UserRow`.
    pub policy: Option<UserPolicy>,
    /// New secrets for a user's existing access keys.
    pub secrets: Vec<NewKey>,
}

impl EntityUpdate {
    pub(crate) fn apply(&self, step: &mut Step<'_>) -> Result<(), TransitionError> {
        for change in &self.changes {
            let row = entities::load(step, self.entity)?.ok_or(Rejection::StaleSettings)?;
            change::apply(step, &row, change)?;
        }
        if let Some(policy) = &self.policy {
            user::set_policy(step, self.entity, policy)?;
        }
        for key in &self.secrets {
            user::replace_secret(step, self.entity, key)?;
        }
        Ok(())
    }
}
