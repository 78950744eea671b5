//! The checks. Each decides from the facts alone which findings apply, and leaves their wording to [`crate::text`].

pub(crate) mod backups;
pub(crate) mod classes;
mod data;
pub(crate) mod disks;
pub(crate) mod history;
mod layout;
mod metadata;
mod services;
mod vendors;

use crate::facts::Facts;
use ullage_model::health::Finding;
use ullage_model::store::StoreError;

type Findings = Result<Vec<Finding>, StoreError>;

/// Findings of equal severity are displayed in this order.
pub(crate) const ALL: &[fn(&Facts<'_>) -> Findings] = &[
    history::restore,
    data::unreadable,
    history::rollback,
    history::newer_backup,
    data::redundancy,
    classes::writes,
    layout::check,
    classes::hosts,
    metadata::nodes,
    metadata::replicas,
    metadata::protection,
    metadata::limits,
    vendors::states,
    vendors::membership,
    services::gateways,
    vendors::reachability,
    vendors::reports,
    backups::external,
    history::quarantined,
    services::clock_and_upgrade,
    services::deliveries,
    backups::on_vendors,
    data::background_work,
    services::imports,
    services::secret_rotation,
    vendors::terms,
    disks::machines,
    backups::off_site,
    disks::states,
];
