//! Tests `ullage admin import plan` by sending the same requests with the same keys to the source and to Ullage.

mod from_garage;
mod from_minio;
mod unusual_exports;

use std::collections::BTreeSet;
use std::io::Write as _;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use ullage_integration::admin_json::Admin;
use ullage_integration::credentials::Credentials;
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::http1::Body;
use ullage_integration::s3::{Request, S3, content_md5};
use ullage_integration::standalone::Standalone;
use zip::write::{SimpleFileOptions, ZipWriter};

/// MinIO's shortest secret, with characters that are special in YAML.
const SECRET: &str = "#1:\"é/+";

#[derive(Debug)]
struct Plan {
    path: PathBuf,
    document: Value,
    notes: String,
}

impl Plan {
    /// Runs the command in `directory`, without a store or credentials.
    fn create(directory: &Path, arguments: &str) -> anyhow::Result<Self> {
        let mut command = ullage(&[])?;
        command
            .args(["admin", "--json", "import", "plan"])
            .args(arguments.split(' '));
        let output = output_within(command.current_dir(directory), ready_deadline())?;
        ensure!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        let printed: Value = serde_json::from_slice(&output.stdout)?;
        let path = directory.join(
            printed["document"]
                .as_str()
                .context("the output names no document")?,
        );
        let document: Value = serde_json::from_slice(&std::fs::read(&path)?)?;
        let notes = std::fs::read_to_string(path.with_file_name("notes.txt"))?;
        assert_eq!(
            printed["notes"].as_array().map(Vec::len),
            Some(notes.lines().count())
        );
        assert!(document.get("buckets").is_none());
        for file in std::fs::read_dir(path.with_file_name("secrets"))? {
            let file = file?;
            assert_eq!(file.metadata()?.permissions().mode() & 0o777, 0o600);
            let secret = Value::from(std::fs::read_to_string(file.path())?).to_string();
            assert!(!format!("{printed}{document}").contains(secret.trim_matches('"')));
        }
        Ok(Self {
            path,
            document,
            notes,
        })
    }

    /// Applies the document, and checks that a second run changes nothing.
    fn apply(&self, store: &Standalone) -> anyhow::Result<()> {
        for expected in ["Changed", "Nothing to change"] {
            let printed = Admin::for_standalone(store)?.run(&["apply", &self.path.to_string_lossy()])?;
            ensure!(printed.starts_with(expected), "{printed}");
        }
        Ok(())
    }

    #[track_caller]
    fn assert_notes(&self, expected: &[(&str, &str)]) {
        for (subject, reason) in expected {
            let matches = |line: &str| line.starts_with(&format!("{subject}: ")) && line.contains(reason);
            assert!(
                self.notes.lines().any(matches),
                "no note on {subject} contains {reason:?}:\n{}",
                self.notes
            );
        }
    }
}

/// Writes a zip file in the format of MinIO's IAM export, with one file for each field of `export`.
fn write_export(path: &Path, export: &Value) -> anyhow::Result<()> {
    let mut zip = ZipWriter::new(std::fs::File::create(path)?);
    for (name, content) in export.as_object().into_iter().flatten() {
        zip.start_file(format!("iam-assets/{name}.json"), SimpleFileOptions::default())?;
        zip.write_all(content.to_string().as_bytes())?;
    }
    zip.finish()?;
    Ok(())
}

fn client(address: SocketAddr, access_key: &str, secret_key: &str) -> S3 {
    let (access_key, secret_key) = (access_key.to_owned(), secret_key.to_owned());
    S3::new(
        address,
        Credentials {
            access_key,
            secret_key,
        },
    )
}

/// Creates the buckets, each with the object `key`.
async fn create_buckets(s3: &S3, names: &[&str]) -> anyhow::Result<()> {
    for name in names {
        s3.create_bucket(name).await?;
        s3.put(name, "key", Body::Empty).await?;
    }
    Ok(())
}

/// Returns the requests that are not denied. Each has the form `METHOD bucket[/key][?query] [header=value]`.
async fn allowed<'a>(s3: &S3, requests: &[&'a str]) -> anyhow::Result<BTreeSet<&'a str>> {
    let split = |text: &'a str, separator: char| text.split_once(separator).unwrap_or((text, ""));
    let pairs = |text: &'a str| Vec::from_iter(text.split_terminator('&').map(|it| split(it, '=')));
    let mut allowed = BTreeSet::new();
    for line in requests {
        let (method, rest) = split(line, ' ');
        let (target, header) = split(rest, ' ');
        let (path, query) = split(target, '?');
        let (bucket, key) = split(path, '/');
        let body: &[u8] = match method == "PUT" && query.starts_with("tagging") {
            true => b"<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>",
            false => b"",
        };
        let md5 = content_md5(body);
        let (query, mut headers) = (pairs(query), pairs(header));
        headers.extend((!body.is_empty()).then_some(("content-md5", md5.as_str())));
        let request = Request::object(method, bucket, key)
            .query(&query)
            .headers(&headers);
        // A server may close the connection after it has rejected a body, so connections are not reused.
        let response = S3::new(s3.address(), s3.credentials().clone())
            .send(&request, Body::Bytes(body))
            .await?;
        ensure!(
            response.element("Code").as_deref() != Some("NoSuchBucket"),
            "{line}: the bucket is gone"
        );
        match response.status() {
            403 => {}
            200 | 204 | 404 | 409 => allowed.extend([*line]),
            status => anyhow::bail!("{line} returned {status}: {}", response.text()),
        }
    }
    Ok(allowed)
}
