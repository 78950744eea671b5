//! The level 7 layouts of heartbeats, their replies and the leader's status, and what older releases receive instead.

use crate::check;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::codec::{decode, encode_at};
use ullage_model::fat::lost_after::LostAfter;
use ullage_model::fat::query::ClosedLeases;
use ullage_model::health::{Code, Finding, HealthReport, Subject, Unreadable};
use ullage_model::ids::{CopyId, DeviceId, Epoch, LeaseId, VendorId};
use ullage_model::traffic::TrafficReport;
use ullage_protocol::agent::HeartbeatReply;
use ullage_protocol::disks::{DeviceDisk, DeviceSpace, DiskReport, FileSystemId, SpaceReport};
use ullage_protocol::legacy::cluster::{RepairStatusReply2, RepairStatusReply3};
use ullage_protocol::legacy::heartbeat::{Heartbeat5, Heartbeat7, HeartbeatReply5, HeartbeatReply7};
use ullage_protocol::link::{LinkReport, SendProgress};
use ullage_protocol::outbound::GatewayPorts;
use ullage_protocol::repair::{QuarantineUsage, ScrubState};
use ullage_protocol::scrub::{DeviceScrub, ScrubOrders, ScrubReport};

const VENDOR: VendorId = VendorId(300);
const DEVICE: DeviceId = DeviceId(2);
pub(crate) const TRAFFIC: TrafficReport = TrafficReport {
    upload_rate: Some(625_000),
    download_rate: None,
    monthly_limit: Some(1 << 40),
    sent_bytes: 1 << 30,
    received_bytes: 1 << 35,
};

fn findings() -> Vec<Finding> {
    let findings = [
        (Code::DataLost, Subject::Cluster),
        (Code::VendorDrained, Subject::Vendor(VENDOR, "v3".into())),
        (Code::DeviceFailed, Subject::Device(VENDOR, "v3".into(), DEVICE)),
        (
            Code::MetadataDiskFull,
            Subject::MetadataNode("metad-1:9310".into()),
        ),
        (Code::ClassDegraded, Subject::Class("STANDARD".into())),
        (Code::DeliveryFailing, Subject::Target("events".into())),
    ];
    findings
        .map(|(code, subject)| Finding::new(code, subject, "cause", "Next step."))
        .to_vec()
}

fn scrubs() -> ScrubReport {
    let scrub = DeviceScrub {
        device: DEVICE,
        requested: true,
        damage_found: false,
        offline: true,
        copies: 300,
        damaged: 5,
        bytes: 1 << 30,
        total_bytes: 1 << 40,
    };
    ScrubReport {
        rate: Some(1 << 27),
        request: 7,
        running: vec![scrub],
        completed: vec![scrub; 2],
        acknowledged: vec![CopyId::default()],
    }
}

#[test]
fn heartbeat() {
    let old = Heartbeat5 {
        vendor: VENDOR,
        devices: Vec::new(),
        in_flight_bytes: 301,
        outcomes: Vec::new(),
        damaged: Vec::new(),
        found: vec![CopyId::default()],
        directory: 302,
        sent: Vec::new(),
        offload: None,
        scrub: ScrubState::default(),
        release: "0.3.0".into(),
        leaving: true,
        quarantined: QuarantineUsage::default(),
        incarnation: None,
        audits: Some(Vec::new()),
    };
    let disk = DeviceDisk {
        device: DEVICE,
        file_system: Some(FileSystemId {
            boot: 1 << 100,
            device: 2049,
        }),
        file_system_free: 1 << 40,
        keep_free: 1 << 33,
        available: 1 << 39,
        constrained: true,
        offloading: false,
    };
    let new = Heartbeat7 {
        disks: DiskReport { devices: vec![disk] },
        scrubs: scrubs(),
        traffic: TRAFFIC,
        rebuilds: Some(super::rebuilds::report()),
        compared: Some(Epoch(2)),
        is_unready: true,
        line: LinkReport {
            allowance_ms: 7000,
            sending: vec![SendProgress {
                copy: CopyId::default(),
                to: VENDOR,
                lease: LeaseId(70_000),
                received_bytes: 1 << 20,
            }],
        },
        ..old.clone().into()
    };
    check("health", &old);
    check("health", &new);
    assert_eq!(decode::<Heartbeat5>(&encode_at(&new, 6)).unwrap(), old);
}

#[test]
fn heartbeat_reply() {
    let old = HeartbeatReply5 {
        epoch: Epoch(300),
        term: 5,
        cluster_time: ClusterTime(60_000),
        issuers: Vec::new(),
        revoked: vec![VENDOR],
        directory: None,
        closed: ClosedLeases::default(),
        close: Vec::new(),
        deletions: Vec::new(),
        interval_ms: 301,
        leader: 1 << 50,
        send: Vec::new(),
        leave: None,
        quarantine_ends: Epoch(302),
        founded: 1 << 40,
        audits: Vec::new(),
        receipts: vec![CopyId::default()],
    };
    let new = HeartbeatReply7 {
        findings: findings(),
        scrubs: ScrubOrders {
            request: 7,
            damaged: vec![CopyId::default()],
        },
        gateways: GatewayPorts {
            addresses: vec!["gateway-1:9330".into()],
        },
        urgent: vec![CopyId::default().chunk],
        rebuild: vec![super::rebuilds::order()],
        lost_chunks: 3,
        compare_delay_ms: 300,
        ..old.clone().into()
    };
    check("health", &old);
    check("health", &new);
    assert_eq!(decode::<HeartbeatReply5>(&encode_at(&new, 6)).unwrap(), old);
    let witnessed = HeartbeatReply {
        witness: super::witness::orders(),
        moves: ullage_protocol::repair::MoveHints {
            batched: vec![CopyId::default().chunk],
            is_routine: true,
            source_shards: vec![CopyId::default()],
            incoming_bytes: 300,
        },
        ..new.clone().into()
    };
    check("witness", &witnessed);
    assert_eq!(decode::<HeartbeatReply7>(&encode_at(&witnessed, 7)).unwrap(), new);
}

#[test]
fn leader_status() {
    let old = RepairStatusReply2 {
        chunks: None,
        scanning: true,
        vendors: Vec::new(),
        moves: Vec::new(),
        waiting: vec![("reason".into(), 5)],
        oldest_ms: Some(300),
        backup: None,
    };
    let space = DeviceSpace {
        device: DEVICE,
        capacity: 1 << 41,
        free: 1 << 39,
        file_system_free: Some(1 << 40),
        keep_free: None,
    };
    let new = RepairStatusReply3 {
        health: Some(HealthReport {
            findings: findings(),
            unreadable: Unreadable {
                chunks: 300,
                scanning: true,
            },
        }),
        space: SpaceReport {
            vendors: vec![(VENDOR, vec![space])],
        },
        scrubs: vec![(VENDOR, scrubs())],
        traffic: vec![(VENDOR, TRAFFIC)],
        quarantine_holders: vec![VENDOR],
        lost_after: vec![(
            VENDOR,
            LostAfter {
                offline_ms: 50_400_000,
                remaining_ms: Some(60_000),
            },
        )],
        ..old.clone().into()
    };
    check("health", &new);
    assert_eq!(decode::<RepairStatusReply2>(&encode_at(&new, 6)).unwrap(), old);
}
