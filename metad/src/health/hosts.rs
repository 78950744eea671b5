//! Reports what a store tolerates if its vendors share too few hosts. A store with disks reports that in [`super::protection`].

use super::Inputs;
use crate::node::DEFAULT_CLASS;
use std::collections::BTreeSet;
use ullage_model::fat::capacity::full_chunk_rule;
use ullage_model::fat::rows::VendorState;
use ullage_model::fat::{machines, margin, placement, query};
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::store::{Read, StoreError};
use ullage_model::units::count;

pub(super) fn check(inputs: &Inputs<'_, impl Read>) -> Result<Option<Finding>, StoreError> {
    let vendors = inputs.local_vendors().map(|(row, _)| row);
    let vendors = Vec::from_iter(vendors.filter(|row| row.state != VendorState::Revoked));
    if vendors.iter().all(|row| row.characteristics.host().is_none()) || margin::get(inputs.rows)?.is_some() {
        return Ok(None);
    }
    let Some(class) = query::class(inputs.rows, DEFAULT_CLASS)? else {
        return Ok(None);
    };
    if machines::required_spread(inputs.rows, &full_chunk_rule(&class))? > 0 {
        return Ok(None);
    }
    let hosts = BTreeSet::from_iter(vendors.iter().map(|row| placement::machine(row)));
    let spare = u64::from(class.parity_shards()).min(vendors.len() as u64 - 1);
    let cause = format!(
        "class {DEFAULT_CLASS} tolerates at most {}, and no failed host: the store has {} on {}",
        count(spare, "failed vendor"),
        count(vendors.len() as u64, "vendor"),
        count(hosts.len() as u64, "host"),
    );
    let next_step = match class.copies {
        1 => "Run vendors on at least two hosts, and keep two copies.",
        _ => "Run vendors on more hosts. The data then spreads automatically.",
    };
    Ok(Some(Finding::new(
        Code::TooFewHosts,
        Subject::Cluster,
        cause,
        next_step,
    )))
}
