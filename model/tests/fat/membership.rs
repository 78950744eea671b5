//! Vendor invitations, enrolment and revocation; metadata node membership, and raising the format level.

use crate::support::{HDD, World, allocate, device, registration};
use ullage_model::cluster_time::ClusterTime;
use ullage_model::codec::{FORMAT_LEVEL, OLDEST_SERVED_LEVEL, encode};
use ullage_model::command::{Command, raise};
use ullage_model::decide::decide;
use ullage_model::fat::query::DeletionPermit;
use ullage_model::fat::rows::{ClusterRow, MemberRow, VendorState};
use ullage_model::fat::{keys, query};
use ullage_model::ids::{Digest, VendorId};
use ullage_model::limits::{ACCESS_TOKEN_TTL_MS, INVITE_MS_MAX, INVITES_MAX, MEMBERS_MAX};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::signature::PublicKey;
use ullage_model::step::LogPosition;
use ullage_model::store::{Change, Column, Read};

const TTL_MS: u64 = 10_000;

fn secret(number: u64) -> Digest {
    Digest::of(&number.to_be_bytes())
}

fn invite(world: &mut World, number: u64) {
    let secret = secret(number);
    let command = Command::Invite {
        secret,
        ttl_ms: TTL_MS,
    };
    assert_eq!(world.decide(&command), Reply::Done);
}

fn enrol(name: &str, number: Option<u64>) -> Command {
    Command::EnrolVendor {
        register: registration(name, "a", vec![device(0, HDD, 100)]),
        invite: number.map(secret),
    }
}

fn enrolled(world: &mut World, name: &str, number: Option<u64>) -> VendorId {
    match world.decide(&enrol(name, number)) {
        Reply::Vendor(vendor) => vendor,
        reply => panic!("{reply:?}"),
    }
}

fn member(node: u64, format_level: u32) -> Command {
    Command::SetMember {
        node,
        address: format!("node-{node}:9310"),
        issuer: PublicKey(Digest::of(&node.to_be_bytes()).0),
        format_level,
    }
}

#[test]
fn invitation_admits_one_vendor_only() {
    let mut world = World::new(1);
    invite(&mut world, 1);
    let first = enrolled(&mut world, "one", Some(1));
    assert!(query::invite(&world.rows, &secret(1)).unwrap().is_none());
    assert_eq!(world.rejected(&enrol("two", Some(1))), Rejection::NotInvited);
    assert_eq!(world.rejected(&enrol("two", None)), Rejection::NotInvited);
    assert_eq!(world.rejected(&enrol("two", Some(2))), Rejection::NotInvited);
    // The same key may enrol again: with the same secret if the response was lost, or years later without
    // one.
    assert_eq!(enrolled(&mut world, "one", Some(1)), first);
    assert_eq!(enrolled(&mut world, "one", None), first);
    invite(&mut world, 3);
    assert_eq!(enrolled(&mut world, "one", Some(3)), first);
    let second = enrolled(&mut world, "two", Some(3));
    assert_ne!(
        second, first,
        "an enrolled vendor should not consume an invitation"
    );
}

#[test]
fn rejected_enrolment_does_not_consume_the_invitation() {
    let mut world = World::new(1);
    invite(&mut world, 1);
    world.vendor("taken", "a", 1);
    let mut register = registration("one", "a", vec![]);
    register.name = "taken".to_owned();
    let same_name = Command::EnrolVendor {
        register,
        invite: Some(secret(1)),
    };
    assert_eq!(
        world.rejected(&same_name),
        Rejection::VendorNameTaken("taken".to_owned())
    );
    enrolled(&mut world, "one", Some(1));
}

#[test]
fn invitation_expires_and_is_deleted() {
    let mut world = World::new(1);
    invite(&mut world, 1);
    world.advance_time(TTL_MS - 1);
    invite(&mut world, 2);
    world.advance_time(1);
    assert!(query::invite(&world.rows, &secret(1)).unwrap().is_none());
    assert_eq!(world.rejected(&enrol("one", Some(1))), Rejection::NotInvited);
    enrolled(&mut world, "one", Some(2));
    // The invitation has expired, but no tick has deleted it yet.
    invite(&mut world, 3);
    let mut rows = world.rows.clone();
    let later = query::cluster_time(&rows).unwrap().plus(TTL_MS);
    rows.apply([Change {
        column: Column::System,
        key: keys::CLUSTER_TIME.into(),
        value: Some(encode(&later)),
    }]);
    let at = LogPosition {
        index: 1000,
        cluster_time: later,
    };
    let decision = decide(&rows, at, &enrol("two", Some(3))).unwrap();
    assert_eq!(decision.reply, Reply::Refused(Rejection::NotInvited));
}

#[test]
fn invitations_are_limited_in_ttl_and_number() {
    let mut world = World::new(1);
    world.skip_invariants = true;
    for life_ms in [0, INVITE_MS_MAX + 1] {
        let secret = secret(0);
        let rejection = world.rejected(&Command::Invite {
            secret,
            ttl_ms: life_ms,
        });
        assert!(matches!(rejection, Rejection::Invalid(_)));
    }
    for number in 0..INVITES_MAX as u64 {
        invite(&mut world, number);
    }
    for number in [0, INVITES_MAX as u64] {
        let secret = secret(number);
        let rejection = world.rejected(&Command::Invite {
            secret,
            ttl_ms: TTL_MS,
        });
        assert!(matches!(rejection, Rejection::Invalid(_)));
    }
    world.advance_time(TTL_MS);
    while !query::invites(&world.rows, |_| true, 1).unwrap().is_empty() {
        world.advance_time(1);
    }
    let rejection = Command::Invite {
        secret: secret(0),
        ttl_ms: TTL_MS,
    };
    assert_eq!(
        World::default().rejected(&rejection),
        Rejection::Cluster("not initialised yet".to_owned())
    );
}

#[test]
fn revocation_is_permanent() {
    let mut world = World::new(1);
    let vendor = world.vendor("one", "a", 100);
    let session = world.session();
    world.lease(session, &[vendor], 60);
    for _ in 0..2 {
        assert_eq!(world.decide(&Command::RevokeVendor { vendor }), Reply::Done);
    }
    assert_eq!(query::revoked(&world.rows).unwrap(), [vendor]);
    let revoked = Rejection::VendorRevoked(vendor);
    let register = registration("one", "a", vec![]);
    invite(&mut world, 1);
    for command in [
        Command::RegisterVendor(register.clone()),
        Command::EnrolVendor {
            register,
            invite: Some(secret(1)),
        },
        Command::SetVendorState {
            vendor,
            state: VendorState::Healthy,
        },
        Command::UpdateDevices {
            vendor,
            devices: vec![],
        },
    ] {
        assert_eq!(world.rejected(&command), revoked);
    }
    let rejection = world.submit_rejected(session, allocate(&[vendor], 10));
    assert!(matches!(rejection, Rejection::Placement(_)));
    let unknown = VendorId(99);
    let missing = Rejection::NoSuchVendor(unknown);
    assert_eq!(
        world.rejected(&Command::RevokeVendor { vendor: unknown }),
        missing
    );
    let other = world.vendor("two", "a", 100);
    let state = VendorState::Revoked;
    let rejection = world.rejected(&Command::SetVendorState { vendor: other, state });
    assert!(
        matches!(rejection, Rejection::Invalid(_)),
        "`SetVendorState` must not revoke a vendor"
    );
}

#[test]
fn removed_member_stays_an_issuer_until_its_access_tokens_expire() {
    let mut world = World::new(1);
    for node in [1, 2] {
        assert_eq!(world.decide(&member(node, FORMAT_LEVEL)), Reply::Done);
    }
    assert_eq!(query::issuers(&world.rows).unwrap().len(), 2);
    for _ in 0..2 {
        assert_eq!(world.decide(&Command::RemoveMember { node: 2 }), Reply::Done);
        assert_eq!(query::issuers(&world.rows).unwrap().len(), 2);
        world.advance_time(ACCESS_TOKEN_TTL_MS / 2);
    }
    world.advance_time(ACCESS_TOKEN_TTL_MS);
    assert_eq!(query::issuers(&world.rows).unwrap().len(), 2);
    world.advance_time(1);
    assert_eq!(query::issuers(&world.rows).unwrap().len(), 1);
    assert!(query::member(&world.rows, 2).unwrap().is_none());
    assert_eq!(world.decide(&Command::RemoveMember { node: 9 }), Reply::Done);
    // A member that rejoins is not deleted.
    world.decide(&Command::RemoveMember { node: 1 });
    world.decide(&member(1, FORMAT_LEVEL));
    world.advance_time(3 * ACCESS_TOKEN_TTL_MS);
    let row = query::member(&world.rows, 1).unwrap().unwrap();
    assert_eq!((row.left, row.address.as_str()), (None, "node-1:9310"));
}

#[test]
fn limits_member_count_and_rejects_outdated_release() {
    let mut world = World::new(1);
    world.skip_invariants = true;
    assert_eq!(world.decide(&member(0, FORMAT_LEVEL)), Reply::Done);
    assert_eq!(
        world.decide(&Command::RaiseFormat { to: FORMAT_LEVEL }),
        Reply::Done
    );
    let old = world.rejected(&member(1, FORMAT_LEVEL - 1));
    assert!(matches!(old, Rejection::Invalid(_)), "{old:?}");
    for node in 0..MEMBERS_MAX as u64 {
        assert_eq!(world.decide(&member(node, FORMAT_LEVEL)), Reply::Done);
    }
    let too_many = world.rejected(&member(MEMBERS_MAX as u64, FORMAT_LEVEL));
    assert!(matches!(too_many, Rejection::Invalid(_)), "{too_many:?}");
    assert_eq!(
        world.decide(&member(0, FORMAT_LEVEL + 1)),
        Reply::Done,
        "an existing member can be updated at the limit"
    );
    let uninitialised = World::default().rejected(&member(1, FORMAT_LEVEL));
    assert!(matches!(uninitialised, Rejection::Cluster(_)));
}

#[test]
fn format_level_is_raised_only_when_every_member_supports_it() {
    let mut world = World::new(1);
    let before = query::cluster(&world.rows).unwrap().unwrap();
    assert_eq!(
        before.format_level, 1,
        "a new cluster starts at level 1 in every release"
    );
    let raised = ClusterRow {
        format_level: FORMAT_LEVEL,
        ..before.clone()
    };
    let raise = Command::RaiseFormat { to: FORMAT_LEVEL };
    assert!(
        matches!(world.rejected(&raise), Rejection::Invalid(_)),
        "no member has reported its format level"
    );
    world.decide(&member(1, FORMAT_LEVEL));
    world.decide(&member(2, FORMAT_LEVEL - 1));
    assert!(matches!(world.rejected(&raise), Rejection::Invalid(_)));
    world.decide(&Command::RemoveMember { node: 2 });
    for _ in 0..2 {
        assert_eq!(world.decide(&raise), Reply::Done);
        assert_eq!(query::cluster(&world.rows).unwrap().unwrap(), raised);
    }
    let lower = Command::RaiseFormat { to: FORMAT_LEVEL - 1 };
    assert!(matches!(world.rejected(&lower), Rejection::Invalid(_)));
    // All members report a level that this release does not support, so `decide` must fail.
    world.decide(&member(1, FORMAT_LEVEL + 1));
    let at = LogPosition {
        index: world.index + 1,
        cluster_time: ClusterTime(0),
    };
    let beyond = Command::RaiseFormat { to: FORMAT_LEVEL + 1 };
    assert!(decide(&world.rows, at, &beyond).is_err());
    // It must also fail on every command once another node has raised the level that far.
    let later = ClusterRow {
        format_level: FORMAT_LEVEL + 1,
        ..before
    };
    world.rows.apply([Change {
        column: Column::System,
        key: keys::CLUSTER.into(),
        value: Some(encode(&later)),
    }]);
    assert!(
        decide(
            &world.rows,
            at,
            &Command::CollectGarbage {
                permit: DeletionPermit::ALL
            }
        )
        .is_err()
    );
}

#[test]
fn rows_are_written_in_the_layout_of_the_clusters_format_level() {
    let mut world = World::new(1);
    let member_row = MemberRow {
        node: 1,
        address: "node-1:9310".to_owned(),
        issuer: PublicKey([1; 32]),
        format_level: FORMAT_LEVEL,
        left: None,
        release: "9.8.7".to_owned(),
    };
    for (level, release) in [(1, ""), (2, "9.8.7")] {
        assert_eq!(
            world.decide(&Command::SetMemberRow(member_row.clone())),
            Reply::Done
        );
        let stored = world.rows.get(Column::System, &keys::member(1)).unwrap().unwrap();
        assert_eq!(
            u32::from(stored[0]),
            level,
            "layout of the row at format level {level}"
        );
        assert_eq!(query::member(&world.rows, 1).unwrap().unwrap().release, release);
        world.decide(&Command::RaiseFormat { to: 2 });
    }
}

/// Applies the steps that the leader `node` takes, but at most `limit`, and returns the resulting level.
fn raise_as(world: &mut World, node: u64, limit: usize) -> u32 {
    let leader = MemberRow {
        node,
        address: format!("metad-{node}:9310"),
        issuer: PublicKey([1; 32]),
        format_level: FORMAT_LEVEL,
        left: None,
        release: "new".to_owned(),
    };
    for _ in 0..limit {
        match raise::next_step_to_serve(&world.rows, &leader, FORMAT_LEVEL).unwrap() {
            Some(command) => assert_eq!(world.decide(&command), Reply::Done),
            None => break,
        }
    }
    query::cluster(&world.rows).unwrap().unwrap().format_level
}

#[test]
fn another_leader_completes_an_interrupted_raise_from_every_old_level() {
    for level in 1..OLDEST_SERVED_LEVEL {
        for steps in 0..=4 {
            let mut world = World::new(1);
            for node in 1..=3 {
                assert_eq!(world.decide(&member(node, level)), Reply::Done);
            }
            assert_eq!(world.decide(&Command::RaiseFormat { to: level }), Reply::Done);
            world.vendor("oak", "a", 100);
            raise_as(&mut world, 1, steps);
            assert_eq!(
                raise_as(&mut world, 2, 4),
                OLDEST_SERVED_LEVEL,
                "from level {level} after {steps} steps"
            );
        }
    }
}

#[test]
fn new_store_gets_the_newest_level_unless_a_member_runs_the_previous_release() {
    assert_eq!(raise_as(&mut World::new(1), 1, 2), FORMAT_LEVEL);
    let mut mixed = World::new(1);
    assert_eq!(mixed.decide(&member(2, OLDEST_SERVED_LEVEL)), Reply::Done);
    assert_eq!(raise_as(&mut mixed, 1, 4), OLDEST_SERVED_LEVEL);
}
