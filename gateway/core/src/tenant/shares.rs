//! Fair shares of one limited resource, such as memory or connections.
//!
//! The accounts that hold some of it have equal shares, and so have the users within an account, so an
//! account gains nothing by creating users. Shares matter only once the capacity is used up: until then any
//! user may take all of it. Beyond the capacity there is a small reserve, only for users within their share,
//! so that they need not wait for a heavy user to release something.

use std::collections::BTreeMap;
use ullage_model::ids::{AccountId, UserId};

/// The reserve is the capacity divided by this number.
const RESERVE_DIVISOR: u64 = 16;

/// The amounts that users and accounts hold. Those that hold nothing have no entry.
#[derive(Debug)]
pub struct Shares {
    capacity: u64,
    used: u64,
    accounts: BTreeMap<AccountId, AccountUse>,
    users: BTreeMap<UserId, u64>,
}

#[derive(Clone, Copy, Debug, Default)]
struct AccountUse {
    held: u64,
    users: u64,
}

impl Shares {
    #[must_use]
    pub fn new(capacity: u64) -> Self {
        Self {
            capacity,
            used: 0,
            accounts: BTreeMap::new(),
            users: BTreeMap::new(),
        }
    }

    /// Returns the amount that is held, including any of the reserve.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.used
    }

    /// Returns the unused capacity, without the reserve.
    #[must_use]
    pub fn free(&self) -> u64 {
        self.capacity.saturating_sub(self.used)
    }

    /// Returns whether `user` may take `amount` from the capacity or the reserve.
    #[must_use]
    pub fn fits(&self, user: UserId, amount: u64) -> bool {
        amount <= self.free() || self.fits_share(user, amount)
    }

    /// Returns whether `amount` is available and within the share of `user`. The users of one account leave
    /// half of the reserve to other accounts.
    #[must_use]
    pub fn fits_share(&self, user: UserId, amount: u64) -> bool {
        let reserve = self.capacity.div_ceil(RESERVE_DIVISOR);
        self.used + amount <= self.capacity + reserve
            && self.account(user).held + amount <= self.capacity + reserve / 2
            && self.held(user) + amount <= self.share(user)
    }

    /// Returns the share of `user`, who counts as active even if it holds nothing yet.
    #[must_use]
    pub fn share(&self, user: UserId) -> u64 {
        self.capacity / self.accounts_with(user) / self.users_with(user)
    }

    #[must_use]
    pub fn held(&self, user: UserId) -> u64 {
        self.users.get(&user).copied().unwrap_or(0)
    }

    /// Returns a key that is lowest for the user who should be served first.
    #[must_use]
    pub fn rank(&self, user: UserId) -> (u64, u64) {
        (self.account(user).held, self.held(user))
    }

    /// Returns whether `holder` has more than its share, and at least `margin` more than `waiter`. Users of
    /// different accounts are compared by their accounts, and an account's light users are spared.
    #[must_use]
    pub fn crowds_out(&self, holder: UserId, waiter: UserId, margin: u64) -> bool {
        let account = self.account(holder);
        let held = self.held(holder);
        if AccountId::of(holder) == AccountId::of(waiter) {
            return held > account.held / self.users_with(waiter) && held >= self.held(waiter) + margin;
        }
        account.held > self.capacity / self.accounts_with(waiter)
            && account.held >= self.account(waiter).held + margin
            && held >= account.held / self.users_with(holder)
    }

    /// Records that `user` holds `amount` more, which must not be zero.
    pub fn take(&mut self, user: UserId, amount: u64) {
        let held = self.users.entry(user).or_default();
        let account = self.accounts.entry(AccountId::of(user)).or_default();
        account.users += u64::from(*held == 0);
        account.held += amount;
        *held += amount;
        self.used += amount;
    }

    /// Reverses [`Shares::take`].
    pub fn release(&mut self, user: UserId, amount: u64) {
        let held = self.users.entry(user).or_default();
        let account = self.accounts.entry(AccountId::of(user)).or_default();
        account.held -= amount;
        *held -= amount;
        self.used -= amount;
        if *held == 0 {
            account.users -= 1;
            self.users.remove(&user);
        }
        if account.held == 0 {
            self.accounts.remove(&AccountId::of(user));
        }
    }

    fn account(&self, user: UserId) -> AccountUse {
        self.accounts
            .get(&AccountId::of(user))
            .copied()
            .unwrap_or_default()
    }

    /// Counts the active accounts, including that of `user`.
    fn accounts_with(&self, user: UserId) -> u64 {
        self.accounts.len() as u64 + u64::from(self.account(user).held == 0)
    }

    /// Counts the active users in the account of `user`, including `user`.
    fn users_with(&self, user: UserId) -> u64 {
        self.account(user).users + u64::from(self.held(user) == 0)
    }
}

#[cfg(test)]
mod tests {
    use super::{AccountId, Shares, UserId};

    fn user(account: u64, serial: u64) -> UserId {
        UserId(AccountId(account).root().0 + serial)
    }

    #[test]
    fn account_cannot_take_the_whole_reserve_by_adding_users() {
        let mut shares = Shares::new(64);
        let mut fill = |user| {
            while shares.fits(user, 1) {
                shares.take(user, 1);
            }
            shares.held(user)
        };
        assert_eq!(
            [user(1, 0), user(1, 1), user(1, 2), user(2, 0)].map(&mut fill),
            [64, 2, 0, 2]
        );
        shares.release(user(1, 1), 2);
        shares.release(user(2, 0), 2);
        assert_eq!(shares.share(user(1, 0)), 64);
    }

    #[test]
    fn only_heavy_users_of_heavy_accounts_crowd_others_out() {
        let mut shares = Shares::new(64);
        let holders = [user(1, 0), user(1, 1), user(2, 0)];
        for (holder, amount) in holders.into_iter().zip([44, 8, 12]) {
            shares.take(holder, amount);
        }
        let crowding = |waiter| holders.map(|holder| shares.crowds_out(holder, waiter, 2));
        assert_eq!(crowding(user(3, 0)), [true, false, false]);
        assert_eq!(crowding(user(1, 2)), [true, false, false]);
        assert_eq!(crowding(user(1, 0)), [false; 3]);
    }
}
