//! A bucket's default encryption.

use super::{AES256, KMS, kms};
use crate::api::s3::Reply;
use crate::api::s3::answer::deleted;
use crate::api::s3::call::authorize::Needs;
use crate::api::s3::call::{Body, Call};
use crate::api::s3::error::{ErrorCode, Result, S3Error};
use crate::api::s3::operations::bucket_documents;
use crate::api::s3::operations::operation::Here::{Partly, Yes};
use crate::api::s3::operations::operation::{Handler, Operation, Work, answer, answer_bodiless, document};
use crate::api::s3::requests::BucketRequest;
use crate::api::s3::route::Verb::{Delete, Get, Put};
use crate::api::s3::xml::{Element, XmlWriter};
use crate::data::settings::Bucket;
use crate::policy::Action;
use http::StatusCode;
use ullage_model::namespace::FEATURES_LEVEL;
use ullage_model::namespace::rows::BucketDocumentKind::Encryption;

pub(super) const GET: Operation = Operation {
    here: Yes("`AES256` where nothing was set"),
    work: Work::Handler(&Handler {
        read: BucketRequest::read,
        needs: |it| Needs::of_bucket(Action::GetEncryptionConfiguration, &it.bucket),
        perform: |call, body, it| answer_bodiless(body, get(call, it)),
    }),
    ..Operation::new("GetBucketEncryption", Get.bucket(&["encryption"]))
};

pub(super) const PUT: Operation = Operation {
    here: Partly(
        "[encryption.md](encryption.md#bucket-defaults): `AES256`, `aws:kms`, `BucketKeyEnabled`, `BlockedEncryptionTypes`; `aws:kms:dsse` is 501",
    ),
    body: document(BODY_BYTES_MAX),
    work: Work::Handler(&Handler {
        read: BucketRequest::read,
        needs: |it| Needs::of_bucket(Action::PutEncryptionConfiguration, &it.bucket),
        perform: |call, body, it| answer(put(call, body, it)),
    }),
    ..Operation::new("PutBucketEncryption", Put.bucket(&["encryption"]))
};

pub(super) const DELETE: Operation = Operation {
    here: Yes("back to `AES256`"),
    work: Work::Handler(&Handler {
        read: BucketRequest::read,
        needs: |it| Needs::of_bucket(Action::PutEncryptionConfiguration, &it.bucket),
        perform: |call, body, it| answer_bodiless(body, delete(call, it)),
    }),
    ..Operation::new("DeleteBucketEncryption", Delete.bucket(&["encryption"]))
};

/// A few short elements and the name of a key.
pub(super) const BODY_BYTES_MAX: u64 = 16 * 1024;
pub(super) const BUCKET_KEY_ENABLED: &str = "BucketKeyEnabled";
const ROOT: &str = "ServerSideEncryptionConfiguration";
const BY_DEFAULT: &str = "ApplyServerSideEncryptionByDefault";
const BLOCKED: &str = "BlockedEncryptionTypes";

/// What a bucket says about the encryption of new objects.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Rule {
    /// The KMS key of objects that ask for nothing; `None`: SSE-S3.
    pub(super) kms_key: Option<String>,
    pub(super) bucket_key: bool,
    pub(super) blocks_customer_keys: bool,
}

static NEVER_SET: Rule = Rule {
    kms_key: None,
    bucket_key: false,
    blocks_customer_keys: false,
};

pub(super) fn rule(bucket: &Bucket) -> Result<&Rule> {
    let Some(document) = bucket.document(Encryption) else {
        return Ok(&NEVER_SET);
    };
    let rule = document.read_as(|text| read(text.as_bytes()).ok().map(|(rule, _)| rule));
    rule.and_then(Option::as_ref).ok_or_else(|| {
        tracing::error!(
            bucket = bucket.row.name,
            "a bucket's default encryption cannot be read; set it again"
        );
        ErrorCode::InternalError.into()
    })
}

/// What a configuration means, and the document that is kept of it.
fn read(document: &[u8]) -> Result<(Rule, String)> {
    let root = Element::parse(document, ROOT)?;
    let given = root
        .only(&["Rule"])?
        .required("Rule")?
        .only(&[BY_DEFAULT, BUCKET_KEY_ENABLED, BLOCKED])?;
    if given.children.is_empty() {
        return Err(given.malformed("is empty"));
    }
    let (by_default, blocked) = (given.child(BY_DEFAULT)?, given.child(BLOCKED)?);
    let mut rule = Rule {
        kms_key: by_default.map(kms_key).transpose()?.flatten(),
        bucket_key: given.value_of(BUCKET_KEY_ENABLED)?.unwrap_or(false),
        blocks_customer_keys: false,
    };
    if let Some(blocked) = blocked {
        for kind in blocked.only(&["EncryptionType"])?.all("EncryptionType") {
            rule.blocks_customer_keys |= kind.one_of(&[("SSE-C", true), ("NONE", false)])?;
        }
    }
    let kept = written(by_default, &rule, blocked);
    Ok((rule, kept))
}

fn kms_key(by_default: &Element) -> Result<Option<String>> {
    let algorithm = by_default
        .only(&["SSEAlgorithm", "KMSMasterKeyID"])?
        .required("SSEAlgorithm")?;
    let key = by_default
        .text_of("KMSMasterKeyID")?
        .map(str::trim)
        .filter(|key| !key.is_empty());
    match (algorithm.as_str()?.trim(), key) {
        (AES256, None) => Ok(None),
        (AES256, Some(key)) => Err(S3Error::argument(
            BY_DEFAULT,
            key,
            "a KMSMasterKeyID is not applicable if the default sse algorithm is not aws:kms",
        )),
        (KMS, key) => kms::name_or_default(key).map(Some),
        ("aws:kms:dsse", _) => Err(S3Error::new(
            ErrorCode::NotImplemented,
            "Objects are encrypted in one layer; use aws:kms.",
        )),
        _ => Err(algorithm.malformed("must be AES256 or aws:kms")),
    }
}

fn written(by_default: Option<&Element>, rule: &Rule, blocked: Option<&Element>) -> String {
    XmlWriter::document(ROOT, |xml| {
        xml.open("Rule");
        if let Some(by_default) = by_default {
            by_default.write(xml);
        } else {
            xml.open(BY_DEFAULT);
            xml.text("SSEAlgorithm", AES256);
            xml.close(BY_DEFAULT);
        }
        xml.boolean(BUCKET_KEY_ENABLED, rule.bucket_key);
        if let Some(blocked) = blocked {
            blocked.write(xml);
        }
        xml.close("Rule");
    })
}

async fn get(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    const ABSENT: ErrorCode = ErrorCode::NoSuchConfiguration;
    match bucket_documents::get(call, request, Encryption, ABSENT).await {
        Err(error) if error.code() == ABSENT => Ok(Reply::xml(written(None, &NEVER_SET, None))),
        found => found,
    }
}

async fn put(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    let (rule, document) = read(&body.document().await?)?;
    // What holds anyway can be asked for before an upgrade is finalized.
    let is_kept = rule != NEVER_SET || call.has_level(FEATURES_LEVEL).await?;
    bucket_documents::set(call, request, Encryption, is_kept.then_some(document)).await?;
    Ok(Reply::empty(StatusCode::OK))
}

async fn delete(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    bucket_documents::set(call, request, Encryption, None).await?;
    Ok(deleted())
}
