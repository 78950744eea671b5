//! What can be wrong, in words, and what to do about it.

use reqwest::Url;
use std::error::Error;

/// Something that is wrong.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::admin) struct Fault {
    pub(in crate::admin) what: String,
    /// What to do.
    pub(in crate::admin) remedy: String,
}

impl Fault {
    pub(super) fn new(what: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self {
            what: what.into(),
            remedy: remedy.into(),
        }
    }

    /// The gateway refused a request: `code` and `message` are its own, `doing` is what the request was to do.
    pub(super) fn refused(doing: &str, code: &str, message: &str, access_key: &str) -> Self {
        let (why, remedy) = match code {
            "InvalidAccessKeyId" => (
                format!("the store does not know the access key {access_key}"),
                "give the root user's keys, with --access-key and --secret-key, in AWS_ACCESS_KEY_ID and \
                 AWS_SECRET_ACCESS_KEY, or by --data DIRECTORY of a standalone store",
            ),
            "SignatureDoesNotMatch" => (
                format!("the secret key is not that of the access key {access_key}"),
                "compare it with the gateway's root_secret_key; a line end or a space that was copied with it counts",
            ),
            "RequestTimeTooSkewed" => (
                "the clocks of this machine and of the gateway are more than 15 minutes apart".to_owned(),
                "set the wrong one right (`timedatectl` shows whether a clock follows a time server)",
            ),
            "AccessDenied" => (
                format!("the access key {access_key} may not do this"),
                "take the root user's keys",
            ),
            "AuthorizationHeaderMalformed" => (
                message.to_owned(),
                "give the gateway's region with --region or AWS_REGION",
            ),
            "InsufficientStorage" => (
                message.to_owned(),
                "`ullage admin vendor list` shows who has room: offer more, delete objects, or ask less of the storage \
                 class (`ullage admin class set`)",
            ),
            "Unavailable" | "ServiceUnavailable" | "SlowDown" => (message.to_owned(), METADATA),
            _ => (
                format!("{message} ({code})"),
                "the gateway's log says more about this request",
            ),
        };
        Self::new(format!("{doing}: {why}"), remedy)
    }

    /// No answer came from `url`.
    pub(super) fn unanswered(doing: &str, url: &Url, flag: &str, error: &reqwest::Error) -> Self {
        let causes = causes(error);
        let place = place(url);
        let is_tls = url.scheme() == "https";
        let remedy = if causes.contains("certificate") {
            format!(
                "name the gateway as its certificate does, with {flag} https://NAME:PORT, and give the authority that made \
                 it with --ca FILE if the system does not know it"
            )
        } else if is_tls && causes.contains("InvalidContentType") {
            format!("it speaks plain HTTP there: give {flag} http://…")
        } else if !is_tls && !error.is_connect() && !error.is_timeout() {
            format!("if it speaks TLS there, give {flag} https://NAME:PORT")
        } else {
            format!(
                "see that the gateway runs and can be reached from here, or name another place with {flag}"
            )
        };
        Self::new(format!("{doing}: no answer from {place}: {causes}"), remedy)
    }
}

/// For whoever meets a gateway without its metadata service, or too few vendors.
const METADATA: &str = "see that more than half of the metadata nodes run and reach one another, that vendors run (`ullage admin \
                        vendor list`), and what the gateway's log says. If most metadata nodes are lost for good, `ullage metad \
                        --recover-alone` goes on with one that is left";

/// Where a URL leads, without its path.
fn place(url: &Url) -> String {
    url.as_str().trim_end_matches('/').to_owned()
}

/// Why a request failed, the innermost causes only: the outer ones repeat what was to be done.
pub(in crate::admin) fn causes(error: &reqwest::Error) -> String {
    if error.is_timeout() {
        return "the time is over".to_owned();
    }
    let mut causes: Vec<String> = Vec::new();
    let mut next = error.source();
    while let Some(cause) = next {
        causes.push(cause.to_string());
        next = cause.source();
    }
    // Each says what those below it say, or less.
    causes.pop().unwrap_or_else(|| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::Fault;

    #[test]
    fn refusals_are_told_in_words_with_a_remedy() {
        for (code, what, remedy) in [
            (
                "InvalidAccessKeyId",
                "does not know the access key AK",
                "--access-key",
            ),
            ("SignatureDoesNotMatch", "secret key", "root_secret_key"),
            ("RequestTimeTooSkewed", "clocks", "timedatectl"),
            ("AccessDenied", "AK may not", "root user's keys"),
            ("AuthorizationHeaderMalformed", "as the server says", "--region"),
            ("InsufficientStorage", "as the server says", "vendor list"),
            ("Unavailable", "as the server says", "metadata nodes"),
            ("SlowDown", "as the server says", "metadata nodes"),
            ("InternalError", "as the server says (InternalError)", "log"),
        ] {
            let fault = Fault::refused("store an object", code, "as the server says", "AK");
            assert!(fault.what.starts_with("store an object: "), "{fault:?}");
            assert!(
                fault.what.contains(what) && fault.remedy.contains(remedy),
                "{fault:?}"
            );
        }
    }
}
