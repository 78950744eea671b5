//! Access tokens: short-lived tokens, signed with this node's key, that authorize one session to perform one
//! action at one vendor.

use crate::error::Error;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::path::Path;
use ullage_files::atomic::AtomicFile;
use ullage_files::whole_file;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::codec;
use ullage_model::ids::{ClusterId, Epoch, SessionId, VendorId};
use ullage_model::limits::ACCESS_TOKEN_TTL_MS;
use ullage_model::signature::PublicKey;
use ullage_protocol::chunk::{ACCESS_TOKEN_CONTEXT, AccessToken, AccessTokenBody, TokenAction};
use ullage_protocol::ed25519::SigningKey;

/// A cached read token is replaced after this time, which is half of its lifetime.
const READ_TOKEN_REUSE_MS: u64 = ACCESS_TOKEN_TTL_MS / 2;
/// The capacity of the read token cache. A full cache is cleared, and tokens are signed again on demand.
const READ_TOKENS_MAX: usize = 262_144;

/// The session and vendor for which a token is issued, and the time of issue.
#[derive(Clone, Copy, Debug)]
pub struct TokenScope {
    pub cluster: ClusterId,
    pub session: SessionId,
    pub vendor: VendorId,
    /// The current cluster time.
    pub now: ClusterTime,
}

#[derive(derive_more::Debug)]
#[debug("AccessTokenSigner {{ issuer: {:?}, .. }}", self.issuer())]
pub struct AccessTokenSigner {
    key: SigningKey,
    read: Mutex<HashMap<(SessionId, VendorId), (ClusterTime, AccessToken)>>,
}

impl AccessTokenSigner {
    /// Loads the key from `directory`, or creates it from `seed` on the first start.
    ///
    /// # Errors
    /// Fails if the key file cannot be read or written, or does not contain a key.
    pub fn open(directory: &Path, seed: [u8; 32]) -> Result<Self, Error> {
        let path = directory.join("grant-key");
        let bytes = match whole_file::read(&path, whole_file::SMALL) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                write_key(&path, &seed)?;
                seed.to_vec()
            }
            Err(error) => return Err(Error::io("read", &path)(error)),
        };
        let bytes: [u8; 32] = bytes
            .try_into()
            .map_err(|_| Error::damaged(&path, "the access token signing key must be 32 bytes long"))?;
        let key = SigningKey::from_seed(&bytes);
        Ok(Self {
            key,
            read: Mutex::default(),
        })
    }

    /// Returns the public key.
    #[must_use]
    pub fn issuer(&self) -> PublicKey {
        self.key.public_key()
    }

    /// Signs a token for `action` that is valid for [`ACCESS_TOKEN_TTL_MS`] from `to.now`.
    #[must_use]
    pub fn sign(&self, to: TokenScope, action: TokenAction) -> AccessToken {
        let TokenScope {
            cluster,
            session,
            vendor,
            now,
        } = to;
        let epoch = Epoch::of(session.0);
        let deadline = now.plus(ACCESS_TOKEN_TTL_MS);
        let body = codec::encode(&AccessTokenBody {
            cluster,
            epoch,
            session,
            vendor,
            action,
            deadline,
        });
        let signature = self.key.sign(&[ACCESS_TOKEN_CONTEXT, &body].concat());
        AccessToken {
            body,
            issuer: self.issuer(),
            signature,
        }
    }

    pub(crate) fn key(&self) -> &SigningKey {
        &self.key
    }

    /// Returns a read token. Each token is cached and reused for half of its lifetime.
    #[must_use]
    pub fn read(&self, to: TokenScope) -> AccessToken {
        let TokenScope {
            session, vendor, now, ..
        } = to;
        let mut signed = self.read.lock();
        if let Some((until, token)) = signed.get(&(session, vendor))
            && *until > now
        {
            return token.clone();
        }
        if signed.len() >= READ_TOKENS_MAX {
            signed.clear();
        }
        let token = self.sign(to, TokenAction::Read);
        signed.insert((session, vendor), (now.plus(READ_TOKEN_REUSE_MS), token.clone()));
        token
    }
}

fn write_key(path: &Path, seed: &[u8; 32]) -> Result<(), Error> {
    let file = AtomicFile::new(path, path.with_extension("new")).private();
    file.write(seed).map_err(Error::io("write", path))
}
