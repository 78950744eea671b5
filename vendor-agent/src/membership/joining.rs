//! Obtains a join token with the join key.
//!
//! The agent does not know the cluster's CA yet, so it cannot verify the server's certificate. It trusts the
//! CA in the token only after the server has proven that it has the same join key.

use crate::config::Config;
use crate::error::AgentError;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use ullage_model::codec;
use ullage_model::rejection::Rejection;
use ullage_protocol::calls::JOIN;
use ullage_protocol::enrol::{JoinReply, JoinRequest, JoinToken};
use ullage_protocol::metad::MetadError;
use ullage_transport::client::{CallError, Client, ClientLimits, Target};
use ullage_transport::credentials::{Credentials, WallClock};
use ullage_transport::identity::Expect;
use ullage_transport::join_key::JoinKey;
use ullage_transport::network::Network;

/// The delay after a round in which no metadata node issued a token.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The disks of a new node start before its first election, so their first rounds are expected to fail.
const QUIET_ROUNDS_OF_DISK: u32 = 3;
/// The response size is limited because the server is not authenticated yet.
const MAX_RESPONSE_BYTES: usize = 64 * 1024;
/// The maximum number of characters of an unauthenticated server's error that are included in a message.
const MAX_ERROR_CHARS: usize = 200;

/// Requests join tokens from the metadata nodes with the join key.
pub(crate) struct JoinKeyClient {
    key: JoinKey,
    client: Client,
    metad: Vec<String>,
    /// The number of failed rounds that are not logged.
    quiet_rounds: u32,
}

/// The reason why a metadata node did not issue a token.
enum JoinFailure {
    /// The node has a different join key, or none.
    WrongKey(String),
    /// Any other failure.
    Retryable(String),
}

impl JoinKeyClient {
    /// Creates a client for the join key in `config`, or returns `None` if there is no key. Blocks.
    ///
    /// # Errors
    /// Fails if the key file cannot be used or no metadata node is configured.
    pub(crate) fn from_config(
        config: &Config,
        network: Arc<dyn Network>,
        wall: &WallClock,
    ) -> Result<Option<Self>, AgentError> {
        let Some(path) = &config.join_key_file else {
            return Ok(None);
        };
        let invalid = |key, reason| Err(AgentError::Config { key, reason });
        let key = match JoinKey::read(path) {
            Ok(key) => key,
            Err(error) => return invalid("join_key_file", error.to_string()),
        };
        if config.metad.is_empty() {
            let reason = "must list the addresses of the metadata nodes, because a join key, unlike a join token, does not contain them";
            return invalid("metad", reason.to_owned());
        }
        let credentials = Credentials::without_server_verification()?.with_wall_clock(Arc::clone(wall));
        let limits = ClientLimits {
            response_bytes: MAX_RESPONSE_BYTES,
            ..ClientLimits::default()
        };
        Ok(Some(Self {
            key,
            client: Client::new(network, credentials, limits).for_slow_links(),
            metad: config.metad.clone(),
            quiet_rounds: config.disk.as_ref().map_or(0, |_| QUIET_ROUNDS_OF_DISK),
        }))
    }

    /// Requests a join token from each metadata node in turn, until one issues it.
    ///
    /// # Errors
    /// Fails if every node has a different join key.
    pub(crate) async fn request_token(&self) -> Result<JoinToken, AgentError> {
        let mut last_reasons = String::new();
        let mut quiet_rounds = self.quiet_rounds;
        loop {
            let (mut reasons, mut wrong_keys) = (Vec::new(), 0);
            for address in &self.metad {
                match self.request_token_from(address).await {
                    Ok(token) => return Ok(token),
                    Err(JoinFailure::WrongKey(reason)) => {
                        wrong_keys += 1;
                        reasons.push(reason);
                    }
                    Err(JoinFailure::Retryable(reason)) => reasons.push(reason),
                }
            }
            let reasons = reasons.join("; ");
            if wrong_keys == self.metad.len() {
                return Err(AgentError::WrongJoinKey(reasons));
            }
            if quiet_rounds > 0 {
                quiet_rounds -= 1;
            } else if last_reasons != reasons {
                tracing::warn!(error = reasons, "cannot join the cluster; retrying");
                last_reasons = reasons;
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn request_token_from(&self, address: &str) -> Result<JoinToken, JoinFailure> {
        let target = Target {
            address: address.to_owned(),
            expect: Expect::AnyMetad,
            channel: 0,
        };
        let request = |binding: &_| JoinRequest {
            proof: self.key.vendor_proof(binding),
        };
        let call = self
            .client
            .call_bound(&target, JOIN.spec.route.path, request, JOIN.spec.timeout);
        let (reply, binding): (JoinReply, _) = match call.await {
            Ok(response) => response,
            Err(CallError::Application(MetadError::Refused(Rejection::NotInvited))) => {
                let reason = format!("the metadata node at {address} rejected this join key");
                return Err(JoinFailure::WrongKey(reason));
            }
            Err(error) => return Err(JoinFailure::Retryable(sanitize(&error.to_string()))),
        };
        let token = codec::encode(&reply.token);
        if self.key.verify_metad_proof(&binding, &token, &reply.proof) {
            return Ok(reply.token);
        }
        Err(JoinFailure::WrongKey(format!(
            "the server at {address} does not have this join key and is not trusted"
        )))
    }
}

/// Truncates text from an unauthenticated server and replaces its control characters, so that it is safe to
/// log.
fn sanitize(text: &str) -> String {
    let sanitize = |character: char| if character.is_control() { ' ' } else { character };
    text.chars().take(MAX_ERROR_CHARS).map(sanitize).collect()
}

#[cfg(test)]
mod tests {
    use super::{MAX_ERROR_CHARS, sanitize};

    #[test]
    fn sanitizes_untrusted_text_to_one_short_line() {
        assert_eq!(sanitize("no\r\n\u{1b}[31mERROR"), "no   [31mERROR");
        assert_eq!(sanitize(&"é".repeat(10_000)).chars().count(), MAX_ERROR_CHARS);
    }
}
