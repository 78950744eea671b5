//! Polls a store after its accidents until it serves or has stopped. The history records the responses, and is checked at the end.

use super::Round;
use super::operator::{LAST_BATCH_KEY, RETRY_DELAY_MS, Status};
use crate::driver::PHASE_TIMEOUT_MS;
use crate::plan::Host;
use crate::traffic::{BUCKET, fresh_large_value};
use anyhow::{Context, anyhow, ensure};
use ullage_integration::damage::accidents::expectation::Expectation;
use ullage_integration::damage::accidents::plan::Slots;
use ullage_metad::backup::Reader;
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::store::Memory;
use ullage_model_test_utils::invariants;

/// The findings that count as a stop, and how many ms each must last. A node can heal a rollback, and a start waits 35 s for its peers.
const STOPS: [(Code, u64); 3] = [
    (Code::MetadataRolledBack, 10_000),
    (Code::RestoreMissedBackup, 10_000),
    (Code::MetadataNoQuorum, 100_000),
];
/// These findings show that the store could not survive the loss of further disks yet.
const UNPROTECTED: [Code; 7] = [
    Code::DataLost,
    Code::DataUnreadable,
    Code::DataOnLastCopy,
    Code::DataUnderReplicated,
    Code::RestoreChecking,
    Code::MetadataMirrorDegraded,
    Code::MetadataMirrorUnreachable,
];
/// A shorter preview may be that of a node which has not noticed the new leader yet.
const PREVIEW_MS: u64 = 5_000;
const CONVERGENCE_TIMEOUT_MS: u64 = 5_000;
const PAGE_OBJECTS: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Serving,
    /// More disks were affected than the layout tolerates, and the store reports missing copies.
    LacksChunks,
}

pub(super) enum State {
    Running(Outcome),
    Preview,
    /// Has the message with which a node has exited, or the text of the finding.
    Stopped(String),
}

impl Round<'_, '_> {
    /// Waits for a lasting state. Without `absent` disks, a serving store must also regain its redundancy.
    pub(super) fn observe(&mut self, absent: &Slots, expected: Expectation) -> anyhow::Result<State> {
        let deadline = self.driver.now() + PHASE_TIMEOUT_MS;
        let mut stopped_since: Option<(Code, u64)> = None;
        let mut without_preview_at = self.driver.now();
        loop {
            let mut machines = self.driver.scenario.machines.iter();
            if let Some(message) = machines.find_map(|it| it.state().exit.clone()) {
                ensure!(!expected.must_serve, "an intact store has stopped: {message}");
                return Ok(State::Stopped(message));
            }
            let has_preview = self.driver.progress.operator().preview.is_some();
            if !has_preview {
                without_preview_at = self.driver.now();
            } else if !expected.must_serve && self.driver.now() - without_preview_at > PREVIEW_MS {
                return Ok(State::Preview);
            }
            let statuses: Vec<_> = self
                .running()
                .into_iter()
                .map(|machine| self.status(machine))
                .collect();
            let stop = stop_finding(&statuses);
            stopped_since.take_if(|(before, _)| stop.as_ref().is_none_or(|(code, ..)| code != before));
            let error = match stop {
                _ if has_preview => anyhow!("the store is a preview"),
                Some((code, duration_ms, message)) => {
                    let (_, since) = *stopped_since.get_or_insert((code, self.driver.now()));
                    if self.driver.now() - since > duration_ms && !expected.must_serve {
                        return Ok(State::Stopped(message));
                    }
                    match expected.must_serve {
                        true => anyhow!("an intact store has stopped: {message}"),
                        false => anyhow!("the store has stopped: {message}"),
                    }
                }
                None => match self.check_serving(statuses, absent, expected) {
                    Ok(outcome) => return Ok(State::Running(outcome)),
                    Err(error) => error,
                },
            };
            if self.driver.now() >= deadline {
                return Err(error.context("timed out waiting until the store serves"));
            }
            self.driver.run_for(RETRY_DELAY_MS)?;
        }
    }

    fn running(&self) -> Vec<usize> {
        let mut machines = self.all();
        machines.retain(|it| {
            self.driver
                .down
                .get(&Host::Machine(*it))
                .is_none_or(|faults| *faults == 0)
        });
        machines
    }

    fn check_serving(
        &mut self,
        statuses: Vec<anyhow::Result<Status>>,
        absent: &Slots,
        expected: Expectation,
    ) -> anyhow::Result<Outcome> {
        let mut outcome = Outcome::Serving;
        for status in statuses {
            let status = status?;
            if absent.is_empty() {
                self.check_complete(&status)?;
                let unprotected = status.find(&UNPROTECTED);
                ensure!(
                    unprotected.is_none() || expected.may_lack_chunks,
                    "{unprotected:?}"
                );
                outcome = unprotected.map_or(outcome, |_| Outcome::LacksChunks);
            }
        }
        for machine in self.running() {
            if expected.may_detect_late {
                self.check_last_batch(machine)?;
            }
        }
        self.stop_clients()?;
        // Every gateway reads, so that an unavailable one cannot hide a wrong one.
        for machine in self.running() {
            let unreadable = self.read_all(machine)?;
            if !unreadable.is_empty() {
                ensure!(expected.may_lack_chunks, "{unreadable:?} cannot be read");
                self.check_reported_as_unreadable(machine, unreadable)?;
            }
            if absent.is_empty() || !expected.may_lack_chunks {
                self.write(
                    machine,
                    format!("works-{machine}"),
                    fresh_large_value(&self.driver.history),
                )?;
            }
        }
        let backup = self.take_backup(self.running()[0])?;
        check_invariants(&backup).expect("the metadata satisfies the model's invariants");
        if absent.is_empty() {
            self.compare_replicas()?;
        }
        self.driver.log("the store serves");
        Ok(outcome)
    }

    /// Checks that the status reports a loss, and that `ullage admin fat lost` lists each of `keys`, so that one loss cannot hide another.
    fn check_reported_as_unreadable(&mut self, machine: usize, mut keys: Vec<String>) -> anyhow::Result<()> {
        let status = self.status(machine)?;
        ensure!(
            status.find(&[Code::DataLost, Code::DataUnreadable]).is_some(),
            "{keys:?} cannot be read, but no finding reports that"
        );
        self.call(machine, |client| async move {
            let mut after = None;
            while !keys.is_empty() {
                let (listed, next) = client.store.unreadable_objects(after, PAGE_OBJECTS).await?;
                keys.retain(|key| listed.iter().all(|object| object.key != *key));
                ensure!(
                    keys.is_empty() || next.is_some(),
                    "{keys:?} cannot be read, but are not listed as unreadable"
                );
                after = next;
            }
            Ok(())
        })
    }

    /// Waits for a moment at which all replicas have the same rows. Followers apply each entry a little later than the leader.
    fn compare_replicas(&mut self) -> anyhow::Result<()> {
        let deadline = self.driver.now() + CONVERGENCE_TIMEOUT_MS;
        loop {
            let machines = &self.driver.scenario.machines[..self.order.len()];
            let replicas: Vec<_> = machines
                .iter()
                .map(|machine| machine.system.applied_rows())
                .collect();
            if replicas.iter().all(|rows| rows.is_some() && *rows == replicas[0]) {
                return Ok(());
            }
            ensure!(self.driver.now() < deadline, "the replicas have different rows");
            self.driver.step()?;
        }
    }

    /// Fails while the store still serves the snapshot, which the history must not record.
    fn check_last_batch(&mut self, machine: usize) -> anyhow::Result<()> {
        let expected = self.driver.history.last_value(LAST_BATCH_KEY);
        self.call(machine, move |client| async move {
            let bucket = client.store.settings_cache().bucket(BUCKET).await?;
            let found = client.head(&bucket, LAST_BATCH_KEY).await?;
            ensure!(found == expected, "the store serves the snapshot");
            Ok(())
        })
    }

    /// Reads every key, and returns those whose chunks are unreadable. Their metadata is recorded anyway. The readable keys share one
    /// timeout. The others do not count towards it, because every read of an offline machine's chunk takes seconds.
    fn read_all(&mut self, machine: usize) -> anyhow::Result<Vec<String>> {
        let mut unreadable = Vec::new();
        let mut readable_ms = 0;
        for key in self.driver.history.keys() {
            let started = self.driver.now();
            let failed = self.call(machine, |client| async move {
                let bucket = client.store.settings_cache().bucket(BUCKET).await?;
                if client.get(&bucket, &key, None).await {
                    return Ok(None);
                }
                let invoked = client.history.instant();
                let found = client.head(&bucket, &key).await?;
                client.record_read(&key, invoked, found);
                Ok(Some(key))
            })?;
            match failed {
                Some(key) => unreadable.push(key),
                None => readable_ms += self.driver.now() - started,
            }
        }
        ensure!(
            readable_ms < super::operator::CALL_TIMEOUT_MS,
            "the reads took {readable_ms} ms"
        );
        Ok(unreadable)
    }
}

/// Like the admin API, this reports a missing quorum if a gateway gets no response.
fn stop_finding(statuses: &[anyhow::Result<Status>]) -> Option<(Code, u64, String)> {
    let findings = statuses.iter().flat_map(|status| match status {
        Ok(status) => status.findings.clone(),
        Err(_) => vec![Finding::new(
            Code::MetadataNoQuorum,
            Subject::Cluster,
            "no leader responds",
            "Add `--recover-alone` to the command of one node.",
        )],
    });
    let findings: Vec<_> = findings.collect();
    STOPS.into_iter().find_map(|(code, duration_ms)| {
        let finding = findings.iter().find(|it| it.is(code))?;
        Some((
            code,
            duration_ms,
            format!("{}. {}", finding.cause, finding.next_step),
        ))
    })
}

fn check_invariants(backup: &[u8]) -> anyhow::Result<()> {
    let mut reader = Reader::open(backup)?;
    let mut rows = Memory::default();
    while let Some(changes) = reader.rows()? {
        rows.apply(changes);
    }
    invariants::check(&rows).context("in a backup of the metadata")
}
