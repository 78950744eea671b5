//! S3 over TLS with certificates created by openssl, and what clients see while the certificates are
//! replaced.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use ullage_integration::clients::{find, skip};
use ullage_integration::settle;
use ullage_integration::single_server::SingleServer;
use ullage_transport::public_tls::{PemFiles, PublicTls};

use super::{WorkDir, script};

/// The openssl configuration for the certificates. `s3.test` is a name that only the tests resolve.
const OPENSSL_CONFIG: &str = "[req]\ndistinguished_name = name\n[name]\n\
    [authority]\nbasicConstraints = critical,CA:TRUE\nkeyUsage = critical,keyCertSign\nsubjectKeyIdentifier = hash\n\
    [server]\nbasicConstraints = CA:FALSE\nauthorityKeyIdentifier = keyid\n\
    subjectAltName = IP:127.0.0.1,DNS:s3.test,DNS:*.s3.test\n";
/// Twice the time that the gateway may take to notice a replaced certificate.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs openssl in a directory that holds a root CA, `root.pem`, and an intermediate CA, `middle.pem`.
pub(super) struct TestCa<'a> {
    openssl: PathBuf,
    directory: &'a Path,
}

impl<'a> TestCa<'a> {
    /// Reports the test as skipped and returns `None` if openssl is not installed.
    pub(super) fn new(test: &str, directory: &'a Path) -> anyhow::Result<Option<Self>> {
        let Some(openssl) = find("openssl") else {
            skip(test, "openssl is not installed");
            return Ok(None);
        };
        std::fs::write(directory.join("kinds.cnf"), OPENSSL_CONFIG)?;
        let ca = Self { openssl, directory };
        ca.issue_certificate("root", "authority", &[])?;
        ca.issue_certificate("middle", "authority", &["-CA", "root.pem", "-CAkey", "root.key"])?;
        Ok(Some(ca))
    }

    fn run(&self, arguments: &[&str]) -> anyhow::Result<()> {
        let output = Command::new(&self.openssl)
            .args(arguments)
            .current_dir(self.directory)
            .output()?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "openssl {arguments:?}: {stderr}");
        Ok(())
    }

    /// Creates the certificate NAME.pem and its key NAME.key.
    fn issue_certificate(&self, name: &str, kind: &str, signer: &[&str]) -> anyhow::Result<()> {
        let (certificate, key, subject) = (
            format!("{name}.pem"),
            format!("{name}.key"),
            format!("/CN=ullage {name}"),
        );
        let request =
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 3 -config kinds.cnf";
        let mut arguments: Vec<_> = request.split(' ').collect();
        arguments.extend([
            "-extensions",
            kind,
            "-subj",
            &subject,
            "-out",
            &certificate,
            "-keyout",
            &key,
        ]);
        arguments.extend(signer);
        self.run(&arguments)
    }

    /// Like [`Self::issue_server_certificate`], with `subject` (such as `DNS:localhost`) in place of the
    /// address 127.0.0.1.
    pub(super) fn issue_server_certificate_for(&self, name: &str, subject: &str) -> anyhow::Result<()> {
        let config = OPENSSL_CONFIG.replace("IP:127.0.0.1", subject);
        std::fs::write(self.directory.join("kinds.cnf"), config)?;
        self.issue_server_certificate(name)
    }

    /// Creates NAME.key and NAME.crt, which holds a server certificate followed by the intermediate
    /// certificate, as Let's Encrypt issues them.
    fn issue_server_certificate(&self, name: &str) -> anyhow::Result<()> {
        self.issue_certificate(name, "server", &["-CA", "middle.pem", "-CAkey", "middle.key"])?;
        let read = |name: &str| std::fs::read_to_string(self.directory.join(name));
        let chain = read(&format!("{name}.pem"))? + &read("middle.pem")?;
        std::fs::write(self.directory.join(format!("{name}.crt")), chain)?;
        Ok(())
    }
}

/// Starts a store with TLS. Its certificate is `tls.crt` in `work`, and names the store's address.
async fn store(work: &WorkDir, ca: &TestCa<'_>) -> anyhow::Result<SingleServer> {
    let mut store = SingleServer::plan(&[
        &format!("--tls-cert-file={}", work.path("tls.crt").display()),
        &format!("--tls-key-file={}", work.path("tls.key").display()),
        "--domain=s3.test",
    ])?;
    ca.issue_server_certificate_for("tls", &format!("IP:{}", store.s3_address().ip()))?;
    store.restart().await?;
    Ok(store)
}

#[tokio::test(flavor = "multi_thread")]
async fn aws_cli_works_over_tls_and_rejects_untrusted_certificate() -> anyhow::Result<()> {
    let (test, work) = (
        "aws_cli_works_over_tls_and_rejects_untrusted_certificate",
        WorkDir::new()?,
    );
    let Some(ca) = TestCa::new(test, work.directory.path())? else {
        return Ok(());
    };
    let store = store(&work, &ca).await?;
    let Some(aws) = store.client(test, "aws") else {
        return Ok(());
    };
    let aws = aws.with_env("AWS_ENDPOINT_URL", &format!("https://{}", store.s3_address()));
    let aws_with = |arguments: &[&str]| {
        let bundle = ["--ca-bundle", "root.pem"];
        work.run(&aws, &[&bundle[..], arguments].concat())
    };
    aws_with(&["s3", "mb", "s3://cellar"])?;
    aws_with(&["s3", "cp", "--recursive", "tree", "s3://cellar/tree"])?;
    aws_with(&["s3", "cp", "--recursive", "s3://cellar/tree", "back"])?;
    work.check_matches_tree("back")?;
    let error = work.run_failing(&aws, &["s3", "ls"])?;
    ensure!(error.contains("certificate verify failed"), "{error}");
    let metrics = store.daemon().metrics().await?;
    let expiry = "ullage_gateway_certificate_expiry_timestamp_seconds{use=\"s3\"} ";
    ensure!(metrics.contains(expiry), "{metrics}");
    Ok(())
}

/// Covers presigned URLs, virtual hosts and policies that require TLS. Then installs a new certificate, and
/// an unusable one.
#[tokio::test(flavor = "multi_thread")]
async fn boto3_works_under_tls_while_the_certificate_is_replaced() -> anyhow::Result<()> {
    let (test, work) = (
        "boto3_works_under_tls_while_the_certificate_is_replaced",
        WorkDir::new()?,
    );
    let Some(ca) = TestCa::new(test, work.directory.path())? else {
        return Ok(());
    };
    let store = store(&work, &ca).await?;
    ca.issue_server_certificate("next")?;
    let Some(python) = store.client(test, "python") else {
        return Ok(());
    };
    let address = store.s3_address();
    let python = python
        .with_env("AWS_ENDPOINT_URL", &format!("https://s3.test:{}", address.port()))
        .with_env("AWS_CA_BUNDLE", "root.pem");
    let path = script("tls.py");
    let path = path.to_str().context("the path is not valid UTF-8")?;
    let output = work.run(&python, &[path, &address.ip().to_string()])?;
    ensure!(output.contains("all checks passed"), "{output}");

    std::fs::write(work.path("tls.crt"), "no certificate\n")?;
    settle::until(RELOAD_TIMEOUT, async || {
        let log = store.daemon().log()?;
        ensure!(log.contains("cannot be used"), "{log}");
        ensure!(
            log.contains("tls.crt: the file contains no PEM certificate"),
            "{log}"
        );
        Ok(())
    })
    .await?;
    let request_script = format!(
        "import ssl, urllib.request as r, urllib.error as e\n\
         try: r.urlopen('https://{address}/', context=ssl.create_default_context(cafile='root.pem'))\n\
         except e.HTTPError as refused: print(refused.code)"
    );
    let output = work.run(&python, &["-c", &request_script])?;
    ensure!(output.trim() == "403", "{output}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn bucket_in_the_host_name_is_refused_without_a_domain() -> anyhow::Result<()> {
    let test = "bucket_in_the_host_name_is_refused_without_a_domain";
    let work = WorkDir::new()?;
    let Some(ca) = TestCa::new(test, work.directory.path())? else {
        return Ok(());
    };
    let mut store = SingleServer::plan(&[
        &format!("--tls-cert-file={}", work.path("tls.crt").display()),
        &format!("--tls-key-file={}", work.path("tls.key").display()),
    ])?;
    ca.issue_server_certificate_for("tls", "DNS:example.com,DNS:*.example.com")?;
    store.restart().await?;
    let Some(python) = store.client(test, "python") else {
        return Ok(());
    };
    let python = python.with_env("AWS_ENDPOINT_URL", &format!("https://{}", store.s3_address()));
    let output = work.run(&python, &[&script("features/host_names.py").to_string_lossy()])?;
    ensure!(output.contains("all checks passed"), "{output}");
    Ok(())
}

#[test]
fn accepts_keys_and_certificates_in_every_openssl_format() -> anyhow::Result<()> {
    let test = "accepts_keys_and_certificates_in_every_openssl_format";
    let directory = tempfile::tempdir()?;
    let Some(ca) = TestCa::new(test, directory.path())? else {
        return Ok(());
    };
    let path = |name: &str| directory.path().join(name);
    let open = |certificate: &str, key: &str| {
        std::fs::set_permissions(path(key), Permissions::from_mode(0o600))?;
        let files = PemFiles {
            certificate: path(certificate),
            key: path(key),
        };
        anyhow::Ok(PublicTls::open(files))
    };
    ca.run(&["ecparam", "-name", "prime256v1", "-genkey", "-out", "sec1"])?;
    ca.run(&["genpkey", "-algorithm", "RSA", "-out", "rsa-pkcs8"])?;
    ca.run(&["rsa", "-traditional", "-in", "rsa-pkcs8", "-out", "rsa-pkcs1"])?;
    ca.run(&["pkcs8", "-topk8", "-nocrypt", "-in", "sec1", "-out", "ec-pkcs8"])?;
    for key in ["sec1", "rsa-pkcs8", "rsa-pkcs1", "ec-pkcs8"] {
        let request = "req -x509 -days 3 -config kinds.cnf -extensions server -subj /CN=s3.test -text -out";
        let certificate = format!("{key}.crt");
        let arguments: Vec<_> = request.split(' ').chain([&*certificate, "-key", key]).collect();
        // A self-signed certificate has no CA for the authority key identifier to refer to.
        let config = OPENSSL_CONFIG.replace("authorityKeyIdentifier = keyid\n", "");
        std::fs::write(path("kinds.cnf"), config)?;
        ca.run(&arguments)?;
        open(&certificate, key)?
            .map_err(anyhow::Error::msg)
            .context(key)?;
        // Add a byte order mark and CRLF line endings, as Notepad does.
        for name in [&certificate, key] {
            let text = std::fs::read_to_string(path(name))?.replace('\n', "\r\n");
            std::fs::write(path(name), format!("\u{feff}{text}"))?;
        }
        open(&certificate, key)?
            .map_err(anyhow::Error::msg)
            .context(key)?;
    }
    let lock = ["-passout", "pass:secret", "-out"];
    ca.run(&[&["pkcs8", "-topk8", "-in", "sec1"], &lock[..], &["locked-pkcs8"]].concat())?;
    ca.run(&[&["ec", "-aes256", "-in", "sec1"], &lock[..], &["locked-sec1"]].concat())?;
    for (key, expected) in [
        ("locked-pkcs8", "password"),
        ("locked-sec1", "password"),
        ("rsa-pkcs8", "not the key"),
    ] {
        let error = open("sec1.crt", key)?.err().context(key)?;
        ensure!(error.contains(expected) && error.contains(key), "{error}");
    }
    Ok(())
}
