//! The XML document of a public access block.

use crate::error::{Result, S3Error};
use crate::limits::XML_TEXT_BYTES_MAX;
use crate::xml::{XmlReader, XmlWriter};
use ullage_model::namespace::rows::PublicAccessBlock;

const ROOT: &str = "PublicAccessBlockConfiguration";

/// Parses the document. Omitted settings default to false.
pub fn parse_block(document: &[u8]) -> Result<PublicAccessBlock> {
    let mut xml = XmlReader::open(document, ROOT)?;
    let (mut read, mut seen) = (PublicAccessBlock::default(), [false; 4]);
    while let Some(name) = xml.next_child()? {
        let settings = settings(&mut read);
        let at = settings.iter().position(|(known, _)| *known == name);
        let at = at.filter(|at| !std::mem::replace(&mut seen[*at], true));
        let at = at.ok_or_else(S3Error::malformed_xml)?;
        let text = xml.text(XML_TEXT_BYTES_MAX)?;
        *settings[at].1 = match text.trim() {
            value if value.eq_ignore_ascii_case("true") => true,
            value if value.eq_ignore_ascii_case("false") => false,
            _ => return Err(S3Error::malformed_xml()),
        };
    }
    xml.finish()?;
    Ok(read)
}

pub fn block_document(mut block: PublicAccessBlock) -> String {
    XmlWriter::document(ROOT, |xml| {
        for (name, setting) in settings(&mut block) {
            xml.boolean(name, *setting);
        }
    })
}

/// Returns the settings with their element names, in the order of the API reference.
fn settings(block: &mut PublicAccessBlock) -> [(&'static str, &mut bool); 4] {
    [
        ("BlockPublicAcls", &mut block.block_public_acls),
        ("IgnorePublicAcls", &mut block.ignore_public_acls),
        ("BlockPublicPolicy", &mut block.block_public_policy),
        ("RestrictPublicBuckets", &mut block.restrict_public_buckets),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorCode;
    use proptest::prelude::*;

    fn parse(children: &str) -> Result<PublicAccessBlock> {
        parse_block(format!("<{ROOT}>{children}</{ROOT}>").as_bytes())
    }

    #[test]
    fn settings_round_trip_and_default_to_false() {
        for bits in 0..16 {
            let block = PublicAccessBlock {
                block_public_acls: bits & 1 != 0,
                ignore_public_acls: bits & 2 != 0,
                block_public_policy: bits & 4 != 0,
                restrict_public_buckets: bits & 8 != 0,
            };
            assert_eq!(parse_block(block_document(block).as_bytes()), Ok(block));
        }
        assert_eq!(parse(""), Ok(PublicAccessBlock::default()));
        let ignored = PublicAccessBlock {
            ignore_public_acls: true,
            ..PublicAccessBlock::default()
        };
        let children =
            "<BlockPublicPolicy>false</BlockPublicPolicy><IgnorePublicAcls>TRUE</IgnorePublicAcls>";
        assert_eq!(parse(children), Ok(ignored));
    }

    #[test]
    fn rejects_malformed_documents() {
        for bad in [
            "<Other>true</Other>",
            "<BlockPublicAcls>yes</BlockPublicAcls>",
            "<BlockPublicAcls/>",
            "<BlockPublicAcls>true</BlockPublicAcls><BlockPublicAcls>true</BlockPublicAcls>",
            "true",
        ] {
            let result = parse(bad).map_err(|error| error.code());
            assert_eq!(result, Err(ErrorCode::MalformedXML), "{bad}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_documents_do_not_panic(text in "(<(/?(PublicAccessBlockConfiguration|BlockPublicAcls|true))>|.){0,30}") {
            let _ = parse_block(text.as_bytes());
        }
    }
}
