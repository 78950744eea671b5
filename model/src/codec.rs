//! The encoding of everything that is stored or sent between services: a version byte followed by postcard
//! (<https://postcard.jamesmunns.com/wire-format>). Only the admin API uses JSON.
//!
//! A layout never changes. A type that needs more fields gets a new layout, which declares its predecessor
//! ([`follows`]) and the format level from which it is written. Every release can therefore read the data of
//! all earlier releases, and can write in a layout that the reader supports. Replicated rows are written at
//! the cluster's format level, and messages at the peer's.

pub use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};
use std::cell::Cell;

/// The highest format level that this release supports, for both layouts and the behaviour of `decide`.
/// docs/internals/formats.md lists what each level introduced.
pub const FORMAT_LEVEL: u32 = 10;
/// The previous release's level. It is the lowest at which this release serves, and the lowest that a peer must support. Older
/// metadata is replayed and then raised to it ([`crate::command::raise`]), so only this crate knows older levels.
pub const OLDEST_SERVED_LEVEL: u32 = FORMAT_LEVEL - 1;

/// A type whose encoding starts with a layout version.
pub trait Versioned: Serialize + DeserializeOwned {
    /// The leading byte of this layout.
    const VERSION: u8 = 1;
    /// The lowest format level at which this layout is written. Lower levels use the previous layout.
    const LEVEL: u32 = 1;
    /// The name used in error messages and golden files. It is the same for all layouts of a type.
    const NAME: &'static str;

    /// Decodes `bytes` that start with a version other than [`Versioned::VERSION`].
    ///
    /// # Errors
    /// Fails if no earlier layout has that version, or for the same reasons as [`decode`].
    fn decode_older(bytes: &[u8]) -> Result<Self, DecodeError> {
        Err(DecodeError::Version {
            name: Self::NAME,
            found: bytes.first().copied().unwrap_or_default(),
            known: Self::VERSION,
        })
    }

    /// Encodes the value for a reader whose format level is below [`Versioned::LEVEL`]. Every release
    /// supports the first layout.
    fn encode_older(&self, _level: u32) -> Bytes {
        encode(self)
    }
}

/// The bytes are not a valid encoding of the expected type and version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("cannot decode {0}: the input is empty")]
    Empty(&'static str),
    /// This build does not support the layout in the leading byte.
    #[error("cannot decode {name}: it has layout version {found}, but this build supports {known}")]
    Version {
        name: &'static str,
        found: u8,
        known: u8,
    },
    /// The bytes are not valid postcard for the type, or there are trailing bytes.
    #[error("cannot decode {name}: {reason}")]
    Layout {
        name: &'static str,
        /// The error from postcard, or the number of trailing bytes.
        reason: String,
    },
}

/// The scratch buffer is reused only if the encoded value was at most this long.
const SCRATCH_BYTES_MAX: usize = 64 * 1024;

thread_local! {
    /// A reusable encoding buffer. Most values are small, and a fresh buffer would be reallocated several
    /// times as it grows.
    static SCRATCH: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Encodes `value` in its newest layout. Use this for data that only this release reads, and for data that is
/// signed.
///
/// # Panics
/// Never for the types of this crate: postcard fails only on maps of unknown length and on a full buffer, and
/// neither occurs.
pub fn encode<T: Versioned>(value: &T) -> Bytes {
    let mut scratch = SCRATCH.take();
    scratch.clear();
    scratch.push(T::VERSION);
    match postcard::serialize_with_flavor(value, scratch) {
        Ok(scratch) if scratch.len() > SCRATCH_BYTES_MAX => Bytes::from(scratch),
        Ok(scratch) => {
            let bytes = Bytes::copy_from_slice(&scratch);
            SCRATCH.set(scratch);
            bytes
        }
        Err(error) => panic!("cannot encode {}: {error}", T::NAME),
    }
}

/// Encodes `value` in the newest layout that a reader at format `level` supports.
///
/// # Panics
/// See [`encode`].
pub fn encode_at<T: Versioned>(value: &T, level: u32) -> Bytes {
    if T::LEVEL <= level {
        encode(value)
    } else {
        value.encode_older(level)
    }
}

/// Decodes the output of [`encode`] or [`encode_at`] from this or any earlier release.
///
/// # Errors
/// Fails if the input is empty, has an unknown layout, is not valid postcard for `T`, or has trailing bytes.
pub fn decode<T: Versioned>(bytes: &[u8]) -> Result<T, DecodeError> {
    let (&found, rest) = bytes.split_first().ok_or(DecodeError::Empty(T::NAME))?;
    if found != T::VERSION {
        return T::decode_older(bytes);
    }
    match postcard::take_from_bytes::<T>(rest) {
        Ok((value, [])) => Ok(value),
        Ok((_, tail)) => Err(DecodeError::Layout {
            name: T::NAME,
            reason: format!("{} trailing bytes", tail.len()),
        }),
        Err(error) => Err(DecodeError::Layout {
            name: T::NAME,
            reason: explain(&error),
        }),
    }
}

/// Describes an error of postcard, whose own messages are only names.
#[must_use]
pub fn explain<P, F>(error: &postcard::DeserializerError<P, F>) -> String {
    match error {
        postcard::DeserializerError::Decode(postcard::DecodeError::Pop(_)) => {
            "the data is truncated".to_owned()
        }
        other => format!("a value is invalid ({other})"),
    }
}

/// Declares the first layout of each type: `versioned!(A, B = 2, C1 as "C")`. The number is the version byte,
/// and defaults to 1. A layout that has a successor uses the successor's name.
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

/// Declares a later layout and the format level from which it is written: `follows!(Row after Row1, level 10)`.
/// Requires `From<Row1> for Row` and `From<&Row> for Row1`. If fields were only added,
/// [`extends`] generates both.
#[macro_export]
macro_rules! follows {
    ($new:ident after $old:ident, level $level:expr) => {
        const _: () = assert!(
            <$new as $crate::codec::Versioned>::LEVEL <= $crate::codec::FORMAT_LEVEL,
            "raise FORMAT_LEVEL, or this layout is never written"
        );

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

/// Generates the conversions in both directions between a layout and a successor that only adds fields:
/// `extends!(Row1 { kept, also_kept } by Row { added: its_value_if_the_row_is_older })`.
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
    fn values_of_any_length_round_trip_through_reused_buffer() {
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

    /// Changes the unit to millilitres, so `extends!` is not enough.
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
    fn encodes_layout_of_each_level_and_decodes_all_layouts() {
        for (level, version) in [(1, 1), (2, 2), (3, 2), (4, 3), (9, 3)] {
            let encoded = encode_at(&cask(), level);
            assert_eq!(encoded[0], version, "level {level}");
            assert_eq!(decode::<Cask>(&encoded).unwrap(), cask(), "level {level}");
        }
        assert_eq!(encode(&cask()), encode_at(&cask(), 4));
        assert_eq!(decode::<Cask1>(&encode_at(&cask(), 1)).unwrap().litres, 225);
    }

    #[test]
    fn rejects_unknown_layout_with_type_name() {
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
