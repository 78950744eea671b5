//! The objects that a store has acknowledged, written one at a time or by a background load.

use crate::content::Content;
use crate::history::{History, Outcome, State};
use crate::http1::Body;
use crate::retry::Fault;
use crate::s3::{Request, S3};
use crate::traffic::{Plan, Traffic};
use crate::{settle, validate};
use anyhow::{Context as _, bail, ensure};
use std::time::Duration;
use ullage_model::limits::PART_BYTES_MIN;

/// The ledger's bucket. A check fails if it contains other objects.
pub const BUCKET: &str = "ledger";
/// An inline object, one that is too small for a stripe, a stripe, and a multipart upload.
const LENGTHS: [u64; 4] = [100, 40_000, 1 << 20, PART_BYTES_MIN + 77];
/// Keeps the load cheap while a test waits.
const LOAD_PAUSE: Duration = Duration::from_millis(150);

pub struct Ledger {
    seed: u64,
    /// Makes keys and the random sequences of loads distinct.
    sequence: u64,
    history: History,
    load: Option<Traffic>,
}

impl Ledger {
    /// Creates [`BUCKET`].
    pub async fn create(s3: &S3, seed: u64) -> anyhow::Result<Self> {
        s3.create_bucket(BUCKET).await?;
        Ok(Self {
            seed,
            sequence: 0,
            history: History::default(),
            load: None,
        })
    }

    /// Writes one new object of each kind.
    pub async fn write(&mut self, s3: &S3) -> anyhow::Result<()> {
        for length in LENGTHS {
            self.put(s3, length).await?;
        }
        Ok(())
    }

    /// Writes a new object and returns its key. An object of more than 5 MiB is uploaded in parts.
    pub async fn put(&mut self, s3: &S3, length: u64) -> anyhow::Result<String> {
        let (key, content) = self.new_object(length);
        self.history.record(&key, State::Holds(content), Outcome::Unknown);
        let written = if length > PART_BYTES_MIN {
            s3.put_multipart(BUCKET, &key, content, PART_BYTES_MIN).await
        } else {
            s3.put(BUCKET, &key, Body::Content(content)).await
        };
        written.with_context(|| format!("write {key} with {length} bytes"))?;
        self.history
            .record(&key, State::Holds(content), Outcome::Acknowledged);
        Ok(key)
    }

    /// Writes objects of `length` bytes until one is rejected for lack of space, and returns the bytes that were stored.
    pub async fn fill(&mut self, s3: &S3, length: u64, bytes_max: u64) -> anyhow::Result<u64> {
        let s3 = s3.retrying(Fault::FullDisk);
        for objects in 0..bytes_max / length {
            let (key, content) = self.new_object(length);
            let response = s3
                .send(&Request::object("PUT", BUCKET, &key), Body::Content(content))
                .await?;
            if response.status() == 507 {
                println!("{}", response.element("Message").unwrap_or_default());
                return Ok(objects * length);
            }
            response.expect(200).with_context(|| format!("write {key}"))?;
            self.history
                .record(&key, State::Holds(content), Outcome::Acknowledged);
        }
        bail!("the store is not full after {bytes_max} bytes")
    }

    fn new_object(&mut self, length: u64) -> (String, Content) {
        self.sequence += 1;
        let key = format!("object-{}", self.sequence);
        let content = Content::new(self.seed, &key, length);
        (key, content)
    }

    /// Writes, overwrites and deletes objects of every kind in the background, until the next check.
    ///
    /// # Panics
    /// If a load is already running.
    pub fn start_load(&mut self, s3: &S3) {
        self.start_load_during(s3, None);
    }

    /// As [`Ledger::start_load`], but if there is a `fault`, requests may fail from the start.
    pub fn start_load_during(&mut self, s3: &S3, fault: Option<Fault>) {
        assert!(self.load.is_none(), "a load is already running");
        let [inline, small, large, multipart] = LENGTHS;
        let plan = Plan {
            writers: 2,
            keys_per_writer: 8,
            lengths: vec![
                inline,
                inline,
                small,
                small,
                small,
                large / 3,
                large / 3,
                large,
                large,
                multipart,
            ],
            pause: LOAD_PAUSE,
            fault,
            ..Plan::varied(BUCKET, self.seed)
        };
        self.sequence += 1;
        self.load = Some(Traffic::start(s3, &plan, self.sequence, &self.history));
    }

    /// Allows the running load's requests to fail from now on.
    pub fn expect_fault(&self, fault: Fault) {
        if let Some(load) = &self.load {
            load.expect_fault(fault);
        }
    }

    /// Waits until the store has acknowledged `count` more operations of the load.
    pub async fn wait_for_writes(&self, count: u64) -> anyhow::Result<()> {
        let load = self.load.as_ref().context("no load is running")?;
        let before = load.acknowledged();
        settle::until(settle::deadline(), async || {
            let done = load.acknowledged() - before;
            ensure!(done >= count, "{done} of {count} writes were acknowledged");
            Ok(())
        })
        .await
    }

    /// Stops the load, if there is one, and records its outcomes.
    pub async fn stop_load(&mut self) -> anyhow::Result<()> {
        let Some(load) = self.load.take() else {
            return Ok(());
        };
        let written = load.finish().await?;
        println!(
            "load: {} writes acknowledged, {} failed",
            written.acknowledged, written.unknown
        );
        for (key, allowed) in written.keys() {
            self.history.confirm(key, allowed.confirmed);
            for state in &allowed.in_doubt {
                self.history.record(key, *state, Outcome::Unknown);
            }
        }
        Ok(())
    }

    /// Stops the load, reads every object and compares the listing.
    pub async fn check(&mut self, s3: &S3) -> anyhow::Result<()> {
        self.stop_load().await?;
        validate::check(s3, BUCKET, &mut self.history).await.map(drop)
    }
}
