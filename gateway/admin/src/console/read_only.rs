//! Reports whether a read-only operator is also unable to change anything through S3, so that the page can hide
//! the buttons for it. Admin rights and S3 permissions are separate, and only the gateway can read all policies.
//!
//! The result authorizes nothing. It ignores resources, conditions and denials, so that it never hides a button that works.

use super::Console;
use crate::error::Result;
use ullage_gateway::api::identity::Identity;
use ullage_model::namespace::identity::AdminRights;
use ullage_model::namespace::rows::{Grantee, Permission};

impl Console {
    /// Serves `GET /console/api/read-only`. The policy and ACL of `bucket` are included if it is given.
    pub(super) async fn is_read_only(&self, identity: &Identity<'_>, bucket: Option<&str>) -> Result<bool> {
        let store = self.store()?;
        let Identity::User(user) = identity else {
            return Ok(false);
        };
        let mut own_policies = user.identity().policies.iter();
        if identity.admin_rights(store).await? != AdminRights::ReadOnly
            || own_policies.any(|policy| policy.may_allow_changes(&user.principal(), user.account()))
        {
            return Ok(false);
        }
        let Some(name) = bucket else { return Ok(true) };
        let bucket = store.settings_cache().bucket(name).await?;
        let by_policy = bucket
            .policy()
            .is_some_and(|policy| policy.may_allow_changes(&user.principal(), bucket.account()));
        let by_acl = bucket.grants().iter().any(|(grantee, permission)| {
            (grantee.is_public() || matches!(grantee, Grantee::Id(_))) && *permission != Permission::Read
        });
        Ok(!by_policy && !by_acl)
    }
}
