//! Tests how statements combine: denies, restricted policies, principals, negated elements, public policies
//! and built-in policies.

use super::*;

#[test]
fn deny_takes_precedence_regardless_of_order() {
    let allow = r#"{"Effect":"Allow","Principal":"*","Action":"s3:*","Resource":"arn:aws:s3:::amzn-s3-demo-bucket/*"}"#;
    let deny = r#"{"Effect":"Deny","Principal":{"AWS":["arn:aws:iam:::user/bob"]},"Action":"s3:Delete*","Resource":"*"}"#;
    let none = facts_from(&[]);
    let target = "amzn-s3-demo-bucket/a";
    for order in [format!("{allow},{deny}"), format!("{deny},{allow}")] {
        let policy = bucket_policy(&statement(&order));
        assert_eq!(decide(&policy, BOB, DeleteObject, target, &none), Denied);
        assert_eq!(decide(&policy, BOB, PutObject, target, &none), Allowed);
        assert_eq!(decide(&policy, ALICE, DeleteObject, target, &none), Allowed);
    }
    let deny_all = user_policy(
        r#"{"Version":"2012-10-17","Statement":{"Effect":"Deny","Action":"s3:*","Resource":"*"}}"#,
    );
    let allow_all = bucket_policy(&statement(allow));
    let request = PolicyRequest {
        principal: &ALICE,
        action: RequestedAction::S3(GetObject),
        resource: target,
        facts: &none,
    };
    let deny_all = [Arc::new(deny_all)];
    for acl in [false, true] {
        let policies = |policies, resource| Policies {
            identity: Identity {
                policies,
                ..Identity::default()
            },
            resource,
            account: AccountId::FIRST,
            acl: if acl {
                PrincipalMatch::Caller
            } else {
                PrincipalMatch::None
            },
            restricted: false,
        };
        assert_eq!(
            evaluate(&request, policies(&deny_all[..], Some(&allow_all))),
            Denied
        );
        assert_eq!(evaluate(&request, policies(&[][..], Some(&allow_all))), Allowed);
        let by_acl = if acl { Allowed } else { NotAllowed };
        assert_eq!(evaluate(&request, policies(&[][..], None)), by_acl);
    }
}

#[test]
fn restricted_policy_can_deny_but_not_grant() {
    let policy = bucket_policy(&statement(
        r#"{"Effect":"Allow","Principal":"*","Action":"s3:*","Resource":"arn:aws:s3:::amzn-s3-demo-bucket/*"},
        {"Effect":"Deny","Principal":"*","Action":"s3:PutObject","Resource":"arn:aws:s3:::amzn-s3-demo-bucket/*"}"#,
    ));
    let facts = facts_from(&[]);
    let decide = |action, acl, restricted| {
        let request = PolicyRequest {
            principal: &Principal::Anonymous,
            action: RequestedAction::S3(action),
            resource: "amzn-s3-demo-bucket/a",
            facts: &facts,
        };
        let policies = Policies {
            identity: Identity::default(),
            account: AccountId::FIRST,
            resource: Some(&policy),
            restricted,
            acl: if acl {
                PrincipalMatch::Caller
            } else {
                PrincipalMatch::None
            },
        };
        evaluate(&request, policies)
    };
    assert_eq!(decide(GetObject, false, false), Allowed);
    assert_eq!(decide(GetObject, false, true), NotAllowed);
    assert_eq!(
        decide(GetObject, true, true),
        Allowed,
        "the ACL must still grant access"
    );
    assert_eq!(decide(PutObject, true, true), Denied);
}

#[test]
fn statements_apply_only_to_named_principals() {
    let check = |principal: &str, effect: &str, expected: [Decision; 3]| {
        let text = statement(&format!(
            r#"{{"Effect":"{effect}",{principal},"Action":"s3:GetObject","Resource":"arn:aws:s3:::amzn-s3-demo-bucket/*"}}"#
        ));
        let policy = bucket_policy(&text);
        let got = [ALICE, BOB, Principal::Anonymous].map(|caller| {
            decide(
                &policy,
                caller,
                GetObject,
                "amzn-s3-demo-bucket/a",
                &facts_from(&[]),
            )
        });
        assert_eq!(got, expected, "{text}");
    };
    check(r#""Principal":"*""#, "Allow", [Allowed; 3]);
    check(r#""Principal":{"AWS":"*"}"#, "Deny", [Denied; 3]);
    let account = r#""Principal":{"AWS":"arn:aws:iam::123456789012:root"}"#;
    check(account, "Allow", [NotAllowed; 3]);
    check(account, "Deny", [Denied, Denied, NotAllowed]);
    let alice = r#"{"AWS":["123456789012","arn:aws:iam::123456789012:user/alice"]}"#;
    check(
        &format!(r#""Principal":{alice}"#),
        "Allow",
        [Allowed, NotAllowed, NotAllowed],
    );
    check(
        &format!(r#""NotPrincipal":{alice}"#),
        "Deny",
        [NotAllowed, Denied, Denied],
    );
    let bob =
        r#""Principal":{"CanonicalUser":"000000000000000000000000000000000000000000000000000000000000000b"}"#;
    check(bob, "Allow", [NotAllowed, Allowed, NotAllowed]);
}

#[test]
fn not_action_and_not_resource_invert_the_match() {
    let policy = bucket_policy(&statement(
        r#"{"Effect":"Allow","Principal":"*","NotAction":"s3:Delete*","NotResource":"arn:aws:s3:::amzn-s3-demo-bucket/secret/*"}"#,
    ));
    let none = facts_from(&[]);
    assert_eq!(
        decide(&policy, BOB, GetObject, "amzn-s3-demo-bucket/a", &none),
        Allowed
    );
    assert_eq!(
        decide(&policy, BOB, DeleteObject, "amzn-s3-demo-bucket/a", &none),
        NotAllowed
    );
    assert_eq!(
        decide(&policy, BOB, GetObject, "amzn-s3-demo-bucket/secret/a", &none),
        NotAllowed
    );
}

#[test]
fn wildcard_principal_is_public_without_restrictive_condition() {
    let public = |condition: &str| {
        bucket_policy(&statement(&format!(
            r#"{{"Effect":"Allow","Principal":{{"AWS":["*"]}},"Action":"s3:GetObject",
            "Resource":"arn:aws:s3:::amzn-s3-demo-bucket/*"{condition}}}"#
        )))
        .is_public()
    };
    assert!(public(""));
    assert!(public(r#","Condition":{"StringLike":{"aws:UserAgent":"x"}}"#));
    assert!(public(
        r#","Condition":{"IpAddress":{"aws:SourceIp":"0.0.0.0/1"}}"#
    ));
    assert!(public(
        r#","Condition":{"ArnLike":{"aws:PrincipalArn":"arn:aws:iam::*:user/a"}}"#
    ));
    assert!(public(r#","Condition":{"StringNotEquals":{"aws:userid":"a"}}"#));
    // A variable matches every caller's own name, so it restricts nothing.
    assert!(public(
        r#","Condition":{"StringEquals":{"aws:username":"${aws:username}"}}"#
    ));
    assert!(public(
        r#","Condition":{"ArnLike":{"aws:PrincipalArn":"arn:aws:iam::000000000000:user/${aws:username}"}}"#
    ));
    assert!(!public(
        r#","Condition":{"IpAddress":{"aws:SourceIp":["10.0.0.0/8","192.0.2.1"]}}"#
    ));
    assert!(!public(r#","Condition":{"StringEquals":{"aws:userid":"a"}}"#));
}

#[test]
fn built_in_policies_grant_expected_actions() {
    let none = facts_from(&[]);
    let decision_for = |policy: &Policy, requested: Action, target: &str| {
        let request = PolicyRequest {
            principal: &ALICE,
            action: RequestedAction::S3(requested),
            resource: target,
            facts: &none,
        };
        let policies = Policies {
            identity: Identity {
                policies: &[Arc::new(policy.clone())],
                ..Identity::default()
            },
            ..Policies::default()
        };
        evaluate(&request, policies)
    };
    for action in Action::ALL {
        let is_read = action.as_str().starts_with("Get") || action.as_str().starts_with("List");
        for target in ["", "b", "b/k"] {
            assert_eq!(decision_for(Policy::read_write(), *action, target), Allowed);
            assert_eq!(decision_for(Policy::deny_everything(), *action, target), Denied);
            let expected = if is_read { Allowed } else { NotAllowed };
            assert_eq!(
                decision_for(Policy::read_only(), *action, target),
                expected,
                "{action:?}"
            );
        }
    }
}
