//! Parquet's types, and the conversion of their plain-encoded bytes to SQL values.

use super::thrift::Struct;
use crate::value::Value;
use crate::value::decimal::Decimal;
use crate::value::number::Number;
use crate::value::timestamp::Timestamp;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chrono::{NaiveTime, TimeDelta};
use num_bigint::BigInt;

const ELEMENT_TYPE: usize = 1;
const ELEMENT_TYPE_LENGTH: usize = 2;
const ELEMENT_CONVERTED_TYPE: usize = 6;
const ELEMENT_SCALE: usize = 7;
const ELEMENT_LOGICAL_TYPE: usize = 10;
const DECIMAL_SCALE: usize = 1;
const TIME_UNIT: usize = 2;
const INTEGER_IS_SIGNED: usize = 2;

const JULIAN_DAY_OF_1970: i128 = 2_440_588;
const DAY_NANOSECONDS: i128 = 86_400_000_000_000;
/// Enough for 76 digits, the maximum that Arrow writes.
const DECIMAL_BYTES_MAX: usize = 32;

/// How a value is stored.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PhysicalType {
    Boolean,
    Int32,
    Int64,
    Int96,
    Float,
    Double,
    Bytes,
    FixedBytes(usize),
}

impl PhysicalType {
    pub(super) fn of(element: &Struct<'_>) -> Option<Self> {
        Some(match element.int::<u8>(ELEMENT_TYPE)? {
            0 => Self::Boolean,
            1 => Self::Int32,
            2 => Self::Int64,
            3 => Self::Int96,
            4 => Self::Float,
            5 => Self::Double,
            6 => Self::Bytes,
            7 => Self::FixedBytes(element.int(ELEMENT_TYPE_LENGTH)?),
            _ => return None,
        })
    }

    /// Returns the size of each value in bytes, for fixed-width types.
    pub(super) fn width(self) -> Option<usize> {
        match self {
            Self::Boolean => Some(1),
            Self::Int32 | Self::Float => Some(4),
            Self::Int64 | Self::Double => Some(8),
            Self::Int96 => Some(12),
            Self::FixedBytes(width) => Some(width),
            Self::Bytes => None,
        }
    }

    /// Returns `None` if the value cannot be represented in SQL.
    pub(super) fn value(self, logical_type: LogicalType, bytes: &[u8]) -> Option<Value> {
        match self {
            Self::Boolean => Some(Value::Bool(bytes != [0])),
            Self::Int32 if logical_type == LogicalType::Unsigned => {
                Some(Value::int(u32::from_le_bytes(bytes.try_into().ok()?).into()))
            }
            Self::Int32 => logical_type.of_int(i32::from_le_bytes(bytes.try_into().ok()?).into()),
            Self::Int64 => logical_type.of_int(i64::from_le_bytes(bytes.try_into().ok()?)),
            Self::Int96 => {
                let days = i128::from(i32::from_le_bytes(*bytes.last_chunk()?)) - JULIAN_DAY_OF_1970;
                let nanoseconds = i128::from(i64::from_le_bytes(*bytes.first_chunk()?));
                Timestamp::from_epoch(days * DAY_NANOSECONDS + nanoseconds, 9).map(Value::Timestamp)
            }
            // Convert via the decimal string, so that 0.1 does not become 0.10000000149011612.
            Self::Float => f32::from_le_bytes(bytes.try_into().ok()?)
                .to_string()
                .parse()
                .ok()
                .map(float),
            Self::Double => Some(float(f64::from_le_bytes(bytes.try_into().ok()?))),
            Self::Bytes | Self::FixedBytes(_) => logical_type.of_bytes(bytes),
        }
    }
}

/// A field's type annotation, limited to those that affect its values.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LogicalType {
    Plain,
    Map,
    List,
    Unsigned,
    Decimal { scale: i32 },
    Date,
    Time { fraction_digits: u32 },
    Timestamp { fraction_digits: u32 },
    Uuid,
    Float16,
}

impl LogicalType {
    pub(super) fn of(element: &Struct<'_>) -> Self {
        Self::logical(element).unwrap_or_else(|| match element.int::<u8>(ELEMENT_CONVERTED_TYPE) {
            Some(1 | 2) => Self::Map,
            Some(3) => Self::List,
            Some(5) => Self::Decimal {
                scale: element.int(ELEMENT_SCALE).unwrap_or(0),
            },
            Some(6) => Self::Date,
            Some(7) => Self::Time { fraction_digits: 3 },
            Some(8) => Self::Time { fraction_digits: 6 },
            Some(9) => Self::Timestamp { fraction_digits: 3 },
            Some(10) => Self::Timestamp { fraction_digits: 6 },
            Some(11..=14) => Self::Unsigned,
            _ => Self::Plain,
        })
    }

    fn logical(element: &Struct<'_>) -> Option<Self> {
        let (id, details) = element.child(ELEMENT_LOGICAL_TYPE)?.variant()?;
        let digits = || [3, 6, 9].get(details.child(TIME_UNIT)?.variant()?.0 - 1).copied();
        Some(match id {
            2 => Self::Map,
            3 => Self::List,
            5 => Self::Decimal {
                scale: details.int(DECIMAL_SCALE)?,
            },
            6 => Self::Date,
            7 => Self::Time {
                fraction_digits: digits()?,
            },
            8 => Self::Timestamp {
                fraction_digits: digits()?,
            },
            10 if details.int::<u8>(INTEGER_IS_SIGNED)? == 0 => Self::Unsigned,
            14 => Self::Uuid,
            15 => Self::Float16,
            _ => return None,
        })
    }

    fn of_int(self, int: i64) -> Option<Value> {
        match self {
            Self::Unsigned if int < 0 => Decimal::new(int.cast_unsigned().into(), 0).map(decimal),
            Self::Decimal { scale } => Decimal::new(int.into(), scale).map(decimal),
            Self::Date => Timestamp::from_days(int).map(Value::Timestamp),
            Self::Timestamp { fraction_digits } => {
                Timestamp::from_epoch(int.into(), fraction_digits).map(Value::Timestamp)
            }
            Self::Time { fraction_digits } => {
                let since_midnight =
                    TimeDelta::nanoseconds(int.checked_mul(10_i64.pow(9 - fraction_digits))?);
                Some(Value::Text((NaiveTime::MIN + since_midnight).to_string().into()))
            }
            _ => Some(Value::int(int)),
        }
    }

    fn of_bytes(self, bytes: &[u8]) -> Option<Value> {
        match self {
            Self::Decimal { .. } if bytes.len() > DECIMAL_BYTES_MAX => None,
            Self::Decimal { scale } => {
                let wide = BigInt::from_signed_bytes_be(bytes);
                let narrow = i128::try_from(&wide);
                narrow
                    .map_or_else(
                        |_| Decimal::rounded(&wide, scale),
                        |digits| Decimal::new(digits, scale),
                    )
                    .map(decimal)
            }
            Self::Uuid if bytes.len() == 16 => {
                let groups = [0..4, 4..6, 6..8, 8..10, 10..16].map(|group| hex::encode(&bytes[group]));
                Some(Value::Text(groups.join("-").into()))
            }
            Self::Float16 => Some(float(half(u16::from_le_bytes(bytes.try_into().ok()?)))),
            // Older writers do not annotate their strings.
            _ => Some(Value::Text(match std::str::from_utf8(bytes) {
                Ok(text) => text.into(),
                Err(_) => STANDARD.encode(bytes).into(),
            })),
        }
    }
}

/// Decodes IEEE 754 binary16: a sign bit, 5 exponent bits and 10 fraction bits.
fn half(bits: u16) -> f64 {
    let size = match ((bits >> 10) & 31, bits & 1023) {
        (31, 0) => f64::INFINITY,
        (31, _) => f64::NAN,
        (0, fraction) => f64::from(fraction) * 2_f64.powi(-24),
        (exponent, fraction) => f64::from(1024 + fraction) * 2_f64.powi(i32::from(exponent) - 25),
    };
    if bits >> 15 == 1 { -size } else { size }
}

fn float(float: f64) -> Value {
    Value::Number(Number::Float(float))
}

fn decimal(decimal: Decimal) -> Value {
    Value::Number(Number::Decimal(decimal))
}
