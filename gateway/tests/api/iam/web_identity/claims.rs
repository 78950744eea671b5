//! Tests of the claims and session tags of ID tokens as condition keys.

use super::{Issuer, assume_with_token, sign};
use crate::api::Gateway;
use crate::api::access::root as send_as_root;
use crate::api::iam::{FIRST_ACCOUNT_ARN, Keys, allow, policy, start, with_string_equals};
use jsonwebtoken::Algorithm;
use serde_json::{Value, json};
use ullage_s3_policy::{Policy, PolicyKind};

const TEAM_TAG: &str = "https://aws.amazon.com/tags/principal_tags/Team";

fn trusting(effect: &str, issuer: &str) -> Value {
    json!({"Effect": effect, "Action": "sts:*", "Principal": {"Federated": format!("{FIRST_ACCOUNT_ARN}:oidc-provider/{issuer}")}})
}

/// Starts a gateway with a provider for a new issuer, and the role `r`, which trusts every token from that
/// issuer.
async fn start_with_issuer() -> (Gateway, Keys, Issuer) {
    let issuer = Issuer::start("").await;
    let gateway =
        Gateway::start_with_settings(|settings| settings.config.oidc_issuers = vec![issuer.url.clone()])
            .await;
    let root = Keys::root(&gateway);
    let url = &issuer.url;
    root.expect_ok(&format!(
        "CreateOpenIDConnectProvider Url={url} ClientIDList.member.1=store"
    ))
    .await;
    root.role("r", trusting("Allow", url.trim_start_matches("http://")))
        .await;
    (gateway, root, issuer)
}

fn token(issuer: &Issuer, more: &Value) -> String {
    let mut claims = issuer.claims();
    claims
        .as_object_mut()
        .unwrap()
        .extend(more.as_object().unwrap().clone());
    sign(Algorithm::ES256, &issuer.key, &claims)
}

#[tokio::test(flavor = "multi_thread")]
async fn trust_policy_can_deny_by_any_claim_or_flat_tag() {
    let (gateway, root, issuer) = start_with_issuer().await;
    let name = issuer.url.trim_start_matches("http://");
    let claim = |claim: &str| format!("{name}:{claim}");
    for (key, value, claims) in [
        (
            claim("email"),
            "eve@example.com",
            json!({"email": "eve@example.com", "email_verified": true}),
        ),
        (claim("ref"), "refs/heads/test", json!({"ref": "refs/heads/test"})),
        (claim("ref"), "bad", json!({"Ref": "good", "ref": "bad"})),
        (claim("email_verified"), "false", json!({"email_verified": false})),
        (
            claim("custom:groups"),
            "guests",
            json!({"custom:groups": ["staff", "guests"]}),
        ),
        (
            claim("realm_access.roles"),
            "guest",
            json!({"realm_access": {"roles": ["guest"]}}),
        ),
        (claim("a.b"), "top", json!({"a": {"b": "nested"}, "a.b": "top"})),
        // A claim that is unverified or left out does not evade a Deny.
        (
            claim("email"),
            "eve@example.com",
            json!({"email": "other@example.com"}),
        ),
        (
            claim("groups"),
            "guests",
            json!({"_claim_names": {"groups": "src1"}}),
        ),
        (claim("groups"), "guests", json!({"hasgroups": true})),
        (claim("azp"), "store", json!({"azp": "store"})),
        (claim("amr"), "pwd", json!({"amr": ["otp", "pwd"]})),
        (claim("sub"), "eve", json!({"sub": "eve", "SUB": "job"})),
        ("aws:RequestTag/team".to_owned(), "red", json!({TEAM_TAG: "red"})),
        (
            "sts:TransitiveTagKeys".to_owned(),
            "Team",
            json!({TEAM_TAG: "red", "https://aws.amazon.com/tags/transitive_tag_keys": ["Team"]}),
        ),
    ] {
        let trust = policy(&[
            trusting("Allow", name),
            with_string_equals(trusting("Deny", name), json!({key: value})),
        ]);
        root.expect_ok(&format!(
            "UpdateAssumeRolePolicy RoleName=r PolicyDocument={trust}"
        ))
        .await;
        assume_with_token(&gateway, &token(&issuer, &claims))
            .await
            .expect_error(403, "AccessDenied");
        assume_with_token(&gateway, &token(&issuer, &json!({"nested": {"a": 1}})))
            .await
            .expect(200);
    }
    let malformed = token(&issuer, &json!({TEAM_TAG: {"a": 1}}));
    assume_with_token(&gateway, &malformed)
        .await
        .expect_error(400, "InvalidIdentityToken");
}

#[tokio::test(flavor = "multi_thread")]
async fn role_trusts_an_email_address_only_if_it_is_verified() {
    let (gateway, root, issuer) = start_with_issuer().await;
    let name = issuer.url.trim_start_matches("http://");
    let condition = json!({format!("{name}:email"): "ann@example.com"});
    let trust = policy(&[with_string_equals(trusting("Allow", name), condition)]);
    root.expect_ok(&format!(
        "UpdateAssumeRolePolicy RoleName=r PolicyDocument={trust}"
    ))
    .await;
    for (claim, verified, status) in [
        ("email", json!(true), 200),
        ("email", json!("true"), 200),
        ("email", json!(false), 403),
        ("email", json!("false"), 403),
        ("email", Value::Null, 403),
        ("Email", json!(false), 403),
    ] {
        let claims = json!({claim: "ann@example.com", "email_verified": verified});
        let response = assume_with_token(&gateway, &token(&issuer, &claims))
            .await
            .expect(status);
        let message = response.elements("Message").concat();
        assert_eq!(
            message.contains("email_verified is not true"),
            status == 403,
            "{claims}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bucket_policy_sees_tags_and_claims_retained_by_session() {
    let (gateway, root, issuer) = start_with_issuer().await;
    assert_eq!(root.put("/cellar").await, 200);
    let name = issuer.url.trim_start_matches("http://");
    let claims =
        json!({TEAM_TAG: "red", "amr": ["otp", "pwd"], "https://aws.amazon.com/source_identity": "ann"});
    let session = Keys::from_response(
        gateway.s3,
        &assume_with_token(&gateway, &token(&issuer, &claims)).await,
    );
    for (key, value) in [
        ("aws:PrincipalTag/team".to_owned(), "red".to_owned()),
        ("aws:SourceIdentity".to_owned(), "ann".to_owned()),
        (
            "aws:FederatedProvider".to_owned(),
            format!("{FIRST_ACCOUNT_ARN}:oidc-provider/{name}"),
        ),
        (format!("{name}:sub"), "job".to_owned()),
        (format!("{name}:aud"), "store".to_owned()),
        (format!("{name}:amr"), "pwd".to_owned()),
    ] {
        for (value, status) in [(value.as_str(), 403), ("other", 200)] {
            let deny = json!({"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "*"});
            let document = policy(&[with_string_equals(deny, json!({&key: value}))]);
            send_as_root(&gateway, "PUT", "/cellar?policy", &[], &document)
                .await
                .expect(204);
            assert_eq!(session.put("/cellar/k").await, status, "{key}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn impossible_condition_key_is_rejected_on_write_but_still_loads() {
    let (_gateway, root) = start().await;
    let trust = trusting("Allow", "id.example.com");
    root.role("r", trust.clone()).await;
    let in_trust = (PolicyKind::Trust, "UpdateAssumeRolePolicy RoleName=r", trust);
    let in_role = (
        PolicyKind::Identity,
        "PutRolePolicy RoleName=r PolicyName=p",
        allow("s3:*", "*"),
    );
    for ((kind, action, statement), key, is_valid) in [
        (&in_trust, "id.example.com:email", true),
        (&in_trust, "aws:PrincipalOrgID", true),
        (&in_trust, "iam:ResourceTag/team", true),
        (&in_trust, "id.example.com:exp", false),
        (&in_trust, "other.example.com:email", false),
        (&in_trust, "https://id.example.com:sub", false),
        (&in_trust, "sts:ExternalIdd", false),
        (&in_trust, "s3:prefix", false),
        (&in_role, "id.example.com:sub", true),
        (&in_role, "aws:ResourceOrgID", true),
        (&in_role, "kms:ViaService", true),
        (&in_role, "id.example.com:email", false),
        (&in_role, "aws:SourceIpp", false),
        (&in_role, "s3:prefixx", false),
    ] {
        let document = policy(&[with_string_equals(statement.clone(), json!({key: "x"}))]);
        let request = format!("{action} PolicyDocument={document}");
        if is_valid {
            root.expect_ok(&request).await;
        } else {
            root.expect_error(&request, "MalformedPolicyDocument").await;
        }
        assert!(Policy::parse(&document, *kind).is_ok(), "{key}");
    }
}
