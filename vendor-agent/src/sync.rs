//! A mutex that ignores poisoning, so that one holder's panic does not spread to others. The data that it
//! guards is consistent after every statement.

use std::sync::{Mutex, MutexGuard, PoisonError};

pub type Shared<T> = Mutex<T>;

/// Locks `shared`, even if it is poisoned.
pub fn lock<T>(shared: &Shared<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
