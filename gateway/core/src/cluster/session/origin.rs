//! Task-local information about the request that the current task is serving. Event notifications report it,
//! and it identifies writes that are replicas. Keeping it task-local means that the code between the
//! request's head and its command need not pass it along. It is attached to a command only where it is
//! needed.

use crate::environment::Clock;
use std::cell::Cell;
use std::future::Future;
use std::net::IpAddr;
use ullage_model::command::SessionCommand;
use ullage_model::namespace::outbox::{CommandWithOrigin, OutboxCommand};
use ullage_model::origin::Origin;

struct Request {
    address: IpAddr,
    id: u64,
    is_post: bool,
    notifies: Cell<bool>,
    is_replica: Cell<bool>,
}

tokio::task_local! {
    static REQUEST: Request;
}

/// Runs `work` in the scope of the request `id` from `address`.
pub fn scope<F: Future>(address: IpAddr, id: u64, is_post: bool, work: F) -> impl Future<Output = F::Output> {
    REQUEST.scope(
        Request {
            address,
            id,
            is_post,
            notifies: Cell::default(),
            is_replica: Cell::default(),
        },
        work,
    )
}

pub(crate) fn request_id() -> Option<u64> {
    REQUEST.try_with(|it| it.id).ok()
}

/// Marks the current request, if any, as addressing a bucket with notifications.
pub(crate) fn note_notifications() {
    REQUEST.try_with(|it| it.notifies.set(true)).unwrap_or_default();
}

/// Marks the current request as a replication write from another store.
pub fn note_replica() {
    REQUEST.try_with(|it| it.is_replica.set(true)).unwrap_or_default();
}

/// Attaches the request's origin to `command` if the request has either mark.
pub(super) fn attach(command: SessionCommand, clock: &dyn Clock) -> SessionCommand {
    let origin = REQUEST.try_with(|it| {
        (it.notifies.get() || it.is_replica.get()).then(|| Origin {
            address: match it.address {
                IpAddr::V4(address) => address.to_ipv6_mapped().octets(),
                IpAddr::V6(address) => address.octets(),
            },
            request_id: it.id,
            time: clock.wall(),
            is_post: it.is_post,
            is_replica: it.is_replica.get(),
        })
    });
    match origin {
        Ok(Some(origin)) if !matches!(command, SessionCommand::Outbox(_)) => SessionCommand::Outbox(
            Box::new(OutboxCommand::Requested(CommandWithOrigin::new(origin, &command))),
        ),
        _ => command,
    }
}
