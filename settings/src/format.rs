//! The value formats that several services share. A service implements [`Format`] itself for a type of value
//! that only it uses.

use crate::deserialize::deserialize;
use crate::setting::{Declared, Format, Setting, Syntax};
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize as _, Deserializer};
use ullage_model::address;
use ullage_model::units::{self, Amount};

/// Each row has the format's name, its placeholder, its syntax, the field types that it supports, and the function that reads it.
macro_rules! formats {
    ($(
        $(#[$doc:meta])*
        $name:ident = $value_name:literal, $syntax:ident, [$($generics:tt)*] $ty:ty => $read:expr;
    )+) => {$(
        $(#[$doc])*
        pub struct $name;

        impl<$($generics)*> Format<$ty> for $name {
            const VALUE_NAME: &'static str = $value_name;
            const SYNTAX: Syntax = Syntax::$syntax;

            fn read<'de, D: Deserializer<'de>>(value: D) -> Result<$ty, D::Error> {
                $read(value)
            }
        }
    )+};
}

formats! {
    /// Any string.
    Text = "NAME", Text, [T: DeserializeOwned] T => T::deserialize;
    /// A list of strings.
    List = "NAMES", List, [T: DeserializeOwned] T => T::deserialize;
    /// The path of a file.
    File = "FILE", Path, [T: DeserializeOwned] T => T::deserialize;
    /// The path of a directory.
    Directory = "DIR", Path, [T: DeserializeOwned] T => T::deserialize;
    /// The path of a file or directory, or an `s3://` URL.
    Place = "PLACE", Path, [T: DeserializeOwned] T => T::deserialize;
    /// A date and time as text. TOML's unquoted form is accepted too.
    Timestamp = "DATE", Text, [] Option<String> => timestamp;
    /// A 32-bit unsigned integer.
    Count = "N", U32, [T: DeserializeOwned] T => T::deserialize;
    /// A 64-bit unsigned integer.
    Number = "NUMBER", U64, [T: DeserializeOwned] T => T::deserialize;
    /// A boolean whose flag needs a value.
    Bool = "BOOL", Bool, [T: DeserializeOwned] T => T::deserialize;
    /// A boolean whose flag means `true` if it has no value.
    Switch = "BOOL", Switch, [T: DeserializeOwned] T => T::deserialize;
    /// A number of bytes, such as `2GiB`.
    Size = "SIZE", Size, [T: Amount] T => units::bytes;
    /// The speed of a network link in bytes per second, such as `5Mbit/s`.
    Rate = "RATE", Rate, [T: Amount] T => units::rate;
    /// The speed of work on a disk in bytes per second, such as `64MiB/s`.
    ByteRate = "RATE", ByteRate, [T: Amount] T => byte_rate;
    /// A duration that is stored in seconds.
    Seconds = "TIME", Seconds, [T: Amount] T => units::seconds;
    /// A duration that is stored in milliseconds.
    Milliseconds = "TIME", Milliseconds, [T: Amount] T => units::milliseconds;
    /// Domain names, as a list or separated by commas. A scheme, a port and a leading `*.` are removed.
    Domains = "DOMAIN,...", List, [] Vec<String> => domains;
    /// `HOST:PORT` of a service, with an optional `https://`.
    TlsAddress = "ADDRESS", Text, [] Option<String> => address::deserialize_secured;
    /// A list of [`TlsAddress`]es.
    TlsAddresses = "ADDRESSES", List, [] Vec<String> => address::deserialize_secured;
    /// Like [`TlsAddress`], but an IPv6 address may lack its brackets.
    AdvertisedAddress = "ADDRESS", Text, [] String => address::deserialize_secured_reached;
    /// An address at which TLS is served. `:PORT` means all addresses of the machine.
    TlsListener = "ADDRESS", Text, [] String => address::deserialize_secured_listener;
    /// An address at which plain HTTP is served. `:PORT` means all addresses of the machine.
    HttpListener = "ADDRESS", Text, [] String => address::deserialize_plain_listener;
}

fn domains<'de, D: Deserializer<'de>>(value: D) -> Result<Vec<String>, D::Error> {
    let texts: Vec<String> = match toml::Value::deserialize(value)? {
        toml::Value::String(text) => vec![text],
        list => list.try_into().map_err(D::Error::custom)?,
    };
    texts
        .iter()
        .flat_map(|text| text.split(','))
        .filter(|text| !text.trim().is_empty())
        .map(|text| address::domain(text).map(str::to_owned).map_err(D::Error::custom))
        .collect()
}

/// Parses a number as text too, so that a forgotten unit is noticed.
fn byte_rate<'de, D: Deserializer<'de>, T: Amount>(value: D) -> Result<T, D::Error> {
    let text = match toml::Value::deserialize(value)? {
        toml::Value::String(text) => text,
        toml::Value::Integer(number) => number.to_string(),
        toml::Value::Float(number) => number.to_string(),
        _ => return Err(D::Error::custom("expected a rate such as \"50MiB/s\"")),
    };
    let bytes = units::parse_byte_rate(&text).map_err(D::Error::custom)?;
    T::of(Some(bytes)).ok_or_else(|| D::Error::custom("the rate is too large"))
}

fn timestamp<'de, D: Deserializer<'de>>(value: D) -> Result<Option<String>, D::Error> {
    match toml::Value::deserialize(value)? {
        toml::Value::String(text) => Ok(Some(text)),
        toml::Value::Datetime(time) => Ok(Some(time.to_string())),
        _ => Err(D::Error::custom(
            "expected a date and time, such as 2026-12-20T14:00:00Z",
        )),
    }
}

/// A TOML table of settings. Their flags and variables begin with its key.
pub struct Section;

impl<T: Declared> Format<T> for Section {
    const VALUE_NAME: &'static str = "";
    const SYNTAX: Syntax = Syntax::Section;

    fn read<'de, D: Deserializer<'de>>(value: D) -> Result<T, D::Error> {
        deserialize(value)
    }

    fn children() -> Vec<Setting> {
        T::settings()
    }
}
