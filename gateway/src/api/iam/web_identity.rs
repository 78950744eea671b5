//! AssumeRoleWithWebIdentity, which authenticates with an OpenID Connect ID token instead of a signature.
//! Three conditions must hold: the operator allows the issuer, the role's account has registered the issuer
//! as a provider for the token's audience, and the role trusts that provider.

use super::arn::{Arn, arn};
use super::call::{Request, with_session};
use super::error::{IamError, Result};
use super::parameters::must;
use super::sts::{self, Candidate, SOURCE_IDENTITY};
use crate::api::oidc::{ClaimSet, KeysError};
use http::StatusCode;
use jsonwebtoken::Validation;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use ullage_gateway_core::data::settings::Terms;
use ullage_model::namespace::identity::{Detail, EntityRow, Kind};
use ullage_s3_policy::{Fact, Identity, NamedFacts, Principal};

/// Maximum length of an ID token, from Amazon's STS API reference.
const TOKEN_CHARACTERS_MAX: usize = 20_000;
/// How far an issuer's clock may be ahead of the gateway's.
const CLOCK_SKEW_SECONDS: f64 = 60.0;
/// The flat form of session tags, for issuers that cannot nest claims. The tag's key follows.
const FLAT_TAG: &str = "https://aws.amazon.com/tags/principal_tags/";

/// The claims of an ID token that STS uses.
#[derive(Debug, Deserialize)]
pub(super) struct Claims {
    iss: String,
    sub: String,
    aud: OneOrMany,
    azp: Option<String>,
    amr: Option<OneOrMany>,
    /// Seconds since the Unix epoch, possibly fractional (RFC 7519).
    exp: f64,
    nbf: Option<f64>,
    #[serde(default, rename = "https://aws.amazon.com/tags")]
    tags: TagsClaim,
    #[serde(rename = "https://aws.amazon.com/source_identity")]
    source_identity: Option<String>,
    #[serde(rename = "https://aws.amazon.com/tags/transitive_tag_keys")]
    flat_transitive_tag_keys: Option<OneOrMany>,
    #[serde(flatten)]
    others: Value,
}

impl Claims {
    /// Returns the session tags from both the nested and the flat form.
    fn session_tags(&self) -> Result<Vec<(String, String)>> {
        let mut tags = Vec::new();
        let mut add = |key: &str, values: &OneOrMany| {
            tags.extend(values.all().iter().map(|value| (key.to_owned(), value.clone())));
        };
        for (key, values) in &self.tags.principal_tags {
            add(key, values);
        }
        for (claim, value) in self.others.as_object().into_iter().flatten() {
            if let Some(key) = claim.strip_prefix(FLAT_TAG) {
                let values = OneOrMany::deserialize(value)
                    .map_err(|_| invalid_token(format!("The claim {claim} must be a string.")))?;
                add(key, &values);
            }
        }
        tags.sort();
        tags.dedup();
        Ok(tags)
    }

    /// Adds the claims that only the trust policy sees, as `ISSUER:CLAIM`. Keys that `facts` already has take
    /// precedence.
    fn add_to<'f>(&self, facts: NamedFacts<'f>, issuer: &str, others: &ClaimSet) -> NamedFacts<'f> {
        let facts = facts
            .with(format!("{issuer}:iss"), &self.iss)
            .with_fact(format!("{issuer}:azp"), Fact::of(self.azp.clone()))
            .with_all(format!("{issuer}:oaud"), self.aud.all().to_vec());
        others.facts().into_iter().fold(facts, |facts, (claim, fact)| {
            facts.with_fact(format!("{issuer}:{claim}"), fact)
        })
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct TagsClaim {
    principal_tags: BTreeMap<String, OneOrMany>,
    transitive_tag_keys: Vec<String>,
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum OneOrMany {
    One(String),
    Many(Vec<String>),
}

impl OneOrMany {
    fn all(&self) -> &[String] {
        match self {
            Self::One(text) => std::slice::from_ref(text),
            Self::Many(texts) => texts,
        }
    }
}

pub(super) fn invalid_token(message: impl Into<String>) -> IamError {
    IamError::bad_request("InvalidIdentityToken", message)
}

/// Returns the claims of the request's token, if an allowed issuer signed it and it is currently valid.
pub(super) async fn verify(request: &Request<'_>) -> Result<Claims> {
    let token = request
        .parameters
        .text("WebIdentityToken", 4..=TOKEN_CHARACTERS_MAX)?;
    // Token files often end with a newline.
    let token = token
        .ok_or_else(|| must("WebIdentityToken", "be specified"))?
        .trim();
    let unreadable = |error| invalid_token(format!("The ID token cannot be parsed: {error}"));
    let header = jsonwebtoken::decode_header(token).map_err(unreadable)?;
    let claims: Claims = jsonwebtoken::dangerous::insecure_decode_claims(token).map_err(unreadable)?;
    let shared = request.shared;
    let keys = shared
        .issuers
        .keys(&claims.iss, header.kid.as_deref(), shared.clock.monotonic())
        .await
        .map_err(|error| match error {
            KeysError::NotAllowed(_) => invalid_token(error.to_string()),
            KeysError::Unreachable(_) => IamError::bad_request("IDPCommunicationError", error.to_string()),
        })?;
    // Validate only the signature here. The times are checked against the gateway's clock, and the audience
    // against the provider's client IDs.
    let mut validation = Validation::new(header.alg);
    validation.required_spec_claims.clear();
    (
        validation.validate_exp,
        validation.validate_nbf,
        validation.validate_aud,
    ) = (false, false, false);
    let mut matching = keys
        .iter()
        .filter(|key| key.family().algorithms().contains(&header.alg));
    if !matching.any(|key| jsonwebtoken::decode::<IgnoredAny>(token, key, &validation).is_ok()) {
        return Err(invalid_token(
            "The ID token is not signed by any of its issuer's keys.",
        ));
    }
    let now = Duration::from_millis(request.now.0).as_secs_f64();
    if claims.exp <= now {
        return Err(IamError::bad_request(
            "ExpiredTokenException",
            "The ID token has expired: get a new one from its issuer.",
        ));
    }
    if claims.nbf.is_some_and(|begin| begin > now + CLOCK_SKEW_SECONDS) {
        return Err(invalid_token("The ID token is not valid yet."));
    }
    request
        .web_subject
        .get_or_init(|| format!("{} {}", claims.iss, claims.sub));
    Ok(claims)
}

pub(super) async fn assume(request: &Request<'_>, claims: &Claims) -> Result<String> {
    let name = claims.iss.split_once("://").map_or("", |(_, name)| name);
    let provider_arn = Arn {
        kind: Kind::Provider,
        path: "/",
        name,
        ..sts::requested_role(request)?
    };
    let found = request.entity_at(provider_arn).await?.map(|entity| entity.row);
    let Some(
        row @ EntityRow {
            detail: Detail::Provider(provider),
            ..
        },
    ) = &found
    else {
        return Err(invalid_token(format!(
            "The role's account has no OpenID Connect provider for {}.",
            claims.iss
        )));
    };
    // As at Amazon, the authorized party (`azp`) counts as the audience.
    let audience = claims
        .azp
        .iter()
        .chain(claims.aud.all())
        .find(|it| provider.client_ids.contains(*it));
    let audience = audience.ok_or_else(|| {
        invalid_token("The token's audience does not match any of the provider's client IDs.")
    })?;
    let provider = arn(row);
    let mut terms = Terms {
        tags: claims.session_tags()?,
        transitive: claims.tags.transitive_tag_keys.clone(),
        ..Terms::default()
    };
    let flat_transitive = claims.flat_transitive_tag_keys.iter().flat_map(OneOrMany::all);
    terms.transitive.extend(flat_transitive.cloned());
    terms.facts = vec![
        ("aws:FederatedProvider".to_owned(), provider.clone()),
        (format!("{name}:sub"), claims.sub.clone()),
        (format!("{name}:aud"), audience.clone()),
    ];
    terms.facts.extend(
        claims
            .source_identity
            .clone()
            .map(|it| (SOURCE_IDENTITY.to_owned(), it)),
    );
    let methods = claims.amr.iter().flat_map(OneOrMany::all);
    terms
        .facts
        .extend(methods.map(|method| (format!("{name}:amr"), method.clone())));
    let principal = Principal::Federated(&provider);
    let in_token = ClaimSet::new(
        &claims.others,
        &claims.iss,
        &request.shared.config.oidc_trusted_email_issuers,
    );
    let others = request.console_claims.unwrap_or(&in_token);
    let facts = claims.add_to(
        with_session(request.facts_of(principal), &terms.facts),
        name,
        others,
    );
    let candidate = Candidate {
        principal,
        identity: Identity::default(),
        facts,
    };
    sts::assume(request, candidate, terms, &|xml| {
        xml.text("SubjectFromWebIdentityToken", &claims.sub);
        xml.text("Audience", audience);
        xml.text("Provider", &provider);
    })
    .await
    .map_err(|mut error| {
        // The explanation depends only on the token, so it reveals nothing about the role.
        if error.status == StatusCode::FORBIDDEN {
            error
                .message
                .extend(others.problems().map(|problem| format!(". {problem}")));
        }
        error
    })
}
