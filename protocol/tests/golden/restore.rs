//! The layouts of format level 8 for the work after a restore, and those of level 10 for its preview.

use crate::{SESSION, check};
use bytes::Bytes;
use ullage_model::admin::AdminCommand;
use ullage_model::admin::lost_objects::LostVersion;
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::restore::{RestoreOrigin, RestoreRow};
use ullage_model::ids::{ClusterId, Epoch, VersionId};
use ullage_model::signature::PublicKey;
use ullage_protocol::legacy::OpenSessionReply1;
use ullage_protocol::metad::OpenSessionReply;
use ullage_protocol::outbound::GatewayPorts;
use ullage_protocol::restore::{
    Consent, ObjectCounts, PreviewAccess, PreviewReport, RestoreRequest, RestoreStatus,
};
use ullage_protocol::vendor_backup::BackupPollReply;

#[test]
fn row_and_commands() {
    let row = RestoreRow {
        founded: 9000,
        origin: RestoreOrigin {
            founded: WallTime(1000),
            index: 300,
            time: WallTime(8000),
            is_recovery: false,
            unasked: vec!["v1".to_owned()],
            newest_seen: Some((WallTime(1000), 301)),
        },
        is_checked: true,
    };
    check("sample", &row);
    let accepted = ullage_model::fat::restore::AcceptedRow {
        id: "0123abcd".to_owned(),
        request: "on the vendors until 8000".to_owned(),
        preview_founded: 8500,
        origin: row.origin,
    };
    check("sample", &accepted);
    let written_off = ullage_model::fat::written_off::WrittenOffRow {
        at: ullage_model::cluster_time::ClusterTime(7000),
        disks: [ullage_model::ids::VendorId(3)].into(),
        machines: 2,
        class_version: 5,
    };
    check("sample", &written_off);
    let delete = SessionCommand::Admin(Box::new(AdminCommand::DeleteLost(LostVersion {
        bucket: "photos".to_owned(),
        key: "cat".to_owned(),
        version: VersionId { order: 7, random: 8 },
        now: WallTime(9500),
    })));
    assert_eq!(delete.level(), 8);
    check("delete-lost", &delete);
    check("finish-restore-check", &Command::FinishRestoreCheck);
}

#[test]
fn sessions_and_vendor_access_of_a_preview() {
    let released = OpenSessionReply1 {
        cluster: ClusterId(26),
        epoch: Epoch(3),
        session: SESSION,
        kek_value: Bytes::from_static(b"ab"),
    };
    check("sample", &released);
    let preview = OpenSessionReply {
        cluster: released.cluster,
        epoch: released.epoch,
        session: released.session,
        kek_value: released.kek_value,
        is_preview: true,
    };
    check("preview", &preview);
    let access = PreviewAccess {
        metad: vec!["m:9310".to_owned()],
        cluster: ClusterId(26),
        issuer: PublicKey([7; 32]),
        cluster_time: ClusterTime(300),
        gateways: GatewayPorts {
            addresses: vec!["home:9330".to_owned()],
        },
    };
    check("preview", &BackupPollReply::Preview(access));
}

#[test]
fn report_and_acceptance_of_a_preview() {
    check("status", &RestoreRequest::Status);
    let accept = RestoreRequest::Accept {
        id: "a1b2".to_owned(),
        consent: Consent {
            discard_later: true,
            ..Consent::default()
        },
    };
    check("accept", &accept);
    let report = PreviewReport {
        id: "a1b2".to_owned(),
        time: WallTime(8000),
        source: "source".to_owned(),
        objects: Some(ObjectCounts {
            total: 12,
            unreadable: 3,
        }),
        absent: vec!["absent".to_owned()],
        later: vec!["later".to_owned()],
        access: vec!["access".to_owned()],
        needs: Consent {
            without_absent: true,
            ..Consent::default()
        },
        failure: Some("failure".to_owned()),
        lacks_disks: true,
    };
    let accepted = Some(report.id.clone());
    check("none", &RestoreStatus::None { accepted });
    check("loading", &RestoreStatus::Loading("waiting".to_owned()));
    check("preview", &RestoreStatus::Preview(Box::new(report)));
    check("accepting", &RestoreStatus::Accepting);
}
