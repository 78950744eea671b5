//! A request context whose values are supplied by key name. Used for IAM, STS and the store's own deliveries.

use super::key::{ConditionKey, Fact, Facts, eq_ignoring_case};
use super::principal::Principal;

/// The condition keys that describe the principal, plus any that were added. Names are case-insensitive, and
/// if a name was added twice, the first value is used.
#[derive(Clone, Debug)]
pub struct NamedFacts<'a> {
    principal: Principal<'a>,
    named: Vec<(String, Fact<'static>)>,
}

impl<'a> NamedFacts<'a> {
    /// Creates a context that describes only the principal.
    #[must_use]
    pub fn new(principal: Principal<'a>) -> Self {
        Self {
            principal,
            named: Vec::new(),
        }
    }

    /// Adds the client's address and whether it uses TLS.
    #[must_use]
    pub fn with_client(self, address: Fact<'static>, is_secure: bool) -> Self {
        self.with_fact(ConditionKey::SourceIp.name(), address)
            .with(ConditionKey::SecureTransport.name(), is_secure.to_string())
    }

    /// Adds a single-valued key.
    #[must_use]
    pub fn with(self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.with_fact(key, Fact::text(value.into()))
    }

    /// Adds a multivalued key. An empty set is treated as absent.
    #[must_use]
    pub fn with_all(self, key: impl Into<String>, values: Vec<String>) -> Self {
        self.with_fact(key, Fact::set(values))
    }

    /// Adds a key of any kind.
    #[must_use]
    pub fn with_fact(mut self, key: impl Into<String>, fact: Fact<'static>) -> Self {
        self.named.push((key.into(), fact));
        self
    }
}

impl Facts for NamedFacts<'_> {
    fn fact(&self, key: &ConditionKey) -> Fact<'_> {
        let key_name = key.to_string();
        let found = self
            .named
            .iter()
            .find(|(name, _)| eq_ignoring_case(name, &key_name));
        found.map_or_else(|| self.principal.fact(key), |(_, fact)| fact.clone())
    }
}
