//! Where commands tell lifecycle rules of versions and uploads.

use crate::ids::{BucketId, VersionId};
use crate::namespace::rows::{UploadRow, VersionRow};
use crate::step::Step;
use crate::store::{Read, StoreError};

pub(crate) fn version_added<R: Read>(
    _: &mut Step<'_, R>,
    _: BucketId,
    _: &str,
    _: &VersionRow,
) -> Result<(), StoreError> {
    Ok(())
}

pub(crate) fn version_changed<R: Read>(
    _: &mut Step<'_, R>,
    _: BucketId,
    _: &str,
    _: &VersionRow,
) -> Result<(), StoreError> {
    Ok(())
}

pub(crate) fn version_removed<R: Read>(
    _: &mut Step<'_, R>,
    _: BucketId,
    _: &str,
    _: VersionId,
) -> Result<(), StoreError> {
    Ok(())
}

pub(crate) fn versions_superseded<R: Read>(
    _: &mut Step<'_, R>,
    _: BucketId,
    _: &str,
) -> Result<(), StoreError> {
    Ok(())
}

pub(crate) fn newest_uncovered<R: Read>(_: &mut Step<'_, R>, _: BucketId, _: &str) -> Result<(), StoreError> {
    Ok(())
}

pub(crate) fn upload_begun<R: Read>(_: &mut Step<'_, R>, _: &UploadRow) -> Result<(), StoreError> {
    Ok(())
}

pub(crate) fn upload_closed<R: Read>(_: &mut Step<'_, R>, _: &UploadRow) -> Result<(), StoreError> {
    Ok(())
}
