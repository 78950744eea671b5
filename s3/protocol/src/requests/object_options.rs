//! The options of every request that creates an object: ACL, encryption, object lock and website redirect.

use super::needs::{ObjectWrite, RequiredPermission};
use crate::acl::RequestAcl;
use crate::error::{ErrorCode, Result, S3Error};
use crate::head::Head;
use crate::object_lock::RequestedLock;
use crate::sse::RequestedEncryption;
use ullage_s3_policy::Action;

/// The header that sets where website visitors who request an object are redirected.
pub const REDIRECT: &str = "x-amz-website-redirect-location";
/// Maximum length of a redirect location, as in Amazon S3.
const REDIRECT_BYTES_MAX: usize = 2048;

/// The options of a new object. A copy never inherits them from its source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectOptions {
    /// The canned ACL or the grants.
    pub acl: Option<RequestAcl>,
    /// Applied by the code that stores the object's data, because the stored bytes depend on it.
    pub encryption: RequestedEncryption,
    /// The retention and the legal hold.
    pub lock: RequestedLock,
    /// `x-amz-website-redirect-location`.
    pub redirect: Option<String>,
}

impl ObjectOptions {
    pub(crate) fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            acl: RequestAcl::parse_headers(head)?,
            encryption: RequestedEncryption::read(head)?,
            lock: RequestedLock::read(head)?,
            redirect: parse_redirect(head)?,
        })
    }

    /// Returns all permissions that the caller needs to store an object with these options.
    pub(crate) fn needs(&self, write: ObjectWrite<'_>) -> Vec<RequiredPermission> {
        let mut needs = write.needs();
        for need in &mut needs {
            need.details.retention = self.lock.retention;
            need.details.legal_hold = self.lock.legal_hold;
        }
        let extra_actions = [
            self.acl.is_some().then_some(Action::PutObjectAcl),
            self.lock.retention.map(|_| Action::PutObjectRetention),
            (self.lock.legal_hold == Some(true)).then_some(Action::PutObjectLegalHold),
        ];
        for action in extra_actions.into_iter().flatten() {
            needs.push(RequiredPermission {
                action,
                ..needs[0].clone()
            });
        }
        needs
    }
}

/// Parses the redirect location to store with an object.
///
/// # Errors
/// InvalidRedirectLocation if it is neither an absolute path nor an HTTP(S) URL, or if it is too long.
pub(crate) fn parse_redirect(head: &Head<'_>) -> Result<Option<String>> {
    let Some(location) = head.amz(REDIRECT)?.filter(|location| !location.is_empty()) else {
        return Ok(None);
    };
    if !["/", "http://", "https://"]
        .iter()
        .any(|start| location.starts_with(start))
    {
        return Err(ErrorCode::InvalidRedirectLocation.into());
    }
    if location.len() > REDIRECT_BYTES_MAX || location.contains(char::is_control) {
        return Err(S3Error::new(
            ErrorCode::InvalidRedirectLocation,
            format!(
                "The website redirect location must be at most {REDIRECT_BYTES_MAX} bytes long and must not contain control characters."
            ),
        ));
    }
    Ok(Some(location.to_owned()))
}
