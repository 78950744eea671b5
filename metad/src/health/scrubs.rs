//! Findings about devices on which damage was found. They last until the urgent scrub ends.

use super::Inputs;
use std::time::Duration;
use ullage_model::fat::rows::VendorState;
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::store::Read;
use ullage_model::units::format_bytes;

pub(super) fn check(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) {
    let now = inputs.metad.clock().now();
    let dead = Duration::from_millis(inputs.metad.config().dead_ms);
    for (row, _) in inputs.vendors {
        let report = inputs.leadership.soft.vendor(row.vendor);
        // The last report stays valid during a restart of the agent.
        let report =
            report.filter(|report| row.state != VendorState::Revoked && now.saturating_sub(report.at) < dead);
        let running = report.into_iter().flat_map(|report| report.scrubs.running);
        for scrub in running.filter(|scrub| scrub.damage_found) {
            let (name, device) = (&row.name, scrub.device);
            let cause = format!(
                "device {} of vendor {name} has damaged copies; its urgent scrub has read {} of {} and found {} so far{}",
                device.0,
                format_bytes(scrub.bytes),
                format_bytes(scrub.total_bytes.max(scrub.bytes)),
                scrub.damaged,
                if scrub.offline {
                    ", and waits for the device to return"
                } else {
                    ""
                },
            );
            let next_step = format!(
                "Damaged copies are repaired automatically. Keep the other vendors online until the scrub has ended, and \
                 check the disk and the kernel log of {name}. If the damage recurs, run `ullage admin vendor drain {name}` \
                 and replace the disk."
            );
            let subject = Subject::Device(row.vendor, name.clone(), device);
            findings.push(Finding::new(Code::DeviceDamaged, subject, cause, next_step));
        }
    }
}
