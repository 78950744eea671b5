//! The finding that the leader is running out of file descriptors for the vendors' connections.

use super::Inputs;
use ullage_model::health::{Code, Finding, Subject};

/// The share of the connections that vendors may take. Gateways and other metadata nodes need the rest.
const VENDOR_PERCENT_MAX: usize = 80;

pub(super) fn check<R>(inputs: &Inputs<'_, R>, findings: &mut Vec<Finding>) {
    let vendors = inputs.leadership.roster().map_or(0, |roster| roster.admitted());
    let limit = crate::connections::limit();
    if vendors * 100 > limit * VENDOR_PERCENT_MAX {
        findings.push(Finding::new(
            Code::MetadataFileLimit,
            Subject::Cluster,
            format!("the metadata leader's limit on open files allows {limit} connections, and there are {vendors} vendors"),
            "Raise the hard limit to 65536 on all metadata nodes (`LimitNOFILE` or `ulimit -Hn`), and restart them.",
        ));
    }
}
