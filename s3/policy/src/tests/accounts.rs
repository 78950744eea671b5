//! Tests how identity-based and resource-based policies combine, and actions of services other than S3.

use super::*;

const SESSION: Principal<'_> = Principal::Session {
    account: AccountId(7),
    path: "/team/",
    role: "r",
    name: "s",
    id: "x",
};

fn identity_policy(action: &str, resource: &str) -> [Arc<Policy>; 1] {
    let text = statement(&format!(
        r#"{{"Effect":"Allow","Action":"{action}","Resource":"{resource}"}}"#
    ));
    [Arc::new(Policy::parse(&text, PolicyKind::Identity).expect(&text))]
}

fn is_allowed(action: RequestedAction<'_>, resource: &str, policies: Policies<'_>) -> bool {
    let request = PolicyRequest {
        principal: &SESSION,
        action,
        resource,
        facts: &NamedFacts::new(SESSION),
    };
    evaluate(&request, policies) == Allowed
}

#[test]
fn more_specific_resource_principal_requires_less_from_identity_policies() {
    let (all, other) = (identity_policy("*", "*"), identity_policy("kms:*", "*"));
    let allowing = Identity {
        policies: &all,
        ..Identity::default()
    };
    let identities = [
        allowing,
        Identity::default(),
        Identity {
            boundary: Some(&other[0]),
            ..allowing
        },
        Identity {
            session: Some(&other),
            ..allowing
        },
    ];
    // Each string has one result per identity. The three cases are a bucket in the caller's account, a role
    // in the caller's account, and a bucket in another account.
    for (named, expected) in [
        ("iam::000000000007:role/r", ["+---", "----", "----"]),
        ("iam::000000000007:root", ["+---", "+---", "+---"]),
        ("iam::000000000007:role/team/r", ["++--", "++--", "+---"]),
        ("sts::000000000007:assumed-role/r/s", ["++++", "++++", "+---"]),
    ] {
        let start = format!(r#"{{"Effect":"Allow","Principal":{{"AWS":"arn:aws:{named}"}},"Action":"*""#);
        let bucket = Policy::parse(
            &statement(&format!(r#"{start},"Resource":"*"}}"#)),
            PolicyKind::Bucket("b"),
        )
        .expect(named);
        let trust = Policy::parse(&statement(&format!("{start}}}")), PolicyKind::Trust).expect(named);
        let cases = [
            (&bucket, RequestedAction::S3(GetObject), 7),
            (&trust, RequestedAction::Other("sts:AssumeRole"), 7),
            (&bucket, RequestedAction::S3(GetObject), 8),
        ];
        let got = cases.map(|(policy, action, account)| {
            let signs = identities.map(|identity| {
                let policies = Policies {
                    identity,
                    account: AccountId(account),
                    resource: Some(policy),
                    ..Policies::default()
                };
                if is_allowed(action, "b/k", policies) {
                    "+"
                } else {
                    "-"
                }
            });
            signs.concat()
        });
        assert_eq!(got, expected, "{named}");
    }
}

#[test]
fn only_iam_policies_grant_actions_of_other_services() {
    let admin_api_policy = user_policy(&statement(r#"{"Effect":"Allow","Action":"*","Resource":"*"}"#));
    for (policies, expected) in [
        (
            identity_policy("IAM:get*", "arn:aws:iam::${aws:PrincipalAccount}:user/*"),
            true,
        ),
        (identity_policy("iam:GetUser", "arn:aws:iam::*:role/*"), false),
        (identity_policy("*", "arn:aws:s3:::*"), false),
        (identity_policy("s3:*", "*"), false),
        ([Arc::new(admin_api_policy)], false),
        ([Arc::new(Policy::read_write().clone())], false),
    ] {
        let identity = Identity {
            policies: &policies,
            ..Identity::default()
        };
        let all = Policies {
            identity,
            account: AccountId(7),
            ..Policies::default()
        };
        assert_eq!(
            is_allowed(
                RequestedAction::Other("iam:GetUser"),
                "arn:aws:iam::000000000007:user/a",
                all
            ),
            expected,
            "{policies:?}"
        );
    }
}
