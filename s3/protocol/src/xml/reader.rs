//! A pull parser for small request documents. It rejects DOCTYPE, processing instructions and all entities
//! except the five predefined ones. It limits nesting depth and text length, and does not build a tree. The
//! caller must limit the size of the whole document.

use crate::error::{Result, S3Error};
use crate::limits::XML_DEPTH_MAX;
use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};

/// Reads a document one element at a time, following its nesting. After [`XmlReader::next_child`] returns a
/// child, the caller must consume that child, either with [`XmlReader::text`] or by calling `next_child`
/// until it returns `None`.
pub struct XmlReader<'a> {
    reader: Reader<&'a [u8]>,
    depth: usize,
}

impl<'a> XmlReader<'a> {
    /// Opens a document whose root element must have the local name `root`.
    ///
    /// # Errors
    /// MalformedXML if the document is not UTF-8 or has a different root.
    pub fn open(document: &'a [u8], root: &str) -> Result<Self> {
        let text = std::str::from_utf8(document).map_err(|_| S3Error::malformed_xml())?;
        let mut reader = Reader::from_str(text.strip_prefix('\u{feff}').unwrap_or(text));
        let config = reader.config_mut();
        config.expand_empty_elements = true;
        config.check_end_names = true;
        config.check_comments = false;
        let mut opened = Self { reader, depth: 0 };
        match opened.next_child()? {
            Some(name) if name == root => Ok(opened),
            _ => Err(S3Error::malformed_xml()),
        }
    }

    /// Enters the next child of the current element and returns its local name. At the end of the current
    /// element, leaves it and returns `None`.
    ///
    /// # Errors
    /// MalformedXML for text between elements, or if the XML is not well-formed.
    pub fn next_child(&mut self) -> Result<Option<String>> {
        loop {
            match self.event()? {
                Event::Start(start) => return self.enter(&start).map(Some),
                Event::End(_) if self.depth > 0 => {
                    self.depth -= 1;
                    return Ok(None);
                }
                Event::Text(text) if text.bytes().all(|b| b.is_ascii_whitespace()) => {}
                Event::Comment(_) => {}
                Event::Decl(_) if self.depth == 0 => {}
                _ => return Err(S3Error::malformed_xml()),
            }
        }
    }

    /// Returns the text of the current element, at most `bytes_max` bytes, and leaves the element. White
    /// space is preserved, because a key may begin or end with it.
    ///
    /// # Errors
    /// MalformedXML if the element has children, is too long, or is not well-formed.
    pub fn text(&mut self, bytes_max: usize) -> Result<String> {
        match self.text_until_child(bytes_max)? {
            (text, None) => Ok(text),
            (_, Some(_)) => Err(S3Error::malformed_xml()),
        }
    }

    /// Returns the text up to the next child or the end of the current element. In the first case, enters the
    /// child and returns its name; in the second, leaves the element.
    pub(super) fn text_until_child(&mut self, bytes_max: usize) -> Result<(String, Option<String>)> {
        let mut out = String::new();
        loop {
            match self.event()? {
                Event::Text(text) => out.push_str(&text),
                Event::CData(text) => out.push_str(&text),
                Event::GeneralRef(reference) => out.push(entity(&reference)?),
                Event::Comment(_) => {}
                Event::End(_) if self.depth > 0 => {
                    self.depth -= 1;
                    return Ok((out, None));
                }
                Event::Start(start) => return Ok((out, Some(self.enter(&start)?))),
                _ => return Err(S3Error::malformed_xml()),
            }
            if out.len() > bytes_max {
                return Err(S3Error::malformed_xml());
            }
        }
    }

    /// Checks that only comments and white space follow the root element, which must have been fully
    /// consumed. Fails with MalformedXML otherwise.
    pub fn finish(mut self) -> Result<()> {
        loop {
            match self.event()? {
                Event::Eof if self.depth == 0 => return Ok(()),
                Event::Comment(_) => {}
                Event::Text(text) if text.bytes().all(|b| b.is_ascii_whitespace()) => {}
                _ => return Err(S3Error::malformed_xml()),
            }
        }
    }

    fn enter(&mut self, start: &BytesStart<'_>) -> Result<String> {
        self.depth += 1;
        if self.depth > XML_DEPTH_MAX {
            return Err(S3Error::malformed_xml());
        }
        Ok(start.local_name().into_inner().to_owned())
    }

    fn event(&mut self) -> Result<Event<'a>> {
        self.reader.read_event().map_err(|_| S3Error::malformed_xml())
    }
}

/// Resolves an entity or character reference, given without its `&` and `;`.
fn entity(reference: &str) -> Result<char> {
    Ok(match reference {
        "lt" => '<',
        "gt" => '>',
        "amp" => '&',
        "quot" => '"',
        "apos" => '\'',
        number => character(number).ok_or_else(S3Error::malformed_xml)?,
    })
}

/// Resolves a character reference such as `#10` or `#xA`. Unlike XML 1.0, this allows control characters,
/// including NUL, because S3's own listings contain them.
fn character(reference: &str) -> Option<char> {
    let number = reference.strip_prefix('#')?;
    let (digits, radix) = match number.strip_prefix(['x', 'X']) {
        Some(hex) => (hex, 16),
        None => (number, 10),
    };
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|b| b.is_ascii_hexdigit()) {
        return None;
    }
    char::from_u32(u32::from_str_radix(digits, radix).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorCode;

    /// Returns the texts of the `<K>` children of an `<R>` document.
    fn keys(document: &[u8]) -> Result<Vec<String>> {
        let mut xml = XmlReader::open(document, "R")?;
        let mut keys = Vec::new();
        while let Some(name) = xml.next_child()? {
            if name != "K" {
                return Err(S3Error::malformed_xml());
            }
            keys.push(xml.text(64)?);
        }
        xml.finish()?;
        Ok(keys)
    }

    #[test]
    fn text_preserves_white_space_and_resolves_references() {
        let document = "\u{feff}<?xml version='1.0'?><!-- c --><R xmlns='x'>\n <K> a&amp;&#x1;&#10;</K>\
                        <K/><s:K xmlns:s='y'><![CDATA[<&>]]></s:K></R>\n";
        assert_eq!(
            keys(document.as_bytes()),
            Ok(vec![" a&\u{1}\n".into(), String::new(), "<&>".into()])
        );
    }

    #[test]
    fn rejects_malformed_and_malicious_documents() {
        let deep = format!("<R>{}", "<K>".repeat(100_000));
        let long = format!("<R><K>{}</K></R>", "x".repeat(65));
        for document in [
            "",
            "   ",
            "<R>",
            "<R></Q>",
            "<Q></Q>",
            "<R/><R/>",
            "<R/>x",
            "<R>x</R>",
            "<R><K><K/></K></R>",
            "<R><K>&e;</K></R>",
            "<R><K>&#xD800;</K></R>",
            "<R><K>&#x110000;</K></R>",
            "<R><K>&#-1;</K></R>",
            "<R><K>& </K></R>",
            "<!DOCTYPE R [<!ENTITY e 'x'>]><R><K>&e;</K></R>",
            "<!DOCTYPE R SYSTEM 'file:///etc/passwd'><R/>",
            "<?xml-stylesheet href='x'?><R/>",
            "<R><?php x?></R>",
            deep.as_str(),
            long.as_str(),
        ] {
            let result = keys(document.as_bytes()).err().map(|e| e.code());
            assert_eq!(
                result,
                Some(ErrorCode::MalformedXML),
                "{}",
                &document[..document.len().min(60)]
            );
        }
        assert!(keys(b"<R><K>\xff</K></R>").is_err());
    }

    proptest::proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in proptest::collection::vec(proptest::num::u8::ANY, 0..200)) {
            let _ = keys(&bytes);
        }

        #[test]
        fn xml_like_text_does_not_panic(text in "[<>/&;#xRK!\\[\\]?'\" -]{0,60}") {
            let _ = keys(format!("<R>{text}</R>").as_bytes());
            let _ = keys(text.as_bytes());
        }

        #[test]
        fn writer_output_round_trips(key in proptest::arbitrary::any::<String>()) {
            let mut xml = super::super::XmlWriter::new();
            xml.root("R");
            xml.text("K", &key);
            xml.close("R");
            if key.len() <= 64 {
                proptest::prop_assert_eq!(keys(xml.finish().as_bytes()), Ok(vec![key]));
            }
        }
    }
}
