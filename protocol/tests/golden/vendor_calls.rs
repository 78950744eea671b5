//! The vendors' requests that the model evaluates, and their responses.

use crate::support::{HDD, device, registration};
use crate::{COPY, check};
use ullage_model::fat::query::{
    CompareReply, CompareRequest, CopyVerdict, CopyVerdictReply, CopyVerdictRequest,
};
use ullage_model::ids::{ClusterIncarnation, Digest, Epoch, SessionId, VendorId};
use ullage_protocol::chunk::DownloadConfirmation;

#[test]
fn registration_request() {
    check("sample", &registration("v", "z", vec![device(0, HDD, 5)]));
}

#[test]
fn copy_verdicts() {
    let request = CopyVerdictRequest {
        vendor: VendorId(9),
        copies: vec![COPY],
    };
    check("sample", &request);
    let reply = CopyVerdictReply {
        verdicts: vec![CopyVerdict::Keep, CopyVerdict::Delete, CopyVerdict::Undecided],
        incarnation: Some(ClusterIncarnation {
            founded: 300,
            epoch: Epoch(2),
        }),
    };
    check("sample", &reply);
}

#[test]
fn copy_comparisons() {
    let request = CompareRequest {
        vendor: VendorId(9),
        after: Some(COPY),
        until: None,
        copies: 3,
        digest: Digest([7; 32]),
        open: true,
    };
    check("sample", &request);
    check("same", &CompareReply::Same);
    check("differs", &CompareReply::Differs);
    check("these", &CompareReply::These(vec![COPY]));
}

#[test]
fn download_confirmation() {
    let confirmation = DownloadConfirmation {
        session: SessionId(2),
        total_bytes: 300,
    };
    check("sample", &confirmation);
}
