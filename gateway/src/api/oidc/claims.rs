//! The claims on which access may depend, for both trust policies and the console's root claims.
//!
//! A nested claim is named by its path, such as Keycloak's `realm_access.roles`. Two kinds of claim are
//! *unusable*: an email address that the provider has not verified, because many providers let people enter
//! any address, and a claim that the provider left out of the token, as Entra ID does with more than 200 groups.
//! They are unknown rather than absent, because an absent claim would pass a Deny or a negated condition.

use serde_json::{Map, Value};
use std::collections::{BTreeMap, VecDeque};
use ullage_s3_policy::Fact;

/// Each member of an object repeats the object's path, so an object with a longer path is ignored.
const PATH_BYTES_MAX: usize = 255;
const EMAIL: &str = "email";
const EMAIL_VERIFIED: &str = "email_verified";

#[derive(Debug)]
pub struct ClaimSet {
    /// By path.
    values: BTreeMap<String, Fact<'static>>,
    /// The reason for each unusable claim, by its name in lower case.
    unusable: BTreeMap<String, &'static str>,
}

impl ClaimSet {
    /// `trusted_email_issuers` is the setting `oidc_trusted_email_issuers`.
    pub fn new(claims: &Value, issuer: &str, trusted_email_issuers: &[String]) -> Self {
        let mut set = Self {
            values: flatten(claims),
            unusable: BTreeMap::new(),
        };
        let is_issuer = |url: &String| url.trim().trim_end_matches('/') == issuer.trim_end_matches('/');
        let is_verified = set.matches(EMAIL_VERIFIED, "true") || trusted_email_issuers.iter().any(is_issuer);
        if !is_verified && set.names().any(|name| name.to_lowercase() == EMAIL) {
            let reason = "email_verified is not true. Verify the address at the identity provider, or have the \
                          operator add the provider to oidc_trusted_email_issuers";
            set.unusable.insert(EMAIL.to_owned(), reason);
        }
        // OpenID Connect Core 1.0, section 5.6.2. Entra ID sends `hasgroups` in tokens that must fit in a URL.
        let distributed = claims["_claim_names"].as_object().into_iter().flat_map(Map::keys);
        let overage = set.matches("hasgroups", "true").then_some("groups");
        for name in distributed.map(String::as_str).chain(overage) {
            if !set.values.contains_key(name) {
                let reason = "the identity provider left it out of the token, as Entra ID does above 200 groups (group \
                              overage). Have it send only the groups assigned to the application, or use app roles";
                set.unusable.insert(name.to_lowercase(), reason);
            }
        }
        set
    }

    /// Whether the claim equals `expected`, or is a list that contains it.
    pub fn matches(&self, name: &str, expected: &str) -> bool {
        let has_value = |fact: &Fact<'_>| fact.values().iter().any(|value| value == expected);
        !self.unusable.contains_key(&name.to_lowercase()) && self.values.get(name).is_some_and(has_value)
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.values.keys().map(String::as_str)
    }

    /// Returns the claims as condition keys, whose names are case-insensitive.
    pub(crate) fn facts(&self) -> BTreeMap<String, Fact<'static>> {
        let mut by_key: BTreeMap<String, Fact<'static>> = BTreeMap::new();
        for (name, fact) in &self.values {
            let key = name.to_lowercase();
            let fact = match by_key.remove(&key) {
                None | Some(Fact::Absent) => fact.clone(),
                Some(earlier) => Fact::Ambiguous([earlier.values(), fact.values()].concat()),
            };
            by_key.insert(key, fact);
        }
        by_key.extend(self.unusable.keys().map(|name| (name.clone(), Fact::Unknown)));
        by_key
    }

    /// Returns an explanation of each unusable claim, for the message of a refusal.
    pub fn problems(&self) -> impl Iterator<Item = String> {
        let unusable = self.unusable.iter();
        unusable.map(|(name, reason)| format!("The claim {name:.64} cannot be used, because {reason}"))
    }
}

/// Adds the claims from the UserInfo endpoint that the ID token lacks.
pub(super) fn add_user_info(claims: &mut Value, mut user_info: Map<String, Value>) {
    // `email_verified` applies only to the address that came with it.
    match (
        claims[EMAIL].as_str(),
        user_info.get(EMAIL).and_then(Value::as_str),
    ) {
        (None, Some(_)) => claims[EMAIL_VERIFIED] = Value::Null,
        (in_token, in_user_info) if in_token != in_user_info => {
            user_info.remove(EMAIL_VERIFIED);
        }
        _ => {}
    }
    for (name, value) in user_info {
        if claims[&name].is_null() {
            claims[name] = value;
        }
    }
}

/// Works breadth-first, so that a top-level claim with a dot in its name takes precedence over a nested one.
fn flatten(claims: &Value) -> BTreeMap<String, Fact<'static>> {
    let mut values = BTreeMap::new();
    let mut objects = VecDeque::from([(String::new(), claims)]);
    while let Some((prefix, object)) = objects.pop_front() {
        for (name, value) in object.as_object().into_iter().flatten() {
            let path = format!("{prefix}{name}");
            let fact = match value {
                Value::Object(_) if path.len() <= PATH_BYTES_MAX => {
                    objects.push_back((path + ".", value));
                    continue;
                }
                Value::Null => continue,
                Value::Array(values) => Fact::set(values.iter().filter_map(scalar)),
                value => Fact::of(scalar(value)),
            };
            values.entry(path).or_insert(fact);
        }
    }
    values
}

fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}
