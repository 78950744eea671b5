//! Polls a store after its accidents until it serves or has stopped, and compares every response with the ledger.

use super::expectation::Expectation;
use super::machines::Machines;
use crate::damage::ledger::Ledger;
use crate::damage::outcome::Violation;
use crate::damage::store::exit_message;
use crate::settle;
use anyhow::{anyhow, ensure};
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};
use ullage_admin_api::restore::GetRestore;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const PREVIEW: &str = "restore_preview";
/// The findings that count as a stop, and how long each must last. A node can heal a rollback, and a start waits 35 s for its peers.
const STOPS: [(&str, Duration); 5] = [
    (PREVIEW, Duration::ZERO),
    ("metadata_rolled_back", Duration::from_secs(10)),
    ("restore_missed_backup", Duration::from_secs(10)),
    ("metadata_no_quorum", Duration::from_secs(100)),
    ("metadata_starting", Duration::from_secs(100)),
];

pub(super) enum State {
    Serving,
    /// Some reads fail, and the store reports that.
    LacksChunks,
    Preview,
    /// Has the message with which a node has exited, or the text of the finding.
    Stopped(String),
}

pub(super) struct Observer<'a> {
    pub(super) machines: &'a mut Machines,
    pub(super) ledger: &'a mut Ledger,
    pub(super) expected: Expectation,
    /// No disk is absent, so the store must also regain its redundancy.
    pub(super) is_complete: bool,
}

impl Observer<'_> {
    /// Reads for `duration`. The store need not respond, but must not respond wrongly.
    pub(super) async fn watch(&mut self, duration: Duration) -> anyhow::Result<()> {
        let reading = async {
            loop {
                match self.read().await {
                    Err(error) if self.is_fatal(&error) => return Err(error),
                    Err(_) => sleep(POLL_INTERVAL).await,
                    Ok(_) => sleep(duration / 4).await,
                }
            }
        };
        timeout(duration, reading).await.unwrap_or(Ok(()))
    }

    /// Waits for a lasting state. A serving store must accept new objects, whose keys begin with `prefix`.
    pub(super) async fn wait(&mut self, prefix: &str) -> anyhow::Result<State> {
        let started = Instant::now();
        let mut stopped_since: Option<(Instant, Duration)> = None;
        loop {
            if let Some(message) = self.exit_message()? {
                ensure!(!self.expected.must_serve, Violation::Refused.with(message));
                return Ok(State::Stopped(message));
            }
            let mut error = match self.check_serving(prefix).await {
                Err(error) if !self.is_fatal(&error) => error,
                result => return result,
            };
            if let Some((code, finding, duration)) = self.stop_finding() {
                stopped_since.take_if(|(_, before)| *before != duration);
                let (since, _) = stopped_since.get_or_insert((Instant::now(), duration));
                if since.elapsed() >= duration && !self.expected.must_serve {
                    return Ok(if code == PREVIEW {
                        State::Preview
                    } else {
                        State::Stopped(finding)
                    });
                }
                error = Violation::Refused.with(finding);
            } else {
                stopped_since = None;
            }
            if started.elapsed() > settle::deadline() {
                return Err(if error.is::<Violation>() {
                    error
                } else {
                    Violation::NotHealed.with(error)
                });
            }
            sleep(POLL_INTERVAL + started.elapsed() / 8).await;
        }
    }

    fn is_fatal(&self, error: &anyhow::Error) -> bool {
        error.is::<Violation>() && !self.expected.may_detect_late
    }

    fn running(&self) -> Vec<usize> {
        let mut machines = self.machines.all();
        machines.retain(|it| self.machines.store.nodes.machines[*it].daemon.is_started());
        machines
    }

    /// Reads through every gateway, so that an unavailable one cannot hide a wrong one. Returns whether all objects were readable.
    async fn read(&self) -> anyhow::Result<bool> {
        let mut result = Ok(true);
        for machine in self.running() {
            let read = self.read_through(machine).await;
            match read.map_err(|error| error.context(format!("node-{}", machine + 1))) {
                Err(error) if error.is::<Violation>() => return Err(error),
                read => result = result.and_then(|so_far| Ok(read? && so_far)),
            }
        }
        result
    }

    async fn read_through(&self, machine: usize) -> anyhow::Result<bool> {
        let store = &self.machines.store;
        // The root keys can also read a preview, which has an older state.
        if self
            .machines
            .flags
            .iter()
            .any(|it| it.starts_with("--restore-from"))
        {
            let restore = store.admin(machine).call(&GetRestore {}).await?;
            ensure!(restore.state == "none", "{restore:?}");
        }
        self.ledger
            .check_except(&store.s3(machine), |_| self.expected.may_lack_chunks)
            .await
    }

    async fn check_serving(&mut self, prefix: &str) -> anyhow::Result<State> {
        let is_readable = self.read().await?;
        if self.is_complete {
            self.machines.check_complete().await?;
        }
        for machine in self.running() {
            let findings = self.machines.store.admin(machine).findings()?;
            let has = |code: &str| findings.iter().find(|it| it.code.starts_with(code));
            let is_reported = has("data_lost").or(has("data_unreadable")).is_some();
            ensure!(
                is_readable || is_reported,
                "reads fail, but the store reports only {findings:?}"
            );
            let unrepaired = has("data_").filter(|_| self.is_complete && !self.expected.may_lack_chunks);
            if let Some(finding) = has("metadata_rolled_back").or(unrepaired) {
                return Err(anyhow!("{finding:?}"));
            }
            if self.is_complete || !self.expected.may_lack_chunks {
                self.ledger
                    .write_new(&self.machines.store.s3(machine), &format!("{prefix}-{machine}"))
                    .await?;
            }
        }
        Ok(if is_readable {
            State::Serving
        } else {
            State::LacksChunks
        })
    }

    fn exit_message(&mut self) -> anyhow::Result<Option<String>> {
        for machine in self.running() {
            let daemon = self.machines.daemon(machine);
            if daemon.has_exited()? {
                return Ok(Some(format!(
                    "{} exited: {}",
                    daemon.name(),
                    exit_message(daemon)
                )));
            }
        }
        Ok(None)
    }

    /// A node that does not respond yet has no findings.
    fn stop_finding(&self) -> Option<(&'static str, String, Duration)> {
        let responses = self
            .running()
            .into_iter()
            .filter_map(|it| self.machines.store.admin(it).findings().ok());
        let findings: Vec<_> = responses.flatten().collect();
        STOPS.into_iter().find_map(|(code, duration)| {
            let finding = findings.iter().find(|it| it.code == code)?;
            Some((
                code,
                format!("{}. {}", finding.cause, finding.next_step),
                duration,
            ))
        })
    }
}
