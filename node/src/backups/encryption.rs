//! Encrypts the files of a backup, in the format that docs/internals/formats.md specifies.
//!
//! This is the STREAM construction with AES-256-GCM. Each file has its own key, derived from a random salt. A frame's nonce holds
//! its number and whether it is the last one, so frames cannot be reordered or cut off unnoticed.

use anyhow::{Context as _, anyhow};
use aws_lc_rs::aead::{Aad, LessSafeKey, Nonce};
use rand::TryRng as _;
use std::io::{self, Cursor, ErrorKind, Read};
use std::path::Path;
use ullage_protocol::aes_gcm::gcm_key;
use ullage_transport::secret_file;
use zeroize::Zeroizing;

/// Earlier releases report a file with this line as created by a newer release.
const FIRST_LINE: &[u8] = b"ullage backup E\n";
const KEY_ID_BYTES: usize = 8;
const SALT_BYTES: usize = 32;
/// The plaintext size of every frame but the last, which is shorter and may be empty.
const FRAME_BYTES: usize = 64 * 1024;
const SEALED_FRAME_BYTES: usize = FRAME_BYTES + 16;

#[derive(Clone)]
pub struct BackupKey(Zeroizing<[u8; 32]>);

impl BackupKey {
    /// Reads the key if there is a `path`.
    pub fn read(path: Option<&Path>) -> anyhow::Result<Option<Self>> {
        let key = path
            .map(|path| secret_file::read_key(path, "backup_key"))
            .transpose();
        let key =
            key.map_err(|reason| crate::BadConfiguration(format!("cannot read the backup key {reason}")))?;
        Ok(key.map(Self))
    }

    fn id(&self) -> Vec<u8> {
        blake3::derive_key("ullage backup key id v1", &*self.0)[..KEY_ID_BYTES].to_vec()
    }

    fn for_file(&self, salt: &[u8]) -> Frames {
        let material = Zeroizing::new([&self.0[..], salt].concat());
        let key = Zeroizing::new(blake3::derive_key("ullage backup file key v1", &material));
        Frames {
            key: gcm_key(&key),
            count: 0,
        }
    }
}

struct Frames {
    key: LessSafeKey,
    count: u64,
}

impl Frames {
    fn next_nonce(&mut self, is_last: bool) -> Nonce {
        let mut nonce = [0; 12];
        nonce[..8].copy_from_slice(&self.count.to_be_bytes());
        nonce[11] = is_last.into();
        self.count += 1;
        Nonce::assume_unique_for_key(nonce)
    }

    fn seal(&mut self, plaintext: &[u8]) -> anyhow::Result<Vec<u8>> {
        let (nonce, mut frame) = (self.next_nonce(plaintext.len() < FRAME_BYTES), plaintext.to_vec());
        let sealed = self.key.seal_in_place_append_tag(nonce, Aad::empty(), &mut frame);
        sealed.map_err(|_| anyhow!("cannot encrypt the backup"))?;
        Ok(frame)
    }
}

/// Encrypts one file piece by piece. Without a key, it returns its input.
pub struct Encryptor {
    frames: Option<Frames>,
    /// The start of the file, until it has been returned.
    preamble: Vec<u8>,
    /// Plaintext that does not fill a frame yet.
    pending: Vec<u8>,
}

impl Encryptor {
    pub fn new(key: Option<&BackupKey>) -> anyhow::Result<Self> {
        let mut salt = [0; SALT_BYTES];
        rand::rngs::SysRng
            .try_fill_bytes(&mut salt)
            .context("cannot get random bytes from the system")?;
        Ok(Self {
            frames: key.map(|key| key.for_file(&salt)),
            preamble: key.map_or_else(Vec::new, |key| [FIRST_LINE, &key.id(), &salt].concat()),
            pending: Vec::new(),
        })
    }

    /// Returns the next bytes of the file.
    pub fn update(&mut self, plaintext: &[u8]) -> anyhow::Result<Vec<u8>> {
        let Some(frames) = &mut self.frames else {
            return Ok(plaintext.to_vec());
        };
        let mut output = std::mem::take(&mut self.preamble);
        self.pending.extend_from_slice(plaintext);
        let (whole, rest) = self.pending.as_chunks::<FRAME_BYTES>();
        for frame in whole {
            output.extend(frames.seal(frame)?);
        }
        self.pending = rest.to_vec();
        Ok(output)
    }

    /// Returns the end of the file.
    pub fn finish(self) -> anyhow::Result<Vec<u8>> {
        match self.frames {
            Some(mut frames) => Ok([self.preamble, frames.seal(&self.pending)?].concat()),
            None => Ok(Vec::new()),
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the backup is encrypted; set restore_key_file (for `ullage admin backup`, --key-file)")]
struct MissingKey;

/// Whether [`decrypt`] failed because it was given no key.
pub fn is_missing_key(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<MissingKey>())
}

/// Returns the plaintext of `input`. Damage and a wrong key are reported as [`ErrorKind::InvalidData`].
///
/// With a key, an unencrypted file is rejected, because forging one takes only write access to the place.
pub fn decrypt(mut input: Box<dyn Read>, key: Option<&BackupKey>) -> io::Result<Box<dyn Read>> {
    let start = read_up_to(&mut input, FIRST_LINE.len() + KEY_ID_BYTES + SALT_BYTES)?;
    let (rest, key) = match (start.strip_prefix(FIRST_LINE), key) {
        (Some(rest), Some(key)) => (rest, key),
        (None, None) => return Ok(Box::new(Cursor::new(start).chain(input))),
        (Some(_), None) => return Err(io::Error::new(ErrorKind::InvalidData, MissingKey)),
        (None, Some(_)) => {
            return Err(invalid(
                "a key was given, but this file is not encrypted, or its start is damaged",
            ));
        }
    };
    let (id, salt) = rest
        .split_at_checked(KEY_ID_BYTES)
        .ok_or_else(|| invalid("the backup is truncated"))?;
    if id != key.id() {
        return Err(invalid(
            "the backup was encrypted with another key; use the key that was configured when it was taken",
        ));
    }
    Ok(Box::new(Decryptor {
        input,
        frames: key.for_file(salt),
        frame: Cursor::default(),
        has_ended: false,
    }))
}

struct Decryptor {
    input: Box<dyn Read>,
    frames: Frames,
    frame: Cursor<Vec<u8>>,
    has_ended: bool,
}

impl Read for Decryptor {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if !self.has_ended && self.frame.position() == self.frame.get_ref().len() as u64 {
            let mut frame = read_up_to(&mut self.input, SEALED_FRAME_BYTES)?;
            let is_last = frame.len() < SEALED_FRAME_BYTES;
            let nonce = self.frames.next_nonce(is_last);
            let Ok(plaintext) = self.frames.key.open_in_place(nonce, Aad::empty(), &mut frame) else {
                return Err(invalid(&format!(
                    "the backup is damaged or truncated in encrypted frame {}",
                    self.frames.count
                )));
            };
            (self.frame, self.has_ended) = (Cursor::new(plaintext.to_vec()), is_last);
        }
        self.frame.read(into)
    }
}

pub fn read_up_to(input: &mut dyn Read, length: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(length as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn invalid(message: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, message)
}

#[cfg(test)]
mod tests {
    use super::{BackupKey, Encryptor, FRAME_BYTES, SEALED_FRAME_BYTES, decrypt, read_up_to};
    use std::io::{self, Cursor};

    fn key() -> BackupKey {
        BackupKey([7; 32].into())
    }

    fn seal(plaintext: &[u8]) -> Vec<u8> {
        let mut encryptor = Encryptor::new(Some(&key())).unwrap();
        let start: Vec<_> = plaintext
            .chunks(50_000)
            .flat_map(|piece| encryptor.update(piece).unwrap())
            .collect();
        [start, encryptor.finish().unwrap()].concat()
    }

    fn open(sealed: &[u8]) -> io::Result<Vec<u8>> {
        read_up_to(
            &mut decrypt(Box::new(Cursor::new(sealed.to_vec())), Some(&key()))?,
            usize::MAX,
        )
    }

    #[test]
    fn round_trips_at_frame_boundaries() {
        for length in [
            0,
            1,
            FRAME_BYTES - 1,
            FRAME_BYTES,
            FRAME_BYTES + 1,
            2 * FRAME_BYTES,
        ] {
            let plaintext: Vec<u8> = (0..=250).cycle().take(length).collect();
            assert_eq!(open(&seal(&plaintext)).unwrap(), plaintext);
            assert_ne!(seal(&plaintext), seal(&plaintext));
        }
    }

    #[test]
    fn rejects_dropped_and_reordered_frames() {
        let mut sealed = seal(&vec![1; 2 * FRAME_BYTES]);
        let last_frame = sealed.len() - 16;
        assert!(open(&sealed[..last_frame]).is_err());
        sealed[last_frame - 2 * SEALED_FRAME_BYTES..last_frame].rotate_left(SEALED_FRAME_BYTES);
        assert!(open(&sealed).is_err());
    }
}
