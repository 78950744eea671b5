//! Limits on how much space users may reserve for themselves.

use super::{
    ANNA, BERT, CHUNKS, HOUR, ROOT, choose_vendors, chunk_space, new_cluster, new_reservation, reserve,
    set_default_limit,
};
use crate::fixture::raise_to;
use crate::support::{World, class};
use ullage_model::cluster_time::WallTime;
use ullage_model::command::SessionCommand;
use ullage_model::fat::reservation::NewReservation;
use ullage_model::ids::SessionId;
use ullage_model::levels::{FEATURES_LEVEL, LIMITS_LEVEL};
use ullage_model::limits::CHUNK_BYTES_MIN;
use ullage_model::namespace::tenant_limits::{LimitsCommand, ReservationLimit};
use ullage_model::rejection::{LimitProblem, Rejection};
use ullage_model::reply::Reply;

const HALF: u32 = 500_000;

fn try_reserve(world: &mut World, session: SessionId, new: NewReservation) -> Result<(), Rejection> {
    let rows = choose_vendors(world, &new).rows;
    match world.submit(session, SessionCommand::Reserve { new, rows }) {
        Reply::Reservation(_) => Ok(()),
        Reply::Refused(rejection) => Err(rejection),
        other => panic!("{other:?}"),
    }
}

#[test]
fn new_store_has_a_default_limit_and_upgraded_store_has_none() {
    let half = Err(Rejection::Limit(LimitProblem::ReservedShare(HALF)));
    for (levels, expected) in [
        (&[LIMITS_LEVEL][..], half),
        (&[FEATURES_LEVEL], Ok(())),
        (&[FEATURES_LEVEL, LIMITS_LEVEL], Ok(())),
    ] {
        let mut world = World::with_class(class(1, 0));
        for level in levels {
            raise_to(&mut world, *level);
        }
        world.vendor("v", "a", CHUNKS * chunk_space());
        let session = world.session();
        assert_eq!(
            try_reserve(&mut world, session, new_reservation(ANNA, 60)),
            expected,
            "{levels:?}"
        );
    }
}

#[test]
fn share_limit_applies_to_the_space_that_the_class_can_still_use() {
    // With two copies, the large vendor's surplus cannot be used.
    let (mut world, _, session) = new_cluster(class(2, 0), &["a"]);
    world.vendor("large", "b", 100 * CHUNKS * chunk_space());
    set_default_limit(&mut world, session, ReservationLimit::ShareOfFree(HALF));
    let half = Err(Rejection::Limit(LimitProblem::ReservedShare(HALF)));
    assert_eq!(try_reserve(&mut world, session, new_reservation(ANNA, 40)), half);
    reserve(&mut world, session, new_reservation(ANNA, 20));
    assert_eq!(
        try_reserve(&mut world, session, new_reservation(ANNA, 20)),
        half,
        "the limit must apply to the sum of the reservations"
    );

    // Another account gets half of what is left, not half of the capacity.
    let other = crate::epochs::create_identity(&mut world, None, "other");
    assert_eq!(try_reserve(&mut world, session, new_reservation(other, 25)), half);
    reserve(&mut world, session, new_reservation(other, 15));
}

#[test]
fn operators_own_reservations_do_not_count_against_the_first_account() {
    let (mut world, _, session) = new_cluster(class(1, 0), &["a"]);
    set_default_limit(&mut world, session, ReservationLimit::Bytes(10 * CHUNK_BYTES_MIN));
    reserve(&mut world, session, new_reservation(ROOT, 10));
    assert_eq!(
        try_reserve(&mut world, session, new_reservation(ANNA, 10)),
        Ok(())
    );
}

#[test]
fn only_the_operator_can_create_or_extend_a_reservation_above_the_limit() {
    let (mut world, _, session) = new_cluster(class(1, 0), &["a"]);
    let limit = 10 * CHUNK_BYTES_MIN;
    set_default_limit(&mut world, session, ReservationLimit::Bytes(limit));
    let total = 11 * CHUNK_BYTES_MIN;
    let exceeded = Rejection::Limit(LimitProblem::ReservedBytes { total, limit });
    let first = reserve(&mut world, session, new_reservation(ANNA, 10));
    // Neither user was created by the operator, so they share their account's limit.
    assert_eq!(
        try_reserve(&mut world, session, new_reservation(BERT, 1)),
        Err(exceeded.clone())
    );

    let new = new_reservation(ANNA, 1);
    let rows = choose_vendors(&world, &new).rows;
    let by_operator = SessionCommand::Limits(Box::new(LimitsCommand::ReserveAsOperator { new, rows }));
    let Reply::Reservation(reservation) = world.submit(session, by_operator) else {
        panic!("the operator's reservation was rejected");
    };
    let extend = |user, hours: u64| SessionCommand::ExtendReservation {
        user,
        reservation,
        ttl_ms: hours * HOUR,
        now: WallTime(1),
    };
    assert_eq!(world.submit_rejected(session, extend(ANNA, 2)), exceeded);
    assert!(matches!(
        world.submit(session, extend(ROOT, 2)),
        Reply::Deadline(_)
    ));
    let give_back = SessionCommand::ReturnReservation {
        user: ANNA,
        reservation: first,
    };
    assert_eq!(world.submit(session, give_back), Reply::Done);
    assert!(matches!(
        world.submit(session, extend(ANNA, 3)),
        Reply::Deadline(_)
    ));
}
