//! The format of a backup file on a vendor, as docs/internals/formats.md specifies it: a preamble, followed by records.
//!
//! Each file has its own random key, which unwraps only under the file's name. A record's nonce is its offset. Records can
//! therefore be neither reordered nor moved to another file, and a file cannot be renamed.

use super::{BackupKeys, WrappingKey};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use bytes::Bytes;
use std::io;
use ullage_protocol::vendor_backup::BackupName;
use zeroize::Zeroizing;

/// The size limit of a record as it is stored.
pub const RECORD_BYTES_MAX: usize = 1024 * 1024;
/// The plaintext of a record of that size.
pub const RECORD_PLAINTEXT_BYTES: usize = RECORD_BYTES_MAX - HEAD_BYTES - TAG_BYTES;
/// No preamble is longer, even with the most keys.
pub(super) const PREAMBLE_BYTES_MAX: u32 = 2048;
const FIRST_LINE: &[u8] = b"ullage vendor backup 1\n";
const TAG_BYTES: usize = 16;
/// A record's head is its stored length, plus [`ENDS_MESSAGE`].
const HEAD_BYTES: usize = 4;
const ENDS_MESSAGE: u32 = 1 << 31;
/// The ID of a wrapping key, and the file's key encrypted under it.
const SLOT_BYTES: usize = 8 + 32 + TAG_BYTES;

/// Encrypts one file. It never uses an offset twice, so everything that it returns must be stored, or the file abandoned.
#[derive(Debug)]
pub struct FileSealer {
    key: FileKey,
    length: u64,
}

impl FileSealer {
    /// Starts a file, and returns its preamble. The backup of its incarnation has so far reached `stored_index`.
    ///
    /// # Errors
    /// Fails if `keys` has no key to write with.
    pub fn create(
        keys: &BackupKeys,
        name: &BackupName,
        stored_index: u64,
        random: [u8; 32],
    ) -> io::Result<(Self, Bytes)> {
        let count = u8::try_from(keys.current.len()).ok().filter(|count| *count > 0);
        let count = count.ok_or_else(|| io::Error::other("no key is configured for the backup"))?;
        let salt = blake3::derive_key("ullage vendor backup salt v1", &random);
        let mut preamble = [FIRST_LINE, &salt, &[count]].concat();
        for key in &keys.current {
            preamble.extend(key.id().to_be_bytes());
            preamble.extend(encrypt(&slot_key(key, &salt, name), 0, &[], &random)?);
        }
        let mut key = FileKey {
            secret: random.into(),
            key_ids: keys.ids(),
            earlier: keys.to_pass_on(),
            stored_index,
            is_inherited: false,
            preamble: Bytes::new(),
        };
        let mut content = Zeroizing::new(blake3::hash(&preamble).as_bytes().to_vec());
        content.extend(stored_index.to_be_bytes());
        content.extend(key.earlier.iter().flat_map(|key| *key.0));
        let record = key.seal_record(preamble.len() as u64, &content, true)?;
        preamble.extend_from_slice(&record);
        let preamble = Bytes::from(preamble);
        key.preamble = preamble.clone();
        let length = preamble.len() as u64;
        Ok((Self { key, length }, preamble))
    }

    /// Returns the next records. A *message* is a whole full backup, or one log segment.
    pub fn seal(&mut self, mut plaintext: &[u8], ends_message: bool) -> io::Result<Vec<Bytes>> {
        let mut records = Vec::new();
        loop {
            let (part, rest) = plaintext.split_at(plaintext.len().min(RECORD_PLAINTEXT_BYTES));
            let record = self
                .key
                .seal_record(self.length, part, ends_message && rest.is_empty())?;
            self.length += record.len() as u64;
            records.push(record);
            if rest.is_empty() {
                return Ok(records);
            }
            plaintext = rest;
        }
    }

    /// Returns the length of the file, including its preamble.
    #[must_use]
    pub fn length(&self) -> u64 {
        self.length
    }

    #[must_use]
    pub fn key(&self) -> &FileKey {
        &self.key
    }
}

/// An authentic record.
#[derive(Clone, Debug)]
pub struct Record {
    /// The bytes that vendors store.
    pub sealed: Bytes,
    pub plaintext: Bytes,
    pub ends_message: bool,
}

/// The content of an authentic preamble.
#[derive(Clone, derive_more::Debug)]
#[debug("FileKey {{ key_ids: {key_ids:?}, .. }}")]
pub struct FileKey {
    secret: Zeroizing<[u8; 32]>,
    key_ids: Vec<u64>,
    /// The wrapping keys that the file passes on.
    pub(super) earlier: Vec<WrappingKey>,
    /// The log index that the backup had reached when the file was created.
    pub(super) stored_index: u64,
    /// No configured key opens the file, so a holder of a retired secret could have written it.
    pub(super) is_inherited: bool,
    pub(super) preamble: Bytes,
}

impl FileKey {
    /// Opens the preamble at the start of `bytes`. Returns `None` if it is damaged, or belongs to another name or secret.
    #[must_use]
    pub fn open(keys: &BackupKeys, name: &BackupName, bytes: &Bytes) -> Option<Self> {
        let (salt, rest) = bytes.strip_prefix(FIRST_LINE)?.split_first_chunk::<32>()?;
        let (count, rest) = rest.split_first()?;
        let (slots, rest) = rest.split_at_checked(usize::from(*count) * SLOT_BYTES)?;
        let slots: Vec<(u64, &[u8])> = slots
            .chunks(SLOT_BYTES)
            .filter_map(|slot| slot.split_first_chunk())
            .map(|(id, wrapped)| (u64::from_be_bytes(*id), wrapped))
            .collect();
        let unwrap = |key: &WrappingKey| {
            let wanted = key.id();
            let (_, wrapped) = slots.iter().find(|(id, _)| *id == wanted)?;
            <[u8; 32]>::try_from(decrypt(&slot_key(key, salt, name), 0, &[], wrapped)?).ok()
        };
        let configured = keys.configured().find_map(unwrap);
        let mut key = Self {
            secret: configured
                .or_else(|| keys.inherited.iter().find_map(unwrap))?
                .into(),
            key_ids: slots.iter().map(|(id, _)| *id).collect(),
            earlier: Vec::new(),
            stored_index: 0,
            is_inherited: configured.is_none(),
            preamble: Bytes::new(),
        };
        let offset = bytes.len() - rest.len();
        let record = key.open_record(offset as u64, &bytes.slice(offset..))?;
        let content = record
            .plaintext
            .strip_prefix(blake3::hash(&bytes[..offset]).as_bytes())?;
        let (stored_index, earlier) = content.split_first_chunk()?;
        key.stored_index = u64::from_be_bytes(*stored_index);
        key.earlier = earlier
            .as_chunks::<32>()
            .0
            .iter()
            .map(|key| WrappingKey((*key).into()))
            .collect();
        key.preamble = bytes.slice(..offset + record.sealed.len());
        Some(key)
    }

    /// Returns the IDs of the keys under which the file is wrapped, newest first.
    #[must_use]
    pub fn key_ids(&self) -> &[u64] {
        &self.key_ids
    }

    /// Opens the first record in `bytes`, which start at `offset` in the file. Returns `None` unless it is whole and authentic.
    #[must_use]
    pub fn open_record(&self, offset: u64, bytes: &Bytes) -> Option<Record> {
        let length = record_length(bytes)?;
        let (head, ciphertext) = bytes.get(..length)?.split_first_chunk::<HEAD_BYTES>()?;
        Some(Record {
            plaintext: decrypt(&self.secret, offset, head, ciphertext)?.into(),
            sealed: bytes.slice(..length),
            ends_message: u32::from_be_bytes(*head) & ENDS_MESSAGE != 0,
        })
    }

    fn seal_record(&self, offset: u64, plaintext: &[u8], ends_message: bool) -> io::Result<Bytes> {
        let length = u32::try_from(HEAD_BYTES + plaintext.len() + TAG_BYTES).map_err(io::Error::other)?;
        let head = (length | if ends_message { ENDS_MESSAGE } else { 0 }).to_be_bytes();
        encrypt(&self.secret, offset, &head, plaintext).map(Bytes::from)
    }
}

/// Whether `bytes` could be the first part of a record.
pub(super) fn is_partial_record(bytes: &[u8]) -> bool {
    record_length(bytes).is_none_or(|length| bytes.len() < length && length <= RECORD_BYTES_MAX)
}

fn record_length(bytes: &[u8]) -> Option<usize> {
    Some((u32::from_be_bytes(*bytes.first_chunk()?) & !ENDS_MESSAGE) as usize)
}

fn slot_key(key: &WrappingKey, salt: &[u8; 32], name: &BackupName) -> [u8; 32] {
    key.hasher(b"wrap")
        .update(salt)
        .update(name.to_string().as_bytes())
        .finalize()
        .into()
}

/// Returns `head`, followed by the ciphertext and its tag.
pub fn encrypt(key: &[u8; 32], offset: u64, head: &[u8], plaintext: &[u8]) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(head.len() + plaintext.len() + TAG_BYTES);
    bytes.extend_from_slice(head);
    bytes.extend_from_slice(plaintext);
    let content = &mut bytes[head.len()..];
    let tag = UnboundKey::new(&AES_256_GCM, key)
        .and_then(|key| {
            LessSafeKey::new(key).seal_in_place_separate_tag(nonce(offset), Aad::from(head), content)
        })
        .map_err(|_| io::Error::other("cannot encrypt the backup"))?;
    bytes.extend_from_slice(tag.as_ref());
    Ok(bytes)
}

pub fn decrypt(key: &[u8; 32], offset: u64, head: &[u8], ciphertext: &[u8]) -> Option<Vec<u8>> {
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).ok()?);
    let mut bytes = ciphertext.to_vec();
    let length = key
        .open_in_place(nonce(offset), Aad::from(head), &mut bytes)
        .ok()?
        .len();
    bytes.truncate(length);
    Some(bytes)
}

fn nonce(offset: u64) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[NONCE_LEN - 8..].copy_from_slice(&offset.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}
