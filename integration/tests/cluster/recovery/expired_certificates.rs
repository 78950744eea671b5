//! Vendors take part in a restore although they cannot renew their certificates without the metadata.

use super::restore::{lose_metadata, start_until_logged, wait_for_copies};
use crate::operations::fixture::{Fixture, TIMEOUT, plan};
use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use ullage_integration::cluster::{AgentPlan, Node};
use ullage_integration::retry::Fault;
use ullage_integration::{preview, settle};
use ullage_model::ids::VendorId;
use ullage_protocol::enrol::VendorCertificates;
use ullage_protocol::metad::MetadError;
use ullage_protocol::routes;
use ullage_transport::certificate_authority::{CertificateAuthority, ClusterSecret};
use ullage_transport::client::{CallError, Client, ClientLimits, Target};
use ullage_transport::credentials::{CERTIFICATE_LIFETIME, Chain, Credentials, TlsKey};
use ullage_transport::identity::{Expect, Identity};
use ullage_transport::network::TokioNetwork;

const EXTENDED: &str = "has extended this vendor's certificate";

#[tokio::test(flavor = "multi_thread")]
async fn restoring_node_extends_only_the_certificates_of_its_own_vendors() -> anyhow::Result<()> {
    let plan = plan(vec![AgentPlan::default(); 2], "vendors.dead_ms = 120000");
    let mut store = Fixture::start("restore_expired", plan).await?;
    store.store(2).await?;
    wait_for_copies(&store, 2).await?;
    let cluster = &mut store.cluster;
    let ca = CertificateAuthority::derive(&ClusterSecret::read(&cluster.cluster_secret())?)?;
    let now = SystemTime::now();
    let long_ago = now - 2 * CERTIFICATE_LIFETIME;
    let key = TlsKey::generate()?.spki();
    let own = ca.issue(Identity::Vendor(VendorId(1)), &key, long_ago)?;
    ensure!(
        !is_extended(&cluster.metads[0], &own).await?,
        "no restore is running"
    );

    // Vendor 0 has only its disks, with an expired certificate. That of vendor 1 is about to expire while it runs.
    lose_metadata(cluster, None)?;
    for agent in &mut cluster.agents {
        agent.stop().await?;
    }
    fs::remove_dir_all(cluster.agents[0].data())?;
    for device in cluster.devices(0) {
        set_expiry(
            &ca,
            &device.join("ullage-vendor-key"),
            "/credentials/certificate",
            long_ago,
        )?;
    }
    let soon = now + Duration::from_secs(300);
    set_expiry(
        &ca,
        &cluster.agents[1].data().join("credentials"),
        "/certificate",
        soon,
    )?;
    start_until_logged(&mut cluster.agents[1], "cannot renew the certificate yet").await?;
    cluster.metads[0].spawn()?;
    wait_for_log(&cluster.agents[1], EXTENDED).await?;

    // The restore has not been accepted yet, so vendor 0 can still take part.
    let other = CertificateAuthority::derive(&ClusterSecret::new([7; 32]))?;
    let foreign = Chain {
        ca: own.ca.clone(),
        ..other.issue(Identity::Vendor(VendorId(1)), &key, long_ago)?
    };
    let gateway = ca.issue(Identity::Gateway(1), &key, long_ago)?;
    ensure!(!is_extended(&cluster.metads[0], &foreign).await?);
    ensure!(!is_extended(&cluster.metads[0], &gateway).await?);
    ensure!(is_extended(&cluster.metads[0], &own).await?);
    start_until_logged(&mut cluster.agents[0], EXTENDED).await?;
    let report = preview::accept(&store.admin).await?;
    ensure!(report.absent.is_empty(), "{report:?}");
    cluster.agents[0].wait_ready(TIMEOUT).await?;
    ensure!(
        !is_extended(&cluster.metads[0], &own).await?,
        "the restore has ended"
    );
    cluster.agents[1].kill()?;
    store.read_all_during(Fault::Restore).await
}

/// Replaces the certificate at `pointer` in a JSON file.
fn set_expiry(
    ca: &CertificateAuthority,
    file: &Path,
    pointer: &str,
    until: SystemTime,
) -> anyhow::Result<()> {
    let mut json: Value = serde_json::from_slice(&fs::read(file)?)?;
    let field = json.pointer_mut(pointer).context("no certificate")?;
    let leaf = hex::decode(field.as_str().context("not a string")?)?;
    *field = hex::encode(ca.extend(&leaf, until)?.leaf).into();
    Ok(fs::write(file, json.to_string())?)
}

async fn is_extended(node: &Node, chain: &Chain) -> anyhow::Result<bool> {
    let credentials = Credentials::anonymous(chain.fingerprint())?;
    let client = Client::new(Arc::new(TokioNetwork), credentials, ClientLimits::default());
    let target = Target {
        address: node.address.to_string(),
        expect: Expect::AnyMetad,
        channel: 0,
    };
    let request = VendorCertificates {
        chains: vec![(chain.leaf.clone(), chain.ca.clone())],
    };
    let call = client.call::<_, VendorCertificates, MetadError>(
        &target,
        routes::EXTEND_CERTIFICATE,
        &request,
        TIMEOUT,
    );
    match call.await {
        Ok(_) => Ok(true),
        Err(CallError::Application(MetadError::Refused(_))) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

async fn wait_for_log(node: &Node, text: &str) -> anyhow::Result<()> {
    settle::until(TIMEOUT, async || {
        let log = node.daemon.log()?;
        ensure!(log.contains(text), "{text:?} was not logged:\n{log}");
        Ok(())
    })
    .await
}
