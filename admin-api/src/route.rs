//! The traits that a route implements, and the macro that declares one.
//!
//! The generated methods are not generic, so serde's code for each type is compiled once, in this crate.

use crate::error::InvalidRequest;
use ullage_model::ids::VendorId;
use ullage_model::namespace::identity::AdminRights;

/// The request of one route.
pub trait Request: Sized {
    /// The route that serves this request.
    const ROUTE: Route;

    /// Returns the parts of the HTTP request that a client sends.
    fn encode(&self) -> serde_json::Result<EncodedRequest>;

    /// Parses the request that the gateway received. Fails if a parameter or the body is missing or
    /// malformed.
    fn decode(received: &ReceivedRequest<'_>) -> Result<Self, InvalidRequest>;
}

/// A request whose response is a JSON document.
pub trait JsonRequest: Request {
    /// The body of a 200 response.
    type Response;

    fn encode_response(response: &Self::Response) -> serde_json::Result<Vec<u8>>;

    /// Parses a response from a gateway of any release.
    fn decode_response(body: &[u8]) -> serde_json::Result<Self::Response>;
}

/// A request for one page of a listing.
pub trait PagedRequest: JsonRequest {
    /// An entry of the listing.
    type Entry;

    /// The name of the response's field that holds the entries.
    const ENTRIES: &'static str;

    /// Returns the entries of a page, and the cursor of the next page if there is one.
    fn split(page: Self::Response) -> (Vec<Self::Entry>, Option<String>);

    /// Makes this a request for the page at `cursor`.
    fn continue_at(&mut self, cursor: String);
}

/// Who may call a route. Every request must be signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The cluster's root user, and users with full admin rights.
    Root,
    /// Also users with read-only admin rights. The route must change nothing, and must return no secret,
    /// backup, invitation or object data.
    Read,
    /// Every user. The handler must restrict the response to the caller's own data.
    User,
}

impl Access {
    #[must_use]
    pub fn admits(self, rights: AdminRights) -> bool {
        match self {
            Self::Root => rights == AdminRights::Full,
            Self::Read => rights >= AdminRights::ReadOnly,
            Self::User => true,
        }
    }
}

/// The declaration of a route.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    /// The name of its request type, which is also the OpenAPI operation ID.
    pub name: &'static str,
    pub method: &'static str,
    /// The path. `{}` stands for the path parameter, of which there is at most one.
    pub path: &'static str,
    /// Who may call it.
    pub access: Access,
    pub(crate) check_parameter: fn(&str) -> Result<(), InvalidRequest>,
    #[cfg(test)]
    pub(crate) describe: fn(&mut crate::contract_tests::Operation<'_>),
}

impl Route {
    /// Whether the gateway writes an audit log entry for a call, even if it denies the call. It audits changes, and
    /// the reads that need full rights because they return keys. The continuous backup's requests for the log and its
    /// keys, its progress reports and the polls of a restore are exempt, because they arrive every few seconds.
    #[must_use]
    pub fn is_audited(&self, has_full_rights: bool) -> bool {
        let is_periodic = self.name == crate::restore::GetRestore::ROUTE.name
            || self.name == crate::backups::RecordBackupProgress::ROUTE.name
            || self.name == crate::backups::GetBackupKeys::ROUTE.name
            || self.name == crate::backups::GetBackupLog::ROUTE.name;
        if has_full_rights && is_periodic {
            return false;
        }
        self.method != "GET" || self.access == Access::Root
    }
}

/// A request as a client sends it. The path and the query are not percent-encoded yet.
#[derive(Clone)]
pub struct EncodedRequest {
    /// The HTTP method.
    pub method: &'static str,
    /// The path, including the value of the path parameter.
    pub path: String,
    /// The query parameters that are set.
    pub query: Vec<(&'static str, String)>,
    /// JSON, or empty if the route takes no body.
    pub body: Vec<u8>,
}

impl EncodedRequest {
    pub(crate) fn new(route: &Route) -> Self {
        Self {
            method: route.method,
            path: route.path.to_owned(),
            query: Vec::new(),
            body: Vec::new(),
        }
    }

    pub(crate) fn set_path_parameter(&mut self, value: &impl PathParameter) {
        self.path = self.path.replace("{}", &value.to_text());
    }

    pub(crate) fn add_query_parameter(&mut self, name: &'static str, value: &impl QueryParameter) {
        self.query.extend(value.to_text().map(|text| (name, text)));
    }
}

/// A request as the gateway received it, after percent-decoding.
#[derive(Clone, Copy)]
pub struct ReceivedRequest<'a> {
    /// The path parameter, or empty if the route has none.
    pub parameter: &'a str,
    /// The names and values of the query parameters.
    pub query: &'a [(&'a str, &'a str)],
    pub body: &'a [u8],
}

impl ReceivedRequest<'_> {
    /// Returns the first value of a query parameter.
    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        let found = self.query.iter().find(|(key, _)| *key == name);
        found.map(|(_, value)| *value)
    }
}

/// A type that can replace `{}` in a path.
pub(crate) trait PathParameter: Sized {
    /// Its type in the OpenAPI document.
    #[cfg(test)]
    const JSON_TYPE: &'static str = "string";

    fn from_text(text: &str) -> Result<Self, InvalidRequest>;

    fn to_text(&self) -> String;
}

impl PathParameter for String {
    fn from_text(text: &str) -> Result<Self, InvalidRequest> {
        Ok(text.to_owned())
    }

    fn to_text(&self) -> String {
        self.clone()
    }
}

impl PathParameter for VendorId {
    #[cfg(test)]
    const JSON_TYPE: &'static str = "integer";

    fn from_text(text: &str) -> Result<Self, InvalidRequest> {
        let number = text.parse().map(Self);
        number.map_err(|_| InvalidRequest(format!("{text:?} is not a valid vendor ID")))
    }

    fn to_text(&self) -> String {
        self.0.to_string()
    }
}

/// A type of a query parameter.
pub(crate) trait QueryParameter {
    /// Returns `None` to omit the parameter.
    fn to_text(&self) -> Option<String>;
}

impl QueryParameter for String {
    fn to_text(&self) -> Option<String> {
        Some(self.clone())
    }
}

impl QueryParameter for bool {
    fn to_text(&self) -> Option<String> {
        Some(self.to_string())
    }
}

impl<T: ToString> QueryParameter for Option<T> {
    fn to_text(&self) -> Option<String> {
        self.as_ref().map(T::to_string)
    }
}

/// Declares the routes of one family: a request struct for each, and the list `ROUTES` for `router.rs`.
///
/// ```text
/// /// The first sentence is the summary. More may follow.
/// SetThing = PUT "/v1/things/{}", Root, path(name: String), query(
///     /// The description of the parameter.
///     force: bool = flag,
/// ), body(NewThing = json) -> Thing;
/// ```
///
/// `path`, `query` and `body` are optional. The word after `=` names a function of `parse.rs`. A route without `->` returns raw
/// bytes instead of JSON.
macro_rules! routes {
    ($(
        $(#[doc = $doc:literal])+
        $name:ident = $method:ident $path:literal, $access:ident
        $(, path($path_field:ident : $path_type:ty))?
        $(, query($($(#[doc = $field_doc:literal])+ $field:ident : $field_type:ty = $field_parser:ident,)+))?
        $(, body($body:ty = $body_parser:ident))?
        $(-> $response:ty)?;
    )+) => {
        pub(crate) const ROUTES: &[$crate::route::Route] = &[$(<$name as $crate::route::Request>::ROUTE),+];

        $(
            $(#[doc = $doc])+
            #[derive(Clone, Default)]
            pub struct $name {
                $(
                    /// The path parameter.
                    pub $path_field: $path_type,
                )?
                $($(
                    $(#[doc = $field_doc])+
                    pub $field: $field_type,
                )+)?
                $(
                    /// The request body.
                    pub body: $body,
                )?
            }

            impl $crate::route::Request for $name {
                const ROUTE: $crate::route::Route = $crate::route::Route {
                    name: stringify!($name),
                    method: stringify!($method),
                    path: $path,
                    access: $crate::route::Access::$access,
                    check_parameter: |_text| {
                        $(<$path_type as $crate::route::PathParameter>::from_text(_text)?;)?
                        Ok(())
                    },
                    #[cfg(test)]
                    describe: |operation| {
                        operation.description(concat!($($doc),+));
                        $(operation.path::<$path_type>(stringify!($path_field));)?
                        $($(operation.query::<$field_type>(
                            stringify!($field),
                            concat!($($field_doc),+),
                            $crate::parse::$field_parser,
                        );)+)?
                        $(operation.body::<$body>($crate::parse::$body_parser);)?
                        $(operation.response::<$response>();)?
                    },
                };

                fn encode(&self) -> serde_json::Result<$crate::route::EncodedRequest> {
                    #[allow(unused_mut, reason = "some routes have no parameters and no body")]
                    let mut encoded = $crate::route::EncodedRequest::new(&Self::ROUTE);
                    $(encoded.set_path_parameter(&self.$path_field);)?
                    $($(encoded.add_query_parameter(stringify!($field), &self.$field);)+)?
                    $(encoded.body = serde_json::to_vec::<$body>(&self.body)?;)?
                    Ok(encoded)
                }

                fn decode(_received: &$crate::route::ReceivedRequest<'_>) -> Result<Self, $crate::error::InvalidRequest> {
                    Ok(Self {
                        $($path_field: <$path_type as $crate::route::PathParameter>::from_text(_received.parameter)?,)?
                        $($($field: $crate::parse::$field_parser(stringify!($field), _received.value(stringify!($field)))?,)+)?
                        $(body: $crate::parse::$body_parser(_received.body)?,)?
                    })
                }
            }

            $(
                impl $crate::route::JsonRequest for $name {
                    type Response = $response;

                    fn encode_response(response: &Self::Response) -> serde_json::Result<Vec<u8>> {
                        serde_json::to_vec(response)
                    }

                    fn decode_response(body: &[u8]) -> serde_json::Result<Self::Response> {
                        serde_json::from_slice(body)
                    }
                }
            )?
        )+
    };
}

/// Implements [`PagedRequest`] for a request with the parameter `after` whose response has the field `next`.
macro_rules! paged {
    ($request:ty, $entries:ident : $entry:ty) => {
        impl $crate::route::PagedRequest for $request {
            type Entry = $entry;

            const ENTRIES: &'static str = stringify!($entries);

            fn split(page: Self::Response) -> (Vec<Self::Entry>, Option<String>) {
                (page.$entries, page.next)
            }

            fn continue_at(&mut self, cursor: String) {
                self.after = Some(cursor);
            }
        }
    };
}

pub(crate) use {paged, routes};
