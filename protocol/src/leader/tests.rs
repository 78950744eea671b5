use super::{
    ADDRESSES_MAX, ATTEMPT_MS, Attempts, CallFailure, LONG_ATTEMPT_MS, MetadAddresses, NextAttempt,
    RetryPolicy,
};
use crate::calls;
use crate::members::{Member, MembersReply};
use crate::metad::MetadError;
use ullage_model::rejection::Rejection;

fn three() -> MetadAddresses {
    MetadAddresses::new(["a", "b", "c"].map(str::to_owned))
}

fn not_sent() -> CallFailure {
    CallFailure::NotSent("refused".to_owned())
}

/// Returns the address, the delay and the timeout of a call.
#[track_caller]
fn expect_call(next: NextAttempt) -> (String, u64, u64) {
    match next {
        NextAttempt::Call {
            address,
            after_ms,
            within_ms,
        } => (address, after_ms, within_ms),
        NextAttempt::Fail(error) => panic!("expected another attempt, but the call failed: {error}"),
    }
}

#[test]
fn forwarded_call_makes_client_prefer_leader() {
    let mut known = three();
    known.forwarded_to("c");
    assert_eq!(known.first(), Some("c"));
    known.forwarded_to("new");
    assert_eq!(
        known.first(),
        Some("new"),
        "an unknown leader address should be learned"
    );
    // An address that failed for this client is not preferred on another node's advice until it has
    // responded.
    let mut attempts = Attempts::new(RetryPolicy::Never, 60_000);
    expect_call(attempts.first(&known));
    expect_call(attempts.failed(&mut known, "new", not_sent(), 0, 0));
    known.responded("a");
    known.forwarded_to("new");
    assert_eq!(known.first(), Some("a"));
    known.responded("new");
    known.responded("a");
    known.forwarded_to("new");
    assert_eq!(known.first(), Some("new"));
}

#[test]
fn tries_all_addresses_without_delay_and_backs_off_between_rounds() {
    let (mut known, mut attempts) = (three(), Attempts::new(RetryPolicy::Never, 60_000));
    let mut at = expect_call(attempts.first(&known)).0;
    let mut order = vec![at.clone()];
    let mut pauses = Vec::new();
    for elapsed in 0..18 {
        let (address, after, _) =
            expect_call(attempts.failed(&mut known, &at, not_sent(), elapsed, u64::MAX));
        if after > 0 {
            pauses.push(after);
        }
        order.push(address.clone());
        at = address;
    }
    assert_eq!(order[..6].concat(), "abcabc");
    assert_eq!(pauses.len(), 6);
    assert!(pauses.windows(2).all(|pair| pair[0] <= pair[1]), "{pauses:?}");
    assert!((25..=50).contains(&pauses[0]));
    assert!(pauses[5] <= 800);
}

#[test]
fn prefers_the_leader_until_it_fails() {
    let mut known = three();
    known.forwarded_to("c");
    known.responded("a");
    known.responded("nobody");
    assert_eq!(known.first(), Some("c"));
    let mut attempts = Attempts::new(RetryPolicy::Never, 1000);
    let next = attempts.failed(&mut known, "c", not_sent(), 0, 0);
    assert_eq!(expect_call(next).0, "a");
    assert_eq!(
        known.first(),
        Some("a"),
        "other calls should also skip the failed address"
    );
}

#[test]
fn follows_leader_hint_immediately_but_not_in_a_loop() {
    let (mut known, mut attempts) = (three(), Attempts::new(RetryPolicy::Never, 1000));
    let leads = |leader: &str| CallFailure::NotLeader(Some(leader.to_owned()));
    assert_eq!(
        expect_call(attempts.failed(&mut known, "a", leads("c"), 0, 0)).0,
        "c"
    );
    assert_eq!(
        expect_call(attempts.failed(&mut known, "c", leads("a"), 0, 0)).0,
        "b"
    );
    let next = expect_call(attempts.failed(&mut known, "b", CallFailure::NotLeader(None), 0, 0));
    assert!(next.1 > 0, "the client should back off during an election");
    let (mut known, mut attempts) = (three(), Attempts::new(RetryPolicy::Never, 1000));
    let next = attempts.failed(&mut known, "a", leads("new"), 0, 0);
    assert_eq!(
        expect_call(next).0,
        "new",
        "an unknown leader address should be called"
    );
    assert_eq!(known.known().len(), 4);
}

#[test]
fn retries_unknown_outcome_only_for_idempotent_routes() {
    let lost = || CallFailure::Unknown("the connection broke".to_owned());
    for spec in [calls::SUBMIT.spec, calls::OPERATE.spec, calls::MEMBERS.spec] {
        for failure in [lost(), CallFailure::Status(500, String::new())] {
            let mut attempts = Attempts::new(spec.retry, 1000);
            let next = attempts.failed(&mut three(), "a", failure, 0, 0);
            assert!(
                matches!(next, NextAttempt::Fail(MetadError::Unknown(_))),
                "{spec:?}: {next:?}"
            );
        }
        let mut attempts = Attempts::new(spec.retry, 1000);
        for failure in [
            not_sent(),
            CallFailure::Unavailable(String::new()),
            CallFailure::Status(503, String::new()),
        ] {
            expect_call(attempts.failed(&mut three(), "a", failure, 0, 0));
        }
    }
    for spec in [
        calls::QUERY.spec,
        calls::SESSION_RENEW.spec,
        calls::RESOLVE.spec,
        calls::HEARTBEAT.spec,
    ] {
        let mut attempts = Attempts::new(spec.retry, 1000);
        let next = attempts.failed(&mut three(), "a", lost(), 0, 0);
        assert_eq!(expect_call(next).0, "b", "{spec:?}");
    }
}

#[test]
fn reports_unknown_outcome_if_any_attempt_may_have_taken_effect() {
    let mut attempts = Attempts::new(RetryPolicy::Idempotent, 1000);
    attempts.failed(&mut three(), "a", CallFailure::Unknown("lost".to_owned()), 0, 0);
    let next = attempts.failed(&mut three(), "b", not_sent(), 1000, 0);
    assert_eq!(next, NextAttempt::Fail(MetadError::Unknown("lost".to_owned())));
    let mut attempts = Attempts::new(RetryPolicy::ReadOnly, 1000);
    attempts.failed(&mut three(), "a", CallFailure::Unknown("lost".to_owned()), 0, 0);
    let next = attempts.failed(&mut three(), "b", not_sent(), 1000, 0);
    assert!(
        matches!(next, NextAttempt::Fail(MetadError::Unavailable(_))),
        "{next:?}"
    );
}

#[test]
fn attempt_timeout_is_limited_by_policy_and_call_timeout() {
    let known = three();
    let within = |policy, timeout| expect_call(Attempts::new(policy, timeout).first(&known)).2;
    assert_eq!(within(RetryPolicy::ReadOnly, 60_000), ATTEMPT_MS);
    assert_eq!(within(RetryPolicy::Slow, 60_000), LONG_ATTEMPT_MS);
    assert_eq!(within(RetryPolicy::Never, 60_000), 60_000);
    assert_eq!(within(RetryPolicy::Idempotent, 10), 10);
    let mut attempts = Attempts::new(RetryPolicy::Never, 1000);
    let next = attempts.failed(&mut three(), "a", not_sent(), 990, 0);
    assert_eq!(expect_call(next).2, 10);
    let next = attempts.failed(&mut three(), "b", not_sent(), 1000, 0);
    assert!(matches!(next, NextAttempt::Fail(MetadError::Unavailable(_))));
}

#[test]
fn does_not_retry_rejection_or_overload() {
    let failed =
        |failure| Attempts::new(RetryPolicy::ReadOnly, 1000).failed(&mut three(), "a", failure, 0, 0);
    assert_eq!(
        failed(CallFailure::Overloaded),
        NextAttempt::Fail(MetadError::Overloaded)
    );
    for status in [400, 401, 403, 413] {
        let next = failed(CallFailure::Status(status, "no".to_owned()));
        assert!(
            matches!(
                next,
                NextAttempt::Fail(MetadError::Refused(Rejection::Invalid(_)))
            ),
            "{next:?}"
        );
    }
    let response = MetadError::NoSpace("full".to_owned());
    assert_eq!(CallFailure::of(response.clone()), Err(response));
    assert!(matches!(
        Attempts::new(RetryPolicy::ReadOnly, 1000).first(&MetadAddresses::new([])),
        NextAttempt::Fail(MetadError::Unavailable(_))
    ));
}

#[test]
fn membership_replaces_learned_addresses_and_keeps_configured_ones() {
    let member = |address: &str, leads| Member {
        node: 1,
        address: address.to_owned(),
        voter: true,
        leads,
        matched_index: None,
        silent_ms: None,
        ..Member::default()
    };
    let mut known = three();
    known.learn(&MembersReply {
        members: vec![member("b", false), member("d", true)],
        ..MembersReply::default()
    });
    assert_eq!(known.known(), ["b", "d", "a", "c"]);
    assert_eq!(known.first(), Some("d"));
    known.learn(&MembersReply {
        members: vec![member("b", false), member("e", false)],
        ..MembersReply::default()
    });
    assert_eq!(
        known.known(),
        ["b", "e", "a", "c"],
        "the address of a former member should be dropped"
    );
    assert_eq!(known.first(), Some("b"));
    let many = (0..2 * ADDRESSES_MAX).map(|number| number.to_string());
    assert_eq!(MetadAddresses::new(many).known().len(), ADDRESSES_MAX);
}

#[test]
fn timeout_reports_why_a_node_is_unavailable_whichever_was_tried_last() {
    for last in [not_sent(), CallFailure::NotLeader(None)] {
        let (mut known, mut attempts) = (three(), Attempts::new(RetryPolicy::ReadOnly, 1000));
        let stated = CallFailure::Unavailable("no mirror".to_owned());
        expect_call(attempts.failed(&mut known, "a", stated, 0, 0));
        let next = attempts.failed(&mut known, "b", last, 1000, 0);
        assert!(matches!(next, NextAttempt::Fail(MetadError::Unavailable(reason)) if reason == "no mirror"));
    }
}
