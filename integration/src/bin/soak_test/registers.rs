//! Lets clients of all gateways race on one key with reads, listings, deletions and conditional writes, and checks that the
//! history is linearizable. Each round has a new key, which bounds the cost of the check.
//!
//! A value is the object's length, so a listing reads it too. S3 does not report whether a deleted key existed, so a deletion is
//! recorded as a write of [`ABSENT`].

use crate::ledger::{is_equal, within_timeout};
use crate::load::{BUCKET, Count, Load};
use anyhow::{Context as _, anyhow, bail, ensure};
use rand::RngExt as _;
use rand::rngs::StdRng;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::linearizability::{self, Action, Condition, Operation, Value};
use ullage_integration::s3::{Request, Response, S3};
use ullage_integration::seed::generator;
use ullage_model::limits::INLINE_BYTES_DEFAULT;

const ABSENT: Value = 0;
const CLIENTS: usize = 6;
const STEPS: u32 = 20;
/// All clients start each step at the same time, so that their requests overlap.
const STEP_INTERVAL: Duration = Duration::from_millis(400);
/// Rounds overlap, so that every fault begins in the middle of one, and a blocked round delays no other.
const ROUND_INTERVAL: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug)]
enum Call {
    Get,
    List,
    Write(Value, Condition),
}

pub async fn run(load: Arc<Load>) -> anyhow::Result<()> {
    let mut random = generator(load.seed, 1);
    let mut rounds = JoinSet::new();
    while load.runs_until(load.elapsed() + ROUND_INTERVAL).await {
        load.spawn(&mut rounds, round(load.clone(), random.random()));
    }
    rounds.join_all().await;
    Ok(())
}

async fn round(load: Arc<Load>, seed: u64) -> anyhow::Result<()> {
    let key = format!("register/{seed:016x}");
    let mut clients = JoinSet::new();
    for client in 0..CLIENTS {
        load.spawn(
            &mut clients,
            race(load.clone(), key.clone(), client, generator(seed, client as u64)),
        );
    }
    let history = clients.join_all().await.concat();
    linearizability::check(&history, Some(ABSENT))
        .map_err(|violation| anyhow!("{key} is NOT LINEARIZABLE: {violation}"))?;
    load.add(Count::Linearized, history.len() as u64);
    Ok(())
}

async fn race(
    load: Arc<Load>,
    key: String,
    client: usize,
    mut random: StdRng,
) -> anyhow::Result<Vec<Operation>> {
    let s3 = &load.gateways[client % load.gateways.len()];
    let first_step = load.elapsed();
    let mut history = Vec::new();
    let mut seen = ABSENT;
    for step in 0..STEPS {
        if !load.runs_until(first_step + STEP_INTERVAL * step).await {
            break;
        }
        let padding = if random.random_bool(0.2) {
            INLINE_BYTES_DEFAULT
        } else {
            0
        };
        let value = 1 + client as u64 * u64::from(STEPS) + u64::from(step) + padding;
        let call = match random.random_range(0..12) {
            0..5 => Call::Get,
            5 => Call::List,
            6 => Call::Write(ABSENT, Condition::Always),
            7 => Call::Write(value, Condition::Always),
            _ => Call::Write(value, Condition::IfValue(seen)),
        };
        let started = load.elapsed();
        let sent = within_timeout(send(s3, &key, call)).await;
        let completed = u64::try_from(load.elapsed().as_micros())?;
        let action = match &sent {
            Ok(response) => interpret(call, response.status(), &response.body),
            Err(_) => interpret(call, 500, &[]),
        };
        let action = action.with_context(|| format!("{call:?} of {key}"))?;
        history.push(Operation {
            client,
            invoked: u64::try_from(started.as_micros())?,
            completed,
            action,
        });
        if let Err(error) = sent.and_then(|response| response.ensure_served()) {
            load.request_failed(started, &error.context(format!("{call:?} of {key}")));
        }
        match action {
            Action::Read(Some(value))
            | Action::Write {
                value,
                done: Some(true),
                ..
            } => seen = value,
            // Each write with an unknown outcome makes the check weaker and slower.
            Action::Write { done: None, .. } => break,
            _ => {}
        }
    }
    Ok(history)
}

async fn send(s3: &S3, key: &str, call: Call) -> anyhow::Result<Response> {
    match call {
        Call::Get => s3.get(BUCKET, key).await,
        Call::List => {
            let query = [("list-type", "2"), ("prefix", key)];
            s3.send(&Request::object("GET", BUCKET, "").query(&query), Body::Empty)
                .await
        }
        Call::Write(ABSENT, _) => {
            s3.send(&Request::object("DELETE", BUCKET, key), Body::Empty)
                .await
        }
        Call::Write(value, condition) => {
            let etag;
            let header = match condition {
                Condition::Always => None,
                Condition::IfAbsent | Condition::IfValue(ABSENT) => Some(("if-none-match", "*")),
                Condition::IfValue(expected) => {
                    etag = format!("\"{}\"", content(expected).md5_hex());
                    Some(("if-match", etag.as_str()))
                }
            };
            let request = Request::object("PUT", BUCKET, key).headers(header.as_slice());
            s3.send(&request, Body::Content(content(value))).await
        }
    }
}

fn interpret(call: Call, status: u16, body: &[u8]) -> anyhow::Result<Action> {
    Ok(match (call, status) {
        (_, 503) | (Call::Get | Call::List, 500) => Action::NoOp,
        (Call::Get, 404) => Action::Read(Some(ABSENT)),
        (Call::Get, 200) => {
            let value = body.len() as u64;
            ensure!(
                value != ABSENT && is_equal(content(value), body),
                "WRONG DATA of {value} bytes"
            );
            Action::Read(Some(value))
        }
        (Call::List, 200) => {
            let size = ullage_integration::s3::elements(body, "Size").pop();
            Action::Read(Some(size.map_or(Ok(ABSENT), |size| size.parse())?))
        }
        (Call::Write(value, condition), 200 | 204 | 404 | 412 | 500) => Action::Write {
            value,
            condition,
            done: (status != 500).then_some(status < 300),
        },
        _ => bail!("unexpected status {status}: {}", String::from_utf8_lossy(body)),
    })
}

fn content(value: Value) -> Content {
    Content::new(value, "register", value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_linearizable(calls: &[(Call, u16, &[u8])]) -> bool {
        let operations = (0..).zip(calls).map(|(time, &(call, status, body))| Operation {
            client: 0,
            invoked: time,
            completed: time,
            action: interpret(call, status, body).unwrap(),
        });
        linearizability::check(&operations.collect::<Vec<_>>(), Some(ABSENT)).is_ok()
    }

    #[test]
    fn rejects_stale_reads_double_creation_and_visible_rejected_writes() {
        let create = |status| (Call::Write(7, Condition::IfValue(ABSENT)), status, &b""[..]);
        let delete = (Call::Write(ABSENT, Condition::Always), 204, &b""[..]);
        let listed = (Call::List, 200, &b"<Size>7</Size>"[..]);
        let missing = (Call::Get, 404, &b""[..]);
        assert!(is_linearizable(&[
            create(500),
            missing,
            listed,
            create(412),
            delete,
            create(200)
        ]));
        assert!(!is_linearizable(&[create(200), missing]));
        assert!(!is_linearizable(&[create(200), delete, listed]));
        assert!(!is_linearizable(&[create(200), create(200)]));
        assert!(!is_linearizable(&[create(503), listed]));
        assert!(interpret(Call::Get, 200, b"garbage").is_err());
    }
}
