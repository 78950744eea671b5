//! RenameObject, for one object or for all objects under a prefix.

use super::needs::{DELETE, READ, RequiredPermission, RequiredPermissions, VersionActions};
use super::{bucket, key};
use crate::conditions::{ReadConditions, parse_source_conditions};
use crate::error::{Result, S3Error};
use crate::head::Head;
use crate::percent;
use ullage_model::limits::KEY_BYTES_MAX;
use ullage_s3_policy::Action;

const SOURCE: &str = "x-amz-rename-source";
/// The value `prefix` in this header makes the source and destination prefixes instead of keys.
pub const SCOPE: &str = "x-ullage-rename";

#[derive(Debug)]
pub struct RenameObject {
    pub bucket: String,
    /// The source key or prefix.
    pub from: String,
    /// The destination key or prefix.
    pub to: String,
    /// Whether all objects under the prefix `from` are renamed.
    pub is_prefix: bool,
    /// The conditions on the source object.
    pub source_conditions: ReadConditions,
    /// The conditions on the object that would be replaced.
    pub destination_conditions: ReadConditions,
    /// `x-amz-client-token`, which makes a retry idempotent.
    pub client_token: Option<String>,
}

impl RenameObject {
    pub fn read(head: &Head<'_>) -> Result<Self> {
        let (bucket, to) = (bucket(head)?, key(head)?);
        let text = head.amz(SOURCE)?.unwrap_or_default();
        let invalid_source = |message| S3Error::argument(SOURCE, text, message);
        let path =
            percent::decode_path(text).ok_or_else(|| invalid_source("The source must be URL encoded"))?;
        let path = path.strip_prefix('/').unwrap_or(&path);
        // Some clients include the bucket in the source, and others send only the key.
        let from = path
            .strip_prefix(&format!("{bucket}/"))
            .unwrap_or(path)
            .to_owned();
        let is_prefix = match head.header(SCOPE)? {
            None => false,
            Some(scope) if scope.eq_ignore_ascii_case("prefix") => true,
            Some(scope) => {
                return Err(S3Error::argument(
                    SCOPE,
                    scope,
                    "The only supported value is 'prefix'",
                ));
            }
        };
        if !(1..=KEY_BYTES_MAX).contains(&from.len()) {
            return Err(invalid_source("The source must be a key in the same bucket"));
        }
        if from == to || (is_prefix && (from.starts_with(&to) || to.starts_with(&from))) {
            return Err(invalid_source(
                "The source and destination must differ, and neither prefix may start with the other",
            ));
        }
        Ok(Self {
            bucket,
            from,
            to,
            is_prefix,
            source_conditions: parse_source_conditions(
                head,
                [
                    "x-amz-rename-source-if-match",
                    "x-amz-rename-source-if-none-match",
                    "x-amz-rename-source-if-modified-since",
                    "x-amz-rename-source-if-unmodified-since",
                ],
            )?,
            destination_conditions: ReadConditions::parse(head)?,
            client_token: head
                .amz("x-amz-client-token")?
                .filter(|it| !it.is_empty())
                .map(str::to_owned),
        })
    }

    /// Returns the permissions that can be checked before the source is looked up, so that a denial does not
    /// reveal whether it exists. The remaining permissions depend on the objects.
    pub fn needs(&self) -> RequiredPermissions {
        let mut needs = vec![RequiredPermission::object(
            Action::PutObject,
            &self.bucket,
            &self.to,
        )];
        if self.is_prefix {
            let mut listing = RequiredPermission::bucket(Action::ListBucket, &self.bucket);
            listing.details.prefix = Some(self.from.clone());
            listing.of_existing = true;
            needs.push(listing);
        } else {
            needs.extend([READ, DELETE].map(|actions| self.source_need(actions, &self.from)));
        }
        RequiredPermissions::Of(needs)
    }

    /// Returns the permission for `actions` on a source key, with the request's If-Match condition.
    pub fn source_need(&self, actions: VersionActions, key: &str) -> RequiredPermission {
        RequiredPermission::version(actions, &self.bucket, key, None)
            .if_match(self.source_conditions.if_match.as_ref())
    }
}
