//! Clients that use a cluster while its processes are replaced. Each client has its own object keys and sends
//! one request at a time to a random gateway, so it always knows the expected state of its keys.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use rand::RngExt as _;
use rand::rngs::StdRng;
use tokio::task::JoinHandle;
use ullage_integration::cluster::Cluster;
use ullage_integration::content::Content;
use ullage_integration::history::{History, Outcome, State};
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, Response, S3, elements};
use ullage_integration::seed::generator;
use ullage_integration::settle;

pub const BUCKET: &str = "upgrade";
/// Number of concurrent clients.
const CLIENTS: u64 = 6;
/// Number of keys per client. It is small so that most keys are overwritten.
const KEYS: u64 = 15;
/// Larger objects are uploaded in multiple parts.
const PART_BYTES: u64 = 5 << 20;
/// Object sizes that cover inline, single-chunk, multi-chunk and multipart objects.
const LENGTHS: [u64; 12] = [
    0,
    1,
    100,
    511,
    513,
    4_096,
    4_097,
    40_000,
    300_000,
    300_000,
    5_000_000,
    2 * PART_BYTES + 77,
];
/// The time that the clients have to complete the requested number of operations.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(180);

pub struct Clients {
    stop: Arc<AtomicBool>,
    done: Vec<Arc<AtomicU64>>,
    tasks: Vec<JoinHandle<anyhow::Result<History>>>,
}

impl Clients {
    /// Starts the clients. Each `pass` uses different keys and a different random sequence.
    pub fn start(cluster: &Cluster, seed: u64, pass: u64) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let mut clients = Self {
            stop,
            done: Vec::new(),
            tasks: Vec::new(),
        };
        for number in 0..CLIENTS {
            let client = Client {
                gateways: (0..cluster.gateways.len())
                    .map(|gateway| cluster.s3(gateway).retrying(Fault::Restart))
                    .collect(),
                directory: format!("pass-{pass}/client-{number}/"),
                seed,
                random: generator(seed, 1_000 * pass + number),
                history: History::default(),
            };
            let done = Arc::new(AtomicU64::new(0));
            clients.done.push(Arc::clone(&done));
            let work = client.work(Arc::clone(&clients.stop), done);
            clients.tasks.push(tokio::spawn(work));
        }
        clients
    }

    /// Waits until each client has completed `operations` more operations.
    ///
    /// # Errors
    /// On timeout, or if a client's request failed or returned a wrong result.
    pub async fn wait_for_operations(&mut self, operations: u64) -> anyhow::Result<()> {
        let before: Vec<u64> = self
            .done
            .iter()
            .map(|done| done.load(Ordering::Relaxed))
            .collect();
        settle::until(PROGRESS_TIMEOUT, async || {
            if self.tasks.iter().any(JoinHandle::is_finished) {
                return Ok(());
            }
            let done = self.done.iter().map(|done| done.load(Ordering::Relaxed));
            let slow = done
                .zip(&before)
                .filter(|(done, before)| *done < *before + operations)
                .count();
            ensure!(
                slow == 0,
                "{slow} clients have not completed {operations} operations"
            );
            Ok(())
        })
        .await?;
        let ended = self.tasks.iter().position(JoinHandle::is_finished);
        let Some(ended) = ended else { return Ok(()) };
        self.tasks.swap_remove(ended).await.context("join a client")??;
        bail!("a client stopped unexpectedly")
    }

    /// Lets each client finish its current operation. Returns the expected contents of the bucket and the
    /// total number of operations.
    ///
    /// # Errors
    /// If a client's request failed or returned a wrong result.
    pub async fn finish(self) -> anyhow::Result<(History, u64)> {
        self.stop.store(true, Ordering::Relaxed);
        let mut history = History::default();
        for task in self.tasks {
            history.merge(task.await.context("join a client")??);
        }
        let done = self.done.iter().map(|done| done.load(Ordering::Relaxed)).sum();
        Ok((history, done))
    }
}

struct Client {
    gateways: Vec<S3>,
    directory: String,
    seed: u64,
    random: StdRng,
    history: History,
}

impl Client {
    async fn work(mut self, stop: Arc<AtomicBool>, done: Arc<AtomicU64>) -> anyhow::Result<History> {
        while !stop.load(Ordering::Relaxed) {
            let step = done.load(Ordering::Relaxed);
            let directory = self.directory.clone();
            self.step(step)
                .await
                .with_context(|| format!("{directory}, operation {step}"))?;
            done.store(step + 1, Ordering::Relaxed);
        }
        Ok(self.history)
    }

    /// Performs one random operation.
    async fn step(&mut self, step: u64) -> anyhow::Result<()> {
        let key = self.random_key();
        match self.random.random_range(0..16) {
            0..=5 => {
                let length = LENGTHS[self.random.random_range(0..LENGTHS.len())];
                let content = Content::new(self.seed, &format!("{key}#{step}"), length);
                if length > PART_BYTES {
                    self.put_multipart(&key, content).await?;
                } else {
                    self.gateway().put(BUCKET, &key, Body::Content(content)).await?;
                }
                self.record_acknowledged(&key, State::Holds(content));
            }
            6..=7 => {
                let request = Request::object("DELETE", BUCKET, &key);
                self.send(&request, Body::Empty).await?.expect(204)?;
                self.record_acknowledged(&key, State::Absent);
            }
            8 => {
                let from = self.random_key();
                // S3 rejects copying an object onto itself without any change.
                if from == key {
                    return self.list().await;
                }
                let source = format!("/{BUCKET}/{from}");
                let headers = [("x-amz-copy-source", source.as_str())];
                let request = Request::object("PUT", BUCKET, &key).headers(&headers);
                let state = self.history.allowed(&from).confirmed;
                let response = self.send(&request, Body::Empty).await?;
                if state == State::Absent {
                    response.expect(404)?;
                } else {
                    response.expect(200)?;
                    self.record_acknowledged(&key, state);
                }
            }
            9..=10 => self.list().await?,
            _ => self.read(&key).await?,
        }
        Ok(())
    }

    async fn put_multipart(&mut self, key: &str, content: Content) -> anyhow::Result<()> {
        let create = Request::object("POST", BUCKET, key).query(&[("uploads", "")]);
        let created = self.send(&create, Body::Empty).await?.expect(200)?;
        let upload = created
            .element("UploadId")
            .context("no UploadId in the response")?;
        let mut parts = String::new();
        for number in 1..=content.length.div_ceil(PART_BYTES) {
            let part = content.part((number - 1) * PART_BYTES, PART_BYTES);
            let text = number.to_string();
            let query = [("partNumber", text.as_str()), ("uploadId", &upload)];
            let request = Request::object("PUT", BUCKET, key).query(&query);
            let etag = self
                .send(&request, Body::Content(part))
                .await?
                .expect(200)?
                .etag();
            parts.push_str(&format!(
                "<Part><PartNumber>{number}</PartNumber><ETag>\"{etag}\"</ETag></Part>"
            ));
        }
        let xml = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
        let query = [("uploadId", upload.as_str())];
        let complete = Request::object("POST", BUCKET, key).query(&query);
        let completed = self
            .send(&complete, Body::Bytes(xml.as_bytes()))
            .await?
            .expect(200)?;
        ensure!(
            completed.element("ETag").is_some(),
            "the multipart upload was not completed: {}",
            completed.text()
        );
        Ok(())
    }

    async fn read(&mut self, key: &str) -> anyhow::Result<()> {
        let response = self
            .send(&Request::object("GET", BUCKET, key), Body::Empty)
            .await?;
        match self.history.allowed(key).confirmed {
            State::Absent => drop(
                response
                    .expect(404)
                    .with_context(|| format!("{key} was deleted and should not exist"))?,
            ),
            State::Holds(content) => {
                let response = response.expect(200).with_context(|| format!("{key} is lost"))?;
                let intact =
                    response.body.len() as u64 == content.length && content.check(0, &response.body).is_ok();
                ensure!(intact, "{key} has the wrong content");
            }
        }
        Ok(())
    }

    async fn list(&mut self) -> anyhow::Result<()> {
        let directory = self.directory.clone();
        let query = [("list-type", "2"), ("prefix", directory.as_str())];
        let request = Request::object("GET", BUCKET, "").query(&query);
        let listed = elements(&self.send(&request, Body::Empty).await?.expect(200)?.body, "Key");
        let present = self.history.keys();
        let present: Vec<&str> = present
            .filter(|(_, allowed)| allowed.confirmed != State::Absent)
            .map(|(key, _)| key)
            .collect();
        ensure!(
            listed == present,
            "the listing contains {listed:?}, expected {present:?}"
        );
        Ok(())
    }

    /// Sends a request to a random gateway, retrying as an SDK does.
    async fn send(&mut self, request: &Request<'_>, body: Body<'_>) -> anyhow::Result<Response> {
        self.gateway().send(request, body).await
    }

    fn gateway(&mut self) -> S3 {
        self.gateways[self.random.random_range(0..self.gateways.len())].clone()
    }

    fn random_key(&mut self) -> String {
        format!("{}{:02}", self.directory, self.random.random_range(0..KEYS))
    }

    fn record_acknowledged(&mut self, key: &str, state: State) {
        self.history.record(key, state, Outcome::Acknowledged);
    }
}
