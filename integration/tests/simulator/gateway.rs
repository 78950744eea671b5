//! A simulated gateway and its clients. It runs the data path with a real session and real connections. The
//! S3 API over HTTP is not simulated.

use crate::history::History;
use crate::linearizability::{Action, Condition, Value};
use crate::metad::count_start;
use crate::network::SimulatedNetwork;
use crate::plan::recovery::{Disaster, REPLACEMENTS};
use crate::plan::{GATEWAYS, Host, Plan, Shape, sub_generator};
use crate::progress::{Milestone, Phase, Progress};
use crate::raft::metad_addresses;
use crate::time::{HostClock, SeededRandomness};
use crate::traffic::{BUCKET, CLASS, Client, ROOT, body_of, fresh_canary, fresh_large_value, operator};
use crate::vendor::token_path;
use anyhow::Context;
use parking_lot::Mutex;
use prometheus::Registry;
use rand::Rng;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use ullage_gateway::{Environment, connect};
use ullage_gateway_core::cluster::instance::Instance;
use ullage_gateway_core::cluster::metad_client::MetadClient;
use ullage_gateway_core::data::settings::{Bucket, bucket_ref};
use ullage_gateway_core::data::store::{Store, StoreParts};
use ullage_gateway_core::error::Error;
use ullage_gateway_core::kek::Kek;
use ullage_gateway_core::limits::READ_MEMORY;
use ullage_gateway_core::metrics::Metrics;
use ullage_model::admin::AdminCommand;
use ullage_model::admin::class_update::ClassChange;
use ullage_model::fat::off_site::OffSiteCommand;
use ullage_model::fat::rows::VendorState;
use ullage_model::limits::INLINE_BYTES_MAX;
use ullage_model::namespace::rows::Versioning;
use ullage_model::rejection::Rejection;
use ullage_protocol::enrol::{INVITE_MS_DEFAULT, JoinToken};
use ullage_protocol::metad::VendorInfo;
use ullage_transport::certificate_authority::ClusterSecret;
use ullage_transport::cluster_cas::ClusterCas;

/// The port that outbound-only vendors connect to.
const VENDOR_PORT: u16 = 9330;
/// The number of clients per gateway.
const CLIENTS: usize = 3;
/// With erasure coding, each gateway first stores this many large objects, which no client overwrites.
const LASTING_OBJECTS: usize = 4;
/// The number of canaries that each gateway stores.
const CANARIES: usize = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The memory for request bodies, in bytes.
const UPLOAD_MEMORY: u64 = 64 << 20;

/// The state that a gateway needs for each start. It survives crashes.
#[derive(Clone)]
pub struct GatewayHost {
    pub number: usize,
    plan: Arc<Plan>,
    progress: Progress,
    history: History,
    scratch: PathBuf,
    starts: Arc<Mutex<u64>>,
}

impl GatewayHost {
    pub fn new(
        number: usize,
        plan: &Arc<Plan>,
        progress: &Progress,
        history: &History,
        scratch: &Path,
    ) -> Self {
        Self {
            number,
            plan: Arc::clone(plan),
            progress: progress.clone(),
            history: history.clone(),
            scratch: scratch.to_path_buf(),
            starts: Arc::default(),
        }
    }

    fn record_failure(&self, context: &str, error: &dyn std::fmt::Display) {
        let now = self.history.now_ms();
        self.progress.record_failure(format!(
            "{now} {}: {context}: {error}",
            Host::Gateway(self.number)
        ));
    }
}

/// Runs the gateway until it is killed.
pub async fn run(host: GatewayHost) -> anyhow::Result<()> {
    let start = count_start(&host.starts);
    let mut random = sub_generator(host.plan.seed, 10_000 * (host.number as u64 + 1) + start);
    let environment = Environment {
        connections_per_target: 2,
        network: Arc::new(SimulatedNetwork::default()),
        clock: Arc::new(HostClock::starting(
            host.plan.drift_permille(Host::Gateway(host.number)),
        )),
        random: Arc::new(SeededRandomness::new(random.next_u64())),
        registry: Registry::new(),
        root_keys: None,
        startup: Default::default(),
        local_agents: None,
        machine: None,
        local_replica: None,
        direct_metad: Default::default(),
        ready: Default::default(),
        machine_name: None,
        default_vendor_port: None,
        links: None,
    };
    let instance = Instance::ephemeral(&*environment.random);
    let secret = ClusterSecret::new([0x5e; 32]);
    let mut connected = connect(
        ClusterCas::derive(&secret, None)?,
        &metad_addresses(),
        instance.number(),
        &environment,
    )?;
    if host.plan.connectivity.iter().any(|vendor| vendor.outbound_only) {
        let listen = format!("0.0.0.0:{VENDOR_PORT}");
        let advertise = format!("{}:{VENDOR_PORT}", Host::Gateway(host.number));
        connected
            .open_vendor_port(&listen, &advertise, &environment)
            .await?;
    }
    tokio::spawn(connected.run_background(CancellationToken::new()));
    let parts = StoreParts {
        name: Host::Gateway(host.number).to_string(),
        metad: Arc::<ullage_gateway_core::cluster::network::NetworkMetad>::clone(&connected.metad)
            as Arc<dyn MetadClient>,
        agents: Arc::new(connected.agents.clone()),
        clock: Arc::clone(&environment.clock),
        random: Arc::clone(&environment.random),
        kek: Kek::new(&[7; 32]),
        metrics: Metrics::register(&environment.registry)?,
        inline_bytes: if host.plan.inline { INLINE_BYTES_MAX } else { 0 },
        upload_memory: UPLOAD_MEMORY,
        read_memory: READ_MEMORY,
    };
    let has_restore = matches!(
        host.plan.disaster(),
        Some(Disaster::MetadataLoss { .. } | Disaster::SiteLoss)
    );
    if host.number == 0 && has_restore {
        tokio::spawn(operator::watch_preview(
            Arc::clone(&parts.metad),
            host.progress.clone(),
        ));
    }
    let store = loop {
        match Store::start(parts.clone()).await {
            Ok(store) => break store,
            Err(error @ (Error::WrongKek(_) | Error::Config(_))) => return Err(error.into()),
            Err(error) => host.record_failure("cannot open a session", &error),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    if host.number == 0 {
        prepare(&host, &store).await?;
        if host.plan.erasure.is_some() {
            tokio::spawn(follow_wanted_layout(host.clone(), store.clone()));
        }
        if host.plan.shape == Shape::OffSite {
            tokio::spawn(invite_replacements(host.clone(), store.clone()));
        }
        if host.plan.disaster().is_some() {
            tokio::spawn(operator::watch_backup(store.clone(), host.progress.clone()));
            tokio::spawn(client(&host, &store, &mut random).run_jobs(host.progress.clone()));
        }
    }
    let stop = Arc::new(AtomicBool::new(false));
    let mut clients_started = false;
    let checker = client(&host, &store, &mut random);
    loop {
        match host.progress.phase() {
            Phase::Starting => {
                store_lasting_objects(&host, &checker).await;
                check_write_and_read(&host, &store, &checker, Milestone::Ready(host.number)).await
            }
            Phase::Faults | Phase::Healed => {
                let has_stopped = host.plan.erasure.is_some() && host.progress.phase() == Phase::Healed;
                if !clients_started && !has_stopped {
                    clients_started = true;
                    for _ in 0..CLIENTS {
                        tokio::spawn(client(&host, &store, &mut random).run(Arc::clone(&stop)));
                    }
                }
                store_canaries(&host, &checker).await;
                if host.progress.phase() == Phase::Healed {
                    check_write_and_read(&host, &store, &checker, Milestone::Recovered(host.number)).await;
                }
            }
            Phase::Reading => {
                stop.store(true, Ordering::Relaxed);
                read_all(&host, &checker).await;
            }
            Phase::Interruptions | Phase::Quiet => stop.store(true, Ordering::Relaxed),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn client(host: &GatewayHost, store: &Store, random: &mut impl Rng) -> Client {
    let number = host.progress.next_client();
    Client {
        number,
        store: store.clone(),
        history: host.history.clone(),
        random: sub_generator(random.next_u64(), number as u64),
        writes_stripes: host.plan.erasure.is_some() || host.plan.has_off_site_stripes(),
    }
}

/// Acts as the operator who changes the class.
async fn follow_wanted_layout(host: GatewayHost, store: Store) {
    loop {
        apply_wanted_layout(&host, &store).await;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns whether the class already has the layout that the run needs now, and otherwise changes it.
async fn apply_wanted_layout(host: &GatewayHost, store: &Store) -> bool {
    let Some(layout) = host.progress.wanted_layout() else {
        return true;
    };
    if store
        .view()
        .classes
        .get(CLASS)
        .is_some_and(|class| layout.matches(class))
    {
        return true;
    }
    let update = AdminCommand::UpdateClass(CLASS.to_owned(), layout.change());
    if let Err(error) = store.administer(update).await {
        host.record_failure("cannot change the class", &error);
    }
    false
}

/// Stores the objects that give every rebuild and conversion some work, whatever the clients delete.
async fn store_lasting_objects(host: &GatewayHost, checker: &Client) {
    let stored = Milestone::StoredLastingObjects(host.number);
    if host.plan.erasure.is_none() || host.progress.reached(stored) {
        return;
    }
    while !host.progress.reached(Milestone::Prepared) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    checker.store.refresh().await.expect("refresh the cluster view");
    let bucket = bucket(host, &checker.store).await.expect("look up the bucket");
    for number in 0..LASTING_OBJECTS {
        let key = format!("lasting-{}-{number}", host.number);
        while !write(host, checker, &bucket, &key, fresh_large_value(&host.history)).await {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    host.progress.reach(stored);
}

async fn store_canaries(host: &GatewayHost, checker: &Client) {
    let done = Milestone::StoredCanaries(host.number);
    if !host.progress.reached(Milestone::CanariesRequested) || host.progress.reached(done) {
        return;
    }
    let Some(bucket) = bucket(host, &checker.store).await else {
        return;
    };
    for _ in 0..CANARIES {
        // A retry uses new keys, because it must not overwrite a canary.
        let value = fresh_canary(&host.history);
        if !write(host, checker, &bucket, &format!("canary-{value}"), value).await {
            return;
        }
    }
    host.progress.reach(done);
}

async fn invite(host: &GatewayHost, store: &Store, vendors: Range<usize>) -> anyhow::Result<()> {
    for vendor in vendors {
        let path = token_path(&host.scratch, vendor);
        while !path.exists() {
            let invited = async {
                let token = store.invite(INVITE_MS_DEFAULT).await?.token;
                if host.plan.is_friend(vendor) {
                    store
                        .change_off_site(OffSiteCommand::Invite(JoinToken::digest_of(&token.secret)))
                        .await?;
                }
                Ok::<_, Error>(token)
            };
            match invited.await {
                Ok(token) => std::fs::write(&path, token.to_text()).context("write the join token")?,
                Err(error) => host.record_failure("cannot invite a vendor", &error),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

async fn invite_replacements(host: GatewayHost, store: Store) {
    while !host.progress.reached(Milestone::SiteRestored) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    invite(&host, &store, REPLACEMENTS)
        .await
        .expect("invite the new vendors");
}

/// Keeps the class off-site if the plan has friends. Returns whether the class now matches the plan.
async fn configure_off_site(host: &GatewayHost, store: &Store) -> bool {
    let configured = async {
        if host.plan.has_off_site_stripes() {
            let changes = vec![
                ClassChange::Shards { data: 2, parity: 1 },
                ClassChange::WriteQuorum(None),
            ];
            store
                .administer(AdminCommand::UpdateClass(CLASS.to_owned(), changes))
                .await?;
        }
        store
            .change_off_site(OffSiteCommand::SetClass(CLASS.to_owned(), true))
            .await
    };
    host.plan.shape != Shape::OffSite
        || configured
            .await
            .inspect_err(|error| host.record_failure("cannot enable the off-site copy", error))
            .is_ok()
}

/// Acts as the operator: invites the vendors, waits for them to join, and creates the bucket.
async fn prepare(host: &GatewayHost, store: &Store) -> anyhow::Result<()> {
    invite(host, store, 0..host.plan.first_vendors()).await?;
    while !host.progress.reached(Milestone::Prepared) {
        let healthy = |row: &&Arc<VendorInfo>| row.row.state == VendorState::Healthy;
        let view = store.view();
        let vendors = view.vendors.values().filter(healthy).count();
        if vendors < host.plan.first_vendors() {
            host.record_failure("vendors are missing", &format!("{vendors} are healthy"));
            if let Err(error) = store.refresh().await {
                host.record_failure("cannot refresh the cluster view", &error);
            }
        } else {
            let access = ullage_model::namespace::rows::BucketAccess::default();
            match store.create_bucket(ROOT, BUCKET, "us-east-1", access).await {
                Ok(_) | Err(Error::Rejected(Rejection::BucketExists { .. })) => {
                    if let Some(bucket) = bucket(host, store).await
                        && configure_versioning(host, store, &bucket).await
                        && apply_wanted_layout(host, store).await
                        && configure_off_site(host, store).await
                    {
                        host.progress.reach(Milestone::Prepared);
                    }
                }
                Err(error) => host.record_failure("cannot create the bucket", &error),
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Enables versioning on the bucket if the plan calls for it. Returns whether the bucket now matches the
/// plan.
async fn configure_versioning(host: &GatewayHost, store: &Store, bucket: &Bucket) -> bool {
    if !host.plan.versioned {
        return true;
    }
    let set = store.set_versioning(ROOT, bucket_ref(bucket), Versioning::Enabled);
    match set.await {
        Ok(()) => true,
        Err(error) => {
            host.record_failure("cannot enable versioning", &error);
            false
        }
    }
}

async fn bucket(host: &GatewayHost, store: &Store) -> Option<Arc<Bucket>> {
    match store.settings_cache().bucket(BUCKET).await {
        Ok(bucket) => Some(bucket),
        Err(error) => {
            host.record_failure("cannot look up the bucket", &error);
            None
        }
    }
}

/// Writes an object that is large enough to be stored on vendors, reads it back, and records the milestone if
/// both succeed.
async fn check_write_and_read(host: &GatewayHost, store: &Store, checker: &Client, milestone: Milestone) {
    if host.progress.reached(milestone) || !host.progress.reached(Milestone::Prepared) {
        return;
    }
    let Some(bucket) = bucket(host, store).await else {
        return;
    };
    let value = loop {
        let value = host.history.fresh_value();
        if body_of(value).len() > 10_000 {
            break value;
        }
    };
    let key = format!("works-{}", host.number);
    if !write(host, checker, &bucket, &key, value).await {
        return;
    }
    if checker.get(&bucket, &key, None).await {
        host.progress.reach(milestone);
    } else {
        host.record_failure("cannot read an object back", &key);
    }
}

/// Writes `value` to `key`, records the write in the history, and returns whether it succeeded.
async fn write(host: &GatewayHost, checker: &Client, bucket: &Bucket, key: &str, value: Value) -> bool {
    let write = |done| Action::Write {
        value,
        condition: Condition::Always,
        done,
    };
    let pending = host.history.begin(checker.number, key, write(None));
    let result = checker.try_put(bucket, key, value, Condition::Always).await;
    match &result {
        Ok(()) => host.history.end(&pending, write(Some(true))),
        Err(error) => host.record_failure("cannot write an object", error),
    }
    result.is_ok()
}

/// Reads every key that any client has accessed.
async fn read_all(host: &GatewayHost, checker: &Client) {
    if host.progress.reached(Milestone::ReadAllKeys(host.number)) {
        return;
    }
    let Some(bucket) = bucket(host, &checker.store).await else {
        return;
    };
    let mut keys = host.history.keys();
    keys.extend((0..GATEWAYS).map(|number| format!("works-{number}")));
    for key in keys {
        if !checker.get(&bucket, &key, None).await {
            host.record_failure("cannot read a key", &key);
            return;
        }
    }
    if host.plan.versioned && !checker.check_versions(&bucket).await {
        host.record_failure("cannot list or read the versions", &BUCKET);
        return;
    }
    host.progress.reach(Milestone::ReadAllKeys(host.number));
}
