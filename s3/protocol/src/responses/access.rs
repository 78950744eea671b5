//! Responses of the ACL, ownership and policy operations.

use super::{Owner, Reply};
use crate::acl::{OWNERSHIPS, PERMISSIONS, name_of};
use crate::xml::XmlWriter;
use http::StatusCode;
use http::header::{self, HeaderValue};
use ullage_model::namespace::rows::ObjectOwnership;
use ullage_model::namespace::rows::Permission;

const INSTANCE: &str = "xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\"";

/// A grantee as shown in a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResponseGrantee {
    /// A canonical ID and display name.
    User(Owner),
    /// A group URI.
    Group(&'static str),
}

/// Builds the GetBucketAcl or GetObjectAcl response.
pub fn access_control_policy(owner: &Owner, grants: &[(ResponseGrantee, Permission)]) -> Reply {
    Reply::xml(XmlWriter::document("AccessControlPolicy", |xml| {
        owner.write(xml);
        xml.open("AccessControlList");
        for (grantee, permission) in grants {
            xml.open("Grant");
            match grantee {
                ResponseGrantee::User(user) => {
                    xml.open_with("Grantee", &format!("{INSTANCE} xsi:type=\"CanonicalUser\""));
                    xml.text("ID", &user.id);
                    xml.text("DisplayName", &user.display_name);
                }
                ResponseGrantee::Group(uri) => {
                    xml.open_with("Grantee", &format!("{INSTANCE} xsi:type=\"Group\""));
                    xml.text("URI", uri);
                }
            }
            xml.close("Grantee");
            xml.text("Permission", name_of(&PERMISSIONS, permission));
            xml.close("Grant");
        }
        xml.close("AccessControlList");
    }))
}

/// Builds the GetBucketOwnershipControls response.
pub fn ownership_controls(ownership: ObjectOwnership) -> Reply {
    Reply::xml(XmlWriter::document("OwnershipControls", |xml| {
        xml.open("Rule");
        xml.text("ObjectOwnership", name_of(&OWNERSHIPS, &ownership));
        xml.close("Rule");
    }))
}

/// Builds the GetBucketPolicyStatus response.
pub fn policy_status(is_public: bool) -> Reply {
    Reply::xml(XmlWriter::document("PolicyStatus", |xml| {
        // The example in the API reference uses upper case, which the SDKs do not parse as true.
        xml.boolean("IsPublic", is_public);
    }))
}

/// Builds the GetBucketPolicy response, which contains the document exactly as it was set.
pub fn bucket_policy(document: String) -> Reply {
    let mut reply = Reply::empty(StatusCode::OK);
    reply
        .headers
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    reply.body = document.into();
    reply
}
