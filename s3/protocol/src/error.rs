//! S3 errors: code, HTTP status, message and additional XML elements. The code that detects a problem chooses
//! which error to return.

use crate::refusal::Refusal;
use http::StatusCode;
use std::borrow::Cow;

macro_rules! error_codes {
    ($($(#[$doc:meta])* $name:ident $status:literal $message:literal;)*) => {
        /// An S3 error code (S3 API reference, "List of error codes").
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum ErrorCode {
            $($(#[$doc])* #[doc = $message] $name,)*
        }

        impl ErrorCode {
            pub const ALL: &[ErrorCode] = &[$(ErrorCode::$name),*];

            /// Returns the code as it appears in a response.
            pub fn as_str(self) -> &'static str {
                match self { $(ErrorCode::$name => stringify!($name),)* }
            }

            pub fn status_number(self) -> u16 {
                match self { $(ErrorCode::$name => $status,)* }
            }

            /// Returns the message that is used when there is no more specific one.
            pub fn default_message(self) -> &'static str {
                match self { $(ErrorCode::$name => $message,)* }
            }
        }
    };
}

// Some messages differ from the API reference. They are the ones that Amazon actually sends, which some
// programs compare exactly.
error_codes! {
    AccessControlListNotSupported 400 "The bucket does not allow ACLs.";
    AccessDenied 403 "Access Denied";
    AccessForbidden 403 "CORSResponse: This CORS request is not allowed.";
    AuthorizationHeaderMalformed 400 "The authorization header that you provided is not valid.";
    AuthorizationQueryParametersError 400 "Query-string authentication parameters are not valid.";
    BadDigest 400 "The Content-MD5 or checksum value that you specified did not match what the server received.";
    BadRequest 400 "The request is not valid.";
    BucketAlreadyExists 409 "The requested bucket name is not available. The bucket namespace is shared by all users of the system. Specify a different name and try again.";
    BucketAlreadyOwnedByYou 409 "The bucket that you tried to create already exists, and you own it.";
    BucketNotEmpty 409 "The bucket that you tried to delete is not empty.";
    ConditionalRequestConflict 409 "A conflicting operation occurred. If using PutObject you can retry the request. If using multipart upload you should initiate another CreateMultipartUpload request and re-upload each part.";
    EncryptionTypeMismatch 400 "The existing object was created with a different encryption type. Specify the same encryption type, or none.";
    EntityTooLarge 400 "Your proposed upload exceeds the maximum allowed object size.";
    EntityTooSmall 400 "Your proposed upload is smaller than the minimum allowed object size.";
    ExpiredToken 400 "The provided token has expired.";
    IdMismatch 400 "Document ID does not match the specified configuration ID.";
    IllegalVersioningConfigurationException 400 "The Versioning element must be specified";
    IllegalLocationConstraintException 400 "The specified location constraint is not valid for this endpoint.";
    IncompleteBody 400 "You did not provide the number of bytes specified by the Content-Length HTTP header";
    /// The store is full. This is not an S3 code; it uses the HTTP status defined for this case. SDKs do not
    /// retry a 507, which is appropriate because a retry does not free any space.
    InsufficientStorage 507 "The store has insufficient space for this object, or too few vendors for its storage class. Reads \
     and deletes still work. Delete objects or add vendors to make space available.";
    InternalError 500 "We encountered an internal error. Please try again.";
    InvalidAccessKeyId 403 "The AWS access key ID that you provided does not exist in our records.";
    InvalidArgument 400 "Invalid Argument";
    InvalidBucketAclWithObjectOwnership 400 "Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting.";
    InvalidBucketName 400 "The specified bucket is not valid.";
    InvalidBucketState 409 "The request is not valid for the current state of the bucket.";
    InvalidChunkSizeError 403 "Only the last chunk is allowed to have a size less than 8192 bytes";
    InvalidDigest 400 "The Content-MD5 or checksum value that you specified is not valid.";
    InvalidEncryptionAlgorithmError 400 "The encryption request that you specified is not valid. The valid value is AES256.";
    InvalidLocationConstraint 400 "The specified location-constraint is not valid";
    InvalidObjectState 403 "The operation is not valid for the current state of the object.";
    InvalidPart 400 "One or more of the specified parts could not be found.  The part may not have been uploaded, or the specified entity tag may not match the part's entity tag.";
    InvalidPartNumber 416 "The requested partnumber is not satisfiable";
    InvalidPartOrder 400 "The list of parts was not in ascending order. The parts list must be specified in order by part number.";
    InvalidPolicyDocument 400 "The content of the form does not meet the conditions specified in the policy document.";
    InvalidRange 416 "The requested range is not satisfiable";
    InvalidRedirectLocation 400 "The website redirect location must have a prefix of 'http://' or 'https://' or '/'.";
    InvalidRequest 400 "Invalid Request";
    InvalidRetentionPeriod 400 "The default retention period must be a positive number of days or years, and at most 100 years.";
    InvalidS3DestinationBucket 400 "Invalid bucket ARN.";
    InvalidStorageClass 400 "The storage class that you specified is not valid.";
    InvalidTag 400 "The tag provided was not a valid tag. This error can occur if the tag did not pass input validation.";
    InvalidTargetBucketForLogging 400 "The target bucket for logging does not exist, or does not accept logs from this bucket.";
    InvalidToken 400 "The provided token is malformed or otherwise not valid.";
    InvalidURI 400 "The specified URI couldn't be parsed.";
    InvalidWriteOffset 400 "The write offset value that you specified does not match the current object size.";
    KeyTooLongError 400 "Your key is too long.";
    MalformedACLError 400 "The ACL that you provided was not well formed or did not validate against our published schema.";
    MalformedPolicy 400 "Your policy contains a principal, an action, a resource or a condition that is not valid.";
    MalformedPOSTRequest 400 "The body of your POST request is not well-formed multipart/form-data.";
    MalformedTrailerError 400 "The request contained trailing data that was not well-formed or did not conform to our published schema.";
    MalformedXML 400 "The XML you provided was not well-formed or did not validate against our published schema";
    MaxPostPreDataLengthExceeded 400 "Your POST request fields preceding the upload file were too large.";
    MaxMessageLengthExceeded 400 "Your request was too large.";
    MetadataTooLarge 400 "Your metadata headers exceed the maximum allowed metadata size.";
    MethodNotAllowed 405 "The specified method is not allowed against this resource.";
    MissingContentLength 411 "You must provide the Content-Length HTTP header.";
    MissingRequestBodyError 400 "Request Body is empty";
    MissingSecurityHeader 400 "Your request is missing a required header.";
    NoSuchBucket 404 "The specified bucket does not exist";
    NoSuchConfiguration 404 "The specified configuration does not exist.";
    NoSuchCORSConfiguration 404 "The CORS configuration does not exist";
    NoSuchBucketPolicy 404 "The bucket policy does not exist";
    NoSuchKey 404 "The specified key does not exist.";
    NoSuchLifecycleConfiguration 404 "The lifecycle configuration does not exist";
    NoSuchObjectLockConfiguration 404 "The specified object does not have an ObjectLock configuration.";
    NoSuchPublicAccessBlockConfiguration 404 "The public access block configuration was not found";
    /// Not an S3 code: see `docs/using-s3/reservations.md`.
    NoSuchReservation 404 "The specified reservation does not exist.";
    NoSuchTagSet 404 "The TagSet does not exist";
    NoSuchUpload 404 "The specified multipart upload does not exist. The upload ID might not be valid, or the multipart upload might have been aborted or completed.";
    NoSuchVersion 404 "The specified version does not exist.";
    NoSuchWebsiteConfiguration 404 "The specified bucket does not have a website configuration";
    NotImplemented 501 "A header that you provided implies functionality that is not implemented.";
    /// Status only: a 304 has no body.
    NotModified 304 "Not Modified";
    ObjectLockConfigurationNotFoundError 404 "Object Lock configuration does not exist for this bucket";
    OperationAborted 409 "A conflicting conditional operation is currently in progress against this resource. Try again.";
    OwnershipControlsNotFoundError 404 "The bucket ownership controls were not found";
    PreconditionFailed 412 "At least one of the pre-conditions you specified did not hold";
    /// Not an Amazon S3 code, but Ceph returns the same. SDKs do not retry a 403, which is appropriate
    /// because only deletes or an operator can resolve it.
    QuotaExceeded 403 "The bucket's quota is exceeded. Delete objects, or ask the operator to raise the quota.";
    ReplicationConfigurationNotFoundError 404 "The replication configuration was not found";
    /// Not an S3 code.
    ReservationEnded 400 "The reservation has ended.";
    /// Not an S3 code.
    ReservationLimitExceeded 403 "The reservation limit is exceeded. Return a reservation, or ask the operator to raise the limit.";
    ReservationUsedUp 403 "The reservation has no space left.";
    RequestHeaderSectionTooLarge 400 "The request header and query parameters used to make the request exceed the maximum allowed size.";
    RequestTimeout 400 "Your socket connection to the server was not read from or written to within the timeout period.";
    RequestTimeTooSkewed 403 "The difference between the request time and the server's time is too large.";
    ServiceUnavailable 503 "Service is unable to handle request.";
    SignatureDoesNotMatch 403 "The request signature we calculated does not match the signature you provided. Check your key and signing method.";
    SlowDown 503 "Please reduce your request rate.";
    TooManyBuckets 400 "You have attempted to create more buckets than are allowed for your account.";
    TooManyConfigurations 400 "The bucket already has the maximum number of configurations of this type.";
    TooManyParts 400 "The object already has the maximum number of parts. Copy its data to a new object, and append to that.";
    UnexpectedContent 400 "This request contains unsupported content.";
    UnresolvableGrantByEmailAddress 400 "The email address that you provided does not match any account on record.";
    XAmzContentSHA256Mismatch 400 "The provided 'x-amz-content-sha256' header does not match what was computed.";
}

impl ErrorCode {
    #[inline]
    pub fn status(self) -> StatusCode {
        StatusCode::from_u16(self.status_number()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }
}

/// An error that can be sent as an S3 response. Cheap to create and to move.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{}: {message}", self.name())]
pub struct S3Error {
    code: ErrorCode,
    name: Option<&'static str>,
    message: Cow<'static, str>,
    details: Vec<(&'static str, String)>,
    headers: Vec<(&'static str, String)>,
    cause: Option<Refusal>,
    private_reason: Option<Box<str>>,
}

pub type Result<T> = std::result::Result<T, S3Error>;

impl From<ErrorCode> for S3Error {
    fn from(code: ErrorCode) -> Self {
        Self::new(code, code.default_message())
    }
}

impl S3Error {
    /// Creates an error with a custom message.
    pub fn new(code: ErrorCode, message: impl Into<Cow<'static, str>>) -> Self {
        Self {
            code,
            name: None,
            message: message.into(),
            details: Vec::new(),
            headers: Vec::new(),
            cause: None,
            private_reason: None,
        }
    }

    /// Creates an InvalidArgument error that includes the argument's name and value, as S3 does.
    pub fn argument(name: &str, value: &str, message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(ErrorCode::InvalidArgument, message)
            .with("ArgumentName", name)
            .with("ArgumentValue", value)
    }

    /// Creates an InvalidRequest error.
    pub fn invalid_request(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(ErrorCode::InvalidRequest, message)
    }

    /// Creates a NotImplemented error for an unsupported S3 operation.
    pub fn unsupported_operation(operation: &str) -> Self {
        Self::new(
            ErrorCode::NotImplemented,
            format!("The operation {operation} is not implemented."),
        )
        .with("Operation", operation)
    }

    /// Creates a NotImplemented error for an unsupported header that cannot safely be ignored.
    pub fn unsupported_header(header: &str) -> Self {
        Self::new(
            ErrorCode::NotImplemented,
            format!("A header you provided implies functionality that is not implemented: {header}"),
        )
        .with("Header", header)
    }

    /// Creates a NotImplemented error for an unsupported query parameter that cannot safely be ignored.
    pub fn unsupported_parameter(parameter: &str) -> Self {
        Self::new(
            ErrorCode::NotImplemented,
            format!(
                "A query parameter you provided implies functionality that is not implemented: {parameter}"
            ),
        )
        .with("Parameter", parameter)
    }

    /// Creates a PreconditionFailed error that names the header whose condition failed.
    pub fn precondition(condition: &str) -> Self {
        Self::from(ErrorCode::PreconditionFailed).with("Condition", condition)
    }

    /// Creates an EntityTooLarge error with the proposed and the maximum size.
    pub fn too_large(proposed_bytes: u64, allowed_bytes: u64) -> Self {
        Self::from(ErrorCode::EntityTooLarge)
            .with("ProposedSize", proposed_bytes.to_string())
            .with("MaxSizeAllowed", allowed_bytes.to_string())
    }

    /// Creates a MalformedXML error with the default message.
    pub fn malformed_xml() -> Self {
        Self::from(ErrorCode::MalformedXML)
    }

    /// Adds an element after Message. The name must be a plain XML name.
    #[must_use]
    pub fn with(mut self, element: &'static str, value: impl Into<String>) -> Self {
        self.details.push((element, value.into()));
        self
    }

    /// Adds a header to the response. The name must be a valid header name in lower case.
    #[must_use]
    pub fn with_header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    /// Overrides the code name in the response. Used for S3 Select, which has its own error codes.
    #[must_use]
    pub fn with_code_name(mut self, name: &'static str) -> Self {
        self.name = Some(name);
        self
    }

    /// Returns the code as it appears in the response.
    #[inline]
    pub fn name(&self) -> &'static str {
        self.name.unwrap_or(self.code.as_str())
    }

    /// Records why the request was rejected, if the code alone is ambiguous. This is used for metrics and is
    /// not sent to the client.
    #[must_use]
    pub fn with_cause(mut self, cause: Refusal) -> Self {
        self.cause = Some(cause);
        self
    }

    /// Creates a plain AccessDenied error with a [private reason](Self::with_private_reason).
    pub fn denied(reason: &str) -> Self {
        Self::from(ErrorCode::AccessDenied).with_private_reason(reason)
    }

    /// Sets the explanation that operators see instead of the message. It is never sent to the client.
    #[must_use]
    pub fn with_private_reason(mut self, reason: &str) -> Self {
        self.private_reason = Some(reason.into());
        self
    }

    pub fn private_reason(&self) -> Option<&str> {
        self.private_reason.as_deref()
    }

    /// Returns the cause recorded by [`S3Error::with_cause`].
    pub(crate) fn cause(&self) -> Option<Refusal> {
        self.cause
    }

    /// Returns the headers that this error adds to the standard error headers.
    #[inline]
    pub fn headers(&self) -> &[(&'static str, String)] {
        &self.headers
    }

    #[inline]
    pub fn code(&self) -> ErrorCode {
        self.code
    }

    #[inline]
    pub fn status(&self) -> StatusCode {
        self.code.status()
    }

    #[inline]
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Returns the added elements and their values, in the order in which they were added.
    pub(crate) fn details(&self) -> &[(&'static str, String)] {
        &self.details
    }

    /// Returns the value of an added element.
    pub fn detail(&self, element: &str) -> Option<&str> {
        self.details
            .iter()
            .find(|(name, _)| *name == element)
            .map(|(_, value)| value.as_str())
    }
}

impl std::error::Error for S3Error {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_has_a_valid_http_status() {
        for code in ErrorCode::ALL {
            assert_eq!(code.status().as_u16(), code.status_number(), "{}", code.as_str());
            assert!(code.status_number() >= 304);
        }
    }
}
