//! TLS for clients outside the cluster. The operator provides the certificate in PEM files, which are
//! reloaded when they change. TLS between services is in [`crate::credentials`].

use crate::network::BoxStream;
use crate::secret_file;
use crate::tls;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use tokio_rustls::TlsAcceptor;
use ullage_files::whole_file;
use x509_parser::extensions::GeneralName;
use zeroize::Zeroizing;

/// Markers of a password-protected key, in the two formats that OpenSSL writes.
const ENCRYPTED_KEY_MARKERS: [&str; 2] = ["BEGIN ENCRYPTED PRIVATE KEY", "4,ENCRYPTED"];
/// The ALPN identifier of HTTP/1.1.
pub(crate) const HTTP_1: &[u8] = b"http/1.1";

/// The paths of the certificate and its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PemFiles {
    /// The leaf certificate, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// The private key, which must be readable only by its owner: see [`secret_file`].
    pub key: PathBuf,
}

/// The contents of the files, or the reason why one of them could not be read.
type PemReadResult = Result<PemContents, String>;

#[derive(Clone, PartialEq, Eq)]
struct PemContents {
    chain: String,
    key: Zeroizing<String>,
}

/// TLS 1.2 and 1.3 for HTTP/1.1 servers. Clones share state, so a new certificate applies to all connections
/// accepted afterwards.
#[derive(Clone, derive_more::Debug)]
// Keeps the keys out of logs.
#[debug("PublicTls {{ files: {:?}, expires: {}, .. }}", _0.files, self.expires())]
pub struct PublicTls(Arc<Inner>);

struct Inner {
    files: PemFiles,
    active: Mutex<ActiveCertificate>,
    last_read: Mutex<LastRead>,
}

#[derive(Clone)]
struct ActiveCertificate {
    config: Arc<ServerConfig>,
    /// The first second in which the certificate is invalid, since the Unix epoch.
    expires: i64,
    dns_names: Arc<[String]>,
}

/// The result of the last read of the files.
struct LastRead {
    contents: PemReadResult,
    /// Whether these contents have been either put into use or reported as invalid.
    is_handled: bool,
}

/// The outcome of [`PublicTls::reload`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReloadOutcome {
    /// There is nothing to report.
    Unchanged,
    /// A new certificate is now in use.
    Replaced,
    /// The new contents are invalid for this reason, and the previous certificate stays in use. Reported once
    /// per change.
    Rejected(String),
}

impl PublicTls {
    /// Loads the certificate and key from the files.
    ///
    /// # Errors
    /// A message that names the unusable file and the reason.
    pub fn open(files: PemFiles) -> Result<Self, String> {
        let contents = read(&files);
        let active = load_certificate(&files, &contents)?;
        Ok(Self(Arc::new(Inner {
            files,
            active: Mutex::new(active),
            last_read: Mutex::new(LastRead {
                contents,
                is_handled: true,
            }),
        })))
    }

    /// Reads the files again, and switches to their contents if they have changed. Blocks while it reads.
    #[must_use]
    pub fn reload(&self) -> ReloadOutcome {
        let contents = read(&self.0.files);
        let mut last_read = self.0.last_read.lock();
        let changed = contents != last_read.contents;
        if !changed && last_read.is_handled {
            return ReloadOutcome::Unchanged;
        }
        let loaded = load_certificate(&self.0.files, &contents)
            .and_then(|loaded| loaded.unless_expired(&self.0.files));
        *last_read = LastRead {
            contents,
            // The two files are not replaced atomically, so invalid contents may be a half-finished update.
            // They are reported only when they have been read twice.
            is_handled: loaded.is_ok() || !changed,
        };
        match loaded {
            Ok(loaded) => {
                *self.0.active.lock() = loaded;
                ReloadOutcome::Replaced
            }
            Err(_) if changed => ReloadOutcome::Unchanged,
            Err(reason) => ReloadOutcome::Rejected(reason),
        }
    }

    /// Returns when the current certificate expires, in seconds since the Unix epoch.
    #[must_use]
    pub fn expires(&self) -> i64 {
        self.0.active.lock().expires
    }

    /// Returns the DNS names of the current certificate, in lower case.
    #[must_use]
    pub fn dns_names(&self) -> Arc<[String]> {
        Arc::clone(&self.0.active.lock().dns_names)
    }

    #[must_use]
    pub fn has_expired(&self) -> bool {
        self.0.active.lock().has_expired()
    }

    /// Performs the handshake with a client. Returns the stream and its TLS version (`1.2` or `1.3`). The
    /// caller must apply a timeout.
    pub fn accept(&self, stream: BoxStream) -> BoxFuture<'static, io::Result<(BoxStream, &'static str)>> {
        let acceptor = TlsAcceptor::from(Arc::clone(&self.0.active.lock().config));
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

impl ActiveCertificate {
    fn has_expired(&self) -> bool {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        now.is_ok_and(|now| i64::try_from(now.as_secs()).is_ok_and(|now| now >= self.expires))
    }

    fn unless_expired(self, files: &PemFiles) -> Result<Self, String> {
        if self.has_expired() {
            return Err(file_error(&files.certificate, &"the certificate has expired"));
        }
        Ok(self)
    }
}

fn file_error(file: &Path, reason: &dyn Display) -> String {
    format!("{}: {reason}", file.display())
}

fn read(files: &PemFiles) -> PemReadResult {
    Ok(PemContents {
        chain: whole_file::read_text(&files.certificate, whole_file::SMALL)
            .map_err(|error| file_error(&files.certificate, &error))?,
        key: secret_file::read(&files.key)?,
    })
}

/// Parses the file contents and builds the TLS configuration.
fn load_certificate(files: &PemFiles, contents: &PemReadResult) -> Result<ActiveCertificate, String> {
    let texts = contents.as_ref().map_err(Clone::clone)?;
    let chain_error = |reason: &dyn Display| file_error(&files.certificate, reason);
    let key_error = |reason: &dyn Display| file_error(&files.key, reason);
    let chain = CertificateDer::pem_slice_iter(normalized_pem(&texts.chain).as_bytes())
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| chain_error(&describe_pem_error(&error)))?;
    let first = chain.first();
    let first = first.ok_or_else(|| chain_error(&"the file contains no PEM certificate"))?;
    let expires = expires(first).map_err(|error| chain_error(&error))?;
    let dns_names = dns_names(first).unwrap_or_default().into();
    if ENCRYPTED_KEY_MARKERS.iter().any(|line| texts.key.contains(line)) {
        return Err(key_error(
            &"password-protected keys are not supported; remove the password with `openssl pkey`",
        ));
    }
    let key = PrivateKeyDer::from_pem_slice(normalized_pem(&texts.key).as_bytes());
    let key = key.map_err(|error| match error {
        pem::Error::NoItemsFound => key_error(&"the file contains no private key in PEM format"),
        error => key_error(&describe_pem_error(&error)),
    })?;
    let mut config = ServerConfig::builder_with_provider(tls::provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| chain_error(&error))?
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => key_error(&format!(
                "this is not the key of the first certificate in {}",
                files.certificate.display()
            )),
            error => key_error(&error),
        })?;
    config.alpn_protocols = vec![HTTP_1.to_vec()];
    config.ignore_client_order = tls::prefers_chacha(config.crypto_provider());
    Ok(ActiveCertificate {
        config: Arc::new(config),
        expires,
        dns_names,
    })
}

fn dns_names(certificate: &[u8]) -> Option<Vec<String>> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let names = &parsed.subject_alternative_name().ok()??.value.general_names;
    let names = names.iter().filter_map(|name| match name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        _ => None,
    });
    Some(names.collect())
}

/// Returns the first second in which `certificate` is invalid, since the Unix epoch.
fn expires(certificate: &[u8]) -> Result<i64, impl Display> {
    let parsed = x509_parser::parse_x509_certificate(certificate);
    parsed.map(|(_, parsed)| parsed.validity().not_after.timestamp().saturating_add(1))
}

/// Turns CR into LF, and likewise the byte order marks that concatenated files have between their sections.
fn normalized_pem(text: &str) -> Zeroizing<String> {
    Zeroizing::new(text.replace(['\r', '\u{feff}'], "\n"))
}

/// Describes a PEM error without including any of the file's contents.
pub(crate) fn describe_pem_error(error: &pem::Error) -> &'static str {
    match error {
        pem::Error::MissingSectionEnd { .. } => "the file is truncated in the middle of a PEM section",
        _ => "the file is not valid PEM",
    }
}
