//! The layouts of account quotas, reservation limits, rate limits, sign-outs, and the last use of access keys.

use crate::{SESSION, check};
use std::num::NonZeroU64;
use ullage_model::cluster_time::WallTime;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::reservation::NewReservation;
use ullage_model::ids::{AccountId, UserId, VendorId};
use ullage_model::namespace::identity::{
    AccountSummary, IdentityQuery, IdentityResponse, KeyUseRow, SignOutsRow,
};
use ullage_model::namespace::rows::LimitScope;
use ullage_model::namespace::tenant_limits::reservations::ReservationLimitRow;
use ullage_model::namespace::tenant_limits::{
    AccountQuotaRow, LimitsCommand, LimitsQuery, LimitsResponse, RateLimitRow, ReservationLimit,
};
use ullage_model::query::{Query, QueryResponse};
use ullage_model::rejection::{LimitProblem, Rejection};
use ullage_model::reply::Reply;
use ullage_protocol::metad::{QueryReply, ReserveRequest};

const ACCOUNT: AccountId = AccountId(300);
const NOW: WallTime = WallTime(1_797_928_200_000);
const QUOTA: AccountQuotaRow = AccountQuotaRow {
    account: ACCOUNT,
    quota: 1 << 40,
    stored: 1 << 70,
};
const LIMITS: [(&str, LimitScope, ReservationLimit); 3] = [
    (
        "default",
        LimitScope::Default,
        ReservationLimit::ShareOfFree(500_000),
    ),
    (
        "account",
        LimitScope::Account(ACCOUNT),
        ReservationLimit::Bytes(1 << 40),
    ),
    ("user", LimitScope::User(UserId(3)), ReservationLimit::Unlimited),
];

fn key_use() -> KeyUseRow {
    KeyUseRow {
        user: UserId(3),
        time: NOW,
        service: "s3".into(),
        region: "us-east-1".into(),
    }
}

fn reservation() -> NewReservation {
    NewReservation {
        owner: UserId(3),
        class: "STANDARD".into(),
        bytes: 1 << 40,
        max_price: None,
        ttl_ms: 60_000,
        now: NOW,
        avoid: Vec::new(),
    }
}

#[test]
fn rows() {
    check("sample", &QUOTA);
    check("sample", &key_use());
    for (name, scope, limit) in LIMITS {
        check(name, &ReservationLimitRow { scope, limit });
    }
}

#[test]
fn commands_and_rejections() {
    let limits = |command| SessionCommand::Limits(Box::new(command));
    let rows = vec![(VendorId(2), "hdd".to_owned(), 1 << 41)];
    for (name, command) in [
        (
            "set-account-quota",
            limits(LimitsCommand::SetAccountQuota(ACCOUNT, Some(1 << 40))),
        ),
        (
            "set-reservation-limit",
            limits(LimitsCommand::SetReservationLimit(LIMITS[1].1, Some(LIMITS[1].2))),
        ),
        (
            "reserve-as-operator",
            limits(LimitsCommand::ReserveAsOperator {
                new: reservation(),
                rows,
            }),
        ),
        (
            "record-key-uses",
            SessionCommand::RecordKeyUses(vec![("AKIA".into(), key_use())]),
        ),
    ] {
        assert_eq!(command.level(), 7, "{name}");
        let command = Command::InSession {
            session: SESSION,
            sequence: 300,
            command,
        };
        check(name, &command);
    }
    for (name, problem) in [
        ("account-quota", LimitProblem::AccountQuota),
        (
            "reserved-bytes",
            LimitProblem::ReservedBytes {
                total: 300,
                limit: 200,
            },
        ),
        ("reserved-share", LimitProblem::ReservedShare(500_000)),
        ("reserved-beyond-quota", LimitProblem::ReservedBeyondQuota(200)),
    ] {
        check(name, &Reply::Refused(Rejection::Limit(problem)));
    }
}

#[test]
fn queries() {
    let limits = |response| QueryResponse::Limits(Box::new(response));
    let identity = |response| QueryResponse::Identity(Box::new(response));
    let all = LIMITS.map(|(_, scope, limit)| (scope, limit)).to_vec();
    let summary = AccountSummary {
        users: 1,
        roles: 2,
        groups: 3,
        policies: 4,
        providers: 5,
        policies_in_use: 6,
        root_has_keys: true,
    };
    for (name, query, response) in [
        (
            "account-quota",
            Query::Limits(LimitsQuery::AccountQuota(ACCOUNT)),
            limits(LimitsResponse::AccountQuota(Some(QUOTA))),
        ),
        (
            "account-usage",
            Query::Limits(LimitsQuery::AccountUsage),
            limits(LimitsResponse::AccountUsage(vec![(ACCOUNT, 5, Some(300))])),
        ),
        (
            "reservation-limits",
            Query::Limits(LimitsQuery::ReservationLimits),
            limits(LimitsResponse::ReservationLimits(all)),
        ),
        (
            "identity-access-key",
            Query::Identity(IdentityQuery::AccessKey("AKIA".into())),
            identity(IdentityResponse::AccessKey(Some(UserId(3)), Some(key_use()))),
        ),
        (
            "identity-summary",
            Query::Identity(IdentityQuery::Summary(ACCOUNT)),
            identity(IdentityResponse::Summary(summary)),
        ),
    ] {
        check(name, &query);
        check(
            name,
            &QueryReply {
                index: 70_000,
                response,
            },
        );
    }
}

#[test]
fn reservation_request() {
    let request = ReserveRequest {
        session: SESSION,
        sequence: 300,
        new: reservation(),
        by_operator: true,
    };
    check("by-operator", &request);
}

#[test]
fn rate_limits() {
    let row = RateLimitRow {
        account: ACCOUNT,
        requests_per_second: NonZeroU64::new(200),
        bytes_per_second: NonZeroU64::new(1 << 30),
    };
    check("sample", &row);
    let command = SessionCommand::Limits(Box::new(LimitsCommand::SetRateLimit(row)));
    assert_eq!(command.level(), 8);
    let command = Command::InSession {
        session: SESSION,
        sequence: 300,
        command,
    };
    check("set-rate-limit", &command);
    let query = Query::Limits(LimitsQuery::RateLimits);
    check("rate-limits", &query);
    let response = QueryResponse::Limits(Box::new(LimitsResponse::RateLimits(vec![row])));
    check(
        "rate-limits",
        &QueryReply {
            index: 70_000,
            response,
        },
    );
}

#[test]
fn sign_outs() {
    let mut row = SignOutsRow::default();
    row.insert((NOW, 70_000));
    check("sample", &row);
    let command = SessionCommand::RecordSignOuts(UserId(3), row.clone());
    assert_eq!(command.level(), 8);
    check("record-sign-outs", &command);
    let query = Query::Identity(IdentityQuery::SignOuts(UserId(3)));
    check("sign-outs", &query);
    let response = QueryResponse::Identity(Box::new(IdentityResponse::SignOuts(Some(row))));
    check(
        "sign-outs",
        &QueryReply {
            index: 70_000,
            response,
        },
    );
}
