//! The Raft-only scenario: a group of three members over the real transport. Each member has clients that
//! propose and read locally.

use crate::driver::{Hosts, Scenario};
use crate::history::History;
use crate::linearizability::{Action, Condition};
use crate::network::SimulatedNetwork;
use crate::plan::{Defect, Host, METADS, Plan, sub_generator};
use crate::progress::{Milestone, Phase, Progress};
use crate::register::{Registers, Write, all_rows, value_at};
use crate::time::wall_clock;
use anyhow::{Context, ensure};
use parking_lot::Mutex;
use prometheus::Registry;
use rand::rngs::StdRng;
use rand::{Rng, RngExt};
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;
use turmoil::Sim;
use ullage_metad::Error;
use ullage_metad::propose::{ProposalLimits, Proposer};
use ullage_metad::raft::{Group, GroupConfig, GroupParts, Metrics, Peers, peer_api};
use ullage_metad::store::{Budget, DataDirectory, Steps};
use ullage_metad_test_utils::{DiskBehaviour, MemoryDisk};
use ullage_transport::api::Api;
use ullage_transport::certificate_authority::{CertificateAuthority, ClusterSecret};
use ullage_transport::client::{Client, ClientLimits};
use ullage_transport::credentials::Credentials;
use ullage_transport::identity::Identity;
use ullage_transport::network::Network;
use ullage_transport::server::{ServerLimits, serve};

/// The port on which the members listen.
pub const PORT: u16 = 9310;
const KEYS: u64 = 5;
/// The number of clients per member.
const CLIENTS: usize = 2;
const TIMEOUT: Duration = Duration::from_secs(8);

/// The members that are currently running.
type Running = Arc<Mutex<Vec<Weak<Group>>>>;

/// The state that a member needs for each start. It survives crashes.
#[derive(Clone)]
struct MemberHost {
    number: usize,
    plan: Arc<Plan>,
    disk: MemoryDisk,
    running: Running,
    progress: Progress,
    history: History,
    starts: Arc<Mutex<u64>>,
}

pub struct RaftScenario {
    hosts: Vec<MemberHost>,
    progress: Progress,
}

/// Creates the simulated disk of metadata node `number`.
pub fn disk_of(plan: &Plan, number: usize, scratch: &Path) -> MemoryDisk {
    let behaviour = DiskBehaviour {
        sync_ms: plan.sync_ms,
        flush_one_in: plan.flush_one_in,
        unsynced_batches_on_sync: match plan.defect {
            Some(Defect::DisksLie) => 12,
            _ => 0,
        },
        lacks_checksums: plan.defect == Some(Defect::UnverifiedSnapshots),
    };
    let seed = sub_generator(plan.seed, 100 + number as u64).next_u64();
    MemoryDisk::new(seed, behaviour, scratch.join(Host::Metad(number).to_string()))
}

pub fn metad_addresses() -> Vec<String> {
    (0..METADS)
        .map(|number| format!("{}:{PORT}", Host::Metad(number)))
        .collect()
}

/// Returns the CA of the simulated cluster.
pub fn cluster_ca() -> anyhow::Result<CertificateAuthority> {
    Ok(CertificateAuthority::derive(&ClusterSecret::new([0x5e; 32]))?)
}

impl RaftScenario {
    /// Creates members with empty disks, whose files are stored in `scratch`.
    pub fn new(plan: &Plan, progress: &Progress, history: &History, scratch: &Path) -> Self {
        let plan = Arc::new(plan.clone());
        let running: Running = Arc::new(Mutex::new(
            std::iter::repeat_with(Weak::new).take(METADS).collect(),
        ));
        let hosts = (0..METADS).map(|number| MemberHost {
            number,
            plan: Arc::clone(&plan),
            disk: disk_of(&plan, number, scratch),
            running: Arc::clone(&running),
            progress: progress.clone(),
            history: history.clone(),
            starts: Arc::default(),
        });
        Self {
            hosts: hosts.collect(),
            progress: progress.clone(),
        }
    }

    fn groups(&self) -> Vec<Option<Arc<Group>>> {
        let running = self.hosts[0].running.lock();
        running.iter().map(Weak::upgrade).collect()
    }
}

impl Hosts for RaftScenario {
    fn start(&mut self, sim: &mut Sim<'_>) {
        for host in &self.hosts {
            let host = host.clone();
            sim.host(Host::Metad(host.number).to_string(), move || {
                let host = host.clone();
                async move { run_member(host).await.map_err(Into::into) }
            });
        }
    }

    fn on_crash(&mut self, host: Host) {
        if let Host::Metad(number) = host {
            let MemberHost { disk, plan, .. } = &self.hosts[number];
            disk.crash();
            if plan.defect == Some(Defect::DisksLie) {
                // Such a disk fakes the syncs of the mark too.
                disk.lose_high_water();
            }
        }
    }

    fn describe(&self) -> String {
        let mut text = String::new();
        for (number, group) in self.groups().into_iter().enumerate() {
            let status = group.map(|group| group.status());
            text.push_str(&format!("metad-{number}: {status:?}\n"));
        }
        text
    }
}

impl Scenario for RaftScenario {
    fn is_ready(&self) -> bool {
        self.all_reached(Milestone::Ready)
    }

    fn has_recovered(&self) -> bool {
        self.all_reached(Milestone::Recovered)
    }

    fn has_read_all_keys(&self) -> bool {
        self.all_reached(Milestone::ReadAllKeys)
    }

    fn verify(&mut self) -> anyhow::Result<()> {
        let mut states = Vec::new();
        for (number, group) in self.groups().into_iter().enumerate() {
            let group = group.with_context(|| format!("metad-{number} is not running"))?;
            let status = group.status();
            ensure!(status.failure.is_none(), "metad-{number} failed: {status:?}");
            let state = group.state();
            states.push((group.applied_index(), all_rows(&**state)?));
        }
        ensure!(
            states.iter().all(|state| *state == states[0]),
            "replicas differ: {states:?}"
        );
        Ok(())
    }
}

impl RaftScenario {
    fn all_reached(&self, milestone: impl Fn(usize) -> Milestone) -> bool {
        (0..METADS).all(|number| self.progress.reached(milestone(number)))
    }
}

async fn run_member(host: MemberHost) -> anyhow::Result<()> {
    let start = {
        let mut starts = host.starts.lock();
        *starts += 1;
        *starts
    };
    let mut random = sub_generator(host.plan.seed, 1_000 * (host.number as u64 + 1) + start);
    let network: Arc<dyn Network> = Arc::new(SimulatedNetwork::default());
    let data = DataDirectory::open_member_in_memory(&host.disk, 0, &mut |bytes| random.fill_bytes(bytes))?;
    let identity = Identity::Metad(data.identity().node);
    let wall = wall_clock();
    let credentials = Credentials::issued_by(&cluster_ca()?, identity, wall())?.with_wall_clock(wall);
    let client = Client::new(Arc::clone(&network), credentials.clone(), ClientLimits::default());
    let addresses = metad_addresses();
    let config = GroupConfig {
        address: addresses[host.number].clone(),
        snapshot_after_bytes: host.plan.log_bytes.0,
        keep_log_bytes: host.plan.log_bytes.1,
        digest_every_entries: 16,
        compare_every_ms: 2_000,
        ..GroupConfig::default()
    };
    let parts = GroupParts {
        recovery: None,
        data: Arc::new(data),
        budget: Budget::new(1 << 20, 1 << 20),
        machine: Arc::new(Registers),
        metrics: Metrics::register(&Registry::new())?,
        steps: Steps::default(),
        peers: Some(Peers {
            client,
            first: addresses,
        }),
        seed: Some(random.next_u64()),
    };
    let group = Arc::new(Group::start(&config, parts).await?);
    host.running.lock()[host.number] = Arc::downgrade(&group);
    let listener = network.listen(&format!("0.0.0.0:{PORT}")).await?;
    let api = peer_api(Api::new(Arc::clone(&group)), Arc::clone);
    tokio::spawn(serve(
        listener,
        credentials,
        api.into_router(),
        ServerLimits::default(),
        tokio_util::sync::CancellationToken::new(),
    ));
    let proposer = Proposer::new(
        Arc::clone(&group),
        ProposalLimits {
            timeout: TIMEOUT,
            ..ProposalLimits::default()
        },
    );
    let running_member = RunningMember {
        group,
        proposer,
        host,
    };
    for client in 0..CLIENTS {
        let random = sub_generator(random.next_u64(), client as u64);
        tokio::spawn(running_member.clone().run_client(random));
    }
    running_member.check_milestones().await;
    Ok(())
}

#[derive(Clone)]
struct RunningMember {
    group: Arc<Group>,
    proposer: Proposer,
    host: MemberHost,
}

fn key(number: u64) -> String {
    format!("key-{number}")
}

impl RunningMember {
    /// Works towards this member's milestone in each phase.
    async fn check_milestones(self) {
        let client = self.host.progress.next_client();
        let (progress, number) = (self.host.progress.clone(), self.host.number);
        loop {
            let milestone = match progress.phase() {
                Phase::Starting => Milestone::Ready(number),
                Phase::Healed => Milestone::Recovered(number),
                Phase::Reading => Milestone::ReadAllKeys(number),
                Phase::Faults | Phase::Interruptions | Phase::Quiet => {
                    tokio::time::sleep(Duration::from_millis(100)).await;
                    continue;
                }
            };
            if !progress.reached(milestone) {
                let reached = match milestone {
                    Milestone::Ready(_) => self.group.ready(TIMEOUT).await.is_ok(),
                    Milestone::ReadAllKeys(_) => self.read_all(client).await,
                    _ => self.read_all(client).await && self.check_leader_can_write(client).await,
                };
                if reached {
                    progress.reach(milestone);
                }
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    async fn read_all(&self, client: usize) -> bool {
        for number in 0..KEYS {
            if !self.read(client, &key(number)).await {
                return false;
            }
        }
        true
    }

    /// Checks that the leader can write. A follower only has to know of a leader.
    async fn check_leader_can_write(&self, client: usize) -> bool {
        if !self.group.leads() {
            return self.group.leader().is_some();
        }
        self.put(client, "after", Condition::Always).await
    }

    async fn run_client(self, mut random: StdRng) {
        let client = self.host.progress.next_client();
        loop {
            let pause = if self.group.leads() { 1..60 } else { 50..400 };
            tokio::time::sleep(Duration::from_millis(random.random_range(pause))).await;
            match self.host.progress.phase() {
                Phase::Faults | Phase::Healed => {}
                _ => continue,
            }
            let key = key(random.random_range(0..KEYS));
            // A follower's proposals must be rejected. An occasional proposal tests that.
            let writes = self.group.leads() || random.random_bool(0.05);
            match random.random_range(0..100) {
                0..35 if writes => drop(self.put(client, &key, Condition::Always).await),
                35..45 if writes => drop(self.put(client, &key, Condition::IfAbsent).await),
                45..55 if writes => {
                    let last = self.host.history.last_value(&key);
                    let condition = last.map_or(Condition::IfAbsent, Condition::IfValue);
                    self.put(client, &key, condition).await;
                }
                55..65 if writes => self.delete(client, &key).await,
                _ => drop(self.read(client, &key).await),
            }
        }
    }

    async fn put(&self, client: usize, key: &str, condition: Condition) -> bool {
        let history = &self.host.history;
        let value = history.fresh_value();
        let write = |done| Action::Write {
            value,
            condition,
            done,
        };
        let pending = history.begin(client, key, write(None));
        let command = Write::Put(key.to_owned(), value, condition.into());
        match self.proposer.propose_bytes(command.encoded()).await {
            Ok(reply) => {
                history.end(&pending, write(Some(reply[..] == [1])));
                true
            }
            Err(Error::OutcomeUnknown { .. }) => false,
            Err(_) => {
                history.discard(&pending);
                false
            }
        }
    }

    async fn delete(&self, client: usize, key: &str) {
        let history = &self.host.history;
        let pending = history.begin(client, key, Action::Delete { existed: None });
        let command = Write::Delete(key.to_owned());
        match self.proposer.propose_bytes(command.encoded()).await {
            Ok(reply) => history.end(
                &pending,
                Action::Delete {
                    existed: Some(reply[..] == [1]),
                },
            ),
            Err(Error::OutcomeUnknown { .. }) => {}
            Err(_) => history.discard(&pending),
        }
    }

    async fn read(&self, client: usize, key: &str) -> bool {
        let invoked = self.host.history.instant();
        let seen = async {
            let index = self.group.read_index(TIMEOUT).await?;
            self.group.wait_applied(index, TIMEOUT).await?;
            Ok::<_, Error>(value_at(&**self.group.state(), key)?)
        };
        match seen.await {
            Ok(seen) => {
                self.host.history.read(client, key, invoked, seen);
                true
            }
            Err(error) => {
                let who = Host::Metad(self.host.number);
                self.host
                    .progress
                    .record_failure(format!("{} {who}: {error}", self.host.history.now_ms()));
                false
            }
        }
    }
}
