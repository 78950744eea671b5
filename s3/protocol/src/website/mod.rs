//! Static website hosting, as pure code: configuration parsing, redirects and error pages.

mod error_page;
mod routing;

pub use error_page::{ERROR_CODE, error_headers, error_page, with_failed_document};
pub use routing::{WebsiteRequest, folder_redirect, redirect};

use crate::error::{Result, S3Error};
use crate::limits::KEY_BYTES_MAX;
use crate::responses::Reply;
use crate::xml::Element;
use http::StatusCode;
use routing::{Redirect, Rule};

pub const ROOT: &str = "WebsiteConfiguration";
/// Maximum number of routing rules per website, as in Amazon S3.
const RULES_MAX: usize = 50;

/// A website's configuration.
#[derive(Debug, Default)]
pub struct Website {
    /// The index document suffix, which is appended to folder keys.
    pub index: String,
    /// The key of the custom error page.
    pub error_document: Option<String>,
    /// `RedirectAllRequestsTo` is represented as a single rule without a condition.
    rules: Vec<Rule>,
}

impl Website {
    /// Parses a configuration.
    ///
    /// # Errors
    /// MalformedXML, InvalidArgument or InvalidRequest, in the same cases as Amazon S3.
    pub fn read(root: &Element) -> Result<Self> {
        root.only(&[
            "IndexDocument",
            "ErrorDocument",
            "RedirectAllRequestsTo",
            "RoutingRules",
        ])?;
        if let Some(all) = root.child("RedirectAllRequestsTo")? {
            if root.children.len() > 1 {
                let message =
                    "RedirectAllRequestsTo cannot be provided in conjunction with other Routing Rules.";
                return Err(S3Error::argument("RedirectAllRequestsTo", "not null", message));
            }
            all.only(&["HostName", "Protocol"])?.required("HostName")?;
            let rules = vec![Rule::always(Redirect::read(all)?)];
            return Ok(Self {
                rules,
                ..Self::default()
            });
        }
        let index = root.child("IndexDocument")?.ok_or_else(|| {
            let message =
                "A value for IndexDocument Suffix must be provided if RedirectAllRequestsTo is empty";
            S3Error::argument("IndexDocument", "null", message)
        })?;
        let index = index.only(&["Suffix"])?.text_of("Suffix")?.unwrap_or("");
        if !is_key(index) || index.contains('/') {
            return Err(S3Error::argument(
                "IndexDocument",
                index,
                "The IndexDocument Suffix is not well formed",
            ));
        }
        Ok(Self {
            index: index.to_owned(),
            error_document: root.child("ErrorDocument")?.map(error_document).transpose()?,
            rules: root
                .child("RoutingRules")?
                .map(rules)
                .transpose()?
                .unwrap_or_default(),
        })
    }

    /// Returns the redirect of the first matching rule. `failed` is `None` before the object is looked up,
    /// and the error status after the lookup has failed.
    pub fn redirect(&self, request: &WebsiteRequest<'_>, failed: Option<StatusCode>) -> Option<Reply> {
        self.rules.iter().find_map(|rule| rule.apply(request, failed))
    }
}

fn is_key(text: &str) -> bool {
    (1..=KEY_BYTES_MAX).contains(&text.len())
}

fn error_document(element: &Element) -> Result<String> {
    let key = element.only(&["Key"])?.required("Key")?.as_str()?;
    if !is_key(key) {
        return Err(S3Error::argument(
            "ErrorDocument",
            key,
            "The ErrorDocument Key is not well formed",
        ));
    }
    Ok(key.to_owned())
}

fn rules(element: &Element) -> Result<Vec<Rule>> {
    match element.only(&["RoutingRule"])?.children.len() {
        0 => Err(element.malformed("is missing RoutingRule")),
        1..=RULES_MAX => element.children.iter().map(Rule::read).collect(),
        count => Err(S3Error::invalid_request(format!(
            "{count} routing rules provided, the number of routing rules in a website configuration is limited to {RULES_MAX}."
        ))),
    }
}
