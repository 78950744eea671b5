//! The reasons for rejecting a request, as reported in metric labels. One HTTP status can have many causes,
//! each of which calls for a different action.

use crate::error::{ErrorCode, S3Error};

macro_rules! refusals {
    ($($(#[$doc:meta])* $name:ident $label:literal;)*) => {
        /// The reason a request was rejected. Errors that only the client can fix, such as a missing key,
        /// have no such reason.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Refusal {
            $($(#[$doc])* $name,)*
        }

        impl Refusal {
            /// All variants, in declaration order.
            pub const ALL: &[Refusal] = &[$(Refusal::$name),*];

            /// Returns the metric label value.
            #[must_use]
            pub fn label(self) -> &'static str {
                match self { $(Refusal::$name => $label,)* }
            }
        }
    };
}

refusals! {
    /// The signature is wrong, or the access key is unknown.
    Signature "signature";
    /// The client's clock differs too much from this gateway's.
    Clock "clock";
    /// The caller is not authorized.
    Denied "denied";
    /// A bucket's quota is exhausted.
    Quota "quota";
    /// This gateway has too much data in flight.
    Memory "memory";
    /// The cluster is out of space.
    NoSpace "no_room";
    /// Too few vendors are online, or too few accepted their copies.
    Vendors "vendors";
    /// The metadata service is unavailable or overloaded.
    Metad "metad";
    /// This gateway is starting or stopping.
    NotReady "not_ready";
    /// The account has exceeded a rate limit that the operator set.
    RateLimit "rate_limit";
    /// This gateway is short of connections, and the caller has its share of them.
    Connections "connections";
}

impl Refusal {
    /// Returns the default reason for an error code, used if none was set with [`S3Error::with_cause`].
    fn of(code: ErrorCode) -> Option<Self> {
        match code {
            ErrorCode::SignatureDoesNotMatch
            | ErrorCode::InvalidAccessKeyId
            | ErrorCode::InvalidToken
            | ErrorCode::AuthorizationHeaderMalformed
            | ErrorCode::AuthorizationQueryParametersError => Some(Self::Signature),
            ErrorCode::RequestTimeTooSkewed => Some(Self::Clock),
            ErrorCode::AccessDenied => Some(Self::Denied),
            ErrorCode::QuotaExceeded => Some(Self::Quota),
            ErrorCode::SlowDown => Some(Self::Memory),
            ErrorCode::InsufficientStorage => Some(Self::NoSpace),
            ErrorCode::ServiceUnavailable => Some(Self::Metad),
            _ => None,
        }
    }
}

impl S3Error {
    /// Returns why the request was rejected, if the reason is one that metrics count.
    #[must_use]
    pub fn refusal(&self) -> Option<Refusal> {
        self.cause().or_else(|| Refusal::of(self.code()))
    }
}

#[cfg(test)]
mod tests {
    use super::Refusal;
    use crate::error::{ErrorCode, S3Error};
    use std::collections::BTreeSet;

    #[test]
    fn explicit_reason_overrides_error_code_default() {
        let error = S3Error::from(ErrorCode::ServiceUnavailable);
        assert_eq!(error.refusal(), Some(Refusal::Metad));
        assert_eq!(
            error.with_cause(Refusal::Vendors).refusal(),
            Some(Refusal::Vendors)
        );
        assert_eq!(S3Error::from(ErrorCode::NoSuchKey).refusal(), None);
    }

    #[test]
    fn every_503_and_507_error_has_a_reason() {
        let retryable = ErrorCode::ALL
            .iter()
            .filter(|code| matches!(code.status_number(), 503 | 507));
        assert!(retryable.into_iter().all(|code| Refusal::of(*code).is_some()));
        let labels: BTreeSet<&str> = Refusal::ALL.iter().map(|refusal| refusal.label()).collect();
        assert_eq!(labels.len(), Refusal::ALL.len());
    }
}
