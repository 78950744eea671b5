//! The operator's changes to prices, classes and users. Callers must have checked that the operator requested
//! them.

use super::Store;
use crate::error::Error;
use std::collections::BTreeMap;
use ullage_model::admin::AdminCommand;
use ullage_model::admin::lost_objects::LostVersion;
use ullage_model::fat::prices::Prices;
use ullage_model::ids::UserId;
use ullage_model::levels::RUNNING_AGE_LEVEL;
use ullage_model::namespace::identity::{AdminRights, SetAdminRights};
use ullage_model::namespace::lifecycle::timeline::ConfirmDate;
use ullage_model::typed::{admin_command, identity_query, query, session_command};

/// The maximum number of class deletion steps in one call, which covers about half a million rows.
const DELETION_STEPS: usize = 256;

impl Store {
    /// Returns the approval setting and the unapproved price increases.
    pub async fn prices(&self) -> Result<Prices, Error> {
        self.query(query::Prices).await
    }

    /// Changes a price or a class. This gateway applies the change immediately, and others at their next
    /// session renewal.
    pub async fn administer(&self, command: AdminCommand) -> Result<(), Error> {
        self.submit(session_command::Admin(Box::new(command)), None)
            .await?;
        Box::pin(self.refresh()).await
    }

    /// Sets the date that lifecycle rules trust.
    ///
    /// # Errors
    /// Rejected below the required format level.
    pub async fn confirm_date(&self, command: ConfirmDate) -> Result<(), Error> {
        self.require_level(RUNNING_AGE_LEVEL).await?;
        self.administer(AdminCommand::ConfirmDate(command)).await
    }

    /// Runs a limited number of steps of a class deletion. Returns `false` if the caller must call again.
    pub async fn delete_class(&self, name: &str) -> Result<bool, Error> {
        for _ in 0..DELETION_STEPS {
            let more = self
                .submit(admin_command::DeleteClass(name.to_owned()), None)
                .await?;
            if !more {
                Box::pin(self.refresh()).await?;
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Deletes a user. Other gateways reject its writes immediately, and its reads within
    /// [`crate::limits::SETTINGS_CACHE_TTL`].
    pub async fn delete_user(&self, user: UserId) -> Result<(), Error> {
        let reply = self.submit(admin_command::DeleteUser(user), None).await;
        self.engine.settings.invalidate_user(user);
        reply
    }

    /// Returns a user's admin rights. They are never cached, so a revocation applies to the next request.
    pub async fn admin_rights(&self, user: UserId) -> Result<AdminRights, Error> {
        self.query(identity_query::AdminRights(user)).await
    }

    /// Returns the users that have admin rights.
    pub async fn operators(&self) -> Result<BTreeMap<UserId, AdminRights>, Error> {
        self.query(identity_query::Operators).await
    }

    /// Replaces a user's admin rights.
    pub async fn set_admin_rights(&self, command: SetAdminRights) -> Result<(), Error> {
        let command = AdminCommand::SetAdminRights(command);
        self.submit(session_command::Admin(Box::new(command)), None).await
    }

    /// Deletes an object version if its data is lost, and returns whether it did.
    ///
    /// # Errors
    /// Rejected if the version is locked, or if its bucket is being imported.
    pub async fn delete_lost(&self, version: LostVersion) -> Result<bool, Error> {
        self.submit(admin_command::DeleteLost(version), None).await
    }
}
