//! The layouts of format level 7 for erasure-coded chunks and their conversion.

use crate::support::stripes::{coded_class, laid_out_chunk};
use crate::{BLOB, COPY, LEASE, SESSION, check};
use ullage_model::admin::AdminCommand;
use ullage_model::admin::class_update::ClassChange;
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::conversion::{ConversionCommand, ConversionPage, ConversionRow, QueuedChunk, Recode};
use ullage_model::fat::copies::AddCopy;
use ullage_model::fat::machines::{ClassSpread, SpreadRow};
use ullage_model::fat::move_controls::MoveControl;
use ullage_model::fat::rows::{
    ChunkLocation, ChunkNote, ChunkRow, Contents, CopyKind, CopyRow, CopyState, EventRow, Health, MoveReason,
    PlacementChange, SalvageSource, Selection, StoredChunk, StripeShape,
};
use ullage_model::fat::salvage::converted_id;
use ullage_model::ids::{CopyId, Digest, VendorId};
use ullage_model::namespace::request::SliceCommand;
use ullage_model::query::{Query, QueryResponse};
use ullage_model::rejection::{ChunkReason, ClassReason, PlacementLimit, Reason, Violation};
use ullage_model::reply::Reply;
use ullage_protocol::metad::QueryReply;

const PLACE: ChunkLocation = ChunkLocation { blob: BLOB, index: 7 };

fn coded_chunk() -> ChunkRow {
    let vendors = [VendorId(1), VendorId(2), VendorId(300)];
    laid_out_chunk((LEASE, 400), 300_000, StripeShape::new(300_000, 2, 1), &vendors)
}

/// Also pins the derivation of a converted chunk's id, which vendors store.
fn salvage() -> Vec<SalvageSource> {
    let chunk = converted_id(&Digest([7; 32]), coded_chunk().shape(), 300);
    vec![SalvageSource {
        vendor: VendorId(2),
        copy: CopyId { chunk, lease: LEASE },
        digest: Digest([8; 32]),
        device_class: "hdd".to_owned(),
    }]
}

fn queue() -> ConversionRow {
    ConversionRow {
        queued: 300,
        progressed: ClusterTime(60_000),
        claim: Some((SESSION, ClusterTime(70_000))),
        failure: "full".to_owned(),
    }
}

#[test]
fn rows() {
    check("coded", &coded_class(4, 2));
    check("sample", &queue());
    let spread = ClassSpread {
        machines: 3,
        widest_stripes: vec![3, 6],
    };
    check("sample", &SpreadRow([("A".to_owned(), spread)].into()));
    let mut row = coded_chunk();
    row.copies[1].state = CopyState::Offline;
    row.copies.push(CopyRow {
        state: CopyState::Deleting,
        kind: CopyKind::Superseded(Box::new(Contents {
            chunk: COPY.chunk,
            plaintext_bytes: 300_000,
            digest: Digest([7; 32]),
        })),
        ..row.copies[0].clone()
    });
    let chunk = StoredChunk {
        class: "STANDARD".to_owned(),
        health: Health::Last,
        unconverted: true,
        salvage: salvage(),
        ..StoredChunk::from(row)
    };
    check("coded", &ullage_model::fat::legacy::StoredChunk4::from(&chunk));
    let event = EventRow {
        at: WallTime(1_797_897_600_000),
        time: ClusterTime(300),
        before: None,
        changes: vec![PlacementChange::Recoded(Box::new(coded_chunk()))],
    };
    check("recoded", &event);
}

#[test]
fn commands() {
    let in_session = |command| Command::InSession {
        session: SESSION,
        sequence: 300,
        command,
    };
    let admin = |command| in_session(SessionCommand::Admin(Box::new(command)));
    let conversion = |command| in_session(SessionCommand::Conversion(Box::new(command)));
    let shards = vec![ClassChange::Shards { data: 4, parity: 2 }];
    let slice = SliceCommand {
        blob: BLOB,
        first: 7,
        chunk_bytes: 1 << 20,
        chunks: vec![coded_chunk()],
        class: ("STANDARD".to_owned(), 3),
    };
    let recode = Recode {
        place: PLACE,
        from: COPY.chunk,
        class: slice.class.clone(),
        chunk: coded_chunk(),
        note: ChunkNote::default(),
    };
    let add = AddCopy {
        session: SESSION,
        place: PLACE,
        source: (COPY, VendorId(1)),
        copy: coded_chunk().copies.remove(2),
        reason: MoveReason::Repair,
        instead_of: None,
    };
    let rebuilt = Command::AddRebuiltShard {
        add: add.clone(),
        selection: Selection::default(),
        other_sources: vec![VendorId(2)],
    };
    let failure = "full".to_owned();
    for (name, command) in [
        (
            "set-coded-class",
            admin(AdminCommand::SetClass(Box::new(coded_class(4, 2)))),
        ),
        (
            "update-class-shards",
            admin(AdminCommand::UpdateClass("COLD".into(), shards)),
        ),
        ("coded-slice", in_session(SessionCommand::Slice(slice))),
        ("add-shard", Command::AddCopy(add)),
        ("add-rebuilt-shard", rebuilt),
        (
            "claim-conversion",
            conversion(ConversionCommand::Claim { failure }),
        ),
        ("recode", conversion(ConversionCommand::Recode(recode))),
    ] {
        if let Command::InSession { command, .. } = &command {
            assert_eq!(command.level(), 7, "{name}");
        }
        check(name, &command);
    }
}

#[test]
fn queries() {
    let query = Query::Conversions {
        after: Some(PLACE),
        limit: 300,
    };
    check("conversions", &query);
    let response = QueryResponse::Conversions(Box::new(ConversionPage {
        state: queue(),
        control: MoveControl::default(),
        chunks: vec![QueuedChunk {
            place: PLACE,
            class: "STANDARD".to_owned(),
            row: coded_chunk(),
            salvage: salvage(),
        }],
    }));
    check("conversions", &QueryReply { index: 9, response });
}

#[test]
fn reasons() {
    let (class, chunk) = (|| "a".to_owned(), COPY.chunk);
    let limit = PlacementLimit::Zone(2);
    for (name, reason) in [
        (
            "shard-quorum",
            Reason::Class(class(), ClassReason::ShardQuorum { min: 5, max: 6 }),
        ),
        (
            "superseded",
            Reason::Chunk(ChunkReason::TooManySuperseded { chunk }),
        ),
        ("layout", Reason::Violation(class(), Violation::Layout { chunk })),
        (
            "zone-limit",
            Reason::Violation(class(), Violation::Limit { limit }),
        ),
    ] {
        check(&format!("reason-{name}"), &Reply::Refused(reason.into()));
    }
}
