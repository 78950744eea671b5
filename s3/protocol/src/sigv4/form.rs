//! The credentials of a POST form. The signature is in the form's fields and covers only the policy.

use super::checks::check_scope;
use super::claims::{Claim, claim};
use super::{
    ALGORITHM, Credential, Payload, Realm, SESSION_TOKEN, Scheme, Version, malformed, version_2,
    version_2_unsupported,
};
use crate::error::{ErrorCode, Result, S3Error};
use crate::form::FormFields;
use crate::head::Head;
use crate::time::UnixMs;

/// Rejects complete or incomplete credentials in the head of a form request.
///
/// # Errors
/// InvalidArgument. Incomplete credentials are reported as malformed.
pub fn reject_head_credentials(head: &Head<'_>) -> Result<()> {
    match claim(head)? {
        None => Ok(()),
        Some(_) => Err(S3Error::argument(
            "X-Amz-Algorithm",
            "",
            "Only one auth mechanism allowed; a POST form must carry its signature in its form fields",
        )),
    }
}

impl Credential {
    /// Extracts a form's credentials and validates everything except the signature. The policy determines
    /// when they expire.
    ///
    /// # Errors
    /// InvalidArgument for a missing field; AuthorizationQueryParametersError; InvalidRequest for Signature
    /// Version 2 if the realm does not accept it.
    pub fn of_form(fields: &FormFields, realm: Realm<'_>) -> Result<Self> {
        if fields.get("awsaccesskeyid").or(fields.get("signature")).is_some() {
            return match realm.version_2 {
                Some(_) => version_2::of_form(fields),
                None => Err(version_2_unsupported()),
            };
        }
        let policy = fields.require("policy")?;
        if fields.require("x-amz-algorithm")? != ALGORITHM {
            let message = "X-Amz-Algorithm only supports \"AWS4-HMAC-SHA256\"";
            return Err(malformed(Scheme::Form, message));
        }
        let credential = fields.require("x-amz-credential")?;
        let claim = Claim {
            scheme: Scheme::Form,
            // Older .NET SDKs append a slash, which Amazon S3 accepts.
            credential: credential.strip_suffix('/').unwrap_or(credential),
            signed_headers: "",
            signature: fields.require("x-amz-signature")?,
        };
        let scope = check_scope(&claim, realm)?;
        let timestamp = UnixMs::parse_amz_date(fields.require("x-amz-date")?)
            .ok_or_else(|| {
                let message = "X-Amz-Date must be in the ISO8601 Long Format \"yyyyMMdd'T'HHmmss'Z'\"";
                malformed(Scheme::Form, message)
            })?
            .amz_date();
        if timestamp.get(..8) != Some(scope.date) {
            return Err(ErrorCode::SignatureDoesNotMatch.into());
        }
        Ok(Self {
            version: Version::Four,
            full_scope: claim.credential.to_owned(),
            access_key_bytes: scope.access_key.len(),
            scheme: claim.scheme,
            timestamp,
            signature: claim.signature.to_owned(),
            payload: Payload::Unsigned,
            canonical_request: Vec::new(),
            string_to_sign: policy.to_owned(),
            other_strings_to_sign: Vec::new(),
            session_token: fields.get(SESSION_TOKEN).map(str::to_owned),
        })
    }
}
