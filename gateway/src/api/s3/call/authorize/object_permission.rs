//! Authorization of actions on an existing object. The decision cannot be completed until the object has been
//! found: it may belong to another account, its ACL may grant access, and policies may test its tags.

use super::evaluate::{AccessCheck, Verdict};
use super::{Caller, RequestFacts, acl};
use crate::api::s3::call::Call;
use crate::api::s3::call::errors::Attempt;
use std::future::Future;
use std::sync::Arc;
use ullage_gateway_core::data::get::Lookup;
use ullage_gateway_core::data::put::PutError;
use ullage_gateway_core::data::settings::Bucket;
use ullage_gateway_core::error::Error;
use ullage_model::ids::VersionName;
use ullage_model::namespace::request::{Actor, ObservedVersion};
use ullage_model::namespace::rows::{Metadata, VersionRow};
use ullage_model::rejection::Rejection;
use ullage_s3_protocol::Result;
use ullage_s3_protocol::requests::needs::RequiredPermission;

/// A partial authorization for an existing object. It is complete only after it has been checked against the
/// object's ACL and tags.
#[derive(Debug)]
#[must_use = "the object must be checked against this permission before it is returned or changed"]
pub(crate) struct ObjectPermission<'a> {
    request: RequestFacts<'a>,
    region: &'a str,
    caller: Caller,
    bucket: Arc<Bucket>,
    /// The required permissions whose verdict depends on the object.
    needs: Vec<RequiredPermission>,
    /// The required permissions that are allowed if the object belongs to the bucket's account.
    allowed: Vec<RequiredPermission>,
}

impl ObjectPermission<'_> {
    /// Completes the authorization for the object that was found.
    ///
    /// # Errors
    /// AccessDenied.
    pub(crate) fn check(&self, metadata: &Metadata) -> Result<()> {
        let is_foreign = self.bucket.other_owner(metadata).is_some();
        let mut needs = self
            .needs
            .iter()
            .chain(self.allowed.iter().filter(|_| is_foreign));
        let allows = |need| {
            let check = AccessCheck {
                request: &self.request,
                region: self.region,
                caller: &self.caller,
                need,
                bucket: Some(&self.bucket),
                object: Some(metadata),
                continues_upload: false,
                kms_key: None,
            };
            check.evaluate() == Verdict::Allowed
        };
        if needs.all(allows) {
            Ok(())
        } else {
            Err(self.request.denied())
        }
    }

    /// Returns `found` if the caller may read it, or if the lookup found no object.
    ///
    /// # Errors
    /// AccessDenied.
    pub(crate) fn check_found<T>(
        &self,
        found: Lookup<T>,
        version: impl Fn(&T) -> &VersionRow,
    ) -> Attempt<Lookup<T>> {
        if let Lookup::Found(found) = &found {
            self.check(&version(found).metadata)?;
        }
        Ok(found)
    }
}

impl<'a> Call<'a> {
    /// Returns the source bucket of a copy, and the permission to read from it.
    ///
    /// # Errors
    /// NoSuchBucket; AccessDenied.
    pub(crate) async fn source(
        &self,
        name: &str,
        expected_owner: Option<&str>,
        caller: &Caller,
    ) -> Result<(Arc<Bucket>, ObjectPermission<'a>)> {
        let bucket = self.look_up(name, expected_owner).await?;
        let reads = self.needs().iter().filter(|need| acl::is_read(need.action));
        let permission = self.permission(caller, &bucket, reads)?;
        Ok((bucket, permission))
    }

    /// Evaluates all of `needs` that concern this bucket, as far as that is possible without the object.
    fn permission<'n>(
        &self,
        caller: &Caller,
        bucket: &Arc<Bucket>,
        needs: impl IntoIterator<Item = &'n RequiredPermission>,
    ) -> Result<ObjectPermission<'a>> {
        let (mut allowed, mut undecided) = (Vec::new(), Vec::new());
        for need in needs.into_iter().filter(|need| need.bucket == bucket.row.name) {
            match self.access_check(caller, Some(bucket), need).evaluate() {
                Verdict::Allowed => allowed.push(need.clone()),
                Verdict::DependsOnObject => undecided.push(need.clone()),
                Verdict::Denied => return Err(self.request.denied()),
            }
        }
        // If none of them concerns the bucket, a check was overlooked, so deny the request.
        if allowed.is_empty() && undecided.is_empty() {
            return Err(self.request.denied());
        }
        Ok(ObjectPermission {
            needs: undecided,
            ..self.permission_of(caller, bucket, allowed)
        })
    }

    /// Builds a permission that depends only on who owns the object.
    fn permission_of(
        &self,
        caller: &Caller,
        bucket: &Arc<Bucket>,
        allowed: Vec<RequiredPermission>,
    ) -> ObjectPermission<'a> {
        ObjectPermission {
            request: self.request,
            region: self.region,
            caller: caller.clone(),
            bucket: Arc::clone(bucket),
            needs: Vec::new(),
            allowed,
        }
    }

    /// Like [`Call::require`], for an object that has been found.
    ///
    /// # Errors
    /// AccessDenied.
    pub(crate) fn require_on_object(
        &self,
        caller: &Caller,
        bucket: &Arc<Bucket>,
        need: &RequiredPermission,
        object: &Metadata,
    ) -> Result<()> {
        self.permission(caller, bucket, [need])?.check(object)
    }

    /// Like [`Call::run_authorized`], for reading an object. `act` must check the object against the
    /// [`ObjectPermission`].
    pub(crate) async fn run_authorized_read<T, F: Future<Output = Attempt<T>>>(
        &self,
        bucket: &str,
        act: impl Fn(Arc<Bucket>, ObjectPermission<'a>) -> F,
    ) -> Attempt<T> {
        let authorize = |caller: &Caller, bucket: &Arc<Bucket>| {
            if self.was_admitted(caller, bucket) {
                return Ok(self.permission_of(caller, bucket, self.needs().to_vec()));
            }
            self.permission(caller, bucket, self.needs())
        };
        self.with_current_settings(bucket, authorize, |_, bucket, permission| act(bucket, permission))
            .await
    }

    /// Like [`Call::run_authorized_for`], for changing an existing object. If the decision depends on the
    /// object, `act` receives the version and tags that were checked, and must include them in its command.
    pub(crate) async fn run_authorized_change<T, F: Future<Output = Attempt<T>>>(
        &self,
        bucket: &str,
        (key, version): (&str, Option<VersionName>),
        needs: &[RequiredPermission],
        act: impl Fn(Actor, Arc<Bucket>, Option<ObservedVersion>) -> F,
    ) -> Attempt<T> {
        let authorize = |caller: &Caller, bucket: &Arc<Bucket>| self.permission(caller, bucket, needs);
        let act = &act;
        self.with_current_settings(bucket, authorize, |caller, bucket, permission| async move {
            let observed = if permission.needs.is_empty() {
                None
            } else {
                Some(observed_state(
                    &self.find_and_check((key, version), &permission).await?,
                ))
            };
            act(caller.actor, bucket, observed).await
        })
        .await
    }

    /// Like [`Call::run_authorized_change`], for actions that the object's owner controls. `act` also
    /// receives the version.
    pub(crate) async fn run_authorized_by_owner<T, F: Future<Output = Attempt<T>>>(
        &self,
        bucket: &str,
        name: (&str, Option<VersionName>),
        act: impl Fn(Actor, Arc<Bucket>, VersionRow, Option<ObservedVersion>) -> F,
    ) -> Attempt<T> {
        let authorize = |caller: &Caller, bucket: &Arc<Bucket>| self.permission(caller, bucket, self.needs());
        let act = &act;
        self.with_current_settings(bucket, authorize, |caller, bucket, permission| async move {
            let depends_on_object = !permission.needs.is_empty();
            let version = match self.find_and_check(name, &permission).await {
                // An object that does not exist grants no permissions.
                Err(PutError::Failed(Error::Rejected(Rejection::NoSuchKey | Rejection::NoSuchVersion)))
                    if depends_on_object =>
                {
                    permission.check(&Metadata::default())?;
                    return Err(Error::Rejected(
                        name.1.map_or(Rejection::NoSuchKey, |_| Rejection::NoSuchVersion),
                    )
                    .into());
                }
                found => found?,
            };
            let observed = (depends_on_object || version.metadata.stored_for().is_some())
                .then(|| observed_state(&version));
            act(caller.actor, bucket, version, observed).await
        })
        .await
    }

    /// Looks up the object and checks it against `permission`.
    async fn find_and_check(
        &self,
        (key, version): (&str, Option<VersionName>),
        permission: &ObjectPermission<'_>,
    ) -> Attempt<VersionRow> {
        let name = self.object_name(&permission.bucket.row, key, version);
        let rejection = match (self.store.head(&permission.bucket, &name).await?, version) {
            (Lookup::Found(found), _) => {
                let version = found.version;
                permission.check(&version.metadata)?;
                return Ok(version);
            }
            (_, None) => Rejection::NoSuchKey,
            (Lookup::NotFound, Some(_)) => Rejection::NoSuchVersion,
            (Lookup::DeleteMarker(_), Some(_)) => Rejection::DeleteMarker,
        };
        Err(Error::Rejected(rejection).into())
    }
}

fn observed_state(version: &VersionRow) -> ObservedVersion {
    ObservedVersion {
        version: version.version,
        tags: version.metadata.tags.clone(),
    }
}
