//! Tracks which format levels the callers support, for the check before an upgrade is finalized.

use super::caller::{CallContext, invalid_call};
use crate::node::Metad;
use ullage_model::command::Command;
use ullage_protocol::metad::MetadError;
use ullage_protocol::routes;

/// The calls that services make when they start, and then periodically.
const RECORDED_ROUTES: [&str; 5] = [
    routes::SESSION_OPEN,
    routes::SESSION_RENEW,
    routes::CA_REPORT,
    routes::REGISTER,
    routes::HEARTBEAT,
];

/// Records the caller's level after a call that this node has accepted as the leader.
pub(super) fn record_level(metad: &Metad, path: &str, context: CallContext) {
    if RECORDED_ROUTES.contains(&path)
        && let Some(service) = context.principal.identity()
        && let Some(leadership) = metad.active_leadership()
    {
        leadership
            .service_levels
            .record(service, context.format_level, metad.clock().now());
    }
}

/// Rejects finalization through an older gateway, which may not have checked any service.
pub(super) fn check_finalizer(command: &Command, context: CallContext) -> Result<(), MetadError> {
    match (command, context.format_level) {
        (Command::RaiseFormat { to }, level) if level < *to => Err(invalid_call(format!(
            "this gateway supports only format level {level}, so it cannot finalize the upgrade to level {to}. \
             Upgrade it, then finalize again"
        ))),
        _ => Ok(()),
    }
}
