//! The identity behind a single sign-on session.
//!
//! Such a session is based on temporary credentials instead of a long-term key. The cookie contains their
//! session token, in which the console has recorded who signed in. Only gateways can open or create a token,
//! and its secret key never leaves them. STS cannot be made to record the same fact, so no other temporary
//! credentials are accepted as a session.

use super::Console;
use crate::error::Result;
use serde::{Deserialize, Serialize};
use tracing::{Span, info_span};
use ullage_admin_api::iam::is_name_character;
use ullage_gateway::api::audit::AUDIT;
use ullage_gateway::api::identity::Identity;
use ullage_gateway::api::oidc::IdToken;
use ullage_gateway::config::SingleSignOn;
use ullage_gateway_core::data::settings::{Parent, Token};
use ullage_gateway_core::error::Error;
use ullage_model::namespace::rows::ROOT_USER;
use ullage_model::rejection::Rejection;

/// The key of the session fact that holds the [`Person`] and the digest of the settings, as JSON.
const FACT: &str = "ullage-console-person";
/// The length limits of a role session name in STS.
const NAME_CHARACTERS_MIN: usize = 2;
const NAME_CHARACTERS_MAX: usize = 64;

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Person {
    /// Only for display: some providers let users choose it.
    pub(super) name: String,
    /// The provider's permanent ID for the person.
    subject: String,
    /// The ARN of the assumed role. `None` for a person with the root user's permissions.
    pub(super) role: Option<String>,
}

impl Person {
    pub(super) fn of(token: &IdToken) -> Self {
        let name = ["preferred_username", "email", "name"]
            .into_iter()
            .find_map(|claim| token.claims[claim].as_str().filter(|it| !it.is_empty()));
        Self {
            name: name
                .unwrap_or(&token.subject)
                .chars()
                .take(NAME_CHARACTERS_MAX)
                .collect(),
            subject: token.subject.clone(),
            role: None,
        }
    }

    /// Returns the name with only the characters that STS allows.
    pub(super) fn role_session_name(&self) -> String {
        let is_invalid = |it: char| !is_name_character(it);
        format!("{:_<NAME_CHARACTERS_MIN$}", self.name.replace(is_invalid, "_"))
    }

    /// Returns a span that adds the person to every audit record within it, whichever API writes the record.
    pub(super) fn audit_span(&self) -> Span {
        info_span!(target: AUDIT, "sso", person = self.name, subject = self.subject)
    }

    pub(super) fn record_in(&self, token: &mut Token, settings: &SingleSignOn) {
        let fact = serde_json::json!([self, settings.digest()]);
        token.terms.facts.push((FACT.to_owned(), fact.to_string()));
    }

    /// Returns `None` if the token was not issued by the console, or was issued under other settings.
    fn recorded_in(token: &Token, settings: &SingleSignOn) -> Option<Self> {
        let (_, fact) = token.terms.facts.iter().find(|(key, _)| key == FACT)?;
        let (person, digest): (Self, String) = serde_json::from_str(fact).ok()?;
        (digest == settings.digest()).then_some(person)
    }
}

/// The contents of a valid session token from single sign-on.
pub(super) struct Federation {
    pub(super) person: Person,
    pub(super) token: Token,
}

impl Console {
    /// Opens the session token of a cookie. Returns `None` if it is not valid, or no longer valid.
    pub(super) async fn token_owner(
        &self,
        access_key: &str,
        sealed: &str,
    ) -> Result<Option<(Identity<'_>, Federation)>> {
        let store = self.store()?;
        let token = store.open_session_token(access_key, sealed);
        let token = token.filter(|token| token.is_valid_at(self.shared.clock.wall()));
        let (Some(token), Some(settings)) = (token, self.single_sign_on()?) else {
            return Ok(None);
        };
        let Some(person) = Person::recorded_in(&token, settings) else {
            return Ok(None);
        };
        let identity = if person.role.is_some() {
            match store
                .settings_cache()
                .token_holder(access_key, token.clone())
                .await
            {
                Err(Error::Rejected(Rejection::NoSuchAccessKey)) => return Ok(None),
                found => Identity::User(found?),
            }
        } else if token.terms.parent == Some(self.root_parent()) {
            Identity::Root(self.shared.root.get())
        } else {
            return Ok(None);
        };
        Ok(Some((identity, Federation { person, token })))
    }

    /// Identifies the current root keys, so that replacing them ends the sessions that have their permissions.
    pub(super) fn root_parent(&self) -> Parent {
        let root = self.shared.root.get();
        Parent::new(ROOT_USER, &root.access_key, &root.secret_key)
    }
}
