//! Determines whether a bucket policy is public, as reported by GetBucketPolicyStatus.

use super::condition::Condition;
use super::document::{Effect, Policy, PrincipalClause};
use super::principal::PrincipalEntry;

impl Policy {
    /// Returns whether any statement allows the principal `*` without a condition that limits it to specific
    /// callers (Amazon S3 user guide, "The meaning of public").
    pub fn is_public(&self) -> bool {
        self.statements.iter().any(|statement| {
            let has_wildcard =
                matches!(&statement.principals, PrincipalClause::Listed(entries) if entries.contains(&PrincipalEntry::Wildcard));
            statement.effect == Effect::Allow
                && has_wildcard
                && !statement.conditions.iter().any(Condition::is_restrictive)
        })
    }
}
