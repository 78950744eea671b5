//! Evaluates one required permission for one caller: determines which account owns the resource, and combines
//! the policies and ACLs into a verdict.

use super::{Caller, RequestFacts, acl};
use crate::api::trace;
use crate::workers::access_log::record::redact_secrets;
use ullage_gateway_core::data::settings::Bucket;
use ullage_model::namespace::rows::{BucketDocumentKind, Metadata};
use ullage_s3_policy::{
    Action, Decision, Evaluator, Policies, PolicyRequest, PrincipalMatch, RequestedAction,
};
use ullage_s3_protocol::requests::needs::RequiredPermission;

/// The result of evaluating a permission, ordered from most to least permissive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    /// Allowed, unless the object turns out to belong to another account.
    Allowed,
    /// The result depends on the object: on its owner and ACL, or on tags that a policy tests.
    DependsOnObject,
    Denied,
}

/// The explanation of a request's latest denial.
#[derive(Debug, Default)]
pub(super) struct Denial {
    pub(super) reason: String,
    /// All explanations of a request share a work limit, which is separate from that of its decisions.
    evaluator: Evaluator,
}

/// All the inputs of one verdict.
#[derive(Debug)]
pub(super) struct AccessCheck<'a> {
    pub(super) request: &'a RequestFacts<'a>,
    pub(super) region: &'a str,
    pub(super) caller: &'a Caller,
    pub(super) need: &'a RequiredPermission,
    /// `None` if the action does not concern an existing bucket.
    pub(super) bucket: Option<&'a Bucket>,
    /// The object, once it is known.
    pub(super) object: Option<&'a Metadata>,
    /// Whether the caller is continuing its own multipart upload, whose options were authorized when it
    /// started.
    pub(super) continues_upload: bool,
    /// The names of the KMS key of the stored data, once that is known. Empty if the data has no KMS key.
    pub(super) kms_key: Option<&'a [String]>,
}

impl AccessCheck<'_> {
    pub(super) fn evaluate(&self) -> Verdict {
        let verdict = self.decide();
        if verdict != Verdict::Allowed {
            self.explain(verdict);
        }
        verdict
    }

    /// Stores the reason for [`RequestFacts::denied`], if the request is recorded.
    fn explain(&self, verdict: Verdict) {
        if !trace::is_recorded() {
            return;
        }
        let mut denial = self.request.authorization.denial.lock();
        // A verdict that may still change must not hide a final one.
        if verdict == Verdict::DependsOnObject && denial.is_some() {
            return;
        }
        let denial = denial.get_or_insert_default();
        let query = PolicyRequest {
            principal: &self.caller.principal(),
            action: RequestedAction::S3(self.need.action),
            resource: &self.need.resource(),
            facts: self,
        };
        let cause = if self.violates_requester_pays() {
            "the bucket requires a signed request with x-amz-request-payer".to_owned()
        } else {
            denial.evaluator.explain(&query, self.policies())
        };
        // The record names the request's own bucket and key, but not a copy's source or the keys in a body.
        let head = self.request.effective_head;
        denial.reason = match self.need.key.as_deref() {
            Some(key) if head.key() != Some(key) || head.bucket() != Some(self.need.bucket.as_str()) => {
                format!("{cause} (on {})", redact_secrets(query.resource))
            }
            _ => cause,
        };
    }

    fn decide(&self) -> Verdict {
        if self.caller.is_root() || self.is_owner_managing_policy() {
            return Verdict::Allowed;
        }
        if self.violates_requester_pays() {
            return Verdict::Denied;
        }
        let query = PolicyRequest {
            principal: &self.caller.principal(),
            action: RequestedAction::S3(self.need.action),
            resource: &self.need.resource(),
            facts: self,
        };
        let object_may_grant = || {
            self.bucket.is_some_and(|it| it.has_acls())
                && acl::required_object_permission(self.need).is_some()
        };
        let authorization = self.request.authorization;
        let evaluator = &authorization.evaluator;
        let awaits_kms_key = self.need.stores_data() && self.kms_key.is_none();
        match evaluator.evaluate(&query, self.policies()) {
            Decision::Allowed => Verdict::Allowed,
            Decision::Undetermined if self.continues_upload || awaits_kms_key => {
                if !evaluator.may_be_allowed(&query, self.policies()) {
                    return Verdict::Denied;
                }
                if awaits_kms_key {
                    authorization.defer(self.caller, self.need);
                }
                Verdict::Allowed
            }
            _ if self.continues_upload || self.object.is_some() => Verdict::Denied,
            Decision::Undetermined => Verdict::DependsOnObject,
            Decision::NotAllowed if object_may_grant() => Verdict::DependsOnObject,
            Decision::NotAllowed | Decision::Denied => Verdict::Denied,
        }
    }

    /// Returns whether a statement explicitly denies the action, regardless of what is allowed.
    pub(super) fn is_denied(&self) -> bool {
        let query = PolicyRequest {
            principal: &self.caller.principal(),
            action: RequestedAction::S3(self.need.action),
            resource: &self.need.resource(),
            facts: self,
        };
        let evaluator = &self.request.authorization.evaluator;
        let is_denied = evaluator.evaluate(&query, self.policies()) == Decision::Denied;
        if is_denied {
            self.explain(Verdict::Denied);
        }
        is_denied
    }

    fn policies(&self) -> Policies<'_> {
        let identity = self.caller.identity();
        let Some(bucket) = self.bucket else {
            let account = self.caller.account().unwrap_or_default();
            return Policies {
                identity,
                account,
                resource: None,
                restricted: false,
                acl: PrincipalMatch::None,
            };
        };
        let object = self
            .object
            .filter(|_| acl::required_object_permission(self.need).is_some());
        let other_owner = object.and_then(|object| bucket.other_owner(object));
        Policies {
            identity,
            account: other_owner.unwrap_or(bucket.account()),
            resource: bucket.policy(),
            // A bucket's owner cannot grant access to an object that it does not own.
            restricted: other_owner.is_some()
                || (bucket.restricts_public_policy() && self.is_outsider(bucket)),
            acl: acl::reach(self.caller, bucket, self.need, self.object),
        }
    }

    /// An account's root user can always repair a bucket policy that locks it out.
    fn is_owner_managing_policy(&self) -> bool {
        matches!(
            self.need.action,
            Action::GetBucketPolicy | Action::PutBucketPolicy | Action::DeleteBucketPolicy
        ) && self.caller.principal().is_root()
            && self.bucket.is_some_and(|bucket| !self.is_outsider(bucket))
    }

    /// In a Requester Pays bucket, callers from outside the account must be authenticated and must agree to
    /// pay.
    fn violates_requester_pays(&self) -> bool {
        let must_pay = |bucket: &Bucket| {
            bucket.document(BucketDocumentKind::RequestPayment).is_some() && self.is_outsider(bucket)
        };
        let agrees = || {
            let payer = self
                .request
                .effective_head
                .amz("x-amz-request-payer")
                .ok()
                .flatten();
            payer.is_some_and(|payer| payer.eq_ignore_ascii_case("requester"))
        };
        self.bucket.is_some_and(must_pay) && (self.caller.is_anonymous() || !agrees())
    }

    /// Returns whether the caller is neither in the bucket's account nor the store itself.
    fn is_outsider(&self, bucket: &Bucket) -> bool {
        self.caller.account() != Some(bucket.account()) && self.caller.as_delivery().is_none()
    }
}
