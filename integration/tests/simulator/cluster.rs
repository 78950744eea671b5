//! The whole-cluster scenario: three metadata nodes, several vendors, and two gateways with their clients. They
//! are started and killed like real processes.

mod off_site;
mod storage_checks;

pub use storage_checks::ListedCopy;

use crate::driver::{Hosts, Scenario};
use crate::gateway::{self, GatewayHost};
use crate::history::History;
use crate::metad::{self, MetadHost};
use crate::plan::{Defect, GATEWAYS, Host, METADS, Plan, Shape};
use crate::progress::{Milestone, Progress};
use crate::register::all_rows;
use crate::stripes;
use crate::vendor::{self, VendorHost};
use anyhow::{Context, ensure};
use std::cell::RefCell;
use std::path::Path;
use std::sync::Arc;
use turmoil::Sim;
use ullage_metad::node::Metad;
use ullage_metad::recovery::restore::applied_position;
use ullage_model::fat::query;
use ullage_model::store::Read;
use ullage_model_test_utils::invariants;

pub struct ClusterScenario {
    pub metads: Vec<MetadHost>,
    pub vendors: Vec<VendorHost>,
    gateways: Vec<GatewayHost>,
    progress: Progress,
    plan: Arc<Plan>,
    /// The vendors that have failed permanently.
    dead: Vec<usize>,
    pub live_blobs: RefCell<off_site::LiveBlobs>,
}

impl ClusterScenario {
    /// Creates an empty cluster whose files are stored in `scratch`.
    pub fn new(plan: &Plan, progress: &Progress, history: &History, scratch: &Path) -> Self {
        let plan = Arc::new(plan.clone());
        let metads = (0..METADS).map(|number| MetadHost::new(number, &plan, scratch));
        let vendors =
            (0..plan.shape.vendors()).map(|number| VendorHost::new(number, &plan, progress, scratch));
        let gateways =
            (0..GATEWAYS).map(|number| GatewayHost::new(number, &plan, progress, history, scratch));
        if let Some(erasure) = &plan.erasure {
            progress.want_layout(erasure.first);
        }
        Self {
            metads: metads.collect(),
            vendors: vendors.collect(),
            gateways: gateways.collect(),
            progress: progress.clone(),
            plan: Arc::clone(&plan),
            dead: Vec::new(),
            live_blobs: RefCell::default(),
        }
    }

    /// Returns the node that leads in the highest term, with its number.
    pub fn leading_metad(&self) -> Option<(usize, Arc<Metad>)> {
        let running = self
            .metads
            .iter()
            .filter_map(|host| Some((host.number, host.metad()?)));
        let term_if_leading = |(number, metad): (usize, Arc<Metad>)| {
            let status = metad.status().ok()?;
            (status.leader == Some(status.node)).then_some((status.term, number, metad))
        };
        let (_, number, metad) = running
            .filter_map(term_if_leading)
            .max_by_key(|(term, ..)| *term)?;
        Some((number, metad))
    }
}

/// Checks that every chunk is fully replicated again after the faults.
/// The placement scan must also have finished.
fn check_copies(rows: &impl Read) -> anyhow::Result<()> {
    let (counts, placement_scan) = (query::chunk_counts(rows)?, query::placement_scan(rows)?);
    ensure!(
        placement_scan.is_none(),
        "the placement scan has not counted all chunks yet"
    );
    let missing = counts.lost + counts.last + counts.degraded;
    ensure!(
        missing == 0,
        "{missing} chunks are lost or under-replicated: {counts:?}"
    );
    Ok(())
}

impl Hosts for ClusterScenario {
    fn start(&mut self, sim: &mut Sim<'_>) {
        for host in &self.metads {
            let host = host.clone();
            sim.host(Host::Metad(host.number).to_string(), move || {
                let host = host.clone();
                async move { metad::run(host).await.map_err(Into::into) }
            });
        }
        for host in &self.vendors {
            let host = host.clone();
            sim.host(Host::Vendor(host.number).to_string(), move || {
                let host = host.clone();
                async move { vendor::run(host).await.map_err(Into::into) }
            });
        }
        for host in &self.gateways {
            let host = host.clone();
            sim.host(Host::Gateway(host.number).to_string(), move || {
                let host = host.clone();
                async move { gateway::run(host).await.map_err(Into::into) }
            });
        }
    }

    fn on_crash(&mut self, host: Host) {
        match host {
            Host::Metad(number) => self.metads[number].crash(),
            Host::Vendor(number) => self.vendors[number].crash(),
            // A gateway has no persistent state.
            Host::Gateway(_) => {}
            Host::Machine(_) => unreachable!("a cluster of separate services has no machines"),
        }
    }

    fn on_device_loss(&mut self, vendor: usize) {
        self.vendors[vendor].lose_device();
    }

    fn on_death(&mut self, vendor: usize) {
        self.dead.push(vendor);
    }

    fn check_safety(&self) -> anyhow::Result<()> {
        if self.plan.storage.is_some() {
            self.check_damage_is_contained()?;
        }
        if let Some((_, metad)) = self.leading_metad().filter(|_| self.plan.shape == Shape::OffSite) {
            let state = metad.rows();
            let rows = state.snapshot();
            let index = applied_position(&rows)?.index;
            let overstates = self.plan.defect == Some(Defect::AnnouncesUnsentData);
            self.live_blobs.borrow_mut().check(&rows, index, overstates)?;
        }
        match self
            .plan
            .erasure
            .as_ref()
            .and_then(|plan| Some((plan, self.leading_metad()?)))
        {
            Some((plan, (_, metad))) => stripes::check_safety(&metad.rows().snapshot(), plan.liar),
            None => Ok(()),
        }
    }

    fn describe(&self) -> String {
        let mut text = String::new();
        for host in &self.metads {
            let metad = host.metad().map(|metad| (metad.is_ready(), metad.status()));
            text.push_str(&format!("metad-{}: {metad:?}\n", host.number));
        }
        text
    }
}

impl Scenario for ClusterScenario {
    fn leader(&self) -> Option<Host> {
        self.leading_metad().map(|(number, _)| Host::Metad(number))
    }

    fn has_queued_job(&self) -> bool {
        self.leading_metad().is_some_and(|(_, metad)| {
            let state = metad.rows();
            let rows = state.snapshot();
            let counts = query::chunk_counts(&rows).expect("read the chunk counts");
            let unconverted = query::unconverted_count(&rows).expect("read the conversion queue");
            counts.degraded + counts.last + unconverted > 0
        })
    }

    fn check_idle(&self) -> anyhow::Result<()> {
        let Some(layout) = self.progress.wanted_layout() else {
            return Ok(());
        };
        let (_, metad) = self.leading_metad().context("there is no leader")?;
        let state = metad.rows();
        let rows = state.snapshot();
        invariants::check(&rows)?;
        stripes::check_idle(&rows, layout, &self.dead)
    }

    fn is_ready(&self) -> bool {
        self.progress.all_reached(Milestone::Ready)
    }

    fn has_recovered(&self) -> bool {
        self.progress.all_reached(Milestone::Recovered)
    }

    fn has_read_all_keys(&self) -> bool {
        self.progress.all_reached(Milestone::ReadAllKeys)
    }

    fn verify(&mut self) -> anyhow::Result<()> {
        self.check_idle()?;
        if self.plan.storage.is_some() {
            self.check_healed()?;
        }
        let mut states = Vec::new();
        for host in &self.metads {
            let number = host.number;
            let metad = host
                .metad()
                .with_context(|| format!("metad-{number} is not running"))?;
            ensure!(metad.is_live(), "metad-{number} has failed");
            let (index, state) = metad.applied();
            let state = state.snapshot();
            invariants::check(&state)
                .with_context(|| format!("the state of metad-{number} at index {index}"))?;
            check_copies(&state).with_context(|| format!("the state of metad-{number} at index {index}"))?;
            states.push((index, all_rows(&state)?));
        }
        let (first, rows) = &states[0];
        for (number, (index, other)) in states.iter().enumerate().skip(1) {
            ensure!(
                index == first,
                "metad-{number} has applied index {index}, but metad-0 has applied {first}"
            );
            ensure!(
                other == rows,
                "metad-{number} and metad-0 differ at index {first}"
            );
        }
        Ok(())
    }
}
