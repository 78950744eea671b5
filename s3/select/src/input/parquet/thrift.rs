//! Thrift's compact protocol, which encodes footers and page headers. The parser does not allocate: nested
//! values are validated and kept as byte slices until they are accessed. Functions return `None` for absent,
//! corrupt or truncated data.

/// Parquet's own structs are nested fewer than ten levels deep.
const DEPTH_MAX: usize = 16;
/// The highest field ID that this reader needs.
const FIELD_ID_MAX: usize = 15;

const TRUE: u8 = 1;
const FALSE: u8 = 2;
const BYTE: u8 = 3;
const I16: u8 = 4;
const I64: u8 = 6;
const DOUBLE: u8 = 7;
const BINARY: u8 = 8;
const LIST: u8 = 9;
const SET: u8 = 10;
const STRUCT: u8 = 12;

#[derive(Clone, Copy, Default)]
enum Item<'a> {
    #[default]
    Other,
    /// Also used for booleans.
    Int(i64),
    Binary(&'a [u8]),
    Struct(&'a [u8]),
    Structs(&'a [u8]),
}

/// The fields of a struct, indexed by ID.
#[derive(Default)]
pub(super) struct Struct<'a>([Item<'a>; FIELD_ID_MAX + 1]);

impl<'a> Struct<'a> {
    pub(super) fn read(bytes: &mut &'a [u8]) -> Option<Self> {
        Self::read_at(bytes, 0)
    }

    fn read_at(bytes: &mut &'a [u8], depth: usize) -> Option<Self> {
        let (mut fields, mut id) = (Self::default(), 0_i64);
        loop {
            let head = *bytes.split_off_first()?;
            id = match head >> 4 {
                _ if head == 0 => return Some(fields),
                0 => zigzag(bytes)?,
                delta => id.checked_add(delta.into())?,
            };
            let item = item(bytes, head & 15, depth + 1)?;
            if let Some(field) = usize::try_from(id).ok().and_then(|id| fields.0.get_mut(id)) {
                *field = item;
            }
        }
    }

    pub(super) fn int<T: TryFrom<i64>>(&self, id: usize) -> Option<T> {
        match self.0[id] {
            Item::Int(int) => int.try_into().ok(),
            _ => None,
        }
    }

    pub(super) fn text(&self, id: usize) -> Option<&'a str> {
        match self.0[id] {
            Item::Binary(bytes) => std::str::from_utf8(bytes).ok(),
            _ => None,
        }
    }

    pub(super) fn child(&self, id: usize) -> Option<Self> {
        match self.0[id] {
            Item::Struct(mut bytes) => Self::read(&mut bytes),
            _ => None,
        }
    }

    /// Returns the ID and content of the field that is set in a union.
    pub(super) fn variant(&self) -> Option<(usize, Self)> {
        (1..=FIELD_ID_MAX).find_map(|id| Some((id, self.child(id)?)))
    }

    pub(super) fn list(&self, id: usize) -> Option<Structs<'a>> {
        match self.0[id] {
            Item::Structs(bytes) => Some(Structs(bytes)),
            _ => None,
        }
    }
}

/// A list of structs that have all been validated.
#[derive(Clone)]
pub(super) struct Structs<'a>(&'a [u8]);

impl<'a> Iterator for Structs<'a> {
    type Item = Struct<'a>;

    fn next(&mut self) -> Option<Struct<'a>> {
        Struct::read(&mut self.0)
    }
}

fn item<'a>(bytes: &mut &'a [u8], kind: u8, depth: usize) -> Option<Item<'a>> {
    Some(match kind {
        _ if depth > DEPTH_MAX => return None,
        TRUE | FALSE => Item::Int((kind == TRUE).into()),
        BYTE => Item::Int((*bytes.split_off_first()?).into()),
        I16..=I64 => Item::Int(zigzag(bytes)?),
        DOUBLE => bytes.split_off(..8).map(|_| Item::Other)?,
        BINARY => {
            let length = length(bytes)?;
            Item::Binary(bytes.split_off(..length)?)
        }
        LIST | SET => {
            let head = *bytes.split_off_first()?;
            let count = if head >> 4 == 15 {
                length(bytes)?
            } else {
                usize::from(head >> 4)
            };
            // Booleans take one byte in a list, so every item consumes input and a bogus count fails at the
            // end of the data.
            let (kind, all) = ((head & 15).max(BYTE), *bytes);
            for _ in 0..count {
                item(bytes, kind, depth + 1)?;
            }
            if kind == STRUCT || count == 0 {
                Item::Structs(&all[..all.len() - bytes.len()])
            } else {
                Item::Other
            }
        }
        STRUCT => {
            let all = *bytes;
            Struct::read_at(bytes, depth)?;
            Item::Struct(all)
        }
        _ => return None,
    })
}

/// Reads a varint: seven bits per byte, least significant first.
fn varint(bytes: &mut impl bytes::Buf) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = bytes.try_get_u8().ok()?;
        number |= u64::from(byte & 0x7F) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

pub(super) fn length(bytes: &mut impl bytes::Buf) -> Option<usize> {
    varint(bytes)?.try_into().ok()
}

pub(super) fn zigzag(bytes: &mut impl bytes::Buf) -> Option<i64> {
    varint(bytes).map(|number| (number >> 1).cast_signed() ^ -(number & 1).cast_signed())
}
