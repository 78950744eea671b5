//! The client side of the authorization code flow (OpenID Connect Core 1.0, section 3.1) with PKCE (RFC 7636).
//!
//! The gateway stores nothing between the two steps, so different gateways can serve them. The state, the
//! nonce and the PKCE verifier are derived from one random secret, which the browser keeps and which never
//! appears in a URL. An authorization code is therefore useless in any other browser.

use super::claims::add_user_info;
use super::user_info::{self, UserInfo};
use super::{Issuers, KeysError, client_for, read_document};
use crate::config::SingleSignOn;
use futures::future::BoxFuture;
use jsonwebtoken::Validation;
use jsonwebtoken::errors::ErrorKind;
use oauth2::basic::{
    BasicErrorResponse, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse, BasicTokenType,
};
use oauth2::{
    AsyncHttpClient, AuthType, AuthUrl, AuthorizationCode, ClientId, ClientSecret, CsrfToken,
    ExtraTokenFields, HttpRequest, HttpResponse, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl,
    RequestTokenError, Scope, StandardRevocableToken, StandardTokenResponse, TokenResponse as _, TokenUrl,
};
use reqwest::Url;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{fmt, io};
use tracing::warn;
use ullage_model::cluster_time::MonotonicTime;

type Client = oauth2::Client<
    BasicErrorResponse,
    StandardTokenResponse<IdTokenField, BasicTokenType>,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
>;

#[derive(Debug, Deserialize, Serialize)]
struct IdTokenField {
    id_token: String,
}

impl ExtraTokenFields for IdTokenField {}

/// Why a sign-in failed. The messages are shown to the user.
#[derive(Debug, thiserror::Error)]
pub enum FlowError {
    #[error("the gateway cannot communicate with the identity provider; the cause is in the gateway's log")]
    Provider,
    #[error("the identity provider's response belongs to another sign-in: sign in again")]
    State,
    #[error(
        "the identity provider rejected the sign-in ({0:.300}): try again, or have the operator check the client ID and secret"
    )]
    Rejected(String),
    #[error("the identity provider's ID token is invalid ({0:.300}): contact the operator")]
    Token(String),
}

impl From<KeysError> for FlowError {
    /// The cause was logged when the fetch failed.
    fn from(_: KeysError) -> Self {
        Self::Provider
    }
}

/// The parts of a discovery document that the flow needs. Issuers of workload tokens do not have them.
#[derive(Clone, Debug)]
pub(super) struct Endpoints {
    authorization: Url,
    token: Url,
    user_info: Option<Url>,
    authentication: AuthType,
}

impl Endpoints {
    pub(super) fn of(discovery: &Value) -> Option<Self> {
        let url = |name: &str| {
            let url = Url::parse(discovery[name].as_str()?).ok()?;
            matches!(url.scheme(), "http" | "https").then_some(url)
        };
        let methods = discovery["token_endpoint_auth_methods_supported"].as_array();
        let has_basic = methods.is_none_or(|all| all.iter().any(|it| it == "client_secret_basic"));
        Some(Self {
            authorization: url("authorization_endpoint")?,
            token: url("token_endpoint")?,
            user_info: url("userinfo_endpoint"),
            authentication: if has_basic {
                AuthType::BasicAuth
            } else {
                AuthType::RequestBody
            },
        })
    }
}

/// An ID token whose signature, issuer, audience, validity period and nonce have been verified.
pub struct IdToken {
    pub text: String,
    pub subject: String,
    /// Includes those from the UserInfo endpoint.
    pub claims: Value,
    /// Why the provider's UserInfo endpoint contributed no claims.
    pub user_info_problem: Option<String>,
}

/// One attempt to sign in.
pub struct CodeFlow<'a> {
    pub issuers: &'a Issuers,
    pub settings: &'a SingleSignOn,
    /// Random, and the same in both steps.
    pub secret: &'a str,
    /// From the monotonic clock.
    pub now: MonotonicTime,
}

impl CodeFlow<'_> {
    /// Returns the provider's page to which the browser is sent.
    pub async fn authorization_url(&self) -> Result<Url, FlowError> {
        let endpoint = AuthUrl::from_url(self.endpoints().await?.authorization);
        let client = self.client()?.set_auth_uri(endpoint);
        let (url, _) = client
            .authorize_url(|| CsrfToken::new(self.state()))
            .add_scopes(self.settings.scopes.iter().cloned().map(Scope::new))
            .add_extra_param("nonce", self.nonce())
            .set_pkce_challenge(PkceCodeChallenge::from_code_verifier_sha256(&self.verifier()))
            .url();
        Ok(url)
    }

    /// Exchanges the code with which the browser returned for an ID token.
    pub async fn redeem(&self, code: &str, state: &str) -> Result<IdToken, FlowError> {
        if state != self.state() {
            return Err(FlowError::State);
        }
        let endpoints = self.endpoints().await?;
        let (files, settings) = (self.issuers.files.clone(), self.settings.clone());
        let read = tokio::task::spawn_blocking(move || {
            Ok::<_, String>((files.certificates()?, settings.client_secret()?))
        });
        let (certificates, client_secret) = read.await.map_err(provider_error)?.map_err(provider_error)?;
        let transport = Transport(client_for(&endpoints.token, &certificates).map_err(provider_error)?);
        let mut client = self
            .client()?
            .set_token_uri(TokenUrl::from_url(endpoints.token))
            .set_auth_type(endpoints.authentication);
        if let Some(secret) = client_secret {
            client = client.set_client_secret(ClientSecret::new(secret.as_str().to_owned()));
        }
        let response = client
            .exchange_code(AuthorizationCode::new(code.to_owned()))
            .set_pkce_verifier(self.verifier())
            .request_async(&transport)
            .await
            .map_err(|error| match error {
                RequestTokenError::ServerResponse(response) => FlowError::Rejected(response.to_string()),
                // The response's body may contain tokens, so it must not be logged.
                RequestTokenError::Parse(error, _) => {
                    provider_error(format!("invalid token response: {error}"))
                }
                other => provider_error(other),
            })?;
        let mut token = self.verify(&response.extra_fields().id_token).await?;
        let user_info = match endpoints.user_info {
            None => return Ok(token),
            Some(url) if self.is_listed(&url) => {
                let client = client_for(&url, &certificates).map_err(provider_error)?;
                let fetch = user_info::fetch(&client, url, response.access_token().secret(), &token.subject);
                fetch.await.map_err(provider_error)?
            }
            Some(url) => {
                let origin = url.origin().ascii_serialization();
                UserInfo::Unavailable(format!("{origin} is not in oidc_issuers"))
            }
        };
        match user_info {
            UserInfo::Claims(claims) => add_user_info(&mut token.claims, claims),
            UserInfo::Unavailable(reason) => token.user_info_problem = Some(reason),
        }
        Ok(token)
    }

    /// Validates an ID token as section 3.1.3.7 requires.
    async fn verify(&self, text: &str) -> Result<IdToken, FlowError> {
        let invalid = |reason: &str| FlowError::Token(reason.to_owned());
        let SingleSignOn {
            issuer, client_id, ..
        } = self.settings;
        let header = jsonwebtoken::decode_header(text).map_err(|error| invalid(&error.to_string()))?;
        let keys = self.issuers.keys(issuer, header.kid.as_deref(), self.now).await?;
        let mut validation = Validation::new(header.alg);
        validation.set_required_spec_claims(&["iss", "aud", "exp"]);
        validation.set_issuer(&[issuer.clone(), format!("{issuer}/")]);
        validation.set_audience(&[client_id]);
        validation.validate_nbf = true;
        let claims = keys
            .iter()
            .filter(|key| key.family().algorithms().contains(&header.alg))
            .map(|key| jsonwebtoken::decode::<Value>(text, key, &validation))
            .find(|result| {
                !result
                    .as_ref()
                    .is_err_and(|it| matches!(it.kind(), ErrorKind::InvalidSignature))
            })
            .ok_or_else(|| invalid("it is not signed by any of the issuer's keys"))?
            .map_err(|error| match error.kind() {
                ErrorKind::InvalidIssuer => invalid("it names another issuer"),
                ErrorKind::InvalidAudience => invalid("it was issued to another client"),
                ErrorKind::ExpiredSignature | ErrorKind::ImmatureSignature => {
                    invalid("it has expired or is not valid yet, according to the gateway's clock")
                }
                _ => invalid(&error.to_string()),
            })?
            .claims;
        if claims.get("azp").is_some_and(|party| party != client_id.as_str()) {
            return Err(invalid("it was issued to another client"));
        }
        if claims["nonce"] != self.nonce() {
            return Err(invalid("its nonce belongs to another sign-in"));
        }
        let subject = claims["sub"].as_str().filter(|subject| !subject.is_empty());
        Ok(IdToken {
            text: text.to_owned(),
            subject: subject.ok_or_else(|| invalid("it has no subject"))?.to_owned(),
            claims,
            user_info_problem: None,
        })
    }

    async fn endpoints(&self) -> Result<Endpoints, FlowError> {
        let cache = self
            .issuers
            .current(&self.settings.issuer, None, self.now)
            .await?;
        let endpoints = cache.endpoints.clone().ok_or_else(|| {
            provider_error("the discovery document has no valid authorization_endpoint or token_endpoint")
        })?;
        if !self.is_listed(&endpoints.token) {
            return Err(provider_error(format!(
                "the issuer's token endpoint is at {}: add it to oidc_issuers to allow calling it",
                endpoints.token.origin().ascii_serialization()
            )));
        }
        Ok(endpoints)
    }

    fn is_listed(&self, endpoint: &Url) -> bool {
        self.issuers
            .listed()
            .iter()
            .any(|url| url.origin() == endpoint.origin())
    }

    fn client(&self) -> Result<Client, FlowError> {
        let redirect_url = RedirectUrl::new(self.settings.redirect_url.clone()).map_err(provider_error)?;
        Ok(Client::new(ClientId::new(self.settings.client_id.clone())).set_redirect_uri(redirect_url))
    }

    pub fn state(&self) -> String {
        self.derive("ullage console oidc state 1")
    }

    fn nonce(&self) -> String {
        self.derive("ullage console oidc nonce 1")
    }

    fn verifier(&self) -> PkceCodeVerifier {
        PkceCodeVerifier::new(self.derive("ullage console oidc verifier 1"))
    }

    fn derive(&self, purpose: &str) -> String {
        hex::encode(blake3::derive_key(purpose, self.secret.as_bytes()))
    }
}

/// Logs a cause that a client who has not signed in must not see.
fn provider_error(error: impl fmt::Debug) -> FlowError {
    warn!(
        ?error,
        "single sign-on failed: cannot communicate with the OpenID Connect issuer"
    );
    FlowError::Provider
}

/// Sends the token request with the same limits as all other requests to issuers.
struct Transport(reqwest::Client);

impl<'c> AsyncHttpClient<'c> for Transport {
    type Error = io::Error;
    type Future = BoxFuture<'c, io::Result<HttpResponse>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(async move {
            let request = reqwest::Request::try_from(request).map_err(io::Error::other)?;
            let received = self.0.execute(request).await.map_err(io::Error::other)?;
            let mut response = HttpResponse::default();
            *response.status_mut() = received.status();
            response.headers_mut().clone_from(received.headers());
            *response.body_mut() = without_expiry(read_document(received).await.map_err(io::Error::other)?);
            Ok(response)
        })
    }
}

/// Removes `expires_in` from a token response. The gateway does not need it, and Entra ID may send it as a
/// string, which `oauth2` rejects.
fn without_expiry(body: Vec<u8>) -> Vec<u8> {
    let Ok(Value::Object(mut fields)) = serde_json::from_slice(&body) else {
        return body;
    };
    fields.remove("expires_in");
    Value::Object(fields).to_string().into_bytes()
}
