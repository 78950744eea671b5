//! The context of one IAM or STS request: its caller, its target entity, and its authorization.

use super::actions::ActionKind;
use super::arn::{Arn, arn};
use super::changes::Edit;
use super::error::{IamError, Result};
use super::parameters::Parameters;
use super::reads::Aspect;
use super::sts::CredentialsKind;
use super::views::element;
use super::{Service, listings};
use crate::api::context::ApiContext;
use crate::api::oidc::ClaimSet;
use crate::api::trace;
use crate::proxies::Peer;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};
use ullage_gateway_core::data::settings::{BuiltinPolicy, SessionKind, User};
use ullage_gateway_core::data::store::Store;
use ullage_model::cluster_time::WallTime;
use ullage_model::namespace::identity::{Entity, EntityRow, Kind, PolicyName, Rights};
use ullage_model::namespace::rows::ROOT_USER;
use ullage_s3_policy::{
    ConditionKey, Decision, Evaluator, NamedFacts, Policies, PolicyRequest, Principal, RequestedAction,
    evaluate,
};
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_protocol::xml::XmlWriter;
use zeroize::Zeroizing;

/// A request whose action is known.
pub(super) struct Request<'a> {
    pub(super) shared: &'a ApiContext,
    pub(super) store: &'a Store,
    pub(super) id: String,
    pub(super) action: &'static str,
    pub(super) work: ActionKind,
    pub(super) parameters: Parameters,
    pub(super) peer: Peer,
    pub(super) user_agent: Option<&'a str>,
    pub(super) now: WallTime,
    pub(super) console_claims: Option<&'a ClaimSet>,
    /// For the audit log: the issuer and subject of the ID token.
    pub(super) web_subject: OnceLock<String>,
    /// For the audit log: the access key that was issued.
    pub(super) created_key: OnceLock<String>,
}

impl Request<'_> {
    /// Builds the response document. `result` writes the contents of the result element.
    pub(super) fn response(&self, result: impl FnOnce(&mut XmlWriter)) -> String {
        let (root, inner) = (
            format!("{}Response", self.action),
            format!("{}Result", self.action),
        );
        let mut xml = Service::of(self.work).document(&root);
        xml.open(&inner);
        result(&mut xml);
        xml.close(&inner);
        xml.open("ResponseMetadata");
        xml.text("RequestId", &self.id);
        xml.close("ResponseMetadata");
        xml.close(&root);
        xml.finish()
    }

    /// Generates a key pair in Amazon's format: an access key of `prefix` followed by 80 random bits, and a
    /// secret of 240 random bits.
    pub(super) fn generate_keys(&self, prefix: &str) -> (String, Zeroizing<String>) {
        const BASE32: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
        let mut bytes = Zeroizing::new([0; 16 + 30]);
        self.shared.random.fill(bytes.as_mut_slice());
        let (key, secret) = bytes.split_at(16);
        let key = key
            .iter()
            .map(|byte| char::from(BASE32[usize::from(*byte) % BASE32.len()]));
        (
            prefix.chars().chain(key).collect(),
            STANDARD.encode(secret).into(),
        )
    }

    /// Returns the condition keys that every request has.
    pub(super) fn facts_of<'p>(&self, principal: Principal<'p>) -> NamedFacts<'p> {
        let now = UnixMs(self.now.0);
        let facts = NamedFacts::new(principal)
            .with(ConditionKey::CurrentTime.name(), now.iso8601())
            .with(ConditionKey::EpochTime.name(), now.seconds().to_string())
            .with_client(self.peer.source_ip(), self.peer.is_secure);
        with_optional(facts, "aws:UserAgent", self.user_agent)
            .with("aws:RequestedRegion", &self.shared.config.region)
    }

    /// Returns the stored entity with exactly this ARN, in any account.
    pub(super) async fn entity_at(&self, arn: Arn<'_>) -> Result<Option<Box<Entity>>> {
        let Some(account) = arn.account else {
            return Ok(None);
        };
        let found = self.store.entity(account, arn.kind, arn.name).await?;
        Ok(found.filter(|entity| Arn::of(&entity.row) == arn))
    }
}

/// A request whose signature has been verified.
pub(super) struct Call<'a> {
    pub(super) request: &'a Request<'a>,
    pub(super) user: Arc<User>,
}

impl<'a> Deref for Call<'a> {
    type Target = Request<'a>;

    fn deref(&self) -> &Request<'a> {
        self.request
    }
}

impl Call<'_> {
    /// Rejects the actions that temporary credentials may never perform, whatever their policies allow, as at
    /// Amazon. These actions would let them create long-term keys or extend their own lifetime.
    pub(super) fn check_credentials(&self) -> Result<()> {
        match (self.user.terms().map(|terms| &terms.kind), self.work) {
            (None, _)
            | (Some(SessionKind::Own | SessionKind::Role(_)), ActionKind::Session(CredentialsKind::Role)) => {
                Ok(())
            }
            (Some(SessionKind::Role(_)), ActionKind::Report(_)) => Ok(()),
            (Some(SessionKind::Role(_)), work) if Service::of(work) == Service::Iam => Ok(()),
            _ => Err(IamError::denied(format!(
                "Cannot call {} with these session credentials.",
                self.action
            ))),
        }
    }

    /// Returns the condition keys of the request and its caller.
    pub(super) fn facts(&self) -> NamedFacts<'_> {
        let facts = with_each(
            self.facts_of(self.user.principal()),
            "aws:PrincipalTag/",
            self.user.tags(),
        );
        let facts = with_optional(
            facts,
            "aws:TokenIssueTime",
            self.user.token_issued().map(UnixMs::iso8601),
        );
        match self.user.terms() {
            Some(terms) => with_session(facts, &terms.facts).with("aws:MultiFactorAuthPresent", "false"),
            None => facts,
        }
    }

    /// Requires that the caller may perform the request's action on a resource in its own account.
    pub(super) fn authorize(&self, resource: &str, facts: &NamedFacts<'_>) -> Result<()> {
        self.authorize_action(self.action, resource, facts)
    }

    /// Like [`Call::authorize`], for another action of the same service.
    pub(super) fn authorize_action(
        &self,
        action: &str,
        resource: &str,
        facts: &NamedFacts<'_>,
    ) -> Result<()> {
        let action = format!("{}:{action}", Service::of(self.work).name());
        let policies = Policies {
            identity: self.user.identity(),
            account: self.user.account(),
            ..Policies::default()
        };
        let facts = facts
            .clone()
            .with("aws:ResourceAccount", policies.account.to_string());
        require_allowed(self.user.principal(), &action, resource, &facts, policies)
    }

    /// Like [`Call::authorize`], for an entity. Adds the entity's condition keys.
    pub(super) fn authorize_on(&self, row: &EntityRow, facts: NamedFacts<'_>) -> Result<()> {
        let facts = self.with_policy(
            with_resource(facts, row),
            "iam:PermissionsBoundary",
            row.boundary.as_ref(),
        );
        self.authorize(&arn(row), &facts)
    }

    /// Adds the ARN of `policy` as the condition key `key`.
    pub(super) fn with_policy<'f>(
        &self,
        facts: NamedFacts<'f>,
        key: &str,
        policy: Option<&PolicyName>,
    ) -> NamedFacts<'f> {
        with_optional(
            facts,
            key,
            policy.map(|it| Arn::of_policy(self.user.account(), it).to_string()),
        )
    }

    /// Returns the policy whose ARN is in the given parameter.
    pub(super) fn policy_parameter(&self, parameter: &str) -> Result<PolicyName> {
        Arn::parse(self.parameters.required(parameter)?, Kind::Policy)?.policy_in(self.user.account())
    }

    /// Returns the entity in the caller's account that the request names, without authorizing access to it.
    /// If it does not exist, only callers that would have been authorized get NoSuchEntity.
    pub(super) async fn target(&self, kind: Kind) -> Result<Box<Entity>> {
        let account = self.user.account();
        let (target_arn, found) = match kind {
            Kind::User if self.parameters.get("UserName").is_none() && self.defaults_to_caller() => {
                return self.own_entity().await;
            }
            Kind::User | Kind::Group | Kind::Role => {
                let name = self.parameters.required(&format!("{}Name", element(kind)))?;
                (
                    Arn {
                        account: Some(account),
                        kind,
                        path: "/",
                        name,
                    },
                    self.store.entity(account, kind, name).await?,
                )
            }
            Kind::Policy | Kind::Provider => {
                let target_arn =
                    Arn::parse(self.parameters.required(&format!("{}Arn", element(kind)))?, kind)?;
                let found = match (target_arn.account, BuiltinPolicy::named(target_arn.name)) {
                    (None, Some(builtin)) if target_arn.path == "/" => {
                        Some(Box::new(listings::builtin(self, builtin).await?))
                    }
                    (Some(own), _) if own == account => self.entity_at(target_arn).await?,
                    _ => None,
                };
                (target_arn, found)
            }
        };
        if found.is_none() {
            self.authorize(&target_arn.to_string(), &self.facts())?;
        }
        found.ok_or_else(|| IamError::missing(format!("{kind} with name {}", target_arn.name)))
    }

    fn defaults_to_caller(&self) -> bool {
        matches!(
            self.work,
            ActionKind::Read(
                _,
                Aspect::Itself | Aspect::Keys | Aspect::EmptyList(_) | Aspect::LoginProfile
            ) | ActionKind::Change(_, Edit::AddKey | Edit::SetKeyStatus | Edit::DeleteKey)
        )
    }

    async fn own_entity(&self) -> Result<Box<Entity>> {
        if self.user.terms().is_some() {
            return Err(IamError::validation(
                "Must specify UserName when calling with the credentials of a role.",
            ));
        }
        match self.user.row.user {
            ROOT_USER => {
                let created = self.store.first_date().await?;
                let row = EntityRow {
                    created,
                    ..Rights::of_first_root().entity
                };
                Ok(Box::new(row.into()))
            }
            id => self
                .store
                .entity_by_id(id)
                .await?
                .ok_or_else(|| IamError::missing("calling user")),
        }
    }
}

/// Fails with AccessDenied unless the policies allow the action.
pub(super) fn require_allowed(
    principal: Principal<'_>,
    action: &str,
    resource: &str,
    facts: &NamedFacts<'_>,
    policies: Policies<'_>,
) -> Result<()> {
    let query = PolicyRequest {
        principal: &principal,
        action: RequestedAction::Other(action),
        resource,
        facts,
    };
    match evaluate(&query, policies) {
        Decision::Allowed => Ok(()),
        Decision::Denied | Decision::NotAllowed | Decision::Undetermined => {
            trace::note(|record| record.reason = Some(Evaluator::default().explain(&query, policies)));
            Err(not_authorized(principal, action, resource))
        }
    }
}

pub(super) fn not_authorized(principal: Principal<'_>, action: &str, resource: &str) -> IamError {
    let caller = principal.arn().unwrap_or_else(|| "The web identity".to_owned());
    IamError::denied(format!(
        "{caller} is not authorized to perform: {action} on resource: {resource}"
    ))
}

pub(super) fn with_optional<'f>(
    facts: NamedFacts<'f>,
    key: &str,
    value: Option<impl Into<String>>,
) -> NamedFacts<'f> {
    value
        .into_iter()
        .fold(facts, |facts, value| facts.with(key, value))
}

fn with_each<'f>(facts: NamedFacts<'f>, prefix: &str, pairs: &[(String, String)]) -> NamedFacts<'f> {
    pairs.iter().fold(facts, |facts, (key, value)| {
        facts.with(format!("{prefix}{key}"), value)
    })
}

/// Adds the condition keys that are stored in a session. Consecutive entries with the same key form a set.
pub(super) fn with_session<'f>(facts: NamedFacts<'f>, pairs: &[(String, String)]) -> NamedFacts<'f> {
    let keys = pairs.chunk_by(|one, other| one.0 == other.0);
    keys.fold(facts, |facts, entries| match entries {
        [] => facts,
        [(key, value)] => facts.with(key, value),
        [(key, _), ..] => facts.with_all(key, entries.iter().map(|(_, value)| value.clone()).collect()),
    })
}

/// Adds the entity's tags.
pub(super) fn with_resource<'f>(facts: NamedFacts<'f>, row: &EntityRow) -> NamedFacts<'f> {
    with_each(
        with_each(facts, "iam:ResourceTag/", &row.tags),
        "aws:ResourceTag/",
        &row.tags,
    )
}

/// Adds the tags that the request sets.
pub(super) fn with_request_tags<'f>(facts: NamedFacts<'f>, tags: &[(String, String)]) -> NamedFacts<'f> {
    with_each(facts, "aws:RequestTag/", tags)
        .with_all("aws:TagKeys", tags.iter().map(|(key, _)| key.clone()).collect())
}
