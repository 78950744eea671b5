//! The operator's changes to prices, classes and users, available from format level 7.
//!
//! Each precondition is checked in the command that makes the change, so a concurrent request cannot
//! invalidate it. Gateways submit these commands only for callers with full admin rights.

pub mod class_deletion;
pub mod class_update;
pub mod lost_objects;
mod users;

use crate::fat::rows::ClassRow;
use crate::fat::trust::{self, TrustCommand};
use crate::fat::{class, prices};
use crate::ids::{UserId, VendorId};
use crate::namespace::identity::operators;
use crate::namespace::lifecycle::timeline;
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use class_update::ClassChange;
use serde::{Deserialize, Serialize};

/// Changes that only the operator may make.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AdminCommand {
    /// Approves a vendor's price increase, if it is to exactly this price.
    ApprovePrice(VendorId, u64),
    /// Configures whether price increases wait for approval.
    RequirePriceApproval(bool),
    /// Changes the listed settings of the class with this name, and keeps the others.
    UpdateClass(String, Vec<ClassChange>),
    /// One bounded step of deleting an unused class. Repeat it while it returns
    /// `Reply::Progress { more: true }`.
    DeleteClass(String),
    /// Deletes a user with its access keys, policies and group memberships.
    DeleteUser(UserId),
    /// Creates a class or replaces its whole rule, including the limit per owner.
    SetClass(Box<ClassRow>),
    /// Changes how far a vendor is trusted.
    Trust(TrustCommand),
    /// Deletes an object version if its data is lost. Requires format level 8.
    DeleteLost(lost_objects::LostVersion),
    /// Requires format level 8.
    SetAdminRights(operators::SetAdminRights),
    /// Requires format level 8.
    UpdateEntity(Box<crate::namespace::identity::EntityUpdate>),
    /// Requires format level 10.
    ConfirmDate(timeline::ConfirmDate),
}

pub(crate) fn decide(step: &mut Step<'_>, command: &AdminCommand) -> Result<Reply, TransitionError> {
    match command {
        AdminCommand::ApprovePrice(vendor, price) => prices::approve(step, *vendor, *price)?,
        AdminCommand::RequirePriceApproval(required) => prices::require_approval(step, *required),
        AdminCommand::UpdateClass(name, changes) => return class_update::update(step, name, changes),
        AdminCommand::DeleteClass(name) => return class_deletion::advance(step, name),
        AdminCommand::SetClass(row) => return class::set(step, row),
        AdminCommand::Trust(command) => return trust::decide(step, command),
        AdminCommand::DeleteLost(lost) => return lost_objects::delete(step, lost),
        AdminCommand::SetAdminRights(command) => operators::set(step, command)?,
        AdminCommand::UpdateEntity(update) => update.apply(step)?,
        AdminCommand::ConfirmDate(command) => timeline::confirm(step, *command)?,
        AdminCommand::DeleteUser(user) => users::delete(step, *user)?,
    }
    Ok(Reply::Done)
}
