//! The one encoding of everything stored or sent between services: a version byte, then postcard
//! (<https://postcard.jamesmunns.com/wire-format>). JSON appears in the admin API only.
//!
//! A layout never changes. What must say more gets a new layout, which names the one before it ([`follows`]), and a
//! format level from which it is written. So every release reads what all before it wrote, and writes what
//! whoever will read it knows: replicated rows at the level of the cluster, messages at the level of the other side.

pub use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};
use std::cell::Cell;

/// Greatest format level that this release knows: of layouts, and of the behaviour of `decide`. docs/formats.md
/// names what each level brought.
pub const FORMAT_LEVEL: u32 = 7;

/// A value with a version of its own layout.
pub trait Versioned: Serialize + DeserializeOwned {
    /// The leading byte of this layout.
    const VERSION: u8 = 1;
    /// The format level from which on this layout is written. Below it the one before is.
    const LEVEL: u32 = 1;
    /// What error messages and golden files call it; the same for all its layouts.
    const NAME: &'static str;

    /// Reads `bytes`, which begin with a version other than [`Versioned::VERSION`].
    ///
    /// # Errors
    /// When no layout before this one has that version, or as [`decode`].
    fn decode_older(bytes: &[u8]) -> Result<Self, DecodeError> {
        Err(DecodeError::Version {
            name: Self::NAME,
            found: bytes.first().copied().unwrap_or_default(),
            known: Self::VERSION,
        })
    }

    /// The value as somebody reads it who knows only a `level` below [`Versioned::LEVEL`]. The first layout is
    /// known to everybody.
    fn encode_older(&self, _level: u32) -> Bytes {
        encode(self)
    }
}

/// Bytes that are not a value of the expected type and version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// There is no byte at all.
    #[error("cannot decode {0}: no bytes")]
    Empty(&'static str),
    /// The leading byte names a layout this build does not know.
    #[error("cannot decode {name}: layout {found}, this build knows {known}")]
    Version {
        /// The type.
        name: &'static str,
        /// The byte found.
        found: u8,
        /// The byte expected.
        known: u8,
    },
    /// The bytes are not postcard of the type, or bytes are left over.
    #[error("cannot decode {name}: {reason}")]
    Layout {
        /// The type.
        name: &'static str,
        /// What postcard says.
        reason: String,
    },
}

/// Bytes of a value up to which what it was encoded in is kept for the next one.
const SCRATCH_BYTES_MAX: usize = 64 * 1024;

thread_local! {
    /// Where values are encoded: most are small, and would otherwise be moved several times as they grow.
    static SCRATCH: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Appends to a buffer. `postcard::to_extend` does so by an iterator, and a call for each byte of an id.
struct Appending(Vec<u8>);

impl postcard::ser_flavors::Flavor for Appending {
    type Output = Vec<u8>;

    #[inline]
    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.0.push(byte);
        Ok(())
    }

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
        match bytes {
            // Most numbers and lengths.
            [byte] => self.0.push(*byte),
            _ => self.0.extend_from_slice(bytes),
        }
        Ok(())
    }

    fn finalize(self) -> postcard::Result<Vec<u8>> {
        Ok(self.0)
    }
}

/// `value` in its newest layout: the version byte and postcard. For what only this release reads, and for what is
/// signed.
///
/// # Panics
/// Never for the types of this crate: postcard fails only on maps of unknown length and on a full buffer,
/// and neither occurs.
pub fn encode<T: Versioned>(value: &T) -> Bytes {
    let mut scratch = SCRATCH.take();
    scratch.clear();
    scratch.push(T::VERSION);
    match postcard::serialize_with_flavor(value, Appending(scratch)) {
        Ok(scratch) if scratch.len() > SCRATCH_BYTES_MAX => Bytes::from(scratch),
        Ok(scratch) => {
            let bytes = Bytes::copy_from_slice(&scratch);
            SCRATCH.set(scratch);
            bytes
        }
        Err(error) => panic!("cannot encode {}: {error}", T::NAME),
    }
}

/// `value` in the newest layout that whoever knows format `level` can read.
///
/// # Panics
/// As [`encode`].
pub fn encode_at<T: Versioned>(value: &T, level: u32) -> Bytes {
    if T::LEVEL <= level {
        encode(value)
    } else {
        value.encode_older(level)
    }
}

/// The value that [`encode`] or [`encode_at`] made bytes of, in this release or an earlier one.
///
/// # Errors
/// When the bytes are empty, of an unknown layout, not postcard of `T`, or have a tail.
pub fn decode<T: Versioned>(bytes: &[u8]) -> Result<T, DecodeError> {
    let (&found, rest) = bytes.split_first().ok_or(DecodeError::Empty(T::NAME))?;
    if found != T::VERSION {
        return T::decode_older(bytes);
    }
    match postcard::take_from_bytes::<T>(rest) {
        Ok((value, [])) => Ok(value),
        Ok((_, tail)) => Err(DecodeError::Layout {
            name: T::NAME,
            reason: format!("{} bytes are left over", tail.len()),
        }),
        Err(error) => Err(DecodeError::Layout {
            name: T::NAME,
            reason: error.to_string(),
        }),
    }
}

/// First layouts: `versioned!(A, B = 2, C1 as "C")`. The number is the version byte, 1 if none is given; a layout that has
/// a successor goes by the successor's name.
#[macro_export]
macro_rules! versioned {
    (@name $type:ty) => { stringify!($type) };
    (@name $type:ty, $name:literal) => { $name };
    ($($type:ty $(= $version:literal)? $(as $name:literal)?),* $(,)?) => {$(
        impl $crate::codec::Versioned for $type {
            $(const VERSION: u8 = $version;)?
            const NAME: &'static str = $crate::codec::versioned!(@name $type $(, $name)?);
        }
    )*};
}
pub use versioned;

/// A later layout, written from a format level on: `follows!(Row after Row1, level 2)`. Needs `From<Row1> for Row` and
/// `From<&Row> for Row1`; where fields were only added, [`extends`] writes both.
#[macro_export]
macro_rules! follows {
    ($new:ident after $old:ident, level $level:literal) => {
        impl $crate::codec::Versioned for $new {
            const VERSION: u8 = <$old as $crate::codec::Versioned>::VERSION + 1;
            const LEVEL: u32 = $level;
            const NAME: &'static str = <$old as $crate::codec::Versioned>::NAME;

            fn decode_older(bytes: &[u8]) -> Result<Self, $crate::codec::DecodeError> {
                match $crate::codec::decode::<$old>(bytes) {
                    Ok(old) => Ok(Self::from(old)),
                    Err($crate::codec::DecodeError::Version { name, found, .. }) => {
                        let known = Self::VERSION;
                        Err($crate::codec::DecodeError::Version { name, found, known })
                    }
                    Err(error) => Err(error),
                }
            }

            fn encode_older(&self, level: u32) -> $crate::codec::Bytes {
                $crate::codec::encode_at(&<$old>::from(self), level)
            }
        }
    };
}
pub use follows;

/// `extends!(Row1 { kept, also_kept } by Row { added: its_value_if_the_row_is_older })`: how either struct becomes the other.
#[macro_export]
macro_rules! extends {
    ($old:ident { $($kept:ident),* $(,)? } by $new:ident { $($added:ident: $value:expr),* $(,)? }) => {
        impl From<$old> for $new {
            fn from(old: $old) -> Self {
                let $old { $($kept),* } = old;
                Self { $($kept,)* $($added: $value),* }
            }
        }
        impl From<&$new> for $old {
            fn from(new: &$new) -> Self {
                Self { $($kept: new.$kept.clone()),* }
            }
        }
    };
}
pub use extends;

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::{DecodeError, SCRATCH_BYTES_MAX, Versioned, decode, encode, encode_at};
    use serde::{Deserialize, Serialize};

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Text(String);

    versioned!(Text);

    #[test]
    fn values_of_any_length_come_back_whatever_was_encoded_before() {
        for length in [3, SCRATCH_BYTES_MAX, 0, 3 * SCRATCH_BYTES_MAX, 200, 1] {
            let text = Text("x".repeat(length));
            let encoded = encode(&text);
            assert!((length + 1..length + 5).contains(&encoded.len()));
            assert_eq!(decode::<Text>(&encoded).unwrap(), text);
        }
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Cask1 {
        litres: u64,
        wine: String,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Cask2 {
        litres: u64,
        wine: String,
        sealed: bool,
    }

    /// Counts in millilitres: more than an addition.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Cask {
        millilitres: u64,
        wine: String,
        sealed: bool,
    }

    impl From<Cask2> for Cask {
        fn from(old: Cask2) -> Self {
            Self {
                millilitres: old.litres * 1000,
                wine: old.wine,
                sealed: old.sealed,
            }
        }
    }

    impl From<&Cask> for Cask2 {
        fn from(new: &Cask) -> Self {
            Self {
                litres: new.millilitres / 1000,
                wine: new.wine.clone(),
                sealed: new.sealed,
            }
        }
    }

    versioned!(Cask1 as "Cask");
    extends!(Cask1 { litres, wine } by Cask2 { sealed: true });
    follows!(Cask2 after Cask1, level 2);
    follows!(Cask after Cask2, level 4);

    fn cask() -> Cask {
        Cask {
            millilitres: 225_000,
            wine: "Madeira".to_owned(),
            sealed: true,
        }
    }

    #[test]
    fn every_level_is_written_as_it_is_known_there_and_all_are_read() {
        for (level, version) in [(1, 1), (2, 2), (3, 2), (4, 3), (9, 3)] {
            let encoded = encode_at(&cask(), level);
            assert_eq!(encoded[0], version, "level {level}");
            assert_eq!(decode::<Cask>(&encoded).unwrap(), cask(), "level {level}");
        }
        assert_eq!(encode(&cask()), encode_at(&cask(), 4));
        assert_eq!(decode::<Cask1>(&encode_at(&cask(), 1)).unwrap().litres, 225);
    }

    #[test]
    fn layouts_from_nowhere_are_refused_by_name() {
        assert_eq!((Cask::NAME, Cask::VERSION), ("Cask", 3));
        for found in [0, 4, 255] {
            let refused = decode::<Cask>(&[found, 1, 1, 1]).unwrap_err();
            assert!(
                matches!(refused, DecodeError::Version { name: "Cask", found: is, known: 3 } if is == found),
                "{refused}"
            );
        }
        assert_eq!(decode::<Cask>(&[]), Err(DecodeError::Empty("Cask")));
    }
}
