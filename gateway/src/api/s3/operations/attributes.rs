//! GetObjectAttributes.

use super::encryption;
use super::operation::Support::Yes;
use super::operation::{Handler, Operation, Work, respond_without_body};
use super::read::lookup_version;
use crate::api::s3::call::Call;
use crate::api::s3::route::Verb::Get;
use crate::s3_errors::s3_error;
use ullage_gateway_core::data::get::FoundVersion;
use ullage_gateway_core::limits::SOURCE_CHANGED_RETRIES;
use ullage_model::checksum::Etag;
use ullage_model::namespace::rows::{Content, ObjectPart, VersionRow};
use ullage_s3_protocol::convert::{checksum, etag, object_checksum, time};
use ullage_s3_protocol::requests::attributes::GetObjectAttributes;
use ullage_s3_protocol::responses::{AttributesPart, ObjectAttributesResponse, PartsPage};
use ullage_s3_protocol::versioning::format_version_id;
use ullage_s3_protocol::{ErrorCode, Reply, Result, S3Error};

pub(super) const OPERATIONS: &[Operation] = &[Operation {
    support: Yes(
        "all five attributes; `versionId`; SSE-C. Parts are listed in pages of up to 1000. Part \
         checksums are included even if the upload named no algorithm (they are then CRC64NVME) or its \
         checksum type is `FULL_OBJECT`. For an object without a checksum, only `PartsCount` is \
         returned",
    ),
    parameters: &["versionId"],
    work: Work::Handler(&Handler {
        read: GetObjectAttributes::read,
        needs: GetObjectAttributes::needs,
        perform: |call, body, it| respond_without_body(body, get(call, it)),
    }),
    ..Operation::new("GetObjectAttributes", Get.object(&["attributes"]))
}];

async fn get(call: &Call<'_>, request: &GetObjectAttributes) -> Result<Reply> {
    let named = (
        request.bucket.as_str(),
        request.key.as_str(),
        request.version_id.as_deref(),
    );
    for _ in 0..=SOURCE_CHANGED_RETRIES {
        let (FoundVersion { version, name, .. }, _) = lookup_version(call, "GET", named, None).await?;
        encryption::check_read(call, &version.metadata, request.customer_key.as_ref())?;
        let Some(parts) = parts(call, request, &version).await? else {
            // The version was replaced before its parts were queried.
            continue;
        };
        let response = ObjectAttributesResponse {
            etag: etag(&version.etag),
            last_modified: time(version.modified),
            checksum: version.checksum.as_ref().and_then(object_checksum),
            parts,
            storage_class: version.class,
            bytes: version.bytes,
        };
        return Ok(response.into_reply(request).with_version(format_version_id(name)));
    }
    Err(S3Error::new(
        ErrorCode::OperationAborted,
        "The object kept changing while its parts were listed. Try again.",
    ))
}

/// Returns the requested page of parts: `Some(None)` if parts were not requested or the object is not
/// multipart, and `None` if the version has been deleted.
async fn parts(
    call: &Call<'_>,
    request: &GetObjectAttributes,
    version: &VersionRow,
) -> Result<Option<Option<PartsPage>>> {
    if !request.requested.parts {
        return Ok(Some(None));
    }
    let (found, part_count) = match (&version.content, version.etag) {
        (Content::Manifest(manifest), _) => {
            let limit = request.max_parts as usize;
            let parts = call
                .store
                .object_parts(*manifest, request.part_number_marker, limit);
            parts.await.map_err(s3_error)?
        }
        // A single empty part.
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
    if part_count == 0 {
        return Ok(None);
    }
    // A copy shares the parts of its source, but may use a different checksum algorithm.
    let object_algorithm = version.checksum.as_ref().map(|known| known.algorithm);
    let part = |part: &ObjectPart| {
        let known = part.checksum.as_ref();
        let known = known.filter(|known| Some(known.algorithm) == object_algorithm);
        AttributesPart {
            bytes: part.bytes,
            checksum: known.and_then(checksum),
        }
    };
    let parts = object_algorithm.map(|_| found.iter().map(part).collect());
    Ok(Some(Some(PartsPage {
        parts,
        total_parts: part_count,
    })))
}
