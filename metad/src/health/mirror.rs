//! Findings about the mirror of the only voter's metadata.

use super::Inputs;
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::store::Read;

pub(super) fn check(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) {
    let status = inputs.metad.recovery.mirror_status();
    let subject = Subject::MetadataNode(inputs.metad.config().advertise.clone());
    let failure = status
        .last_failure
        .map(|failure| format!("; the last failure was on {failure}"))
        .unwrap_or_default();
    if status.is_ambiguous {
        findings.push(Finding::new(
            Code::MetadataMirrorUnreachable,
            subject,
            format!("changes are refused, and so are reads if a write was interrupted, because too few disks are reachable to record that a metadata mirror is out of date{failure}"),
            "Mount or replace the disks, and list them all with --disk. If they will never return, start the node once with \
             `--metadata-mirror false`.",
        ));
    } else if status.current.len() < status.wanted {
        findings.push(Finding::new(
            Code::MetadataMirrorDegraded,
            subject,
            format!("the metadata has {} of {} current mirrors{failure}", status.current.len(), status.wanted),
            "A new mirror is written automatically. If this finding remains, run `ullage admin disk list`, and replace the failed \
             disks or free space on one.",
        ));
    }
}
