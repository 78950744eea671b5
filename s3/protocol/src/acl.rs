//! Parses the ACLs in requests: canned ACLs, `x-amz-grant-*` headers and XML documents. The operations
//! resolve the IDs and email addresses in them.

use crate::error::{ErrorCode, Result, S3Error};
use crate::head::Head;
use crate::xml::Element;
use ullage_model::namespace::grants::GRANTS_MAX;
use ullage_model::namespace::rows::{CannedAcl, ObjectOwnership};
use ullage_model::namespace::rows::{Grant, Grantee, OWNER_GRANT, Permission};

/// Specifies a canned ACL.
pub const ACL_HEADER: &str = "x-amz-acl";
/// Specifies the object ownership of a new bucket.
pub const OWNERSHIP_HEADER: &str = "x-amz-object-ownership";

/// `bucket-owner-full-control`, with which a writer can hand an object over to the bucket owner.
pub const BUCKET_OWNER_FULL_CONTROL: &[Grant] =
    &[OWNER_GRANT, (Grantee::BucketOwner, Permission::FullControl)];

/// Permissions by their XML names.
pub(crate) const PERMISSIONS: [(&str, Permission); 5] = [
    ("READ", Permission::Read),
    ("WRITE", Permission::Write),
    ("READ_ACP", Permission::ReadAcp),
    ("WRITE_ACP", Permission::WriteAcp),
    ("FULL_CONTROL", Permission::FullControl),
];

const GRANT_HEADERS: [(&str, Permission); 5] = [
    ("x-amz-grant-read", Permission::Read),
    ("x-amz-grant-write", Permission::Write),
    ("x-amz-grant-read-acp", Permission::ReadAcp),
    ("x-amz-grant-write-acp", Permission::WriteAcp),
    ("x-amz-grant-full-control", Permission::FullControl),
];

/// Predefined groups by URI.
pub const GROUPS: [(&str, Grantee); 3] = [
    (
        "http://acs.amazonaws.com/groups/global/AllUsers",
        Grantee::AllUsers,
    ),
    (
        "http://acs.amazonaws.com/groups/global/AuthenticatedUsers",
        Grantee::AuthenticatedUsers,
    ),
    (
        "http://acs.amazonaws.com/groups/s3/LogDelivery",
        Grantee::LogDelivery,
    ),
];

/// Object ownership settings by name.
pub(crate) const OWNERSHIPS: [(&str, ObjectOwnership); 3] = [
    ("ObjectWriter", ObjectOwnership::ObjectWriter),
    ("BucketOwnerPreferred", ObjectOwnership::BucketOwnerPreferred),
    ("BucketOwnerEnforced", ObjectOwnership::BucketOwnerEnforced),
];

/// Returns the name of `value` in one of the tables above, or an empty string if it is not listed.
pub fn name_of<T: PartialEq>(table: &[(&'static str, T)], value: &T) -> &'static str {
    table
        .iter()
        .find(|(_, it)| it == value)
        .map_or("", |(name, _)| name)
}

fn by_name<T: Copy>(table: &[(&str, T)], name: &str) -> Option<T> {
    table
        .iter()
        .find_map(|(it, value)| (*it == name).then_some(*value))
}

/// A grantee as specified in a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestGrantee {
    /// A canonical user ID.
    Id(String),
    /// The email address of an account.
    Email(String),
    /// One of S3's predefined groups.
    Group(Grantee),
}

impl RequestGrantee {
    /// `kind` is an XML element name, or the text before `=` in a header.
    fn new(kind: &str, value: &str) -> Result<Option<Self>> {
        Ok(match kind.to_ascii_lowercase().as_str() {
            "id" => Some(Self::Id(value.to_owned())),
            "emailaddress" => Some(Self::Email(value.to_owned())),
            "uri" => {
                let unknown = || S3Error::argument("Group/URI", value, "Invalid group uri");
                Some(Self::Group(by_name(&GROUPS, value).ok_or_else(unknown)?))
            }
            _ => None,
        })
    }
}

/// The ACL that a request specifies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestAcl {
    /// The grants of a canned ACL.
    Canned(&'static [Grant]),
    /// An explicit list of grants.
    Listed {
        /// The owner's canonical ID, if the document specifies one.
        owner: Option<String>,
        /// At most [`GRANTS_MAX`].
        grants: Vec<(RequestGrantee, Permission)>,
    },
}

impl RequestAcl {
    /// Parses the `x-amz-acl` and `x-amz-grant-*` headers. Returns `None` if they are absent or empty.
    ///
    /// # Errors
    /// InvalidArgument for an unknown canned ACL or an invalid grantee; InvalidRequest if both kinds of
    /// header are present.
    pub(crate) fn parse_headers(head: &Head<'_>) -> Result<Option<Self>> {
        let mut grants = Vec::new();
        for (header, permission) in GRANT_HEADERS {
            let entries = head.amz(header)?.unwrap_or_default().split(',');
            for entry in entries.map(str::trim).filter(|entry| !entry.is_empty()) {
                let invalid = || {
                    S3Error::argument(
                        header,
                        entry,
                        "A grantee must have the form id=VALUE, uri=VALUE or emailAddress=VALUE",
                    )
                };
                let (kind, value) = entry.split_once('=').ok_or_else(invalid)?;
                let grantee = RequestGrantee::new(kind.trim(), value.trim().trim_matches('"'))?;
                grants.push((grantee.ok_or_else(invalid)?, permission));
            }
        }
        match head.amz(ACL_HEADER)?.filter(|name| !name.is_empty()) {
            None if grants.is_empty() => Ok(None),
            None => Self::listed(None, grants).map(Some),
            Some(name) if grants.is_empty() => Ok(Some(Self::Canned(canned(name)?))),
            Some(_) => Err(S3Error::invalid_request(
                "Specifying both Canned ACLs and Header Grants is not allowed",
            )),
        }
    }

    /// Parses an `AccessControlPolicy` document.
    ///
    /// # Errors
    /// MalformedACLError, or InvalidArgument for an unknown group.
    pub fn parse_document(document: &[u8]) -> Result<Self> {
        let parsed =
            Element::parse(document, "AccessControlPolicy").and_then(|root| Self::from_element(&root));
        parsed.map_err(|error| match error.code() {
            ErrorCode::InvalidArgument | ErrorCode::MalformedACLError => error,
            _ => S3Error::new(ErrorCode::MalformedACLError, error.message().to_owned()),
        })
    }

    fn from_element(root: &Element) -> Result<Self> {
        root.only(&["Owner", "AccessControlList"])?;
        let owner = match root.child("Owner")? {
            Some(owner) => owner.only(&["ID", "DisplayName"])?.text_of("ID")?,
            None => None,
        };
        let mut grants = Vec::new();
        for grant in &root.required("AccessControlList")?.only(&["Grant"])?.children {
            let grantee = grant.only(&["Grantee", "Permission"])?.required("Grantee")?;
            // Some clients send all elements and leave the unused ones empty.
            let mut names = grantee
                .children
                .iter()
                .filter(|it| it.name != "DisplayName" && !it.text.trim().is_empty());
            let named = match (names.next(), names.next()) {
                (Some(name), None) => RequestGrantee::new(&name.name, name.text.trim())?,
                _ => None,
            };
            let named = named
                .ok_or_else(|| grantee.malformed("must have exactly one of ID, URI and EmailAddress"))?;
            grants.push((named, grant.required("Permission")?.one_of(&PERMISSIONS)?));
        }
        Self::listed(owner.map(|id| id.trim().to_owned()), grants)
    }

    fn listed(owner: Option<String>, grants: Vec<(RequestGrantee, Permission)>) -> Result<Self> {
        if grants.len() > GRANTS_MAX {
            let message = format!(
                "An ACL can have at most {GRANTS_MAX} grants, but this one has {}.",
                grants.len()
            );
            return Err(S3Error::new(ErrorCode::MalformedACLError, message));
        }
        Ok(Self::Listed { owner, grants })
    }
}

fn canned(name: &str) -> Result<&'static [Grant]> {
    Ok(match name {
        // At Amazon, `aws-exec-read` also grants read access to Amazon EC2.
        "private" | "aws-exec-read" => CannedAcl::Private.grants(),
        "public-read" => CannedAcl::PublicRead.grants(),
        "public-read-write" => CannedAcl::PublicReadWrite.grants(),
        "authenticated-read" => CannedAcl::AuthenticatedRead.grants(),
        "bucket-owner-read" => &[OWNER_GRANT, (Grantee::BucketOwner, Permission::Read)],
        "bucket-owner-full-control" => BUCKET_OWNER_FULL_CONTROL,
        "log-delivery-write" => &[
            OWNER_GRANT,
            (Grantee::LogDelivery, Permission::Write),
            (Grantee::LogDelivery, Permission::ReadAcp),
        ],
        other => {
            return Err(S3Error::argument(
                ACL_HEADER,
                other,
                "The specified canned ACL is not valid",
            ));
        }
    })
}

/// Parses the object ownership header of CreateBucket.
///
/// # Errors
/// InvalidArgument for an unknown value.
pub(crate) fn parse_ownership_header(head: &Head<'_>) -> Result<Option<ObjectOwnership>> {
    let parse = |name| {
        by_name(&OWNERSHIPS, name).ok_or_else(|| {
            S3Error::argument(
                OWNERSHIP_HEADER,
                name,
                "The specified object ownership is not valid",
            )
        })
    };
    head.amz(OWNERSHIP_HEADER)?.map(parse).transpose()
}

/// Parses an `OwnershipControls` document. Fails with MalformedXML.
pub fn parse_ownership_controls(document: &[u8]) -> Result<ObjectOwnership> {
    let root = Element::parse(document, "OwnershipControls")?;
    let rule = root.only(&["Rule"])?.required("Rule")?;
    rule.only(&["ObjectOwnership"])?
        .required("ObjectOwnership")?
        .one_of(&OWNERSHIPS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn parses_ownership_controls() {
        let document = |text: &str| {
            let document = format!("<OwnershipControls><Rule>{text}</Rule></OwnershipControls>");
            parse_ownership_controls(document.as_bytes()).map_err(|error| error.code())
        };
        assert_eq!(
            document("<ObjectOwnership>BucketOwnerEnforced</ObjectOwnership>"),
            Ok(ObjectOwnership::BucketOwnerEnforced)
        );
        for bad in ["", "<ObjectOwnership>Mine</ObjectOwnership>", "<Other/>"] {
            assert_eq!(document(bad), Err(ErrorCode::MalformedXML), "{bad}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_documents_never_panic(text in "(<(/?(AccessControlPolicy|AccessControlList|Grant|Grantee|ID|URI|Owner|Permission))>|.){0,30}") {
            let _ = RequestAcl::parse_document(text.as_bytes());
            let _ = parse_ownership_controls(text.as_bytes());
        }
    }
}
