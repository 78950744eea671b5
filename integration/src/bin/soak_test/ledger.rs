//! Writes most of the load, and reads back every acknowledged write.
//!
//! Disk use can level off only if the live data does, so each writer cycles through a fixed number of its own keys. It verifies
//! a key just before it replaces or deletes it, a twentieth of the run after writing it. An overwrite therefore cannot hide a loss.
//!
//! Two kinds of key are never written again, and are verified at the end: a sample of all writes, and those whose last write has
//! an unknown outcome, because that write may still take effect.

use crate::load::{BUCKET, Count, Load, REQUEST_TIMEOUT};
use anyhow::{Context as _, bail, ensure};
use rand::RngExt as _;
use rand::rngs::StdRng;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use ullage_integration::content::Content;
use ullage_integration::history::{AllowedStates, History, Outcome, State};
use ullage_integration::http1::Body;
use ullage_integration::s3::{Failure, Request, Response, S3};
use ullage_integration::seed::generator;
use ullage_integration::settle;
use ullage_model::limits::INLINE_BYTES_DEFAULT;

pub const WRITERS: u64 = 128;
/// How often a writer cycles through its keys during a run.
const CYCLES: u64 = 20;
const PART_BYTES: u64 = 5 << 20;
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// The share of the writes that stay until the end. It is larger in the first cycle, which the previous release stores.
const KEPT_SHARE_FIRST_CYCLE: f64 = 0.1;
const KEPT_SHARE: f64 = 0.002;

pub struct Writer {
    load: Arc<Load>,
    prefix: String,
    random: StdRng,
    /// Advances after each cycle and each failure. Otherwise all writers would soon be waiting for a partitioned gateway.
    gateway: usize,
    history: History,
    /// The keys whose last acknowledged upload has not been read back.
    unread: BTreeSet<String>,
}

impl Writer {
    pub fn new(load: Arc<Load>, number: u64) -> Self {
        let mut random = generator(load.seed, 100 + number);
        Self {
            gateway: random.random_range(0..load.gateways.len()),
            load,
            prefix: format!("ledger/{number}/"),
            random,
            history: History::default(),
            unread: BTreeSet::new(),
        }
    }

    pub async fn run(mut self) -> anyhow::Result<Self> {
        let writes = self.load.writes.div_ceil(WRITERS);
        // The margin makes up for deletions and failed requests.
        let interval = self.load.duration.div_f64(writes as f64 * 1.07);
        let mut due = interval.mul_f64(self.random.random());
        let mut generations = vec![0_u32; usize::try_from(writes.div_ceil(CYCLES))?];
        let mut kept_share = KEPT_SHARE_FIRST_CYCLE;
        loop {
            for (slot, generation) in generations.iter_mut().enumerate() {
                if !self.load.runs_until(due).await {
                    return Ok(self);
                }
                // After a stall, a writer catches up at no more than twice its rate.
                let earliest = self.load.elapsed() + interval / 2;
                due += interval;
                let key = format!("{}{slot}-{generation}", self.prefix);
                self.verify(&key).await?;
                self.write(&key).await?;
                if self.random.random_bool(kept_share) || !self.history.allowed(&key).in_doubt.is_empty() {
                    *generation += 1;
                }
                self.load.runs_until(earliest).await;
            }
            kept_share = KEPT_SHARE;
            self.gateway += 1;
            self.verify_listing().await?;
        }
    }

    pub async fn verify_all(mut self) -> anyhow::Result<()> {
        let keys: Vec<String> = self.history.keys().map(|(key, _)| key.to_owned()).collect();
        for key in keys {
            self.verify(&key).await?;
        }
        self.verify_listing().await
    }

    async fn write(&mut self, key: &str) -> anyhow::Result<()> {
        let state = random_state(&mut self.random);
        let started = self.load.elapsed();
        let sent = within_timeout(send(self.s3(), key, state)).await;
        let error = match sent {
            Ok(response) if response.status() < 300 => {
                self.acknowledge(key, state);
                return Ok(());
            }
            Ok(response) => {
                ensure!(
                    response.status() >= 500,
                    "writing {key} was rejected: {}",
                    response.text()
                );
                // 503 promises that the object is unchanged.
                if response.status() != 503 {
                    self.history.record(key, state, Outcome::Unknown);
                }
                anyhow::anyhow!("{}", response.text())
            }
            Err(error) => {
                self.history.record(key, state, Outcome::Unknown);
                error
            }
        };
        self.fail_over(started, &error.context(format!("write {state:?} to {key}")))
            .await;
        Ok(())
    }

    fn acknowledge(&mut self, key: &str, state: State) {
        self.history.record(key, state, Outcome::Acknowledged);
        let State::Holds(content) = state else {
            return self.load.add(Count::Deletes, 1);
        };
        self.unread.insert(key.to_owned());
        self.load.add(Count::Writes, 1);
        self.load
            .add(Count::OnVendors, u64::from(content.length > INLINE_BYTES_DEFAULT));
        self.load
            .add(Count::Multipart, u64::from(content.length > PART_BYTES));
    }

    async fn verify(&mut self, key: &str) -> anyhow::Result<()> {
        // These are always drawn, so that failed requests do not change the later writes of a seed.
        let offset: u64 = self.random.random();
        let length: u64 = self.random.random();
        let allowed = self.history.allowed(key);
        let response = self.get(key, &[]).await?;
        check_object(&allowed, response.status(), &response.body)
            .with_context(|| format!("GET {key} from {}", self.s3().address()))?;
        self.load.add(Count::ReadBack, u64::from(self.unread.remove(key)));

        if let State::Holds(content) = allowed.confirmed
            && allowed.in_doubt.is_empty()
            && content.length > 4 * INLINE_BYTES_DEFAULT
        {
            let offset = offset % content.length;
            let part = content.part(offset, 1 + length % (content.length - offset));
            let range = format!("bytes={offset}-{}", offset + part.length - 1);
            let response = self.get(key, &[("range", &range)]).await?;
            ensure!(
                response.status() == 206 && is_equal(part, &response.body),
                "WRONG DATA in {range} of {key}"
            );
            self.load.add(Count::Ranges, 1);
        }
        Ok(())
    }

    async fn get(&mut self, key: &str, headers: &[(&str, &str)]) -> anyhow::Result<Response> {
        let request = Request::object("GET", BUCKET, key).headers(headers);
        let deadline = self.load.elapsed() + settle::deadline();
        loop {
            let started = self.load.elapsed();
            let sent = within_timeout(self.s3().send(&request, Body::Empty)).await;
            match sent.and_then(|response| response.ensure_served().map(|()| response)) {
                Ok(response) => return Ok(response),
                Err(error) if started > deadline => bail!("{key} stays unreadable: {error:#}"),
                Err(error) => {
                    self.fail_over(started, &error.context(format!("read {key}")))
                        .await
                }
            }
        }
    }

    async fn verify_listing(&mut self) -> anyhow::Result<()> {
        let started = self.load.elapsed();
        let listed = within_timeout(self.s3().list_keys(BUCKET, &self.prefix)).await;
        match listed {
            Ok(keys) => {
                check_listing(&self.history, &keys)?;
                self.load.add(Count::Listings, 1);
            }
            Err(error) if matches!(error.downcast_ref(), Some(Failure::WrongData(_))) => return Err(error),
            Err(error) => self.fail_over(started, &error).await,
        }
        Ok(())
    }

    async fn fail_over(&mut self, started: Duration, error: &anyhow::Error) {
        self.load.request_failed(started, error);
        self.gateway += 1;
        tokio::time::sleep(RETRY_DELAY).await;
    }

    fn s3(&self) -> &S3 {
        &self.load.gateways[self.gateway % self.load.gateways.len()]
    }
}

pub async fn within_timeout<T>(request: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    timeout(REQUEST_TIMEOUT, request)
        .await
        .context("the request timed out")?
}

pub fn is_equal(content: Content, body: &[u8]) -> bool {
    content.length == body.len() as u64 && content.check(0, body).is_ok()
}

fn random_state(random: &mut StdRng) -> State {
    let lengths = match random.random_range(0..10_000) {
        0..3 => PART_BYTES + 1..=PART_BYTES + (2 << 20),
        3..63 => 128 << 10..=1 << 20,
        63..1100 => INLINE_BYTES_DEFAULT + 1..=24 << 10,
        1100..1600 => return State::Absent,
        1600..2000 => 0..=INLINE_BYTES_DEFAULT,
        _ => 16..=512,
    };
    State::Holds(Content::new(random.random(), "", random.random_range(lengths)))
}

async fn send(s3: &S3, key: &str, state: State) -> anyhow::Result<Response> {
    match state {
        State::Absent => {
            s3.send(&Request::object("DELETE", BUCKET, key), Body::Empty)
                .await
        }
        State::Holds(content) if content.length > PART_BYTES => {
            Box::pin(s3.put_multipart(BUCKET, key, content, PART_BYTES)).await
        }
        State::Holds(content) => {
            s3.send(&Request::object("PUT", BUCKET, key), Body::Content(content))
                .await
        }
    }
}

fn check_object(allowed: &AllowedStates, status: u16, body: &[u8]) -> anyhow::Result<()> {
    let matches = |state: &State| match state {
        State::Absent => status == 404,
        State::Holds(content) => status == 200 && is_equal(*content, body),
    };
    ensure!(
        matches(&allowed.confirmed) || allowed.in_doubt.iter().any(matches),
        "LOST OR WRONG DATA: got status {status} and {} bytes, expected {allowed:?}",
        body.len()
    );
    Ok(())
}

/// `listed` must be sorted.
fn check_listing(history: &History, listed: &[String]) -> anyhow::Result<()> {
    for (key, allowed) in history.keys() {
        let is_listed = listed.binary_search_by(|it| it.as_str().cmp(key)).is_ok();
        ensure!(
            is_listed || allowed.permits(State::Absent),
            "the listing lacks {key}"
        );
    }
    for key in listed {
        let allowed = history.allowed(key);
        let mut states = allowed.in_doubt.iter().chain([&allowed.confirmed]);
        ensure!(
            states.any(|it| *it != State::Absent),
            "{key} is listed, but was deleted or never written"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_lost_stale_truncated_and_resurrected_objects() {
        let [old, new, unknown] = ["old", "new", "unknown"].map(|name| Content::new(1, name, 100));
        let allowed = AllowedStates {
            confirmed: State::Holds(new),
            in_doubt: vec![State::Holds(unknown)],
        };
        assert!(check_object(&allowed, 200, &new.to_vec()).is_ok());
        assert!(check_object(&allowed, 200, &unknown.to_vec()).is_ok());
        assert!(check_object(&allowed, 404, &[]).is_err());
        assert!(check_object(&allowed, 200, &old.to_vec()).is_err());
        assert!(check_object(&allowed, 200, &new.to_vec()[..99]).is_err());
        assert!(check_object(&AllowedStates::default(), 200, &old.to_vec()).is_err());
    }

    #[test]
    fn rejects_listings_with_missing_or_extra_keys() {
        let stored = State::Holds(Content::new(1, "", 1));
        let mut history = History::default();
        history.record("a", stored, Outcome::Acknowledged);
        history.record("b", stored, Outcome::Unknown);
        history.record("c", State::Absent, Outcome::Acknowledged);
        for (keys, is_valid) in [
            ("a", true),
            ("ab", true),
            ("b", false),
            ("ac", false),
            ("ad", false),
        ] {
            let listed: Vec<String> = keys.chars().map(String::from).collect();
            assert_eq!(check_listing(&history, &listed).is_ok(), is_valid, "{keys}");
        }
    }
}
