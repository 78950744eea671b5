//! Account numbers, and how they are encoded in user ids.

use crate::ids::UserId;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The bit that is set in the [`UserId`]s of every account except the first. The first account's user ids
/// consist of an epoch and a counter, at every format level.
const LATER_ACCOUNT: u64 = 1 << 63;
/// The number of low bits of such an id that hold a serial number. The account number is stored between them
/// and the marker bit.
const SERIAL_BITS: u32 = u32::BITS;
/// The number of digits in an account number, as in AWS.
const DIGITS: usize = 12;

/// An account number. It is embedded in the ids of the account's users and roles, so the owner of a bucket or
/// an object needs no lookup, and is still known after its creator has been deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct AccountId(pub u64);

impl AccountId {
    /// The account of the gateways' root keys, and of all users that were created without specifying an
    /// account.
    pub const FIRST: Self = Self(0);
    /// The account of anonymous callers. No real account has this number or a greater one.
    pub const ANONYMOUS: Self = Self(!LATER_ACCOUNT >> SERIAL_BITS);

    /// Returns the account of a user or a role.
    #[must_use]
    pub const fn of(user: UserId) -> Self {
        if user.0 & LATER_ACCOUNT == 0 {
            return Self::FIRST;
        }
        Self((user.0 >> SERIAL_BITS) & Self::ANONYMOUS.0)
    }

    /// Parses 12 digits, without checking that the account exists.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let is_number = text.len() == DIGITS && text.bytes().all(|byte| byte.is_ascii_digit());
        text.parse().ok().filter(|_| is_number).map(Self)
    }

    /// Returns the account's root user.
    #[must_use]
    pub fn root(self) -> UserId {
        match self {
            Self::FIRST => UserId(0),
            _ => UserId(LATER_ACCOUNT | (self.min(Self::ANONYMOUS).0 << SERIAL_BITS)),
        }
    }

    /// Returns the S3 canonical user id: the id of the root user as 64 hexadecimal digits.
    #[must_use]
    pub fn canonical_id(self) -> String {
        format!("{:064x}", self.root().0)
    }

    /// The inverse of [`AccountId::canonical_id`]. Returns `None` for the id of any user other than a root
    /// user.
    #[must_use]
    pub fn from_canonical_id(text: &str) -> Option<Self> {
        let account = Self::of(UserId(u64::from_str_radix(text, 16).ok()?));
        (account.canonical_id() == text).then_some(account)
    }
}

impl fmt::Display for AccountId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:0DIGITS$}", self.0)
    }
}
