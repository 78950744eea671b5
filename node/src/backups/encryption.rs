//! Encrypts the files of a backup, in the format that docs/internals/formats.md specifies.
//!
//! This is the STREAM construction with AES-256-GCM. Each file has its own key, derived from a random salt. A frame's nonce holds
//! its number and whether it is the last one, so frames cannot be reordered or cut off unnoticed.
//!
//! By default, any one of the store's own secrets opens a file (see [`ullage_gateway_core::backup_keys`]). An operator may use a
//! key of their own instead.

use super::store_keys::{Salt, SecretFile, SecretId, SlotKey, StoreKeys};
use anyhow::{Context as _, anyhow};
use aws_lc_rs::aead::{Aad, LessSafeKey, Nonce};
use rand::TryRng as _;
use std::io::{self, Cursor, ErrorKind, Read};
use std::path::Path;
use std::sync::Arc;
use ullage_protocol::aes_gcm::gcm_key;
use ullage_transport::secret_file;
use zeroize::Zeroizing;

/// Earlier releases report a file with this line as created by a newer release.
const FIRST_LINE: &[u8] = b"ullage backup E\n";
/// The same for a file under the store's secrets.
const STORE_FIRST_LINE: &[u8] = b"ullage backup K\n";
const KEY_ID_BYTES: usize = 8;
const SEALED_KEY_BYTES: usize = 32 + 16;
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
        Frames::new(&key)
    }
}

struct Frames {
    key: LessSafeKey,
    count: u64,
}

impl Frames {
    fn new(key: &[u8; 32]) -> Self {
        Self {
            key: gcm_key(key),
            count: 0,
        }
    }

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

    fn open<'a>(&mut self, frame: &'a mut [u8]) -> Option<&'a [u8]> {
        let nonce = self.next_nonce(frame.len() < SEALED_FRAME_BYTES);
        let plaintext = self.key.open_in_place(nonce, Aad::empty(), frame).ok()?;
        Some(plaintext)
    }
}

/// Encrypts one file piece by piece.
pub struct Encryptor {
    frames: Frames,
    /// The store's secrets that open the file.
    pub secrets: Vec<SecretId>,
    /// The start of the file, until it has been returned.
    preamble: Vec<u8>,
    /// Plaintext that does not fill a frame yet.
    pending: Vec<u8>,
}

impl Encryptor {
    /// Encrypts under the operator's key.
    pub fn with_key(key: &BackupKey, salt: &Salt) -> Self {
        Self {
            frames: key.for_file(salt),
            secrets: Vec::new(),
            preamble: [FIRST_LINE, &key.id(), salt].concat(),
            pending: Vec::new(),
        }
    }

    /// Encrypts so that any one of `keys`, which were derived for `salt`, opens the file.
    pub fn with_store_keys(keys: &[SlotKey], salt: &Salt) -> anyhow::Result<Self> {
        let count = u8::try_from(keys.len()).ok().filter(|count| *count > 0);
        let count = count.with_context(|| format!("cannot encrypt a backup under {} keys", keys.len()))?;
        let key = BackupKey(Zeroizing::new(random_bytes()?));
        let mut preamble = [STORE_FIRST_LINE, salt, &[count]].concat();
        for slot in keys {
            preamble.extend(slot.secret);
            preamble.extend(Frames::new(&slot.key).seal(key.0.as_slice())?);
        }
        Ok(Self {
            frames: key.for_file(&preamble),
            secrets: keys.iter().map(|slot| slot.secret).collect(),
            preamble,
            pending: Vec::new(),
        })
    }

    /// Returns the next bytes of the file.
    pub fn update(&mut self, plaintext: &[u8]) -> anyhow::Result<Vec<u8>> {
        let mut output = std::mem::take(&mut self.preamble);
        self.pending.extend_from_slice(plaintext);
        let (whole, rest) = self.pending.as_chunks::<FRAME_BYTES>();
        for frame in whole {
            output.extend(self.frames.seal(frame)?);
        }
        self.pending = rest.to_vec();
        Ok(output)
    }

    /// Returns the end of the file.
    pub fn finish(mut self) -> anyhow::Result<Vec<u8>> {
        let last = self.frames.seal(&self.pending)?;
        Ok([self.preamble, last].concat())
    }
}

pub fn random_bytes() -> anyhow::Result<[u8; 32]> {
    let mut bytes = [0; 32];
    rand::rngs::SysRng
        .try_fill_bytes(&mut bytes)
        .context("cannot get random bytes from the system")?;
    Ok(bytes)
}

/// The keys with which files are read.
#[derive(Clone, Default)]
pub struct Keys {
    /// With this key, an unencrypted file is rejected, because forging one takes only write access to the place. Without it, such
    /// a file is accepted, because earlier releases wrote them by default.
    pub own: Option<BackupKey>,
    pub store: Vec<Arc<dyn StoreKeys>>,
}

impl Keys {
    /// Adds the operator's key, or the store's secrets, in the file at `path`. A file with one bare key counts as both.
    pub fn with_file(mut self, path: &Path) -> anyhow::Result<Self> {
        let secrets = SecretFile::new(path);
        self.own = match BackupKey::read(Some(path)) {
            Err(_) if secrets.has_secrets() => None,
            key => key?,
        };
        self.store.push(Arc::new(secrets));
        Ok(self)
    }
}

#[derive(Debug, thiserror::Error)]
#[error(
    "the backup is encrypted with its own key; set restore_key_file (for `ullage admin backup`, --key-file)"
)]
struct MissingKey;

/// Whether [`decrypt`] failed because it needs the operator's key, and was given none.
pub fn is_missing_key(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<MissingKey>())
}

/// Returns the plaintext of `input`. Damage and a wrong key are reported as [`ErrorKind::InvalidData`].
pub fn decrypt(mut input: Box<dyn Read>, keys: &Keys) -> io::Result<Box<dyn Read>> {
    let first_line = read_up_to(&mut input, FIRST_LINE.len())?;
    let frames = match first_line.as_slice() {
        FIRST_LINE => open_with_key(&mut input, keys.own.as_ref())?,
        STORE_FIRST_LINE => Slots::read(&mut input)?.open(&keys.store)?,
        _ if keys.own.is_some() => {
            return Err(invalid(
                "a key was given, but this file is not encrypted, or its start is damaged; omit the key for an unencrypted backup",
            ));
        }
        _ => return Ok(Box::new(Cursor::new(first_line).chain(input))),
    };
    Ok(Box::new(Decryptor {
        input,
        frames,
        frame: Cursor::default(),
        has_ended: false,
    }))
}

/// Returns the store's secrets that open the file.
pub fn secrets_of(input: &mut dyn Read) -> io::Result<Vec<SecretId>> {
    if read_up_to(input, STORE_FIRST_LINE.len())? != STORE_FIRST_LINE {
        return Ok(Vec::new());
    }
    Ok(Slots::read(input)?
        .slots
        .into_iter()
        .map(|(secret, _)| secret)
        .collect())
}

fn open_with_key(input: &mut dyn Read, key: Option<&BackupKey>) -> io::Result<Frames> {
    let key = key.ok_or_else(|| io::Error::new(ErrorKind::InvalidData, MissingKey))?;
    if key.id() != read_array::<KEY_ID_BYTES>(input)? {
        return Err(invalid(
            "the backup was encrypted with another key; use the key that was configured when it was taken",
        ));
    }
    let salt: Salt = read_array(input)?;
    Ok(key.for_file(&salt))
}

/// The file's key, sealed for each of the store's secrets.
struct Slots {
    salt: Salt,
    slots: Vec<(SecretId, [u8; SEALED_KEY_BYTES])>,
    /// The file up to its first frame. The key of the frames depends on it, so damage to any slot is noticed.
    preamble: Vec<u8>,
}

impl Slots {
    /// Reads what follows the first line.
    fn read(input: &mut dyn Read) -> io::Result<Self> {
        let salt: Salt = read_array(input)?;
        let [count] = read_array::<1>(input)?;
        let mut preamble = [STORE_FIRST_LINE, &salt, &[count]].concat();
        let mut slots = Vec::new();
        for _ in 0..count {
            let secret: SecretId = read_array(input)?;
            let sealed: [u8; SEALED_KEY_BYTES] = read_array(input)?;
            preamble.extend(secret.iter().chain(&sealed));
            slots.push((secret, sealed));
        }
        Ok(Self {
            salt,
            slots,
            preamble,
        })
    }

    fn open(&self, sources: &[Arc<dyn StoreKeys>]) -> io::Result<Frames> {
        for source in sources {
            for slot in source.for_file(&self.salt)? {
                let Some((_, sealed)) = self.slots.iter().find(|(secret, _)| *secret == slot.secret) else {
                    continue;
                };
                let mut sealed = Zeroizing::new(*sealed);
                let opened = Frames::new(&slot.key).open(sealed.as_mut_slice());
                let key = opened.and_then(|key| <[u8; 32]>::try_from(key).ok());
                let key = key.ok_or_else(|| invalid("the start of the backup is damaged"))?;
                return Ok(BackupKey(Zeroizing::new(key)).for_file(&self.preamble));
            }
        }
        Err(invalid(
            "the backup is encrypted under its store's KEK and cluster secret, and neither was found; set restore_key_file (for \
             `ullage admin backup verify`, --key-file) to the secret file or KEK file that the store had when the backup was taken",
        ))
    }
}

fn read_array<const N: usize>(input: &mut dyn Read) -> io::Result<[u8; N]> {
    <[u8; N]>::try_from(read_up_to(input, N)?).map_err(|_| invalid("the backup is truncated"))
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
            let Some(plaintext) = self.frames.open(&mut frame) else {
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
    use super::{BackupKey, Encryptor, FRAME_BYTES, Keys, SEALED_FRAME_BYTES, SecretFile, StoreKeys as _};
    use super::{decrypt, random_bytes, read_up_to};
    use std::io::{self, Cursor};

    fn key() -> BackupKey {
        BackupKey([7; 32].into())
    }

    fn seal(plaintext: &[u8]) -> Vec<u8> {
        let mut encryptor = Encryptor::with_key(&key(), &random_bytes().unwrap());
        let start: Vec<_> = plaintext
            .chunks(50_000)
            .flat_map(|piece| encryptor.update(piece).unwrap())
            .collect();
        [start, encryptor.finish().unwrap()].concat()
    }

    fn open(sealed: &[u8]) -> io::Result<Vec<u8>> {
        let keys = Keys {
            own: Some(key()),
            ..Keys::default()
        };
        open_with(sealed, &keys)
    }

    fn open_with(sealed: &[u8], keys: &Keys) -> io::Result<Vec<u8>> {
        read_up_to(
            &mut decrypt(Box::new(Cursor::new(sealed.to_vec())), keys)?,
            usize::MAX,
        )
    }

    #[test]
    fn either_secret_opens_a_file_and_notices_any_damage() {
        let files = ["kek = 1", "cluster_secret = 2", "kek = 3"].map(|line| {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, format!("{line}{}", "0".repeat(63))).unwrap();
            file
        });
        let salt = random_bytes().unwrap();
        let slots = [&files[0], &files[1]].map(|file| SecretFile::new(file.path()).for_file(&salt).unwrap());
        let mut encryptor = Encryptor::with_store_keys(&slots.concat(), &salt).unwrap();
        let sealed = [encryptor.update(b"names").unwrap(), encryptor.finish().unwrap()].concat();
        let [kek, secret, other] = files
            .each_ref()
            .map(|file| Keys::default().with_file(file.path()).unwrap());
        assert!(open_with(&sealed, &other).is_err());
        for keys in [kek, secret] {
            assert_eq!(open_with(&sealed, &keys).unwrap(), b"names");
            for position in 0..sealed.len() {
                let mut damaged = sealed.clone();
                damaged[position] ^= 1;
                for input in [&damaged[..], &sealed[..position]] {
                    // A file without the first line is passed on as it is, and then fails as a backup.
                    let is_rejected = open_with(input, &keys).ok().is_none_or(|output| output == input);
                    assert!(is_rejected, "byte {position}");
                }
            }
        }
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
