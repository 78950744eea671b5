//! Extends the expired certificates of vendors during the preview of a restore, with which they cannot
//! enrol. The old certificate is the credential, and the new one is useless without its private key. The restored FAT still
//! rejects a revoked vendor.

use super::State;
use super::caller::invalid_call;
use std::time::Duration;
use ullage_protocol::cluster_ca::CAS_MAX;
use ullage_protocol::enrol::VendorCertificates;
use ullage_protocol::metad::MetadError;
use ullage_transport::api::Caller;
use ullage_transport::credentials::Chain;

/// A vendor requests another extension if the restore takes longer.
const EXTENSION: Duration = Duration::from_secs(3600);

pub(super) async fn serve(
    state: State,
    _: Caller,
    request: VendorCertificates,
) -> Result<VendorCertificates, MetadError> {
    let issuing = state.metad.issuing().filter(|_| state.metad.is_preview());
    let issuing = issuing.ok_or_else(|| invalid_call("certificates are extended only during a restore"))?;
    // The same vendors keep trying to enrol, which may use up the tokens for enrolments.
    if !state.admission.may_join(state.metad.clock().now()) {
        return Err(MetadError::Overloaded);
    }
    let until = (issuing.wall)() + EXTENSION;
    let mut chains = Vec::new();
    for (leaf, ca) in request.chains.into_iter().take(CAS_MAX) {
        let old = Chain { leaf, ca };
        if let Some(ca) = issuing.ca.get(old.fingerprint()) {
            let new = ca
                .extend(&old.leaf, until)
                .map_err(|error| invalid_call(error.to_string()))?;
            chains.push((new.leaf, new.ca));
        }
    }
    if chains.is_empty() {
        return Err(invalid_call(
            "the certificate was not issued by this cluster's CA",
        ));
    }
    Ok(VendorCertificates { chains })
}
