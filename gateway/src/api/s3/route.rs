//! Routes a request to an S3 operation by its method, its target (service, bucket or object), and the
//! parameters and headers that select an operation.

use super::accepted::ACCOUNT;
use super::operations::{Operation, operations};
use http::Method;
use std::cmp::Reverse;
use std::sync::LazyLock;
use ullage_s3_protocol::head::Level;
use ullage_s3_protocol::{ErrorCode, Head, Result, S3Error};

/// Matches the requests that have this method, this level and all of these query parameters.
#[derive(Debug)]
pub(crate) struct Route {
    method: Verb,
    level: Level,
    parameters: &'static [&'static str],
    refinement: RouteRefinement,
}

/// An extra condition that distinguishes an operation from the one that the request would select without it.
/// It never selects an operation on its own.
#[derive(Debug)]
enum RouteRefinement {
    No,
    ByParameter(&'static str),
    ByValue(&'static str, &'static str),
    ByHeader(&'static str),
    ByControlPath(&'static str),
}

/// An HTTP method that S3 uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verb {
    Get,
    Head,
    Put,
    Post,
    Delete,
    Options,
}

impl Verb {
    fn of(method: &Method) -> Option<Self> {
        Some(match *method {
            Method::GET => Self::Get,
            Method::HEAD => Self::Head,
            Method::PUT => Self::Put,
            Method::POST => Self::Post,
            Method::DELETE => Self::Delete,
            Method::OPTIONS => Self::Options,
            _ => return None,
        })
    }

    /// Matches requests that name no bucket.
    pub(crate) const fn service(self, parameters: &'static [&'static str]) -> Route {
        self.at_level(Level::Service, parameters)
    }

    /// Matches requests that name a bucket but no key.
    pub(crate) const fn bucket(self, parameters: &'static [&'static str]) -> Route {
        self.at_level(Level::Bucket, parameters)
    }

    /// Matches requests that name an object.
    pub(crate) const fn object(self, parameters: &'static [&'static str]) -> Route {
        self.at_level(Level::Object, parameters)
    }

    const fn at_level(self, level: Level, parameters: &'static [&'static str]) -> Route {
        Route {
            method: self,
            level,
            parameters,
            refinement: RouteRefinement::No,
        }
    }
}

impl Route {
    /// Also requires this parameter.
    pub(crate) const fn with(self, parameter: &'static str) -> Self {
        let refinement = RouteRefinement::ByParameter(parameter);
        Self { refinement, ..self }
    }

    /// Also requires this parameter to have this value.
    pub(crate) const fn with_value(self, parameter: &'static str, value: &'static str) -> Self {
        let refinement = RouteRefinement::ByValue(parameter, value);
        Self { refinement, ..self }
    }

    /// Also requires this header, or the query parameter that replaces it in a presigned URL.
    pub(crate) const fn with_header(self, name: &'static str) -> Self {
        let refinement = RouteRefinement::ByHeader(name);
        Self { refinement, ..self }
    }

    /// Matches S3 Control requests whose path starts with `path`.
    pub(crate) const fn with_control_path(self, path: &'static str) -> Self {
        let refinement = RouteRefinement::ByControlPath(path);
        Self { refinement, ..self }
    }

    /// Returns whether this parameter is one of those that select the operation.
    pub(crate) fn is_selected_by(&self, name: &str) -> bool {
        self.parameters.contains(&name)
            || matches!(self.refinement, RouteRefinement::ByParameter(of) | RouteRefinement::ByValue(of, _) if of == name)
    }

    fn matches(&self, verb: Verb, level: Level, head: &Head<'_>) -> bool {
        self.method == verb
            && self.level == level
            && self.parameters.iter().all(|name| head.has_parameter(name))
            && match self.refinement {
                RouteRefinement::No => true,
                RouteRefinement::ByParameter(name) => head.has_parameter(name),
                RouteRefinement::ByValue(name, value) => {
                    head.query().iter().any(|(n, v)| n == name && v == value)
                }
                RouteRefinement::ByHeader(name) => has_amz(head, name),
                RouteRefinement::ByControlPath(path) => {
                    head.raw_path().starts_with(path) && has_amz(head, ACCOUNT)
                }
            }
    }

    /// If several routes match a request, the one with the highest specificity wins.
    fn specificity(&self) -> (usize, u8) {
        let refinement = match self.refinement {
            RouteRefinement::No => 0,
            RouteRefinement::ByParameter(_) | RouteRefinement::ByValue(..) | RouteRefinement::ByHeader(_) => {
                1
            }
            RouteRefinement::ByControlPath(_) => 2,
        };
        (self.parameters.len(), refinement)
    }
}

/// Returns whether any parameter that satisfies `predicate` selects an S3 operation, in which case no other
/// operation may ignore it.
pub(super) fn is_distinguishing(predicate: impl Fn(&str) -> bool) -> bool {
    operations()
        .flat_map(|operation| operation.route.parameters)
        .any(|name| predicate(name))
}

/// Returns whether a query parameter of exactly this name selects some operation.
pub(super) fn selects_operation(name: &str) -> bool {
    is_distinguishing(|known| known == name)
}

/// Returns whether the request has this header, or the query parameter that replaces it in a presigned URL.
fn has_amz(head: &Head<'_>, name: &str) -> bool {
    head.headers().contains_key(name) || head.query().iter().any(|(n, _)| n.eq_ignore_ascii_case(name))
}

/// All operations, with the most specific routes first.
static BY_SPECIFICITY: LazyLock<Vec<&'static Operation>> = LazyLock::new(|| {
    let mut all: Vec<_> = operations().collect();
    all.sort_by_key(|operation| Reverse(operation.route.specificity()));
    all
});

/// Returns the operation that a request selects, even if it is unsupported. Fails with MethodNotAllowed if S3
/// has no operation for this method at this level.
pub fn route(head: &Head<'_>) -> Result<&'static Operation> {
    let level = head.level();
    Verb::of(head.method())
        .and_then(|verb| {
            let mut all = BY_SPECIFICITY.iter().copied();
            all.find(|operation| operation.route.matches(verb, level, head))
        })
        .ok_or_else(|| {
            S3Error::from(ErrorCode::MethodNotAllowed)
                .with("Method", head.method().as_str())
                .with(
                    "ResourceType",
                    match level {
                        Level::Service => "SERVICE",
                        Level::Bucket => "BUCKET",
                        Level::Object => "OBJECT",
                    },
                )
        })
}

#[cfg(test)]
mod tests;
