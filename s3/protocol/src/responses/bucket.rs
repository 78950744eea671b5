//! Responses of the bucket operations.

use super::{Owner, Reply};
use crate::time::UnixMs;
use crate::xml::XmlWriter;
use http::StatusCode;
use http::header::{self, HeaderName};

/// One bucket in a ListBuckets response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketEntry {
    pub name: String,
    pub created: UnixMs,
    /// S3 includes the region only in paginated listings.
    pub region: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListBucketsResponse {
    pub owner: Owner,
    /// Sorted by name.
    pub buckets: Vec<BucketEntry>,
    /// The continuation token for the next page, if there is one.
    pub next: Option<String>,
    /// The prefix from the request.
    pub prefix: Option<String>,
}

impl ListBucketsResponse {
    pub fn into_reply(self) -> Reply {
        let mut xml = XmlWriter::with_capacity(512 + self.buckets.len() * 160);
        xml.root("ListAllMyBucketsResult");
        self.owner.write(&mut xml);
        xml.open("Buckets");
        for bucket in &self.buckets {
            xml.open("Bucket");
            xml.text("Name", &bucket.name);
            xml.text("CreationDate", &bucket.created.iso8601());
            xml.optional_text("BucketRegion", bucket.region.as_deref());
            xml.close("Bucket");
        }
        xml.close("Buckets");
        xml.optional_text("ContinuationToken", self.next.as_deref());
        xml.optional_text("Prefix", self.prefix.as_deref());
        xml.close("ListAllMyBucketsResult");
        Reply::xml(xml.finish())
    }
}

/// Builds the CreateBucket response.
pub fn bucket_created(bucket: &str) -> Reply {
    let mut reply = Reply::empty(StatusCode::OK);
    reply.set(header::LOCATION, &format!("/{bucket}"));
    reply
}

/// Builds the HeadBucket response.
pub fn head_bucket() -> Reply {
    let mut reply = Reply::empty(StatusCode::OK);
    reply.set(HeaderName::from_static("x-amz-access-point-alias"), "false");
    reply.set(header::CONTENT_TYPE, "application/xml");
    reply
}

/// Builds the GetBucketLocation response. S3 returns an empty element for us-east-1.
pub fn bucket_location(region: &str) -> Reply {
    Reply::xml(XmlWriter::document("LocationConstraint", |xml| {
        if region != "us-east-1" {
            xml.content(region);
        }
    }))
}

/// Builds the response to a successful DeleteBucket, DeleteObject or AbortMultipartUpload.
pub fn deleted() -> Reply {
    Reply::empty(StatusCode::NO_CONTENT)
}
