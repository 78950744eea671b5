//! Relates a node's cluster secret to the certificates of its own vendor.

use super::settings::NodeConfig;
use crate::BadConfiguration;
use anyhow::bail;
use ullage_metad::store::ca_record;
use ullage_transport::cluster_cas::{ClusterCas, WrongSecret};
use ullage_vendor_agent::owner::trusted_cas;

/// Makes the vendor trust the CA of the node's secret, so that a node that has missed a rotation needs only the new secret file.
///
/// # Errors
/// If the node stores metadata without a record of the CA, as earlier releases did, and its vendor uses another CA.
pub(super) fn configure_vendor(config: &mut NodeConfig, cas: &ClusterCas) -> anyhow::Result<()> {
    if !config.agent.cluster_ca.is_empty() {
        return Ok(());
    }
    if let Some(metad) = &config.metad
        && metad.restore_from.is_none()
        && metad.data.join("ullage-metad").exists()
        && ca_record::read(&metad.data)?.is_none()
        && let trusted = trusted_cas(&config.agent.data)?
        && let Some(expected) = trusted.first()
        && !trusted.iter().any(|ca| cas.configured().contains(ca))
    {
        let wrong = WrongSecret {
            witness: "this node's vendor".to_owned(),
            expected: *expected,
            configured: cas.fingerprint(),
        };
        bail!(BadConfiguration(format!(
            "--secret-file: {wrong}. If this node has missed a rotation, set --cluster-ca"
        )));
    }
    if let [only] = cas.configured() {
        config.agent.cluster_ca = only.to_string();
    }
    Ok(())
}
