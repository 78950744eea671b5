//! The request and response headers of server-side encryption: SSE-S3, SSE-KMS and SSE-C. Errors never
//! include a customer-provided key.

pub mod documents;
mod key;
pub mod kms;

pub use key::CustomerKey;

use crate::error::{ErrorCode, Result, S3Error};
use crate::head::Head;
use crate::md5::md5;
use crate::metadata::Headers;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use std::collections::BTreeMap;
use ullage_model::namespace::rows::Metadata;
use ullage_model::namespace::rows::{CONTEXT_BYTES_MAX, ObjectEncryption};
use zeroize::Zeroizing;

/// The header that selects SSE-S3 or SSE-KMS.
pub const METHOD: &str = "x-amz-server-side-encryption";
/// The header that names the KMS key.
pub const KMS_KEY: &str = "x-amz-server-side-encryption-aws-kms-key-id";
/// The header that selects SSE-C.
pub const CUSTOMER_ALGORITHM: &str = "x-amz-server-side-encryption-customer-algorithm";
const CUSTOMER_KEY_MD5: &str = "x-amz-server-side-encryption-customer-key-md5";
const CONTEXT: &str = "x-amz-server-side-encryption-context";
const BUCKET_KEY: &str = "x-amz-server-side-encryption-bucket-key-enabled";
/// The algorithm of SSE-S3 and SSE-C.
pub const AES256: &str = "AES256";
const KMS: &str = "aws:kms";

/// The encryption requested for a new object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestedEncryption {
    pub method: Method,
    /// `x-amz-server-side-encryption-bucket-key-enabled`, if the request has it.
    pub bucket_key: Option<bool>,
}

/// The kind of server-side encryption that a request selects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Method {
    /// Use the bucket's default encryption.
    #[default]
    Default,
    /// SSE-S3.
    Store,
    /// SSE-KMS.
    Kms {
        /// The KMS key, as specified by the client.
        key: String,
        /// The encryption context in base64, or an empty string.
        context: String,
    },
    /// SSE-C.
    Customer(CustomerKey),
}

impl RequestedEncryption {
    /// Rejects an append whose encryption type differs from the existing object's.
    pub fn check_same(&self, object: &Metadata) -> Result<()> {
        match (&self.method, &object.extras().encryption) {
            (Method::Default | Method::Store, None)
            | (Method::Default | Method::Kms { .. }, Some(ObjectEncryption::Kms(_)))
            | (Method::Customer(_), Some(ObjectEncryption::Customer { .. })) => Ok(()),
            _ => Err(ErrorCode::EncryptionTypeMismatch.into()),
        }
    }

    pub(crate) fn read(head: &Head<'_>) -> Result<Self> {
        let method_name = non_empty_header(head, METHOD)?;
        let (key, context) = (non_empty_header(head, KMS_KEY)?, non_empty_header(head, CONTEXT)?);
        let invalid =
            |message: &'static str| S3Error::argument(METHOD, method_name.unwrap_or("null"), message);
        let method = match (method_name, customer_key(head)?) {
            (Some(_), Some(_)) => {
                return Err(invalid(
                    "Server Side Encryption with Customer provided key is incompatible with the encryption method specified",
                ));
            }
            (Some(KMS), None) => Method::Kms {
                key: kms::name_or_default(key)?,
                context: context.map(checked_context).transpose()?.unwrap_or_default(),
            },
            (Some("aws:kms:dsse" | "aws:fsx"), None) => return Err(S3Error::unsupported_header(METHOD)),
            (Some(other), None) if !other.eq_ignore_ascii_case(AES256) => {
                return Err(invalid("The encryption method specified is not supported"));
            }
            _ if key.or(context).is_some() => {
                return Err(invalid(
                    "Server Side Encryption with KMS managed key requires HTTP header x-amz-server-side-encryption : aws:kms",
                ));
            }
            (Some(_), None) => Method::Store,
            (None, Some(customer)) => Method::Customer(customer),
            (None, None) => Method::Default,
        };
        let bucket_key = non_empty_header(head, BUCKET_KEY)?.map(|value| value.eq_ignore_ascii_case("true"));
        Ok(Self { method, bucket_key })
    }

    /// Returns whether the request specifies an encryption method instead of using the bucket's default.
    pub fn is_given(&self) -> bool {
        self.method != Method::Default
    }

    /// Returns the key of an SSE-C request.
    pub fn customer_key(&self) -> Option<&CustomerKey> {
        match &self.method {
            Method::Customer(key) => Some(key),
            Method::Default | Method::Store | Method::Kms { .. } => None,
        }
    }
}

/// Like [`customer_key`], for a read, which must not select an encryption method.
pub(crate) fn customer_key_of_read(head: &Head<'_>) -> Result<Option<CustomerKey>> {
    match head.header(METHOD)? {
        Some(method) => Err(S3Error::argument(
            METHOD,
            method,
            "x-amz-server-side-encryption header is not supported for this operation.",
        )),
        None => customer_key(head),
    }
}

/// Parses the SSE-C key for the request's object.
pub fn customer_key(head: &Head<'_>) -> Result<Option<CustomerKey>> {
    parse_customer_key(
        head,
        [
            CUSTOMER_ALGORITHM,
            "x-amz-server-side-encryption-customer-key",
            CUSTOMER_KEY_MD5,
        ],
    )
}

/// Parses the SSE-C key for the source of a copy.
pub(crate) fn source_customer_key(head: &Head<'_>) -> Result<Option<CustomerKey>> {
    parse_customer_key(
        head,
        [
            "x-amz-copy-source-server-side-encryption-customer-algorithm",
            "x-amz-copy-source-server-side-encryption-customer-key",
            "x-amz-copy-source-server-side-encryption-customer-key-md5",
        ],
    )
}

fn parse_customer_key(
    head: &Head<'_>,
    [algorithm, key, digest]: [&'static str; 3],
) -> Result<Option<CustomerKey>> {
    let invalid = |name: &str, what: &str| {
        let message = format!(
            "Requests specifying Server Side Encryption with Customer provided keys must provide {what}."
        );
        S3Error::new(ErrorCode::InvalidArgument, message).with("ArgumentName", name)
    };
    let no_key = || invalid(key, "an appropriate secret key: 32 bytes in base64");
    let (text, expected_md5) = match (
        non_empty_header(head, algorithm)?,
        non_empty_header(head, key)?,
        non_empty_header(head, digest)?,
    ) {
        (None, None, None) => return Ok(None),
        (None, ..) => return Err(invalid(algorithm, "a valid encryption algorithm")),
        (_, None, _) => return Err(no_key()),
        (Some(AES256), Some(text), expected_md5) => (text, expected_md5.unwrap_or_default()),
        _ => return Err(ErrorCode::InvalidEncryptionAlgorithmError.into()),
    };
    let bytes = Zeroizing::new(BASE64.decode(text).map_err(|_| no_key())?);
    let customer = CustomerKey::new(&bytes, md5(&bytes)).ok_or_else(no_key)?;
    if BASE64.encode(customer.md5()) != expected_md5 {
        return Err(invalid(digest, "the MD5 digest of the secret key"));
    }
    Ok(Some(customer))
}

fn checked_context(text: &str) -> Result<String> {
    let is_pairs = |json: Vec<u8>| serde_json::from_slice::<BTreeMap<String, String>>(&json).is_ok();
    if text.len() <= CONTEXT_BYTES_MAX && BASE64.decode(text).is_ok_and(is_pairs) {
        return Ok(text.to_owned());
    }
    let message = format!(
        "The encryption context must be a base64-encoded JSON object with string values, at most {CONTEXT_BYTES_MAX} bytes long when encoded."
    );
    Err(S3Error::argument(CONTEXT, text, message))
}

/// Returns a header's value, treating an empty header as absent.
fn non_empty_header<'a>(head: &'a Head<'_>, name: &'static str) -> Result<Option<&'a str>> {
    Ok(head.amz(name)?.filter(|value| !value.is_empty()))
}

/// Returns the response headers that describe a version's encryption, for `Reply::with_encryption`. The
/// result is empty if the version has no object key.
pub fn describe(metadata: &Metadata, customer: Option<&CustomerKey>) -> Headers {
    headers(metadata.extras().encryption.as_ref(), customer)
}

/// Like [`describe`], for an object that is being stored.
pub fn headers(encryption: Option<&ObjectEncryption>, customer: Option<&CustomerKey>) -> Headers {
    let mut headers = Headers::new();
    match encryption {
        None => {}
        Some(ObjectEncryption::Customer { .. }) => {
            headers.push((CUSTOMER_ALGORITHM, AES256.to_owned()));
            headers.extend(customer.map(|key| (CUSTOMER_KEY_MD5, BASE64.encode(key.md5()))));
        }
        Some(ObjectEncryption::Kms(kms)) => {
            headers.extend([(METHOD, KMS.to_owned()), (KMS_KEY, kms.name.clone())]);
            headers.extend((!kms.context.is_empty()).then(|| (CONTEXT, kms.context.clone())));
            headers.extend(kms.bucket_key.then(|| (BUCKET_KEY, "true".to_owned())));
        }
    }
    headers
}
