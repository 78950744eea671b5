//! The caller of a request, and the principal that represents it in policies.

use crate::api::identity::reload_user;
use crate::api::s3::call::Call;
use std::sync::Arc;
use ullage_gateway_core::data::settings::{Bucket, User};
use ullage_model::ids::AccountId;
use ullage_model::ids::UserId;
use ullage_model::namespace::request::Actor;
use ullage_model::namespace::rows::{ANONYMOUS_USER, ROOT_USER};
use ullage_s3_policy::{Identity, Principal};
use ullage_s3_protocol::Result;

/// The canonical ID of the cluster's root.
const ROOT_ID: &str = "0000000000000000000000000000000000000000000000000000000000000000";

#[derive(Clone, Debug)]
pub struct Caller {
    /// The user, and the version of the user's settings against which the request is authorized.
    pub actor: Actor,
    kind: CallerKind,
}

#[derive(Clone, Debug)]
enum CallerKind {
    Root,
    User(Arc<User>),
    Service(Arc<Delivery>),
    Anonymous,
}

/// The store itself, delivering a bucket's logs or inventory.
#[derive(Debug)]
pub(super) struct Delivery {
    service: &'static str,
    pub(super) source_arn: String,
    pub(super) source_account: AccountId,
}

impl Caller {
    /// The holder of the gateway's root keys.
    pub fn root() -> Self {
        Self::without_settings(CallerKind::Root, ROOT_USER)
    }

    /// A client that sent no credentials.
    pub(crate) fn anonymous() -> Self {
        Self::without_settings(CallerKind::Anonymous, ANONYMOUS_USER)
    }

    /// The named service principal, acting on behalf of the bucket `source`. It has only the permissions that
    /// the target bucket grants it.
    pub(crate) fn service(service: &'static str, source: &Bucket) -> Self {
        let delivery = Delivery {
            service,
            source_arn: format!("arn:aws:s3:::{}", source.name),
            source_account: source.account(),
        };
        Self::without_settings(CallerKind::Service(Arc::new(delivery)), ROOT_USER)
    }

    fn without_settings(kind: CallerKind, user: UserId) -> Self {
        let actor = Actor {
            user,
            settings_version: 0,
        };
        Self { actor, kind }
    }

    /// A user authenticated by an access key.
    pub(crate) fn user(user: &Arc<User>) -> Self {
        Self {
            actor: user.actor(),
            kind: CallerKind::User(Arc::clone(user)),
        }
    }

    pub fn is_root(&self) -> bool {
        matches!(self.kind, CallerKind::Root)
    }

    pub(crate) fn is_anonymous(&self) -> bool {
        matches!(self.kind, CallerKind::Anonymous)
    }

    /// Returns the user's settings, if the caller is a user.
    pub(crate) fn as_user(&self) -> Option<&Arc<User>> {
        match &self.kind {
            CallerKind::User(user) => Some(user),
            _ => None,
        }
    }

    pub(super) fn as_delivery(&self) -> Option<&Delivery> {
        match &self.kind {
            CallerKind::Service(delivery) => Some(delivery),
            _ => None,
        }
    }

    /// Returns the caller's account. Anonymous callers and services have none.
    pub fn account(&self) -> Option<AccountId> {
        self.principal().account()
    }

    /// Returns the principal that represents the caller in policies.
    pub(crate) fn principal(&self) -> Principal<'_> {
        match &self.kind {
            CallerKind::Root => Principal::Root { id: ROOT_ID },
            CallerKind::User(user) => user.principal(),
            CallerKind::Service(delivery) => Principal::Service(delivery.service),
            CallerKind::Anonymous => Principal::Anonymous,
        }
    }

    /// Returns the caller's identity-based policies.
    pub(crate) fn identity(&self) -> Identity<'_> {
        match &self.kind {
            CallerKind::User(user) => user.identity(),
            _ => Identity::default(),
        }
    }
}

impl Call<'_> {
    /// Reloads the caller after its settings changed concurrently.
    pub(crate) async fn reload_caller(&self) -> Result<Caller> {
        match self.caller.as_user() {
            Some(user) => Ok(Caller::user(&reload_user(self.store, user).await?)),
            None => Ok(self.caller.clone()),
        }
    }
}

impl crate::api::identity::Identity<'_> {
    /// Converts the identity to a caller. Call this only after the signature has been verified.
    pub fn caller(&self) -> Caller {
        match self {
            Self::Root(_) => Caller::root(),
            Self::User(user) => Caller::user(user),
        }
    }
}
