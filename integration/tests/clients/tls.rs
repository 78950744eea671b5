//! S3 under TLS with certificates as openssl makes them, and what clients meet while they are replaced.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use ullage_integration::clients::{Client, find, skip};
use ullage_integration::settle;
use ullage_integration::standalone::{Options, Standalone};
use ullage_transport::public_tls::{PemFiles, PublicTls};

use super::{Work, script};

/// What openssl needs to know of the certificates. `s3.test` is a name that only the tests resolve.
const KINDS: &str = "[req]\ndistinguished_name = name\n[name]\n\
    [authority]\nbasicConstraints = critical,CA:TRUE\nkeyUsage = critical,keyCertSign\nsubjectKeyIdentifier = hash\n\
    [server]\nbasicConstraints = CA:FALSE\nauthorityKeyIdentifier = keyid\n\
    subjectAltName = IP:127.0.0.1,DNS:s3.test,DNS:*.s3.test\n";
/// How long a replaced certificate may take to be looked at, twice over.
const NOTICED: Duration = Duration::from_secs(60);

/// openssl in a directory with an authority, `root.pem`, and one below it, `middle.pem`.
pub(super) struct Authority<'a> {
    openssl: PathBuf,
    directory: &'a Path,
}

impl<'a> Authority<'a> {
    /// `None`, after saying so, where there is no openssl.
    pub(super) fn new(test: &str, directory: &'a Path) -> anyhow::Result<Option<Self>> {
        let Some(openssl) = find("openssl") else {
            skip(test, "openssl is not installed");
            return Ok(None);
        };
        std::fs::write(directory.join("kinds.cnf"), KINDS)?;
        let authority = Self { openssl, directory };
        authority.certify("root", "authority", &[])?;
        authority.certify("middle", "authority", &["-CA", "root.pem", "-CAkey", "root.key"])?;
        Ok(Some(authority))
    }

    fn run(&self, arguments: &[&str]) -> anyhow::Result<()> {
        let output = Command::new(&self.openssl)
            .args(arguments)
            .current_dir(self.directory)
            .output()?;
        let complaint = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "openssl {arguments:?}: {complaint}");
        Ok(())
    }

    /// A certificate NAME.pem and its key NAME.key.
    fn certify(&self, name: &str, kind: &str, signer: &[&str]) -> anyhow::Result<()> {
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

    /// Like [`Self::serve_as`], with `subject` (such as `DNS:localhost`) in place of the address 127.0.0.1.
    pub(super) fn serve_at(&self, name: &str, subject: &str) -> anyhow::Result<()> {
        let kinds = KINDS.replace("IP:127.0.0.1", subject);
        std::fs::write(self.directory.join("kinds.cnf"), kinds)?;
        self.serve_as(name)
    }

    /// A server's certificate with the one that it hangs from, as Let's Encrypt hands them out: NAME.crt and NAME.key.
    fn serve_as(&self, name: &str) -> anyhow::Result<()> {
        self.certify(name, "server", &["-CA", "middle.pem", "-CAkey", "middle.key"])?;
        let read = |name: &str| std::fs::read_to_string(self.directory.join(name));
        let chain = read(&format!("{name}.pem"))? + &read("middle.pem")?;
        std::fs::write(self.directory.join(format!("{name}.crt")), chain)?;
        Ok(())
    }
}

/// A store under TLS, with the certificate `tls.crt` in `work`, which names its address.
async fn store(work: &Work, authority: &Authority<'_>) -> anyhow::Result<Standalone> {
    let path = |name: &str| work.path(name).to_string_lossy().into_owned();
    let arguments = [
        "--tls-cert-file",
        &path("tls.crt"),
        "--tls-key-file",
        &path("tls.key"),
        "--domain",
        "s3.test",
    ];
    let options = Options {
        arguments: arguments.map(str::to_owned).to_vec(),
        ..Options::single()
    };
    authority.serve_as("tls")?;
    let mut store = Standalone::start(options).await?;
    // Only now is it known where it found free ports.
    store.stop().await?;
    authority.serve_at("tls", &format!("IP:{}", store.s3_address().ip()))?;
    store.restart().await?;
    Ok(store)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_aws_cli_works_under_tls_and_refuses_strangers() -> anyhow::Result<()> {
    let (test, work) = ("the_aws_cli_works_under_tls_and_refuses_strangers", Work::new()?);
    let Some(authority) = Authority::new(test, work.directory.path())? else {
        return Ok(());
    };
    let store = store(&work, &authority).await?;
    let Some(aws) = Client::of(test, "aws", &store)? else {
        return Ok(());
    };
    let aws = aws.with("AWS_ENDPOINT_URL", &format!("https://{}", store.s3_address()));
    let aws_with = |arguments: &[&str]| {
        let bundle = ["--ca-bundle", "root.pem"];
        work.run(&aws, &[&bundle[..], arguments].concat())
    };
    aws_with(&["s3", "mb", "s3://cellar"])?;
    aws_with(&["s3", "cp", "--recursive", "tree", "s3://cellar/tree"])?;
    aws_with(&["s3", "cp", "--recursive", "s3://cellar/tree", "back"])?;
    work.is_tree("back")?;
    let refused = work.fails(&aws, &["s3", "ls"])?;
    ensure!(refused.contains("certificate verify failed"), "{refused}");
    let metrics = store.metrics().await?;
    let expiry = "ullage_gateway_certificate_expiry_timestamp_seconds{use=\"s3\"} ";
    ensure!(metrics.contains(expiry), "{metrics}");
    Ok(())
}

/// Presigned URLs, virtual hosts, policies that ask for TLS; then a new certificate, and one that cannot be used.
#[tokio::test(flavor = "multi_thread")]
async fn boto3_works_under_tls_while_the_certificate_is_replaced() -> anyhow::Result<()> {
    let (test, work) = (
        "boto3_works_under_tls_while_the_certificate_is_replaced",
        Work::new()?,
    );
    let Some(authority) = Authority::new(test, work.directory.path())? else {
        return Ok(());
    };
    let store = store(&work, &authority).await?;
    authority.serve_as("next")?;
    let Some(python) = Client::of(test, "python3", &store)? else {
        return Ok(());
    };
    let address = store.s3_address();
    let python = python
        .with("AWS_ENDPOINT_URL", &format!("https://s3.test:{}", address.port()))
        .with("AWS_CA_BUNDLE", "root.pem");
    let path = script("tls.py");
    let path = path.to_str().context("a path in UTF-8")?;
    let said = work.run(&python, &[path, &address.ip().to_string()])?;
    ensure!(said.contains("all well"), "{said}");

    std::fs::write(work.path("tls.crt"), "no certificate\n")?;
    settle::until(NOTICED, async || {
        let log = store.log()?;
        ensure!(log.contains("cannot be used"), "{log}");
        ensure!(log.contains("tls.crt: it holds no certificate"), "{log}");
        Ok(())
    })
    .await?;
    let ask = format!(
        "import ssl, urllib.request as r, urllib.error as e\n\
         try: r.urlopen('https://{address}/', context=ssl.create_default_context(cafile='root.pem'))\n\
         except e.HTTPError as refused: print(refused.code)"
    );
    let said = work.run(&python, &["-c", &ask])?;
    ensure!(said.trim() == "403", "{said}");
    Ok(())
}

#[test]
fn keys_and_certificates_are_taken_in_every_form_that_openssl_writes() -> anyhow::Result<()> {
    let test = "keys_and_certificates_are_taken_in_every_form_that_openssl_writes";
    let directory = tempfile::tempdir()?;
    let Some(authority) = Authority::new(test, directory.path())? else {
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
    authority.run(&["ecparam", "-name", "prime256v1", "-genkey", "-out", "sec1"])?;
    authority.run(&["genpkey", "-algorithm", "RSA", "-out", "rsa-pkcs8"])?;
    authority.run(&["rsa", "-traditional", "-in", "rsa-pkcs8", "-out", "rsa-pkcs1"])?;
    authority.run(&["pkcs8", "-topk8", "-nocrypt", "-in", "sec1", "-out", "ec-pkcs8"])?;
    for key in ["sec1", "rsa-pkcs8", "rsa-pkcs1", "ec-pkcs8"] {
        let request = "req -x509 -days 3 -config kinds.cnf -extensions server -subj /CN=s3.test -text -out";
        let certificate = format!("{key}.crt");
        let arguments: Vec<_> = request.split(' ').chain([&*certificate, "-key", key]).collect();
        // Without an authority there is nothing for the key identifier to name.
        let kinds = KINDS.replace("authorityKeyIdentifier = keyid\n", "");
        std::fs::write(path("kinds.cnf"), kinds)?;
        authority.run(&arguments)?;
        open(&certificate, key)?
            .map_err(anyhow::Error::msg)
            .context(key)?;
        // As it comes back from Notepad.
        for name in [&certificate, key] {
            let text = std::fs::read_to_string(path(name))?.replace('\n', "\r\n");
            std::fs::write(path(name), format!("\u{feff}{text}"))?;
        }
        open(&certificate, key)?
            .map_err(anyhow::Error::msg)
            .context(key)?;
    }
    let lock = ["-passout", "pass:secret", "-out"];
    authority.run(&[&["pkcs8", "-topk8", "-in", "sec1"], &lock[..], &["locked-pkcs8"]].concat())?;
    authority.run(&[&["ec", "-aes256", "-in", "sec1"], &lock[..], &["locked-sec1"]].concat())?;
    for (key, word) in [
        ("locked-pkcs8", "password"),
        ("locked-sec1", "password"),
        ("rsa-pkcs8", "not the key"),
    ] {
        let refused = open("sec1.crt", key)?.err().context(key)?;
        ensure!(refused.contains(word) && refused.contains(key), "{refused}");
    }
    Ok(())
}
