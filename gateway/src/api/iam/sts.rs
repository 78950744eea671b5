//! Temporary credentials. Durations and sizes follow Amazon's STS API reference.

use super::arn::{Arn, arn};
use super::call::{
    Call, Request, not_authorized, require_allowed, with_optional, with_request_tags, with_resource,
};
use super::error::{IamError, Result};
use super::parameters::{check_tags, must};
use super::views;
use crate::api::admission;
use tracing::error;
use ullage_gateway_core::data::settings::{SessionKind, Terms, Token, unique_id};
use ullage_model::cluster_time::WallTime;
use ullage_model::ids::AccountId;
use ullage_model::namespace::identity::{Detail, EntityRow, Kind, POLICIES_PER_ENTITY, PolicyOwner};
use ullage_s3_policy::{Identity, NamedFacts, Policies, Policy, PolicyKind, Principal, eq_ignoring_case};
use ullage_s3_protocol::xml::XmlWriter;

const SECONDS_MIN: u32 = 900;
const HOUR: u32 = 3600;
const POLICY_CHARACTERS_MAX: usize = 2048;
/// Maximum size of a session token. It must fit in a presigned URL, and in a header line at proxies that
/// allow 8 KiB.
const TOKEN_BYTES_MAX: usize = 6 * 1024;
pub(super) const SOURCE_IDENTITY: &str = "aws:SourceIdentity";

/// The kind of temporary credentials that a signed request asks for.
#[derive(Clone, Copy, Debug)]
pub(super) enum CredentialsKind {
    /// Credentials with the caller's own permissions (GetSessionToken).
    Own,
    /// Credentials with a subset of the caller's permissions, under another name (GetFederationToken).
    Federated,
    /// Credentials for a role (AssumeRole).
    Role,
}

pub(super) fn caller_identity(call: &Call<'_>) -> String {
    call.response(|xml| {
        xml.text("Arn", &call.user.principal().arn().unwrap_or_default());
        xml.text("UserId", call.user.unique_id());
        xml.text("Account", &call.user.account().to_string());
    })
}

pub(super) async fn credentials(call: &Call<'_>, credentials: CredentialsKind) -> Result<String> {
    if call
        .parameters
        .get("SerialNumber")
        .or(call.parameters.get("TokenCode"))
        .is_some()
    {
        return Err(IamError::denied(
            "This store does not support MFA devices: omit SerialNumber and TokenCode.",
        ));
    }
    let terms = Terms {
        principal: call.user.row.user,
        parent: call.user.parent(),
        ..Terms::default()
    };
    match credentials {
        CredentialsKind::Own => issue(call, terms, user_session_seconds(call)?, &|_| {}),
        CredentialsKind::Federated => federate(call, terms).await,
        CredentialsKind::Role => assume_role(call, terms).await,
    }
}

/// Returns the duration of a user's session. A root user's session is limited to one hour.
fn user_session_seconds(call: &Call<'_>) -> Result<u32> {
    let seconds = call
        .parameters
        .number("DurationSeconds", SECONDS_MIN..=36 * HOUR)?
        .unwrap_or(12 * HOUR);
    Ok(if call.user.principal().is_root() {
        seconds.min(HOUR)
    } else {
        seconds
    })
}

async fn federate(call: &Call<'_>, mut terms: Terms) -> Result<String> {
    let (account, name) = (call.user.account(), call.parameters.name("Name", 2..=32)?);
    let id = format!("{account}:{name}");
    let resource = Principal::FederatedUser {
        account,
        name,
        id: &id,
    }
    .arn()
    .unwrap_or_default();
    terms.kind = SessionKind::Federated(name.to_owned());
    terms.tags = call.parameters.tags()?;
    let facts = with_request_tags(call.facts(), &terms.tags);
    call.authorize(&resource, &facts)?;
    if !terms.tags.is_empty() {
        call.authorize_action("TagSession", &resource, &facts)?;
    }
    read_policies(call, &mut terms).await?;
    issue(call, terms, user_session_seconds(call)?, &|xml| {
        xml.open("FederatedUser");
        xml.text("Arn", &resource);
        xml.text("FederatedUserId", &id);
        xml.close("FederatedUser");
    })
}

async fn assume_role(call: &Call<'_>, mut terms: Terms) -> Result<String> {
    let parameters = &call.parameters;
    terms.tags = parameters.tags()?;
    terms.transitive = parameters.list("TransitiveTagKeys", "");
    if let Some(calling_session) = call.user.terms() {
        let is_transitive = |key: &str| {
            calling_session
                .transitive
                .iter()
                .any(|it| eq_ignoring_case(it, key))
        };
        terms.tags.extend(
            calling_session
                .tags
                .iter()
                .filter(|(key, _)| is_transitive(key))
                .cloned(),
        );
        terms.transitive.extend_from_slice(&calling_session.transitive);
    }
    let requested_source = parameters
        .get("SourceIdentity")
        .map(|_| parameters.name("SourceIdentity", 2..=64))
        .transpose()?;
    let source = call.user.session_fact(SOURCE_IDENTITY).or(requested_source);
    if requested_source.is_some() && requested_source != source {
        return Err(must(
            "SourceIdentity",
            "match the source identity of the calling session",
        ));
    }
    terms
        .facts
        .extend(source.map(|it| (SOURCE_IDENTITY.to_owned(), it.to_owned())));
    let candidate = Candidate {
        principal: call.user.principal(),
        identity: call.user.identity(),
        facts: with_optional(
            call.facts(),
            "sts:ExternalId",
            parameters.text("ExternalId", 2..=1224)?,
        ),
    };
    assume(call, candidate, terms, &|_| {}).await
}

/// The principal that wants to assume a role.
pub(super) struct Candidate<'a> {
    pub(super) principal: Principal<'a>,
    pub(super) identity: Identity<'a>,
    pub(super) facts: NamedFacts<'a>,
}

/// Writes the elements of a response other than the credentials.
type ExtraElements<'a> = &'a (dyn Fn(&mut XmlWriter) + Sync);

/// Returns the ARN of the role that the request names.
pub(super) fn requested_role<'a>(request: &'a Request<'_>) -> Result<Arn<'a>> {
    Arn::parse(request.parameters.required("RoleArn")?, Kind::Role)
        .map_err(|error| IamError::validation(error.message))
}

/// Starts a session for the role that the request names, if the role trusts the candidate.
pub(super) async fn assume(
    request: &Request<'_>,
    candidate: Candidate<'_>,
    mut terms: Terms,
    extra_elements: ExtraElements<'_>,
) -> Result<String> {
    let parameters = &request.parameters;
    let (role_arn, name) = (
        requested_role(request)?,
        parameters.name("RoleSessionName", 2..=64)?,
    );
    let seconds = parameters
        .number("DurationSeconds", SECONDS_MIN..=12 * HOUR)?
        .unwrap_or(HOUR);
    check_tags(&terms.tags)?;
    let action = format!("sts:{}", request.action);
    let found = request.entity_at(role_arn).await?.map(|entity| entity.row);
    let Some(
        row @ EntityRow {
            detail: Detail::Role(role),
            ..
        },
    ) = &found
    else {
        // Do not reveal to other accounts which roles exist.
        return Err(not_authorized(
            candidate.principal,
            &action,
            &role_arn.to_string(),
        ));
    };
    let is_chained = matches!(candidate.principal, Principal::Session { .. });
    let candidate = Candidate {
        facts: candidate.facts.with("sts:RoleSessionName", name),
        ..candidate
    };
    let mut trust = Policy::parse(&role.trust, PolicyKind::Trust).map_err(|error| {
        error!(%error, role = arn(row), "failed to parse a role's stored trust policy; denying all requests to assume the role");
        not_authorized(candidate.principal, &action, &arn(row))
    })?;
    // A web identity has no account, and matches no user's or role's name.
    if candidate.principal.account().is_some() {
        let owner = (row.account(), PolicyOwner::Role(row.id));
        request
            .store
            .settings_cache()
            .bind_policy(owner, &role.trust, &mut trust)
            .await?;
    }
    let is_web_identity = candidate.principal.account().is_none();
    check_trust(candidate, &action, (row, &trust), &terms)?;
    // It counts against the role's account only now, so that strangers cannot use up that account's rate.
    if is_web_identity {
        admission::claim_connection(row.id)?;
        admission::count_request(request.store, row.id, Some(row.account())).await?;
    }
    let seconds_max = if is_chained {
        HOUR
    } else {
        role.session_seconds_max
    };
    if seconds > seconds_max {
        let rule = format!(
            "be at most {seconds_max}: the limit is the role's MaxSessionDuration, or one hour for role chaining"
        );
        return Err(must("DurationSeconds", &rule));
    }
    terms.principal = row.id;
    terms.kind = SessionKind::Role(name.to_owned());
    read_policies(request, &mut terms).await?;
    let (id, source) = (format!("{}:{name}", unique_id(row)), source_identity(&terms));
    let session = Principal::Session {
        account: row.account(),
        path: &row.path,
        role: &row.name,
        name,
        id: &id,
    };
    issue(request, terms, seconds, &|xml| {
        xml.open("AssumedRoleUser");
        xml.text("Arn", &session.arn().unwrap_or_default());
        xml.text("AssumedRoleId", &id);
        xml.close("AssumedRoleUser");
        xml.optional_text("SourceIdentity", source.as_deref());
        extra_elements(xml);
    })
}

fn source_identity(terms: &Terms) -> Option<String> {
    terms
        .facts
        .iter()
        .find(|(key, _)| key == SOURCE_IDENTITY)
        .map(|(_, value)| value.clone())
}

/// Tags and a source identity can satisfy policy conditions, so setting each requires its own permission.
fn check_trust(
    candidate: Candidate<'_>,
    action: &str,
    (role, trust): (&EntityRow, &Policy),
    terms: &Terms,
) -> Result<()> {
    let Candidate {
        principal,
        identity,
        facts,
    } = candidate;
    let resource = arn(role);
    let source = source_identity(terms);
    let facts = with_request_tags(with_resource(facts, role), &terms.tags);
    let facts = with_optional(facts, "sts:SourceIdentity", source.as_ref())
        .with("aws:ResourceAccount", role.account().to_string())
        .with_all("sts:TransitiveTagKeys", terms.transitive.clone());
    let policies = Policies {
        identity,
        account: role.account(),
        resource: Some(trust),
        ..Policies::default()
    };
    // A trust policy that names the caller, or everyone, must not let a session escape its session policies
    // by starting a new session.
    if let (Some(limits), Some(account)) = (identity.session, principal.account()) {
        let identity = Identity {
            policies: limits,
            ..Identity::default()
        };
        require_allowed(
            principal,
            action,
            &resource,
            &facts,
            Policies {
                identity,
                account,
                ..Policies::default()
            },
        )?;
    }
    let needs = [
        Some(action),
        terms.tags.first().map(|_| "sts:TagSession"),
        source.map(|_| "sts:SetSourceIdentity"),
    ];
    needs
        .into_iter()
        .flatten()
        .try_for_each(|need| require_allowed(principal, need, &resource, &facts, policies))
}

/// Adds the request's session policies to `terms`, whose principal must already be set.
async fn read_policies(request: &Request<'_>, terms: &mut Terms) -> Result<()> {
    let parameters = &request.parameters;
    if parameters.text("Policy", 1..=POLICY_CHARACTERS_MAX)?.is_some() {
        terms.policy = Some(parameters.document("Policy", PolicyKind::Identity)?);
    }
    let arns = parameters.list("PolicyArns", ".arn");
    if arns.len() > POLICIES_PER_ENTITY || arns.len() != parameters.list("PolicyArns", "").len() {
        return Err(must(
            "PolicyArns",
            &format!("contain at most {POLICIES_PER_ENTITY} members, each with an arn"),
        ));
    }
    for text in &arns {
        let unknown = || {
            IamError::bad_request(
                "MalformedPolicyDocument",
                format!("The policy {text} does not exist in the session's account."),
            )
        };
        let policy_arn = Arn::parse(text, Kind::Policy)?;
        terms.managed.push(
            policy_arn
                .policy_in(AccountId::of(terms.principal))
                .map_err(|_| unknown())?,
        );
        if policy_arn.account.is_some() && request.entity_at(policy_arn).await?.is_none() {
            return Err(unknown());
        }
    }
    Ok(())
}

fn issue(
    request: &Request<'_>,
    terms: Terms,
    seconds: u32,
    extra_elements: ExtraElements<'_>,
) -> Result<String> {
    let (access_key, secret) = request.generate_keys("ASIA");
    let expires = WallTime(request.now.0.saturating_add(u64::from(seconds) * 1000));
    let token = Token {
        secret: secret.to_string(),
        issued: request.now,
        expires,
        terms,
    };
    let sealed = request.store.seal_session_token(&access_key, &token);
    let percent = (sealed.len() * 100).div_ceil(TOKEN_BYTES_MAX);
    if percent > 100 {
        let message = format!(
            "Session policies and tags use {percent}% of the space available in a session token. Send fewer or shorter ones."
        );
        return Err(IamError::bad_request("PackedPolicyTooLarge", message));
    }
    Ok(request.response(|xml| {
        xml.open("Credentials");
        xml.text("AccessKeyId", request.created_key.get_or_init(|| access_key));
        xml.text("SecretAccessKey", &secret);
        xml.text("SessionToken", &sealed);
        views::date(xml, "Expiration", expires);
        xml.close("Credentials");
        if token.terms.kind != SessionKind::Own {
            xml.number("PackedPolicySize", percent as u64);
        }
        extra_elements(xml);
    }))
}
