//! The finding that deleted data does not reach back as far as the deletion delay.

use ullage_model::fat::{query, retained};
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::store::{Read, StoreError};

pub(super) fn check(rows: &impl Read, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    if query::cluster_time(rows)? < retained::state(rows)?.short_until {
        findings.push(Finding::new(
            Code::DeletedDataErasedEarly,
            Subject::Cluster,
            "some deleted data was erased or lost before the deletion delay had passed, and cannot be recovered".to_owned(),
            "`ullage admin deletion-delay show` prints how far back deleted data is complete. If the store is short of space, add \
             capacity. Otherwise a failure or a restore was the cause, and this finding ends once the delay has passed.",
        ));
    }
    Ok(())
}
