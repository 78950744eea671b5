//! Verifies a store against a history. Every acknowledged object must exist and be byte-identical, every
//! deleted object must be absent, an operation with an unknown outcome must have been applied completely or
//! not at all, and the listing must agree.

use std::collections::BTreeSet;

use anyhow::{Context as _, bail, ensure};

use crate::history::{AllowedStates, History, State};
use crate::http1::Body;
use crate::s3::{Request, S3};

/// Number of concurrent requests during a check.
const CHECKS_IN_FLIGHT: usize = 8;

/// The result of a successful check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ValidationSummary {
    /// Number of objects that were read and verified.
    pub objects: u64,
    /// Number of keys that were correctly absent.
    pub absent: u64,
}

/// Reads every key in the history and lists the bucket. It then pins the history to the states that were
/// read, so that later checks require the same states.
///
/// # Errors
/// If any key is in an invalid state. The error lists all such keys.
pub async fn check(s3: &S3, bucket: &str, history: &mut History) -> anyhow::Result<ValidationSummary> {
    let mut problems = Vec::new();
    let mut summary = ValidationSummary::default();
    let mut present = BTreeSet::new();
    let keys: Vec<(String, AllowedStates)> = history
        .keys()
        .map(|(key, allowed)| (key.to_owned(), allowed.clone()))
        .collect();
    for batch in keys.chunks(CHECKS_IN_FLIGHT) {
        let mut reads = Vec::new();
        for (key, allowed) in batch {
            let (s3, bucket, key, allowed) = (s3.clone(), bucket.to_owned(), key.clone(), allowed.clone());
            reads.push(tokio::spawn(async move {
                let state = read(&s3, &bucket, &key, &allowed).await;
                (key, state)
            }));
        }
        for task in reads {
            let (key, state) = task.await.context("join a check")?;
            match state {
                Ok(state) => {
                    history.confirm(&key, state);
                    if state == State::Absent {
                        summary.absent += 1;
                    } else {
                        summary.objects += 1;
                        present.insert(key);
                    }
                }
                Err(error) => problems.push(format!("{key}: {error:#}")),
            }
        }
    }
    ensure!(
        problems.is_empty(),
        "{} of {} keys are wrong:\n{}",
        problems.len(),
        keys.len(),
        problems.join("\n")
    );
    let listed: BTreeSet<String> = s3
        .list_keys(bucket, "")
        .await
        .context("list")?
        .into_iter()
        .collect();
    let missing: Vec<_> = present.difference(&listed).collect();
    let extra: Vec<_> = listed.difference(&present).collect();
    ensure!(
        missing.is_empty() && extra.is_empty(),
        "the listing is missing {missing:?} and has unexpected keys {extra:?}"
    );
    Ok(summary)
}

/// Reads one key, and returns its state if that state is allowed.
async fn read(s3: &S3, bucket: &str, key: &str, allowed: &AllowedStates) -> anyhow::Result<State> {
    let response = s3.send(&Request::object("GET", bucket, key), Body::Empty).await?;
    match response.status() {
        404 if allowed.permits(State::Absent) => Ok(State::Absent),
        404 => bail!("OBJECT LOST: the allowed states are {allowed:?}"),
        200 => {
            let states = std::iter::once(&allowed.confirmed).chain(&allowed.in_doubt);
            for state in states {
                let State::Holds(content) = state else { continue };
                if content.length == response.body.len() as u64 && content.check(0, &response.body).is_ok() {
                    return Ok(*state);
                }
            }
            bail!(
                "read {} bytes that match none of the allowed states: {allowed:?}",
                response.body.len()
            )
        }
        status => bail!("status {status}: {}", response.text()),
    }
}
