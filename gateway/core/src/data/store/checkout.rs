//! Checkouts, in which users take their objects back: offers, releasing an object, the checkout's status, and
//! rechecking that a vendor no longer has a copy that it signed a deletion receipt for.

use super::Store;
use crate::error::Error;
use bytes::Bytes;
use futures::StreamExt as _;
use std::time::Duration;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::fat::query::CheckoutPage;
use ullage_model::fat::rows::CheckoutId;
use ullage_model::ids::{BucketId, ClusterId, CopyId, UserId, VendorId, VersionId, VersionName};
use ullage_model::limits::CHECKOUT_OFFER_MS;
use ullage_model::namespace::request::{Actor, BucketRef, CheckOut};
use ullage_model::typed::{query, session_command};
use ullage_protocol::chunk::{ChunkRejection, ReadRequest};
use ullage_s3_protocol::responses::DeletionRecheck;

/// How long to wait for a vendor's response when rechecking a deleted copy.
const RECHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// The size of an encoded offer: the bucket, the version's order and random part, the `null` flag and the
/// expiry time.
const OFFER_BYTES: usize = 8 + 16 + 1 + 8;

/// An offer that lets a user release a version after downloading it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offer {
    /// Identifies the checkout.
    pub id: CheckoutId,
    pub bucket: BucketId,
    pub version: VersionId,
    /// Whether clients know this version as `null`.
    pub null: bool,
    /// The offer is invalid after this time.
    pub expires: ClusterTime,
}

impl Offer {
    /// Returns a name by which the version can be looked up.
    #[must_use]
    pub fn name(&self) -> VersionName {
        match self.null {
            true => VersionName::Null,
            false => VersionName::Id(self.version),
        }
    }

    fn to_bytes(self) -> [u8; OFFER_BYTES] {
        let mut bytes = [0; OFFER_BYTES];
        bytes[..8].copy_from_slice(&self.bucket.0.to_be_bytes());
        bytes[8..16].copy_from_slice(&self.version.order.to_be_bytes());
        bytes[16..24].copy_from_slice(&self.version.random.to_be_bytes());
        bytes[24] = u8::from(self.null);
        bytes[25..].copy_from_slice(&self.expires.0.to_be_bytes());
        bytes
    }

    fn parse(id: CheckoutId, bytes: &[u8]) -> Option<Self> {
        let number = |at: usize| {
            let bytes = bytes.get(at..at + 8)?.try_into().ok()?;
            Some(u64::from_be_bytes(bytes))
        };
        (bytes.len() == OFFER_BYTES).then_some(())?;
        Some(Self {
            id,
            bucket: BucketId(number(0)?),
            version: VersionId {
                order: number(8)?,
                random: number(16)?,
            },
            null: bytes[24] == 1,
            expires: ClusterTime(number(25)?),
        })
    }
}

/// Returns the associated data that an offer is bound to, in addition to its contents.
fn associated_data(id: CheckoutId, user: UserId, key: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(24 + key.len());
    bytes.extend_from_slice(&id.0.to_be_bytes());
    bytes.extend_from_slice(&user.0.to_be_bytes());
    bytes.extend_from_slice(key.as_bytes());
    bytes
}

impl Store {
    /// Creates an offer for `user` to release a version. The token is bound to this user and key, and only
    /// this cluster's gateways can create or read it.
    #[must_use]
    pub fn offer(
        &self,
        user: UserId,
        key: &str,
        (bucket, version, null): (BucketId, VersionId, bool),
    ) -> (CheckoutId, Bytes) {
        let context = &self.engine.context;
        let number = || u128::from(context.random.number());
        let id = CheckoutId(number() << 64 | number());
        let view = self.view();
        let since = context.clock.monotonic().since(view.received_at);
        let since = u64::try_from(since.as_millis()).unwrap_or(u64::MAX);
        let offer = Offer {
            id,
            bucket,
            version,
            null,
            expires: view.cluster_time.plus(since).plus(CHECKOUT_OFFER_MS),
        };
        let sealed = context.kek.seal_offer(
            &associated_data(id, user, key),
            &offer.to_bytes(),
            &*context.random,
        );
        (id, sealed)
    }

    /// Returns the offer in `sealed`, if [`Store::offer`] created it for this user and key.
    #[must_use]
    pub fn open_offer(&self, id: CheckoutId, user: UserId, key: &str, sealed: &Bytes) -> Option<Offer> {
        let kek = &self.engine.context.kek;
        let plain = kek.open_offer(&associated_data(id, user, key), sealed).ok()?;
        Offer::parse(id, &plain)
    }

    /// Releases the offered version. This is idempotent.
    ///
    /// # Errors
    /// `Rejected(Invalid)` if the offer has expired, or `Rejected(NoSuchVersion)` if the version no longer
    /// exists.
    pub async fn check_out(
        &self,
        actor: Actor,
        bucket: BucketRef,
        (key, offer): (&str, Offer),
    ) -> Result<(), Error> {
        let command = session_command::CheckOut(CheckOut {
            actor,
            bucket,
            key: key.to_owned(),
            version: offer.version,
            id: offer.id,
            expires: offer.expires,
            now: self.engine.context.clock.wall(),
        });
        self.submit(command, Some((actor, bucket))).await
    }

    /// Returns a checkout record with its deletion receipts after `after`, or `None` if the checkout is
    /// unknown or no longer retained.
    pub async fn checkout(
        &self,
        id: CheckoutId,
        after: Option<u64>,
    ) -> Result<Option<Box<CheckoutPage>>, Error> {
        self.query(query::Checkout { id, after }).await
    }

    /// Returns the cluster's ID. Fails if the gateway has no session.
    pub async fn cluster(&self) -> Result<ClusterId, Error> {
        Ok(self.engine.keeper.live_session().await?.cluster)
    }

    /// Tries to read one frame of a copy that the vendor signed a deletion receipt for. If the vendor still
    /// has the copy, this is logged and counted. Fails if the gateway has no session.
    pub async fn recheck_deleted_copy(
        &self,
        vendor: VendorId,
        copy: CopyId,
    ) -> Result<DeletionRecheck, Error> {
        let session = self.engine.keeper.live_session().await?;
        session.use_vendors(&[vendor]).await?;
        let Some(info) = session.view().vendors.get(&vendor).cloned() else {
            return Ok(DeletionRecheck::Unknown);
        };
        let request = ReadRequest {
            session: session.id,
            access_token: info.read_token.clone(),
            copy,
            first_frame: 0,
            frames: 1,
            request_id: 0,
        };
        let context = &self.engine.context;
        let read = async {
            match context.agents.read(vendor, request).await {
                Ok(mut stored) => stored.next().await.unwrap_or(Err(ChunkRejection::Cut)),
                Err(refusal) => Err(refusal),
            }
        };
        Ok(match tokio::time::timeout(RECHECK_TIMEOUT, read).await {
            Ok(Ok(_) | Err(ChunkRejection::CopyDamaged(_))) => {
                context.metrics.deleted_copies_served.inc();
                let name = &info.row.name;
                tracing::error!(%vendor, name, %copy, "vendor still has a copy that it signed a deletion receipt for");
                DeletionRecheck::StillPresent
            }
            Ok(Err(ChunkRejection::NotFound(_))) => DeletionRecheck::Deleted,
            Ok(Err(_)) | Err(_) => DeletionRecheck::Unknown,
        })
    }
}
