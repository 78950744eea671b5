//! Signatures from clients that do not know the region yet. They sign for `us-east-1`, the region of Amazon's
//! global endpoint, which serves a few operations for buckets in any region.

use super::Realm;
use super::claims::{VersionedClaim, claim};
use crate::head::Head;

const GLOBAL_REGION: &str = "us-east-1";

/// Returns the unverified region from a request's Version 4 signature.
pub fn signed_region<'a>(head: &'a Head<'_>) -> Option<&'a str> {
    match claim(head) {
        Ok(Some(VersionedClaim::Four(claim))) => claim.credential.rsplit('/').nth(2),
        _ => None,
    }
}

impl Realm<'_> {
    /// Returns the global endpoint's realm if the request is signed for it, and this realm otherwise.
    #[must_use]
    pub fn or_global(self, head: &Head<'_>) -> Self {
        match signed_region(head) {
            Some(GLOBAL_REGION) => Self {
                region: GLOBAL_REGION,
                ..self
            },
            _ => self,
        }
    }
}
