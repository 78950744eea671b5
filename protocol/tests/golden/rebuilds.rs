//! The messages for rebuilding shards. Orders and reports are also part of the heartbeats in `health.rs`.

use super::{SESSION, check};
use bytes::Bytes;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::fat::rows::{ErasureCode, StripeShape};
use ullage_model::ids::{ChunkId, ClusterId, CopyId, Digest, Epoch, LeaseId, VendorId};
use ullage_model::signature::{PublicKey, Signature};
use ullage_protocol::chunk::{
    AccessToken, AccessTokenBody, ChunkHeader, ChunkRejection, Hop, SignedReceipts, TokenAction,
};
use ullage_protocol::rebuild::{
    RebuildFailure, RebuildOrder, RebuildProgress, RebuildReport, RebuildResult, RebuildSource,
    ShardReadRequest, SourceFault,
};

const SOURCE: VendorId = VendorId(300);
const REBUILDER: VendorId = VendorId(301);
const COPY: CopyId = CopyId {
    chunk: ChunkId {
        lease: LeaseId(70_000),
        counter: 9,
    },
    lease: LeaseId(70_001),
};

fn token() -> AccessToken {
    AccessToken {
        body: Bytes::from_static(b"body"),
        issuer: PublicKey([1; 32]),
        signature: Signature(Bytes::from_static(b"signature")),
    }
}

pub(super) fn order() -> RebuildOrder {
    RebuildOrder {
        header: ChunkHeader {
            owner: SESSION,
            chunk: COPY.chunk,
            route: vec![Hop {
                vendor: REBUILDER,
                lease: COPY.lease,
                access_token: token(),
            }],
            pieces: 1,
            plaintext_bytes: 1 << 20,
            request_id: 0,
            sequence: None,
        },
        digest: Digest([2; 32]),
        code: ErasureCode::CauchyGf256,
        shape: StripeShape {
            data_shards: 4,
            parity_shards: 2,
            shard_frames: 32,
        },
        shard: 5,
        sources: vec![RebuildSource {
            shard: 3,
            vendor: SOURCE,
            copy: COPY,
            plaintext_bytes: 1 << 19,
            digest: Digest([3; 32]),
            access_token: token(),
        }],
    }
}

pub(super) fn report() -> RebuildReport {
    let receipts = SignedReceipts {
        body: token().body,
        signature: token().signature,
    };
    let results = [
        Ok(receipts),
        Err(RebuildFailure::TooFewSources),
        Err(RebuildFailure::Decoding("reason".to_owned())),
        Err(RebuildFailure::NotStored(ChunkRejection::Overloaded)),
    ];
    let finished = results.map(|result| RebuildResult {
        copy: COPY,
        faults: vec![
            (1, SourceFault::WrongData),
            (2, SourceFault::Unavailable(ChunkRejection::Cut)),
        ],
        result,
    });
    RebuildReport {
        running: vec![RebuildProgress {
            copy: COPY,
            received_bytes: 1 << 21,
        }],
        finished: finished.into(),
    }
}

#[test]
fn shard_read() {
    let request = ShardReadRequest {
        session: SESSION,
        source: SOURCE,
        reader: REBUILDER,
        copy: COPY,
        access_token: token(),
    };
    check("rebuild", &request);
    let body = AccessTokenBody {
        cluster: ClusterId(1 << 40),
        epoch: Epoch(1),
        session: SESSION,
        vendor: SOURCE,
        action: TokenAction::ReadShard {
            copy: COPY,
            reader: REBUILDER,
            is_urgent: true,
        },
        deadline: ClusterTime(60_000),
    };
    check("rebuild", &body);
}
