//! Shared helpers for the tests of policy evaluation and validation.

mod accounts;
mod conditions;
mod documents;
mod examples;
mod explanations;
mod limits;
mod object_tags;
mod statements;

use super::*;
use std::borrow::Cow;
use std::sync::Arc;
use ullage_model::ids::AccountId;

/// A request context with values by key name.
#[derive(Clone, Debug, Default)]
struct TestFacts(Vec<(&'static str, Vec<&'static str>)>);

impl Facts for TestFacts {
    fn fact(&self, key: &ConditionKey) -> Fact<'_> {
        let found = self.0.iter().find(|(name, _)| *name == key.name());
        Fact::of(found.map(|(_, values)| Cow::Borrowed(values[0])))
    }
}

fn facts_from(facts: &[(&'static str, &'static str)]) -> TestFacts {
    TestFacts(facts.iter().map(|(name, value)| (*name, vec![*value])).collect())
}

const ALICE: Principal<'_> = Principal::User {
    account: AccountId::FIRST,
    path: "/",
    name: "alice",
    id: "000000000000000000000000000000000000000000000000000000000000000a",
};
const BOB: Principal<'_> = Principal::User {
    account: AccountId::FIRST,
    path: "/",
    name: "bob",
    id: "000000000000000000000000000000000000000000000000000000000000000b",
};
const ROOT: Principal<'_> = Principal::Root {
    id: "0000000000000000000000000000000000000000000000000000000000000000",
};
const BUCKET: &str = "amzn-s3-demo-bucket";

fn bucket_policy(text: &str) -> Policy {
    let mut policy =
        Policy::parse(text, PolicyKind::Bucket(BUCKET)).unwrap_or_else(|error| panic!("{error}\n{text}"));
    policy.resolve_accounts(|_| AccountId::FIRST);
    policy
}

fn user_policy(text: &str) -> Policy {
    Policy::parse(text, PolicyKind::User).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

/// Wraps a statement in a policy document of version 2012-10-17.
fn statement(statement: &str) -> String {
    format!(r#"{{"Version":"2012-10-17","Statement":[{statement}]}}"#)
}

fn decide(
    policy: &Policy,
    principal: Principal<'_>,
    action: Action,
    target: &str,
    facts: &TestFacts,
) -> Decision {
    let request = PolicyRequest {
        principal: &principal,
        action: RequestedAction::S3(action),
        resource: target,
        facts,
    };
    let policies = Policies {
        resource: Some(policy),
        ..Policies::default()
    };
    evaluate(&request, policies)
}

use Action::{DeleteObject, GetObject, ListBucket, PutObject};
use Decision::{Allowed, Denied, NotAllowed};
