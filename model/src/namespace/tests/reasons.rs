//! A rejection has its released text below format level 7, and is a typed reason from that level on.

use super::world::World;
use crate::command::{Command, SessionCommand};
use crate::decide::decide;
use crate::ids::{BlobId, ChunkId, CopyId, LeaseId, SessionId, VendorId};
use crate::levels::REASONS_LEVEL;
use crate::limits::BUCKET_BYTES_MAX;
use crate::rejection::{
    BadCopyState, BlobReason, ChunkReason, ClusterReason, Entity, EntityKind, ExclusionReason, Field,
    FieldReason, IdentityProblem, LeaseReason, PolicyKind, Quota, Reason, Rejection, Violation,
};
use crate::reply::Reply;
use crate::session::stored_reply;
use crate::signature::PublicKey;
use crate::units::format_bytes;

fn raise(world: &mut World, to: u32) {
    let member = Command::SetMember {
        node: 1,
        address: String::new(),
        issuer: PublicKey([1; 32]),
        format_level: REASONS_LEVEL,
    };
    assert_eq!(world.run(&member), Reply::Done);
    assert_eq!(world.run(&Command::RaiseFormat { to }), Reply::Done);
}

/// Applies a command and returns its rejection. Unlike `World::run`, this does not render it.
#[track_caller]
fn rejection(world: &mut World, command: &Command) -> Rejection {
    world.at.index += 1;
    let decision = decide(&world.rows, world.at, command).unwrap();
    world.rows.apply(decision.changes);
    match decision.reply {
        Reply::Refused(rejection) => rejection,
        other => panic!("expected a rejection, got {other:?}"),
    }
}

fn invalid(text: &str) -> Rejection {
    Rejection::Invalid(text.to_owned())
}

#[test]
fn rejection_is_text_at_level_6_and_typed_at_level_7() {
    let mut world = World::new();
    let lower = Command::RaiseFormat { to: 5 };
    raise(&mut world, 6);
    assert_eq!(rejection(&mut world, &lower), invalid("the format level is 6"));
    raise(&mut world, 7);
    let typed = Rejection::from(ClusterReason::LevelDecrease { level: 7 });
    assert_eq!(rejection(&mut world, &lower), typed);
    let message = "the cluster is at format level 7, and the level cannot be lowered";
    assert_eq!(typed.to_string(), message);
    assert_eq!(typed.rendered(), invalid(message));
}

#[test]
fn outcome_keeps_the_form_of_the_level_at_which_it_was_decided() {
    let mut world = World::new();
    let session = world.session;
    let lease_without_ttl = |sequence| Command::InSession {
        session,
        sequence,
        command: SessionCommand::Allocate {
            class: "STANDARD".to_owned(),
            rows: Vec::new(),
            duration_ms: 0,
        },
    };
    let text = invalid("a lease lives 1 to 600000 ms, not 0");
    let typed = Rejection::from(LeaseReason::Ttl { duration_ms: 0 });
    raise(&mut world, 6);
    assert_eq!(rejection(&mut world, &lease_without_ttl(100)), text);
    raise(&mut world, 7);
    assert_eq!(rejection(&mut world, &lease_without_ttl(100)), text);
    assert_eq!(rejection(&mut world, &lease_without_ttl(101)), typed);
    for (sequence, expected) in [(100, text), (101, typed)] {
        let stored = stored_reply(&world.rows, session, sequence).unwrap();
        assert_eq!(stored, Some(Reply::Refused(expected)));
    }
}

/// Covers the released texts that were built from the `Display` or `Debug` of other types.
#[test]
fn composed_released_texts_are_unchanged() {
    let blob = BlobId {
        session: SessionId(1),
        counter: 2,
    };
    let chunk = ChunkId {
        lease: LeaseId(3),
        counter: 4,
    };
    let copy = CopyId {
        chunk,
        lease: LeaseId(5),
    };
    let unreliable = Violation::Unreliable {
        vendor: VendorId(9),
        reason: ExclusionReason::Availability {
            parts: 995_000,
            min: 1_000_000,
        },
    };
    let provider = Entity::Named {
        kind: EntityKind::Provider,
        name: "idp".to_owned(),
    };
    let trust_bytes = Quota::PolicyBytes {
        kind: PolicyKind::Trust,
    };
    let cases = [
        (
            Reason::Violation("COLD".to_owned(), unreliable),
            Rejection::Placement(
                "COLD: no room of vendor-9: it was there for 99.5 % of the last days, less than 100 %"
                    .to_owned(),
            ),
        ),
        (
            Reason::Blob(
                blob,
                BlobReason::OutOfOrder {
                    committed: Some(3),
                    first: 5,
                },
            ),
            Rejection::Blob(blob, "goes on at Chunks(3), not 5".to_owned()),
        ),
        (
            Reason::Chunk(ChunkReason::NewCopyState {
                copy,
                state: BadCopyState::Deleting,
            }),
            invalid("copy-3-4@5 comes as Erasing"),
        ),
        (
            Reason::Chunk(ChunkReason::Deleted { chunk }),
            invalid("chunk-3-4 is gone"),
        ),
        (
            Reason::Lease(LeaseReason::ReservationSize { bytes: 0 }),
            invalid("a reservation is of 1 byte to 1.0 EiB, not of 0 bytes"),
        ),
        (
            Reason::Field(FieldReason::Length {
                field: Field::Email,
                bytes: 0,
            }),
            invalid("a mail address of 0 bytes"),
        ),
        (
            Reason::EntityExists(provider),
            Rejection::Identity(IdentityProblem::Exists("oidc-provider with name idp".to_owned())),
        ),
        (
            Reason::Quota(trust_bytes, 7),
            Rejection::Identity(IdentityProblem::Quota(
                "bytes of a trust policy, white space included".to_owned(),
                7,
            )),
        ),
    ];
    for (reason, released) in cases {
        let typed = Rejection::from(reason);
        assert_eq!(typed.clone().at_level(REASONS_LEVEL), typed);
        assert_eq!(typed.at_level(REASONS_LEVEL - 1), released);
    }
    assert_eq!(format_bytes(BUCKET_BYTES_MAX), "1.0 EiB");
}
