//! What every request that makes an object may ask for beside its bytes, headers and tags, and what reads tell of it. Each family
//! reads and judges its own part.

use super::asked_acl::AskedAcl;
use super::encryption::AskedEncryption;
use super::object_lock::{self, AskedLock};
use super::{lifecycle, replication, website};
use crate::api::s3::Head;
use crate::api::s3::call::Call;
use crate::api::s3::call::authorize::{Caller, Need, Stored};
use crate::api::s3::error::Result;
use crate::data::settings::Bucket;
use crate::policy::Action;
use ullage_model::namespace::FEATURES_LEVEL;
use ullage_model::namespace::rows::{Metadata, VersionRow};

/// Options of an object that is made. A copy has its own, never its source's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectOptions {
    pub(super) acl: AskedAcl,
    /// Applied by whoever stores the bytes, as they depend on it.
    pub(super) encryption: AskedEncryption,
    pub(super) lock: AskedLock,
    pub(super) redirect: Option<String>,
}

impl ObjectOptions {
    pub(super) fn read(head: &Head<'_>) -> Result<Self> {
        Ok(Self {
            acl: AskedAcl::read(head)?,
            encryption: AskedEncryption::read(head)?,
            lock: AskedLock::read(head)?,
            redirect: website::asked_redirect(head)?,
        })
    }

    /// All that whoever stores an object with these options must be allowed.
    pub(super) fn needs(&self, stored: Stored<'_>) -> Vec<Need> {
        let mut needs = stored.needs();
        for need in &mut needs {
            need.details.retention = self.lock.retention;
            need.details.legal_hold = self.lock.legal_hold;
        }
        let besides = [
            self.acl.is_given().then_some(Action::PutObjectAcl),
            self.lock.retention.map(|_| Action::PutObjectRetention),
            (self.lock.legal_hold == Some(true)).then_some(Action::PutObjectLegalHold),
        ];
        for action in besides.into_iter().flatten() {
            needs.push(Need {
                action,
                ..needs[0].clone()
            });
        }
        needs
    }

    /// Writes them into the object's metadata, if the bucket takes them. Done again whenever settings have changed.
    pub(super) async fn apply(
        &self,
        call: &Call<'_>,
        caller: &Caller,
        bucket: &Bucket,
        metadata: &mut Metadata,
    ) -> Result<()> {
        self.acl.apply(call, caller, bucket, metadata).await?;
        self.lock.apply(call, bucket, metadata).await?;
        if self.redirect.is_some() {
            metadata.change_extras(|it| it.redirect.clone_from(&self.redirect));
        }
        if metadata.extras.is_some() {
            call.require_level(FEATURES_LEVEL, "What this object is to be stored with")
                .await?;
        }
        Ok(())
    }
}

/// Headers of an answer: names in lower case, and values.
pub(super) type Headers = Vec<(&'static str, String)>;

/// What GetObject and HeadObject tell of a version beside its own headers.
pub(super) fn describe(call: &Call<'_>, bucket: &Bucket, key: &str, version: &VersionRow) -> Headers {
    let mut headers = Headers::new();
    lifecycle::describe(call, bucket, key, version, &mut headers);
    if let Some(extras) = &version.metadata.extras {
        object_lock::describe(call, bucket, key, extras, &mut headers);
        replication::describe(extras, &mut headers);
        headers.extend(extras.redirect.clone().map(|to| (website::REDIRECT, to)));
    }
    headers
}
