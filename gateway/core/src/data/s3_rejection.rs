//! Lets the S3 API reject a body with `?`. The PUT path itself knows nothing of S3.

use super::put::PutError;
use ullage_s3_protocol::S3Error;

impl From<S3Error> for PutError<S3Error> {
    fn from(error: S3Error) -> Self {
        Self::Rejected(error)
    }
}
