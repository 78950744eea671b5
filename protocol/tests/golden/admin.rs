//! The layouts of format level 7 for price approval, and for updating and deleting classes and users.

use crate::support::{HDD, device, registration};
use crate::{SESSION, check};
use bytes::Bytes;
use ullage_model::admin::AdminCommand;
use ullage_model::admin::class_deletion::{ClassScan, ClassScansRow, Table};
use ullage_model::admin::class_update::ClassChange;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::prices::{IncreaseState, PriceIncreaseRow, Prices};
use ullage_model::ids::{ReservationId, UserId, VendorId};
use ullage_model::query::{Query, QueryResponse};
use ullage_model::rejection::{AdminProblem, ClassUse, Rejection};
use ullage_model::reply::Reply;
use ullage_protocol::metad::QueryReply;

const VENDOR: VendorId = VendorId(9);

fn increase(state: IncreaseState) -> PriceIncreaseRow {
    PriceIncreaseRow {
        vendor: VENDOR,
        previous: 300,
        requested: 70_000,
        state,
        raised_again: true,
    }
}

#[test]
fn rows() {
    check("pending", &increase(IncreaseState::Pending));
    check("accepted", &increase(IncreaseState::Accepted(ClusterTime(5000))));
    check("withdrawn", &increase(IncreaseState::Withdrawn));
    let tables = [
        Table::LifecycleRules,
        Table::Reservations,
        Table::Uploads,
        Table::Versions,
        Table::Chunks,
        Table::Leases,
    ];
    let scan = |table| ClassScan {
        class: "COLD".into(),
        table,
        after: Bytes::from_static(b"key"),
        advanced: ClusterTime(5000),
    };
    check("sample", &ClassScansRow(tables.map(scan).to_vec()));
}

#[test]
fn commands() {
    let changes = vec![
        ClassChange::Copies(3),
        ClassChange::WriteQuorum(Some(2)),
        ClassChange::Zones(2),
        ClassChange::DeviceClass(Some(HDD.into())),
        ClassChange::MaxPrice(None),
        ClassChange::Pieces(4),
        ClassChange::ChunkBytes(1 << 20),
        ClassChange::Regions(vec!["eu-*".into()]),
        ClassChange::MaxLatencyMs(Some(40)),
        ClassChange::MinAvailability(Some(999_000)),
    ];
    for (name, command) in [
        ("approve-price", AdminCommand::ApprovePrice(VENDOR, 300)),
        ("require-price-approval", AdminCommand::RequirePriceApproval(true)),
        ("update-class", AdminCommand::UpdateClass("COLD".into(), changes)),
        ("delete-class", AdminCommand::DeleteClass("COLD".into())),
        ("delete-user", AdminCommand::DeleteUser(UserId(3))),
    ] {
        let command = SessionCommand::Admin(Box::new(command));
        assert_eq!(command.level(), 7, "{name}");
        let command = Command::InSession {
            session: SESSION,
            sequence: 300,
            command,
        };
        check(name, &command);
    }
    let readmit = Command::ReadmitVendor(registration("oak", "a", vec![device(0, HDD, 1 << 30)]));
    check("readmit-vendor", &readmit);
}

#[test]
fn rejections() {
    let in_use = |by| AdminProblem::ClassInUse("COLD".into(), by);
    let other_price = AdminProblem::OtherPriceRequested {
        vendor: VENDOR,
        requested: 300,
        approved: 20,
    };
    let owns_buckets = AdminProblem::UserOwnsBuckets {
        count: 2,
        example: "cellar".into(),
    };
    for (name, problem) in [
        ("no-price-increase", AdminProblem::NoPriceIncrease(VENDOR)),
        ("other-price-requested", other_price),
        ("default-class", AdminProblem::DefaultClass),
        ("built-in-class", AdminProblem::BuiltInClass("GLACIER".into())),
        ("class-in-rule", in_use(ClassUse::LifecycleRule("cellar".into()))),
        (
            "class-in-reservation",
            in_use(ClassUse::Reservation(ReservationId(300))),
        ),
        (
            "class-in-upload",
            in_use(ClassUse::Upload("cellar".into(), "key".into())),
        ),
        (
            "class-in-object",
            in_use(ClassUse::Object("cellar".into(), "key".into())),
        ),
        ("class-in-chunk", in_use(ClassUse::Chunk)),
        ("class-in-lease", in_use(ClassUse::Lease)),
        (
            "class-is-bucket-default",
            in_use(ClassUse::BucketDefault("cellar".into())),
        ),
        ("root-user", AdminProblem::RootUser),
        ("user-owns-buckets", owns_buckets),
        ("user-owns-reservations", AdminProblem::UserOwnsReservations(2)),
    ] {
        check(name, &Reply::Refused(Rejection::Admin(problem)));
    }
}

#[test]
fn query() {
    check("prices", &Query::Prices);
    let response = QueryResponse::Prices(Prices {
        approval_required: true,
        increases: vec![increase(IncreaseState::Pending)],
    });
    check(
        "prices",
        &QueryReply {
            index: 70_000,
            response,
        },
    );
}
