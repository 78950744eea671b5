//! Findings about vendors that cannot join, and about those that are left over from a standalone store.

use super::Inputs;
use tokio::time::Instant;
use ullage_model::fat::names;
use ullage_model::fat::rows::VendorState;
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::store::Read;

pub(super) fn check(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) {
    let contested = inputs
        .leadership
        .health
        .name_conflicts
        .lock()
        .persistent(Instant::now());
    let mut left_over = Vec::new();
    let rows = inputs.vendors.iter().map(|(row, _)| row);
    for row in rows.filter(|row| row.state != VendorState::Revoked) {
        let name = &row.name;
        if row.characteristics.is_former_standalone() {
            left_over.push(name.as_str());
        }
        if contested.contains(name) {
            let argument = names::argument(row.vendor, name);
            let next_step = match row.state {
                VendorState::Healthy => "Start the new vendor with another `--name`.".to_owned(),
                _ => format!(
                    "If these are two machines, start the new one with another `--name`. If it is the same machine, mount its disks. \
                     Only if they are permanently lost, run `ullage admin vendor remove {argument}`."
                ),
            };
            // The subject is not the vendor, whose owner would be shown the finding but cannot act on it.
            findings.push(Finding::new(
                Code::VendorNameConflict,
                Subject::Cluster,
                format!("a new vendor was just rejected, because another vendor has the name {name}"),
                next_step,
            ));
        }
    }
    if !left_over.is_empty() {
        findings.push(Finding::new(
            Code::StandaloneVendorRemains,
            Subject::Cluster,
            format!(
                "vendors of the former standalone store remain ({}), so all copies of a chunk may be on its machine",
                left_over.join(", ")
            ),
            "Start the other nodes. Run `ullage admin vendor drain NAME` for all of these vendors, and `ullage admin vendor remove NAME` \
             when they are empty. Also take a new backup, because a cluster cannot restore that of a standalone store.",
        ));
    }
}
