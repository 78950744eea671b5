//! The XML documents of PutBucketEncryption and UpdateObjectEncryption.

use super::{AES256, KMS, kms};
use crate::error::{ErrorCode, Result, S3Error};
use crate::xml::{Element, XmlWriter};

pub(crate) const BUCKET_KEY_ENABLED: &str = "BucketKeyEnabled";
const ROOT: &str = "ServerSideEncryptionConfiguration";
const BY_DEFAULT: &str = "ApplyServerSideEncryptionByDefault";
const BLOCKED: &str = "BlockedEncryptionTypes";

/// The rule for a bucket with no encryption configuration: SSE-S3.
pub static DEFAULT_RULE: Rule = Rule {
    kms_key: None,
    bucket_key: false,
    blocks_customer_keys: false,
};

/// A bucket's default encryption settings for new objects.
#[derive(Debug, PartialEq, Eq)]
pub struct Rule {
    /// The KMS key for objects that do not specify an encryption method. `None` means SSE-S3.
    pub kms_key: Option<String>,
    /// `BucketKeyEnabled`.
    pub bucket_key: bool,
    /// Whether uploads with SSE-C are rejected.
    pub blocks_customer_keys: bool,
}

/// Parses a configuration. Returns the rule and the document to store.
pub fn read_rule(document: &[u8]) -> Result<(Rule, String)> {
    let root = Element::parse(document, ROOT)?;
    let given = root
        .only(&["Rule"])?
        .required("Rule")?
        .only(&[BY_DEFAULT, BUCKET_KEY_ENABLED, BLOCKED])?;
    if given.children.is_empty() {
        return Err(given.malformed("is empty"));
    }
    let (by_default, blocked) = (given.child(BY_DEFAULT)?, given.child(BLOCKED)?);
    let mut rule = Rule {
        kms_key: by_default.map(kms_key).transpose()?.flatten(),
        bucket_key: given.value_of(BUCKET_KEY_ENABLED)?.unwrap_or(false),
        blocks_customer_keys: false,
    };
    if let Some(blocked) = blocked {
        for kind in blocked.only(&["EncryptionType"])?.all("EncryptionType") {
            rule.blocks_customer_keys |= kind.one_of(&[("SSE-C", true), ("NONE", false)])?;
        }
    }
    let stored = rule_document(by_default, &rule, blocked);
    Ok((rule, stored))
}

fn kms_key(by_default: &Element) -> Result<Option<String>> {
    let algorithm = by_default
        .only(&["SSEAlgorithm", "KMSMasterKeyID"])?
        .required("SSEAlgorithm")?;
    let key = by_default
        .text_of("KMSMasterKeyID")?
        .map(str::trim)
        .filter(|key| !key.is_empty());
    match (algorithm.as_str()?.trim(), key) {
        (AES256, None) => Ok(None),
        (AES256, Some(key)) => Err(S3Error::argument(
            BY_DEFAULT,
            key,
            "a KMSMasterKeyID is not applicable if the default sse algorithm is not aws:kms",
        )),
        (KMS, key) => kms::name_or_default(key).map(Some),
        ("aws:kms:dsse", _) => Err(S3Error::new(
            ErrorCode::NotImplemented,
            "Dual-layer encryption (aws:kms:dsse) is not supported. Use aws:kms.",
        )),
        _ => Err(algorithm.malformed("must be AES256 or aws:kms")),
    }
}

/// Builds the document to store, keeping the two given elements as the client sent them.
pub fn rule_document(by_default: Option<&Element>, rule: &Rule, blocked: Option<&Element>) -> String {
    XmlWriter::document(ROOT, |xml| {
        xml.open("Rule");
        if let Some(by_default) = by_default {
            by_default.write(xml);
        } else {
            xml.open(BY_DEFAULT);
            xml.text("SSEAlgorithm", AES256);
            xml.close(BY_DEFAULT);
        }
        xml.boolean(BUCKET_KEY_ENABLED, rule.bucket_key);
        if let Some(blocked) = blocked {
            blocked.write(xml);
        }
        xml.close("Rule");
    })
}

/// Parses an UpdateObjectEncryption body. Returns the KMS key name and whether a bucket key is requested.
pub fn read_update(document: &[u8]) -> Result<(String, bool)> {
    let root = Element::parse(document, "ObjectEncryption")?;
    let missing = |what: &str| {
        S3Error::invalid_request(format!(
            "Requests that modify an object's encryption require {what}."
        ))
    };
    let sse_kms = root
        .child("SSE-KMS")?
        .ok_or_else(|| missing("SSE-KMS as the new encryption type"))?;
    let name = sse_kms
        .only(&["KMSKeyArn", BUCKET_KEY_ENABLED])?
        .text_of("KMSKeyArn")?;
    let name = name.ok_or_else(|| missing("a KMSKeyArn"))?.trim();
    Ok((
        kms::name_or_default(Some(name))?,
        sse_kms.value_of(BUCKET_KEY_ENABLED)?.unwrap_or(false),
    ))
}
