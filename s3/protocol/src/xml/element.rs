//! A configuration document parsed into a tree, with limits on depth and element count. The caller must limit
//! the document's size.

use super::{XmlReader, XmlWriter};
use crate::error::{ErrorCode, Result, S3Error};
use std::fmt::Display;
use std::str::FromStr;

/// Maximum number of elements in a document: S3's maximum of 1000 rules, at 32 elements each.
const ELEMENTS_MAX: usize = 32_000;

/// An element that contains either text or children. Attributes and namespaces are dropped.
///
/// All methods fail with MalformedXML and a message that names the element.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Element {
    /// The local name.
    pub name: String,
    /// The text, including all white space. Empty if the element has children.
    pub text: String,
    /// In document order.
    pub children: Vec<Element>,
}

impl Element {
    /// Parses a document whose root element must be named `root`.
    pub fn parse(document: &[u8], root: &str) -> Result<Self> {
        let mut xml = XmlReader::open(document, root)?;
        let mut left = ELEMENTS_MAX;
        let element = Self::read(&mut xml, root.to_owned(), &mut left)?;
        xml.finish()?;
        Ok(element)
    }

    fn read(xml: &mut XmlReader<'_>, name: String, left: &mut usize) -> Result<Self> {
        let (text, mut next) = xml.text_until_child(usize::MAX)?;
        let mut element = Self {
            name,
            text,
            children: Vec::new(),
        };
        *left = left
            .checked_sub(1)
            .ok_or_else(|| element.malformed("exceeds the maximum number of elements"))?;
        if next.is_some() && !std::mem::take(&mut element.text).trim_ascii().is_empty() {
            return Err(element.malformed("contains both text and child elements"));
        }
        while let Some(name) = next {
            element.children.push(Self::read(xml, name, left)?);
            next = xml.next_child()?;
        }
        Ok(element)
    }

    /// Returns a MalformedXML error for this element. `problem` continues the sentence after the element's
    /// name.
    pub fn malformed(&self, problem: impl Display) -> S3Error {
        S3Error::new(
            ErrorCode::MalformedXML,
            format!(
                "The XML you provided did not validate against the schema: {:.64} {problem}.",
                self.name
            ),
        )
    }

    /// Checks that the element has no text and only children with the given names.
    pub fn only(&self, allowed: &[&str]) -> Result<&Self> {
        match self
            .children
            .iter()
            .find(|child| !allowed.contains(&child.name.as_str()))
        {
            Some(other) => Err(other.malformed(format_args!("is not allowed in {}", self.name))),
            None if !self.text.trim_ascii().is_empty() => {
                Err(self.malformed("must contain child elements, not text"))
            }
            None => Ok(self),
        }
    }

    /// Returns all children with the given name.
    pub fn all(&self, name: &'static str) -> impl Iterator<Item = &Self> {
        self.children.iter().filter(move |child| child.name == name)
    }

    /// Returns the optional child with the given name. Fails if there is more than one.
    pub fn child(&self, name: &'static str) -> Result<Option<&Self>> {
        let mut all = self.all(name);
        match (all.next(), all.next()) {
            (_, Some(second)) => {
                Err(second.malformed(format_args!("appears more than once in {}", self.name)))
            }
            (first, None) => Ok(first),
        }
    }

    /// Returns the child with the given name. Fails unless there is exactly one.
    pub fn required(&self, name: &'static str) -> Result<&Self> {
        self.child(name)?
            .ok_or_else(|| self.malformed(format_args!("is missing {name}")))
    }

    /// Returns the untrimmed text. Fails if the element has children.
    pub fn as_str(&self) -> Result<&str> {
        if self.children.is_empty() {
            Ok(&self.text)
        } else {
            Err(self.malformed("must contain text, not child elements"))
        }
    }

    /// Parses the trimmed text, for example as a number or a `bool`.
    pub fn value<T: FromStr>(&self) -> Result<T> {
        let text = self.as_str()?.trim_ascii();
        text.parse()
            .map_err(|_| self.malformed(format_args!("has the invalid value '{text:.64}'")))
    }

    /// Looks up the trimmed text in `choices` and returns the associated value.
    pub fn one_of<T: Copy>(&self, choices: &[(&str, T)]) -> Result<T> {
        let text = self.as_str()?.trim_ascii();
        let found = choices.iter().find(|(word, _)| *word == text);
        found.map(|(_, value)| *value).ok_or_else(|| {
            let choices: Vec<&str> = choices.iter().map(|(word, _)| *word).collect();
            self.malformed(format_args!("must be {}", choices.join(" or ")))
        })
    }

    /// Returns [`Element::as_str`] of an optional child.
    pub fn text_of(&self, name: &'static str) -> Result<Option<&str>> {
        self.child(name)?.map(Self::as_str).transpose()
    }

    /// Returns [`Element::value`] of an optional child.
    pub fn value_of<T: FromStr>(&self, name: &'static str) -> Result<Option<T>> {
        self.child(name)?.map(Self::value).transpose()
    }

    /// Writes the element into another document.
    pub fn write(&self, xml: &mut XmlWriter) {
        xml.open(&self.name);
        self.write_rest(xml);
    }

    /// Serializes the element as the root of a document in S3's namespace.
    pub fn to_document(&self) -> String {
        let mut xml = XmlWriter::new();
        xml.root(&self.name);
        self.write_rest(&mut xml);
        xml.finish()
    }

    fn write_rest(&self, xml: &mut XmlWriter) {
        xml.content(&self.text);
        for child in &self.children {
            child.write(xml);
        }
        xml.close(&self.name);
    }
}

#[cfg(test)]
mod tests {
    use super::{ELEMENTS_MAX, Element};

    #[test]
    fn indented_document_round_trips() {
        let text = "\u{feff}<R>\r\n <N> 7\n</N><!-- c -->\r\n <P> a&amp;&lt;</P><E/></R>\r\n";
        let root = Element::parse(text.as_bytes(), "R").expect("document should parse");
        assert_eq!(root.value_of::<u8>("N"), Ok(Some(7)));
        assert_eq!(root.text_of("P"), Ok(Some(" a&<")));
        assert!(root.only(&["N", "P"]).is_err() && root.required("X").is_err());
        assert_eq!(Element::parse(root.to_document().as_bytes(), "R"), Ok(root));
    }

    #[test]
    fn rejects_mixed_content_and_too_deep_or_too_large_documents() {
        let deep = "<a>".repeat(1000) + &"</a>".repeat(1000);
        for content in ["x<a/>", "<a/>x", &deep, &"<a/>".repeat(ELEMENTS_MAX)] {
            assert!(
                Element::parse(format!("<R>{content}</R>").as_bytes(), "R").is_err(),
                "{content:.20}"
            );
        }
    }
}
