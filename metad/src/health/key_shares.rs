//! Publishes how many failed disks a single server's key has to survive.

use crate::key_shares::KeyDemand;
use crate::node::Metad;
use std::sync::Arc;
use std::time::Duration;
use ullage_model::fat::query;
use ullage_model::fat::rows::ClassRow;
use ullage_model::store::StoreError;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Keeps the demand current until it is dropped.
pub(super) async fn publish_demand(metad: Arc<Metad>) {
    let link = &metad.config().surroundings.key_shares;
    if link.demand.is_closed() {
        return std::future::pending().await;
    }
    loop {
        match demand(&metad) {
            Ok(None) => {}
            Ok(demand) => {
                link.demand
                    .send_if_modified(|current| std::mem::replace(current, demand) != demand);
            }
            Err(error) => tracing::debug!(%error, "cannot read the classes for the key's shares; retrying"),
        }
        metad.pause(POLL_INTERVAL).await;
    }
}

fn demand(metad: &Metad) -> Result<Option<KeyDemand>, StoreError> {
    let members = metad.group.members().members;
    let voters = Vec::from_iter(
        members
            .iter()
            .filter(|member| member.voter)
            .map(|member| member.node),
    );
    if voters != [metad.node()] {
        return Ok((!voters.is_empty()).then_some(KeyDemand::Cluster));
    }
    let state = metad.stale();
    let losses = query::classes(&**state)?
        .iter()
        .map(ClassRow::parity_shards)
        .max();
    Ok(losses.map(|losses| KeyDemand::SingleServer { losses }))
}
