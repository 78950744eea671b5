//! Reloading of certificate files that operators replace: which certificate is presented to clients, and
//! when.

use base64::Engine as _;
use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_rustls::TlsConnector;
use ullage_transport::public_tls::{PemFiles, PublicTls, ReloadOutcome};
use ullage_transport::trusted_cas::TrustedCas;

const NAME: &str = "s3.test";

/// A self-signed certificate and its key, in PEM format.
struct TestCertificate {
    der: CertificateDer<'static>,
    certificate: String,
    key: String,
}

fn pem(label: &str, der: &[u8]) -> String {
    let text = base64::engine::general_purpose::STANDARD.encode(der);
    let lines: Vec<_> = text.as_bytes().chunks(64).map(String::from_utf8_lossy).collect();
    format!(
        "-----BEGIN {label}-----\n{}\n-----END {label}-----\n",
        lines.join("\n")
    )
}

fn self_signed(until_year: i32) -> TestCertificate {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new([NAME.to_owned()]).unwrap();
    params.not_before = date_time_ymd(2020, 1, 1);
    params.not_after = date_time_ymd(until_year, 1, 1);
    let der = params.self_signed(&key).unwrap().der().clone();
    TestCertificate {
        certificate: pem("CERTIFICATE", &der),
        key: pem("PRIVATE KEY", key.serialized_der()),
        der,
    }
}

/// Replaces a file atomically.
fn replace_file(path: &Path, text: &str) {
    let temporary = path.with_extension("new");
    fs::write(&temporary, text).unwrap();
    fs::set_permissions(&temporary, Permissions::from_mode(0o600)).unwrap();
    fs::rename(temporary, path).unwrap();
}

fn files(directory: &Path) -> PemFiles {
    PemFiles {
        certificate: directory.join("tls.crt"),
        key: directory.join("tls.key"),
    }
}

fn replace_files(directory: &Path, certified: &TestCertificate) {
    let files = files(directory);
    replace_file(&files.certificate, &certified.certificate);
    replace_file(&files.key, &certified.key);
}

fn open_tls(certified: &TestCertificate) -> (TempDir, PublicTls) {
    let directory = tempfile::tempdir().unwrap();
    replace_files(directory.path(), certified);
    let tls = PublicTls::open(files(directory.path())).unwrap();
    (directory, tls)
}

/// Returns whether a client that trusts only `certified` gets a response.
async fn serves(tls: &PublicTls, certified: &TestCertificate) -> bool {
    let mut roots = RootCertStore::empty();
    roots.add(certified.der.clone()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let (near, far) = tokio::io::duplex(64 * 1024);
    let client = async {
        let connector = TlsConnector::from(Arc::new(config));
        let mut stream = connector
            .connect(ServerName::try_from(NAME).unwrap(), near)
            .await
            .ok()?;
        let mut response = [0; 5];
        stream.read_exact(&mut response).await.ok()?;
        Some(&response == b"hello")
    };
    let server = async {
        if let Ok((mut stream, _)) = tls.accept(Box::new(far)).await {
            let _ = stream.write_all(b"hello").await;
            let _ = stream.flush().await;
        }
    };
    tokio::join!(client, server).0 == Some(true)
}

#[tokio::test]
async fn directly_trusted_certificate_must_be_current_and_name_the_host() {
    for (names, common_name, years, error) in [
        (&[NAME][..], "other.test", 2020..2100, None),
        (&[], NAME, 2020..2100, None),
        (&[], "other.test", 2020..2100, Some("not valid for name")),
        (&["other.test"], NAME, 2020..2100, Some("not valid for name")),
        (&[NAME], NAME, 2020..2021, Some("Expired")),
        (&[NAME], NAME, 2099..2100, Some("NotValidYet")),
    ] {
        let key = KeyPair::generate().unwrap();
        let names: Vec<String> = names.iter().copied().map(str::to_owned).collect();
        let mut params = CertificateParams::new(names).unwrap();
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        params
            .distinguished_name
            .push(rcgen::DnType::CommonName, common_name);
        params.not_before = date_time_ymd(years.start, 1, 1);
        params.not_after = date_time_ymd(years.end, 1, 1);
        let der = params.self_signed(&key).unwrap().der().clone();
        let served = TestCertificate {
            certificate: pem("CERTIFICATE", &der),
            key: pem("PRIVATE KEY", key.serialized_der()),
            der,
        };
        let (_directory, tls) = open_tls(&served);
        let bundle = TrustedCas::parse(&(self_signed(2100).certificate + &served.certificate)).unwrap();
        let (near, far) = tokio::io::duplex(64 * 1024);
        let (needed, _) = tokio::join!(
            bundle.needed_for(NAME.to_owned(), Box::new(near)),
            tls.accept(Box::new(far))
        );
        match error {
            None => assert_eq!(needed.unwrap().to_pem(), served.certificate),
            Some(expected) => {
                let found = needed.unwrap_err().to_string();
                assert!(found.contains(expected), "{found}");
            }
        }
    }
}

#[tokio::test]
async fn new_certificate_is_used_as_soon_as_its_key_is_in_place() {
    let (first, second) = (self_signed(2100), self_signed(2101));
    let (directory, tls) = open_tls(&first);
    assert!(serves(&tls, &first).await && !serves(&tls, &second).await);
    assert_eq!(tls.reload(), ReloadOutcome::Unchanged);
    let expires = tls.expires();
    // The two files are replaced one after the other. The mismatch in between is not reported.
    replace_file(&files(directory.path()).certificate, &second.certificate);
    assert_eq!(tls.reload(), ReloadOutcome::Unchanged);
    assert!(serves(&tls, &first).await);
    replace_file(&files(directory.path()).key, &second.key);
    assert_eq!(tls.reload(), ReloadOutcome::Replaced);
    assert!(serves(&tls, &second).await && !serves(&tls, &first).await);
    assert!(tls.expires() > expires);
    assert_eq!(tls.reload(), ReloadOutcome::Unchanged);
}

#[tokio::test]
async fn detects_replacement_by_swapping_symlinks() {
    let (first, second) = (self_signed(2100), self_signed(2101));
    // This is what Kubernetes does: the files are symlinks into ..data, which is a symlink to a directory and
    // is replaced atomically.
    let volume = tempfile::tempdir().unwrap();
    let at = |name: &str| volume.path().join(name);
    for (name, certified) in [("..1", &first), ("..2", &second)] {
        fs::create_dir(at(name)).unwrap();
        replace_files(&at(name), certified);
    }
    symlink("..1", at("..data")).unwrap();
    for name in ["tls.crt", "tls.key"] {
        symlink(Path::new("..data").join(name), at(name)).unwrap();
    }
    let tls = PublicTls::open(files(volume.path())).unwrap();
    symlink("..2", at("..data_tmp")).unwrap();
    fs::rename(at("..data_tmp"), at("..data")).unwrap();
    assert_eq!(tls.reload(), ReloadOutcome::Replaced);
    assert!(serves(&tls, &second).await);
}

#[tokio::test]
async fn invalid_files_are_reported_once_and_the_old_certificate_stays_in_use() {
    let (first, other) = (self_signed(2100), self_signed(2101));
    let (directory, tls) = open_tls(&first);
    let PemFiles { certificate, key } = files(directory.path());
    let cases: [(&str, &dyn Fn()); 6] = [
        ("not the key", &|| replace_file(&key, &other.key)),
        ("no private key", &|| replace_file(&key, "")),
        ("644", &|| {
            replace_file(&key, &first.key);
            fs::set_permissions(&key, Permissions::from_mode(0o644)).unwrap();
        }),
        ("truncated", &|| {
            replace_file(&certificate, &first.certificate[..200])
        }),
        ("expired", &|| replace_files(directory.path(), &self_signed(2021))),
        ("tls.crt", &|| fs::remove_file(&certificate).unwrap()),
    ];
    for (reason, damage) in cases {
        damage();
        assert_eq!(
            tls.reload(),
            ReloadOutcome::Unchanged,
            "{reason}: the first poll may see a half-finished change"
        );
        match tls.reload() {
            ReloadOutcome::Rejected(message) => assert!(message.contains(reason), "{message}"),
            outcome => panic!("{reason}: {outcome:?}"),
        }
        assert_eq!(
            tls.reload(),
            ReloadOutcome::Unchanged,
            "{reason}: the error should be reported only once"
        );
        assert!(serves(&tls, &first).await, "{reason}");
        replace_files(directory.path(), &first);
        assert_eq!(
            tls.reload(),
            ReloadOutcome::Replaced,
            "{reason}: the restored files should be loaded"
        );
    }
}
