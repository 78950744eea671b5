//! `ullage standalone`: a preset for a complete store without cluster ports or a cluster secret. Each service is the same code as in a
//! cluster, but all are connected by function calls.

mod damage;
mod in_process;
mod layout;
pub mod settings;
mod slot;
mod start;
mod topology;
mod vendor_metrics;
mod vendors;

pub(crate) use damage::reject_lost_store;
pub use damage::surroundings;
pub(crate) use topology::StoreTopology;

use crate::BadConfiguration;
use crate::credentials::Credentials;
use crate::services::signals;
use layout::Layout;
use settings::Settings;
use std::net::SocketAddr;

/// What the operator should see during a start.
pub enum Notice<'a> {
    /// The store and its key-encryption key are new. This is reported at once, because the key remains even if the start fails later.
    Created,
    Serving {
        root_keys: &'a Credentials,
        s3: SocketAddr,
        admin: SocketAddr,
    },
}

/// Checks the root keys and the data directory, without writing anything.
pub fn check(settings: &Settings) -> anyhow::Result<()> {
    Layout::check(settings)
}

/// Serves until a signal arrives or a service fails. Call [`check`] first.
pub fn run(settings: &Settings, notify: &dyn Fn(Notice<'_>)) -> anyhow::Result<()> {
    settings
        .gateway
        .check_files()
        .map_err(|error| BadConfiguration(error.to_string()))?;
    let restores = settings.metad.restore_from.is_some();
    let runtime = crate::runtime::start()?;
    // The ports are bound first, so that a port that is in use leaves no new store behind.
    let listeners = runtime.block_on(async { start::bind_listeners(settings) })?;
    let (s3, admin) = (listeners.s3.local_addr()?, listeners.admin.local_addr()?);
    let mut layout = Layout::open(&settings.store, restores)?;
    if layout.is_new {
        notify(Notice::Created);
    }
    crate::endpoint::save(&layout.root, &settings.gateway, admin, None)?;
    // The directory stays locked until the runtime has ended.
    let layout = &mut layout;
    let served = signals::serve_on(runtime, |stop| async move {
        signals::log_hangups("a standalone store reads its settings only when it starts")?;
        // A failure cancels only the child, so it is not mistaken for a signal.
        let services = tokio::select! {
            // A restore can take long, and starts again after an interruption.
            () = stop.cancelled(), if restores => return Ok(()),
            started = Box::pin(start::start(settings, layout, listeners, stop.child_token())) => started?,
        };
        let root_keys = &layout.credentials;
        notify(Notice::Serving { root_keys, s3, admin });
        services.run().await
    });
    served.map_err(|error| damage::explain(&settings.store.data, error))
}
