//! Options that any request that creates an object can set in addition to data, headers and tags, and the
//! headers that report them on reads. Each family parses and validates its own options.

use super::{lifecycle, object_lock, requested_acl};
use crate::api::s3::call::Call;
use crate::api::s3::call::authorize::Caller;
use ullage_gateway_core::data::settings::Bucket;
use ullage_model::namespace::rows::{Metadata, VersionRow};
use ullage_s3_protocol::metadata::Headers;
use ullage_s3_protocol::requests::object_options::{ObjectOptions, REDIRECT};
use ullage_s3_protocol::{Result, replication};

/// Returns the headers that GetObject and HeadObject send for a version in addition to its stored headers.
pub(super) fn describe(call: &Call<'_>, bucket: &Bucket, key: &str, version: &VersionRow) -> Headers {
    let mut headers = Headers::new();
    lifecycle::describe(call, bucket, key, version, &mut headers);
    if let Some(extras) = &version.metadata.extras {
        object_lock::describe(call, bucket, key, extras, &mut headers);
        replication::describe(extras, &mut headers);
        headers.extend(extras.redirect.clone().map(|to| (REDIRECT, to)));
    }
    headers
}

/// Writes the options to the object's metadata, if the bucket allows them. Must be called again whenever the
/// bucket's settings have changed.
pub(super) async fn apply(
    options: &ObjectOptions,
    call: &Call<'_>,
    caller: &Caller,
    bucket: &Bucket,
    metadata: &mut Metadata,
) -> Result<()> {
    requested_acl::apply(options.acl.as_ref(), call, caller, bucket, metadata).await?;
    object_lock::apply(&options.lock, call, bucket, metadata).await?;
    if options.redirect.is_some() {
        metadata.change_extras(|it| it.redirect.clone_from(&options.redirect));
    }
    Ok(())
}
