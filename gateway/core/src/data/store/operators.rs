//! Operator queries and commands for users, access keys, classes, vendors and the FAT.

use super::Store;
use crate::cluster::metad_client::BackupBytes;
use crate::error::Error;
use bytes::Bytes;
use ullage_model::cluster_time::WallTime;
use ullage_model::command::Command;
use ullage_model::fat::backup_progress::BackupProgressRow;
use ullage_model::fat::departure::DepartureChange;
use ullage_model::fat::rows::{
    ChunkLocation, ClassRow, LeaseRow, LeaseVendorRow, Selection, SpaceRow, VendorRow, VendorState,
};
use ullage_model::fat::vendor_backup::VendorBackupChange;
use ullage_model::fat::what_if::{Prediction, WhatIf};
use ullage_model::ids::{CopyId, UserId, VendorId};
use ullage_model::namespace::lookup::UserObjectsCursor;
use ullage_model::namespace::objects::UnreadableObject;
use ullage_model::namespace::rows::{BucketRow, Quota, UserPolicy, UserRow, VersionRow};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::typed::{query, session_command, trust_query};
use ullage_protocol::alerts::AlertLease;
use ullage_protocol::calls;
use ullage_protocol::cluster_ca::{RotationRequest, RotationStatus};
use ullage_protocol::enrol::{InviteReply, InviteRequest};
use ullage_protocol::machine::DiskStatus;
use ullage_protocol::members::{MembersReply, MembersRequest};
use ullage_protocol::metad::{EmptyMessage, StatusReply};
use ullage_protocol::repair::RepairStatusReply;
use ullage_protocol::scrub::{ScrubRequest, ScrubResponse};
use ullage_protocol::upgrade::OlderServices;

/// A page of (bucket name, key, version) entries, and the cursor for the next page.
pub type UserObjects = (Vec<(String, String, VersionRow)>, Option<UserObjectsCursor>);

impl Store {
    /// Creates a user and its first access key. The secret is sealed under the KEK.
    ///
    /// # Errors
    /// `Rejected(UserExists)` if the name is taken.
    pub async fn create_user(
        &self,
        name: &str,
        policy: UserPolicy,
        access_key: &str,
        secret: &str,
    ) -> Result<UserId, Error> {
        let name = name.to_owned();
        let key = self.new_access_key(access_key, secret);
        self.submit(session_command::CreateDatedUser { name, policy, key }, None)
            .await
    }

    /// Changes a user's policy. It takes effect immediately on this gateway and for writes on all gateways.
    /// Reads on other gateways see it within [`crate::limits::SETTINGS_CACHE_TTL`].
    ///
    /// # Errors
    /// `Rejected(NoSuchUser)` if the user does not exist.
    pub async fn set_user_policy(&self, user: UserId, policy: UserPolicy) -> Result<(), Error> {
        let command = session_command::SetUserPolicy { user, policy };
        let set = self.submit(command, None).await;
        self.engine.settings.invalidate_user(user);
        set
    }

    /// Deletes an access key.
    ///
    /// # Errors
    /// `Rejected(NoSuchAccessKey)` if the key does not exist.
    pub async fn delete_access_key(&self, access_key: &str) -> Result<(), Error> {
        let command = session_command::DeleteAccessKey {
            access_key: access_key.to_owned(),
        };
        let deleted = self.submit(command, None).await;
        self.engine.settings.invalidate_access_key(access_key);
        deleted
    }

    /// Returns all users.
    pub async fn users(&self) -> Result<Vec<UserRow>, Error> {
        self.query(query::Users).await
    }

    /// Returns all access keys with their users.
    pub async fn access_keys(&self) -> Result<Vec<(String, UserId)>, Error> {
        self.query(query::AccessKeys).await
    }

    /// Returns the cluster's open and closing leases, with their per-vendor rows.
    pub async fn leases(&self) -> Result<Vec<(LeaseRow, Vec<(VendorId, LeaseVendorRow)>)>, Error> {
        self.query(query::Leases).await
    }

    /// Returns all vendors with their space by device class. A vendor that is not healthy is reported as
    /// having no free space.
    pub async fn vendors(&self) -> Result<Vec<(VendorRow, Vec<(String, SpaceRow)>)>, Error> {
        let mut vendors = self.query(query::Space).await?;
        for (vendor, spaces) in &mut vendors {
            if vendor.state != VendorState::Healthy {
                spaces.iter_mut().for_each(|(_, space)| space.discard_free());
                vendor.devices.iter_mut().for_each(|device| device.free = 0);
            }
        }
        Ok(vendors)
    }

    /// Returns all classes that have been defined.
    pub async fn classes(&self) -> Result<Vec<ClassRow>, Error> {
        self.refresh().await?;
        let view = self.view();
        Ok(view
            .classes
            .values()
            .filter(|class| !view.undefined_classes.contains(&class.name.as_str()))
            .map(|class| ClassRow::clone(class))
            .collect())
    }

    /// Returns the defined or built-in class called `name`.
    pub async fn class(&self, name: &str) -> Result<Option<ClassRow>, Error> {
        self.refresh().await?;
        Ok(self.view().classes.get(name).map(|class| ClassRow::clone(class)))
    }

    /// Encrypts a listing cursor for `user`. Every gateway of the cluster can open it.
    pub fn seal_cursor(&self, user: UserId, cursor: &[u8]) -> bytes::Bytes {
        let context = &self.engine.context;
        context
            .kek
            .seal_cursor(&user.0.to_be_bytes(), cursor, &*context.random)
    }

    /// The inverse of [`Store::seal_cursor`]. Returns `None` if the cursor was modified or belongs to another
    /// user.
    pub fn open_cursor(&self, user: UserId, sealed: &[u8]) -> Option<zeroize::Zeroizing<Vec<u8>>> {
        self.engine
            .context
            .kek
            .open_cursor(&user.0.to_be_bytes(), sealed)
            .ok()
    }

    /// Returns a page of the FAT entries of one user's objects. See `Query::UserObjects`.
    pub async fn user_objects(
        &self,
        user: UserId,
        after: Option<UserObjectsCursor>,
        limit: usize,
    ) -> Result<UserObjects, Error> {
        self.query(query::UserObjects { user, after, limit }).await
    }

    /// Returns a page of object versions that have a chunk with no currently readable copy.
    pub async fn unreadable_objects(
        &self,
        after: Option<UserObjectsCursor>,
        limit: usize,
    ) -> Result<(Vec<UnreadableObject>, Option<UserObjectsCursor>), Error> {
        self.query(query::UnreadableObjects { after, limit }).await
    }

    /// Returns the copies after `after` that the FAT assigns to a vendor, ordered by ID, and whether there
    /// are more.
    pub async fn copies(
        &self,
        vendor: VendorId,
        after: Option<CopyId>,
        limit: usize,
    ) -> Result<(Vec<(CopyId, ChunkLocation)>, bool), Error> {
        let query = query::Copies { vendor, after, limit };
        self.query(query).await
    }

    /// Scans one page of a vendor's copies after `after`. Returns how many of them are the only currently
    /// readable copy of their chunk, and the cursor for the next page.
    pub async fn sole_copies(
        &self,
        vendor: VendorId,
        after: Option<CopyId>,
    ) -> Result<(u64, Option<CopyId>), Error> {
        let query = query::SoleCopies { vendor, after };
        self.query(query).await
    }

    /// Returns the status of repair and rebalancing.
    pub async fn repair_status(&self) -> Result<RepairStatusReply, Error> {
        Ok(self.engine.context.metad.repair_status().await?)
    }

    /// Requests the lease to send alerts. Returns `None` if no leader responds.
    pub async fn take_alert_lease(&self, request: AlertLease) -> Option<AlertLease> {
        let metad = &self.engine.context.metad;
        metad.call(calls::ALERT_LEASE, request).await.ok()
    }

    /// Returns or advances the rotation of the cluster secret.
    ///
    /// # Errors
    /// Fails if the step would lock out a service.
    pub async fn rotate_secret(&self, request: RotationRequest) -> Result<RotationStatus, Error> {
        Ok(self
            .engine
            .context
            .metad
            .call(calls::CA_ROTATION, request)
            .await?)
    }

    /// Starts a scrub of all devices of `vendor`.
    ///
    /// # Errors
    /// Fails if the vendor is unknown or revoked.
    pub async fn request_scrub(&self, vendor: VendorId) -> Result<ScrubResponse, Error> {
        let metad = &self.engine.context.metad;
        Ok(metad.request_scrub(ScrubRequest { vendor }).await?)
    }

    /// Streams a backup of the metadata from any metadata node that responds. See [`BackupBytes`].
    pub async fn backup(&self) -> Result<BackupBytes, Error> {
        Ok(self.engine.context.metad.backup().await?)
    }

    /// Returns a segment of the log after entry `after`, or `None` if no metadata node that responds has those entries.
    pub async fn backup_log(&self, after: Option<u64>) -> Result<Option<Bytes>, Error> {
        Ok(self.engine.context.metad.backup_log(after).await?)
    }

    /// Enables or disables the backup of the metadata on the store's own vendors.
    pub async fn set_vendor_backup(&self, enabled: bool) -> Result<(), Error> {
        let command = Command::ChangeVendorBackup(VendorBackupChange::SetEnabled(enabled));
        self.operate_without_refresh(command, "set the backup on vendors")
            .await
    }

    /// Records the progress of the continuous backup to `place`.
    pub async fn set_place_progress(&self, place: String, row: BackupProgressRow) -> Result<(), Error> {
        self.operate_without_refresh(Command::SetPlaceProgress(place, row), "record backup progress")
            .await
    }

    /// Records the progress of the continuous backup. `None` stops monitoring it.
    pub async fn set_backup_progress(&self, progress: Option<BackupProgressRow>) -> Result<(), Error> {
        self.operate_without_refresh(Command::SetBackupProgress(progress), "record backup progress")
            .await
    }

    /// Returns how the vendors of each chunk were selected, in request order. Accepts at most
    /// `limits::LOCATE_PAGE_CHUNKS` chunks.
    pub async fn selections(&self, places: Vec<ChunkLocation>) -> Result<Vec<Vec<Selection>>, Error> {
        self.query(trust_query::Selections(places)).await
    }

    /// Simulates a placement without storing anything.
    ///
    /// # Errors
    /// `Rejected` if the class is invalid.
    pub async fn what_if(&self, request: WhatIf) -> Result<Prediction, Error> {
        let result = self.query(trust_query::WhatIf(Box::new(request))).await?;
        Ok(*result?)
    }

    /// Starts or cancels the drain of a vendor.
    ///
    /// # Errors
    /// Rejected if a class could not be satisfied without the vendor, unless the drain is `forced`.
    pub async fn drain_vendor(&self, vendor: VendorId, drain: bool, forced: bool) -> Result<(), Error> {
        let command = Command::DrainVendor {
            vendor,
            drain,
            forced,
        };
        self.operate(command, "drain vendor").await
    }

    /// Has the leader remove a draining vendor as soon as it is empty. Ending the drain cancels this.
    pub async fn remove_when_empty(&self, vendor: VendorId) -> Result<(), Error> {
        let change = DepartureChange::Request;
        self.operate(Command::ChangeDeparture { vendor, change }, "drain disk")
            .await
    }

    /// Declares a disk lost, and has the leader remove it once its data has been rebuilt.
    pub async fn forget_disk(&self, vendor: VendorId) -> Result<(), Error> {
        let change = DepartureChange::Forget;
        let command = Command::ChangeDeparture { vendor, change };
        match self.operate(command, "forget disk").await {
            // An earlier request has completed.
            Err(Error::Rejected(Rejection::VendorRevoked(_))) => Ok(()),
            result => result,
        }
    }

    /// Lists the disks of all nodes.
    pub async fn disks(&self) -> Result<Vec<DiskStatus>, Error> {
        Ok(self
            .engine
            .context
            .metad
            .call(calls::LIST_DISKS, EmptyMessage)
            .await?
            .disks)
    }

    /// Puts a vendor into maintenance for `duration_ms`. A duration of 0 ends the maintenance.
    pub async fn maintain_vendor(&self, vendor: VendorId, duration_ms: u64) -> Result<(), Error> {
        let command = Command::MaintainVendor {
            vendor,
            ttl_ms: duration_ms,
        };
        self.operate(command, "set vendor maintenance").await
    }

    /// Sets how long a vendor may be offline before it is declared lost. 0 restores the cluster's default.
    pub async fn set_lost_after(&self, vendor: VendorId, offline_ms: u64) -> Result<(), Error> {
        let command = Command::SetLostAfter { vendor, offline_ms };
        self.operate(command, "set vendor's lost-after time").await
    }

    /// Records the completion of a backup that started at `time`.
    pub async fn record_backup(&self, time: WallTime) -> Result<(), Error> {
        self.operate(Command::NoteBackup { time }, "record backup").await
    }

    /// Allows vendors to delete copies from earlier epochs that the FAT does not refer to.
    ///
    /// # Errors
    /// Rejected while chunks are lost unless `forced` is set.
    pub async fn end_quarantine(&self, forced: bool) -> Result<(), Error> {
        let command = Command::EndQuarantine { forced };
        self.operate(command, "end quarantine").await
    }

    /// Lists the gateways and vendors that may run an older release than the leader.
    pub async fn older_services(&self) -> Result<OlderServices, Error> {
        Ok(self
            .engine
            .context
            .metad
            .call(calls::OLDER_SERVICES, EmptyMessage)
            .await?)
    }

    /// Raises the cluster's format level.
    ///
    /// # Errors
    /// Rejected if a metadata node does not support that level.
    pub async fn raise_format(&self, to: u32) -> Result<(), Error> {
        self.operate(Command::RaiseFormat { to }, "raise format level")
            .await
    }

    pub(super) async fn operate(&self, command: Command, request_name: &'static str) -> Result<(), Error> {
        self.operate_without_refresh(command, request_name).await?;
        self.refresh().await
    }

    async fn operate_without_refresh(
        &self,
        command: Command,
        request_name: &'static str,
    ) -> Result<(), Error> {
        match self.engine.context.metad.operate(command).await? {
            Reply::Done => Ok(()),
            Reply::Refused(rejection) => Err(rejection.into()),
            _ => Err(Error::UnexpectedResponse(request_name)),
        }
    }

    /// Lists or changes the members of the metadata service.
    ///
    /// # Errors
    /// `OutcomeUnknown` if a change may or may not have been applied.
    pub async fn members(&self, request: MembersRequest) -> Result<MembersReply, Error> {
        Ok(self.engine.context.metad.members(request).await?)
    }

    /// Creates a join token that admits one vendor and expires after `ttl_ms` of cluster time.
    pub async fn invite(&self, ttl_ms: u64) -> Result<InviteReply, Error> {
        let request = InviteRequest { ttl_ms };
        Ok(self.engine.context.metad.invite(request).await?)
    }

    /// Revokes a vendor permanently.
    ///
    /// # Errors
    /// `Rejected(NoSuchVendor)` if the vendor does not exist.
    pub async fn revoke_vendor(&self, vendor: VendorId) -> Result<(), Error> {
        self.operate(Command::RevokeVendor { vendor }, "revoke vendor")
            .await
    }

    /// Sets a bucket's quota.
    ///
    /// # Errors
    /// `Rejected(NoSuchBucket)` if the bucket does not exist.
    pub async fn set_quota(&self, bucket: &BucketRow, quota: Quota) -> Result<(), Error> {
        let command = session_command::SetBucketQuota {
            bucket: bucket.bucket,
            quota,
        };
        let set = self.submit(command, None).await;
        self.engine.settings.invalidate_bucket(&bucket.name);
        set
    }

    /// Returns the status of the metadata service.
    pub async fn status(&self) -> Result<StatusReply, Error> {
        Ok(self.engine.context.metad.status().await?)
    }
}
