//! Reports what a single server's key has to survive, and what it does survive. Without the key, the metadata is of no use.

use super::Inputs;
use super::protection::{tolerated_by_key, tolerated_by_mirrors};
use crate::key_shares::{KeyDemand, KeyProblem};
use crate::node::Metad;
use std::sync::Arc;
use std::time::Duration;
use ullage_model::fat::query;
use ullage_model::fat::rows::ClassRow;
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::store::{Read, StoreError};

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

/// Explains why `status` shows a lower figure than the mirrors allow.
pub(super) fn check(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) {
    let config = inputs.metad.config();
    let problem = config.surroundings.key_shares.status.borrow().problem.clone();
    let mirrors = tolerated_by_mirrors(inputs.metad);
    let Some(problem) = problem.filter(|_| tolerated_by_key(inputs.metad).is_some_and(|key| key < mirrors))
    else {
        return;
    };
    let unshared = |reason: &str, step| {
        let cause = format!("the store would not survive the loss of the secret file, because {reason}");
        (Code::KeyNotShared, cause, step)
    };
    let (code, cause, step) = match problem {
        KeyProblem::KeptElsewhere => unshared(
            "a file that is not on the drive of / or --data is kept only there",
            "Keep a copy of the file off this machine, or move it to the system disk.",
        ),
        KeyProblem::TooFewDrives => unshared(
            "its shares need two working data disks on drives of their own",
            "Add or replace a disk. Until then, keep a copy of the file off this machine.",
        ),
        KeyProblem::AwaitsPeers => unshared(
            "the other nodes in --peers do not vote yet",
            "Start them. If this is the only machine, list only its own address in --peers.",
        ),
        KeyProblem::Unreadable => (
            Code::KeySharesDegraded,
            "the secret file is missing or unreadable, so the key depends on its shares on the data disks"
                .to_owned(),
            "Put the file back, or recover it with `ullage keygen --node FILE --from-disks PATH...`.",
        ),
        KeyProblem::WriteFailed(failure) => (
            Code::KeySharesDegraded,
            format!(
                "the store would not survive the loss of the secret file, because its shares cannot be written: {failure}"
            ),
            "Replace that disk or free space on it. Until then, keep a copy of the file off this machine.",
        ),
    };
    findings.push(Finding::new(
        code,
        Subject::MetadataNode(config.advertise.clone()),
        cause,
        step,
    ));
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
