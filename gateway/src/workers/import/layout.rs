//! Finds out how the parts of a multipart version can be read.
//!
//! Parts are normally requested by number, which allows concurrent reads. MinIO rejects such a request for an empty
//! part, and for some parts of an object whose part numbers have gaps. It still lists their sizes.

use super::failure::{Failure, Result};
use super::metadata::{SourceObject, number};
use http::Method;
use ullage_model::checksum::Etag;
use ullage_model::limits::{PART_BYTES_MAX, PARTS_PER_UPLOAD};
use ullage_s3_client::text;

pub(super) enum Layout {
    /// The version has no parts that the source describes and this store can hold.
    Whole,
    /// This many parts are requested by number.
    Numbered(u32),
    /// A single response is cut into parts of these sizes.
    Sizes(Vec<u64>),
}

impl Layout {
    pub(super) async fn from_first_part(object: SourceObject<'_>) -> Result<Self> {
        let Some(parts) = part_count(object) else {
            return Ok(Self::Whole);
        };
        let first = match object.open(Method::HEAD, Some(1)).await {
            Ok(first) => first,
            // A GET of the whole object will either work, or return the cause in its body.
            Err(Failure::Changed) => return Ok(Self::Whole),
            Err(failure) if matches!(failure.status(), Some(400 | 403 | 501)) => return Ok(Self::Whole),
            Err(failure) => return Err(failure),
        };
        let is_readable = number(first.headers(), "x-amz-mp-parts-count") == Some(parts.into())
            && number(first.headers(), "content-length").is_some_and(|bytes| bytes <= PART_BYTES_MAX);
        Ok(if is_readable {
            Self::Numbered(parts)
        } else {
            Self::Whole
        })
    }

    pub(super) async fn from_attributes(object: SourceObject<'_>) -> Result<Self> {
        let request = object
            .request(Method::GET)
            .query("attributes", "")
            .header("x-amz-object-attributes", "ObjectParts");
        let response = object.bucket.job.source.client.call(&request).await;
        // MinIO spells the root element in its own way.
        let document = response.and_then(|it| {
            it.document("getObjectAttributesResponse")
                .or_else(|_| it.document("GetObjectAttributesResponse"))
        });
        let document = match document {
            Ok(document) => document,
            Err(error) if error.is_transient() => return Err(error.into()),
            Err(_) => return Ok(Self::Whole),
        };
        let parts = document.all("ObjectParts").flat_map(|list| list.all("Part"));
        let sizes = parts.filter_map(|part| text(part, "Size")?.parse().ok());
        let sizes: Vec<u64> = sizes.filter(|bytes| *bytes <= PART_BYTES_MAX).collect();
        // For an encrypted or compressed object, MinIO lists the sizes on disk.
        let is_complete = part_count(object).is_some_and(|count| count as usize == sizes.len())
            && sizes.iter().sum::<u64>() == object.version.bytes;
        Ok(if is_complete {
            Self::Sizes(sizes)
        } else {
            Self::Whole
        })
    }
}

fn part_count(object: SourceObject<'_>) -> Option<u32> {
    match (object.version.etag?, object.version.bytes) {
        (Etag::Multipart(_, parts @ 1..=PARTS_PER_UPLOAD), 1..) => Some(parts),
        _ => None,
    }
}
