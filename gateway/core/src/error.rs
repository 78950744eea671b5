//! The error type of the gateway's data path. It covers rejections by the metadata service and failed
//! transfers to and from vendors, and is independent of any client protocol.

mod read;

pub use read::{AbortReason, ReadError, ReadFault, SalvageError, VerifyError};

use ullage_model::ids::{BlobId, ChunkId};
use ullage_model::rejection::Rejection;
use ullage_model::typed::UnexpectedResponse;
use ullage_protocol::frames::CryptError;
use ullage_protocol::metad::MetadError;
use ullage_transport::supervisor::TaskFailure;

/// The reason in [`Error::SlowDown`] when the metadata service is overloaded, rather than this gateway.
pub const METAD_OVERLOADED: &str = "the metadata service is overloaded";

/// The reason why a data path operation failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The metadata service rejected the request, and nothing was changed. Never contains `StaleSettings` or
    /// `SessionGone`, which have their own variants.
    #[error("rejected: {0}")]
    Rejected(Rejection),
    /// The settings changed after the request was authorized. The caches have been invalidated, so the caller
    /// should look up the settings, authorize the request and retry.
    #[error("bucket or user settings changed during the request; try again")]
    StaleSettings,
    /// The gateway's session ended during the request. The request was not applied.
    #[error("the gateway's session with the metadata service ended during the request")]
    SessionLost,
    /// The metadata service did not report the outcome of the request in time.
    #[error("the request may or may not have been applied: {0}")]
    OutcomeUnknown(String),
    /// The cluster does not currently have enough space.
    #[error("insufficient space: {0}")]
    NoSpace(String),
    /// Too few vendors are online to meet the write quorum of the class.
    #[error("too few vendors are online: {0}")]
    VendorsOffline(String),
    /// This gateway or the metadata service is overloaded. Nothing was changed.
    #[error("too many requests in flight: {0}")]
    SlowDown(&'static str),
    /// The client stopped sending the body, so the upload was aborted.
    #[error("the client stopped sending the request body")]
    SlowBody,
    /// The body's length differs from the declared length.
    #[error("the request body does not have the declared length of {declared} bytes")]
    BodyLength {
        /// In plaintext bytes.
        declared: u64,
    },
    /// The metadata service is unavailable. Nothing was changed.
    #[error("the metadata service is unavailable: {0}")]
    Unavailable(String),
    /// Too few vendors stored their copies of a chunk, even after other vendors were tried.
    #[error("cannot store a chunk on enough vendors: {0}")]
    NotStored(String),
    /// No copy of a chunk could be read and verified.
    #[error("cannot read any valid copy of a chunk of {blob}: {reason}")]
    Unreadable {
        blob: BlobId,
        reason: Box<ReadError>,
        /// Whether the chunk should be readable again once offline vendors return.
        is_offline: bool,
    },
    /// The stored bytes of a chunk could not be read for a conversion.
    #[error("cannot read chunk {chunk}: {reason}")]
    ChunkUnreadable { chunk: ChunkId, reason: Box<ReadError> },
    /// No copy of a chunk could be read, and a vendor that has one is at its monthly traffic limit.
    #[error("a chunk of {0} cannot be read until a vendor's monthly traffic limit is reset or raised")]
    TrafficLimit(BlobId),
    #[error("the read was aborted: {0}")]
    ReadAborted(AbortReason),
    /// The key-encryption key is not the cluster's.
    #[error("the key-encryption key {0} is not the key that this cluster's data was sealed with")]
    WrongKek(ullage_model::ids::KekId),
    /// The key-encryption key cannot be read or is invalid.
    #[error("key-encryption key: {0}")]
    Kek(String),
    /// Encryption or decryption failed.
    #[error(transparent)]
    Crypt(#[from] CryptError),
    /// A gateway setting is invalid.
    #[error("configuration error: {0}")]
    Config(String),
    /// The gateway has shut down because a background task panicked.
    #[error("{0}; restart the gateway")]
    Task(TaskFailure),
    /// A response from the metadata service does not match the request. Contains the name of the request.
    #[error("unexpected internal response (request: {0})")]
    UnexpectedResponse(&'static str),
}

impl From<UnexpectedResponse> for Error {
    fn from(error: UnexpectedResponse) -> Self {
        Self::UnexpectedResponse(error.0)
    }
}

impl From<Rejection> for Error {
    fn from(rejection: Rejection) -> Self {
        // Rendered here, so that the rest of the gateway treats the rejections of all format levels alike.
        let rejection = rejection.rendered();
        match rejection {
            Rejection::StaleSettings => Self::StaleSettings,
            Rejection::SessionGone => Self::SessionLost,
            Rejection::SequenceForgotten(_) => Self::OutcomeUnknown(rejection.to_string()),
            Rejection::NoSpace { .. } => Self::NoSpace(rejection.to_string()),
            other => Self::Rejected(other),
        }
    }
}

impl From<MetadError> for Error {
    fn from(error: MetadError) -> Self {
        match error {
            MetadError::Unavailable(reason) => Self::Unavailable(reason),
            MetadError::Overloaded => Self::SlowDown(METAD_OVERLOADED),
            MetadError::Unknown(reason) => Self::OutcomeUnknown(reason),
            MetadError::Refused(rejection) => rejection.into(),
            MetadError::NoSpace(reason) => Self::NoSpace(reason),
            MetadError::VendorsOffline(reason) => Self::VendorsOffline(reason),
            error @ (MetadError::NotLeader { .. } | MetadError::VendorInUse(_)) => {
                Self::Unavailable(error.to_string())
            }
        }
    }
}
