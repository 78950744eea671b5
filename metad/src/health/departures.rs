//! Findings about vendors whose owners have requested to leave.

use super::Inputs;
use ullage_model::fat::names;
use ullage_model::fat::{departure, query};
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::store::{Read, StoreError};

pub(super) fn check(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    for row in departure::pending(inputs.rows)? {
        let name = &row.name;
        let argument = names::argument(row.vendor, name);
        let (cause, next_step) = match query::vendor_plan(inputs.rows, row.vendor)?.drain {
            Some(_) => (
                format!("vendor {name} is being drained because its owner asked to leave"),
                "No action is needed. It is removed automatically when it is empty.".to_owned(),
            ),
            None => (
                format!(
                    "the owner of vendor {name} asked to leave, but a storage class cannot do without it"
                ),
                format!(
                    "Add a vendor, and the drain starts automatically. `ullage admin vendor drain {argument}` names the class."
                ),
            ),
        };
        let subject = Subject::Vendor(row.vendor, name.clone());
        findings.push(Finding::new(Code::VendorLeaving, subject, cause, next_step));
    }
    Ok(())
}
