//! Certificates in files that operators replace: which one clients are shown, and when.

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

const NAME: &str = "s3.test";

/// A certificate that vouches for itself, and its key, as PEM.
struct Made {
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

fn made(until_year: i32) -> Made {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new([NAME.to_owned()]).unwrap();
    params.not_before = date_time_ymd(2020, 1, 1);
    params.not_after = date_time_ymd(until_year, 1, 1);
    let der = params.self_signed(&key).unwrap().der().clone();
    Made {
        certificate: pem("CERTIFICATE", &der),
        key: pem("PRIVATE KEY", key.serialized_der()),
        der,
    }
}

/// Puts a file in the place of another at once.
fn put(path: &Path, text: &str) {
    let beside = path.with_extension("new");
    fs::write(&beside, text).unwrap();
    fs::set_permissions(&beside, Permissions::from_mode(0o600)).unwrap();
    fs::rename(beside, path).unwrap();
}

fn files(directory: &Path) -> PemFiles {
    PemFiles {
        certificate: directory.join("tls.crt"),
        key: directory.join("tls.key"),
    }
}

fn put_both(directory: &Path, made: &Made) {
    let files = files(directory);
    put(&files.certificate, &made.certificate);
    put(&files.key, &made.key);
}

fn opened(made: &Made) -> (TempDir, PublicTls) {
    let directory = tempfile::tempdir().unwrap();
    put_both(directory.path(), made);
    let tls = PublicTls::open(files(directory.path())).unwrap();
    (directory, tls)
}

/// Whether a client that trusts `made` alone gets an answer.
async fn serves(tls: &PublicTls, made: &Made) -> bool {
    let mut roots = RootCertStore::empty();
    roots.add(made.der.clone()).unwrap();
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
        let mut answer = [0; 5];
        stream.read_exact(&mut answer).await.ok()?;
        Some(&answer == b"hello")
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
async fn a_replaced_certificate_is_used_as_soon_as_its_key_is_there() {
    let (first, second) = (made(2100), made(2101));
    let (directory, tls) = opened(&first);
    assert!(serves(&tls, &first).await && !serves(&tls, &second).await);
    assert_eq!(tls.reload(), ReloadOutcome::Unchanged);
    let expires = tls.expires();
    // One file comes after the other: nobody is told of what stands between them.
    put(&files(directory.path()).certificate, &second.certificate);
    assert_eq!(tls.reload(), ReloadOutcome::Unchanged);
    assert!(serves(&tls, &first).await);
    put(&files(directory.path()).key, &second.key);
    assert_eq!(tls.reload(), ReloadOutcome::Replaced);
    assert!(serves(&tls, &second).await && !serves(&tls, &first).await);
    assert!(tls.expires() > expires);
    assert_eq!(tls.reload(), ReloadOutcome::Unchanged);
}

#[tokio::test]
async fn a_volume_whose_links_are_swapped_counts_as_replaced() {
    let (first, second) = (made(2100), made(2101));
    // As Kubernetes does it: the files are links into ..data, a link to a directory that another takes the place of.
    let volume = tempfile::tempdir().unwrap();
    let at = |name: &str| volume.path().join(name);
    for (name, made) in [("..1", &first), ("..2", &second)] {
        fs::create_dir(at(name)).unwrap();
        put_both(&at(name), made);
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
async fn what_cannot_be_used_is_told_once_and_the_old_one_stays() {
    let (first, other) = (made(2100), made(2101));
    let (directory, tls) = opened(&first);
    let PemFiles { certificate, key } = files(directory.path());
    let cases: [(&str, &dyn Fn()); 6] = [
        ("not the key", &|| put(&key, &other.key)),
        ("no private key", &|| put(&key, "")),
        ("644", &|| {
            put(&key, &first.key);
            fs::set_permissions(&key, Permissions::from_mode(0o644)).unwrap();
        }),
        ("breaks off", &|| put(&certificate, &first.certificate[..200])),
        ("expired", &|| put_both(directory.path(), &made(2021))),
        ("tls.crt", &|| fs::remove_file(&certificate).unwrap()),
    ];
    for (reason, damage) in cases {
        damage();
        assert_eq!(
            tls.reload(),
            ReloadOutcome::Unchanged,
            "{reason}: it may be half of a change"
        );
        match tls.reload() {
            ReloadOutcome::Rejected(said) => assert!(said.contains(reason), "{said}"),
            look => panic!("{reason}: {look:?}"),
        }
        assert_eq!(tls.reload(), ReloadOutcome::Unchanged, "{reason}: it was said");
        assert!(serves(&tls, &first).await, "{reason}");
        put_both(directory.path(), &first);
        assert_eq!(
            tls.reload(),
            ReloadOutcome::Replaced,
            "{reason}: and all is well again"
        );
    }
}
