//! Keeps the shares of the secret file on the disks current, and reports to the metadata service which failures the key survives.
//!
//! Nothing is written before the gateway has accepted the keys, so a start with a wrong secret file cannot overwrite the shares of the
//! right one. For the same reason, an edit of the file reaches the shares at once only if it leaves the KEKs and cluster secrets as they
//! were at the start. The disks are accessed only after a change, after a failure, and once a day.

use super::roster::{Roster, drives_of};
use crate::credentials::Credentials;
use crate::disk::share_file::ShareSet;
use crate::key_shares::renewal::{self, Holder};
use crate::server::settings::NodeConfig;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use ullage_files::detached;
use ullage_files::mounts::Location;
use ullage_gateway::api::context::Readiness;
use ullage_metad::drive_groups;
use ullage_metad::key_shares::{KeyDemand, KeyProblem, KeyShares, KeyStatus};
use ullage_model::ids::VendorId;
use ullage_protocol::machine::{Drives, MachineReport, PathState};
use ullage_transport::{secret_file, ticks};
use zeroize::Zeroizing;

const READY_POLL_INTERVAL: Duration = Duration::from_millis(100);
const FILE_POLL_INTERVAL: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
const VERIFY_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);
/// How long a renewal waits for disks that are starting, so that a start does not renew the shares for each of them.
const STARTING_TIMEOUT: Duration = Duration::from_secs(60);

pub(in crate::server) struct ShareKeeper {
    file: SecretFile,
    roster: Arc<Roster>,
    link: KeyShares,
    /// The replica publishes its demand only if this exists when it starts.
    demands: watch::Receiver<Option<KeyDemand>>,
}

#[derive(Clone)]
struct SecretFile {
    path: PathBuf,
    drives: Drives,
    /// Whether it is a regular file on the drive of `/` or of `--data`.
    is_on_system_drive: bool,
    /// A file in memory, such as a Kubernetes Secret, is provided from outside the machine.
    is_in_memory: bool,
    has_other_peers: bool,
    /// The keys that the services have loaded.
    keys_in_use: Option<Zeroizing<String>>,
    /// The last valid text with those keys.
    text: Zeroizing<String>,
    is_readable: bool,
}

/// Everything on which the shares depend, apart from the file.
#[derive(Clone, PartialEq)]
struct Inputs {
    demand: KeyDemand,
    /// The disks in use, by drive.
    drives: Vec<Vec<Member>>,
    removed: Vec<Holder>,
    /// Whether a disk that may return is out of service.
    is_any_absent: bool,
}

#[derive(Clone, PartialEq)]
struct Member {
    holder: Holder,
    vendor: Option<VendorId>,
    drives: Drives,
}

impl ShareKeeper {
    pub(in crate::server) fn new(
        config: &NodeConfig,
        roster: Arc<Roster>,
        link: KeyShares,
    ) -> std::io::Result<Self> {
        let path = std::path::absolute(&config.secret_file)?;
        let location = Location::of(&path);
        let drives = drives_of(&location);
        let system = [
            drives_of(&Location::of(Path::new("/"))),
            drives_of(&Location::of(&std::path::absolute(&config.data)?)),
            roster.subscribe().borrow().data_drives.clone(),
        ];
        let file = SecretFile {
            is_on_system_drive: path.is_file() && system.iter().any(|other| overlap(other, &drives)),
            is_in_memory: (location.file_system.iter())
                .any(|name| name.starts_with("tmpfs ") || name.starts_with("ramfs ")),
            has_other_peers: !config.cluster_peers().is_empty(),
            keys_in_use: read_keys(&path),
            text: secret_file::read(&path).unwrap_or_default(),
            is_readable: true,
            path,
            drives,
        };
        link.status.send_replace(KeyStatus {
            is_checking: true,
            tolerated: Some(0),
            ..KeyStatus::default()
        });
        Ok(Self {
            demands: link.demand.subscribe(),
            file,
            roster,
            link,
        })
    }

    /// Runs until the future is dropped.
    pub(in crate::server) async fn run(mut self, gateway: Readiness) {
        while !gateway.get() {
            sleep(READY_POLL_INTERVAL).await;
        }
        let mut reports = self.roster.subscribe();
        let mut demands = self.demands.clone();
        let mut last = None;
        let mut next_check = Instant::now();
        loop {
            let has_file_changed = self.reload_file().await;
            let is_due = has_file_changed || Instant::now() >= next_check;
            if is_due || self.inputs(&mut reports, &mut demands) != last {
                until_started(&mut reports).await;
                last = self.inputs(&mut reports, &mut demands);
                if let Some(inputs) = last.clone() {
                    // A new store has marked the file meanwhile.
                    self.reload_file().await;
                    next_check = Instant::now() + self.update(inputs).await;
                }
            }
            tokio::select! {
                Ok(()) = reports.changed() => {}
                Ok(()) = demands.changed() => {}
                () = ticks::pause(FILE_POLL_INTERVAL) => {}
            }
        }
    }

    /// Returns whether the file has changed.
    async fn reload_file(&mut self) -> bool {
        if !self.file.is_on_system_drive {
            return false;
        }
        let file = self.file.clone();
        let reloaded = detached::run(self.file.path.clone(), move |_| Ok(file.reload()));
        let Ok(file) = reloaded.await else { return false };
        let has_changed = file.text != self.file.text || file.is_readable != self.file.is_readable;
        self.file = file;
        has_changed
    }

    /// Returns `None` until the metadata service knows its voters.
    fn inputs(
        &self,
        reports: &mut watch::Receiver<MachineReport>,
        demands: &mut watch::Receiver<Option<KeyDemand>>,
    ) -> Option<Inputs> {
        let report = reports.borrow_and_update().clone();
        let demand = (*demands.borrow_and_update())?;
        let member = |path: &str| {
            let disk = report.disks.iter().find(|disk| disk.path == path)?;
            let holder = Holder {
                path: path.into(),
                id: self.roster.claimed(Path::new(path))?,
            };
            Some(Member {
                holder,
                vendor: disk.vendor,
                drives: disk.drives.clone(),
            })
        };
        let groups = drive_groups(&report);
        let drives = groups
            .iter()
            .map(|group| Vec::from_iter(group.paths.iter().filter_map(|path| member(path))));
        let removed = report
            .disks
            .iter()
            .filter(|disk| disk.state == PathState::Removed);
        Some(Inputs {
            demand,
            drives: drives.filter(|members| !members.is_empty()).collect(),
            removed: removed
                .filter_map(|disk| Some(member(&disk.path)?.holder))
                .collect(),
            is_any_absent: (report.disks.iter())
                .any(|disk| !matches!(disk.state, PathState::Running | PathState::Removed)),
        })
    }

    /// Returns the time until the next check.
    async fn update(&self, inputs: Inputs) -> Duration {
        let file = self.file.clone();
        let updated = detached::run(self.file.path.clone(), move |_| Ok(file.update(&inputs)));
        let failure = match updated.await {
            Ok((status, failure)) => {
                self.link.status.send_replace(status);
                failure
            }
            Err(error) => Some(error.to_string()),
        };
        let Some(failure) = failure else {
            return VERIFY_INTERVAL;
        };
        tracing::warn!("cannot update a share of the secret file; retrying: {failure}");
        RETRY_INTERVAL
    }
}

impl SecretFile {
    fn reload(mut self) -> Self {
        let text = secret_file::read(&self.path);
        self.is_readable = text.is_ok();
        // The last read detects an edit between the others.
        if let Ok(text) = text
            && text != self.text
            && read_keys(&self.path) == self.keys_in_use
            && secret_file::read_key(&self.path, "join_key").is_ok()
            && Credentials::from_secret_file(&self.path).is_ok()
            && secret_file::read(&self.path).is_ok_and(|again| again == text)
        {
            self.text = text;
        }
        self
    }

    /// Renews or erases the shares. Also returns the last failure, if there was one.
    fn update(&self, inputs: &Inputs) -> (KeyStatus, Option<String>) {
        let in_use = holders(&inputs.drives.concat());
        let losses = match inputs.demand {
            KeyDemand::SingleServer { losses } if self.is_on_system_drive => losses,
            _ => {
                let failure = renewal::erase(&[in_use, inputs.removed.clone()].concat());
                let status = match self.is_on_system_drive || self.is_in_memory {
                    true => KeyStatus::default(),
                    false => unprotected(KeyProblem::KeptElsewhere),
                };
                return (status, failure);
            }
        };
        // The first node of a new cluster is the only voter for a moment.
        if self.has_other_peers && !renewal::has_shares(&in_use) {
            return (unprotected(KeyProblem::AwaitsPeers), None);
        }
        let drives = self.eligible(&inputs.drives);
        let grouped = drives.iter().map(|members| holders(members)).collect();
        let outcome = renewal::renew(self.text.as_bytes(), grouped, losses as usize);
        let mut unused = inputs.removed.clone();
        match &outcome.set {
            Some(set) => {
                let ids = set.holders.concat();
                unused.extend(in_use.into_iter().filter(|disk| !ids.contains(&disk.id)));
            }
            // The old shares may still be of use if a disk returns.
            None if inputs.is_any_absent || outcome.failure.is_some() => {}
            None => unused.extend(in_use),
        }
        let erase_failure = renewal::erase(&unused);
        let status = match (&outcome.set, &outcome.failure) {
            (Some(set), _) => self.status(set, &drives),
            (None, Some(failure)) => unprotected(KeyProblem::WriteFailed(failure.clone())),
            (None, None) => unprotected(KeyProblem::TooFewDrives),
        };
        (status, outcome.failure.or(erase_failure))
    }

    /// Returns the drives that get a share. That of the file gets none, because it is lost together with the file. If it has all the
    /// disks, as in a trial, it knows the key anyway, and each disk stands for a drive.
    fn eligible(&self, drives: &[Vec<Member>]) -> Vec<Vec<Member>> {
        let is_separate = |members: &&Vec<Member>| !members.iter().any(|member| self.shares_drive(member));
        match Vec::from_iter(drives.iter().filter(is_separate).cloned()) {
            separate if separate.is_empty() => {
                drives.iter().flatten().map(|disk| vec![disk.clone()]).collect()
            }
            separate => separate,
        }
    }

    fn status(&self, set: &ShareSet, drives: &[Vec<Member>]) -> KeyStatus {
        let ids = set.holders.concat();
        // A disk on unknown drives may fail together with the file.
        let counts = |member: &&Member| {
            ids.contains(&member.holder.id) && member.drives.is_known && !self.shares_drive(member)
        };
        let counted = drives.iter().filter_map(|members| members.iter().find(counts));
        let holders = Vec::from_iter(counted.filter_map(|member| member.vendor));
        let tolerated = (holders.len() + usize::from(self.is_readable)).saturating_sub(set.threshold);
        KeyStatus {
            is_checking: false,
            tolerated: u32::try_from(tolerated).ok(),
            holders,
            problem: (!self.is_readable).then_some(KeyProblem::Unreadable),
        }
    }

    fn shares_drive(&self, member: &Member) -> bool {
        overlap(&self.drives, &member.drives)
    }
}

/// Waits while disks are starting. Rebuilding an index may take hours, and has no timeout.
async fn until_started(reports: &mut watch::Receiver<MachineReport>) {
    // The waits cannot fail, because the roster has the sender.
    loop {
        let is_started =
            |report: &MachineReport| report.disks.iter().all(|disk| disk.state != PathState::Starting);
        drop(timeout(STARTING_TIMEOUT, reports.wait_for(is_started)).await);
        if reports.borrow().disks.iter().all(|disk| disk.indexing.is_none()) {
            return;
        }
    }
}

/// Returns the secrets that the services read only at their start.
fn read_keys(file: &Path) -> Option<Zeroizing<String>> {
    let mut keys = Zeroizing::new(String::new());
    for name in ["cluster_secret", "kek"] {
        keys.push_str(name);
        keys.extend(secret_file::read_named(file, name).ok()?.split_whitespace());
    }
    Some(keys)
}

fn holders(members: &[Member]) -> Vec<Holder> {
    members.iter().map(|member| member.holder.clone()).collect()
}

fn overlap(first: &Drives, second: &Drives) -> bool {
    !first.names.is_disjoint(&second.names)
}

fn unprotected(problem: KeyProblem) -> KeyStatus {
    KeyStatus {
        tolerated: Some(0),
        problem: Some(problem),
        ..KeyStatus::default()
    }
}
