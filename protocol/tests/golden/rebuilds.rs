//! The messages for rebuilding shards. Orders and reports are also part of the heartbeats in `health.rs`.

use super::{SESSION, check};
use bytes::Bytes;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::ids::{ChunkId, ClusterId, CopyId, Epoch, LeaseId, VendorId};
use ullage_model::signature::{PublicKey, Signature};
use ullage_protocol::chunk::{AccessToken, AccessTokenBody, TokenAction};
use ullage_protocol::rebuild::ShardReadRequest;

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
