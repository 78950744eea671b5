//! Scrub requests and reachability reports.

use crate::check;
use ullage_model::ids::{DeviceId, VendorId};
use ullage_protocol::agent::Heartbeat;
use ullage_protocol::reachability::{FailedChecks, ReachabilityReport};
use ullage_protocol::scrub::{ScrubAge, ScrubAges, ScrubRequest, ScrubResponse};

#[test]
fn scrub_requests() {
    check("sample", &ScrubRequest { vendor: VendorId(3) });
    check("started", &ScrubResponse::Started(300));
    check("offline", &ScrubResponse::Offline);
    check("unsupported", &ScrubResponse::Unsupported);
    check("disabled", &ScrubResponse::Disabled);
}

#[test]
fn reachability_reports() {
    let report = ReachabilityReport {
        reached: vec![VendorId(1), VendorId(2)],
        failed: vec![FailedChecks {
            vendor: VendorId(3),
            address: "v3:9320".to_owned(),
            first_ago_ms: 12_000,
            last_ago_ms: 300,
            error: "connection refused".to_owned(),
        }],
        vendor_port: Some("g1:9330".to_owned()),
    };
    check("sample", &report);
}

#[test]
fn heartbeat_with_scrub_ages() {
    let age = ScrubAge {
        device: DeviceId(3),
        age_s: 2_678_400,
        was_scrubbed: true,
    };
    let heartbeat = Heartbeat {
        scrub_ages: ScrubAges { devices: vec![age] },
        ..Heartbeat::new(VendorId(7), Vec::new())
    };
    check("scrub-ages", &heartbeat);
}
