//! Scrub requests and the reports of gateways on reachability and disks.

use crate::check;
use ullage_model::ids::VendorId;
use ullage_protocol::agent::Heartbeat;
use ullage_protocol::cluster_ca::ServiceKind;
use ullage_protocol::enrol::{GatewayPort, InviteReply, JoinToken, VendorPortState};
use ullage_protocol::machine::{DiskList, DiskState, DiskStatus, Indexing};
use ullage_protocol::reachability::{FailedChecks, ReachabilityReport};
use ullage_protocol::scrub::{ScrubRequest, ScrubResponse};
use ullage_protocol::upgrade::{OlderServices, ServiceLevel};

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
fn invitation_with_vendor_ports() {
    let ports = [
        VendorPortState::Unknown,
        VendorPortState::Closed,
        VendorPortState::Open("g:9330".to_owned()),
    ];
    let gateways = ports.map(|port| GatewayPort {
        name: "g".to_owned(),
        port,
    });
    let reply = InviteReply {
        token: JoinToken {
            authority: [1; 32],
            metad: vec!["m:9310".to_owned()],
            secret: [2; 32],
        },
        gateways: Some(gateways.to_vec()),
    };
    check("vendor-ports", &reply);
}

#[test]
fn heartbeat_before_the_comparison() {
    let heartbeat = Heartbeat {
        is_uncompared: true,
        ..Heartbeat::new(VendorId(7), Vec::new())
    };
    check("uncompared", &heartbeat);
}

#[test]
fn disks_of_machines() {
    let indexing = Indexing {
        vendor: VendorId(3),
        seconds_left: 300,
    };
    check("sample", &indexing);
    let disk = DiskStatus {
        machine: "m".to_owned(),
        path: "/a".to_owned(),
        state: DiskState::Removed,
        cause: "c".to_owned(),
        vendor: Some(VendorId(3)),
        name: "n".to_owned(),
        is_draining: false,
        capacity_bytes: 9,
        used_bytes: 8,
        errors: Some(4),
        scrubbed_ago_s: Some(5),
        has_mirror: true,
    };
    check("sample", &DiskList { disks: vec![disk] });
}

#[test]
fn older_services() {
    let vendor = ServiceLevel {
        kind: ServiceKind::Vendor,
        name: "v3".to_owned(),
        format_level: Some(7),
        online: true,
        owner: Some("bob".to_owned()),
    };
    check(
        "sample",
        &OlderServices {
            services: vec![vendor],
        },
    );
}
