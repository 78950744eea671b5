//! The layouts of checkout records and their commands.

use crate::{BLOB, COPY, SESSION, check};
use bytes::Bytes;
use ullage_model::checksum::Etag;
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::rows::{
    CheckoutCounts, CheckoutId, CheckoutLocation, CheckoutReceiptRow, CheckoutRow, CheckoutVendor,
    DeletionReceipt, DeletionReceiptRow, SharedBytesRow,
};
use ullage_model::ids::{BucketId, UserId, VendorId, VersionId, VersionName};
use ullage_model::namespace::request::{Actor, BucketRef, CheckOut};
use ullage_model::signature::Signature;

const ID: CheckoutId = CheckoutId(0x0123_4567_89ab_cdef << 64 | 5);
const VERSION: VersionId = VersionId {
    order: 700,
    random: u64::MAX - 1,
};

fn receipt() -> DeletionReceipt {
    DeletionReceipt {
        copies: vec![COPY],
        signature: Signature(Bytes::from_static(&[9; 64])),
    }
}

#[test]
fn checkout_rows() {
    check(
        "sample",
        &CheckoutRow {
            user: UserId(3),
            bucket: "cellar".to_owned(),
            key: "wine".to_owned(),
            version: VERSION,
            name: Some(VersionName::Id(VERSION)),
            etag: Etag::Md5([6; 16]),
            bytes: 1 << 40,
            released: WallTime(1_700_000_000_123),
            since: ClusterTime(300),
            place: CheckoutLocation::Vendors,
            shared_bytes: 4096,
            open: 2,
            vendors: vec![CheckoutVendor {
                vendor: VendorId(9),
                copies: 300,
                signed: 200,
                forgotten: 1,
            }],
        },
    );
    check(
        "sample",
        &DeletionReceiptRow {
            vendor: VendorId(9),
            since: ClusterTime(301),
            receipt: receipt(),
        },
    );
    check("sample", &CheckoutReceiptRow { places: vec![0, 511] });
    check("sample", &SharedBytesRow { bytes: 300 });
    check(
        "sample",
        &CheckoutCounts {
            leaving: 1,
            kept: 2,
            receipt_copies: 300,
        },
    );
}

#[test]
fn checkout_commands() {
    let checkout = CheckOut {
        actor: Actor {
            user: UserId(3),
            settings_version: 300,
        },
        bucket: BucketRef {
            bucket: BucketId(300),
            settings_version: 4,
        },
        key: "wine".to_owned(),
        version: VERSION,
        id: ID,
        expires: ClusterTime(86_400_000),
        now: WallTime(1_700_000_000_123),
    };
    check(
        "check-out",
        &Command::InSession {
            session: SESSION,
            sequence: BLOB.counter,
            command: SessionCommand::CheckOut(checkout),
        },
    );
    check(
        "acknowledge-signed",
        &Command::AcknowledgeSigned {
            vendor: VendorId(9),
            copies: vec![(700, COPY)],
            receipt: receipt(),
        },
    );
    check("forget-checkouts", &Command::ForgetCheckouts);
}
