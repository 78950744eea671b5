//! What only a standalone store has: its settings, its data directory, and vendors without certificates.
//! [`crate::server::preset`] runs it.

pub(crate) mod agents;
pub(crate) mod damage;
pub(crate) mod in_process;
pub(crate) mod layout;
pub mod settings;
mod topology;
pub(crate) mod vendors;

pub(crate) use damage::reject_lost_store;
pub use damage::surroundings;
pub(crate) use topology::StoreTopology;

/// Checks the root keys and the data directory, without writing anything.
pub fn check(settings: &settings::Settings) -> anyhow::Result<()> {
    layout::Layout::check(settings)
}
