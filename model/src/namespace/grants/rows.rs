//! ACL grants and the rows that store them.

use crate::codec::versioned;
use crate::ids::AccountId;
use crate::namespace::rows::{Grant, PublicAccessBlock};
use serde::{Deserialize, Serialize};

/// The maximum number of grants in an ACL, as in Amazon S3.
pub const GRANTS_MAX: usize = 100;

/// The access settings that do not fit in a bucket's own row. Not stored while it has the default value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketGrantsRow {
    /// The bucket's ACL, which overrides the canned ACL.
    pub list: Option<Vec<Grant>>,
    /// Whether the bucket has no ownership controls. It then behaves as with `ObjectWriter`.
    pub without_ownership_controls: bool,
    /// The other accounts that the bucket policy names. Any other account number in the policy means the
    /// bucket's own account, as in a single-account cluster, so an account that is created later gains no
    /// access through it.
    pub policy_accounts: Vec<AccountId>,
}

/// The public access block of a whole account.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountBlockRow {
    pub block: PublicAccessBlock,
}

versioned!(BucketGrantsRow, AccountBlockRow);

/// The access settings that gateways receive for a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketGrants {
    /// The bucket's own settings.
    pub row: BucketGrantsRow,
    /// The public access block of the bucket's account. Changing it does not increment any bucket's settings
    /// version.
    pub account_block: Option<PublicAccessBlock>,
}
