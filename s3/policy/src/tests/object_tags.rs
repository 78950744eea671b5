//! Tests conditions on the target object's tags: decisions before and after the object is looked up, and the
//! rejection of statements that can never apply as intended.

use super::*;
use std::borrow::Cow;

/// The state of the target object.
#[derive(Clone, Copy, Debug)]
enum Object {
    NotLookedUp,
    /// The object has a single tag, `k`, with this value.
    Tagged(&'static str),
    WithoutTags,
}

impl Facts for Object {
    fn fact(&self, key: &ConditionKey) -> Fact<'_> {
        match (key, self) {
            (ConditionKey::ExistingObjectTag(_), Self::NotLookedUp) => Fact::Unknown,
            (ConditionKey::ExistingObjectTag(tag), Self::Tagged(value)) if tag == "k" => {
                Fact::One(Cow::Borrowed(value))
            }
            (ConditionKey::Referer, _) => Fact::One(Cow::Borrowed("here")),
            _ => Fact::Absent,
        }
    }
}

fn parse(statements: &str) -> Result<Policy> {
    let text = format!(r#"{{"Version":"2012-10-17","Statement":[{statements}]}}"#);
    Policy::parse(&text, PolicyKind::Bucket("b"))
}

fn statement(effect: &str, actions: &str, condition: &str) -> String {
    format!(
        r#"{{"Effect":"{effect}","Principal":"*","Action":{actions},"Resource":"arn:aws:s3:::b/*","Condition":{condition}}}"#
    )
}

fn decide(statements: &[String], acl: bool, action: Action, object: Object) -> Decision {
    let policy = parse(&statements.join(",")).unwrap_or_else(|error| panic!("{error}"));
    let request = PolicyRequest {
        principal: &Principal::Anonymous,
        action: RequestedAction::S3(action),
        resource: "b/key",
        facts: &object,
    };
    let policies = Policies {
        resource: Some(&policy),
        acl: if acl {
            PrincipalMatch::Caller
        } else {
            PrincipalMatch::None
        },
        ..Policies::default()
    };
    evaluate(&request, policies)
}

const TAGGED: &str = r#"{"StringEquals":{"s3:ExistingObjectTag/k":"v"}}"#;
const READ: &str = r#""s3:GetObject""#;

use Action::{GetObject, GetObjectTagging};
use Decision::{Allowed, Denied, NotAllowed, Undetermined};
use Object::{NotLookedUp, Tagged, WithoutTags};

#[test]
fn decision_depends_on_object_tag_value() {
    let allow = [statement("Allow", READ, TAGGED)];
    let deny = [statement("Deny", READ, TAGGED)];
    for (object, allowed, denied) in [
        (NotLookedUp, Undetermined, Undetermined),
        (Tagged("v"), Allowed, Denied),
        (Tagged("w"), NotAllowed, Allowed),
        (WithoutTags, NotAllowed, Allowed),
    ] {
        assert_eq!(decide(&allow, false, GetObject, object), allowed, "{object:?}");
        assert_eq!(decide(&deny, true, GetObject, object), denied, "{object:?}");
    }
    let other = [statement(
        "Allow",
        READ,
        r#"{"StringNotEquals":{"s3:ExistingObjectTag/k":"v"}}"#,
    )];
    let none = [statement(
        "Allow",
        READ,
        r#"{"Null":{"s3:existingobjecttag/k":"true"}}"#,
    )];
    for (object, is_other, has_none) in [
        (NotLookedUp, Undetermined, Undetermined),
        (Tagged("v"), NotAllowed, NotAllowed),
        (Tagged("w"), Allowed, NotAllowed),
        (WithoutTags, Allowed, Allowed),
    ] {
        assert_eq!(decide(&other, false, GetObject, object), is_other, "{object:?}");
        assert_eq!(decide(&none, false, GetObject, object), has_none, "{object:?}");
    }
}

#[test]
fn object_is_looked_up_only_if_tags_can_change_the_decision() {
    let allow = statement("Allow", READ, TAGGED);
    let deny = statement("Deny", READ, TAGGED);
    let referer_allow = statement("Allow", READ, r#"{"StringEquals":{"aws:Referer":"here"}}"#);
    let referer_deny = statement("Deny", READ, r#"{"StringEquals":{"aws:Referer":"here"}}"#);
    let elsewhere = r#"{"StringEquals":{"s3:ExistingObjectTag/k":"v","aws:Referer":"there"}}"#;
    let here = r#"{"StringEquals":{"s3:ExistingObjectTag/k":"v","aws:Referer":"here"}}"#;
    let check = |statements: &[&String], acl, expected| {
        let statements: Vec<_> = statements.iter().map(|text| (*text).clone()).collect();
        assert_eq!(
            decide(&statements, acl, GetObject, NotLookedUp),
            expected,
            "{statements:?}"
        );
    };
    check(&[&allow], true, Allowed);
    check(&[&allow, &referer_allow], false, Allowed);
    check(&[&allow, &referer_deny], false, Denied);
    check(&[&deny, &referer_deny], true, Denied);
    check(&[&deny, &referer_allow], false, Undetermined);
    check(&[&deny, &allow], false, Undetermined);
    // The statement's other condition is already known.
    check(&[&statement("Allow", READ, elsewhere)], false, NotAllowed);
    check(&[&statement("Deny", READ, elsewhere)], true, Allowed);
    check(&[&statement("Allow", READ, here)], false, Undetermined);
    // The statement is for a different action.
    assert_eq!(decide(&[allow], false, GetObjectTagging, NotLookedUp), NotAllowed);
}

#[test]
fn rejects_tag_conditions_on_unsupported_actions() {
    for actions in [
        r#""s3:DeleteObject""#,
        r#""s3:PutObject""#,
        r#""s3:ListBucket*""#,
        r#"["s3:GetObject","s3:DeleteObjectVersion"]"#,
    ] {
        let rejected = parse(&statement("Deny", actions, TAGGED)).expect_err(actions);
        let expected = "Conditions do not apply to combination of actions";
        assert!(rejected.to_string().contains(expected), "{actions}: {rejected}");
    }
    for actions in [
        r#""*""#,
        r#""s3:*""#,
        r#""s3:Get*""#,
        r#"["s3:PutObjectTagging","s3:*Acl"]"#,
    ] {
        parse(&statement("Deny", actions, TAGGED)).expect(actions);
    }
    for action in Action::ALL.iter().filter(|action| action.supports_object_tags()) {
        parse(&statement(
            "Allow",
            &format!(r#""s3:{}""#, action.as_str()),
            TAGGED,
        ))
        .expect("known");
    }
    let variable = r#"{"StringEquals":{"aws:Referer":"${s3:ExistingObjectTag/k}"}}"#;
    let rejected = parse(&statement("Allow", READ, variable))
        .expect_err("an object tag must not be usable as a variable");
    assert!(rejected.to_string().contains("variable"), "{rejected}");
}
