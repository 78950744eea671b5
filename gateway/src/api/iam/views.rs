//! Serializes entities and their parts as XML.

use super::arn::{Arn, arn};
use ullage_gateway_core::data::settings::unique_id;
use ullage_model::cluster_time::WallTime;
use ullage_model::namespace::identity::{Detail, Entity, EntityRow, KeyState, Kind, PolicyVersion};
use ullage_s3_protocol::percent::{self, Slash};
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_protocol::xml::XmlWriter;

/// Returns the name of an entity kind as it appears in action, parameter and element names.
pub(super) fn element(kind: Kind) -> &'static str {
    match kind {
        Kind::User => "User",
        Kind::Role => "Role",
        Kind::Group => "Group",
        Kind::Policy => "Policy",
        Kind::Provider => "OpenIDConnectProvider",
    }
}

/// Writes an entity inside an element that is named after its kind.
pub(super) fn wrapped(xml: &mut XmlWriter, it: &Entity) {
    xml.open(element(it.row.kind()));
    entity(xml, it);
    xml.close(element(it.row.kind()));
}

/// Writes the fields of an entity.
pub(super) fn entity(xml: &mut XmlWriter, entity: &Entity) {
    let row = &entity.row;
    if row.kind() != Kind::Provider {
        xml.text("Path", &row.path);
        name_and_id(xml, row);
        xml.text("Arn", &arn(row));
    }
    date(xml, "CreateDate", row.created);
    match &row.detail {
        Detail::User(_) | Detail::Group => {}
        Detail::Role(role) => {
            document(xml, "AssumeRolePolicyDocument", &role.trust);
            xml.number("MaxSessionDuration", role.session_seconds_max.into());
        }
        Detail::Policy(policy) => {
            xml.text("DefaultVersionId", &format!("v{}", policy.default));
            xml.number("AttachmentCount", entity.attached_to);
            xml.number("PermissionsBoundaryUsageCount", entity.boundary_of);
            xml.boolean("IsAttachable", true);
            date(
                xml,
                "UpdateDate",
                policy
                    .versions
                    .values()
                    .next_back()
                    .map_or(row.created, |it| it.created),
            );
        }
        Detail::Provider(provider) => {
            xml.text("Url", &row.name);
            members(xml, "ClientIDList", &provider.client_ids, |xml, id| {
                xml.content(id)
            });
            members(xml, "ThumbprintList", &provider.thumbprints, |xml, print| {
                xml.content(print)
            });
        }
    }
    if !row.description.is_empty() {
        xml.text("Description", &row.description);
    }
    if let Some(boundary) = &row.boundary {
        xml.open("PermissionsBoundary");
        xml.text("PermissionsBoundaryType", "Policy");
        xml.text(
            "PermissionsBoundaryArn",
            &Arn::of_policy(row.account(), boundary).to_string(),
        );
        xml.close("PermissionsBoundary");
    }
    if !row.tags.is_empty() || row.kind() == Kind::Provider {
        tags(xml, &row.tags);
    }
}

pub(super) fn name_and_id(xml: &mut XmlWriter, row: &EntityRow) {
    let kind = element(row.kind());
    xml.text(&format!("{kind}Name"), &row.name);
    xml.text(&format!("{kind}Id"), &unique_id(row));
}

pub(super) fn access_key(xml: &mut XmlWriter, user: &EntityRow, access_key: &str, state: KeyState) {
    if !user.is_root() {
        xml.text("UserName", &user.name);
    }
    xml.text("AccessKeyId", access_key);
    xml.text("Status", if state.is_active { "Active" } else { "Inactive" });
    date(xml, "CreateDate", state.created);
}

pub(super) fn version(xml: &mut XmlWriter, number: u32, version: &PolicyVersion, is_default: bool) {
    xml.text("VersionId", &format!("v{number}"));
    xml.boolean("IsDefaultVersion", is_default);
    date(xml, "CreateDate", version.created);
}

pub(super) fn tags(xml: &mut XmlWriter, tags: &[(String, String)]) {
    members(xml, "Tags", tags, tag);
}

pub(super) fn tag(xml: &mut XmlWriter, (key, value): &(String, String)) {
    xml.text("Key", key);
    xml.text("Value", value);
}

/// IAM returns policy documents percent-encoded.
pub(super) fn document(xml: &mut XmlWriter, name: &str, text: &str) {
    xml.text(name, &percent::encode(text, Slash::Encode));
}

/// Writes whole seconds, because some clients cannot parse fractions.
pub(super) fn date(xml: &mut XmlWriter, name: &str, time: WallTime) {
    xml.text(
        name,
        &UnixMs::from_seconds(UnixMs(time.0).seconds())
            .iso8601()
            .replace(".000Z", "Z"),
    );
}

pub(super) fn members<T>(
    xml: &mut XmlWriter,
    name: &str,
    all: impl IntoIterator<Item = T>,
    write: impl Fn(&mut XmlWriter, T),
) {
    xml.open(name);
    for member in all {
        xml.open("member");
        write(xml, member);
        xml.close("member");
    }
    xml.close(name);
}

/// Writes the end of a page: whether there is a next page, and where it starts.
pub(super) fn marker(xml: &mut XmlWriter, next: Option<&[u8]>) {
    xml.boolean("IsTruncated", next.is_some());
    if let Some(next) = next {
        xml.text("Marker", &hex::encode(next));
    }
}
