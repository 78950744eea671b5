//! The key-encryption key (KEK): reading its file, deriving its ID and check value, and sealing with it. It
//! protects the data keys of blobs, users' secrets, KMS keys and the previous KEK. No KEK leaves this module
//! unwrapped.
//!
//! `ullage keygen` creates the file with mode 0600. It contains 64 hexadecimal digits, of which the last 12 are its date and the others are random,
//! and a newline; during a rotation it has one line per key. BLAKE3 `derive_key` derives three values from each
//! key, each with its own context: the ID (the first 8 bytes, big-endian), the check value (32 bytes) and the
//! wrapping key (`wrapping.rs`).

mod object_key;
mod wrapping;

pub use object_key::{KmsVersion, ObjectKey};

use crate::environment::Randomness;
use crate::error::Error;
use bytes::Bytes;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use ullage_model::ids::KmsKeyId;
use ullage_model::ids::{BlobId, KekId};
use ullage_model::namespace::encryption::kek::{KekHistory, SwitchKek};
use ullage_model::namespace::encryption::rewrap::Subject;
use ullage_model::namespace::rows::WrappedKey;
use ullage_model::rejection::EncryptionProblem;
use ullage_model::rejection::Rejection;
use ullage_protocol::frames::KEY_BYTES;
use ullage_transport::secret_file;
use wrapping::WrappingKey;
use zeroize::Zeroizing;

const ID_CONTEXT: &str = "Ullage 2026 key-encryption key: id v1";
const CHECK_CONTEXT: &str = "Ullage 2026 key-encryption key: check value v1";
const WRAP_CONTEXT: &str = "Ullage 2026 key-encryption key: wrapping v1";
const DATA_KEY: &[u8] = b"data key";
const SECRET: &[u8] = b"user secret";
const OFFER: &[u8] = b"offer of a release";
const TOKEN: &[u8] = b"session token";
const CURSOR: &[u8] = b"listing cursor";
const KMS_KEY: &[u8] = b"KMS key";
const EARLIER_KEK: &[u8] = b"earlier KEK";

/// Generates a random 32-byte key.
pub(crate) fn generate_key(random: &dyn Randomness) -> Zeroizing<[u8; KEY_BYTES]> {
    let mut key = Zeroizing::new([0; KEY_BYTES]);
    random.fill(key.as_mut_slice());
    key
}

/// A gateway's key-encryption keys. The cluster's current key is used for wrapping, and all of them for
/// unwrapping. Clones share their state.
#[derive(Clone, derive_more::Debug)]
#[debug("Kek({})", self.id())]
pub struct Kek(Arc<KeyRing>);

struct KeyRing {
    /// The keys in the key file. Never empty.
    file_keys: Vec<FileKey>,
    /// The index of the cluster's current key in `file_keys`.
    current: AtomicUsize,
    /// The cluster's previous keys.
    earlier: RwLock<BTreeMap<KekId, WrappingKey>>,
}

struct FileKey {
    id: KekId,
    check_value: Bytes,
    wrapping: WrappingKey,
}

impl FileKey {
    fn new(key: &[u8; KEY_BYTES]) -> Self {
        let id = blake3::derive_key(ID_CONTEXT, key);
        let mut first = [0; 8];
        first.copy_from_slice(&id[..8]);
        Self {
            id: KekId(u64::from_be_bytes(first)),
            check_value: Bytes::copy_from_slice(&blake3::derive_key(CHECK_CONTEXT, key)),
            wrapping: WrappingKey(Zeroizing::new(blake3::derive_key(WRAP_CONTEXT, key))),
        }
    }

    fn seal(&self, purpose: &[u8], bound_to: &[u8], plain: &[u8], random: &dyn Randomness) -> WrappedKey {
        WrappedKey {
            kek: self.id,
            bytes: self.wrapping.seal(purpose, bound_to, plain, random),
        }
    }
}

impl Kek {
    /// Creates a key ring that contains only `key`.
    #[must_use]
    pub fn new(key: &[u8; KEY_BYTES]) -> Self {
        Self::from_keys(vec![FileKey::new(key)])
    }

    fn from_keys(file_keys: Vec<FileKey>) -> Self {
        Self(Arc::new(KeyRing {
            file_keys,
            current: AtomicUsize::new(0),
            earlier: RwLock::default(),
        }))
    }

    /// Reads the keys in `path`.
    ///
    /// # Errors
    /// Fails if the file cannot be read, is readable by users other than its owner, or does not consist of
    /// lines of 64 hexadecimal digits.
    pub fn read(path: &Path) -> Result<Self, Error> {
        let text = secret_file::read_named(path, "kek").map_err(Error::Kek)?;
        Self::from_lines(&text).map_err(|reason| {
            Error::Kek(format!(
                "{}: {reason}. {}",
                path.display(),
                secret_file::REPAIR_ADVICE
            ))
        })
    }

    /// Parses one or more keys of 64 hexadecimal digits, separated and surrounded by whitespace or byte order
    /// marks.
    ///
    /// # Errors
    /// Fails for any other input. The error gives the line number, but never quotes the line.
    pub fn parse(text: &str) -> Result<Self, Error> {
        Self::from_lines(text).map_err(Error::Kek)
    }

    fn from_lines(text: &str) -> Result<Self, String> {
        const EXPECTED_FORMAT: &str = "64 hexadecimal digits";
        let mut file_keys = Vec::new();
        for (number, line) in (1_u64..).zip(text.lines()) {
            // If several files were concatenated, each may have its own byte order mark.
            let fields = line.split(|it: char| it.is_whitespace() || it == '\u{feff}');
            for digits in fields.filter(|field| !field.is_empty()) {
                let mut key = Zeroizing::new([0; KEY_BYTES]);
                hex::decode_to_slice(digits, key.as_mut_slice())
                    .map_err(|_| format!("line {number} is not {EXPECTED_FORMAT}"))?;
                file_keys.push(FileKey::new(&key));
            }
        }
        if file_keys.is_empty() {
            return Err(format!("no key found: expected a line of {EXPECTED_FORMAT}"));
        }
        Ok(Self::from_keys(file_keys))
    }

    /// Returns the ID of the current key.
    #[must_use]
    pub fn id(&self) -> KekId {
        self.current().id
    }

    /// Returns a value that only the correct KEK can produce. It reveals nothing about the key.
    #[must_use]
    pub fn check_value(&self) -> &Bytes {
        &self.current().check_value
    }

    /// Wraps a blob's data key, bound to the blob.
    #[must_use]
    pub fn wrap_data_key(&self, blob: BlobId, key: &[u8; KEY_BYTES], random: &dyn Randomness) -> WrappedKey {
        self.current().seal(DATA_KEY, &blob.to_bytes(), key, random)
    }

    /// Converts a data key from [`Kek::wrap_data_key`] to its stored form: wrapped by the object key, if
    /// there is one, and then by the cluster's current KEK.
    ///
    /// # Errors
    /// The same as [`Kek::unwrap_data_key`].
    pub fn wrap_for_object(
        &self,
        blob: BlobId,
        wrapped: &WrappedKey,
        object: Option<&ObjectKey>,
        random: &dyn Randomness,
    ) -> Result<WrappedKey, Error> {
        match object {
            None if wrapped.kek == self.id() => Ok(wrapped.clone()),
            None => self.rewrap(&Subject::Blob(blob), wrapped, random),
            Some(object) => {
                let key = self.unwrap_data_key(blob, wrapped, None)?;
                let inner = object.0.seal(DATA_KEY, &blob.to_bytes(), key.as_slice(), random);
                Ok(self.current().seal(DATA_KEY, &blob.to_bytes(), &inner, random))
            }
        }
    }

    /// The inverse of [`Kek::wrap_data_key`] and [`Kek::wrap_for_object`].
    ///
    /// # Errors
    /// `CustomerKeyNeeded` if an object key is required but not given. Also fails if the key was wrapped by
    /// other keys or for another blob, or was modified.
    pub fn unwrap_data_key(
        &self,
        blob: BlobId,
        wrapped: &WrappedKey,
        object: Option<&ObjectKey>,
    ) -> Result<Zeroizing<[u8; KEY_BYTES]>, Error> {
        let opened = self.open(DATA_KEY, &blob.to_bytes(), wrapped)?;
        if let Some(key) = WrappingKey::from_slice(&opened) {
            return Ok(key.0);
        }
        let object = object.ok_or(Rejection::Encryption(EncryptionProblem::CustomerKeyNeeded))?;
        let key = object.0.open_key(DATA_KEY, &blob.to_bytes(), &opened);
        key.map(|key| key.0).ok_or_else(|| {
            Error::Kek(format!(
                "cannot unwrap the data key of {blob} with its object's key"
            ))
        })
    }

    /// Seals a user's secret, bound to its access key.
    #[must_use]
    pub fn seal_secret(&self, access_key: &str, secret: &str, random: &dyn Randomness) -> WrappedKey {
        self.current()
            .seal(SECRET, access_key.as_bytes(), secret.as_bytes(), random)
    }

    /// The inverse of [`Kek::seal_secret`]. This also accepts previous KEKs, so `sealed` must come from the
    /// metadata, never from a client.
    ///
    /// # Errors
    /// Fails if the secret was sealed under an unknown KEK or for another access key, or was modified.
    pub fn open_secret(&self, access_key: &str, sealed: &WrappedKey) -> Result<Zeroizing<String>, Error> {
        let opened = self.open(SECRET, access_key.as_bytes(), sealed)?;
        let text = std::str::from_utf8(&opened)
            .map_err(|_| Error::Kek(format!("the secret of {access_key} is not valid UTF-8")))?;
        Ok(Zeroizing::new(text.to_owned()))
    }

    /// Seals a checkout offer, bound to its user and object.
    #[must_use]
    pub fn seal_offer(&self, bound_to: &[u8], offer: &[u8], random: &dyn Randomness) -> Bytes {
        self.current().seal(OFFER, bound_to, offer, random).bytes
    }

    /// The inverse of [`Kek::seal_offer`].
    ///
    /// # Errors
    /// Fails if the offer was not sealed under a key in the key file, was bound to something else, or was
    /// modified.
    pub fn open_offer(&self, bound_to: &[u8], sealed: &Bytes) -> Result<Zeroizing<Vec<u8>>, Error> {
        self.open_from_client(OFFER, bound_to, sealed)
    }

    /// Seals a token that a client keeps, bound to its holder.
    #[must_use]
    pub fn seal_token(&self, bound_to: &[u8], token: &[u8], random: &dyn Randomness) -> Bytes {
        self.current().seal(TOKEN, bound_to, token, random).bytes
    }

    /// The inverse of [`Kek::seal_token`].
    ///
    /// # Errors
    /// Fails if the token was not sealed under a key in the key file, was bound to another holder, or was
    /// modified.
    pub fn open_token(&self, bound_to: &[u8], sealed: &[u8]) -> Result<Zeroizing<Vec<u8>>, Error> {
        self.open_from_client(TOKEN, bound_to, sealed)
    }

    /// Encrypts the position of a listing, which the client may return but must not read.
    pub(crate) fn seal_cursor(&self, bound_to: &[u8], cursor: &[u8], random: &dyn Randomness) -> Bytes {
        self.current().seal(CURSOR, bound_to, cursor, random).bytes
    }

    /// The inverse of [`Kek::seal_cursor`].
    pub(crate) fn open_cursor(&self, bound_to: &[u8], sealed: &[u8]) -> Result<Zeroizing<Vec<u8>>, Error> {
        self.open_from_client(CURSOR, bound_to, sealed)
    }

    /// Generates wrapped key material for a new version of a KMS key.
    pub(crate) fn new_kms_version(&self, key: KmsKeyId, random: &dyn Randomness) -> WrappedKey {
        self.current()
            .seal(KMS_KEY, &key.0, generate_key(random).as_slice(), random)
    }

    /// Unwraps key material from [`Kek::new_kms_version`].
    pub(crate) fn open_kms_version(&self, key: KmsKeyId, material: &WrappedKey) -> Result<KmsVersion, Error> {
        WrappingKey::from_slice(&self.open(KMS_KEY, &key.0, material)?)
            .map(KmsVersion)
            .ok_or_else(decryption_failed)
    }

    /// Includes the next key of a rotation, so that a backup is ready for the switch.
    pub(crate) fn backup_keys<K>(&self, derive: impl Fn(&[u8; 32]) -> K) -> Vec<K> {
        let earlier = self.0.earlier.read();
        let in_use = self
            .0
            .file_keys
            .iter()
            .filter(|key| !earlier.contains_key(&key.id));
        in_use.map(|key| derive(&key.wrapping.0)).collect()
    }

    fn current(&self) -> &FileKey {
        &self.0.file_keys[self.0.current.load(Ordering::Relaxed)]
    }

    fn open(
        &self,
        purpose: &[u8],
        bound_to: &[u8],
        sealed: &WrappedKey,
    ) -> Result<Zeroizing<Vec<u8>>, Error> {
        let open = |key: &WrappingKey| {
            key.open(purpose, bound_to, &sealed.bytes)
                .ok_or_else(decryption_failed)
        };
        if let Some(key_in_file) = self
            .0
            .file_keys
            .iter()
            .find(|key_in_file| key_in_file.id == sealed.kek)
        {
            return open(&key_in_file.wrapping);
        }
        let earlier = self.0.earlier.read();
        let unknown = || {
            Error::Kek(format!(
                "the data is sealed under unknown key {}; the current key is {}",
                sealed.kek,
                self.id()
            ))
        };
        earlier.get(&sealed.kek).ok_or_else(unknown).and_then(open)
    }

    /// Accepts only the keys in the key file. A key that was removed from the file may have leaked, so client
    /// input sealed under it is not trusted.
    fn open_from_client(
        &self,
        purpose: &[u8],
        bound_to: &[u8],
        sealed: &[u8],
    ) -> Result<Zeroizing<Vec<u8>>, Error> {
        self.0
            .file_keys
            .iter()
            .find_map(|key_in_file| key_in_file.wrapping.open(purpose, bound_to, sealed))
            .ok_or_else(decryption_failed)
    }
}

/// KEK rotation.
impl Kek {
    /// Returns the IDs and check values of the keys in the key file.
    pub(crate) fn file_key_checks(&self) -> Vec<(KekId, Bytes)> {
        self.0
            .file_keys
            .iter()
            .map(|key| (key.id, key.check_value.clone()))
            .collect()
    }

    /// Returns the ID of the first key in the file that has never been the cluster's KEK.
    pub(crate) fn next_id(&self) -> Option<KekId> {
        self.next().map(|next| next.id)
    }

    /// Builds the command that makes the next key the cluster's KEK.
    pub(crate) fn switch(&self, random: &dyn Randomness) -> Option<SwitchKek> {
        let (current, next) = (self.current(), self.next()?);
        Some(SwitchKek {
            from: current.id,
            wrapped: next.seal(
                EARLIER_KEK,
                &current.id.0.to_be_bytes(),
                current.wrapping.0.as_slice(),
                random,
            ),
            check_value: next.check_value.clone(),
        })
    }

    /// Switches to the cluster's current KEK for wrapping, and unwraps the previous KEKs so that they can be
    /// used for unwrapping.
    ///
    /// # Errors
    /// `WrongKek` if the key file does not contain the current KEK.
    pub(crate) fn adopt(&self, history: &KekHistory) -> Result<(), Error> {
        let current = self
            .0
            .file_keys
            .iter()
            .position(|key_in_file| key_in_file.id == history.current);
        let current = current.ok_or_else(|| Error::WrongKek(self.id()))?;
        let (mut key, mut opened) = (self.0.file_keys[current].wrapping.clone(), BTreeMap::new());
        for (id, wrapped) in history.earlier.iter().rev() {
            key = key
                .open_key(EARLIER_KEK, &id.0.to_be_bytes(), &wrapped.bytes)
                .ok_or_else(decryption_failed)?;
            opened.insert(*id, key.clone());
        }
        let mut earlier = self.0.earlier.write();
        *earlier = opened;
        self.0.current.store(current, Ordering::Relaxed);
        Ok(())
    }

    /// Rewraps a key with the cluster's current KEK. An inner wrapping by an object key is left unchanged.
    pub(crate) fn rewrap(
        &self,
        subject: &Subject,
        wrapped: &WrappedKey,
        random: &dyn Randomness,
    ) -> Result<WrappedKey, Error> {
        let (purpose, bound_to) = match subject {
            Subject::Blob(blob) => (DATA_KEY, blob.to_bytes().to_vec()),
            Subject::Secret(name) => (SECRET, name.as_bytes().to_vec()),
            Subject::KmsKey(key) => (KMS_KEY, key.0.to_vec()),
        };
        let plain = self.open(purpose, &bound_to, wrapped)?;
        Ok(self.current().seal(purpose, &bound_to, &plain, random))
    }

    fn next(&self) -> Option<&FileKey> {
        let earlier = self.0.earlier.read();
        self.0
            .file_keys
            .iter()
            .find(|key_in_file| key_in_file.id != self.id() && !earlier.contains_key(&key_in_file.id))
    }
}

fn decryption_failed() -> Error {
    Error::Kek("cannot decrypt sealed data: it was modified or sealed with another key".to_owned())
}

#[cfg(test)]
mod tests {
    use crate::environment::SystemRandomness;
    use crate::kek::Kek;
    use bytes::Bytes;
    use std::os::unix::fs::PermissionsExt;
    use ullage_model::ids::{BlobId, SessionId};
    use ullage_protocol::frames::KEY_BYTES;

    fn blob(counter: u64) -> BlobId {
        BlobId {
            session: SessionId(7),
            counter,
        }
    }

    #[test]
    fn data_key_unwraps_only_with_its_blob_and_kek() {
        let kek = Kek::new(&[1; KEY_BYTES]);
        let wrapped = kek.wrap_data_key(blob(1), &[9; KEY_BYTES], &SystemRandomness);
        assert_eq!(
            *kek.unwrap_data_key(blob(1), &wrapped, None).unwrap(),
            [9; KEY_BYTES]
        );
        assert!(kek.unwrap_data_key(blob(2), &wrapped, None).is_err());
        assert!(
            Kek::new(&[2; KEY_BYTES])
                .unwrap_data_key(blob(1), &wrapped, None)
                .is_err()
        );
        for at in 0..wrapped.bytes.len() {
            let mut changed = wrapped.clone();
            let mut bytes = changed.bytes.to_vec();
            bytes[at] ^= 1;
            changed.bytes = Bytes::from(bytes);
            assert!(kek.unwrap_data_key(blob(1), &changed, None).is_err(), "byte {at}");
        }
    }

    #[test]
    fn secrets_are_bound_to_their_access_key() {
        let kek = Kek::new(&[1; KEY_BYTES]);
        let sealed = kek.seal_secret("AKIA1", "very secret", &SystemRandomness);
        assert_eq!(kek.open_secret("AKIA1", &sealed).unwrap().as_str(), "very secret");
        assert!(kek.open_secret("AKIA2", &sealed).is_err());
        let as_key = kek.unwrap_data_key(blob(1), &sealed, None);
        assert!(as_key.is_err(), "a secret must not unwrap as a data key");
    }

    #[test]
    fn rejects_key_file_with_loose_permissions_or_invalid_content() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("kek");
        let mode = |mode| std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
        std::fs::write(&path, format!("{}\n", hex::encode([1; KEY_BYTES]))).unwrap();
        mode(0o600);
        assert_eq!(Kek::read(&path).unwrap().id(), Kek::new(&[1; KEY_BYTES]).id());
        mode(0o660);
        let error = Kek::read(&path).unwrap_err().to_string();
        assert!(error.contains("660"), "{error}");
        mode(0o600);
        std::fs::write(&path, "abc").unwrap();
        assert!(Kek::read(&path).is_err());
    }
}
