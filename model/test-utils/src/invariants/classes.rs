//! Invariants of storage classes.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use ullage_model::admin::class_deletion::{ClassScan, Table, scans};
use ullage_model::fat::query;
use ullage_model::store::{Direction, KeyRange, Read, StoreError};

/// Checks that every class in use exists, and that no row before a deletion's cursor uses the class being
/// deleted.
pub(super) fn check(rows: &dyn Read) -> Result<(), StoreError> {
    let scans = scans(rows)?;
    let mut existing = BTreeSet::new();
    for table in Table::ALL {
        let (column, prefix) = table.column_and_prefix();
        let mut found = Vec::new();
        rows.scan(
            column,
            &KeyRange::prefix(prefix),
            Direction::Forward,
            &mut |key, value| {
                found.push((key.to_vec(), table.classes(key, value)));
                ControlFlow::Continue(())
            },
        )?;
        for (key, classes) in found {
            // Chunks written before format level 3 have no class name.
            for class in classes?.into_iter().filter(|class| !class.is_empty()) {
                let was_missed = |scan: &ClassScan| {
                    scan.class == class && (table, &key[..]) <= (scan.table, &scan.after[..])
                };
                let is_deleted = existing.insert(class.clone()) && query::class(rows, &class)?.is_none();
                if is_deleted || scans.iter().any(was_missed) {
                    let message =
                        format!("a row of {table:?} uses class {class}, which is recorded as unused");
                    return Err(StoreError::Inconsistent(message));
                }
            }
        }
    }
    Ok(())
}
