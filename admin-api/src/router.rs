//! The table of all routes, and the lookup of a request's route in it.

use crate::error::InvalidRequest;
use crate::route::Route;

/// The routes by family. The names are the tags in the OpenAPI document.
pub(crate) const FAMILIES: &[(&str, &[Route])] = &[
    ("status", crate::status::ROUTES),
    ("gateway", crate::gateway::ROUTES),
    ("vendors", crate::vendors::ROUTES),
    ("disks", crate::disks::ROUTES),
    ("repair", crate::repair::ROUTES),
    ("recovery", crate::recovery::ROUTES),
    ("scrubs", crate::scrubs::ROUTES),
    ("secret", crate::secret::ROUTES),
    ("trace", crate::trace::ROUTES),
    ("trust", crate::trust::ROUTES),
    ("prices", crate::prices::ROUTES),
    ("settlement", crate::settlement::ROUTES),
    ("moves", crate::moves::ROUTES),
    ("members", crate::members::ROUTES),
    ("upgrade", crate::upgrade::ROUTES),
    ("buckets", crate::date::ROUTES),
    ("backups", crate::backups::ROUTES),
    ("backups", crate::deletion_delay::ROUTES),
    ("backups", crate::off_site::ROUTES),
    ("backups", crate::restore::ROUTES),
    ("encryption", crate::encryption::ROUTES),
    ("fat", crate::fat::ROUTES),
    ("fat", crate::history::ROUTES),
    ("fat", crate::explain::ROUTES),
    ("fat", crate::what_if::ROUTES),
    ("classes", crate::classes::ROUTES),
    ("reservations", crate::reservations::ROUTES),
    ("accounts", crate::accounts::ROUTES),
    ("users", crate::users::ROUTES),
    ("users", crate::iam::ROUTES),
    ("buckets", crate::buckets::ROUTES),
    ("targets", crate::targets::ROUTES),
    ("imports", crate::imports::ROUTES),
];

/// Why no route serves a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RouteError {
    /// No route has this path.
    NotFound,
    /// The path parameter is malformed.
    Invalid(InvalidRequest),
    /// The path exists, but not with this method. The value is a method that it accepts.
    MethodNotAllowed(&'static str),
}

/// Returns every route of the admin API.
pub fn routes() -> impl Iterator<Item = &'static Route> {
    FAMILIES.iter().flat_map(|(_, routes)| routes.iter())
}

/// Returns the route for a method and a percent-decoded path, and the value of its path parameter.
pub fn find_route<'a>(method: &str, path: &'a str) -> Result<(&'static Route, &'a str), RouteError> {
    // `/v1/buckets/` is the listing, not a bucket with an empty name.
    let collection = path
        .strip_suffix('/')
        .filter(|path| path.matches('/').count() == 2);
    let path = collection.unwrap_or(path);
    // A parameter may contain slashes, so several paths can match. The longest is the most specific.
    let matching = routes().filter_map(|route| Some((route, parameter_in(path, route.path)?)));
    let best = matching.min_by_key(|(route, _)| std::cmp::Reverse(route.path.len()));
    let (first, parameter) = best.ok_or(RouteError::NotFound)?;
    (first.check_parameter)(parameter).map_err(RouteError::Invalid)?;
    let route = routes().find(|route| route.path == first.path && route.method == method);
    Ok((
        route.ok_or(RouteError::MethodNotAllowed(first.method))?,
        parameter,
    ))
}

/// Returns the part of `path` that replaces `{}` in `pattern`, or `None` if the path does not match.
fn parameter_in<'a>(path: &'a str, pattern: &str) -> Option<&'a str> {
    match pattern.split_once("{}") {
        Some((prefix, suffix)) => path.strip_prefix(prefix)?.strip_suffix(suffix),
        None => (path == pattern).then_some(""),
    }
}

#[cfg(test)]
mod tests {
    use super::{RouteError, find_route, routes};

    #[test]
    fn finds_route_and_path_parameter() {
        for (method, path, name, parameter) in [
            ("GET", "/v1/status", "GetStatus", ""),
            ("GET", "/v1/vendors/12/copies", "ListLocalCopies", "12"),
            ("GET", "/v1/fat/vendor/3", "ListFatCopies", "3"),
            ("POST", "/v1/vendors/3/revoke", "RevokeVendor", "3"),
            ("GET", "/v1/metad", "ListMembers", ""),
            ("POST", "/v1/metad", "AddMember", ""),
            ("DELETE", "/v1/metad/1f", "RemoveMember", "1f"),
            ("POST", "/v1/metad/transfer", "TransferLeadership", ""),
            ("POST", "/v1/invitations", "InviteVendor", ""),
            ("PUT", "/v1/classes/COLD", "SetClass", "COLD"),
            ("GET", "/v1/users", "ListUsers", ""),
            ("POST", "/v1/users", "CreateUser", ""),
            ("GET", "/v1/users/policy", "GetUserPolicy", ""),
            ("PUT", "/v1/users/policy", "SetUserPolicy", ""),
            ("DELETE", "/v1/keys/AK", "DeleteAccessKey", "AK"),
            ("DELETE", "/v1/keys/a/b", "DeleteAccessKey", "a/b"),
            ("GET", "/v1/buckets/", "ListBuckets", ""),
            ("GET", "/v1/buckets/b", "GetBucket", "b"),
            ("PUT", "/v1/buckets/b", "SetBucket", "b"),
            ("PUT", "/v1/buckets/quota", "SetBucket", "quota"),
            ("PUT", "/v1/buckets/b/quota", "SetBucketQuota", "b"),
        ] {
            let found = find_route(method, path).map(|(route, parameter)| (route.name, parameter));
            assert_eq!(found, Ok((name, parameter)), "{method} {path}");
        }
    }

    #[test]
    fn rejects_unknown_paths_malformed_parameters_and_other_methods() {
        let error = |method: &str, path: &str| find_route(method, path).err();
        for path in ["/v1", "/v1/", "/v2/status", "/v1/nothing", "/v1/vendors/12"] {
            assert_eq!(error("GET", path), Some(RouteError::NotFound), "{path}");
        }
        for (method, path) in [("GET", "/v1/vendors/x/copies"), ("DELETE", "/v1/metad/node")] {
            assert!(
                matches!(error(method, path), Some(RouteError::Invalid(_))),
                "{path}"
            );
        }
        for (method, path, allowed) in [
            ("POST", "/v1/status", "GET"),
            ("GET", "/v1/vendors/3/revoke", "POST"),
            ("GET", "/v1/classes/COLD", "PUT"),
            ("DELETE", "/v1/metad/transfer", "POST"),
        ] {
            assert_eq!(
                error(method, path),
                Some(RouteError::MethodNotAllowed(allowed)),
                "{path}"
            );
        }
    }

    #[test]
    fn every_route_is_reachable() {
        for route in routes() {
            let path = route.path.replace("{}", "1");
            let found = find_route(route.method, &path).map(|(found, _)| found.name);
            assert_eq!(found, Ok(route.name));
        }
    }
}
