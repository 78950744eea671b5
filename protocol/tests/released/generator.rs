//! Generates seeded random values of any type. It is a serde deserializer that invents whatever the type requests, so new
//! fields and variants are covered without further code.

use serde::de::value::{Error, SeqDeserializer, U32Deserializer};
use serde::de::{
    self, DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use ullage_model::codec::{Versioned, encode};

/// Types such as `SessionCommand` are recursive, so collections and options are empty below this many fields.
const DEPTH_MAX: usize = 12;
/// Only this many of the latest examples are used, because older ones often refer to rows that have changed.
const RECENT_EXAMPLES: usize = 4;
const FORCED_MAX: usize = 6;
/// Tuples of at least this length are byte arrays, such as ids and digests.
const ARRAY_MIN: usize = 16;
const TEXTS: &[&str] = &[
    "a",
    "b",
    "c",
    "/",
    "/",
    "STANDARD",
    "hdd",
    "bucket",
    "key-1",
    "{}",
    "\0",
    "a*b",
    "ullage-user-policy",
    "",
];
/// Lengths that exceed the various limits on texts and on lists.
const LONG_TEXTS: &[usize] = &[300, 600, 1100, 5000, 12_000];
const LONG_LISTS: &[usize] = &[3, 7, 12, 110];
/// Long lists inside long lists would make huge commands.
const LONG_LIST_DEPTH_MAX: usize = 3;
const NUMBERS: &[u64] = &[0, 0, 1, 1, 2, 3, 3600, 60_000, 1 << 20, 1 << 40, u64::MAX];

#[derive(Default)]
pub struct Generator {
    state: u64,
    /// The names of the enclosing fields.
    path: Vec<&'static str>,
    /// If set, values resemble these examples. Otherwise they are distinct and span the range of their type.
    pub examples: Option<Examples>,
    /// Variant indexes to choose first, in reverse order.
    forced: Vec<usize>,
    /// The variant indexes that were chosen for the last value.
    pub chosen: Vec<usize>,
    /// Every variant generated so far, and every field that held a number, a text or a variant.
    pub covered: BTreeSet<(&'static str, &'static str)>,
}

/// Numbers and texts from accepted commands and their replies, which make a generated command likely to be accepted.
#[derive(Default)]
pub struct Examples {
    /// The key is the name of the enclosing field, or empty, and the name of the field.
    by_field: BTreeMap<(String, String), Vec<Value>>,
    /// Numbers from replies, which are mostly new ids.
    pub ids: Vec<u64>,
    /// An encoded session command, for commands that wrap one.
    pub command: Vec<u8>,
    /// The percentage of values that ignore the examples.
    pub noise: usize,
}

impl Examples {
    pub fn learn(&mut self, parent: &str, field: &str, value: &Value) {
        match value {
            Value::Object(fields) => {
                for (name, value) in fields {
                    if name.starts_with(char::is_uppercase) {
                        self.learn(parent, field, value);
                    } else {
                        self.learn(field, name, value);
                    }
                }
            }
            Value::Array(items) => items
                .iter()
                .take(RECENT_EXAMPLES)
                .for_each(|item| self.learn(parent, field, item)),
            Value::String(text) if text.len() >= LONG_TEXTS[0] => {}
            Value::Number(_) | Value::String(_) => {
                for parent in [parent, ""] {
                    self.by_field
                        .entry((parent.to_owned(), field.to_owned()))
                        .or_default()
                        .push(value.clone());
                }
            }
            Value::Null | Value::Bool(_) => {}
        }
    }
}

impl Generator {
    /// Returns `None` if the type rejects the generated content.
    pub fn value<T: de::DeserializeOwned>(&mut self) -> Option<T> {
        self.path.clear();
        self.chosen.clear();
        T::deserialize(self).ok()
    }

    pub fn encoded<T: Versioned>(&mut self) -> Option<Vec<u8>> {
        self.value::<T>().map(|value| encode(&value).to_vec())
    }

    /// Makes the next value, three times out of four, start with the variants of one of the `earlier` values. Uniform choices
    /// would rarely reach deeply nested variants.
    pub fn continue_from(&mut self, earlier: &[Vec<usize>]) {
        self.forced.clear();
        if !earlier.is_empty() && self.below(4) > 0 {
            let variants = &earlier[self.below(earlier.len())];
            let length = self.below(variants.len().min(FORCED_MAX) + 1);
            self.forced.extend(variants[..length].iter().rev());
        }
    }

    pub fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.splitmix64() % bound as u64).unwrap()
    }

    fn splitmix64(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.state ^ (self.state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns the names of the enclosing field and of the current field.
    fn field(&self) -> (&'static str, &'static str) {
        let mut names = self.path.iter().rev().copied();
        let field = names.next().unwrap_or_default();
        (names.next().unwrap_or_default(), field)
    }

    fn example(&mut self, is_suitable: fn(&Value) -> bool) -> Option<Value> {
        let (parent, field) = self.field();
        self.covered.insert((parent, field));
        let (percent, age) = (self.below(100), self.below(RECENT_EXAMPLES));
        let examples = self
            .examples
            .as_ref()
            .filter(|examples| percent >= examples.noise)?;
        let find = |parent: &str| examples.by_field.get(&(parent.to_owned(), field.to_owned()));
        let values = find(parent)
            .or_else(|| find(""))?
            .iter()
            .rev()
            .take(4 * RECENT_EXAMPLES);
        values
            .filter(|value| is_suitable(value))
            .take(age + 1)
            .last()
            .cloned()
    }

    /// The caller truncates the number to its type. A large number detects a type that has become narrower.
    fn number(&mut self) -> u64 {
        if let Some(example) = self.example(Value::is_u64) {
            // Version numbers advance, and limits are interesting at their boundary.
            return example
                .as_u64()
                .unwrap()
                .saturating_add(u64::from(self.below(25) == 0));
        }
        let (small, age) = (self.below(100) as u64, self.below(2 * RECENT_EXAMPLES));
        let (is_heads, common) = (self.below(2) == 0, NUMBERS[self.below(NUMBERS.len())]);
        match &self.examples {
            None if is_heads => u64::MAX - small,
            None => small,
            Some(examples) if is_heads => examples.ids.iter().rev().nth(age).copied().unwrap_or(0),
            Some(_) => common,
        }
    }

    /// Occasionally returns one of `lengths`, unless the value is a sample of a message.
    fn oversize(&mut self, lengths: &[usize]) -> Option<usize> {
        let noise = self.examples.as_ref()?.noise;
        (self.below(1000) < noise).then(|| lengths[self.below(lengths.len())])
    }

    fn text(&mut self) -> String {
        if let Some(length) = self.oversize(LONG_TEXTS) {
            return "x".repeat(length);
        }
        match self.example(Value::is_string) {
            Some(Value::String(text)) => text,
            _ if self.examples.is_some() => TEXTS[self.below(TEXTS.len())].to_owned(),
            _ => format!("t{}", self.below(100)),
        }
    }

    /// Returns the length of a collection, or zero for an absent option.
    fn length(&mut self) -> usize {
        if self.path.len() <= LONG_LIST_DEPTH_MAX
            && let Some(length) = self.oversize(LONG_LISTS)
        {
            return length;
        }
        let lengths: &[usize] = match self.examples {
            _ if self.path.len() > DEPTH_MAX => &[0],
            Some(_) => &[0, 0, 0, 1, 1, 2],
            None => &[0, 1, 1, 1, 2],
        };
        lengths[self.below(lengths.len())]
    }

    fn items(&mut self, left: usize, names: &'static [&'static str]) -> Items<'_> {
        Items {
            generator: self,
            left,
            names,
        }
    }
}

macro_rules! numbers {
    ($($method:ident => $visit:ident: $type:ty),* $(,)?) => {$(
        #[allow(clippy::cast_possible_truncation, clippy::cast_lossless, clippy::unnecessary_cast)]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            visitor.$visit(self.number() as $type)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Generator {
    type Error = Error;

    numbers!(
        deserialize_u8 => visit_u8: u8,
        deserialize_u16 => visit_u16: u16,
        deserialize_u32 => visit_u32: u32,
        deserialize_u64 => visit_u64: u64,
        deserialize_i32 => visit_i32: i32,
        deserialize_i64 => visit_i64: i64,
    );

    fn deserialize_u128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_u128((u128::from(self.number()) << 64) | u128::from(self.number()))
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.covered.insert(self.field());
        visitor.visit_bool(self.below(2) == 0)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_string(self.text())
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match &self.examples {
            Some(examples) if self.field().1 == "command" => visitor.visit_bytes(&examples.command),
            _ => visitor.visit_byte_buf(self.text().into_bytes()),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.length() {
            0 => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let length = self.length();
        visitor.visit_seq(self.items(length, &[]))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let length = self.length();
        visitor.visit_map(self.items(length, &[]))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        if self.examples.is_some() && length >= ARRAY_MIN {
            // There are only two values, so that a later command finds the id that an earlier one has stored.
            let byte = u8::from(self.below(2) == 0);
            return visitor.visit_seq(SeqDeserializer::new(std::iter::repeat_n(byte, length)));
        }
        visitor.visit_seq(self.items(length, &[]))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_seq(self.items(fields.len(), fields))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        if variants.is_empty() {
            return Err(de::Error::custom("the variant is retired"));
        }
        let index = self.forced.pop().unwrap_or_else(|| self.below(variants.len())) % variants.len();
        self.chosen.push(index);
        self.covered.extend([(name, variants[index]), self.field()]);
        visitor.visit_enum(self)
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        panic!("the generator does not support the type of {:?}", self.path)
    }

    serde::forward_to_deserialize_any! { i8 i16 f32 f64 char str bytes identifier ignored_any }
}

impl<'de> EnumAccess<'de> for &mut Generator {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<(T::Value, Self), Error> {
        let index = u32::try_from(*self.chosen.last().unwrap()).unwrap();
        let index: U32Deserializer<Error> = index.into_deserializer();
        Ok((seed.deserialize(index)?, self))
    }
}

impl<'de> VariantAccess<'de> for &mut Generator {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_tuple(length, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_struct("", fields, visitor)
    }
}

/// The remaining elements of a collection, or the remaining fields of a struct.
struct Items<'a> {
    generator: &'a mut Generator,
    left: usize,
    /// Empty unless the items are fields.
    names: &'static [&'static str],
}

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Error> {
        if self.left == 0 {
            return Ok(None);
        }
        let depth = self.generator.path.len();
        self.generator
            .path
            .extend(self.names.iter().rev().nth(self.left - 1));
        self.left -= 1;
        let value = seed.deserialize(&mut *self.generator)?;
        self.generator.path.truncate(depth);
        Ok(Some(value))
    }
}

impl<'de> MapAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_key_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(&mut *self.generator)
    }
}
