//! Publishes events to a webhook.

use crate::workers::failure::Failure;
use crate::workers::outbound::{self, TARGET_TIMEOUT};
use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use reqwest::{Client, Url};
use zeroize::Zeroizing;

pub(crate) struct Webhook {
    pub(crate) client: Client,
    pub(crate) url: Url,
    /// Sent as a bearer token.
    pub(crate) token: Option<Zeroizing<String>>,
}

impl Webhook {
    /// Posts one JSON event message.
    pub(crate) async fn publish(&self, body: String) -> Result<(), Failure> {
        let mut request = self
            .client
            .post(self.url.clone())
            .timeout(TARGET_TIMEOUT)
            .header(CONTENT_TYPE, "application/json");
        if let Some(token) = &self.token {
            // `bearer_auth` accepts only ASCII.
            let bearer = format!("Bearer {}", token.as_str());
            let mut value = HeaderValue::from_bytes(bearer.as_bytes()).map_err(Failure::temporary)?;
            value.set_sensitive(true);
            request = request.header(AUTHORIZATION, value);
        }
        let mut response = request.body(body).send().await?;
        let status = response.status();
        if !status.is_success() {
            let reason = format!("the webhook returned {status}");
            return Err(match status.as_u16() {
                // Authentication, overload and proxy errors do not depend on the event.
                401 | 403 | 407 | 408 | 429 | 502..=504 => Failure::Temporary(reason),
                _ => Failure::Entry(reason),
            });
        }
        // The status is all that matters. Read the body only so that the connection can be reused.
        drop(outbound::body(&mut response).await);
        Ok(())
    }
}
