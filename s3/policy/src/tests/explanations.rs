//! The explanations of denials.

use super::*;

#[test]
fn names_the_policy_that_decided() {
    let allow = [Arc::new(Policy::read_write().clone())];
    let deny = statement(r#"{"Sid":"No","Effect":"Deny","Action":"s3:Put*","Resource":"*"}"#);
    let deny = [Arc::new(user_policy(&deny))];
    let explain = |identity: Identity<'_>| {
        let request = PolicyRequest {
            principal: &ALICE,
            action: RequestedAction::S3(Action::PutObject),
            resource: "bucket/key",
            facts: &TestFacts::default(),
        };
        Evaluator::default().explain(
            &request,
            Policies {
                identity,
                ..Policies::default()
            },
        )
    };
    let allowed = Identity {
        policies: &allow,
        ..Identity::default()
    };
    for (identity, expected) in [
        (Identity::default(), "no policy allows it"),
        (
            Identity {
                policies: &deny,
                ..allowed
            },
            "denied by statement 1 (No) of an identity policy",
        ),
        (
            Identity {
                session: Some(&deny),
                ..allowed
            },
            "denied by statement 1 (No) of a session policy",
        ),
        (
            Identity {
                session: Some(&[]),
                ..allowed
            },
            "no session policy allows it",
        ),
        (
            Identity {
                boundary: Some(Policy::read_only()),
                ..allowed
            },
            "the permissions boundary does not allow it",
        ),
    ] {
        assert_eq!(explain(identity), format!("s3:PutObject: {expected}"));
    }
}
