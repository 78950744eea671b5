//! Translates an ACL of the source. Its user IDs mean nothing here, so only the grants of a canned ACL can be kept.

use ullage_model::namespace::rows::CannedAcl;
use ullage_s3_client::text;
use ullage_s3_protocol::xml::Element;

pub(super) const ROOT: &str = "AccessControlPolicy";
pub(super) const GRANTS_DROPPED: &str = "the ACL has grants that no canned ACL expresses or that the source does not enforce, which were not imported; grant that access with a policy";

/// Returns the ID of the ACL's owner. MinIO and Garage have no ACLs, and return a document without an owner
/// that only describes the caller's access.
pub(super) fn owner(document: &Element) -> Option<&str> {
    text(document.all("Owner").next()?, "ID").filter(|id| !id.is_empty())
}

/// Returns a canned ACL that grants no more than `document`, and whether it grants less.
pub(super) fn translate(document: &Element) -> (CannedAcl, bool) {
    let mut grants = Vec::new();
    for grant in document
        .all("AccessControlList")
        .flat_map(|list| list.all("Grant"))
    {
        let field = |name| text(grant.all("Grantee").next()?, name).filter(|it| !it.is_empty());
        let group = field("URI").and_then(|uri| uri.rsplit('/').next());
        if group.is_some() || owner(document).is_some_and(|owner| field("ID") != Some(owner)) {
            grants.push((group, text(grant, "Permission")));
        }
    }
    let has = |group, permission| grants.contains(&(Some(group), Some(permission)));
    let (acl, kept) = match (
        has("AllUsers", "READ"),
        has("AllUsers", "WRITE"),
        has("AuthenticatedUsers", "READ"),
    ) {
        (true, true, _) => (CannedAcl::PublicReadWrite, 2),
        (true, false, _) => (CannedAcl::PublicRead, 1),
        (false, _, true) => (CannedAcl::AuthenticatedRead, 1),
        (false, _, false) => (CannedAcl::Private, 0),
    };
    (acl, grants.len() > kept)
}

pub(super) fn header_value(acl: CannedAcl) -> &'static str {
    match acl {
        CannedAcl::Private => "private",
        CannedAcl::PublicRead => "public-read",
        CannedAcl::PublicReadWrite => "public-read-write",
        CannedAcl::AuthenticatedRead => "authenticated-read",
    }
}
