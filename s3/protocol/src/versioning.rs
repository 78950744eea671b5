//! The versioning parts of requests: a bucket's versioning status, and version IDs.

use crate::error::{ErrorCode, Result, S3Error};
use crate::head::Head;
use crate::limits;
use crate::xml::XmlReader;
use ullage_model::ids::VersionName;
use ullage_model::namespace::rows::Versioning;

/// Parses the body of PutBucketVersioning.
///
/// # Errors
/// MalformedXML; IllegalVersioningConfigurationException if the status is missing; NotImplemented for MFA
/// delete.
pub fn parse_versioning(document: &[u8]) -> Result<Versioning> {
    let mut xml = XmlReader::open(document, "VersioningConfiguration")?;
    let (mut status, mut mfa_delete) = (None, None);
    while let Some(name) = xml.next_child()? {
        let text = xml.text(limits::XML_TEXT_BYTES_MAX)?;
        let repeated = match (name.as_str(), text.trim()) {
            ("Status", "Enabled") => status.replace(Versioning::Enabled).is_some(),
            ("Status", "Suspended") => status.replace(Versioning::Suspended).is_some(),
            ("MfaDelete", "Enabled") => {
                return Err(S3Error::new(
                    ErrorCode::NotImplemented,
                    "MFA delete is not implemented. Configure versioning without it.",
                ));
            }
            ("MfaDelete", "Disabled") => mfa_delete.replace(()).is_some(),
            _ => return Err(S3Error::malformed_xml()),
        };
        if repeated {
            return Err(S3Error::malformed_xml());
        }
    }
    xml.finish()?;
    status.ok_or_else(|| ErrorCode::IllegalVersioningConfigurationException.into())
}

/// Returns the `versionId` parameter without interpreting it.
///
/// # Errors
/// InvalidArgument if it is empty or longer than any valid ID.
pub(crate) fn version_id(head: &Head<'_>) -> Result<Option<String>> {
    let value = head.parameter("versionId")?;
    value
        .map(|text| check_version_id(text).map(str::to_owned))
        .transpose()
}

/// Checks the length of a client-supplied version ID. Fails like [`version_id`].
pub(crate) fn check_version_id(text: &str) -> Result<&str> {
    if text.is_empty() {
        let message = "Version id cannot be the empty string";
        return Err(S3Error::argument("versionId", text, message));
    }
    if text.len() > limits::VERSION_ID_BYTES_MAX {
        return Err(invalid_version_id(&text[..text.floor_char_boundary(64)]));
    }
    Ok(text)
}

/// Returns the error for a syntactically invalid version ID.
pub fn invalid_version_id(text: &str) -> S3Error {
    S3Error::argument("versionId", text, "Invalid version id specified")
}

/// Parses the client's version ID, if there is one.
///
/// # Errors
/// InvalidArgument if it is syntactically invalid.
pub fn version_name(text: Option<&str>) -> Result<Option<VersionName>> {
    let parse = |text| VersionName::parse(text).ok_or_else(|| invalid_version_id(text));
    text.map(parse).transpose()
}

/// Formats a version ID for a response.
pub fn format_version_id(name: Option<VersionName>) -> Option<String> {
    name.map(|name| name.to_string())
}

/// Like [`format_version_id`], for the response to a write, which omits the `null` version of a suspended bucket.
pub fn format_written_version_id(name: Option<VersionName>) -> Option<String> {
    format_version_id(name.filter(|name| !matches!(name, VersionName::Null)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::requests::read::ReadObject;
    use crate::testing::typed;

    fn status(document: &str) -> std::result::Result<Versioning, ErrorCode> {
        parse_versioning(document.as_bytes()).map_err(|error| error.code())
    }

    #[test]
    fn rejects_malformed_versioning_documents() {
        let with = |inner: &str| {
            status(&format!(
                "<VersioningConfiguration xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">{inner}\
                 </VersioningConfiguration>"
            ))
        };
        assert_eq!(with("<Status>Enabled</Status>"), Ok(Versioning::Enabled));
        assert_eq!(
            with("<MfaDelete>Disabled</MfaDelete><Status>Suspended</Status>"),
            Ok(Versioning::Suspended)
        );
        assert_eq!(
            with("<Status>Enabled</Status><MfaDelete>Enabled</MfaDelete>"),
            Err(ErrorCode::NotImplemented)
        );
        assert_eq!(with(""), Err(ErrorCode::IllegalVersioningConfigurationException));
        for invalid in [
            "<Status>Off</Status>",
            "<Status>Enabled</Status><Status>Enabled</Status>",
            "<Other/>",
        ] {
            assert_eq!(with(invalid), Err(ErrorCode::MalformedXML), "{invalid}");
        }
        assert_eq!(status("<Other/>"), Err(ErrorCode::MalformedXML));
    }

    #[test]
    fn version_id_is_optional_but_not_empty_or_too_long() {
        let parse =
            |target: &str| typed("GET", target, &[], ReadObject::read).map(|request| request.version_id);
        assert_eq!(parse("/buck/k"), Ok(None));
        assert_eq!(parse("/buck/k?versionId=null"), Ok(Some("null".to_owned())));
        for target in [
            "/buck/k?versionId=",
            &format!("/buck/k?versionId={}", "a".repeat(2000)),
        ] {
            let result = parse(target).map_err(|error| error.code());
            assert_eq!(result, Err(ErrorCode::InvalidArgument));
        }
    }
}
