//! TLS towards clients that are no part of the cluster: with a certificate that its operator keeps in PEM files, and that
//! is read again when these change. What services show each other is in [`crate::credentials`].

use crate::network::BoxStream;
use crate::secret_file;
use futures::future::BoxFuture;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::fmt::{self, Display};
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};
use tokio_rustls::TlsAcceptor;
use ullage_model::text;
use zeroize::Zeroizing;

/// Longest file with certificates that is read, in bytes: chains have a few KiB.
const CHAIN_BYTES_MAX: u64 = 1024 * 1024;
/// What keys with a password have in their text, in the two forms that openssl writes.
const LOCKED: [&str; 2] = ["BEGIN ENCRYPTED PRIVATE KEY", "4,ENCRYPTED"];
/// HTTP/1.1, as ALPN calls it.
const HTTP_1: &[u8] = b"http/1.1";

/// Where the certificate and its key are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PemFiles {
    /// The certificate, then those that it hangs from, if any.
    pub certificate: PathBuf,
    /// Its key, which nobody but its owner may read: see [`secret_file`].
    pub key: PathBuf,
}

/// What the files held when they were looked at; the reason, if one could not be read.
type Held = Result<Texts, String>;

#[derive(Clone, PartialEq, Eq)]
struct Texts {
    chain: String,
    key: Zeroizing<String>,
}

/// TLS of HTTP/1.1 servers, versions 1.2 and 1.3. Clones share: a new certificate reaches all connections made afterwards.
#[derive(Clone)]
pub struct PublicTls(Arc<Inner>);

struct Inner {
    files: PemFiles,
    used: Mutex<Used>,
    looked: Mutex<Looked>,
}

/// A certificate in use.
#[derive(Clone)]
struct Used {
    config: Arc<ServerConfig>,
    /// The first second in which it is not valid any more, since 1970.
    expires: i64,
}

/// What the last look at the files found.
struct Looked {
    held: Held,
    /// Whether something came of it: it is used, or was refused.
    settled: bool,
}

/// What came of another look at the files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Look {
    /// Nothing new.
    Same,
    /// Another certificate is in use from now on.
    Replaced,
    /// They have changed to what cannot be used, for this reason. Said once of each change; the certificate stays.
    Refused(String),
}

impl PublicTls {
    /// TLS with what the files hold now.
    ///
    /// # Errors
    /// Which file cannot be used, and why.
    pub fn open(files: PemFiles) -> Result<Self, String> {
        let held = read(&files);
        let used = used(&files, &held)?;
        Ok(Self(Arc::new(Inner {
            files,
            used: Mutex::new(used),
            looked: Mutex::new(Looked { held, settled: true }),
        })))
    }

    /// Looks at the files again, and uses what they hold if it is new. Blocks while it reads.
    #[must_use]
    pub fn look(&self) -> Look {
        let held = read(&self.0.files);
        let mut looked = lock(&self.0.looked);
        let changed = held != looked.held;
        if !changed && looked.settled {
            return Look::Same;
        }
        let fresh = used(&self.0.files, &held).and_then(|fresh| fresh.unless_expired(&self.0.files));
        *looked = Looked {
            held,
            // Two files are not replaced at once: what does not fit may be half of a change, until it is found twice.
            settled: fresh.is_ok() || !changed,
        };
        match fresh {
            Ok(fresh) => {
                *lock(&self.0.used) = fresh;
                Look::Replaced
            }
            Err(_) if changed => Look::Same,
            Err(reason) => Look::Refused(reason),
        }
    }

    /// When the certificate in use ends, in seconds since 1970.
    #[must_use]
    pub fn expires(&self) -> i64 {
        lock(&self.0.used).expires
    }

    /// Whether the certificate in use has ended.
    #[must_use]
    pub fn has_expired(&self) -> bool {
        lock(&self.0.used).has_expired()
    }

    /// The handshake with a client: the stream, and its version of TLS (`1.2`, `1.3`).
    /// However long that takes is for the caller to bound.
    pub fn accept(&self, stream: BoxStream) -> BoxFuture<'static, io::Result<(BoxStream, &'static str)>> {
        let acceptor = TlsAcceptor::from(Arc::clone(&lock(&self.0.used).config));
        Box::pin(async move {
            let stream = acceptor.accept(stream).await?;
            let is_older = stream.get_ref().1.protocol_version() == Some(rustls::ProtocolVersion::TLSv1_2);
            Ok((
                Box::new(stream) as BoxStream,
                if is_older { "1.2" } else { "1.3" },
            ))
        })
    }
}

// Keys stay out of logs.
impl fmt::Debug for PublicTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PublicTls")
            .field("files", &self.0.files)
            .field("expires", &self.expires())
            .finish_non_exhaustive()
    }
}

impl Used {
    fn has_expired(&self) -> bool {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        now.is_ok_and(|now| i64::try_from(now.as_secs()).is_ok_and(|now| now >= self.expires))
    }

    fn unless_expired(self, files: &PemFiles) -> Result<Self, String> {
        if self.has_expired() {
            return Err(refused(&files.certificate, &"the certificate has expired"));
        }
        Ok(self)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn refused(file: &Path, reason: &dyn Display) -> String {
    format!("{}: {reason}", file.display())
}

fn read(files: &PemFiles) -> Held {
    let refused = |reason: &dyn Display| refused(&files.certificate, reason);
    let file = File::open(&files.certificate).map_err(|error| refused(&error))?;
    let mut bytes = Vec::new();
    let read = file.take(CHAIN_BYTES_MAX).read_to_end(&mut bytes);
    read.map_err(|error| refused(&error))?;
    let chain = text::decode(&bytes).map_err(|error| refused(&error))?;
    Ok(Texts {
        chain: chain.into_owned(),
        key: secret_file::read(&files.key)?,
    })
}

/// The certificate in `held`, ready to be used.
fn used(files: &PemFiles, held: &Held) -> Result<Used, String> {
    let texts = held.as_ref().map_err(Clone::clone)?;
    let of_chain = |reason: &dyn Display| refused(&files.certificate, reason);
    let of_key = |reason: &dyn Display| refused(&files.key, reason);
    let chain = CertificateDer::pem_slice_iter(texts.chain.as_bytes())
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| of_chain(&unreadable(&error)))?;
    let first = chain.first();
    let first = first.ok_or_else(|| of_chain(&"it holds no certificate in PEM form"))?;
    let expires = expires(first).map_err(|error| of_chain(&error))?;
    if LOCKED.iter().any(|line| texts.key.contains(line)) {
        return Err(of_key(
            &"the key is locked by a password, which nobody could type here: `openssl pkey` writes it without one",
        ));
    }
    let key = PrivateKeyDer::from_pem_slice(texts.key.as_bytes());
    let key = key.map_err(|error| match error {
        pem::Error::NoItemsFound => of_key(&"it holds no private key in PEM form"),
        error => of_key(&unreadable(&error)),
    })?;
    let mut config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| of_chain(&error))?
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => of_key(&format!(
                "this is not the key of the first certificate in {}",
                files.certificate.display()
            )),
            error => of_key(&error),
        })?;
    config.alpn_protocols = vec![HTTP_1.to_vec()];
    Ok(Used {
        config: Arc::new(config),
        expires,
    })
}

/// The first second in which a certificate is not valid any more, since 1970.
fn expires(certificate: &[u8]) -> Result<i64, impl Display> {
    let parsed = x509_parser::parse_x509_certificate(certificate);
    parsed.map(|(_, parsed)| parsed.validity().not_after.timestamp().saturating_add(1))
}

/// Why PEM cannot be read, without its bytes.
fn unreadable(error: &pem::Error) -> &'static str {
    match error {
        pem::Error::MissingSectionEnd { .. } => "it breaks off in the middle of a PEM section",
        _ => "it is damaged: its PEM cannot be read",
    }
}
