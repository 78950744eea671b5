//! PostObject: validates the request that carries a form, and converts the form's fields to the equivalent
//! PutObject.

use super::write::PutObject;
use crate::body::BodyPlan;
use crate::error::{Result, S3Error};
use crate::form::FormFields;
use crate::head::Head;
use crate::tagging::Tags;
use crate::{conditions, limits, sigv4};

/// Validates the head of a form request. The head only identifies where the form is posted; nothing else in
/// it may take effect.
///
/// # Errors
/// InvalidArgument for credentials in the head, or the corresponding error for incomplete ones;
/// NotImplemented for conditional headers and for headers that describe the body.
pub fn check_head(head: &Head<'_>) -> Result<()> {
    if head.header("authorization")?.is_some() {
        return Err(S3Error::argument(
            "Authorization",
            "",
            "Only one auth mechanism allowed; a POST form must carry its signature in its form fields",
        ));
    }
    sigv4::reject_head_credentials(head)?;
    conditions::reject_all(head)?;
    for name in ["content-md5", "content-range"] {
        if head.headers().contains_key(name) {
            return Err(S3Error::unsupported_header(name));
        }
    }
    if head
        .amz("x-amz-content-sha256")?
        .is_some_and(|value| value != "UNSIGNED-PAYLOAD")
    {
        return Err(S3Error::unsupported_header("x-amz-content-sha256"));
    }
    Ok(())
}

/// Returns the PutObject that the form requests, and the plan for reading its file. `head` comes from
/// [`FormFields::put_head`], and `length` is the size range that the policy allows.
///
/// # Errors
/// The same as for a PutObject head.
pub fn read_put_object(
    fields: &FormFields,
    head: &Head<'_>,
    length: (u64, u64),
) -> Result<(PutObject, BodyPlan)> {
    let mut request = PutObject::read(head)?;
    if let Some(document) = fields.get("tagging").filter(|document| !document.is_empty()) {
        request.tags = Tags::parse_document(document.as_bytes(), limits::OBJECT_TAGS_MAX)?;
    }
    let plan = BodyPlan::for_form(head, length)?;
    Ok((request, plan))
}
