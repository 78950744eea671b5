//! Stores and looks up console sign-outs.
//!
//! A sign-out takes effect in this gateway's memory first, so it also works without a metadata quorum.
//! A background task then stores it as soon as that is possible. The gateway also
//! remembers the rows that it has read, so that it still rejects those sessions during an outage.

use super::Store;
use crate::data::engine::Engine;
use crate::error::Error;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tracing::{debug, warn};
use ullage_model::command::SessionCommand;
use ullage_model::ids::{AccountId, UserId};
use ullage_model::namespace::identity::{ConsoleSessionId, Kind, SignOutsRow, quota};
use ullage_model::typed::identity_query;

/// How long a sign-out request waits for the metadata service.
const STORE_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Enough for an account's users, roles and root user. Entries of deleted users would otherwise accumulate.
const ENTRIES_PER_ACCOUNT: usize = quota::per_account(Kind::User) + quota::per_account(Kind::Role) + 1;

#[derive(Debug, Default)]
struct Entry {
    row: SignOutsRow,
    /// Whether the metadata service may lack some of these sign-outs.
    is_pending: bool,
}

/// The sign-outs that this gateway has served or read.
#[derive(Debug, Default)]
pub(super) struct KnownSignOuts {
    accounts: Mutex<BTreeMap<AccountId, BTreeMap<UserId, Entry>>>,
    retry: Notify,
}

impl KnownSignOuts {
    /// Evicts only within the user's own account, and prefers entries that are already stored.
    fn update<T>(&self, user: UserId, change: impl FnOnce(&mut Entry) -> T) -> T {
        let account = AccountId::of(user);
        let mut accounts = self.accounts.lock();
        let users = accounts.entry(account).or_default();
        let result = change(users.entry(user).or_default());
        if users.len() > ENTRIES_PER_ACCOUNT {
            let others = users
                .iter()
                .filter(|(id, _)| **id != user && **id != account.root());
            let oldest = others.min_by_key(|(_, it)| (it.is_pending, it.row.newest()));
            if let Some(id) = oldest.map(|(id, _)| *id) {
                users.remove(&id);
            }
        }
        result
    }

    fn pending(&self) -> Vec<UserId> {
        let accounts = self.accounts.lock();
        let entries = accounts.values().flatten();
        entries
            .filter(|(_, it)| it.is_pending)
            .map(|(id, _)| *id)
            .collect()
    }
}

impl Store {
    /// Ends a console session on this gateway, and on all others as soon as the sign-out can be stored.
    pub async fn sign_out(&self, user: UserId, session: ConsoleSessionId) {
        let (engine, known) = (&self.engine, &self.sign_outs);
        known.update(user, |entry| {
            entry.row.insert(session);
            entry.is_pending = true;
        });
        // Notify first, because the client may disconnect and cancel this request.
        known.retry.notify_one();
        if can_store(engine) {
            let stored = tokio::time::timeout(STORE_TIMEOUT, Box::pin(store(engine, known, user))).await;
            if !matches!(stored, Ok(Ok(()))) {
                warn!(result = ?stored, "cannot store a console sign-out for the other gateways; will retry");
            }
        }
    }

    /// Reads the user's sign-outs from the metadata service.
    pub async fn load_sign_outs(&self, user: UserId) -> Result<(), Error> {
        if let Some(row) = self.query(identity_query::SignOuts(user)).await? {
            self.sign_outs.update(user, |entry| entry.row.merge(&row));
        }
        Ok(())
    }

    /// Checks only this gateway's memory. Call [`Store::load_sign_outs`] first.
    #[must_use]
    pub fn is_signed_out(&self, user: UserId, session: ConsoleSessionId) -> bool {
        let accounts = self.sign_outs.accounts.lock();
        let entry = accounts
            .get(&AccountId::of(user))
            .and_then(|users| users.get(&user));
        entry.is_some_and(|it| it.row.contains(session))
    }
}

fn can_store(engine: &Engine) -> bool {
    engine.keeper.reaches_quorum() && !engine.keeper.is_preview()
}

async fn store(engine: &Engine, known: &KnownSignOuts, user: UserId) -> Result<(), Error> {
    let session = engine.keeper.live_session().await?;
    let row = known.update(user, |entry| entry.row.clone());
    session
        .submit(SessionCommand::RecordSignOuts(user, row.clone()))
        .await?;
    // Another session may have been signed out in the meantime.
    known.update(user, |entry| entry.is_pending &= entry.row != row);
    Ok(())
}

/// Stores the sign-outs that their own requests could not store. Runs until dropped.
pub(super) async fn retry_pending(engine: Arc<Engine>, known: Arc<KnownSignOuts>) {
    loop {
        known.retry.notified().await;
        tokio::time::sleep(RETRY_INTERVAL).await;
        if !can_store(&engine) {
            known.retry.notify_one();
            continue;
        }
        for user in known.pending() {
            if let Err(error) = Box::pin(store(&engine, &known, user)).await {
                // The renewal loop reports an outage.
                debug!(%error, "cannot store a console sign-out; will retry");
                known.retry.notify_one();
            }
        }
    }
}
