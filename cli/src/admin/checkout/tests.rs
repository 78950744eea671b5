//! Tests of resuming an interrupted checkout, against a mock S3 server.

use super::files::{CheckoutFiles, CheckoutStage, DownloadCheckpoint};
use super::{Checkout, CheckoutOutcome, Client, S3Options, check_out, receipts};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::path::Path;
use std::sync::Arc;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use ullage_node::credentials::Credentials;

/// A mock server that passes each request line to a closure, and responds with the status and body that it
/// returns.
struct MockS3 {
    url: String,
    lines: Arc<Mutex<Vec<String>>>,
    task: JoinHandle<()>,
}

impl Drop for MockS3 {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl MockS3 {
    async fn start(respond: impl Fn(&str) -> (u16, String) + Send + 'static) -> anyhow::Result<Self> {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
        let url = format!("http://{}", listener.local_addr()?);
        let lines = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&lines);
        let task = tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                let mut head = Vec::new();
                while !head.ends_with(b"\r\n\r\n")
                    && client.read_buf(&mut head).await.is_ok_and(|read| read > 0)
                {}
                let head = String::from_utf8_lossy(&head).into_owned();
                let line = head.lines().next().unwrap_or_default().to_owned();
                let (status, text) = respond(&line);
                seen.lock().push(line);
                let length = text.len();
                let head =
                    format!("HTTP/1.1 {status} x\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n");
                // The client may have disconnected without waiting for the response.
                let _ = client.write_all((head + &text).as_bytes()).await;
            }
        });
        Ok(Self { url, lines, task })
    }

    /// Checks out `cellar/wine` to `file`.
    async fn checkout(&self, file: &Path) -> anyhow::Result<CheckoutOutcome> {
        let keys = Credentials {
            access_key: "key".to_owned(),
            secret_key: "secret".to_owned(),
        };
        let client = Client::new(&self.url, "us-east-1", keys, None)?;
        let options = Checkout {
            object: "cellar/wine".to_owned(),
            file: file.to_owned(),
            version: None,
            overwrite: false,
            yes: false,
            wait: true,
            place: S3Options {
                s3: Some(self.url.clone()),
                ca: None,
            },
        };
        check_out(&client, &options).await
    }
}

/// Sets up a checkout that was interrupted just after its download completed.
fn completed_download(directory: &Path) -> anyhow::Result<CheckoutFiles> {
    let files = CheckoutFiles::new(directory, "wine")?;
    let checkpoint = DownloadCheckpoint {
        bucket: "cellar".to_owned(),
        key: "wine".to_owned(),
        version: None,
        etag: "\"1\"".to_owned(),
        bytes: 0,
        token: "aa.sealed".to_owned(),
        algorithm: "MD5".to_owned(),
    };
    let part = files.begin(&checkpoint)?;
    files.complete(&part, false)?;
    Ok(files)
}

fn document(state: &str, receipts: &Value, next: Option<&str>) -> String {
    json!({ "release": "aa", "state": state, "vendors": [], "receipts": receipts, "next": next }).to_string()
}

#[tokio::test]
async fn receipts_are_saved_if_file_was_moved_after_release() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let files = completed_download(directory.path())?;
    std::fs::remove_file(&files.file)?;
    let not_released = MockS3::start(|_| (404, String::new())).await?;
    let error = not_released
        .checkout(directory.path())
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains("was not deleted from the store"), "{error}");
    assert!(
        matches!(files.stage()?, CheckoutStage::Moved(..)),
        "the checkpoint must be kept"
    );

    let released_store = MockS3::start(|_| (200, document("done", &json!([]), None))).await?;
    let outcome = released_store.checkout(directory.path()).await?;
    assert_eq!(outcome.file, None, "{outcome:?}");
    assert!(matches!(files.stage()?, CheckoutStage::NotStarted));
    assert!(files.receipts("aa").exists());
    Ok(())
}

#[tokio::test]
async fn receipts_are_fetched_once_after_all_have_arrived() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let files = completed_download(directory.path())?;
    let requests = Mutex::new(0);
    let s3 = MockS3::start(move |line| {
        let mut requests = requests.lock();
        *requests += 1;
        let text = match (
            line.contains("after=18446744073709551615"),
            line.contains("after=7"),
        ) {
            (true, _) => document(if *requests < 3 { "erasing" } else { "done" }, &json!([]), None),
            (_, false) => document("done", &json!([{ "copies": [1] }]), Some("7")),
            (_, true) => document("done", &json!([{ "copies": [2] }]), None),
        };
        (200, text)
    })
    .await?;
    s3.checkout(directory.path()).await?;
    let lines = s3.lines.lock().clone();
    let fetched: Vec<&String> = lines.iter().filter(|line| !line.contains("after=184")).collect();
    assert_eq!(fetched.len(), 2, "{lines:?}");
    let saved: Value = serde_json::from_str(&std::fs::read_to_string(files.receipts("aa"))?)?;
    assert_eq!(saved["receipts"], json!([{ "copies": [1] }, { "copies": [2] }]));
    Ok(())
}

#[test]
fn receipts_discarded_by_store_remain_in_file() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("receipts.json");
    let receipt = |copy: u8, signature: &str| json!({ "copies": [copy], "signature": signature });
    let of = |release: &str, receipts: Value| json!({ "release": release, "receipts": receipts });
    let save = |document: Value| -> anyhow::Result<Value> {
        let saved = receipts::save(&file, serde_json::from_value(document)?)?;
        Ok(serde_json::to_value(saved)?)
    };
    let (first, second, third) = (receipt(1, "a"), receipt(2, "a"), receipt(3, "b"));
    save(of("aa", json!([first, second])))?;
    let saved = save(of("aa", json!([second, third])))?;
    assert_eq!(saved["receipts"], json!([second, third, first]));
    assert_eq!(std::fs::read_to_string(&file)?, format!("{saved:#}\n"));
    let other = save(of("bb", json!([])))?;
    assert_eq!(
        other["receipts"],
        json!([]),
        "receipts of another release must not be merged"
    );
    Ok(())
}
