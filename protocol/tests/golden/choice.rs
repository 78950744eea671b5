//! The layouts of placement constraints, vendor selections, reservations and audit results.

use crate::support::{HDD, chunk, class};
use crate::{BLOB, COPY, LEASE, SESSION, check};
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::copies::AddCopy;
use ullage_model::fat::legacy::ClassRow3;
use ullage_model::fat::reservation::NewReservation;
use ullage_model::fat::rows::{
    AuditOutcome, Audits, ChunkLocation, ChunkNote, ClassRow, EvaluatedVendor, LeaseOriginRow, MoveReason,
    OutstandingChallenge, PlacementConstraints, ReservationRow, Selection, StandingRow, VendorReservation,
    Verdict,
};
use ullage_model::ids::{BucketId, ReservationId, UserId, VendorId};
use ullage_model::namespace::request::{Actor, BucketRef, SliceCommand};
use ullage_model::namespace::rows::Metadata;

const VENDOR: VendorId = VendorId(9);
const RESERVATION: ReservationId = ReservationId(300);
const NOW: WallTime = WallTime(1_797_928_200_000);

pub fn selection() -> Selection {
    Selection {
        moved_to: Some(VENDOR),
        weighed: vec![EvaluatedVendor {
            vendor: VENDOR,
            verdict: Verdict::Selected,
            score: 900,
            figure: 1 << 40,
        }],
        others: vec![(Verdict::TooExpensive, 300)],
    }
}

fn in_session(command: SessionCommand) -> Command {
    Command::InSession {
        session: SESSION,
        sequence: 7,
        command,
    }
}

#[test]
fn constraints_and_selections() {
    let constrained = ClassRow {
        bounds: PlacementConstraints {
            regions: vec!["eu-*".to_owned()],
            max_latency_ms: Some(30),
            min_availability: Some(999_000),
            max_copies_per_owner: None,
        },
        ..class(3, 2)
    };
    let constrained = ClassRow3::from(&constrained);
    check("full", &constrained);
    check("set-class-bounds", &Command::SetClassBounds(constrained));
    let place = ChunkLocation { blob: BLOB, index: 7 };
    let add = AddCopy {
        session: SESSION,
        place,
        source: (COPY, VendorId(1)),
        copy: chunk(LEASE, 300, 70_000, &[VENDOR]).copies.remove(0),
        reason: MoveReason::Drain,
        instead_of: None,
    };
    check("add-selected-copy", &Command::AddSelectedCopy(add, selection()));
    let slice = SliceCommand {
        blob: BLOB,
        first: 56,
        chunk_bytes: 1 << 20,
        chunks: vec![chunk(LEASE, 3, 1 << 20, &[VENDOR])],
        class: ("STANDARD".to_owned(), 7),
    };
    let notes = vec![ChunkNote {
        selection: selection(),
    }];
    check(
        "noted-slice",
        &in_session(SessionCommand::NotedSlice { slice, notes }),
    );
}

#[test]
fn reservations() {
    let row = ReservationRow {
        reservation: RESERVATION,
        owner: UserId(3),
        class: "STANDARD".to_owned(),
        bytes: 1 << 40,
        max_price: Some(5000),
        until: ClusterTime(60_000),
        created: NOW,
        ends: WallTime(NOW.0 + 60_000),
        ended: Some(ClusterTime(50_000)),
        used: 300,
        leases: vec![LEASE],
        spaces: vec![VendorReservation {
            vendor: VENDOR,
            device_class: HDD.to_owned(),
            bytes: 1 << 30,
        }],
        avoid: vec![VendorId(300)],
    };
    check("sample", &row);
    let reservation = RESERVATION;
    check("sample", &LeaseOriginRow { reservation });
    let rows = vec![(VENDOR, HDD.to_owned(), 1 << 30)];
    let place = Command::PlaceReserved {
        reservation,
        less: vec![(VendorId(1), 1 << 30)],
        more: rows.clone(),
    };
    check("place-reserved", &place);
    let new = NewReservation {
        owner: UserId(3),
        class: "STANDARD".to_owned(),
        bytes: 1 << 40,
        max_price: Some(5000),
        ttl_ms: 60_000,
        now: NOW,
        avoid: vec![VendorId(300)],
    };
    let reserve = SessionCommand::Reserve {
        new,
        rows: rows.clone(),
    };
    check("reserve", &in_session(reserve));
    let user = UserId(3);
    let extend = SessionCommand::ExtendReservation {
        user,
        reservation,
        ttl_ms: 60_000,
        now: NOW,
    };
    check("extend-reservation", &in_session(extend));
    let return_reservation = SessionCommand::ReturnReservation { user, reservation };
    check("return-reservation", &in_session(return_reservation));
    let allocate = SessionCommand::AllocateReserved {
        reservation,
        user,
        class: "STANDARD".to_owned(),
        rows,
        duration_ms: 60_000,
    };
    check("allocate-reserved", &in_session(allocate));
    let upload = SessionCommand::CreateReservedUpload {
        reservation,
        actor: Actor {
            user,
            settings_version: 7,
        },
        bucket: BucketRef {
            bucket: BucketId(300),
            settings_version: 8,
        },
        key: "key".to_owned(),
        random: 1 << 60,
        class: "STANDARD".to_owned(),
        metadata: Metadata::default(),
        checksum: None,
        now: NOW,
    };
    check("create-reserved-upload", &in_session(upload));
}

#[test]
fn audits() {
    let row = StandingRow {
        audits: Audits {
            passed: 300,
            offline: 2,
            slow: 3,
            wrong: 4,
            cannot_tell: 5,
        },
        points: 130,
        last: ClusterTime(500),
        last_wrong: Some(ClusterTime(400)),
        distrusted: Some(ClusterTime(400)),
        owed: Some(OutstandingChallenge {
            copy: COPY,
            since: ClusterTime(450),
            times: 6,
        }),
        no_part: Some(ClusterTime(500)),
    };
    check("sample", &row);
    let note = Command::NoteAudit {
        vendor: VENDOR,
        copy: COPY,
        outcome: AuditOutcome::Inconclusive,
    };
    check("note-audit", &note);
}
