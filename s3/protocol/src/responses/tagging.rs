//! Responses of the tagging operations.

use super::Reply;
use crate::tagging::Tags;
use crate::xml::XmlWriter;

/// Builds the GetObjectTagging response.
pub fn tagging(tags: &Tags) -> Reply {
    Reply::xml(tagging_document(tags))
}

/// Returns the XML document for a tag set. Bucket tags are also stored in this form.
pub fn tagging_document(tags: &Tags) -> String {
    XmlWriter::document("Tagging", |xml| tags.write(xml, "TagSet"))
}
