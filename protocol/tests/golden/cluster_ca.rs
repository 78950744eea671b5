//! The layouts of format level 7 for rotating the cluster secret.

use crate::check;
use bytes::Bytes;
use ullage_model::command::Command;
use ullage_model::fat::cluster_ca::{CaChange, CaRow, Fingerprint};
use ullage_model::ids::{ClusterId, Epoch, VendorId};
use ullage_protocol::agent::RegisterReply;
use ullage_protocol::cluster_ca::{
    CaReply, CaReport, CaUsage, RotationRequest, RotationStatus, ServiceKind, ServiceStatus,
};
use ullage_protocol::enrol::EnrolReply;

const CA: Fingerprint = Fingerprint([2; 32]);

fn row() -> CaRow {
    CaRow {
        index: 300,
        current: CA,
        next: Some(Fingerprint([3; 32])),
        retired: vec![Fingerprint([1; 32])],
    }
}

#[test]
fn row_and_commands() {
    check("sample", &row());
    check("ca-record", &Command::ChangeCa(CaChange::Record(CA)));
    check("ca-rotate", &Command::ChangeCa(CaChange::RotateTo(CA)));
    check("ca-finish", &Command::ChangeCa(CaChange::Finish(CA)));
}

#[test]
fn messages() {
    check(
        "sample",
        &CaReport {
            cas: vec![CA],
            has_retired_secret: true,
        },
    );
    check(
        "sample",
        &CaReply {
            row: Some(row()),
            interval_ms: 2000,
        },
    );
    check("rotate", &RotationRequest::Rotate { force: false });
    check("retire", &RotationRequest::Retire { force: true });
    let service = ServiceStatus {
        kind: ServiceKind::Vendor,
        name: "v3".to_owned(),
        online: true,
        usage: CaUsage::Latest,
    };
    check(
        "sample",
        &RotationStatus {
            row: row(),
            vendors: 7,
            services: vec![service],
        },
    );
    let reply = EnrolReply {
        registered: RegisterReply {
            vendor: VendorId(3),
            cluster: ClusterId(4),
            epoch: Epoch(5),
        },
        certificate: Bytes::from("leaf"),
        authority: Bytes::from("ca"),
        metad: vec!["m:9310".to_owned()],
        next: Some((Bytes::from("new leaf"), Bytes::from("new ca"))),
        retired: vec![CA],
    };
    check("rotating", &reply);
}
