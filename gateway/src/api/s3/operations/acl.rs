//! Access control lists of buckets and objects, and whether they count in a bucket. What they come to is in
//! [`crate::api::s3::call::authorize`].

use super::bucket_documents::set_access;
use super::headers;
use super::operation::Here::{Partly, Yes};
use super::operation::{Handler, Operation, Work, answer, answer_bodiless, document};
use super::public_access;
use super::read::look_at;
use super::versioning::{change_undone, shown as version_shown, version_name};
use crate::api::s3::acl::{self, CannedAcl};
use crate::api::s3::answer::{access_control_policy, deleted, ownership_controls};
use crate::api::s3::call::authorize::Caller;
use crate::api::s3::call::authorize::Needs;
use crate::api::s3::call::{Body, Call, owner};
use crate::api::s3::error::{ErrorCode, Result, S3Error};
use crate::api::s3::limits::ACL_BODY_MAX;
use crate::api::s3::requests::{BucketRequest, ObjectRequest};
use crate::api::s3::route::Verb::{Delete, Get, Put};
use crate::api::s3::{Head, Reply};
use crate::data::put::PutError;
use crate::data::settings::{Bucket, bucket_ref};
use crate::policy::Action;
use http::StatusCode;
use ullage_model::ids::UserId;
use ullage_model::namespace::rows::{self, BucketAccess};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        here: Yes(""),
        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            needs: |it| Needs::of_bucket(Action::GetBucketAcl, &it.bucket),
            perform: |call, body, it| answer_bodiless(body, get_bucket_acl(call, it)),
        }),
        ..Operation::new("GetBucketAcl", Get.bucket(&["acl"]))
    },
    Operation {
        here: Partly("canned lists, by header or as a document; other grants are 501"),
        body: document(ACL_BODY_MAX),
        headers: &["x-amz-acl"],
        refuses: &[headers::GRANTS],
        work: Work::Handler(&Handler {
            read: PutBucketAcl::read,
            needs: |it| Needs::of_bucket(Action::PutBucketAcl, &it.bucket),
            perform: |call, body, it| answer(put_bucket_acl(call, body, it)),
        }),
        ..Operation::new("PutBucketAcl", Put.bucket(&["acl"]))
    },
    Operation {
        here: Yes("`versionId`"),
        parameters: &["versionId"],
        work: Work::Handler(&Handler {
            read: ObjectRequest::read,
            needs: |it| Needs::of_version((Action::GetObjectAcl, Action::GetObjectVersionAcl), it),
            perform: |call, body, it| answer_bodiless(body, get_object_acl(call, it)),
        }),
        ..Operation::new("GetObjectAcl", Get.object(&["acl"]))
    },
    Operation {
        here: Partly("as PutBucketAcl; `versionId`"),
        parameters: &["versionId"],
        body: document(ACL_BODY_MAX),
        headers: &["x-amz-acl"],
        refuses: &[headers::GRANTS],
        work: Work::Handler(&Handler {
            read: PutObjectAcl::read,
            needs: |it| Needs::of_version((Action::PutObjectAcl, Action::PutObjectVersionAcl), &it.object),
            perform: |call, body, it| answer(put_object_acl(call, body, it)),
        }),
        ..Operation::new("PutObjectAcl", Put.object(&["acl"]))
    },
    Operation {
        here: Yes(""),
        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            needs: |it| Needs::of_bucket(Action::GetBucketOwnershipControls, &it.bucket),
            perform: |call, body, it| answer_bodiless(body, get_ownership(call, it)),
        }),
        ..Operation::new("GetBucketOwnershipControls", Get.bucket(&["ownershipControls"]))
    },
    Operation {
        here: Yes("all three"),
        body: document(ACL_BODY_MAX),
        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            needs: |it| Needs::of_bucket(Action::PutBucketOwnershipControls, &it.bucket),
            perform: |call, body, it| answer(put_ownership(call, body, it)),
        }),
        ..Operation::new("PutBucketOwnershipControls", Put.bucket(&["ownershipControls"]))
    },
    Operation {
        here: Yes("lists count again"),
        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            needs: |it| Needs::of_bucket(Action::PutBucketOwnershipControls, &it.bucket),
            perform: |call, body, it| answer_bodiless(body, delete_ownership(call, it)),
        }),
        ..Operation::new(
            "DeleteBucketOwnershipControls",
            Delete.bucket(&["ownershipControls"]),
        )
    },
];

/// PutBucketAcl.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutBucketAcl {
    /// The bucket.
    pub bucket: String,
    /// `x-amz-acl`, if the list is not in the body.
    pub acl: Option<CannedAcl>,
}

impl PutBucketAcl {
    fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            bucket: BucketRequest::read(head)?.bucket,
            acl: CannedAcl::parse_header(head)?,
        })
    }
}

/// PutObjectAcl.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutObjectAcl {
    /// The object.
    pub object: ObjectRequest,
    /// `x-amz-acl`, if the list is not in the body.
    pub acl: Option<CannedAcl>,
}

impl PutObjectAcl {
    fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            object: ObjectRequest::read(head)?,
            acl: CannedAcl::parse_header(head)?,
        })
    }
}

/// A canned list as rows keep it. What differs only in how much of its own an owner may do is the same here.
pub(super) fn row_acl(acl: Option<CannedAcl>) -> rows::CannedAcl {
    match acl {
        None | Some(CannedAcl::Private | CannedAcl::BucketOwnerRead | CannedAcl::BucketOwnerFullControl) => {
            rows::CannedAcl::Private
        }
        Some(CannedAcl::PublicRead) => rows::CannedAcl::PublicRead,
        Some(CannedAcl::PublicReadWrite) => rows::CannedAcl::PublicReadWrite,
        Some(CannedAcl::AuthenticatedRead) => rows::CannedAcl::AuthenticatedRead,
    }
}

fn canned(acl: rows::CannedAcl) -> CannedAcl {
    match acl {
        rows::CannedAcl::Private => CannedAcl::Private,
        rows::CannedAcl::PublicRead => CannedAcl::PublicRead,
        rows::CannedAcl::PublicReadWrite => CannedAcl::PublicReadWrite,
        rows::CannedAcl::AuthenticatedRead => CannedAcl::AuthenticatedRead,
    }
}

fn row_ownership(ownership: acl::ObjectOwnership) -> rows::ObjectOwnership {
    match ownership {
        acl::ObjectOwnership::ObjectWriter => rows::ObjectOwnership::ObjectWriter,
        acl::ObjectOwnership::BucketOwnerPreferred => rows::ObjectOwnership::BucketOwnerPreferred,
        acl::ObjectOwnership::BucketOwnerEnforced => rows::ObjectOwnership::BucketOwnerEnforced,
    }
}

fn ownership_of(bucket: &Bucket) -> acl::ObjectOwnership {
    match bucket.row.access.ownership {
        rows::ObjectOwnership::ObjectWriter => acl::ObjectOwnership::ObjectWriter,
        rows::ObjectOwnership::BucketOwnerPreferred => acl::ObjectOwnership::BucketOwnerPreferred,
        rows::ObjectOwnership::BucketOwnerEnforced => acl::ObjectOwnership::BucketOwnerEnforced,
    }
}

/// Who may reach a bucket that is made.
///
/// # Errors
/// InvalidBucketAclWithObjectOwnership for a list that grants something where none counts.
pub(super) fn access_of_new(
    acl: Option<CannedAcl>,
    ownership: Option<acl::ObjectOwnership>,
) -> Result<BucketAccess> {
    let access = BucketAccess {
        acl: row_acl(acl),
        ownership: ownership.map(row_ownership).unwrap_or_default(),
        block: None,
    };
    let enforced = access.ownership == rows::ObjectOwnership::BucketOwnerEnforced;
    if enforced && access.acl != rows::CannedAcl::Private {
        return Err(ErrorCode::InvalidBucketAclWithObjectOwnership.into());
    }
    Ok(access)
}

/// Refuses a list that grants something in a bucket where none counts, or where none is taken.
///
/// # Errors
/// AccessControlListNotSupported; AccessDenied.
pub(super) fn check_acl(bucket: &Bucket, acl: Option<CannedAcl>) -> Result<()> {
    let enforced = bucket.row.access.ownership == rows::ObjectOwnership::BucketOwnerEnforced;
    if enforced && acl.is_some_and(|acl| !acl.is_owners_alone()) {
        return Err(ErrorCode::AccessControlListNotSupported.into());
    }
    public_access::check_acl(bucket, acl)
}

/// GetBucketAcl.
async fn get_bucket_acl(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let bucket = call.bucket(&request.bucket).await?;
    let acl = shown(&bucket, bucket.row.access.acl);
    Ok(access_control_policy(&owner(bucket.row.creator), acl))
}

/// A list as it is answered: where none counts, the owner alone has everything.
fn shown(bucket: &Bucket, acl: rows::CannedAcl) -> CannedAcl {
    match bucket.row.access.ownership {
        rows::ObjectOwnership::BucketOwnerEnforced => CannedAcl::Private,
        _ => canned(acl),
    }
}

/// The list that a request says by its header or its document.
async fn asked_acl(body: Body<'_>, header: Option<CannedAcl>, creator: UserId) -> Result<CannedAcl> {
    let document = body.document().await?;
    match header {
        Some(_) if !document.is_empty() => Err(ErrorCode::UnexpectedContent.into()),
        Some(acl) => Ok(acl),
        None if document.is_empty() => Err(S3Error::new(
            ErrorCode::MissingSecurityHeader,
            "Your request was missing a required header: x-amz-acl, or an AccessControlPolicy as the body.",
        )),
        None => CannedAcl::parse_document(&document, &owner(creator).id),
    }
}

/// PutBucketAcl.
async fn put_bucket_acl(call: &Call<'_>, body: Body<'_>, request: &PutBucketAcl) -> Result<Reply> {
    let bucket = call.bucket(&request.bucket).await?;
    let asked = asked_acl(body, request.acl, bucket.row.creator).await?;
    let change = |bucket: &Bucket| {
        check_acl(bucket, Some(asked))?;
        Ok(BucketAccess {
            acl: row_acl(Some(asked)),
            ..bucket.row.access
        })
    };
    set_access(call, &request.bucket, change).await?;
    Ok(Reply::empty(StatusCode::OK))
}

/// GetBucketOwnershipControls.
async fn get_ownership(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let bucket = call.bucket(&request.bucket).await?;
    Ok(ownership_controls(ownership_of(&bucket)))
}

/// PutBucketOwnershipControls. A bucket whose list grants something cannot be made one without lists.
async fn put_ownership(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    call.bucket(&request.bucket).await?;
    let ownership = row_ownership(acl::ObjectOwnership::parse_document(&body.document().await?)?);
    let change = |bucket: &Bucket| {
        let access = bucket.row.access;
        let enforced = ownership == rows::ObjectOwnership::BucketOwnerEnforced;
        if enforced && access.acl != rows::CannedAcl::Private {
            return Err(ErrorCode::InvalidBucketAclWithObjectOwnership.into());
        }
        Ok(BucketAccess { ownership, ..access })
    };
    set_access(call, &request.bucket, change).await?;
    Ok(Reply::empty(StatusCode::OK))
}

/// DeleteBucketOwnershipControls: lists count again.
async fn delete_ownership(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let change = |bucket: &Bucket| {
        Ok(BucketAccess {
            ownership: rows::ObjectOwnership::default(),
            ..bucket.row.access
        })
    };
    set_access(call, &request.bucket, change).await?;
    Ok(deleted())
}

/// GetObjectAcl.
async fn get_object_acl(call: &Call<'_>, request: &ObjectRequest) -> Result<Reply> {
    let (found, bucket) = look_at(call, "GET", request.named(), None).await?;
    let acl = shown(&bucket, found.version.metadata.acl);
    let reply = access_control_policy(&owner(found.version.creator), acl);
    Ok(reply.with_version(version_shown(found.name)))
}

/// PutObjectAcl.
async fn put_object_acl(call: &Call<'_>, body: Body<'_>, request: &PutObjectAcl) -> Result<Reply> {
    let object = &request.object;
    let version_id = object.version_id.as_deref();
    let (found, _) = look_at(call, "PUT", object.named(), None).await?;
    let asked = asked_acl(body, request.acl, found.version.creator).await?;
    let name = (object.key.as_str(), version_name(version_id)?);
    let set = call.decided_change(
        &object.bucket,
        name,
        call.needs(),
        |actor, bucket, seen| async move {
            check_acl(&bucket, Some(asked)).map_err(PutError::Refused)?;
            let (who, object) = ((actor, bucket_ref(&bucket)), (name.0.to_owned(), name.1));
            let set = call.store.set_object_acl(who, object, seen, row_acl(Some(asked)));
            Ok(set.await?)
        },
    );
    let changed = set
        .await
        .map_err(|error| change_undone(error, "PUT", &object.key, version_id))?;
    Ok(Reply::empty(StatusCode::OK).with_version(version_shown(changed)))
}

impl From<&ullage_model::namespace::grants::GrantsProblem> for crate::api::s3::S3Error {
    fn from(problem: &ullage_model::namespace::grants::GrantsProblem) -> Self {
        Self::new(
            crate::api::s3::error::ErrorCode::InvalidRequest,
            problem.to_string(),
        )
    }
}

/// The list that a new object is asked to have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct AskedAcl(Option<CannedAcl>);

impl AskedAcl {
    pub(super) fn read(head: &Head<'_>) -> Result<Self> {
        CannedAcl::parse_header(head).map(Self)
    }

    pub(super) fn is_given(&self) -> bool {
        self.0.is_some()
    }

    pub(super) async fn apply(
        &self,
        _call: &Call<'_>,
        _caller: &Caller,
        bucket: &Bucket,
        metadata: &mut rows::Metadata,
    ) -> Result<()> {
        check_acl(bucket, self.0)?;
        metadata.acl = row_acl(self.0);
        Ok(())
    }
}
