//! Commits new objects as a gateway would, but without sending chunks to vendors. Keys arrive in random order,
//! and everything that is random in a real object is random here, so that the metadata compresses no better.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, bail};
use bytes::Bytes;
use futures::future::try_join_all;
use ullage_integration::admin_json::DEFAULT_CLASS;
use ullage_model::checksum::Etag;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::rows::{ChunkRow, CopyKind, CopyRow, CopyState};
use ullage_model::ids::{ChunkId, Digest};
use ullage_model::limits::CHUNK_BYTES_DEFAULT;
use ullage_model::namespace::request::{Body, FinalizeObject};
use ullage_model::query::{Query, QueryResponse};
use ullage_model::units::{disk_space, stored_bytes};
use ullage_protocol::metad::{ProvisionalFat, ProvisionalRow};

use crate::commits::metad::{Metad, SESSIONS};

const CLIENTS: usize = 512;
/// An object's size barely affects its rows, and a small one needs little leased space.
const OBJECT_BYTES: u64 = 1;
/// The number of objects that share one lease per session.
const ROUND_OBJECTS: usize = 250_000;

pub struct Writer<'a> {
    metad: &'a Metad,
    chunked_percent: u64,
    class_version: u64,
}

impl<'a> Writer<'a> {
    pub async fn new(metad: &'a Metad, chunked_percent: u64) -> anyhow::Result<Self> {
        let QueryResponse::Classes(classes) = metad.query(Query::Classes).await? else {
            bail!("unexpected response to a query for the classes")
        };
        let class = classes.iter().find(|class| class.name == DEFAULT_CLASS);
        Ok(Self {
            metad,
            chunked_percent,
            class_version: class.context("the default class is missing")?.settings_version,
        })
    }

    /// Stores the objects with these serial numbers, at most `rate` per second if that is given.
    pub async fn write(&self, serials: Range<u64>, rate: Option<u32>) -> anyhow::Result<()> {
        let lease_bytes = ROUND_OBJECTS as u64 * disk_space(OBJECT_BYTES, 1) / SESSIONS as u64;
        for first in serials.clone().step_by(ROUND_OBJECTS) {
            let count = ROUND_OBJECTS.min(usize::try_from(serials.end - first)?);
            let leases =
                try_join_all((0..SESSIONS).map(|session| self.metad.lease(session, lease_bytes))).await?;
            let started = tokio::time::Instant::now();
            let client = async |client: usize| {
                for counter in (client..count).step_by(CLIENTS) {
                    let counter = u32::try_from(counter)?;
                    if let Some(rate) = rate {
                        tokio::time::sleep_until(started + Duration::from_secs(1) * counter / rate).await;
                    }
                    let object = self.object(
                        client,
                        first + u64::from(counter),
                        &leases[client % SESSIONS],
                        counter,
                    )?;
                    self.metad.store(client, object).await?;
                }
                anyhow::Ok(())
            };
            try_join_all((0..CLIENTS).map(client)).await?;
            eprint!("{} objects\r", first + count as u64);
        }
        Ok(())
    }

    fn object(
        &self,
        client: usize,
        serial: u64,
        lease: &ProvisionalFat,
        counter: u32,
    ) -> anyhow::Result<FinalizeObject> {
        let template = self.metad.object(client, serial);
        let Body::Inline {
            blob,
            key: mut data_key,
            ..
        } = template.body
        else {
            bail!("the template is not an inline object")
        };
        data_key.bytes = random_bytes(data_key.bytes.len());
        let body = match serial % 100 < self.chunked_percent {
            true => Body::Chunks {
                blob,
                plaintext_bytes: OBJECT_BYTES,
                chunk_bytes: CHUNK_BYTES_DEFAULT,
                first: 0,
                chunks: vec![chunk(lease, counter)],
                key: data_key,
                class: (DEFAULT_CLASS.to_owned(), self.class_version),
            },
            false => Body::Inline {
                blob,
                plaintext_bytes: OBJECT_BYTES,
                sealed: random_bytes(usize::try_from(stored_bytes(OBJECT_BYTES))?),
                key: data_key,
            },
        };
        Ok(FinalizeObject {
            key: key(serial),
            random: rand::random(),
            now: WallTime(1_800_000_000_000 + serial),
            etag: Etag::Md5(rand::random()),
            body,
            ..template
        })
    }
}

/// Returns an object's key. Multiplying by an odd number scatters the keys without collisions.
pub fn key(serial: u64) -> String {
    format!(
        "{:016x}/an-object-of-ordinary-name",
        serial.wrapping_mul(0x9e37_79b9_7f4a_7c15)
    )
}

/// Returns a chunk with a copy on every vendor of the lease.
fn chunk(fat: &ProvisionalFat, counter: u32) -> ChunkRow {
    let lease = fat.lease;
    let copy = |row: &ProvisionalRow| CopyRow {
        vendor: row.vendor,
        lease,
        device_class: row.device_class.clone(),
        pieces: 1,
        score: 500,
        state: CopyState::Good,
        kind: CopyKind::Whole,
    };
    ChunkRow {
        chunk: ChunkId { lease, counter },
        plaintext_bytes: OBJECT_BYTES,
        digest: Digest::of(&rand::random::<[u8; 8]>()),
        copies: fat.rows.iter().map(copy).collect(),
        stripe: None,
    }
}

fn random_bytes(length: usize) -> Bytes {
    let mut bytes = vec![0; length];
    rand::fill(bytes.as_mut_slice());
    bytes.into()
}
