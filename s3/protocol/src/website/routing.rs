//! Website routing rules and the redirects that they produce. A visitor's path can never determine the host
//! of a redirect.

use crate::error::{ErrorCode, Result, S3Error};
use crate::limits::KEY_BYTES_MAX;
use crate::percent::{self, Slash};
use crate::responses::Reply;
use crate::xml::Element;
use http::StatusCode;
use percent_encoding::{AsciiSet, CONTROLS, percent_encode};
use std::ops::RangeInclusive;

/// A visitor's request.
#[derive(Clone, Copy, Debug)]
pub struct WebsiteRequest<'a> {
    /// `http` or `https`.
    pub scheme: &'a str,
    /// Includes the port.
    pub host: &'a str,
    /// The decoded path, without its leading slash.
    pub key: &'a str,
    /// The raw query string.
    pub query: Option<&'a str>,
}

#[derive(Debug)]
pub(super) struct Rule {
    prefix: String,
    failed: Option<StatusCode>,
    redirect: Redirect,
}

#[derive(Debug)]
pub(super) struct Redirect {
    scheme: Option<String>,
    host: Option<String>,
    status: StatusCode,
    new_key: Option<String>,
    new_prefix: Option<String>,
}

impl Rule {
    pub(super) fn always(redirect: Redirect) -> Self {
        Self {
            prefix: String::new(),
            failed: None,
            redirect,
        }
    }

    pub(super) fn read(element: &Element) -> Result<Self> {
        let redirect = element.only(&["Condition", "Redirect"])?.required("Redirect")?;
        let mut rule = Self::always(Redirect::read(redirect)?);
        if let Some(condition) = element.child("Condition")? {
            condition.only(&["KeyPrefixEquals", "HttpErrorCodeReturnedEquals"])?;
            if condition.children.is_empty() {
                return Err(invalid(
                    "Condition cannot be empty. To redirect all requests, omit the Condition element.",
                ));
            }
            rule.prefix = bounded(condition, "KeyPrefixEquals")?.unwrap_or_default();
            rule.failed = status(condition, "HttpErrorCodeReturnedEquals", 400..=599)?;
        }
        Ok(rule)
    }

    pub(super) fn apply(&self, request: &WebsiteRequest<'_>, failed: Option<StatusCode>) -> Option<Reply> {
        let rest = request
            .key
            .strip_prefix(&self.prefix)
            .filter(|_| self.failed == failed)?;
        let to = &self.redirect;
        // Replacements are URL components rather than keys and are not encoded, because sites put `#!/` or
        // `search?page=` in them.
        let mut path = match (&to.new_key, &to.new_prefix) {
            (Some(key), _) => key.clone(),
            (None, Some(prefix)) => format!("{prefix}{}", percent::encode(rest, Slash::Keep)),
            (None, None) => percent::encode(request.key, Slash::Keep),
        };
        if !path.contains('?') {
            append_query(&mut path, request);
        }
        let scheme = to.scheme.as_deref().unwrap_or(request.scheme);
        let host = to.host.as_deref().unwrap_or(request.host);
        Some(redirect(
            to.status,
            format!("{scheme}://{host}/{path}").as_bytes(),
        ))
    }
}

impl Redirect {
    pub(super) fn read(element: &Element) -> Result<Self> {
        element.only(&[
            "HostName",
            "Protocol",
            "HttpRedirectCode",
            "ReplaceKeyWith",
            "ReplaceKeyPrefixWith",
        ])?;
        let redirect = Self {
            scheme: element.value_of("Protocol")?,
            host: bounded(element, "HostName")?.map(|host| host.trim().to_owned()),
            status: status(element, "HttpRedirectCode", 301..=399)?.unwrap_or(StatusCode::MOVED_PERMANENTLY),
            new_key: bounded(element, "ReplaceKeyWith")?,
            new_prefix: bounded(element, "ReplaceKeyPrefixWith")?,
        };
        if !matches!(redirect.scheme.as_deref(), None | Some("http" | "https")) {
            return Err(invalid(
                "Invalid protocol, protocol can be http or https. If not defined the protocol will be selected automatically.",
            ));
        }
        if redirect.host.as_deref() == Some("") {
            return Err(invalid(
                "HostName cannot be empty. Specify a host such as example.com.",
            ));
        }
        if redirect.new_key.is_some() && redirect.new_prefix.is_some() {
            return Err(invalid(
                "You can only define ReplaceKeyPrefix or ReplaceKey but not both.",
            ));
        }
        Ok(redirect)
    }
}

/// Redirects a request for a folder that lacks the trailing slash.
pub fn folder_redirect(request: &WebsiteRequest<'_>) -> Reply {
    let path = percent::encode(request.key, Slash::Keep);
    // A browser would interpret `//name/` as a different host.
    let mut location = match path.strip_prefix('/') {
        Some(rest) => format!("/%2F{rest}/"),
        None => format!("/{path}/"),
    };
    append_query(&mut location, request);
    redirect(StatusCode::FOUND, location.as_bytes())
}

/// Builds a redirect to `location`, percent-encoding bytes that are not allowed in a URL.
pub fn redirect(status: StatusCode, location: &[u8]) -> Reply {
    const NOT_GRAPHIC: &AsciiSet = &CONTROLS.add(b' ');
    let url = percent_encode(location, NOT_GRAPHIC).to_string();
    Reply::empty(status).with_headers([("location", url)])
}

fn append_query(path: &mut String, request: &WebsiteRequest<'_>) {
    if let Some(query) = request.query {
        path.extend(["?", query]);
    }
}

fn bounded(parent: &Element, name: &'static str) -> Result<Option<String>> {
    match parent.text_of(name)? {
        Some(text) if text.len() > KEY_BYTES_MAX => {
            Err(invalid(&format!("{name} is longer than {KEY_BYTES_MAX} bytes.")))
        }
        text => Ok(text.map(str::to_owned)),
    }
}

fn status(parent: &Element, name: &'static str, valid: RangeInclusive<u16>) -> Result<Option<StatusCode>> {
    let Some(number) = parent.value_of::<u16>(name)? else {
        return Ok(None);
    };
    if !valid.contains(&number) {
        let (min, max) = valid.into_inner();
        return Err(invalid(&format!(
            "The provided {name} ({number}) is not valid. Valid codes are {min} to {max}."
        )));
    }
    Ok(StatusCode::from_u16(number).ok())
}

fn invalid(message: &str) -> S3Error {
    S3Error::new(ErrorCode::InvalidRequest, message.to_owned())
}
