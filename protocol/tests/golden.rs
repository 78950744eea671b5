//! Golden tests for rows and commands as they are stored on disk, and for messages between services. Each
//! sample must encode to the bytes in `golden/`, and those bytes must decode to the sample for as long as any
//! disk may hold them or any service may send them. A changed layout gets the next version number and a new
//! file. Existing files are never changed. Those of messages are deleted once no supported release sends them.
//!
//! `ULLAGE_WRITE_GOLDEN=1` writes the missing files, and only those.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "golden/admin.rs"]
mod admin;
#[path = "golden/alerts.rs"]
mod alerts;
#[path = "golden/backup_polls.rs"]
mod backup_polls;
#[path = "golden/checkouts.rs"]
mod checkouts;
#[path = "golden/choice.rs"]
mod choice;
#[path = "golden/cluster_ca.rs"]
mod cluster_ca;
#[path = "golden/commands.rs"]
mod commands;
#[path = "golden/continuous_backup.rs"]
mod continuous_backup;
#[path = "golden/device_faults.rs"]
mod device_faults;
#[path = "golden/encryption.rs"]
mod encryption;
#[path = "golden/grants.rs"]
mod grants;
#[path = "golden/identity.rs"]
mod identity;
#[path = "golden/imports.rs"]
mod imports;
#[path = "golden/layouts.rs"]
mod layouts;
#[path = "golden/ledgers.rs"]
mod ledgers;
#[path = "golden/lifecycle.rs"]
mod lifecycle;
#[path = "golden/lock.rs"]
mod lock;
#[path = "golden/lost_after.rs"]
mod lost_after;
#[path = "golden/messages.rs"]
mod messages;
#[path = "golden/move_controls.rs"]
mod move_controls;
#[path = "golden/namespace.rs"]
mod namespace;
#[path = "golden/off_site.rs"]
mod off_site;
#[path = "golden/operators.rs"]
mod operators;
#[path = "golden/outbox.rs"]
mod outbox;
#[path = "golden/owner.rs"]
mod owner;
#[path = "golden/placement_history.rs"]
mod placement_history;
#[path = "golden/protection.rs"]
mod protection;
#[path = "golden/reasons.rs"]
mod reasons;
#[path = "golden/rebuilds.rs"]
mod rebuilds;
#[path = "golden/recovery.rs"]
mod recovery;
#[path = "golden/registration.rs"]
mod registration;
#[path = "golden/reports.rs"]
mod reports;
#[path = "golden/restore.rs"]
mod restore;
#[path = "golden/retained.rs"]
mod retained;
#[path = "golden/stripes.rs"]
mod stripes;
#[path = "../../model/tests/support/mod.rs"]
mod support;
#[path = "golden/tenant_limits.rs"]
mod tenant_limits;
#[path = "golden/traces.rs"]
mod traces;
#[path = "golden/trust.rs"]
mod trust;
#[path = "golden/unreadable.rs"]
mod unreadable;
#[path = "golden/vendor_calls.rs"]
mod vendor_calls;
#[path = "golden/vendor_checks.rs"]
mod vendor_checks;
#[path = "golden/witness.rs"]
mod witness;
#[path = "golden/write_progress.rs"]
mod write_progress;

use std::fmt::Debug;
use std::fmt::Write as _;
use std::path::PathBuf;
use support::{HDD, chunk, class, device, registration};
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::codec::{Versioned, decode, encode};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::adopt::OfferedCopy;
use ullage_model::fat::copies::AddCopy;
use ullage_model::fat::legacy::{
    ClassRow1, ClassRow2, InviteRow1, MemberRow1, SpaceRow1, StoredChunk2, StoredChunk3, StoredChunk4,
};
use ullage_model::fat::query::DeletionPermit;
use ullage_model::fat::rows::{
    BackupRow, ChunkCounts, ChunkLocation, ClassRow, ClusterRow, CopyState, CountersRow, DeletionOrderRow,
    GarbageEntry, Health, IncarnationRow, InlineRow, LeaseRow, LeaseState, LeaseVendorRow, Maintenance,
    MemberRow, MoveReason, MoveRecord, PlacementScanRow, QuarantineRow, SessionRow, SessionState,
    UnhealthyRow, VendorPlan, VendorReleaseRow, VendorRow, VendorScan, VendorState,
};
use ullage_model::ids::{
    BlobId, ChunkId, ClusterId, CopyId, Digest, Epoch, LeaseId, ManifestId, SessionId, UploadId, VendorId,
};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::session::OutcomeRow;
use ullage_model::signature::PublicKey;

fn check<T: Versioned + PartialEq + Debug>(sample: &str, value: &T) {
    let name = format!("{}-{}-{sample}.hex", T::NAME, T::VERSION);
    let path = PathBuf::from("tests/golden").join(&name);
    let encoded = encode(value);
    let mut hex = String::new();
    for byte in &encoded {
        write!(hex, "{byte:02x}").unwrap();
    }
    if !path.exists() && std::env::var_os("ULLAGE_WRITE_GOLDEN").is_some() {
        std::fs::write(&path, format!("{hex}\n")).unwrap();
    }
    let golden = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{name}: {error}"));
    assert_eq!(hex, golden.trim_end(), "{name}: the layout has changed");
    assert_eq!(&decode::<T>(&encoded).unwrap(), value, "{name}");
}

const SESSION: SessionId = SessionId((1 << 48) + 5);
const BLOB: BlobId = BlobId {
    session: SESSION,
    counter: 300,
};
const LEASE: LeaseId = LeaseId(70_000);
const COPY: CopyId = CopyId {
    chunk: ChunkId {
        lease: LEASE,
        counter: 300,
    },
    lease: LEASE,
};

#[test]
fn system_rows() {
    check(
        "sample",
        &ClusterRow {
            cluster: ClusterId(1 << 100),
            epoch: Epoch(1),
            format_level: 1,
        },
    );
    let counters = CountersRow {
        vendor: 1,
        bucket: 2,
        user: 3,
        session: 4,
        lease: 1 << 20,
        manifest: 6,
        upload: 7,
    };
    check("sample", &counters);
    check(
        "sample",
        &InlineRow {
            cap_bytes: 4096,
            budget_bytes: 1 << 30,
            used_bytes: 5,
        },
    );
    check("sample", &ClusterTime(123_456));
    let member = MemberRow {
        node: 1 << 50,
        address: "metad-1:9310".to_owned(),
        issuer: PublicKey([7; 32]),
        format_level: 1,
        left: None,
        release: "0.2.0".to_owned(),
    };
    check("member", &member);
    check("member", &MemberRow1::from(&member));
    let left = Some(ClusterTime(9));
    check("left", &MemberRow1::from(&MemberRow { left, ..member }));
    check(
        "sample",
        &InviteRow1 {
            expires: ClusterTime(86_400_000),
        },
    );
}

#[test]
fn vendors_space_and_classes() {
    let request = registration(
        "vendor",
        "zone",
        vec![device(0, HDD, 1 << 40), device(1, "ssd", 7)],
    );
    let mut characteristics = request.characteristics.clone();
    characteristics.owner = "owner".to_owned();
    characteristics.price = 1000;
    let vendor = VendorRow {
        vendor: VendorId(9),
        name: request.name,
        public_key: request.public_key,
        characteristics,
        devices: request.devices,
        state: VendorState::Stale,
        registered: ClusterTime(8),
    };
    check("sample", &vendor);
    check(
        "sample",
        &SpaceRow1 {
            capacity: 1 << 40,
            leased: 300,
            used: 5,
            deleting: 0,
        },
    );
    check(
        "sample",
        &ullage_model::fat::legacy::SpaceRow2 {
            capacity: 1 << 40,
            leased: 300,
            used: 5,
            deleting: 0,
            reserved: 1 << 30,
            byte_ms: 1 << 70,
            counted_to: ClusterTime(9),
        },
    );
    check("bare", &ClassRow1::from(&class(2, 0)));
    let full = ClassRow {
        device_class: Some(HDD.to_owned()),
        max_price: Some(12),
        pieces: 4,
        ..class(3, 2)
    };
    check("full", &ClassRow1::from(&full));
    let full = ClassRow {
        write_quorum: 2,
        ..full
    };
    check("full", &ClassRow2::from(&full));
    let plan = VendorPlan {
        drain: Some(ClusterTime(9)),
        forced: true,
        maintenance: Some(Maintenance {
            until: ClusterTime(60_000),
        }),
        silent: Some(ClusterTime(300)),
        declared_lost: true,
        scan: Some(VendorScan { after: Some(COPY) }),
    };
    check("full", &plan);
    check("empty", &VendorPlan::default());
}

#[test]
fn chunk_health_rows() {
    let note = MoveRecord {
        at: ClusterTime(300),
        from: VendorId(1),
        to: VendorId(2),
        reason: MoveReason::Repair,
    };
    let chunk = StoredChunk4 {
        row: chunk(LEASE, 300, 70_000, &[VendorId(1), VendorId(2)]),
        class: "STANDARD".to_owned(),
        health: Health::Misplaced,
        moves: vec![note],
        selections: vec![choice::selection()],
        event: Some(70_000),
        unconverted: false,
        salvage: Vec::new(),
    };
    let released = StoredChunk3::from(&chunk);
    check("kept", &StoredChunk2::from(&released));
    check("kept", &released);
    check("kept", &chunk);
    let counts = ChunkCounts {
        full: 1 << 40,
        misplaced: 2,
        degraded: 3,
        last: 4,
        lost: 5,
    };
    check("sample", &counts);
    let survey = PlacementScanRow {
        after: vec![7; 20],
        again: true,
    };
    check("sample", &survey);
    let queued = UnhealthyRow {
        since: ClusterTime(300),
    };
    check("sample", &queued);
}

#[test]
fn sessions_and_leases() {
    let live = SessionRow {
        session: SESSION,
        gateway: "gateway".to_owned(),
        instance: 1 << 40,
        state: SessionState::Live,
        renewed: ClusterTime(500),
        window_start: 12,
        forgotten_below: 10,
        observed_index: 999,
    };
    check("live", &live);
    check(
        "ended",
        &SessionRow {
            state: SessionState::Ended { at: ClusterTime(600) },
            ..live
        },
    );
    let open = LeaseRow {
        lease: LEASE,
        session: SESSION,
        class: "STANDARD".to_owned(),
        deadline: ClusterTime(60_000),
        state: LeaseState::Open,
        recalled: true,
    };
    check("open", &open);
    check(
        "closing",
        &LeaseRow {
            state: LeaseState::Closing,
            ..open
        },
    );
    let row = LeaseVendorRow {
        device_class: HDD.to_owned(),
        locked: 1 << 33,
        settled: 9,
        confirmed: false,
    };
    check("sample", &row);
    check("abandoned", &OutcomeRow::Abandoned);
    check("done", &OutcomeRow::Done(Reply::Deadline(ClusterTime(4))));
    check(
        "refused",
        &OutcomeRow::Done(Reply::Refused(Rejection::LeaseClosed(LEASE))),
    );
}

#[test]
fn chunks_and_garbage_collection() {
    let mut row = chunk(LEASE, 3, 1 << 20, &[VendorId(1), VendorId(2)]);
    row.copies[1].state = CopyState::Damaged;
    check("sample", &row);
    let place = ChunkLocation { blob: BLOB, index: 4 };
    check("sample", &place);
    let order = DeletionOrderRow {
        space: 1 << 20,
        device_class: HDD.to_owned(),
        place,
        released: ClusterTime(77),
    };
    check("sample", &order);
    let released = ClusterTime(78);
    check(
        "blob",
        &GarbageEntry::Blob {
            blob: BLOB,
            chunks: 5,
            next: 2,
            released,
        },
    );
    check(
        "manifest",
        &GarbageEntry::Manifest {
            manifest: ManifestId(6),
            released,
        },
    );
    check(
        "upload",
        &GarbageEntry::Upload {
            upload: UploadId(7),
            released,
        },
    );
}

#[test]
fn fat_commands() {
    check(
        "tick",
        &Command::Tick {
            to: ClusterTime(1000),
        },
    );
    let initialise = Command::Initialise {
        cluster: ClusterId(5),
        classes: vec![(&class(1, 0)).into()],
        inline: InlineRow {
            cap_bytes: 1,
            budget_bytes: 2,
            used_bytes: 0,
        },
    };
    check("initialise", &initialise);
    check(
        "register",
        &Command::RegisterVendor(registration("v", "z", vec![device(0, HDD, 5)])),
    );
    let command = SessionCommand::Allocate {
        class: "STANDARD".to_owned(),
        rows: vec![(VendorId(1), HDD.to_owned(), 1 << 30)],
        duration_ms: 60_000,
    };
    check(
        "allocate",
        &Command::InSession {
            session: SESSION,
            sequence: 3,
            command,
        },
    );
    check(
        "drain",
        &Command::CollectGarbage {
            permit: DeletionPermit::ALL,
        },
    );
    check(
        "resolve",
        &Command::Resolve {
            session: SESSION,
            sequence: 4,
        },
    );
}

#[test]
fn membership_commands() {
    let space = ullage_protocol::members::MemberSpace {
        is_full: false,
        is_filling: true,
        headroom_bytes: 300,
    };
    check("sample", &space);
    let open = Command::OpenSession {
        gateway: "gateway".to_owned(),
        instance: 1 << 33,
    };
    check("open-session", &open);
    let set = Command::SetMember {
        node: 1 << 50,
        address: "metad-1:9310".to_owned(),
        issuer: PublicKey([7; 32]),
        format_level: 1,
    };
    check("set-member", &set);
    let set = Command::SetMemberRow(MemberRow {
        node: 1 << 50,
        address: "metad-1:9310".to_owned(),
        issuer: PublicKey([7; 32]),
        format_level: 2,
        left: None,
        release: "0.2.0".to_owned(),
    });
    check("set-member-row", &set);
    check("remove-member", &Command::RemoveMember { node: 1 << 50 });
    check("raise-format", &Command::RaiseFormat { to: 2 });
    let invite = Command::Invite {
        secret: Digest([9; 32]),
        ttl_ms: 86_400_000,
    };
    check("invite", &invite);
    let enrol = Command::EnrolVendor {
        register: registration("v", "z", vec![device(0, HDD, 5)]),
        invite: Some(Digest([9; 32])),
    };
    check("enrol", &enrol);
    let revoke = Command::RevokeVendor { vendor: VendorId(9) };
    check("revoke", &revoke);
}

#[test]
fn repair_commands() {
    let place = ChunkLocation { blob: BLOB, index: 7 };
    let vendor = VendorId(9);
    let add = AddCopy {
        session: SESSION,
        place,
        source: (COPY, VendorId(1)),
        copy: chunk(LEASE, 300, 70_000, &[vendor]).copies.remove(0),
        reason: MoveReason::Drain,
        instead_of: Some(VendorId(1)),
    };
    let samples = [
        (
            "set-class-row",
            Command::SetClassRow(ClassRow2::from(&class(3, 2))),
        ),
        (
            "drain-vendor",
            Command::DrainVendor {
                vendor,
                drain: true,
                forced: false,
            },
        ),
        ("maintain-vendor", Command::MaintainVendor { vendor, ttl_ms: 300 }),
        ("give-up-vendor", Command::DeclareVendorLost { vendor }),
        ("sweep-vendor", Command::ScanVendor { vendor }),
        ("survey-chunks", Command::ScanPlacement),
        ("add-copy", Command::AddCopy(add)),
        (
            "drop-copy",
            Command::DropCopy {
                place,
                copy: COPY,
                vendor,
            },
        ),
        ("tend-chunks", Command::RemoveSurplusCopies(vec![place])),
    ];
    for (sample, command) in samples {
        check(sample, &command);
    }
}

#[test]
fn vendor_software_releases() {
    let release = "0.3.0".to_owned();
    let command = Command::SetVendorRelease {
        vendor: VendorId(9),
        release: release.clone(),
    };
    check("set-vendor-release", &command);
    check("sample", &VendorReleaseRow { release });
}

#[test]
fn backups_and_restores() {
    let samples = [
        (
            "note-backup",
            Command::NoteBackup {
                time: WallTime(1_797_897_600_000),
            },
        ),
        ("raise-epoch", Command::RaiseEpoch { above: Epoch(300) }),
        ("end-quarantine", Command::EndQuarantine { forced: true }),
        (
            "adopt-copies",
            Command::AdoptCopies {
                vendor: VendorId(3),
                offered: vec![OfferedCopy {
                    place: ChunkLocation { blob: BLOB, index: 7 },
                    copy: CopyId {
                        chunk: ChunkId {
                            lease: LeaseId(8),
                            counter: 9,
                        },
                        lease: LeaseId(300),
                    },
                    digest: Digest([7; 32]),
                    device_class: "hdd".to_owned(),
                    pieces: 2,
                }],
            },
        ),
    ];
    for (sample, command) in samples {
        check(sample, &command);
    }
    let time = WallTime(1_797_897_600_000);
    check("sample", &BackupRow { time });
    check("sample", &IncarnationRow { time });
    check("sample", &QuarantineRow { ends: Epoch(300) });
}
