//! The agent's health checks, for the machine's operators and their monitoring.

use crate::agent::Agent;
use prometheus::Registry;
use std::sync::{Arc, OnceLock};
use ullage_transport::health::Health;

pub use ullage_transport::health::PUBLIC_ROUTES;

/// Returns the health checks of `agent`, which is set once the agent has been opened.
pub(crate) fn health(agent: Arc<OnceLock<Arc<Agent>>>, registry: Registry) -> Health {
    Health::new(registry, move || match agent.get() {
        Some(agent) if agent.is_ready() => Ok(()),
        Some(_) => Err("waiting for the metadata service, or shutting down"),
        None => Err("starting"),
    })
}
