//! Validates the condition keys that have no [`ConditionKey`] variant of their own.
//!
//! A condition on a key that is never set silently disables a Deny, so misspelled and misplaced keys are
//! rejected. Amazon's global keys are accepted everywhere, even those that have no value here, because
//! policies written for Amazon use them and Amazon too leaves them unset for a caller outside an organization
//! or a VPC.

use super::document::{Policy, PolicyKind, PrincipalClause, Statement};
use super::key::ConditionKey;
use super::principal::PrincipalEntry;
use super::{PolicyError, Result};

/// The rest of the IAM user guide's "AWS global condition context keys". A name that ends in `/` is followed by a tag key.
const GLOBAL: &[&str] = &[
    "aws:AssumedRoot",
    "aws:CalledVia",
    "aws:CalledViaAWSMCP",
    "aws:CalledViaFirst",
    "aws:CalledViaLast",
    "aws:ChatbotSourceArn",
    "aws:Ec2InstanceSourcePrivateIPv4",
    "aws:Ec2InstanceSourceVpc",
    "aws:FederatedProvider",
    "aws:IsMcpServiceAction",
    "aws:PrincipalOrgPaths",
    SERVICE_NAMES,
    "aws:ResourceOrgID",
    "aws:ResourceOrgPaths",
    "aws:ResourceTag/",
    "aws:SignInSessionArn",
    "aws:SourceIdentity",
    "aws:SourceOrgID",
    "aws:SourceOrgPaths",
    "aws:SourceOwner",
    "aws:SourceVpcArn",
    VIA_MCP_SERVICE,
    "aws:VpceAccount",
    "aws:VpceOrgID",
    "aws:VpceOrgPaths",
    "codebuild:BuildArn",
    "codebuild:ProjectArn",
    "ec2:RoleDelivery",
    "ec2:SourceInstanceArn",
    "glue:CredentialIssuingService",
    "glue:RoleAssumedBy",
    "identitystore:UserId",
    "lambda:SourceFunctionArn",
    "ssm:SourceInstanceArn",
];
pub(super) const SERVICE_NAMES: &str = "aws:PrincipalServiceNamesList";
pub(super) const VIA_MCP_SERVICE: &str = "aws:ViaAWSMCPService";

/// Set when a role is assumed.
const ASSUME_ROLE: &[&str] = &[
    "iam:ResourceTag/",
    "sts:ExternalId",
    "sts:RoleSessionName",
    "sts:SourceIdentity",
    "sts:TransitiveTagKeys",
];

/// Set only for IAM actions.
const IAM: &[&str] = &["iam:PermissionsBoundary", "iam:PolicyARN"];

/// The ID token claims that are retained in the session, as at Amazon. Other claims are visible only to the
/// trust policy.
const SESSION_CLAIMS: &[&str] = &["amr", "aud", "sub"];

fn is_in(list: &[&str], name: &str) -> bool {
    list.iter().any(|known| match known.ends_with('/') {
        true => strip_prefix_ignoring_case(name, known).is_some_and(|tag| !tag.is_empty()),
        false => known.eq_ignore_ascii_case(name),
    })
}

/// Strips a prefix, ignoring case.
fn strip_prefix_ignoring_case<'a>(name: &'a str, prefix: &str) -> Option<&'a str> {
    let (start, rest) = name.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}

/// Whether the key has the form `ISSUER:CLAIM`, as opposed to `SERVICE:NAME`.
fn is_claim(name: &str) -> bool {
    name.split_once(':').is_some_and(|(host, rest)| {
        let has_port = rest.starts_with(|first: char| first.is_ascii_digit());
        host.contains(['.', '/', '[']) || has_port || rest.starts_with("//")
    })
}

/// Whether the key starts with the scheme of a URL, which a provider's name never includes.
fn has_scheme(name: &str) -> bool {
    name.split_once(':')
        .is_some_and(|(_, rest)| rest.starts_with("//"))
}

fn is_session_claim(name: &str) -> bool {
    name.rsplit_once(':').is_some_and(|(issuer, claim)| {
        is_in(SESSION_CLAIMS, claim)
            && !has_scheme(name)
            && !is_in(&["", "aws", "iam", "s3", "saml", "sts"], issuer)
    })
}

/// Whether a bucket policy, or a user policy of the admin API, may name this key.
pub(super) fn is_valid_for_s3(name: &str) -> bool {
    [GLOBAL, ASSUME_ROLE, IAM].iter().any(|list| is_in(list, name)) || is_session_claim(name)
}

impl Policy {
    /// Rejects condition keys and variables that can never have a value in an IAM or STS policy. This check applies only when
    /// a policy is stored: earlier releases accepted such keys, and their policies must still load.
    ///
    /// # Errors
    /// Names the first such key.
    pub fn check_keys(&self, kind: PolicyKind<'_>) -> Result<()> {
        for statement in &self.statements {
            for key in statement.keys() {
                let problem = match kind {
                    PolicyKind::Trust => problem_in_trust_policy(statement, key),
                    PolicyKind::Identity => problem_in_identity_policy(statement, key),
                    // Parsing has checked these.
                    PolicyKind::Bucket(_) | PolicyKind::User => None,
                };
                if let Some(problem) = problem {
                    return Err(PolicyError::new(format!(
                        "The condition key {key} can never be set in this policy: {problem}."
                    )));
                }
            }
        }
        Ok(())
    }
}

/// Keys of services that Ullage does not implement are accepted, as are their actions.
fn problem_in_identity_policy(statement: &Statement, key: &ConditionKey) -> Option<&'static str> {
    let ConditionKey::Other(name) = key else {
        return None;
    };
    if is_valid_for_s3(name) {
        None
    } else if is_claim(name) {
        Some(
            "a session keeps only ISSUER:sub, ISSUER:aud and ISSUER:amr, with ISSUER written without https://. Test other \
             claims in the role's trust policy, or pass them as session tags",
        )
    } else if strip_prefix_ignoring_case(name, "aws:").is_some() {
        Some("there is no such global key. Check its spelling")
    } else if strip_prefix_ignoring_case(name, "s3:").is_some() && statement.covers_s3_actions() {
        Some("Ullage has no such S3 key. Check its spelling, or remove the condition")
    } else {
        None
    }
}

fn problem_in_trust_policy(statement: &Statement, key: &ConditionKey) -> Option<&'static str> {
    let can_be_set = match key {
        ConditionKey::Other(name) => {
            is_in(GLOBAL, name) || is_in(ASSUME_ROLE, name) || can_have_claim(&statement.principals, name)
        }
        known => known.name().starts_with("aws:"),
    };
    (!can_be_set).then_some(
        "a trust policy can test global keys (aws:...), sts:ExternalId, sts:RoleSessionName, sts:SourceIdentity, \
         sts:TransitiveTagKeys, iam:ResourceTag/KEY and ISSUER:CLAIM, where ISSUER is the statement's Federated provider \
         without https://",
    )
}

/// Whether one of a statement's principals can present the claim that this key names.
fn can_have_claim(principals: &PrincipalClause, name: &str) -> bool {
    let for_any_issuer = is_session_claim(name) || (is_claim(name) && !has_scheme(name));
    let PrincipalClause::Listed(principals) = principals else {
        return for_any_issuer;
    };
    principals.iter().any(|principal| match principal {
        PrincipalEntry::Federated(provider) => {
            let issuer = provider
                .split_once(":oidc-provider/")
                .map_or(provider.as_str(), |(_, issuer)| issuer);
            let claim = strip_prefix_ignoring_case(name, issuer).and_then(|rest| rest.strip_prefix(':'));
            claim.is_some_and(|claim| !claim.is_empty() && !is_in(&["exp", "nbf"], claim))
        }
        PrincipalEntry::Wildcard => for_any_issuer,
        // A web identity's session may assume another role.
        PrincipalEntry::Member(..) | PrincipalEntry::Bound(..) | PrincipalEntry::Canonical(_) => {
            is_session_claim(name)
        }
        PrincipalEntry::Service(_) => false,
    })
}
