//! Parses and evaluates IAM and S3 policies.
//!
//! This crate is pure: it uses no storage, sockets or clock, and the current time is supplied as part of the
//! request context ([`Facts`]). It deals only in actions, resources, principals and condition keys. The
//! gateway maps each operation to its action and resource.
//!
//! - [`Policy::parse`] parses a document and rejects anything that it does not recognise, so a policy is
//!   never partially applied.
//! - [`evaluate()`] evaluates one action against the caller's policies, the resource's policy and any ACL
//!   grants, in the same order as Amazon. An [`Evaluator`] does this for all actions of one request, within a
//!   limit on the total work.
//!
//! The language is specified in Amazon's "IAM JSON policy reference" and "Actions, resources, and condition
//! keys for Amazon S3".

mod action;
mod binding;
mod budget;
mod condition;
mod document;
mod evaluate;
mod explain;
mod json;
mod key;
mod named_facts;
mod other_keys;
mod pattern;
mod principal;
mod public;
mod value;

pub use action::{Action, RequestedAction};
pub use document::{Policy, PolicyKind};
pub use evaluate::{Decision, Evaluator, Identity, Policies, PolicyRequest, evaluate};
pub use json::quote_inexact_numbers;
pub use key::{ConditionKey, Fact, Facts, eq_ignoring_case};
pub use named_facts::NamedFacts;
pub use principal::{Member, Principal, PrincipalMatch};
pub use value::Network;

use thiserror::Error;

/// The maximum size of a bucket policy (Amazon S3: 20 KiB).
pub const BUCKET_POLICY_BYTES_MAX: usize = 20 * 1024;
/// The maximum size of a user policy (IAM: 2 to 10 KiB, depending on the kind of identity).
pub const USER_POLICY_BYTES_MAX: usize = ullage_model::limits::USER_POLICY_BYTES_MAX;
/// The maximum size of a policy submitted through IAM or STS, including white space (IAM API reference,
/// `PolicyDocument`).
const IAM_POLICY_BYTES_MAX: usize = 128 * 1024;
/// The maximum number of statements in a policy.
pub const STATEMENTS_MAX: usize = 256;

/// The reason why a policy document is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct PolicyError(String);

impl PolicyError {
    fn new(message: impl Into<String>) -> Self {
        Self(message.into())
    }
}

type Result<T> = std::result::Result<T, PolicyError>;

#[cfg(test)]
mod tests;
