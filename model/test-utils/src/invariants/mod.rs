//! Invariants of the whole table, which must hold after every command. These read-only checks are for tests
//! and the simulator.

mod classes;
mod fat;
mod lifecycle;
mod namespace;
mod tenants;
mod terms;

use ullage_model::fat::{machines, query};
use ullage_model::store::{Read, StoreError};

/// Checks the totals in the FAT and the references in the namespace. Reads the whole table.
///
/// # Errors
/// Returns [`StoreError::Inconsistent`] with the violated invariant, or the error of the store.
pub fn check(rows: &dyn Read) -> Result<(), StoreError> {
    fat::check(rows)?;
    check_spread(rows)?;
    terms::check_prices(rows)?;
    terms::check_trust(rows)?;
    classes::check(rows)?;
    lifecycle::check(rows)?;
    tenants::check_limits(rows)?;
    tenants::check_key_uses(rows)?;
    namespace::check(rows)
}

fn check_spread(rows: &dyn Read) -> Result<(), StoreError> {
    let is_scanning = query::vendor_plans(rows)?
        .iter()
        .any(|(_, plan)| plan.scan.is_some());
    let Some(row) = machines::stored(rows)?.filter(|_| !is_scanning) else {
        return Ok(());
    };
    ensure(row == machines::evaluate(rows)?, || {
        format!("the stored spread over machines does not match the vendors: {row:?}")
    })
}

fn ensure(holds: bool, what: impl FnOnce() -> String) -> Result<(), StoreError> {
    if holds {
        Ok(())
    } else {
        Err(StoreError::Inconsistent(what()))
    }
}
