//! The optional bearer token that protects the metrics of a service.

use crate::secret_file;
use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{Digest, SHA256, digest};
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use std::path::Path;
use ullage_model::text;

/// The digest of the token in `metrics_token_file`. The default requires no token.
#[derive(Clone, Copy, Default, derive_more::Debug)]
#[debug("MetricsToken {{ .. }}")]
pub struct MetricsToken(Option<Digest>);

impl MetricsToken {
    /// # Errors
    /// A message that names the file and the reason why it cannot be used.
    pub fn read(file: Option<&Path>) -> Result<Self, String> {
        let Some(file) = file else {
            return Ok(Self(None));
        };
        let contents = secret_file::read(file)?;
        let token = text::trimmed(&contents).as_bytes();
        if token.is_empty() || !token.iter().all(u8::is_ascii_graphic) {
            return Err(format!(
                "{}: expected one line of ASCII without spaces, such as the output of `openssl rand -hex 32`",
                file.display()
            ));
        }
        Ok(Self(Some(digest(&SHA256, token))))
    }

    /// Returns the 401 response for a request that lacks the token.
    #[must_use]
    pub fn refusal(&self, headers: &HeaderMap) -> Option<Response<&'static str>> {
        let expected = self.0?;
        let is_valid = headers
            .get(header::AUTHORIZATION)
            .and_then(|value| value.to_str().ok()?.split_once(' '))
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
            .map(|(_, token)| digest(&SHA256, token.trim().as_bytes()))
            .is_some_and(|given| verify_slices_are_equal(given.as_ref(), expected.as_ref()).is_ok());
        if is_valid {
            return None;
        }
        let mut response =
            Response::new("send the token in metrics_token_file as `Authorization: Bearer TOKEN`\n");
        *response.status_mut() = StatusCode::UNAUTHORIZED;
        response
            .headers_mut()
            .insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        Some(response)
    }
}
