//! ListBuckets and CreateBucket.

use super::bucket;
use super::listing::{digits, key_parameter, position};
use crate::acl::{RequestAcl, parse_ownership_header};
use crate::error::{Result, S3Error};
use crate::head::Head;
use crate::limits::LIST_BUCKETS_MAX;
use crate::token::Position;
use ullage_model::namespace::rows::ObjectOwnership;

const OBJECT_LOCK: &str = "x-amz-bucket-object-lock-enabled";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListBuckets {
    /// List only buckets whose names start with this prefix.
    pub prefix: Option<String>,
    /// The page size. S3 paginates only if this is set.
    pub max_buckets: Option<u32>,
    /// The position from the continuation token.
    pub after: Option<Position>,
    /// List only buckets in this region.
    pub bucket_region: Option<String>,
}

impl ListBuckets {
    pub fn read(head: &Head<'_>) -> Result<Self> {
        let max_buckets = match head.parameter("max-buckets")? {
            None => None,
            Some(text) => {
                let number = digits(text).filter(|n| (1..=LIST_BUCKETS_MAX).contains(n));
                Some(number.ok_or_else(|| {
                    S3Error::argument(
                        "max-buckets",
                        text,
                        "Argument max-buckets must be an integer between 1 and 10000",
                    )
                })?)
            }
        };
        Ok(Self {
            prefix: key_parameter(head, "prefix")?,
            max_buckets,
            after: position(head)?,
            bucket_region: key_parameter(head, "bucket-region")?,
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateBucket {
    pub bucket: String,
    /// `x-amz-acl` or `x-amz-grant-*`
    pub acl: Option<RequestAcl>,
    /// `x-amz-object-ownership`
    pub ownership: Option<ObjectOwnership>,
    /// `x-amz-bucket-object-lock-enabled`
    pub object_lock: bool,
}

impl CreateBucket {
    pub fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            bucket: bucket(head)?,
            acl: RequestAcl::parse_headers(head)?,
            ownership: parse_ownership_header(head)?,
            object_lock: match head
                .amz(OBJECT_LOCK)?
                .unwrap_or_default()
                .to_ascii_lowercase()
                .as_str()
            {
                "" | "false" => false,
                "true" => true,
                other => {
                    return Err(S3Error::argument(
                        OBJECT_LOCK,
                        other,
                        "The value must be true or false",
                    ));
                }
            },
        })
    }
}
