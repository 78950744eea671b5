//! Writes S3's XML documents, which consist of plain elements in a fixed order. Escaping differs from
//! quick-xml in one way that S3 clients depend on. A key can be any UTF-8, so characters that XML 1.0 does
//! not allow are written as `&#xN;`, as S3 does. This lets clients list and delete such keys.

use std::fmt::Write as _;

/// S3's namespace, unchanged since 2006.
const NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";

/// The XML declaration that starts every document.
pub const DECLARATION: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n";

#[derive(Debug)]
pub struct XmlWriter {
    out: String,
}

impl Default for XmlWriter {
    fn default() -> Self {
        Self::new()
    }
}

impl XmlWriter {
    /// Builds a complete document with a root element in S3's namespace. `content` writes the root's
    /// children.
    pub fn document(root: &str, content: impl FnOnce(&mut Self)) -> String {
        let mut xml = Self::new();
        xml.root(root);
        content(&mut xml);
        xml.close(root);
        xml.finish()
    }

    /// Starts a document with the XML declaration.
    pub fn new() -> Self {
        Self::with_capacity(512)
    }

    /// Starts a document with the XML declaration, preallocating `bytes` bytes.
    pub fn with_capacity(bytes: usize) -> Self {
        let mut out = String::with_capacity(bytes.max(64));
        out.push_str(DECLARATION);
        Self { out }
    }

    /// Opens the root element in S3's namespace.
    pub fn root(&mut self, name: &str) {
        let _ = write!(self.out, "<{name} xmlns=\"{NAMESPACE}\">");
    }

    /// Opens an element.
    pub fn open(&mut self, name: &str) {
        self.out.push('<');
        self.out.push_str(name);
        self.out.push('>');
    }

    /// Opens an element with attributes, which are not escaped.
    pub fn open_with(&mut self, name: &str, attributes: &str) {
        let _ = write!(self.out, "<{name} {attributes}>");
    }

    /// Closes an element.
    pub fn close(&mut self, name: &str) {
        self.out.push_str("</");
        self.out.push_str(name);
        self.out.push('>');
    }

    /// Writes an element that contains text.
    pub fn text(&mut self, name: &str, text: &str) {
        self.open(name);
        escape_into(&mut self.out, text);
        self.close(name);
    }

    /// Writes an element that contains text, unless `text` is `None`.
    pub fn optional_text(&mut self, name: &str, text: Option<&str>) {
        if let Some(text) = text {
            self.text(name, text);
        }
    }

    /// Writes text into the currently open element.
    pub fn content(&mut self, text: &str) {
        escape_into(&mut self.out, text);
    }

    /// Writes an element that contains a number.
    pub fn number(&mut self, name: &str, number: u64) {
        let _ = write!(self.out, "<{name}>{number}</{name}>");
    }

    /// Writes an element that contains `true` or `false`.
    pub fn boolean(&mut self, name: &str, value: bool) {
        let _ = write!(self.out, "<{name}>{value}</{name}>");
    }

    pub fn finish(self) -> String {
        self.out
    }
}

fn escape_into(out: &mut String, text: &str) {
    let mut plain_from = 0;
    for (at, c) in text.char_indices() {
        let replacement = match c {
            '&' => "&amp;",
            '<' => "&lt;",
            '>' => "&gt;",
            '"' => "&quot;",
            // All characters that XML allows are written unchanged, except carriage return, which a parser
            // would convert to a line feed.
            '\t' | '\n' | ' '..='\u{fffd}' | '\u{10000}'.. => continue,
            _ => "",
        };
        out.push_str(&text[plain_from..at]);
        plain_from = at + c.len_utf8();
        if replacement.is_empty() {
            let _ = write!(out, "&#x{:X};", u32::from(c));
        } else {
            out.push_str(replacement);
        }
    }
    out.push_str(&text[plain_from..]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_invalid_xml_characters_as_references() {
        let mut xml = XmlWriter::new();
        xml.text("K", "a\u{0}\r\n\t\u{1f}é\u{fffe}\u{10ffff}<\"&'>");
        assert!(
            xml.finish()
                .ends_with("<K>a&#x0;&#xD;\n\t&#x1F;é&#xFFFE;\u{10ffff}&lt;&quot;&amp;'&gt;</K>")
        );
    }

    #[test]
    fn root_element_has_s3_namespace() {
        let mut xml = XmlWriter::default();
        xml.root("R");
        xml.number("N", 7);
        xml.boolean("B", false);
        xml.close("R");
        assert!(
            xml.finish()
                .contains("<R xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><N>7</N><B>false</B></R>")
        );
    }
}
