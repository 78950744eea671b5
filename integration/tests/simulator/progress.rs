//! The progress of a run, shared between the driver and the simulated hosts. The driver sets the phase, and
//! the hosts report the milestones that they have reached.

use crate::plan::GATEWAYS;
use crate::plan::erasure::{Layout, Step};
use crate::traffic::operator::OperatorState;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

/// The phases of a run, in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The cluster is starting, and no fault has been injected yet.
    #[default]
    Starting,
    /// Clients send requests while faults are injected.
    Faults,
    /// The clients have stopped, and crashes interrupt rebuilds and conversions. Only with erasure coding.
    Interruptions,
    /// All faults have been cleared. Each gateway must write and read an object.
    Healed,
    /// The clients have stopped. Each gateway reads every key.
    Reading,
    /// The cluster is idle.
    Quiet,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Milestone {
    /// The vendors have been invited and the bucket exists.
    Prepared,
    /// A gateway has stored the large objects of a run with erasure coding.
    StoredLastingObjects(usize),
    /// The driver is about to damage storage.
    CanariesRequested,
    /// A gateway has stored the objects that the damage will affect.
    StoredCanaries(usize),
    /// The metadata has been restored from the off-site copy, so new vendors can join.
    SiteRestored,
    /// A gateway has written its first object to vendors and read it back.
    Ready(usize),
    /// A gateway has written and read an object after all faults were cleared.
    Recovered(usize),
    /// A gateway has read every key.
    ReadAllKeys(usize),
}

/// The requests that clients may send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requests {
    Reads,
    All,
}

/// The shared progress of a run. Clones refer to the same data.
#[derive(Clone, Debug, Default)]
pub struct Progress(Arc<Mutex<Inner>>);

#[derive(Debug, Default)]
struct Inner {
    phase: Phase,
    marks: BTreeSet<Milestone>,
    clients: usize,
    failures: Vec<String>,
    layout: Option<Layout>,
    /// The first vendor that took each step.
    steps: BTreeMap<Step, usize>,
    operator: OperatorState,
    full_vendors: Vec<usize>,
    requests: Option<Arc<Requests>>,
}

impl Progress {
    pub fn phase(&self) -> Phase {
        self.inner().phase
    }

    pub fn enter(&self, phase: Phase) {
        self.inner().phase = phase;
    }

    pub fn reach(&self, milestone: Milestone) {
        self.inner().marks.insert(milestone);
    }

    pub fn reached(&self, milestone: Milestone) -> bool {
        self.inner().marks.contains(&milestone)
    }

    /// Returns whether all gateways have reached the milestone.
    pub fn all_reached(&self, milestone: impl Fn(usize) -> Milestone) -> bool {
        (0..GATEWAYS).all(|gateway| self.reached(milestone(gateway)))
    }

    /// Makes every gateway store new canaries.
    pub fn request_canaries(&self) {
        self.inner()
            .marks
            .retain(|mark| !matches!(mark, Milestone::StoredCanaries(_)));
        self.reach(Milestone::CanariesRequested);
    }

    /// Makes the operator change the class to `layout`.
    pub fn want_layout(&self, layout: Layout) {
        self.inner().layout = Some(layout);
    }

    pub fn wanted_layout(&self) -> Option<Layout> {
        self.inner().layout
    }

    pub fn record_step(&self, step: Step, vendor: usize) {
        self.inner().steps.entry(step).or_insert(vendor);
    }

    /// Returns the first vendor that has taken `step` since [`Progress::forget_steps`].
    pub fn first_at(&self, step: Step) -> Option<usize> {
        self.inner().steps.get(&step).copied()
    }

    pub fn forget_steps(&self) {
        self.inner().steps.clear();
    }

    pub fn operator(&self) -> MappedMutexGuard<'_, OperatorState> {
        MutexGuard::map(self.inner(), |inner| &mut inner.operator)
    }

    /// Makes the devices of exactly these vendors report that they have no free space.
    pub fn set_full_vendors(&self, vendors: Vec<usize>) {
        self.inner().full_vendors = vendors;
    }

    pub fn is_full(&self, vendor: usize) -> bool {
        self.inner().full_vendors.contains(&vendor)
    }

    /// Sets what the clients of machines may send from now on. The result is dangling once their earlier requests have ended.
    pub fn allow_requests(&self, requests: Option<Requests>) -> Weak<Requests> {
        let earlier = std::mem::replace(&mut self.inner().requests, requests.map(Arc::new));
        earlier.as_ref().map(Arc::downgrade).unwrap_or_default()
    }

    /// A client keeps the result until its request has ended.
    pub fn allowed_requests(&self) -> Option<Arc<Requests>> {
        self.inner().requests.clone()
    }

    /// Returns a new, unique client number.
    pub fn next_client(&self) -> usize {
        let mut inner = self.inner();
        inner.clients += 1;
        inner.clients
    }

    /// Records why a milestone has not been reached yet, for the report of a failed run.
    pub fn record_failure(&self, message: String) {
        let mut inner = self.inner();
        if inner.failures.len() >= 20 {
            inner.failures.remove(0);
        }
        inner.failures.push(message);
    }

    pub fn recent_failures(&self) -> Vec<String> {
        self.inner().failures.clone()
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock()
    }
}
