//! GetObjectAttributes.

use super::listing::parse_number;
use super::needs::{READ, RequiredPermission, RequiredPermissions, VersionActions};
use super::{bucket, key};
use crate::error::{Result, S3Error};
use crate::head::Head;
use crate::limits;
use crate::sse::{self, CustomerKey};
use crate::versioning::version_id;
use ullage_s3_policy::Action;

const ATTRIBUTES: &str = "x-amz-object-attributes";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GetObjectAttributes {
    pub bucket: String,
    pub key: String,
    /// `versionId`. `None` means the current version.
    pub version_id: Option<String>,
    pub requested: RequestedAttributes,
    /// `x-amz-max-parts`, at most 1000.
    pub max_parts: u32,
    /// `x-amz-part-number-marker`: list only the parts after this one.
    pub part_number_marker: u32,
    /// The customer-provided key for SSE-C.
    pub customer_key: Option<CustomerKey>,
}

/// The attributes that the client requested.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools)] // Each flag corresponds to an S3 attribute.
pub struct RequestedAttributes {
    /// `ETag`
    pub etag: bool,
    /// `Checksum`
    pub checksum: bool,
    /// `ObjectParts`
    pub parts: bool,
    /// `StorageClass`
    pub storage_class: bool,
    /// `ObjectSize`
    pub size: bool,
}

impl GetObjectAttributes {
    /// Parses the request head.
    ///
    /// # Errors
    /// InvalidArgument for missing or unknown attributes, or for an invalid number.
    pub fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            bucket: bucket(head)?,
            key: key(head)?,
            version_id: version_id(head)?,
            customer_key: sse::customer_key_of_read(head)?,
            requested: RequestedAttributes::parse(&head.list_header(ATTRIBUTES)?.unwrap_or_default())?,
            max_parts: number(head, "x-amz-max-parts", limits::LIST_KEYS_MAX)?.min(limits::LIST_KEYS_MAX),
            part_number_marker: number(head, "x-amz-part-number-marker", 0)?,
        })
    }

    /// Returns the permissions that the caller needs.
    pub fn needs(&self) -> RequiredPermissions {
        let own = VersionActions {
            current: Action::GetObjectAttributes,
            specific: Action::GetObjectVersionAttributes,
        };
        let version = self.version_id.as_deref();
        let needs =
            [READ, own].map(|actions| RequiredPermission::version(actions, &self.bucket, &self.key, version));
        RequiredPermissions::Of(needs.into())
    }
}

impl RequestedAttributes {
    fn parse(text: &str) -> Result<Self> {
        let mut requested = Self::default();
        for name in text.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            let slot = match name {
                "ETag" => &mut requested.etag,
                "Checksum" => &mut requested.checksum,
                "ObjectParts" => &mut requested.parts,
                "StorageClass" => &mut requested.storage_class,
                "ObjectSize" => &mut requested.size,
                _ => {
                    return Err(S3Error::argument(
                        ATTRIBUTES,
                        name,
                        "Invalid attribute name specified.",
                    ));
                }
            };
            *slot = true;
        }
        if requested == Self::default() {
            return Err(S3Error::argument(
                ATTRIBUTES,
                text,
                "The x-amz-object-attributes header specifying the attributes to be retrieved is either missing or empty",
            ));
        }
        Ok(requested)
    }
}

/// Parses a header as an integer between 0 and 2^31 - 1.
fn number(head: &Head<'_>, name: &'static str, default: u32) -> Result<u32> {
    head.amz(name)?
        .map_or(Ok(default), |text| parse_number(name, text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorCode;
    use crate::testing::typed;

    fn attributes(headers: &[(&str, &str)]) -> std::result::Result<GetObjectAttributes, ErrorCode> {
        typed("GET", "/buck/k?attributes", headers, GetObjectAttributes::read).map_err(|error| error.code())
    }

    #[test]
    fn parses_attributes_and_pagination() {
        let parsed = attributes(&[
            (ATTRIBUTES, "ETag, ObjectParts,ObjectSize"),
            ("x-amz-max-parts", "7"),
            ("x-amz-part-number-marker", "3"),
        ]);
        let expected = GetObjectAttributes {
            bucket: "buck".into(),
            key: "k".into(),
            version_id: None,
            customer_key: None,
            requested: RequestedAttributes {
                etag: true,
                parts: true,
                size: true,
                ..RequestedAttributes::default()
            },
            max_parts: 7,
            part_number_marker: 3,
        };
        assert_eq!(parsed, Ok(expected));
        let clamped = attributes(&[(ATTRIBUTES, "Checksum"), ("x-amz-max-parts", "5000")]).unwrap();
        assert_eq!((clamped.max_parts, clamped.part_number_marker), (1000, 0));
    }

    #[test]
    fn rejects_invalid_attributes_and_numbers() {
        let etag = (ATTRIBUTES, "ETag");
        for headers in [
            vec![],
            vec![(ATTRIBUTES, "")],
            vec![(ATTRIBUTES, ",")],
            vec![(ATTRIBUTES, "ETag,Colour")],
            vec![(ATTRIBUTES, "etag")],
            vec![etag, ("x-amz-max-parts", "x")],
            vec![etag, ("x-amz-max-parts", "-1")],
            vec![etag, ("x-amz-part-number-marker", "99999999999")],
        ] {
            assert_eq!(
                attributes(&headers),
                Err(ErrorCode::InvalidArgument),
                "{headers:?}"
            );
        }
    }
}
