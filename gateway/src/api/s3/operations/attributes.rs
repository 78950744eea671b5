//! GetObjectAttributes.

use super::encryption;
use super::operation::Here::Yes;
use super::operation::{Handler, Operation, Work, answer_bodiless};
use super::versioning::shown;
use crate::api::s3::answer::{AttributesAnswer, AttributesPart, PartsPage};
use crate::api::s3::call::Call;
use crate::api::s3::call::authorize::{Need, Needs, READ};
use crate::api::s3::call::convert::{checksum, etag, object_checksum, time};
use crate::api::s3::call::errors::s3_error;
use crate::api::s3::error::{ErrorCode, Result, S3Error};
use crate::api::s3::limits;
use crate::api::s3::operations::read::look_at;
use crate::api::s3::requests::{bucket, key};
use crate::api::s3::route::Verb::Get;
use crate::api::s3::versioning::version_id;
use crate::api::s3::{Head, Reply};
use crate::data::get::FoundVersion;
use crate::kek::CustomerKey;
use crate::limits::SOURCE_CHANGED_RETRIES;
use crate::policy::Action;
use ullage_model::namespace::rows::{Content, Etag, ObjectPart, VersionRow};

pub(super) const OPERATIONS: &[Operation] = &[Operation {
    here: Yes(
        "all five attributes; parts by pages of up to 1000, with their checksums also where the upload \
         named no algorithm (CRC64NVME then) and where its checksum is of the `FULL_OBJECT`; of an object \
         without a checksum only `PartsCount`; `versionId`, SSE-C",
    ),
    parameters: &["versionId"],
    work: Work::Handler(&Handler {
        read: GetObjectAttributes::read,
        needs: GetObjectAttributes::needs,
        perform: |call, body, it| answer_bodiless(body, get(call, it)),
    }),
    ..Operation::new("GetObjectAttributes", Get.object(&["attributes"]))
}];

const ATTRIBUTES: &str = "x-amz-object-attributes";

/// GetObjectAttributes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GetObjectAttributes {
    /// The bucket.
    pub bucket: String,
    /// The key.
    pub key: String,
    /// `versionId`; without it the current version is meant.
    pub version_id: Option<String>,
    /// What is asked for.
    pub wanted: WantedAttributes,
    /// `x-amz-max-parts`, at most 1000.
    pub max_parts: u32,
    /// `x-amz-part-number-marker`: parts behind this one.
    pub part_number_marker: u32,
    /// The key that the request brings for SSE-C.
    pub customer_key: Option<CustomerKey>,
}

/// The attributes that a request names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools)] // Each is an attribute of S3's own.
pub struct WantedAttributes {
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
    /// Reads the request.
    ///
    /// # Errors
    /// InvalidArgument for no attributes, or unknown ones, and for what is no number.
    fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            bucket: bucket(head)?,
            key: key(head)?,
            version_id: version_id(head)?,
            customer_key: encryption::customer_key(head)?,
            wanted: WantedAttributes::parse(&head.list_header(ATTRIBUTES)?.unwrap_or_default())?,
            max_parts: number(head, "x-amz-max-parts", limits::LIST_KEYS_MAX)?.min(limits::LIST_KEYS_MAX),
            part_number_marker: number(head, "x-amz-part-number-marker", 0)?,
        })
    }

    fn needs(&self) -> Needs {
        let own = (Action::GetObjectAttributes, Action::GetObjectVersionAttributes);
        let version = self.version_id.as_deref();
        let needs = [READ, own].map(|actions| Need::version(actions, &self.bucket, &self.key, version));
        Needs::Of(needs.into())
    }
}

impl WantedAttributes {
    fn parse(text: &str) -> Result<Self> {
        let mut wanted = Self::default();
        for name in text.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            let slot = match name {
                "ETag" => &mut wanted.etag,
                "Checksum" => &mut wanted.checksum,
                "ObjectParts" => &mut wanted.parts,
                "StorageClass" => &mut wanted.storage_class,
                "ObjectSize" => &mut wanted.size,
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
        if wanted == Self::default() {
            return Err(S3Error::argument(
                ATTRIBUTES,
                text,
                "The x-amz-object-attributes header specifying the attributes to be retrieved is either missing or empty",
            ));
        }
        Ok(wanted)
    }
}

/// A header that is a number from 0 to 2^31 - 1.
fn number(head: &Head<'_>, name: &'static str, default: u32) -> Result<u32> {
    let Some(text) = head.amz(name)? else {
        return Ok(default);
    };
    let digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    text.parse()
        .ok()
        .filter(|number| digits && i32::try_from(*number).is_ok())
        .ok_or_else(|| {
            S3Error::argument(
                name,
                text,
                format!("Provided {name} not an integer or within integer range"),
            )
        })
}

/// GetObjectAttributes.
async fn get(call: &Call<'_>, request: &GetObjectAttributes) -> Result<Reply> {
    let named = (
        request.bucket.as_str(),
        request.key.as_str(),
        request.version_id.as_deref(),
    );
    for _ in 0..=SOURCE_CHANGED_RETRIES {
        let (FoundVersion { version, name, .. }, _) = look_at(call, "GET", named, None).await?;
        encryption::check_read(call, &version.metadata, request.customer_key.as_ref())?;
        let Some(parts) = parts(call, request, &version).await? else {
            // The version was replaced before its parts were asked for.
            continue;
        };
        let answer = AttributesAnswer {
            etag: etag(&version.etag),
            last_modified: time(version.modified),
            checksum: version.checksum.as_ref().and_then(object_checksum),
            parts,
            storage_class: version.class,
            bytes: version.bytes,
        };
        return Ok(answer.into_reply(request).with_version(shown(name)));
    }
    Err(S3Error::new(
        ErrorCode::OperationAborted,
        "The object kept changing while its parts were listed. Try again.",
    ))
}

/// The page of parts that is asked for: none of an object that was not made of parts. `None` if the version is gone.
async fn parts(
    call: &Call<'_>,
    request: &GetObjectAttributes,
    version: &VersionRow,
) -> Result<Option<Option<PartsPage>>> {
    if !request.wanted.parts {
        return Ok(Some(None));
    }
    let (found, of) = match (&version.content, version.etag) {
        (Content::Manifest(manifest), _) => {
            let limit = request.max_parts as usize;
            let parts = call
                .store
                .object_parts(*manifest, request.part_number_marker, limit);
            parts.await.map_err(s3_error)?
        }
        // One part without bytes.
        (Content::Empty, Etag::Multipart(..)) => {
            let part = ObjectPart {
                offset: 0,
                bytes: 0,
                checksum: None,
            };
            let is_wanted = request.part_number_marker == 0 && request.max_parts > 0;
            (is_wanted.then_some(part).into_iter().collect(), 1)
        }
        _ => return Ok(Some(None)),
    };
    if of == 0 {
        return Ok(None);
    }
    // A copy may have another checksum than what it is a copy of, whose parts it shares.
    let of_object = version.checksum.as_ref().map(|known| known.algorithm);
    let part = |part: &ObjectPart| {
        let known = part.checksum.as_ref();
        let known = known.filter(|known| Some(known.algorithm) == of_object);
        AttributesPart {
            bytes: part.bytes,
            checksum: known.and_then(checksum),
        }
    };
    let parts = of_object.map(|_| found.iter().map(part).collect());
    Ok(Some(Some(PartsPage { parts, of })))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::s3::testing::request;

    fn attributes(headers: &[(&str, &str)]) -> std::result::Result<GetObjectAttributes, ErrorCode> {
        request("GET", "/buck/k?attributes", headers)
            .map(|request| request.typed())
            .map_err(|error| error.code())
    }

    #[test]
    fn attributes_and_pages_are_read() {
        let asked = attributes(&[
            (ATTRIBUTES, "ETag, ObjectParts,ObjectSize"),
            ("x-amz-max-parts", "7"),
            ("x-amz-part-number-marker", "3"),
        ]);
        let expected = GetObjectAttributes {
            bucket: "buck".into(),
            key: "k".into(),
            version_id: None,
            customer_key: None,
            wanted: WantedAttributes {
                etag: true,
                parts: true,
                size: true,
                ..WantedAttributes::default()
            },
            max_parts: 7,
            part_number_marker: 3,
        };
        assert_eq!(asked, Ok(expected));
        let most = attributes(&[(ATTRIBUTES, "Checksum"), ("x-amz-max-parts", "5000")]).unwrap();
        assert_eq!((most.max_parts, most.part_number_marker), (1000, 0));
    }

    #[test]
    fn what_is_no_attribute_or_number_is_refused() {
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
        assert!(attributes(&[etag, ("if-match", "x")]).is_ok());
    }
}
