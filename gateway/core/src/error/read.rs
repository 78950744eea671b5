//! The errors of the read path. A [`ReadFault`] concerns one copy, and the read continues with another. A
//! [`ReadError`] concerns a chunk. An [`AbortReason`] ends a read although no copy is at fault.

use super::Error;
use ullage_model::ids::VendorId;
use ullage_protocol::chunk::ChunkRejection;
use ullage_protocol::erasure::ErasureError;
use ullage_protocol::frames::CryptError;

/// Why the bytes of a chunk could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("the chunk has no copies")]
    NoCopies,
    /// The failure of the last copy that was tried.
    #[error("{vendor}: {fault}")]
    CopyFailed { vendor: VendorId, fault: ReadFault },
    /// `needed` is 1 for a replicated chunk.
    #[error("{}", describe_shortage(*.needed, .last_failure.as_deref()))]
    TooFewSources {
        needed: usize,
        last_failure: Option<Box<ReadError>>,
    },
    #[error("cannot decode shard {shard}: {cause}")]
    Undecodable { shard: u8, cause: Box<ReadError> },
    #[error(transparent)]
    Erasure(#[from] ErasureError),
    #[error(transparent)]
    Verify(#[from] VerifyError),
    #[error("its shards match their digests, but the joined chunk does not match its digest")]
    JoinedDigest,
    #[error("it could not be recovered from quarantined copies: {0}")]
    NotSalvaged(SalvageError),
    #[error("the gateway's session has ended")]
    SessionEnded,
}

impl ReadError {
    /// Whether the last vendor that was tried is starting, stopping or unreachable, or cannot access the copy's
    /// device. The cluster view shows that late or not at all.
    pub(crate) fn is_vendor_unready(&self) -> bool {
        matches!(
            self.last_fault(),
            Some(
                ReadFault::Unresponsive
                    | ReadFault::AbsentFromPreview
                    | ReadFault::Refused(
                        ChunkRejection::NotReady | ChunkRejection::Devices(_) | ChunkRejection::Link(_)
                    )
            )
        )
    }

    /// Returns the fault of the last copy that was tried.
    #[must_use]
    pub fn last_fault(&self) -> Option<&ReadFault> {
        match self {
            Self::CopyFailed { fault, .. } => Some(fault),
            Self::TooFewSources {
                last_failure: Some(cause),
                ..
            }
            | Self::Undecodable { cause, .. } => cause.last_fault(),
            _ => None,
        }
    }
}

fn describe_shortage(needed: usize, last_failure: Option<&ReadError>) -> String {
    let cause = last_failure
        .map(|failure| format!(" ({failure})"))
        .unwrap_or_default();
    match needed {
        1 => format!("no copy can be read{cause}"),
        _ => format!("fewer than {needed} shards can be read{cause}"),
    }
}

/// Why a copy could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadFault {
    /// The vendor rejected the request, or the link failed.
    #[error(transparent)]
    Refused(#[from] ChunkRejection),
    /// The vendor sent bytes that failed verification.
    #[error(transparent)]
    InvalidData(#[from] VerifyError),
    /// The vendor sent nothing, or less than the minimum rate, for too long.
    #[error("the vendor stopped sending")]
    Unresponsive,
    /// The gateway has no access token for the vendor.
    #[error("the vendor is no longer a member of this cluster")]
    UnknownVendor,
    #[error("the vendor is not connected to this preview of a restore")]
    AbsentFromPreview,
}

/// Why stored bytes could not be decrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VerifyError {
    /// A frame failed authentication.
    #[error(transparent)]
    Frame(#[from] CryptError),
    /// Fewer bytes arrived than the frames require.
    #[error("{missing} frames are missing")]
    TooShort {
        /// The number of incomplete frames.
        missing: u64,
    },
    #[error("received more bytes than were requested")]
    TooLong,
    /// A whole copy or shard differs from the digest that was recorded when it was written.
    #[error("the copy does not match its digest")]
    Digest,
}

/// Why the last attempt to recover a chunk from quarantined copies failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SalvageError {
    #[error("too few were offered")]
    TooFewOffers,
    #[error(transparent)]
    Read(Error),
    #[error(transparent)]
    Erasure(ErasureError),
    #[error("they do not match its digest")]
    Digest,
}

/// Why a read was aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AbortReason {
    #[error("the object's data has been deleted")]
    DataDeleted,
    #[error("the version was deleted")]
    VersionDeleted,
    #[error("timed out waiting for the gateway's read memory")]
    MemoryTimeout,
    #[error("the object's data ended before the expected length")]
    Truncated,
    #[error("the gateway is shutting down")]
    ShuttingDown,
}

#[cfg(test)]
mod tests {
    use super::{ChunkRejection, ReadError, ReadFault, VendorId};

    #[test]
    fn unready_vendor_is_recognised_as_the_cause_of_a_failed_decoding() {
        for (fault, expected) in [
            (ChunkRejection::NotReady.into(), true),
            (ChunkRejection::Devices("offline".to_owned()).into(), true),
            (ChunkRejection::Link("refused".to_owned()).into(), true),
            (ReadFault::Unresponsive, true),
            (super::VerifyError::Digest.into(), false),
            (ReadFault::UnknownVendor, false),
        ] {
            let last_failure = Some(Box::new(ReadError::CopyFailed {
                vendor: VendorId(3),
                fault,
            }));
            let cause = Box::new(ReadError::TooFewSources {
                needed: 2,
                last_failure,
            });
            assert_eq!(
                ReadError::Undecodable { shard: 0, cause }.is_vendor_unready(),
                expected
            );
        }
    }

    #[test]
    fn shortage_names_the_last_vendor_that_failed() {
        let message = |needed, last_failure| ReadError::TooFewSources { needed, last_failure }.to_string();
        assert_eq!(message(1, None), "no copy can be read");
        let vendor = VendorId(3);
        let failure = ReadError::CopyFailed {
            vendor,
            fault: ReadFault::Unresponsive,
        };
        assert_eq!(
            message(4, Some(Box::new(failure))),
            format!("fewer than 4 shards can be read ({vendor}: the vendor stopped sending)")
        );
    }
}
