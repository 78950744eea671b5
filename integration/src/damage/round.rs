//! Runs one round: fills a store, damages it, restarts it, and evaluates what it does.

use super::copies::Copies;
use super::files;
use super::ledger::{BUCKET, Ledger};
use super::outcome::{Outcome, Violation};
use super::plan::{Fault, Plan, Stop, Topology};
use super::store::{Store, check_no_panic, check_voters, exit_message};
use crate::daemon::{output_within, ready_deadline};
use crate::process::read_sparse;
use crate::retry;
use crate::seed::generator;
use crate::settle;
use anyhow::{Context as _, ensure};
use rand::seq::SliceRandom as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

/// The replication factor of the default class.
const COPIES: usize = 2;
/// How long the damaged and the lagging node run alone. It is enough for several elections.
const MINORITY_TIME: Duration = Duration::from_secs(6);
/// A finding that outlasts this is not just a result of the restart.
const FINDING_TIME: Duration = Duration::from_secs(10);
/// Vendors first compare their copies with the FAT 30 s after they have started.
const COMPARISON_TIME: Duration = Duration::from_secs(35);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub struct Report {
    /// The damaged file and offset.
    pub target: String,
    /// An error without a [`Violation`] means that the round could not be carried out.
    pub result: anyhow::Result<Outcome>,
}

/// Runs a round. If it fails, the store's directories and logs are copied to `keep`.
pub async fn run(plan: Plan, keep: Option<&Path>) -> anyhow::Result<Report> {
    let store = Store::plan(&plan)?;
    let mut machines = store.all();
    machines.shuffle(&mut generator(plan.seed, 5));
    let mut round = Round {
        plan,
        ledger: Ledger::new(plan.seed),
        damaged: machines[0],
        intact: machines[machines.len() - 1],
        lagging: (plan.topology == Topology::LaggingNode).then(|| machines[1]),
        store,
        damage: Damage::default(),
        has_scrubbed: false,
    };
    let result = Box::pin(round.run()).await;
    round.store.stop(&machines, Stop::Kill).await?;
    if let Some(keep) = keep.filter(|_| result.is_err()) {
        files::copy_directory(round.store.nodes.directory(), keep)?;
    }
    let offset = round
        .damage
        .offset
        .map(|it| format!(" at {it}"))
        .unwrap_or_default();
    let target = format!(
        "node-{}/{}{offset}",
        round.damaged + 1,
        round.damage.target.display()
    );
    Ok(Report { target, result })
}

struct Round {
    plan: Plan,
    store: Store,
    ledger: Ledger,
    /// The indexes of the machines. In a standalone store, `damaged` and `intact` are the same.
    damaged: usize,
    intact: usize,
    lagging: Option<usize>,
    damage: Damage,
    has_scrubbed: bool,
}

#[derive(Default)]
struct Damage {
    /// Relative to the data directory.
    target: PathBuf,
    offset: Option<u64>,
    /// The contents of a file that was corrupted while its process was stopped.
    evidence: Option<Vec<(u64, Vec<u8>)>>,
    /// The copies that the fault has left intact.
    survivors: Copies,
    /// The number of intact copies of each chunk that was acknowledged between the fault and the stop.
    later_chunks: Vec<(String, usize)>,
}

impl Round {
    async fn run(&mut self) -> anyhow::Result<Outcome> {
        self.fill().await.context("fill the store")?;
        self.damage_and_restart().await?;
        let mut outcome = self.wait_for_outcome().await?;
        if outcome == Outcome::Stopped && self.accept_loss().await? {
            outcome = Outcome::LossAccepted;
        }
        let has_stopped = outcome == Outcome::Stopped && self.plan.topology == Topology::Standalone;
        // Metadata that has lost writes is the likeliest cause of an erased chunk.
        if outcome == Outcome::LossAccepted || (self.plan.awaits_comparison && !has_stopped) {
            sleep(COMPARISON_TIME).await;
            if outcome != Outcome::LossAccepted {
                outcome = self.wait_for_outcome().await?;
            }
        }
        self.store.stop(&self.store.all(), Stop::Kill).await?;
        self.check_nothing_erased()?;
        check_no_panic(&self.store.nodes)?;
        Ok(outcome)
    }

    async fn fill(&mut self) -> anyhow::Result<()> {
        self.store.start().await?;
        let s3 = self.store.nodes.s3(self.intact);
        s3.create_bucket(BUCKET).await?;
        self.ledger.write_batch(&s3, None).await?;
        if self.plan.has_tables {
            self.store.stop(&[self.damaged], Stop::Clean).await?;
            self.store.start().await?;
        }
        self.store
            .frozen(self.damaged, || files::copy_directory(self.data(), &self.older()))?;
        self.ledger
            .write_batch(&self.store.nodes.s3(self.damaged), Some(retry::Fault::Pause))
            .await?;
        self.store.stop(self.lagging.as_slice(), Stop::Kill).await?;
        self.ledger
            .write_batch(&s3, self.lagging.map(|_| retry::Fault::Kill))
            .await?;
        self.ledger
            .record_chunks(&self.store.nodes.admin(self.intact))
            .await?;
        ensure!(self.ledger.chunks().next().is_some(), "no object has a chunk");
        let copies = self.store.copies()?;
        for chunk in self.ledger.chunks() {
            ensure!(
                copies.of(chunk) >= COPIES,
                "chunk {chunk} has {} copies",
                copies.of(chunk)
            );
        }
        Ok(())
    }

    async fn damage_and_restart(&mut self) -> anyhow::Result<()> {
        let restarting = match self.plan.topology {
            Topology::OneNodeRestarts => vec![self.damaged],
            _ => self.store.all(),
        };
        if !self.plan.while_running {
            self.store.stop(&restarting, self.plan.stop).await?;
        }
        self.damage = self
            .store
            .frozen(self.damaged, || self.inject())
            .context("inject the fault")?;
        if self.plan.while_running {
            let s3 = self.store.nodes.s3(self.damaged);
            allow_unavailable(self.ledger.write_new(&s3, "during").await)?;
            allow_unavailable(self.check_reads(self.damaged).await)?;
            let later = self
                .ledger
                .later_chunks(&self.store.nodes.admin(self.intact))
                .await;
            self.store.stop(&restarting, self.plan.stop).await?;
            let copies = self.store.copies()?;
            self.damage.later_chunks = later.iter().map(|it| (it.clone(), copies.of(it))).collect();
        }
        if let Some(lagging) = self.lagging {
            self.store.spawn(&[self.damaged, lagging])?;
            let reading = async {
                while !allow_unavailable(self.check_reads(lagging).await)? {
                    sleep(POLL_INTERVAL).await;
                }
                anyhow::Ok(())
            };
            timeout(MINORITY_TIME, reading).await.unwrap_or(Ok(()))?;
        }
        self.store.spawn(&restarting)
    }

    fn inject(&self) -> anyhow::Result<Damage> {
        let target = files::select(&self.plan, self.data(), &self.older())?;
        let path = self.data().join(&target);
        let offset = files::damage(&self.plan, &path, &self.older().join(&target))?;
        let has_evidence = offset.is_some() && !self.plan.while_running;
        Ok(Damage {
            target,
            offset,
            evidence: has_evidence.then(|| read_sparse(&path)).transpose()?,
            survivors: self.store.copies()?,
            later_chunks: Vec::new(),
        })
    }

    async fn wait_for_outcome(&mut self) -> anyhow::Result<Outcome> {
        let started = Instant::now();
        loop {
            let evaluated = timeout(settle::deadline(), self.evaluate(started)).await;
            match evaluated.context("a request got no response").flatten() {
                Err(error) if !error.is::<Violation>() => {
                    ensure!(
                        started.elapsed() < settle::deadline(),
                        Violation::NotHealed.with(error)
                    );
                }
                result => return result,
            }
            sleep(POLL_INTERVAL + started.elapsed() / 6).await;
        }
    }

    /// An error without a [`Violation`] means that the store has not reached an outcome yet.
    async fn evaluate(&mut self, started: Instant) -> anyhow::Result<Outcome> {
        let mut running = self.store.all();
        let has_exited = self.store.nodes.machines[self.damaged].daemon.has_exited()?;
        if has_exited {
            self.check_exit()?;
            running.retain(|index| *index != self.damaged);
        }
        let has_destroyed_chunk = self.ledger.has_destroyed_chunk(&self.damage.survivors);
        for gateway in running {
            self.store.reload_credentials()?;
            self.check_reads(gateway).await?;
            if !has_destroyed_chunk {
                self.ledger
                    .write_new(&self.store.nodes.s3(gateway), &format!("after-{gateway}"))
                    .await?;
            }
        }
        if has_exited {
            return Ok(Outcome::Stopped);
        }
        check_voters(&self.store.nodes, self.intact).await?;
        let problems = self.store.problems(self.intact).await?;
        // A vendor's older files can bring back deleted copies, which only the operator can distinguish from lost objects.
        let has_only_surplus = problems
            .iter()
            .all(|code| code == "copies_unknown" && !self.damage.target.starts_with("metad"));
        if !has_only_surplus {
            let needs_operator = |code: &String| {
                ["device_failed", "vendor_offline", "vendor_lost"].contains(&code.as_str())
                    || (has_destroyed_chunk && code.starts_with("data_"))
            };
            let is_reported = problems.iter().any(needs_operator) && started.elapsed() > FINDING_TIME;
            ensure!(is_reported && !self.must_heal(), "the store reports {problems:?}");
            return Ok(Outcome::Reported);
        }
        self.check_redundancy().await?;
        self.check_reads(self.intact).await?;
        Ok(if problems.is_empty() {
            Outcome::Healthy
        } else {
            Outcome::Reported
        })
    }

    async fn check_reads(&self, gateway: usize) -> anyhow::Result<()> {
        self.ledger
            .check(&self.store.nodes.s3(gateway), &self.damage.survivors)
            .await
    }

    async fn check_redundancy(&mut self) -> anyhow::Result<()> {
        let copies = self.store.copies()?;
        let degraded = self
            .ledger
            .chunks()
            .filter(|chunk| copies.of(chunk) < COPIES)
            .count();
        if degraded > 0 && !self.has_scrubbed {
            self.store.scrub(self.intact).await?;
            self.has_scrubbed = true;
        }
        ensure!(
            degraded == 0,
            "the store reports no problem, but {degraded} chunks lack a copy"
        );
        Ok(())
    }

    /// Replicated metadata, segments, indexes and backups can be rebuilt. Keys, settings and missing devices may need the operator.
    fn must_heal(&self) -> bool {
        let target = &self.damage.target;
        if target.starts_with("metad") {
            return self.plan.topology != Topology::Standalone;
        }
        let is_missing_device = target.ends_with("segments") && self.plan.fault == Fault::DeleteDirectory;
        !is_missing_device
            && target
                .iter()
                .any(|name| name == "segments" || name == "index" || name == "backup")
    }

    fn check_exit(&self) -> anyhow::Result<()> {
        let message = self.exit_message();
        ensure!(
            !self.must_heal(),
            Violation::NotHealed.with(format!("the process exited: {message}"))
        );
        let path = self.data().join(&self.damage.target);
        // The directory is enough, because a database cannot always determine which of its files is missing or stale.
        let named = path
            .parent()
            .filter(|it| it.starts_with(self.data()) && *it != self.data());
        let named = named.unwrap_or(&path).to_string_lossy();
        ensure!(
            message.contains(named.trim_end_matches('/')),
            Violation::FileNotNamed.with(message)
        );
        ensure!(
            self.damage.evidence.is_none() || read_sparse(&path).ok() == self.damage.evidence,
            Violation::EvidenceDestroyed.with(message)
        );
        Ok(())
    }

    fn exit_message(&self) -> String {
        exit_message(&self.store.nodes.machines[self.damaged].daemon)
    }

    /// Follows the advice of a standalone store, and returns whether it runs again. Too little may be readable for that.
    async fn accept_loss(&mut self) -> anyhow::Result<bool> {
        if self.plan.topology != Topology::Standalone || !self.exit_message().contains("--accept-loss") {
            return Ok(false);
        }
        self.store.stop(&[self.damaged], Stop::Kill).await?;
        let machine = &mut self.store.nodes.machines[self.damaged];
        let output = output_within(machine.command()?.arg("--accept-loss"), ready_deadline())?;
        if output.status.success() {
            machine.spawn()?;
            let ready = machine.daemon.wait_ready(ready_deadline()).await;
            ensure!(
                ready.is_ok(),
                Violation::NotHealed.with(format!("after --accept-loss: {}", self.exit_message()))
            );
        }
        Ok(output.status.success())
    }

    fn check_nothing_erased(&self) -> anyhow::Result<()> {
        let copies = self.store.copies()?;
        let earlier = self.ledger.chunks().map(|it| (it, self.damage.survivors.of(it)));
        let later = self
            .damage
            .later_chunks
            .iter()
            .map(|(chunk, copies)| (chunk, *copies));
        for (chunk, before) in earlier.chain(later) {
            let before = before.min(COPIES);
            let now = copies.of(chunk);
            ensure!(
                now >= before,
                Violation::ChunkErased
                    .with(format!("chunk {chunk} had {before} intact copies and has {now}"))
            );
        }
        Ok(())
    }

    fn data(&self) -> &Path {
        &self.store.nodes.machines[self.damaged].data
    }

    fn older(&self) -> PathBuf {
        self.store.nodes.directory().join("older")
    }
}

/// Returns whether the requests succeeded. A damaged store may fail them, but must not respond wrongly.
fn allow_unavailable(result: anyhow::Result<()>) -> anyhow::Result<bool> {
    match result {
        Err(error) if error.is::<Violation>() => Err(error),
        result => Ok(result.is_ok()),
    }
}
