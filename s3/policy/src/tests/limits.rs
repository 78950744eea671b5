//! Tests the per-request work limit and the cache of request-wide conditions.

use super::*;
use serde_json::{Value, json};
use std::cell::Cell;

/// Counts how often the Referer is looked up.
#[derive(Debug, Default)]
struct Request {
    referer: String,
    lookups: Cell<usize>,
    caller_version: Cell<u64>,
    version_id: Cell<&'static str>,
}

impl Facts for Request {
    fn fact(&self, key: &ConditionKey) -> Fact<'_> {
        match key {
            ConditionKey::Referer => {
                self.lookups.set(self.lookups.get() + 1);
                Fact::text(self.referer.as_str())
            }
            ConditionKey::VersionId => Fact::text(self.version_id.get()),
            _ => Fact::Absent,
        }
    }

    fn caller_version(&self) -> u64 {
        self.caller_version.get()
    }
}

fn with_referer(referer: String) -> Request {
    Request {
        referer,
        ..Request::default()
    }
}

/// Returns a policy that allows everything except requests that match a Deny with this element.
fn allow_except(element: &str, value: Value) -> Policy {
    let allow = json!({"Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "*"});
    let mut deny = allow.clone();
    deny["Effect"] = json!("Deny");
    if element == "NotResource" {
        deny.as_object_mut().unwrap().remove("Resource");
    }
    deny[element] = value;
    let text = json!({"Version": "2012-10-17", "Statement": [allow, deny]}).to_string();
    Policy::parse(&text, PolicyKind::Bucket("b")).unwrap()
}

fn delete(evaluator: &Evaluator, policy: &Policy, resource: &str, facts: &Request) -> Decision {
    let request = PolicyRequest {
        principal: &Principal::Anonymous,
        action: RequestedAction::S3(DeleteObject),
        resource,
        facts,
    };
    let policies = Policies {
        resource: Some(policy),
        ..Policies::default()
    };
    evaluator.evaluate(&request, policies)
}

#[test]
fn exhausted_budget_denies_regardless_of_policy() {
    let request = with_referer("a".repeat(30_000));
    let quadratic = format!("*{}b*", "a?".repeat(2000));
    let referer = |operator: &str, values: Value| ("Condition", json!({operator: {"aws:Referer": values}}));
    let in_key = format!("arn:aws:s3:::b/*{}b*", "a?".repeat(250));
    for (element, value) in [
        referer("StringLike", json!(quadratic)),
        referer("StringNotLike", json!([quadratic, "*"])),
        referer("StringLike", json!(vec!["*b*"; 3000])),
        referer("StringEquals", json!("${aws:Referer}".repeat(1000))),
        referer("StringEqualsIgnoreCase", json!(vec!["${aws:Referer}b"; 1000])),
        ("Resource", json!(vec![in_key.as_str(); 30])),
        (
            "NotResource",
            json!([vec![in_key.as_str(); 30], vec!["*"]].concat()),
        ),
    ] {
        let (evaluator, policy) = (Evaluator::default(), allow_except(element, value));
        let key = format!("b/{}", "a".repeat(1024));
        assert_eq!(delete(&evaluator, &policy, &key, &request), Denied);
        assert!(evaluator.is_exhausted());
        assert_eq!(delete(&evaluator, Policy::read_write(), "b/k", &request), Denied);
    }
}

#[test]
fn budget_is_shared_by_all_keys_of_a_request() {
    let policy = allow_except(
        "Resource",
        json!(format!("arn:aws:s3:::b/*{}b*", "a?".repeat(50))),
    );
    let (evaluator, key) = (Evaluator::default(), format!("b/{}", "a".repeat(1024)));
    let decisions = (0..1000).map(|_| delete(&evaluator, &policy, &key, &Request::default()));
    let allowed = decisions.filter(|decision| *decision == Allowed).count();
    assert!((1..20).contains(&allowed), "{allowed}");
}

#[test]
fn request_wide_conditions_are_evaluated_once_per_caller_version() {
    let policy = allow_except("Condition", json!({"StringLike": {"aws:Referer": "*b*"}}));
    let (evaluator, request) = (Evaluator::default(), with_referer("a".repeat(30_000)));
    for version in 1..=2 {
        request.caller_version.set(version as u64);
        for key in 0..1000 {
            assert_eq!(
                delete(&evaluator, &policy, &format!("b/{key}"), &request),
                Allowed
            );
        }
        assert_eq!(request.lookups.get(), version);
    }
}

#[test]
fn conditions_that_differ_between_keys_are_not_cached() {
    for condition in [
        json!({"StringEquals": {"s3:VersionId": "kept"}}),
        json!({"StringEquals": {"aws:Referer": "${s3:VersionId}"}}),
    ] {
        let policy = allow_except("Condition", condition);
        let (evaluator, request) = (Evaluator::default(), with_referer("kept".to_owned()));
        for (version, expected) in [("other", Allowed), ("kept", Denied), ("other", Allowed)] {
            request.version_id.set(version);
            assert_eq!(delete(&evaluator, &policy, "b/k", &request), expected);
        }
    }
}

#[test]
fn largest_set_of_iam_policies_fits_the_budget() {
    // A user and its 10 groups, each with 10 managed policies and inline ones, all near the size limit.
    let resources: Vec<_> = (0..200).map(|n| format!("arn:aws:s3:::b/team-{n}/*")).collect();
    let text = json!({"Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": resources}}).to_string();
    let policy = Arc::new(Policy::parse(&text, PolicyKind::Identity).unwrap());
    let mut policies = vec![policy; 121];
    policies.push(Arc::new(Policy::read_write().clone()));
    let request = PolicyRequest {
        principal: &ALICE,
        action: RequestedAction::S3(GetObject),
        resource: "b/other/k",
        facts: &Request::default(),
    };
    let identity = Identity {
        policies: &policies,
        ..Identity::default()
    };
    let all = Policies {
        identity,
        ..Policies::default()
    };
    assert_eq!(evaluate(&request, all), Allowed);
}
