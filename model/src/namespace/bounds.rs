//! Size limits for the values in a command.
//!
//! Gateways check these limits first and return S3 errors. Checking them again here keeps rows and log
//! entries small even if a gateway misbehaves.

use crate::checksum::Checksum;
use crate::limits::{
    KEY_BYTES_MAX, NAME_BYTES_MAX, SYSTEM_HEADERS_BYTES_MAX, TAG_KEY_CHARACTERS_MAX,
    TAG_VALUE_CHARACTERS_MAX, TAGS_PER_OBJECT, USER_METADATA_BYTES_MAX, WRAPPED_KEY_BYTES_MAX,
};
use crate::namespace::rows::{Metadata, WrappedKey};
use crate::rejection::{Field, FieldReason, ObjectReason, Rejection, SizeReason, check_level};

/// Checks that an object key is 1 to `limits::KEY_BYTES_MAX` bytes long. Any bytes are allowed.
pub fn check_key(key: &str) -> Result<(), Rejection> {
    if (1..=KEY_BYTES_MAX).contains(&key.len()) {
        Ok(())
    } else {
        Err(ObjectReason::KeyLength { bytes: key.len() }.into())
    }
}

/// Checks that a name is 1 to `limits::NAME_BYTES_MAX` bytes long.
pub fn check_name(field: Field, name: &str) -> Result<(), Rejection> {
    if (1..=NAME_BYTES_MAX).contains(&name.len()) {
        Ok(())
    } else {
        Err(FieldReason::Length {
            field,
            bytes: name.len(),
        }
        .into())
    }
}

/// Checks the limits on headers, user metadata and tags.
///
/// Names must not be empty. Headers and user metadata are each limited by the total bytes of their names and
/// values, and are rejected with `Size` if they are too long. For tags, see [`check_tags`].
pub fn check_metadata(metadata: &Metadata) -> Result<(), Rejection> {
    let bytes = |pairs: &[(String, String)]| -> usize {
        pairs.iter().map(|(name, value)| name.len() + value.len()).sum()
    };
    if metadata
        .headers
        .iter()
        .chain(&metadata.user)
        .any(|(name, _)| name.is_empty())
    {
        return Err(ObjectReason::EmptyMetadataName.into());
    }
    if bytes(&metadata.headers) > SYSTEM_HEADERS_BYTES_MAX {
        return Err(SizeReason::Headers {
            bytes: bytes(&metadata.headers),
        }
        .into());
    }
    if bytes(&metadata.user) > USER_METADATA_BYTES_MAX {
        return Err(SizeReason::UserMetadata {
            bytes: bytes(&metadata.user),
        }
        .into());
    }
    if let Some(encryption) = &metadata.extras().encryption {
        encryption.check_bounds()?;
    }
    super::grants::check_grants(metadata.grants())?;
    check_tags(&metadata.tags)
}

/// Checks the number of tags, their lengths in characters, and that their keys are unique.
pub fn check_tags(tags: &[(String, String)]) -> Result<(), Rejection> {
    if tags.len() > TAGS_PER_OBJECT {
        return Err(ObjectReason::TooManyTags { count: tags.len() }.into());
    }
    for (index, (key, value)) in tags.iter().enumerate() {
        if !(1..=TAG_KEY_CHARACTERS_MAX).contains(&key.chars().count()) {
            return Err(ObjectReason::TagKeyLength {
                characters: key.chars().count(),
            }
            .into());
        }
        if value.chars().count() > TAG_VALUE_CHARACTERS_MAX {
            return Err(ObjectReason::TagValueLength {
                characters: value.chars().count(),
            }
            .into());
        }
        if tags[..index].iter().any(|(other, _)| other == key) {
            return Err(ObjectReason::DuplicateTagKey.into());
        }
    }
    Ok(())
}

/// Checks that a checksum has the right length for its algorithm, and that format `level` supports the
/// algorithm.
pub fn check_checksum(level: u32, checksum: Option<&Checksum>) -> Result<(), Rejection> {
    let Some(checksum) = checksum else { return Ok(()) };
    check_level(level, checksum.algorithm.level())?;
    if checksum.value.len() == checksum.algorithm.digest_bytes() {
        Ok(())
    } else {
        Err(ObjectReason::ChecksumLength {
            bytes: checksum.value.len(),
        }
        .into())
    }
}

/// Checks the size of a wrapped key or sealed secret.
pub fn check_wrapped_key(key: &WrappedKey) -> Result<(), Rejection> {
    if key.bytes.len() <= WRAPPED_KEY_BYTES_MAX {
        Ok(())
    } else {
        Err(ObjectReason::WrappedKeyLength {
            bytes: key.bytes.len(),
        }
        .into())
    }
}
