//! The columns of the call table.

use crate::leader::RetryPolicy;
use std::marker::PhantomData;
use std::time::Duration;

/// One call of the metadata service. Its error type is [`crate::metad::MetadError`].
#[derive(Debug)]
pub struct Call<Request, Response> {
    pub spec: CallSpec,
    types: PhantomData<fn(Request) -> Response>,
}

impl<Request, Response> Call<Request, Response> {
    #[must_use]
    pub const fn new(spec: CallSpec) -> Self {
        Self {
            spec,
            types: PhantomData,
        }
    }

    #[must_use]
    pub const fn with_timeout(self, timeout: Duration) -> Self {
        Self::new(CallSpec { timeout, ..self.spec })
    }
}

// Derived implementations would require the message types to be `Copy`.
impl<Request, Response> Clone for Call<Request, Response> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<Request, Response> Copy for Call<Request, Response> {}

/// A [`Call`] without its message types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallSpec {
    pub route: Route,
    /// The client's timeout on a local network, across all the nodes that it tries.
    pub timeout: Duration,
    pub retry: RetryPolicy,
    pub served_by: ServedBy,
}

/// Which metadata node runs a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServedBy {
    /// Any other node forwards the call to the leader.
    Leader,
    /// The node that receives the call never forwards it.
    Receiver,
}

/// The response type of a call that returns a stream of bytes instead of one message.
#[derive(Debug)]
pub enum ByteStream {}

/// One route of any service: `POST <path>`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    pub path: &'static str,
    pub callers: Callers,
    /// The size limit of the request message, in bytes. It does not apply to a streamed request.
    pub body_bytes: usize,
}

/// Declares a [`Route`] constant for each row, and the list of all of them. A row is `NAME path: callers, size limit;`.
#[macro_export]
macro_rules! route_table {
    (
        $(#[$table_doc:meta])*
        $table:ident = $visibility:vis rows { $(
            $(#[$doc:meta])*
            $name:ident $path:literal: $($caller:ident)|+, $bytes:expr;
        )* }
    ) => {
        $(
            $(#[$doc])*
            $visibility const $name: $crate::calls::Route = $crate::calls::Route {
                path: $path,
                callers: $crate::calls::Callers::NONE$(.and($crate::calls::Callers::$caller))+,
                body_bytes: $bytes,
            };
        )*
        $(#[$table_doc])*
        pub const $table: &[$crate::calls::Route] = &[$($name),*];
    };
}

/// The kinds of callers that a route allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Callers(u8);

impl Callers {
    /// No callers. This applies to paths that are not in a route table.
    pub const NONE: Self = Self(0);
    pub const METAD: Self = Self(1);
    pub const GATEWAY: Self = Self(2);
    pub const VENDOR: Self = Self(4);
    /// All callers, including those without a certificate. Only a few public routes use this.
    pub const ANYONE: Self = Self(8);

    /// Returns the union of these callers and `others`.
    #[must_use]
    pub const fn and(self, others: Self) -> Self {
        Self(self.0 | others.0)
    }

    /// Whether a caller of this `kind` is allowed.
    #[must_use]
    pub const fn includes(self, kind: Self) -> bool {
        self.0 & kind.and(Self::ANYONE).0 != 0
    }
}
