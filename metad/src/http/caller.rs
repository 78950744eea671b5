//! Determines on whose behalf a call is made, and its timeout.

use http::HeaderMap;
use std::time::Duration;
use ullage_model::codec::{FORMAT_LEVEL, OLDEST_SERVED_LEVEL};
use ullage_model::ids::VendorId;
use ullage_model::rejection::Rejection;
use ullage_protocol::metad::MetadError;
use ullage_protocol::routes::{DEADLINE_MS, FORWARDED_FOR, FORWARDED_LEVEL};
use ullage_transport::api::{Caller, level_of};
use ullage_transport::identity::{Callers, Identity, Peer};

/// The value of [`FORWARDED_FOR`] for a caller without a certificate.
pub(super) const ANONYMOUS: &str = "anonymous";
/// The timeout of a call whose caller did not specify one.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(15);
/// The upper limit on any call's timeout.
const TIMEOUT_MAX: Duration = Duration::from_secs(600);

/// The origin and the timeout of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CallContext {
    /// The original caller.
    pub(super) principal: Peer,
    /// Whether another metadata node forwarded the call. Such a call is not forwarded again.
    pub(super) forwarded: bool,
    /// The highest format level that the original caller supports.
    pub(super) format_level: u32,
    pub(super) timeout: Duration,
    /// Whether the caller specified the timeout.
    has_explicit_timeout: bool,
}

impl CallContext {
    /// Determines the original caller. The forwarding header is trusted only if it comes from another
    /// metadata node.
    ///
    /// # Errors
    /// Fails if the original caller is not one of `callers`, or cannot be determined.
    pub(super) fn of(caller: &Caller, callers: Callers) -> Result<Self, MetadError> {
        let requested = requested_timeout(&caller.headers);
        let timeout = requested.unwrap_or(DEFAULT_TIMEOUT).min(TIMEOUT_MAX);
        let (principal, forwarded) = match caller.peer {
            Peer::Authenticated(Identity::Metad(_)) => (forwarded_for(&caller.headers)?, true),
            direct => (direct, false),
        };
        if !may_originate(principal, callers) {
            return Err(invalid_call(format!(
                "{principal} is not allowed to call this route"
            )));
        }
        let format_level = if forwarded {
            let header = caller.headers.get(FORWARDED_LEVEL);
            header
                .and_then(|value| value.to_str().ok()?.parse().ok())
                .unwrap_or(OLDEST_SERVED_LEVEL)
        } else {
            level_of(&caller.headers)
        };
        Ok(Self {
            principal,
            forwarded,
            format_level,
            timeout,
            has_explicit_timeout: requested.is_some(),
        })
    }

    /// Returns the context of a call from this process, which therefore has this release's format level.
    pub(super) fn direct(caller: Identity, timeout: Duration) -> Self {
        Self {
            principal: Peer::Authenticated(caller),
            forwarded: false,
            format_level: FORMAT_LEVEL,
            timeout,
            has_explicit_timeout: true,
        }
    }

    /// Uses the maximum timeout unless the caller specified one, for calls that can take long. A caller that
    /// stops waiting resets its stream, which cancels the call.
    pub(super) fn with_long_timeout(self) -> Self {
        let timeout = if self.has_explicit_timeout {
            self.timeout
        } else {
            TIMEOUT_MAX
        };
        Self { timeout, ..self }
    }

    /// Returns the instance number of the calling gateway.
    ///
    /// # Errors
    /// Fails if the caller is not a gateway.
    pub(super) fn gateway(&self) -> Result<u64, MetadError> {
        match self.principal {
            Peer::Authenticated(Identity::Gateway(instance)) => Ok(instance),
            other => Err(invalid_call(format!("{other} is not allowed to call this route"))),
        }
    }

    /// Returns the calling vendor.
    ///
    /// # Errors
    /// Fails if the caller is not a vendor.
    pub(super) fn vendor(&self) -> Result<VendorId, MetadError> {
        match self.principal {
            Peer::Authenticated(Identity::Vendor(vendor)) => Ok(vendor),
            other => Err(invalid_call(format!("{other} is not allowed to call this route"))),
        }
    }

    /// Returns the value of [`FORWARDED_FOR`] for this caller.
    pub(super) fn forwarded_for(&self) -> String {
        match self.principal {
            Peer::Anonymous => ANONYMOUS.to_owned(),
            Peer::Authenticated(identity) => identity.to_string(),
        }
    }
}

/// Whether `principal` may make a call on its own behalf. Metadata nodes are among the `callers` only in order to forward it.
pub(super) fn may_originate(principal: Peer, callers: Callers) -> bool {
    principal.is_among(callers) && !matches!(principal, Peer::Authenticated(Identity::Metad(_)))
}

fn requested_timeout(headers: &HeaderMap) -> Option<Duration> {
    let value = headers.get(DEADLINE_MS).and_then(|value| value.to_str().ok());
    value
        .and_then(|value| value.parse().ok())
        .map(Duration::from_millis)
}

fn forwarded_for(headers: &HeaderMap) -> Result<Peer, MetadError> {
    let value = headers.get(FORWARDED_FOR).and_then(|value| value.to_str().ok());
    match value {
        Some(ANONYMOUS) => Ok(Peer::Anonymous),
        Some(value) => {
            let identity: Identity = value.parse().map_err(|error| invalid_call(format!("{error}")))?;
            Ok(Peer::Authenticated(identity))
        }
        None => Err(invalid_call(
            "a metadata node may call this route only to forward a request, and must name the original caller",
        )),
    }
}

pub(super) fn invalid_call(message: impl Into<String>) -> MetadError {
    MetadError::Refused(Rejection::Invalid(message.into()))
}

#[cfg(test)]
mod tests {
    use super::{
        CallContext, Caller, Callers, DEADLINE_MS, DEFAULT_TIMEOUT, Duration, FORWARDED_FOR, HeaderMap,
        Identity, Peer,
    };
    use ullage_model::ids::VendorId;

    fn caller(peer: Peer, headers: &[(&'static str, &str)]) -> Caller {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.insert(*name, value.parse().unwrap());
        }
        Caller {
            peer,
            headers: map,
            binding: None,
        }
    }

    const METAD: Peer = Peer::Authenticated(Identity::Metad(1));
    const GATEWAY: Peer = Peer::Authenticated(Identity::Gateway(5));
    const VENDOR: Peer = Peer::Authenticated(Identity::Vendor(VendorId(7)));

    #[test]
    fn forwarding_header_is_trusted_only_from_metadata_nodes() {
        let callers = Callers::GATEWAY.and(Callers::METAD);
        let forged = [(FORWARDED_FOR, "ullage:gateway/0000000000000009")];
        let context = CallContext::of(&caller(GATEWAY, &forged), callers).unwrap();
        assert_eq!(
            (context.principal, context.forwarded),
            (GATEWAY, false),
            "a gateway's forwarding header is ignored"
        );
        let context = CallContext::of(&caller(METAD, &forged), callers).unwrap();
        assert_eq!(
            (context.principal, context.forwarded),
            (Peer::Authenticated(Identity::Gateway(9)), true)
        );
        for named in [
            "ullage:vendor/0000000000000007",
            "ullage:metad/0000000000000001",
            "anonymous",
            "root",
        ] {
            assert!(
                CallContext::of(&caller(METAD, &[(FORWARDED_FOR, named)]), callers).is_err(),
                "{named}"
            );
        }
        assert!(
            CallContext::of(&caller(METAD, &[]), callers).is_err(),
            "a metadata node cannot call on its own behalf"
        );
        assert!(CallContext::of(&caller(VENDOR, &forged), callers).is_err());
        let anonymous =
            CallContext::of(&caller(METAD, &[(FORWARDED_FOR, "anonymous")]), Callers::ANYONE).unwrap();
        assert_eq!(anonymous.forwarded_for(), "anonymous");
    }

    #[test]
    fn timeout_follows_callers_deadline_header() {
        let timeout = |headers: &[(&'static str, &str)]| {
            CallContext::of(&caller(GATEWAY, headers), Callers::GATEWAY)
                .unwrap()
                .timeout
        };
        assert_eq!(timeout(&[(DEADLINE_MS, "250")]), Duration::from_millis(250));
        assert_eq!(timeout(&[]), DEFAULT_TIMEOUT);
        let without_deadline = CallContext::of(&caller(GATEWAY, &[]), Callers::GATEWAY).unwrap();
        assert_eq!(without_deadline.with_long_timeout().timeout, super::TIMEOUT_MAX);
        assert_eq!(timeout(&[(DEADLINE_MS, "never")]), DEFAULT_TIMEOUT);
        assert_eq!(timeout(&[(DEADLINE_MS, "99999999999")]), super::TIMEOUT_MAX);
    }
}
