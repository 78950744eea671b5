//! Sessions: exactly one decision per sequence number, the sequence window, the end of a session, and the
//! removal of old outcomes.

use crate::support::{World, allocate, blob, chunk};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::query;
use ullage_model::fat::rows::{LeaseState, SessionState};
use ullage_model::ids::{SessionId, VendorId};
use ullage_model::limits::{OUTCOME_KEPT_MS, OUTCOMES_PER_RENEWAL, SESSION_MS, SESSION_WINDOW, SESSIONS_MAX};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::store::{Column, Direction, KeyRange, Read};

fn fixture() -> (World, VendorId, SessionId) {
    let mut world = World::new(1);
    let vendor = world.vendor("one", "a", 1 << 20);
    let session = world.session();
    (world, vendor, session)
}

fn numbered(session: SessionId, sequence: u64, command: SessionCommand) -> Command {
    Command::InSession {
        session,
        sequence,
        command,
    }
}

fn renew(session: SessionId, acknowledged_below: u64) -> Command {
    Command::RenewSession {
        session,
        acknowledged_below,
        observed_index: 0,
    }
}

fn outcomes(world: &World) -> usize {
    let mut counted = 0;
    let all = KeyRange::all();
    let count = &mut |_: &[u8], _: &[u8]| {
        counted += 1;
        std::ops::ControlFlow::Continue(())
    };
    world
        .rows
        .scan(Column::Outcomes, &all, Direction::Forward, count)
        .unwrap();
    counted
}

#[test]
fn reconnecting_gateway_replaces_its_old_session() {
    let (mut world, vendor, bystander) = fixture();
    let mut open = |instance| {
        let gateway = "g".to_owned();
        match world.decide(&Command::OpenSession { gateway, instance }) {
            Reply::Session(session) => session,
            other => panic!("{other:?}"),
        }
    };
    let [first, other, second] = [7, 8, 7].map(&mut open);
    let live = |session| ullage_model::fat::session::is_live(&world.rows, session).unwrap();
    assert_eq!(
        [bystander, first, other, second].map(live),
        [true, false, true, true]
    );
    let late = numbered(first, 0, allocate(&[vendor], 100));
    assert_eq!(world.rejected(&late), Rejection::SessionGone);
}

#[test]
fn repeated_sequence_returns_the_same_reply_and_changes_nothing() {
    let (mut world, vendor, session) = fixture();
    let command = numbered(session, 3, allocate(&[vendor], 100));
    let first = world.decide(&command);
    assert!(matches!(first, Reply::Lease { .. }));
    assert_eq!(world.decide(&command), first);
    // This holds even for a different command, because the sequence number identifies the decision.
    assert_eq!(world.decide(&numbered(session, 3, allocate(&[vendor], 7))), first);
    assert_eq!(world.space(vendor).leased, 100);
}

#[test]
fn rejections_are_stored_as_outcomes() {
    let (mut world, vendor, session) = fixture();
    let command = numbered(session, 0, allocate(&[vendor], 1 << 30));
    let rejected = world.decide(&command);
    assert!(matches!(rejected, Reply::Refused(Rejection::NoSpace { .. })));
    let devices = vec![crate::support::device(0, crate::support::HDD, 1 << 40)];
    world.decide(&Command::UpdateDevices { vendor, devices });
    assert_eq!(world.decide(&command), rejected);
    assert_eq!(world.decide(&Command::Resolve { session, sequence: 0 }), rejected);
}

#[test]
fn sequence_resolved_as_abandoned_is_never_decided() {
    let (mut world, vendor, session) = fixture();
    let resolve = Command::Resolve { session, sequence: 5 };
    assert_eq!(world.decide(&resolve), Reply::Abandoned);
    assert_eq!(world.decide(&resolve), Reply::Abandoned);
    let late = numbered(session, 5, allocate(&[vendor], 1));
    assert_eq!(world.rejected(&late), Rejection::SequenceAbandoned(5));
    assert_eq!(world.decide(&resolve), Reply::Abandoned);
    assert_eq!(world.space(vendor).leased, 0);
}

#[test]
fn rejects_sequences_outside_the_window() {
    let (mut world, vendor, session) = fixture();
    let beyond = numbered(session, SESSION_WINDOW, allocate(&[vendor], 1));
    assert_eq!(world.rejected(&beyond), Rejection::WindowFull);
    let resolve = Command::Resolve {
        session,
        sequence: SESSION_WINDOW,
    };
    assert_eq!(world.rejected(&resolve), Rejection::WindowFull);
    assert_eq!(world.decide(&renew(session, 1)), Reply::Done);
    assert!(matches!(world.decide(&beyond), Reply::Lease { .. }));
    let below = numbered(session, 0, allocate(&[vendor], 1));
    assert_eq!(world.rejected(&below), Rejection::SequenceForgotten(0));
    let resolve = Command::Resolve { session, sequence: 0 };
    assert_eq!(world.rejected(&resolve), Rejection::SequenceForgotten(0));
    // A delayed renewal does not move the window back.
    assert_eq!(world.decide(&renew(session, 0)), Reply::Done);
    assert_eq!(world.rejected(&below), Rejection::SequenceForgotten(0));
}

#[test]
fn old_outcomes_are_removed_in_bounded_steps() {
    let (mut world, _, session) = fixture();
    world.skip_invariants = true;
    let count = OUTCOMES_PER_RENEWAL as u64 + 10;
    for sequence in 0..count {
        world.decide(&Command::Resolve { session, sequence });
    }
    world.skip_invariants = false;
    assert_eq!(world.decide(&renew(session, count)), Reply::Done);
    assert_eq!(outcomes(&world), 10);
    assert_eq!(
        world.rejected(&Command::Resolve {
            session,
            sequence: count - 1
        }),
        { Rejection::SequenceForgotten(count - 1) }
    );
    assert_eq!(world.decide(&renew(session, 0)), Reply::Done);
    assert_eq!(outcomes(&world), 0);
}

#[test]
fn session_never_stores_more_than_one_window_of_outcomes() {
    let (mut world, _, session) = fixture();
    world.skip_invariants = true;
    for sequence in 0..3 * SESSION_WINDOW {
        if sequence % SESSION_WINDOW == 0 {
            assert_eq!(world.decide(&renew(session, sequence)), Reply::Done);
        }
        world.decide(&Command::Resolve { session, sequence });
    }
    world.skip_invariants = false;
    assert!(outcomes(&world) as u64 <= SESSION_WINDOW);
    world.advance_time(1);
}

#[test]
fn ended_session_returns_stored_outcomes_but_rejects_new_commands() {
    let (mut world, vendor, session) = fixture();
    let decided = numbered(session, 0, allocate(&[vendor], 100));
    let reply = world.decide(&decided);
    assert_eq!(world.decide(&Command::EndSession { session }), Reply::Done);
    assert_eq!(world.decide(&Command::EndSession { session }), Reply::Done);
    assert_eq!(world.decide(&decided), reply);
    assert_eq!(world.decide(&Command::Resolve { session, sequence: 0 }), reply);
    let fresh = numbered(session, 1, allocate(&[vendor], 1));
    assert_eq!(world.rejected(&fresh), Rejection::SessionGone);
    assert_eq!(
        world.decide(&Command::Resolve { session, sequence: 1 }),
        Reply::Abandoned
    );
    assert_eq!(world.rejected(&renew(session, 0)), Rejection::SessionGone);
    let unknown = SessionId(77);
    for command in [
        renew(unknown, 0),
        Command::EndSession { session: unknown },
        Command::Resolve {
            session: unknown,
            sequence: 0,
        },
        numbered(unknown, 0, allocate(&[vendor], 1)),
    ] {
        assert_eq!(world.rejected(&command), Rejection::SessionGone);
    }
}

#[test]
fn ending_a_session_frees_all_its_space() {
    let (mut world, vendor, session) = fixture();
    let other = world.session();
    let kept = world.lease(other, &[vendor], 10);
    let lease = world.lease(session, &[vendor], 100_000);
    for counter in 0..3 {
        let chunks = vec![chunk(lease, u32::try_from(counter).unwrap(), 100, &[vendor])];
        let slice = world.slice(blob(session, counter), 0, chunks);
        assert_eq!(world.submit(session, slice), Reply::Done);
    }
    let alive = world.rejected(&Command::AbandonStep { session });
    assert!(matches!(alive, Rejection::Invalid(_)));
    world.decide(&Command::EndSession { session });
    world.abandon(session);
    assert_eq!(
        query::lease(&world.rows, lease).unwrap().unwrap().state,
        LeaseState::Closing
    );
    assert_eq!(
        query::lease(&world.rows, kept).unwrap().unwrap().state,
        LeaseState::Open
    );
    world.collect_garbage();
    world.acknowledge_deletions(vendor);
    world.confirm_closes(vendor);
    let space = world.space(vendor);
    assert_eq!((space.leased, space.used, space.deleting), (10, 0, 0));
}

#[test]
fn idle_session_expires_and_is_removed_after_the_outcome_retention_period() {
    let (mut world, vendor, session) = fixture();
    let decided = numbered(session, 0, allocate(&[vendor], 100));
    let reply = world.decide(&decided);
    world.advance_time(SESSION_MS);
    assert_eq!(
        query::session(&world.rows, session).unwrap().unwrap().state,
        SessionState::Live
    );
    world.advance_time(1);
    let ended = SessionState::Ended { at: world.now() };
    assert_eq!(
        query::session(&world.rows, session).unwrap().unwrap().state,
        ended
    );
    world.advance_time(OUTCOME_KEPT_MS);
    assert_eq!(world.decide(&decided), reply);
    world.abandon(session);
    world.advance_time(1);
    assert_eq!(query::session(&world.rows, session).unwrap(), None);
    assert_eq!(outcomes(&world), 0);
    assert_eq!(world.rejected(&decided), Rejection::SessionGone);
    // The vendor confirms the close late, after the lease has outlived its session.
    world.confirm_closes(vendor);
    assert_eq!(world.space(vendor).leased, 0);
}

#[test]
fn session_with_building_blobs_is_not_removed() {
    let (mut world, vendor, session) = fixture();
    let lease = world.lease(session, &[vendor], 10_000);
    let slice = world.slice(blob(session, 0), 0, vec![chunk(lease, 0, 1, &[vendor])]);
    assert_eq!(world.submit(session, slice), Reply::Done);
    world.advance_time(SESSION_MS + 1);
    world.advance_time(OUTCOME_KEPT_MS + 1);
    world.advance_time(1);
    assert!(query::session(&world.rows, session).unwrap().is_some());
    world.abandon(session);
    world.advance_time(1);
    assert_eq!(query::session(&world.rows, session).unwrap(), None);
}

#[test]
fn number_of_sessions_is_limited() {
    let (mut world, _, _) = fixture();
    world.skip_invariants = true;
    for _ in 1..SESSIONS_MAX {
        world.session();
    }
    let more = world.rejected(&Command::OpenSession {
        gateway: String::new(),
        instance: 0,
    });
    assert!(matches!(more, Rejection::Invalid(_)));
}
