//! Signing in and out, and authenticating a request by its session cookie.

use super::Console;
use super::person::{Federation, Person};
use super::session::{Session, constant_time_eq};
use crate::error::{AdminError, Result};
use crate::response::{JSON, buffered_response, json};
use http::uri::Authority;
use http::{HeaderValue, Response, StatusCode, header};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tracing::{Span, debug, info};
use ullage_admin_api::users::AdminAccess;
use ullage_gateway::api::admission;
use ullage_gateway::api::audit::AUDIT;
use ullage_gateway::api::context::SESSION_COOKIE;
use ullage_gateway::api::identity::{Identity, identify};
use ullage_gateway::api::io::response_body::ResponseBody;
use ullage_gateway::proxies::Peer;
use ullage_model::cluster_time::WallTime;
use ullage_model::ids::UserId;
use ullage_s3_client::signing::Signer;
use ullage_s3_protocol::limits::ACCESS_KEY_BYTES_MAX;
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_protocol::{ErrorCode, Head};
use zeroize::ZeroizeOnDrop;

/// The header that carries the session's CSRF token.
const TOKEN: &str = "x-ullage-token";
/// How long a route that must work during an outage waits for the stored sign-outs.
const SIGN_OUTS_TIMEOUT: Duration = Duration::from_secs(2);

/// The request body of `POST /console/api/session`.
#[derive(Deserialize, ZeroizeOnDrop)]
pub(super) struct Keys {
    access_key: String,
    secret_key: String,
}

/// The session as it is returned to the web page.
#[derive(Serialize)]
struct SessionView<'a> {
    user: &'a str,
    access_key: &'a str,
    /// Present after single sign-on.
    #[serde(skip_serializing_if = "Option::is_none")]
    person: Option<&'a Person>,
    /// Whether the session has the permissions of the store's root keys.
    root: bool,
    /// Only selects the pages to show. The admin API authorizes each request itself.
    admin: AdminAccess,
    token: String,
    expires_in_seconds: u64,
    region: &'a str,
    s3_url: Option<String>,
    version: &'static str,
}

/// A valid session and its user.
pub(super) struct ConsoleUser<'a> {
    session: Session,
    pub(super) identity: Identity<'a>,
    /// `None` for a user who signed in with keys.
    federation: Option<Box<Federation>>,
}

impl ConsoleUser<'_> {
    pub(super) fn require_token(&self, head: &Head<'_>) -> Result<()> {
        if constant_time_eq(
            head.header(TOKEN)?.unwrap_or_default(),
            &self.session.token(self.cookie_secret()),
        ) {
            return Ok(());
        }
        let message = "the session's CSRF token is missing or invalid: reload the page";
        Err(AdminError::new(StatusCode::FORBIDDEN, "InvalidToken", message))
    }

    pub(super) fn id(&self) -> UserId {
        self.identity.caller().actor.user
    }

    pub(super) fn is_role(&self) -> bool {
        self.person().is_some_and(|person| person.role.is_some())
    }

    /// Returns the time until the credentials from single sign-on expire, which renewal does not extend.
    pub(super) fn credentials_ttl_ms(&self, now: WallTime) -> u64 {
        self.federation
            .as_ref()
            .map_or(u64::MAX, |it| it.token.expires.0.saturating_sub(now.0))
    }

    pub(super) fn audit_span(&self) -> Span {
        self.person().map_or_else(Span::none, Person::audit_span)
    }

    fn person(&self) -> Option<&Person> {
        self.federation.as_ref().map(|it| &it.person)
    }

    fn cookie_secret(&self) -> &str {
        self.federation
            .as_ref()
            .map_or(self.identity.secret(), |it| &it.token.secret)
    }

    /// Returns the access key with which the user's requests are signed.
    fn access_key(&self) -> &str {
        match &self.identity {
            Identity::Root(keys) => &keys.access_key,
            Identity::User(user) => &user.access_key,
        }
    }

    pub(super) fn audit(&self, peer: Peer, event: &str) {
        info!(target: AUDIT, user = self.identity.name(), access_key = self.access_key(), address = %peer.address, "{event}");
    }
}

impl Console {
    /// Returns the user whose session cookie the request carries.
    ///
    /// # Errors
    /// 401 if there is no valid session; 503 if the session cannot be verified.
    pub(super) async fn signed_in(&self, head: &Head<'_>, is_outage_route: bool) -> Result<ConsoleUser<'_>> {
        if let Some(cookie) = cookie(head)?
            && let Some(session) = Session::parse(cookie)
            && session.remaining_ms(self.shared.clock.wall()) > 0
            && let Some(user) = self.user_of(session).await?
            && user.session.is_authentic(cookie, user.cookie_secret())
            && !Box::pin(self.is_signed_out(&user, is_outage_route)).await?
        {
            return Ok(user);
        }
        Err(AdminError::new(
            StatusCode::UNAUTHORIZED,
            "NoSession",
            "not signed in, or the session has expired: sign in again",
        ))
    }

    /// For one of [`super::OUTAGE_ROUTES`], falls back to the sign-outs that this gateway already knows.
    async fn is_signed_out(&self, user: &ConsoleUser<'_>, is_outage_route: bool) -> Result<bool> {
        let store = self.store()?;
        if store.is_signed_out(user.id(), user.session.id()) {
            return Ok(true);
        }
        if !is_outage_route {
            store.load_sign_outs(user.id()).await?;
        } else if store.reaches_quorum() {
            let loaded = tokio::time::timeout(SIGN_OUTS_TIMEOUT, store.load_sign_outs(user.id())).await;
            if !matches!(loaded, Ok(Ok(()))) {
                debug!(result = ?loaded, "cannot read the console sign-outs; using those already known");
            }
        }
        Ok(store.is_signed_out(user.id(), user.session.id()))
    }

    /// Looks up the owner of the session's credentials. Does not authenticate the session.
    pub(super) async fn user_of(&self, session: Session) -> Result<Option<ConsoleUser<'_>>> {
        let owner = match &session.session_token {
            Some(sealed) => {
                let owner = self.token_owner(&session.access_key, sealed).await?;
                owner.map(|(identity, federation)| (identity, Some(Box::new(federation))))
            }
            None => self
                .key_owner(&session.access_key)
                .await?
                .map(|identity| (identity, None)),
        };
        Ok(owner.map(|(identity, federation)| ConsoleUser {
            session,
            identity,
            federation,
        }))
    }

    /// Starts a session. An unknown access key and a wrong secret key fail with the same 403 error.
    pub(super) async fn sign_in(
        &self,
        head: &Head<'_>,
        keys: &Keys,
        peer: Peer,
    ) -> Result<Response<ResponseBody>> {
        // Pasted keys often have surrounding spaces or a newline. However, a secret key may really begin or
        // end with a space.
        let (access_key, secret) = (keys.access_key.trim(), keys.secret_key.as_str());
        let owner = self.key_owner(access_key).await?;
        let Some(identity) = owner.filter(|it| {
            constant_time_eq(it.secret(), secret) || constant_time_eq(it.secret(), secret.trim())
        }) else {
            self.metrics
                .record_rejection(&ErrorCode::SignatureDoesNotMatch.into());
            return Err(AdminError::new(
                StatusCode::FORBIDDEN,
                "WrongKeys",
                "the access key or the secret key is incorrect",
            ));
        };
        let session = Session::begin(access_key, self.shared.random.number(), self.shared.clock.wall());
        let user = ConsoleUser {
            session,
            identity,
            federation: None,
        };
        self.count_request(&user).await?;
        user.audit(peer, "signed in to the console");
        self.renew(head, user, peer).await
    }

    /// Applies the limits of the user's account to a request that the console serves itself.
    pub(super) async fn count_request(&self, user: &ConsoleUser<'_>) -> Result<()> {
        let store = self.store()?;
        // The limits are stored in the metadata, and a session must keep working without it.
        if store.reaches_quorum() {
            let rights = user.identity.admin_rights(store).await?;
            admission::admit_unless_operator(store, &user.identity, rights).await?;
        }
        Ok(())
    }

    pub(super) async fn renew(
        &self,
        head: &Head<'_>,
        mut user: ConsoleUser<'_>,
        peer: Peer,
    ) -> Result<Response<ResponseBody>> {
        user.session.renew(self.shared.clock.wall());
        with_cookie(
            self.show(head, &user).await?,
            head,
            peer,
            Some(&user.session.cookie(user.cookie_secret())),
        )
    }

    pub(super) async fn show(
        &self,
        head: &Head<'_>,
        user: &ConsoleUser<'_>,
    ) -> Result<Response<ResponseBody>> {
        let now = self.shared.clock.wall();
        let remaining_ms = user.session.remaining_ms(now).min(user.credentials_ttl_ms(now));
        let store = self.store()?;
        let admin = user.identity.admin_rights(store).await?.into();
        let view = SessionView {
            user: user.identity.name(),
            access_key: user.access_key(),
            person: user.person(),
            root: user.identity.caller().is_root(),
            admin,
            token: user.session.token(user.cookie_secret()),
            expires_in_seconds: remaining_ms.div_ceil(1000),
            region: &self.shared.config.region,
            s3_url: self.shared.s3.url(head.host()),
            version: env!("CARGO_PKG_VERSION"),
        };
        json(serde_json::to_vec(&view))
    }

    pub(super) async fn sign_out(
        &self,
        head: &Head<'_>,
        user: &ConsoleUser<'_>,
        peer: Peer,
    ) -> Result<Response<ResponseBody>> {
        let store = self.store()?;
        user.audit(peer, "signed out of the console");
        store.sign_out(user.id(), user.session.id()).await;
        with_cookie(
            buffered_response(StatusCode::OK, JSON, "{}".into()),
            head,
            peer,
            None,
        )
    }

    /// Returns a signer for `service` that uses the user's keys.
    pub(super) fn signer(&self, user: &ConsoleUser<'_>, service: &str) -> Signer {
        let clock = Arc::clone(&self.shared.clock);
        Signer::new(
            user.access_key(),
            user.identity.secret(),
            &self.shared.config.region,
            service,
        )
        .with_session_token(user.session.session_token.as_deref().filter(|_| user.is_role()))
        .with_clock(move || UnixMs(clock.wall().0))
    }

    async fn key_owner(&self, access_key: &str) -> Result<Option<Identity<'_>>> {
        if !(1..=ACCESS_KEY_BYTES_MAX).contains(&access_key.len()) {
            return Ok(None);
        }
        let store = self.store()?;
        match identify(&self.shared, store, access_key).await {
            Err(error) if error.code() == ErrorCode::InvalidAccessKeyId => Ok(None),
            found => Ok(Some(found?)),
        }
    }
}

/// The name includes the port, because browsers scope cookies by host and one host may run several stores.
fn cookie_name(head: &Head<'_>) -> String {
    match head
        .host()
        .parse::<Authority>()
        .ok()
        .and_then(|host| host.port_u16())
    {
        Some(port) => format!("{SESSION_COOKIE}-{port}"),
        None => SESSION_COOKIE.to_owned(),
    }
}

/// Returns the session cookie. The browser also sends the cookies of other applications on the host, which
/// may not be valid UTF-8.
///
/// # Errors
/// 400 if there are two session cookies: another page on the host has set one, possibly to make the user work
/// in an attacker's session.
fn cookie<'a>(head: &Head<'a>) -> Result<Option<&'a str>> {
    let name = cookie_name(head);
    let lines = head.headers().get_all(header::COOKIE).iter();
    let mut found = lines
        .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'))
        .filter_map(|pair| {
            std::str::from_utf8(pair)
                .ok()?
                .trim()
                .strip_prefix(&name)?
                .strip_prefix('=')
        });
    match (found.next(), found.next()) {
        (first, None) => Ok(first),
        _ => Err(AdminError::invalid(
            "another page has set a cookie with the same name as the console's: delete this host's cookies in the browser",
        )),
    }
}

/// Sets or removes the cookie. It has no `Path`, so it applies to the directory of this request, whatever
/// prefix a proxy has added.
fn with_cookie(
    mut response: Response<ResponseBody>,
    head: &Head<'_>,
    peer: Peer,
    value: Option<&str>,
) -> Result<Response<ResponseBody>> {
    let mut line = format!(
        "{}={}; HttpOnly; SameSite=Strict",
        cookie_name(head),
        value.unwrap_or_default()
    );
    if peer.is_secure
        || head
            .header("origin")?
            .is_some_and(|origin| origin.starts_with("https://"))
    {
        line.push_str("; Secure");
    }
    if value.is_none() {
        line.push_str("; Max-Age=0");
    }
    let line = HeaderValue::try_from(line).map_err(|error| AdminError::invalid(error.to_string()))?;
    response.headers_mut().insert(header::SET_COOKIE, line);
    Ok(response)
}
