//! PostObject: uploads an object from an HTML form. The upload runs as the user who signed the form's policy,
//! and is limited to what that policy allows. An unsigned form runs as an anonymous caller.

use super::headers;
use super::operation::Support::Yes;
use super::operation::{Operation, Work};
use super::write::{PUT_OBJECT, store_object};
use crate::api::context::ApiContext;
use crate::api::identity::identify_signer;
use crate::api::io::form::{FORM_MEMORY, Form, boundary};
use crate::api::io::request_body::RequestBody;
use crate::api::s3::accepted;
use crate::api::s3::call::authorize::{Authorization, Caller, RequestFacts};
use crate::api::s3::call::progress::Progress;
use crate::api::s3::call::{Call, access_records};
use crate::api::s3::route::Verb::Post;
use crate::proxies::Peer;
use crate::s3_errors::s3_error;
use std::sync::OnceLock;
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::memory::Budget;
use ullage_s3_protocol::form::{FormFields, PostPolicy};
use ullage_s3_protocol::limits::PUT_BYTES_MAX;
use ullage_s3_protocol::names::check_bucket_name;
use ullage_s3_protocol::requests::post::{check_head, read_put_object};
use ullage_s3_protocol::responses::{CompleteUploadResponse, PostObjectResponse};
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_protocol::{Authenticated, Credential, Endpoint, Head, Realm, Reply, Result, S3Error};

pub(super) const OPERATIONS: &[Operation] = &[POST_OBJECT];

pub(crate) const POST_OBJECT: Operation = Operation {
    support: Yes(
        "Signature Version 4 or 2, optionally with a session token, or anonymous. The bucket and every \
         field except checksums must be covered by a policy condition (`eq`, `starts-with`, \
         `content-length-range`). Supports `${filename}`, `success_action_status`, \
         `success_action_redirect` (http and https), `acl`, `tagging`, and PutObject's headers as \
         fields: metadata, checksums, storage class, grants, encryption, object lock and redirect. Up to \
         20 KiB of fields may precede the file; anything after the file is ignored",
    ),
    rejects: &[headers::FORM_FIELDS],
    work: Work::Form,
    ..Operation::new("PostObject", Post.bucket(&[]))
};

/// A form upload whose body has not been read yet.
#[derive(Debug)]
pub(crate) struct FormUpload<'a> {
    pub(crate) shared: &'a ApiContext,
    pub(crate) store: &'a Store,
    /// The request head. It specifies the destination; the object's options come from the form fields.
    pub(crate) head: &'a Head<'a>,
    pub(crate) peer: Peer,
    /// The region and service that the form must be signed for.
    pub(crate) realm: Realm<'a>,
    /// The server's current time.
    pub(crate) now: UnixMs,
    /// Identifies the request in downstream calls.
    pub(crate) request_id: u64,
    pub(crate) progress: &'a Progress,
    /// The memory budget for the form fields.
    pub(crate) memory: &'a Budget,
}

/// The fields contain the credentials, so they are read before authentication, in limited memory.
pub(crate) async fn post_object(upload: &FormUpload<'_>, body: &mut RequestBody) -> Result<Reply> {
    let FormUpload {
        shared, store, head, ..
    } = *upload;
    accepted::check(head, &POST_OBJECT)?;
    // Check this early, so that a request that is not a form does not get an error about form contents.
    let boundary = boundary(head.header("content-type")?)?;
    check_head(head)?;
    let bucket = head.bucket().unwrap_or("");
    check_bucket_name(bucket)?;
    let memory = body.read_into(upload.memory.admit(FORM_MEMORY).await.map_err(s3_error)?);
    let Form { fields, mut file } = Form::read(body, boundary).await?;
    fields.require("key")?;
    let signer = authenticate_form(upload, &fields, bucket).await?;
    let parts = fields.put_head(bucket)?;
    let endpoint = Endpoint::default();
    let form_head = Head::parse(&parts, &endpoint)?;
    accepted::check(&form_head, &PUT_OBJECT)?;
    let (request, plan) = read_put_object(&fields, &form_head, signer.length_range)?;
    let authenticated = signer.authenticated.as_ref();
    let call = Call {
        operation: POST_OBJECT.name,
        shared,
        store,
        caller: signer.caller,
        access_key: authenticated.and_then(Authenticated::access_key),
        needs: request.needs(),
        admitted: OnceLock::new(),
        request: RequestFacts {
            head,
            effective_head: &form_head,
            peer: upload.peer,
            now: upload.now,
            scheme: authenticated.and_then(Authenticated::scheme),
            signature: authenticated.and_then(Authenticated::version),
            authorization: &Authorization::default(),
        },
        request_id: upload.request_id,
        region: upload.realm.region,
        url: (upload.peer.scheme(), head.host(), head.raw_path()),
        progress: upload.progress,
        expected_owner: expected_owner(head, &form_head)?,
    };
    let success = fields.success();
    // The fields have been converted to an ordinary request head, so their memory can be released.
    drop((fields, memory));
    let stored = match call.admit_tenant().await {
        Ok(()) => store_object(&call, (&mut file, plan), &request).await,
        Err(error) => Err(error),
    };
    access_records::record_call(&call);
    let (stored, version) = stored?;
    let response = PostObjectResponse {
        bucket: bucket.to_owned(),
        location: CompleteUploadResponse::location_in(call.url, &request.key),
        key: request.key,
        stored,
    };
    Ok(response.into_reply(&success).with_version(version))
}

/// Returns the expected bucket owner, from either the HTTP header or the form field.
fn expected_owner(head: &Head<'_>, form_head: &Head<'_>) -> Result<Option<String>> {
    const NAME: &str = "x-amz-expected-bucket-owner";
    match (head.amz(NAME)?, form_head.amz(NAME)?) {
        (Some(_), Some(_)) => Err(S3Error::argument(NAME, "", "The value is given more than once")),
        (one, other) => Ok(one.or(other).map(str::to_owned)),
    }
}

/// The identity and size limits that the form's signature establishes.
struct FormSigner {
    /// The verified signature, or `None` for an unsigned form.
    authenticated: Option<Authenticated>,
    caller: Caller,
    /// The minimum and maximum file size, in bytes.
    length_range: (u64, u64),
}

/// Verifies the form's signature, and checks the fields against its policy. A form with neither a signature
/// nor a policy is anonymous.
async fn authenticate_form(upload: &FormUpload<'_>, fields: &FormFields, bucket: &str) -> Result<FormSigner> {
    if !fields.is_signed() {
        return Ok(FormSigner {
            authenticated: None,
            caller: Caller::anonymous(),
            length_range: (0, PUT_BYTES_MAX),
        });
    }
    let shared = upload.shared;
    let credential = Credential::of_form(fields, upload.realm)?;
    let identity = identify_signer(shared, upload.store, &credential).await?;
    let authenticated = credential.verify(identity.secret(), &shared.signing_keys)?;
    identity.record_use(shared, upload.store, upload.realm.service);
    let policy = PostPolicy::parse(fields.require("policy")?)?;
    policy.check(fields, bucket, upload.now)?;
    Ok(FormSigner {
        authenticated: Some(authenticated),
        caller: identity.caller(),
        length_range: policy.length_range(),
    })
}
