//! Serializes errors as XML documents.

use crate::error::S3Error;
use crate::xml::XmlWriter;

impl S3Error {
    /// Returns S3's error document, with the resource (`/bucket/key`) and the request IDs. As in S3, the
    /// `Error` element has no namespace.
    pub fn to_xml(&self, resource: &str, request_id: &str, host_id: &str) -> String {
        let mut xml = XmlWriter::new();
        self.write(&mut xml, resource, request_id, host_id);
        xml.finish()
    }

    /// Returns the error document in the S3 Control format, whose SDKs expect the error and the IDs inside an
    /// `ErrorResponse`.
    pub fn to_control_xml(&self, resource: &str, request_id: &str, host_id: &str) -> String {
        let mut xml = XmlWriter::new();
        xml.open("ErrorResponse");
        self.write(&mut xml, resource, request_id, host_id);
        xml.text("RequestId", request_id);
        xml.text("HostId", host_id);
        xml.close("ErrorResponse");
        xml.finish()
    }

    fn write(&self, xml: &mut XmlWriter, resource: &str, request_id: &str, host_id: &str) {
        xml.open("Error");
        xml.text("Code", self.name());
        xml.text("Message", self.message());
        for (element, value) in self.details() {
            xml.text(element, value);
        }
        xml.text("Resource", resource);
        xml.text("RequestId", request_id);
        xml.text("HostId", host_id);
        xml.close("Error");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_document_uses_s3_order_and_escapes_text() {
        let error = S3Error::argument("prefix", "<&\u{1}>", "No \"such\" thing");
        assert_eq!(
            error.to_xml("/b/k&", "REQ", "HOST"),
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<Error><Code>InvalidArgument</Code>\
         <Message>No &quot;such&quot; thing</Message><ArgumentName>prefix</ArgumentName>\
         <ArgumentValue>&lt;&amp;&#x1;&gt;</ArgumentValue><Resource>/b/k&amp;</Resource>\
         <RequestId>REQ</RequestId><HostId>HOST</HostId></Error>"
        );
    }
}
