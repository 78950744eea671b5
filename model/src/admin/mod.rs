//! The operator's changes to prices, classes and users, from format level 7 on.
//!
//! Each precondition is checked in the command that makes the change, so a concurrent request cannot slip in between. Gateways
//! submit these commands for the root keys alone.

pub mod class_deletion;
pub mod class_update;
pub mod prices;
pub(crate) mod users;

use crate::command::Reply;
use crate::fat::class;
use crate::fat::rows::ClassRow;
use crate::fat::trust::{self, TrustCommand};
use crate::ids::{UserId, VendorId};
use crate::rejection::Rejection;
use crate::step::{Step, Stop};
use crate::store::{Read, StoreError};
use class_deletion::ClassUse;
use class_update::ClassChange;
use serde::{Deserialize, Serialize};

/// The format level of these commands and their rows.
pub const ADMIN_LEVEL: u32 = 7;

/// Changes that only the operator may make.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AdminCommand {
    /// Approves a vendor's price increase, if it is to exactly this price.
    ApprovePrice(VendorId, u64),
    /// Configures whether price increases wait for approval.
    RequirePriceApproval(bool),
    /// Changes the listed settings of the class with this name, and keeps the others.
    UpdateClass(String, Vec<ClassChange>),
    /// One bounded step of deleting an unused class. Repeat it while it returns `Reply::Progress { more: true }`.
    DeleteClass(String),
    /// Deletes a user with its access keys, policies and group memberships.
    DeleteUser(UserId),
    /// Creates a class or replaces its whole rule, including the limit per owner.
    SetClass(Box<ClassRow>),
    /// Changes how far a vendor is trusted.
    Trust(TrustCommand),
}

/// Why an [`AdminCommand`] was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum AdminProblem {
    /// There is nothing to approve.
    #[error("{0} has no price increase to approve")]
    NoPriceIncrease(VendorId),
    /// The operator approved another price than the vendor requests.
    #[error(
        "{vendor} requests the price {requested}, not {approved}, so nothing was approved. To approve the requested price, \
         pass `--price {requested}`"
    )]
    OtherPriceRequested {
        /// The vendor.
        vendor: VendorId,
        /// In millionths per GiB and month.
        requested: u64,
        /// In millionths per GiB and month.
        approved: u64,
    },
    /// `STANDARD` always exists.
    #[error("STANDARD is the default class and cannot be deleted")]
    DefaultClass,
    /// One of Amazon's class names, without a definition.
    #[error("class {0} is built in and has no definition to delete: it follows STANDARD")]
    BuiltInClass(String),
    /// The class's name, and the first use that was found.
    #[error("class {0} cannot be deleted: {1}")]
    ClassInUse(String, ClassUse),
    /// Root users exist as long as their accounts.
    #[error(
        "a root user cannot be deleted. `ullage admin account delete` deletes an account with its root user"
    )]
    RootUser,
    /// The user created buckets that still exist.
    #[error(
        "the user cannot be deleted: it owns {count} bucket(s), such as {example}. Delete its buckets first"
    )]
    UserOwnsBuckets {
        /// How many.
        count: u64,
        /// The name of the oldest.
        example: String,
    },
    /// The user has so many active reservations.
    #[error(
        "the user cannot be deleted: it owns {0} active reservation(s). Return them first (`ullage admin reserve list`)"
    )]
    UserOwnsReservations(u64),
}

impl From<AdminProblem> for Stop {
    fn from(problem: AdminProblem) -> Self {
        Rejection::Admin(problem).into()
    }
}

pub(crate) fn decide<R: Read>(step: &mut Step<'_, R>, command: &AdminCommand) -> Result<Reply, Stop> {
    match command {
        AdminCommand::ApprovePrice(vendor, price) => prices::approve(step, *vendor, *price)?,
        AdminCommand::RequirePriceApproval(required) => prices::require_approval(step, *required),
        AdminCommand::UpdateClass(name, changes) => return class_update::update(step, name, changes),
        AdminCommand::DeleteClass(name) => return class_deletion::advance(step, name),
        AdminCommand::SetClass(row) => return class::set(step, row),
        AdminCommand::Trust(command) => return trust::decide(step, command),
        AdminCommand::DeleteUser(user) => users::delete(step, *user)?,
    }
    Ok(Reply::Done)
}

pub(crate) fn check_invariants(rows: &impl Read) -> Result<(), StoreError> {
    prices::check_invariants(rows)?;
    trust::check_invariants(rows)?;
    class_deletion::check_invariants(rows)
}
