//! Object and bucket tags: the header and XML document that carry them, and S3's validation rules.

use crate::error::{ErrorCode, Result, S3Error};
use crate::head::Head;
use crate::xml::{XmlReader, XmlWriter};
use crate::{limits, percent};

const HEADER: &str = "x-amz-tagging";

/// Key-value pairs with unique keys, in the order in which the client sent them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tags(pub Vec<(String, String)>);

impl Tags {
    /// Parses `x-amz-tagging`, which is encoded like a query string, from a request that creates an object. A
    /// missing header means no tags.
    ///
    /// # Errors
    /// InvalidArgument for a malformed header or a duplicate key; otherwise the same as [`Tags::checked`].
    pub(crate) fn parse_header(head: &Head<'_>) -> Result<Self> {
        let Some(text) = head.amz(HEADER)? else {
            return Ok(Self::default());
        };
        let invalid_header = || {
            S3Error::argument(
                HEADER,
                text,
                "The header 'x-amz-tagging' shall be encoded as UTF-8 then URLEncoded URL query parameters \
                 without tag name duplicates.",
            )
        };
        let mut tags = Vec::new();
        for pair in text.split('&').filter(|pair| !pair.is_empty()) {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            let key = percent::decode_query(key).ok_or_else(invalid_header)?;
            let value = percent::decode_query(value).ok_or_else(invalid_header)?;
            tags.push((key.into_owned(), value.into_owned()));
        }
        if has_duplicates(&tags) {
            return Err(invalid_header());
        }
        Self::checked(tags, limits::OBJECT_TAGS_MAX)
    }

    /// Parses a `Tagging` document with at most `tags_max` tags.
    ///
    /// # Errors
    /// MalformedXML; otherwise the same as [`Tags::checked`].
    pub fn parse_document(document: &[u8], tags_max: usize) -> Result<Self> {
        Self::parse_named(document, ["Tagging", "TagSet"], tags_max)
    }

    /// Like [`Tags::parse_document`], with the given names for the root and tag set elements.
    pub fn parse_named(document: &[u8], [root, set]: [&str; 2], tags_max: usize) -> Result<Self> {
        let mut xml = XmlReader::open(document, root)?;
        let mut tags = None;
        while let Some(name) = xml.next_child()? {
            if name != set || tags.is_some() {
                return Err(S3Error::malformed_xml());
            }
            tags = Some(Self::read_set(&mut xml, tags_max)?);
        }
        xml.finish()?;
        tags.ok_or_else(S3Error::malformed_xml)
    }

    /// Writes the tags as an element named `set`.
    pub fn write(&self, xml: &mut XmlWriter, set: &str) {
        xml.open(set);
        for (key, value) in &self.0 {
            xml.open("Tag");
            xml.text("Key", key);
            xml.text("Value", value);
            xml.close("Tag");
        }
        xml.close(set);
    }

    /// Reads the `Tag` children of the current element.
    pub(crate) fn read_set(xml: &mut XmlReader<'_>, tags_max: usize) -> Result<Self> {
        let mut set = Vec::new();
        while let Some(name) = xml.next_child()? {
            if name != "Tag" {
                return Err(S3Error::malformed_xml());
            }
            set.push(tag(xml)?);
        }
        Self::checked(set, tags_max)
    }

    /// Validates tags against S3's rules. There may be at most `tags_max`. Keys and values are limited in
    /// length (in Unicode characters) and character set. Keys must be unique and must not use the reserved
    /// `aws:` prefix.
    ///
    /// # Errors
    /// BadRequest for too many tags; InvalidTag otherwise.
    pub fn checked(tags: Vec<(String, String)>, tags_max: usize) -> Result<Self> {
        let (subject, reserved) = match tags_max {
            limits::OBJECT_TAGS_MAX => ("Object tags", "Your TagKey cannot be prefixed with aws:"),
            _ => (
                "The number of tags",
                "System tags cannot be added/updated by requester",
            ),
        };
        if tags.len() > tags_max {
            return Err(S3Error::new(
                ErrorCode::BadRequest,
                format!("{subject} cannot be greater than {tags_max}"),
            ));
        }
        for (key, value) in &tags {
            check(key, 1, limits::TAG_KEY_CHARACTERS_MAX)
                .ok_or_else(|| invalid("The TagKey you have provided is invalid", key))?;
            check(value, 0, limits::TAG_VALUE_CHARACTERS_MAX)
                .ok_or_else(|| invalid("The TagValue you have provided is invalid", key))?;
            if key
                .get(..4)
                .is_some_and(|start| start.eq_ignore_ascii_case("aws:"))
            {
                return Err(invalid(reserved, key));
            }
        }
        if has_duplicates(&tags) {
            return Err(S3Error::new(
                ErrorCode::InvalidTag,
                "Cannot provide multiple Tags with the same key",
            ));
        }
        Ok(Self(tags))
    }
}

fn invalid(message: &'static str, key: &str) -> S3Error {
    S3Error::new(ErrorCode::InvalidTag, message).with("TagKey", key)
}

fn has_duplicates(tags: &[(String, String)]) -> bool {
    let mut keys: Vec<&str> = tags.iter().map(|(key, _)| key.as_str()).collect();
    keys.sort_unstable();
    keys.windows(2).any(|pair| pair[0] == pair[1])
}

/// Checks the length and the character set: letters, digits, white space and `+ - = . _ : / @`. See
/// "Categorizing your objects using tags" in the S3 user guide.
fn check(text: &str, min: usize, max: usize) -> Option<()> {
    let allowed =
        |c: char| c.is_alphanumeric() || (c.is_whitespace() && !c.is_control()) || "+-=._:/@".contains(c);
    ((min..=max).contains(&text.chars().count()) && text.chars().all(allowed)).then_some(())
}

fn tag(xml: &mut XmlReader<'_>) -> Result<(String, String)> {
    let (mut key, mut value) = (None, None);
    while let Some(name) = xml.next_child()? {
        let slot = match name.as_str() {
            "Key" => &mut key,
            "Value" => &mut value,
            _ => return Err(S3Error::malformed_xml()),
        };
        if slot.replace(xml.text(limits::XML_TEXT_BYTES_MAX)?).is_some() {
            return Err(S3Error::malformed_xml());
        }
    }
    key.zip(value).ok_or_else(S3Error::malformed_xml)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::head::Endpoint;
    use crate::testing::parts;

    fn header(text: &str) -> std::result::Result<Vec<(String, String)>, ErrorCode> {
        let parts = parts("PUT", "/buck/key", &[(HEADER, text)]);
        let endpoint = Endpoint::default();
        Tags::parse_header(&Head::parse(&parts, &endpoint).unwrap())
            .map(|tags| tags.0)
            .map_err(|error| error.code())
    }

    fn document(tags: &str) -> std::result::Result<Vec<(String, String)>, ErrorCode> {
        let text = format!("<Tagging>{tags}</Tagging>");
        Tags::parse_document(text.as_bytes(), limits::OBJECT_TAGS_MAX)
            .map(|tags| tags.0)
            .map_err(|error| error.code())
    }

    fn set(tags: &[(&str, &str)]) -> String {
        let tag = |(key, value): &(&str, &str)| format!("<Tag><Key>{key}</Key><Value>{value}</Value></Tag>");
        format!("<TagSet>{}</TagSet>", tags.iter().map(tag).collect::<String>())
    }

    fn owned(tags: &[(&str, &str)]) -> Vec<(String, String)> {
        tags.iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect()
    }

    #[test]
    fn header_is_parsed_as_query_string() {
        assert_eq!(header("a=1&b=2"), Ok(owned(&[("a", "1"), ("b", "2")])));
        assert_eq!(
            header("caf%C3%A9+x=%2F%3D&empty=&none"),
            Ok(owned(&[("caf\u{e9} x", "/="), ("empty", ""), ("none", "")]))
        );
        assert_eq!(header(""), Ok(Vec::new()));
        for text in ["a=1&a=2", "a=%zz", "%ff=1"] {
            assert_eq!(header(text), Err(ErrorCode::InvalidArgument), "{text}");
        }
        assert_eq!(header("a=%3C"), Err(ErrorCode::InvalidTag));
        let eleven: Vec<String> = (0..11).map(|n| format!("k{n}=v")).collect();
        assert_eq!(header(&eleven.join("&")), Err(ErrorCode::BadRequest));
        assert_eq!(header(&eleven[1..].join("&")).map(|tags| tags.len()), Ok(10));
    }

    #[test]
    fn rejects_malformed_documents() {
        let pairs = [("colour", "dark red"), ("path", "/a+b=c-d._:@")];
        assert_eq!(document(&set(&pairs)), Ok(owned(&pairs)));
        assert_eq!(document("<TagSet/>"), Ok(Vec::new()));
        for malformed in [
            "",
            "<TagSet/><TagSet/>",
            "<Other/>",
            "<TagSet><Tag><Key>a</Key></Tag></TagSet>",
            "<TagSet><Tag><Value>a</Value></Tag></TagSet>",
            "<TagSet><Tag><Key>a</Key><Key>b</Key><Value>c</Value></Tag></TagSet>",
            "<TagSet><Key>a</Key></TagSet>",
        ] {
            assert_eq!(document(malformed), Err(ErrorCode::MalformedXML), "{malformed}");
        }
    }

    #[test]
    fn enforces_s3_tag_rules() {
        let key = |length| "\u{e4}".repeat(length);
        assert!(document(&set(&[(&key(128), &key(256))])).is_ok());
        for (name, value) in [
            ("", "x"),
            (&*key(129), "x"),
            ("x", &*key(257)),
            ("semi;colon", "x"),
            ("x", "tab\u{9}"),
            ("x", "#"),
            ("aws:x", "y"),
            ("AWS:x", "y"),
        ] {
            let result = document(&set(&[(name, value)]));
            assert_eq!(result, Err(ErrorCode::InvalidTag), "{name} {value}");
        }
        assert_eq!(
            document(&set(&[("a", "1"), ("b", "2"), ("a", "1")])),
            Err(ErrorCode::InvalidTag)
        );
        assert_eq!(document(&set(&[("a", "1"); 11])), Err(ErrorCode::BadRequest));
    }
}
