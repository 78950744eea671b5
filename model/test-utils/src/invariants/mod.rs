//! Invariants of the whole table, which must hold after every command. These read-only checks are for tests
//! and the simulator.

mod fat;
mod namespace;
mod terms;

use ullage_model::admin;
use ullage_model::fat::machines;
use ullage_model::namespace::identity::key_use;
use ullage_model::namespace::{lifecycle, tenant_limits};
use ullage_model::store::{Read, StoreError};

/// Checks the totals in the FAT and the references in the namespace. Reads the whole table.
///
/// # Errors
/// Returns [`StoreError::Inconsistent`] with the violated invariant, or the error of the store.
pub fn check(rows: &dyn Read) -> Result<(), StoreError> {
    fat::check(rows)?;
    machines::check_invariants(rows)?;
    terms::check_prices(rows)?;
    terms::check_trust(rows)?;
    admin::check_invariants(rows)?;
    lifecycle::invariants::check(rows)?;
    tenant_limits::check_invariants(rows)?;
    key_use::check_invariants(rows)?;
    namespace::check(rows)
}

fn ensure(holds: bool, what: impl FnOnce() -> String) -> Result<(), StoreError> {
    if holds {
        Ok(())
    } else {
        Err(StoreError::Inconsistent(what()))
    }
}
