//! The messages about backup files on vendors, at format level 8.

use crate::check;
use bytes::Bytes;
use ullage_model::cluster_time::WallTime;
use ullage_model::ids::{ClusterId, ClusterIncarnation, Digest, Epoch, VendorId};
use ullage_model::signature::Signature;
use ullage_protocol::enrol::VendorCertificates;
use ullage_protocol::legacy::BackupPoll1;
use ullage_protocol::vendor_backup::{
    BackupFile, BackupKind, BackupLeader, BackupListing, BackupMark, BackupName, BackupOrder, BackupOutcome,
    BackupPoll, BackupPollReply, BackupRejection, FinishedOrder, KeptMarks,
};

const NAME: BackupName = BackupName {
    cluster: ClusterId(26),
    founded: 2,
    kind: BackupKind::Log,
    first_index: 300,
    time: WallTime(4),
    id: 255,
};

#[test]
fn backup_file_has_exactly_one_name() {
    let text = "0000000000000000000000000000001a-2-300-4-00000000000000ff.log";
    assert_eq!(NAME.to_string(), text);
    assert_eq!(BackupName::parse(text), Some(NAME));
    assert_eq!(BackupName::parse(&text.replace("300", "0300")), None);
}

#[test]
fn backup_orders() {
    let name = NAME;
    let incarnation = ClusterIncarnation {
        founded: 2,
        epoch: Epoch(3),
    };
    let leader = Some(BackupLeader {
        cluster: name.cluster,
        incarnation,
        term: 4,
        node: 5,
    });
    for (sample, order) in [
        ("list", BackupOrder::List { after: Some(name) }),
        (
            "append",
            BackupOrder::Append {
                name,
                offset: 6,
                data: Bytes::from_static(b"ab"),
            },
        ),
        (
            "read",
            BackupOrder::Read {
                name,
                offset: 6,
                bytes: 7,
            },
        ),
        (
            "digest",
            BackupOrder::Digest {
                name,
                offset: 6,
                bytes: 7,
                key: Some([8; 32]),
            },
        ),
        ("delete", BackupOrder::Delete { name }),
    ] {
        check(sample, &BackupPollReply::Order { id: 9, leader, order });
    }
    check("not-needed", &BackupPollReply::NotNeeded);
    check(
        "sample",
        &VendorCertificates {
            chains: vec![(vec![1], vec![2, 3])],
        },
    );
}

#[test]
fn backup_outcomes() {
    let marks = vec![BackupMark {
        cluster: NAME.cluster,
        founded: 2,
        index: 300,
        time: WallTime(4),
        holders: vec![VendorId(5)],
        tag: vec![6, 7],
    }];
    check("sample", &marks[0]);
    check("sample", &KeptMarks { marks: marks.clone() });
    let files = vec![BackupFile { name: NAME, bytes: 8 }];
    let listing = BackupListing {
        files,
        has_more: true,
        marks,
        unreadable_devices: 2,
    };
    for (sample, result) in [
        ("listed", Ok(BackupOutcome::Listed(listing))),
        ("data", Ok(BackupOutcome::Data(Bytes::from_static(b"ab")))),
        ("digest", Ok(BackupOutcome::Digest(Digest([8; 32])))),
        ("too-short", Err(BackupRejection::TooShort { bytes: 7 })),
        ("device", Err(BackupRejection::Device("EIO".to_owned()))),
    ] {
        let finished = Some(FinishedOrder { id: 9, result });
        check(
            sample,
            &BackupPoll1 {
                vendor: VendorId(5),
                name: "oak".to_owned(),
                finished,
            },
        );
    }
}

#[test]
fn poll_with_key_proof() {
    let poll = BackupPoll {
        vendor: VendorId(5),
        name: "oak".to_owned(),
        finished: None,
        key_proof: Some(Signature(Bytes::from_static(&[4; 64]))),
        address: Some("oak:9320".to_owned()),
    };
    check("key-proof", &poll);
}
