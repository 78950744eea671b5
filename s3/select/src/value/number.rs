//! Arithmetic. The result is an integer if both operands are integers, a float if either is a float, and a
//! decimal otherwise.

use super::decimal::Decimal;
use crate::{Code, Result};
use std::cmp::Ordering;
use std::fmt;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Number {
    Int(i64),
    Decimal(Decimal),
    Float(f64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

impl Number {
    /// Parses a number as a float if it has an exponent, as an integer if possible, and as a decimal
    /// otherwise.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        if let Ok(int) = text.parse() {
            return Some(Self::Int(int));
        }
        let float = || text.parse::<f64>().ok().filter(|float| float.is_finite());
        Decimal::parse(text)
            .map(Self::Decimal)
            .or_else(|| float().map(Self::Float))
    }

    pub(crate) fn is_zero(self) -> bool {
        match self {
            Self::Int(int) => int == 0,
            Self::Decimal(decimal) => decimal.is_zero(),
            Self::Float(float) => float == 0.0,
        }
    }

    /// Truncates the fractional part.
    pub(crate) fn to_int(self) -> Option<i64> {
        match self {
            Self::Int(int) => Some(int),
            other => other.to_decimal()?.to_int(),
        }
    }

    pub(crate) fn to_decimal(self) -> Option<Decimal> {
        match self {
            Self::Int(int) => Decimal::new(int.into(), 0),
            Self::Decimal(decimal) => Some(decimal),
            Self::Float(float) => Decimal::parse(&float.to_string()),
        }
    }

    pub(crate) fn to_float(self) -> f64 {
        match self {
            Self::Int(int) => int as f64,
            Self::Decimal(decimal) => decimal.to_float(),
            Self::Float(float) => float,
        }
    }

    /// Returns `None` if either number is NaN.
    pub(crate) fn compare(self, other: Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Int(left), Self::Int(right)) => Some(left.cmp(&right)),
            (Self::Float(_), _) | (_, Self::Float(_)) => self.to_float().partial_cmp(&other.to_float()),
            _ => Some(self.to_decimal()?.compare(other.to_decimal()?)),
        }
    }
}

impl Arithmetic {
    pub(crate) fn apply(self, left: Number, right: Number) -> Result<Number> {
        if matches!(self, Self::Divide | Self::Remainder) && right.is_zero() {
            return Err(Code::EvaluatorInvalidArguments
                .error("Division by zero. Divide by NULLIF(divisor, 0) to get NULL instead."));
        }
        let result = match (left, right) {
            (Number::Int(left), Number::Int(right)) => self.apply_to_ints(left, right).map(Number::Int),
            (Number::Float(_), _) | (_, Number::Float(_)) => Some(Number::Float(
                self.apply_to_floats(left.to_float(), right.to_float()),
            )),
            _ => {
                let both = left.to_decimal().zip(right.to_decimal());
                both.and_then(|(left, right)| self.apply_to_decimals(left, right))
                    .map(Number::Decimal)
            }
        };
        result.ok_or_else(|| {
            Code::IntegerOverflow.error(format!(
                "The result of the operation on {left} and {right} is out of range. Cast one of them to DECIMAL or FLOAT."
            ))
        })
    }

    fn apply_to_ints(self, left: i64, right: i64) -> Option<i64> {
        match self {
            Self::Add => left.checked_add(right),
            Self::Subtract => left.checked_sub(right),
            Self::Multiply => left.checked_mul(right),
            Self::Divide => left.checked_div(right),
            Self::Remainder => Some(left.wrapping_rem(right)),
        }
    }

    fn apply_to_floats(self, left: f64, right: f64) -> f64 {
        match self {
            Self::Add => left + right,
            Self::Subtract => left - right,
            Self::Multiply => left * right,
            Self::Divide => left / right,
            Self::Remainder => left % right,
        }
    }

    fn apply_to_decimals(self, left: Decimal, right: Decimal) -> Option<Decimal> {
        match self {
            Self::Add => left.plus(right),
            Self::Subtract => left.plus(right.negated()),
            Self::Multiply => left.times(right),
            Self::Divide => left.divided_by(right),
            Self::Remainder => left.remainder(right),
        }
    }
}

impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Int(int) => write!(f, "{int}"),
            Self::Decimal(decimal) => write!(f, "{decimal}"),
            // `Debug` prints the shortest digits that round-trip, with an exponent for very large or small
            // values.
            Self::Float(float) => write!(f, "{float:?}"),
        }
    }
}
