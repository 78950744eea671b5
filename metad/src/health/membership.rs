//! Findings about vendors that cannot join, and about those that are left over from a standalone store.

use super::Inputs;
use crate::leader::health::lock;
use tokio::time::Instant;
use ullage_model::fat::rows::VendorState;
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::limits::STANDALONE_OWNER;
use ullage_model::store::Read;

pub(super) fn check(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) {
    let is_cluster = !inputs.metad.config().advertise.is_empty();
    let contested = lock(&inputs.leadership.health.name_conflicts).persistent(Instant::now());
    for (row, _) in inputs
        .vendors
        .iter()
        .filter(|(row, _)| row.state != VendorState::Revoked)
    {
        let name = &row.name;
        if is_cluster && row.characteristics.owner == STANDALONE_OWNER {
            findings.push(Finding::new(
                Code::StandaloneVendorRemains,
                Subject::Vendor(row.vendor, name.clone()),
                format!(
                    "vendor {name} of the former standalone store shares its machine with other vendors, so all copies of a chunk may \
                     be on that machine"
                ),
                format!(
                    "Once the other nodes have joined, run `ullage admin vendor drain {name} --wait` and then \
                     `ullage admin vendor remove {name}`."
                ),
            ));
        }
        if contested.contains(name) {
            // The subject is not the vendor, whose owner would be shown the finding but cannot act on it.
            findings.push(Finding::new(
                Code::VendorNameConflict,
                Subject::Cluster,
                format!("a vendor cannot join, because another vendor has the name {name}"),
                format!(
                    "If these are two machines, give the new one another `name`. If it is the same machine, mount its disks. Only if \
                     they are permanently lost, run `ullage admin vendor remove {name}`."
                ),
            ));
        }
    }
}
