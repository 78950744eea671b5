//! Single sign-on: the routes that run the OpenID Connect flow, and the mapping of an ID token to permissions.
//!
//! Roles are assumed through AssumeRoleWithWebIdentity, so one trust policy decides for both the console and
//! S3 clients. The root user's permissions depend only on the gateway's settings. If they came from a role,
//! every IAM administrator could obtain them by editing its trust policy.

use super::Console;
use super::person::Person;
use super::session::{LIFETIME_MS, Session};
use crate::error::{AdminError, Result};
use crate::response::json;
use http::{Response, StatusCode};
use serde::Deserialize;
use tracing::{Instrument as _, info, warn};
use ullage_gateway::api::audit::AUDIT;
use ullage_gateway::api::iam::IncomingIamRequest;
use ullage_gateway::api::io::response_body::ResponseBody;
use ullage_gateway::api::oidc::{ClaimSet, CodeFlow, FlowError, IdToken};
use ullage_gateway::config::{RoleArn, SingleSignOn};
use ullage_gateway::proxies::Peer;
use ullage_gateway_core::data::settings::{Terms, Token};
use ullage_model::cluster_time::WallTime;
use ullage_model::namespace::identity::{Detail, Kind};
use ullage_model::namespace::rows::ROOT_USER;
use ullage_s3_client::signing;
use ullage_s3_protocol::Head;
use ullage_s3_protocol::xml::Element;

/// Maximum number of concurrent token requests, which clients can cause without credentials.
pub(super) const EXCHANGES_MAX: usize = 32;
/// Browsers silently drop a cookie above 4096 bytes. Its name and its other fields need up to 200.
const TOKEN_BYTES_MAX: usize = 3800;

/// The request body of `PUT /console/api/sso`.
#[derive(Deserialize)]
pub(super) struct Callback {
    /// From the response to `POST /console/api/sso`.
    secret: String,
    code: String,
    state: String,
}

/// A temporary access key, and the contents of its session token.
type Credentials = (String, Token);

/// The outcome of trying one role.
enum Assumption {
    Granted(Box<Credentials>),
    NotTrusted,
    /// This is not an error, because a mistake in one account must not lock out the users of the other roles.
    Misconfigured,
}

impl Console {
    pub(super) fn single_sign_on(&self) -> Result<Option<&SingleSignOn>> {
        self.single_sign_on
            .as_ref()
            .map(Option::as_ref)
            .map_err(AdminError::invalid)
    }

    /// Returns the console URL at which single sign-on works, or null if it is not configured.
    pub(super) fn describe_sso(&self) -> Result<Response<ResponseBody>> {
        let url = self.single_sign_on()?.map(|settings| &settings.redirect_url);
        json(serde_json::to_vec(&serde_json::json!({ "console_url": url })))
    }

    pub(super) async fn start_sso(&self) -> Result<Response<ResponseBody>> {
        let secret = self.random_secret();
        let flow = self.flow(&secret)?;
        let url = flow.authorization_url().await?;
        let attempt = serde_json::json!({ "url": url.as_str(), "state": flow.state(), "secret": secret });
        json(serde_json::to_vec(&attempt))
    }

    pub(super) async fn finish_sso(
        &self,
        head: &Head<'_>,
        callback: &Callback,
        peer: Peer,
    ) -> Result<Response<ResponseBody>> {
        // STS also reads parameters from the query, where they could alter the role's session.
        if !head.query().is_empty() {
            return Err(AdminError::invalid("the sign-in request must not have a query"));
        }
        let store = self.store()?;
        let _permit = self.exchanges.try_acquire().map_err(|_| {
            let message = "too many sign-ins are in progress: try again in a moment";
            AdminError::new(StatusCode::SERVICE_UNAVAILABLE, "Unavailable", message)
        })?;
        let flow = self.flow(&callback.secret)?;
        let id_token = flow.redeem(&callback.code, &callback.state).await?;
        let mut person = Person::of(&id_token);
        let span = person.audit_span();
        async {
            let (access_key, mut token) = self.credentials(head, peer, flow.settings, &id_token, &mut person).await?;
            person.record_in(&mut token, flow.settings);
            let sealed = store.seal_session_token(&access_key, &token);
            if sealed.len() > TOKEN_BYTES_MAX {
                return Err(AdminError::invalid(
                    "the ID token's session tags do not fit in a cookie: configure the identity provider to send fewer",
                ));
            }
            let mut session = Session::begin(&access_key, self.shared.random.number(), self.shared.clock.wall());
            session.session_token = Some(sealed);
            let user = self.user_of(session).await?.ok_or_else(|| no_access(&person, &[]))?;
            user.audit(peer, "signed in to the console");
            self.renew(head, user, peer).await
        }
        .instrument(span)
        .await
    }

    /// Returns credentials for the root user or for the first role that trusts the token, and sets `person.role`.
    async fn credentials(
        &self,
        head: &Head<'_>,
        peer: Peer,
        settings: &SingleSignOn,
        id_token: &IdToken,
        person: &mut Person,
    ) -> Result<Credentials> {
        let trusted_email_issuers = &self.shared.config.oidc_trusted_email_issuers;
        let claims = ClaimSet::new(&id_token.claims, &settings.issuer, trusted_email_issuers);
        if settings
            .root_claims
            .iter()
            .any(|(name, value)| claims.matches(name, value))
        {
            return Ok(self.root_credentials());
        }
        let mut causes: Vec<String> = claims.problems().collect();
        let mut has_unusable_role = false;
        for role in &settings.roles {
            let mut request = self.iam_request(head, peer)?;
            request.console_claims = Some(&claims);
            match Self::assume(request, role, id_token, person).await? {
                Assumption::Granted(credentials) => {
                    person.role = Some(role.text.clone());
                    return Ok(*credentials);
                }
                Assumption::NotTrusted => {}
                Assumption::Misconfigured => has_unusable_role = true,
            }
        }
        let claims: Vec<&str> = claims.names().collect();
        let mut expected = settings.root_claims.iter().map(|(name, _)| name.as_str());
        if let Some(name) = expected.find(|name| !claims.contains(name)) {
            causes.push(format!(
                "The identity provider sent no claim {name}, which may need a scope in console_oidc_scopes"
            ));
        }
        if let Some(reason) = &id_token.user_info_problem {
            causes.push(format!("The UserInfo endpoint was not used, because {reason}"));
        }
        if has_unusable_role {
            causes.push(
                "A role in console_oidc_roles cannot be used; the cause is in the gateway's log".to_owned(),
            );
        }
        info!(target: AUDIT, address = %peer.address, ?claims, ?causes, "console sign-in denied: no root claim or role matches the ID token");
        Err(no_access(person, &causes))
    }

    fn root_credentials(&self) -> Credentials {
        let now = self.shared.clock.wall();
        let token = Token {
            secret: self.random_secret(),
            issued: now,
            expires: WallTime(now.0.saturating_add(LIFETIME_MS)),
            terms: Terms {
                principal: ROOT_USER,
                parent: Some(self.root_parent()),
                ..Terms::default()
            },
        };
        (format!("ASIA{:016X}", self.shared.random.number()), token)
    }

    /// Assumes a role for its maximum session duration.
    async fn assume(
        request: IncomingIamRequest<'_>,
        role: &RoleArn,
        id_token: &IdToken,
        person: &Person,
    ) -> Result<Assumption> {
        let store = request.store;
        let entity = store.entity(role.account, Kind::Role, &role.name).await?;
        let Some(Detail::Role(details)) = entity.map(|entity| entity.row.detail) else {
            warn!(role = role.text, "a role in console_oidc_roles does not exist");
            return Ok(Assumption::Misconfigured);
        };
        let (name, seconds) = (
            person.role_session_name(),
            details.session_seconds_max.to_string(),
        );
        let parameters = [
            ("Action", "AssumeRoleWithWebIdentity"),
            ("RoleArn", role.text.as_str()),
            ("RoleSessionName", name.as_str()),
            ("DurationSeconds", seconds.as_str()),
            ("WebIdentityToken", id_token.text.as_str()),
        ];
        let form = signing::query(parameters.into_iter());
        let reply = request.respond_to_form(form.into()).await;
        if !reply.status.is_success() {
            let document = Element::parse(&reply.body, "ErrorResponse")?;
            let error = document.required("Error")?.required("Message")?.as_str()?;
            let code = document.required("Error")?.required("Code")?.as_str()?;
            if code == "Throttling" {
                return Err(AdminError::new(
                    StatusCode::SERVICE_UNAVAILABLE,
                    "SlowDown",
                    error,
                ));
            }
            if reply.status.is_server_error() {
                return Err(AdminError::new(reply.status, "Unavailable", error));
            }
            if reply.status != StatusCode::FORBIDDEN {
                warn!(
                    role = role.text,
                    error, "a role in console_oidc_roles cannot be assumed"
                );
                return Ok(Assumption::Misconfigured);
            }
            return Ok(Assumption::NotTrusted);
        }
        let document = Element::parse(&reply.body, "AssumeRoleWithWebIdentityResponse")?;
        let issued = document
            .required("AssumeRoleWithWebIdentityResult")?
            .required("Credentials")?;
        let access_key = issued.required("AccessKeyId")?.as_str()?;
        let token = store.open_session_token(access_key, issued.required("SessionToken")?.as_str()?);
        let token =
            token.ok_or_else(|| AdminError::conflict("the KEK changed during the sign-in: sign in again"))?;
        Ok(Assumption::Granted(Box::new((access_key.to_owned(), token))))
    }

    fn flow<'a>(&'a self, secret: &'a str) -> Result<CodeFlow<'a>> {
        let settings = self.single_sign_on()?;
        Ok(CodeFlow {
            issuers: &self.shared.issuers,
            settings: settings
                .ok_or_else(|| AdminError::not_found("single sign-on is not configured on this gateway"))?,
            secret,
            now: self.shared.clock.monotonic(),
        })
    }

    fn random_secret(&self) -> String {
        let mut bytes = [0; 32];
        self.shared.random.fill(&mut bytes);
        hex::encode(bytes)
    }
}

fn no_access(person: &Person, causes: &[String]) -> AdminError {
    let mut message = format!(
        "the account {} has no access to this store, because none of its groups or claims is mapped to a role: contact the operator",
        person.name
    );
    message.extend(causes.iter().flat_map(|cause| [". ", cause]));
    AdminError::new(StatusCode::FORBIDDEN, "NoRole", message)
}

impl From<FlowError> for AdminError {
    fn from(error: FlowError) -> Self {
        let status = match error {
            FlowError::Provider => StatusCode::BAD_GATEWAY,
            FlowError::State | FlowError::Rejected(_) | FlowError::Token(_) => StatusCode::FORBIDDEN,
        };
        Self::new(status, "SignInFailed", error.to_string())
    }
}
