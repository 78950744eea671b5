//! Requests a person's claims from the UserInfo endpoint (OpenID Connect Core 1.0, section 5.3). Providers
//! such as Authelia return groups and email addresses only there.
//!
//! Other providers have an endpoint that never serves this client, and their ID token has all claims, so a
//! sign-in continues without it. An outage fails the sign-in instead, because a missing group could evade a Deny.

use super::{FetchResult, read_document};
use reqwest::{Client, StatusCode, Url};
use serde_json::{Map, Value};

pub(super) enum UserInfo {
    Claims(Map<String, Value>),
    /// The reason, which is shown to a person who is refused.
    Unavailable(String),
}

pub(super) async fn fetch(
    client: &Client,
    url: Url,
    access_token: &str,
    subject: &str,
) -> FetchResult<UserInfo> {
    let response = client.get(url).bearer_auth(access_token).send().await?;
    let status = response.status();
    if status.is_server_error()
        || matches!(
            status,
            StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT
        )
    {
        return Err(format!("the UserInfo endpoint returned {status}").into());
    }
    if !status.is_success() {
        return Ok(UserInfo::Unavailable(format!("it returned {status}")));
    }
    let Ok(Value::Object(claims)) = serde_json::from_slice(&read_document(response).await?) else {
        let reason = "its response is not JSON: turn off signed UserInfo responses for this client";
        return Ok(UserInfo::Unavailable(reason.to_owned()));
    };
    if claims.get("sub").and_then(Value::as_str) != Some(subject) {
        return Err("the UserInfo endpoint returned another subject than the ID token".into());
    }
    Ok(UserInfo::Claims(claims))
}
