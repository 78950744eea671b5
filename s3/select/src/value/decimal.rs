//! Decimal numbers with 38 significant digits, like Amazon's `DECIMAL`. Results are rounded half to even.

use num_bigint::BigInt;
use std::cmp::Ordering;
use std::fmt;

const PRECISION: u32 = 38;
/// Covers more than the range of floats, but is small enough to keep every operation fast.
const SCALE_MAX: u32 = 400;
/// Maximum length of a number that can be parsed.
const TEXT_BYTES_MAX: usize = 2 * SCALE_MAX as usize;

/// The value `digits` × 10^-`scale`. Trailing zeros are preserved, so 1.50 stays 1.50. Operations return
/// `None` if the result is out of range.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Decimal {
    digits: i128,
    scale: i32,
}

impl Decimal {
    pub(crate) fn new(digits: i128, scale: i32) -> Option<Self> {
        if scale.unsigned_abs() > SCALE_MAX {
            None
        } else if digits.unsigned_abs() < const { 10_u128.pow(PRECISION) } {
            Some(Self { digits, scale })
        } else {
            Self::rounded(&digits.into(), scale)
        }
    }

    pub(crate) fn rounded(digits: &BigInt, scale: i32) -> Option<Self> {
        let length = u32::try_from(digits.magnitude().to_string().len()).ok()?;
        let excess = length.saturating_sub(PRECISION);
        let unit = power(excess);
        let mut kept = i128::try_from(digits / &unit).ok()?;
        let twice_rest: BigInt = digits % &unit * 2_u32;
        let to_half = twice_rest.magnitude().cmp(unit.magnitude());
        if to_half.is_gt() || (to_half.is_eq() && kept % 2 != 0) {
            kept += kept.signum();
        }
        Self::new(kept, scale.checked_sub_unsigned(excess)?)
    }

    /// Parses digits with an optional sign and decimal point.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let all = || whole.bytes().chain(fraction.bytes());
        let length = whole.len() + fraction.len();
        if !(1..=TEXT_BYTES_MAX).contains(&length) || !all().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let scale = i32::try_from(fraction.len()).ok()?;
        let positive = if length <= PRECISION as usize {
            Self::new(
                all().fold(0, |sum, byte| sum * 10 + i128::from(byte - b'0')),
                scale,
            )?
        } else {
            Self::rounded(&BigInt::parse_bytes(&all().collect::<Vec<u8>>(), 10)?, scale)?
        };
        Some(if text.starts_with('-') {
            positive.negated()
        } else {
            positive
        })
    }

    pub(crate) fn is_zero(self) -> bool {
        self.digits == 0
    }

    pub(crate) fn negated(self) -> Self {
        Self {
            digits: -self.digits,
            ..self
        }
    }

    pub(crate) fn plus(self, other: Self) -> Option<Self> {
        let scale = self.scale.max(other.scale);
        let both = self.narrow(scale).zip(other.narrow(scale));
        match both.and_then(|(left, right)| left.checked_add(right)) {
            Some(sum) => Self::new(sum, scale),
            None => Self::rounded(&(self.wide(scale) + other.wide(scale)), scale),
        }
    }

    pub(crate) fn times(self, other: Self) -> Option<Self> {
        let scale = self.scale + other.scale;
        match self.digits.checked_mul(other.digits) {
            Some(product) => Self::new(product, scale),
            None => Self::rounded(&(BigInt::from(self.digits) * other.digits), scale),
        }
    }

    /// `divisor` must not be zero.
    pub(crate) fn divided_by(self, divisor: Self) -> Option<Self> {
        // Use enough extra digits that the truncation in the division cannot affect the rounding.
        let extra_digits = 3 * PRECISION + 1;
        let scale = self.scale - divisor.scale;
        let digits = power(extra_digits) * self.digits / divisor.digits;
        let mut quotient = Self::rounded(&digits, scale.checked_add_unsigned(extra_digits)?)?;
        while quotient.scale > scale.max(0) && quotient.digits % 10 == 0 {
            quotient.digits /= 10;
            quotient.scale -= 1;
        }
        Some(quotient)
    }

    /// `divisor` must not be zero.
    pub(crate) fn remainder(self, divisor: Self) -> Option<Self> {
        let scale = self.scale.max(divisor.scale);
        Self::rounded(&(self.wide(scale) % divisor.wide(scale)), scale)
    }

    pub(crate) fn compare(self, other: Self) -> Ordering {
        let scale = self.scale.max(other.scale);
        match self.narrow(scale).zip(other.narrow(scale)) {
            Some((left, right)) => left.cmp(&right),
            None => self.wide(scale).cmp(&other.wide(scale)),
        }
    }

    /// Truncates the fractional part.
    pub(crate) fn to_int(self) -> Option<i64> {
        let whole = match u32::try_from(self.scale) {
            Ok(scale) => 10_i128.checked_pow(scale).map_or(0, |unit| self.digits / unit),
            Err(_) => self.narrow(0)?,
        };
        i64::try_from(whole).ok()
    }

    /// Returns the nearest float.
    pub(crate) fn to_float(self) -> f64 {
        format!("{}e{}", self.digits, -self.scale)
            .parse()
            .unwrap_or(f64::NAN)
    }

    /// Returns the digits rescaled to `scale`, which must be at least the current scale, or `None` on
    /// overflow.
    fn narrow(self, scale: i32) -> Option<i128> {
        self.digits
            .checked_mul(10_i128.checked_pow(scale.abs_diff(self.scale))?)
    }

    fn wide(self, scale: i32) -> BigInt {
        power(scale.abs_diff(self.scale)) * self.digits
    }
}

fn power(exponent: u32) -> BigInt {
    BigInt::from(10_u32).pow(exponent)
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let places = self.scale.unsigned_abs() as usize;
        if self.scale <= 0 {
            let zeros = if self.is_zero() { 0 } else { places };
            return write!(f, "{}{}", self.digits, "0".repeat(zeros));
        }
        let digits = format!("{:0width$}", self.digits.unsigned_abs(), width = places + 1);
        let (whole, fraction) = digits.split_at(digits.len() - places);
        write!(f, "{}{whole}.{fraction}", if self.digits < 0 { "-" } else { "" })
    }
}
