//! The operator's changes to prices, classes and users. Callers must have checked that the operator requested
//! them.

use super::Store;
use crate::error::Error;
use std::collections::BTreeMap;
use ullage_model::admin::AdminCommand;
use ullage_model::admin::lost_objects::LostVersion;
use ullage_model::command::SessionCommand;
use ullage_model::fat::prices::Prices;
use ullage_model::ids::UserId;
use ullage_model::levels::{ADMIN_LEVEL, OPERATORS_LEVEL, RESTORE_CHECK_LEVEL, RUNNING_AGE_LEVEL};
use ullage_model::namespace::identity::{AdminRights, SetAdminRights};
use ullage_model::namespace::lifecycle::timeline::ConfirmDate;
use ullage_model::typed::{Request, admin_command, identity_query, query, session_command};

/// The maximum number of class deletion steps in one call, which covers about half a million rows.
const DELETION_STEPS: usize = 256;

impl Store {
    /// Returns the approval setting and the unapproved price increases. Below the required format level,
    /// increases are accepted and not recorded.
    pub async fn prices(&self) -> Result<Prices, Error> {
        if self.view().format_level < ADMIN_LEVEL {
            return Ok(Prices::default());
        }
        self.query(query::Prices).await
    }

    /// Changes a price or a class. This gateway applies the change immediately, and others at their next
    /// session renewal.
    ///
    /// # Errors
    /// Rejected below the required format level.
    pub async fn administer(&self, command: AdminCommand) -> Result<(), Error> {
        self.submit_admin(session_command::Admin(Box::new(command)))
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
    ///
    /// # Errors
    /// The same as [`Store::administer`].
    pub async fn delete_class(&self, name: &str) -> Result<bool, Error> {
        for _ in 0..DELETION_STEPS {
            let more = self
                .submit_admin(admin_command::DeleteClass(name.to_owned()))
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
    ///
    /// # Errors
    /// The same as [`Store::administer`].
    pub async fn delete_user(&self, user: UserId) -> Result<(), Error> {
        let reply = self.submit_admin(admin_command::DeleteUser(user)).await;
        self.engine.settings.invalidate_user(user);
        reply
    }

    /// Returns a user's admin rights. They are never cached, so a revocation applies to the next request.
    pub async fn admin_rights(&self, user: UserId) -> Result<AdminRights, Error> {
        if self.view().format_level < OPERATORS_LEVEL {
            return Ok(AdminRights::None);
        }
        self.query(identity_query::AdminRights(user)).await
    }

    /// Returns the users that have admin rights.
    pub async fn operators(&self) -> Result<BTreeMap<UserId, AdminRights>, Error> {
        if !self.has_level(OPERATORS_LEVEL).await? {
            return Ok(BTreeMap::new());
        }
        self.query(identity_query::Operators).await
    }

    /// Replaces a user's admin rights.
    ///
    /// # Errors
    /// Rejected below format level 8.
    pub async fn set_admin_rights(&self, command: SetAdminRights) -> Result<(), Error> {
        self.require_level(OPERATORS_LEVEL).await?;
        let command = AdminCommand::SetAdminRights(command);
        self.submit(session_command::Admin(Box::new(command)), None).await
    }

    /// Deletes an object version if its data is lost, and returns whether it did.
    ///
    /// # Errors
    /// Rejected below format level 8, if the version is locked, or if its bucket is being imported.
    pub async fn delete_lost(&self, version: LostVersion) -> Result<bool, Error> {
        self.require_level(RESTORE_CHECK_LEVEL).await?;
        self.submit(admin_command::DeleteLost(version), None).await
    }

    async fn submit_admin<C: Request<SessionCommand>>(&self, command: C) -> Result<C::Response, Error> {
        self.require_level(ADMIN_LEVEL).await?;
        self.submit(command, None).await
    }
}
