//! PutBucketAcl and PutObjectAcl.

use super::{BucketRequest, ObjectRequest};
use crate::acl::RequestAcl;
use crate::error::Result;
use crate::head::Head;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutBucketAcl {
    pub bucket: String,
    /// The ACL from the headers. `None` if it is in the body.
    pub acl: Option<RequestAcl>,
}

impl PutBucketAcl {
    pub fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            bucket: BucketRequest::read(head)?.bucket,
            acl: RequestAcl::parse_headers(head)?,
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutObjectAcl {
    pub object: ObjectRequest,
    /// The ACL from the headers. `None` if it is in the body.
    pub acl: Option<RequestAcl>,
}

impl PutObjectAcl {
    pub fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            object: ObjectRequest::read(head)?,
            acl: RequestAcl::parse_headers(head)?,
        })
    }
}
