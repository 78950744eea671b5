//! What operators ask and change: users, keys, classes, and what the FAT says.

use super::Store;
use crate::cluster::metad_client::BackupBytes;
use crate::error::Error;
use ullage_model::cluster_time::WallTime;
use ullage_model::codec::Versioned as _;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::class::BOUNDS_LEVEL;
use ullage_model::fat::rows::{
    ChunkLocation, ClassRow, ClassRow1, ClassRow2, ClassRow3, LeaseRow, LeaseVendorRow, MoveRecord,
    PlacementConstraints, Selection, SpaceRow, SpaceRow1, VendorRow, VendorState,
};
use ullage_model::fat::trust::TRUST_LEVEL;
use ullage_model::fat::what_if::{WhatIf, WhatIf1, WhatIfResult};
use ullage_model::ids::{CopyId, UserId, VendorId};
use ullage_model::limits::LIST_PAGE_KEYS_MAX;
use ullage_model::namespace::lookup::UserObjectsCursor;
use ullage_model::namespace::objects::{UNREADABLE_LEVEL, UnreadableObject};
use ullage_model::namespace::rows::{BucketRow, Quota, UserPolicy, UserRow, VersionRow};
use ullage_model::query::TrustQuery;
use ullage_model::query::{Query, QueryResponse};
use ullage_model::rejection::{Rejection, check_level};
use ullage_model::reply::Reply;
use ullage_protocol::enrol::{InviteRequest, JoinToken};
use ullage_protocol::members::{MembersReply, MembersRequest};
use ullage_protocol::metad::StatusReply;
use ullage_protocol::repair::RepairStatusReply;
use ullage_protocol::scrub::{ScrubRequest, ScrubResponse};

/// A page of objects: (bucket name, key, version), and where to go on.
pub type UserObjects = (Vec<(String, String, VersionRow)>, Option<UserObjectsCursor>);

impl Store {
    /// Makes a user with its first access key, whose secret is sealed under the KEK.
    ///
    /// # Errors
    /// `Rejected(UserExists)`, or that the metadata service does not answer.
    pub async fn create_user(
        &self,
        name: &str,
        policy: UserPolicy,
        access_key: &str,
        secret: &str,
    ) -> Result<UserId, Error> {
        let context = &self.engine.context;
        let command = SessionCommand::CreateUser {
            name: name.to_owned(),
            policy,
            access_key: access_key.to_owned(),
            sealed_secret: context.kek.seal_secret(access_key, secret, &*context.random),
        };
        let reply = self.submit(command, None).await?;
        expect_answer!(reply, Reply::User(user) => user, "create user")
    }

    /// Changes what a user may do. This gateway knows at once, others within [`crate::limits::SETTINGS_KEPT`] for
    /// reads, and for writes at once too.
    ///
    /// # Errors
    /// `Rejected(NoSuchUser)`, or that the metadata service does not answer.
    pub async fn set_user_policy(&self, user: UserId, policy: UserPolicy) -> Result<(), Error> {
        let command = SessionCommand::SetUserPolicy { user, policy };
        let set = self.submit(command, None).await;
        self.engine.directory.invalidate_user(user);
        expect_answer!(set?, Reply::Done => (), "set a user's policy")
    }

    /// Deletes an access key.
    ///
    /// # Errors
    /// `Rejected(NoSuchAccessKey)`, or that the metadata service does not answer.
    pub async fn delete_access_key(&self, access_key: &str) -> Result<(), Error> {
        let command = SessionCommand::DeleteAccessKey {
            access_key: access_key.to_owned(),
        };
        let deleted = self.submit(command, None).await;
        self.engine.directory.invalidate_access_key(access_key);
        expect_answer!(deleted?, Reply::Done => (), "delete access key")
    }

    /// All users.
    ///
    /// # Errors
    /// When the metadata service does not answer.
    pub async fn users(&self) -> Result<Vec<UserRow>, Error> {
        expect_answer!(self.query(Query::Users).await?, QueryResponse::Users(users) => users, "users")
    }

    /// Which of these names no user has; of any number of names.
    ///
    /// # Errors
    /// When the metadata service does not answer.
    pub async fn without_user(&self, names: Vec<String>) -> Result<Vec<String>, Error> {
        let mut unknown = Vec::new();
        for names in names.chunks(LIST_PAGE_KEYS_MAX) {
            let answer = self.query(Query::UsersNamed(names.to_vec())).await?;
            let known = expect_answer!(answer, QueryResponse::UsersNamed(known) => known, "users")?;
            let named = names.iter().zip(known);
            unknown.extend(named.filter(|(_, known)| !known).map(|(name, _)| name.clone()));
        }
        Ok(unknown)
    }

    /// All access keys with their users.
    ///
    /// # Errors
    /// When the metadata service does not answer.
    pub async fn access_keys(&self) -> Result<Vec<(String, UserId)>, Error> {
        expect_answer!(self.query(Query::AccessKeys).await?, QueryResponse::AccessKeys(keys) => keys, "access keys")
    }

    /// Open and closing leases of the cluster with their rows.
    ///
    /// # Errors
    /// When the metadata service does not answer.
    pub async fn leases(&self) -> Result<Vec<(LeaseRow, Vec<(VendorId, LeaseVendorRow)>)>, Error> {
        expect_answer!(self.query(Query::Leases).await?, QueryResponse::Leases(leases) => leases, "leases")
    }

    /// Vendors with their space by device class. A vendor that is not healthy has no free space.
    ///
    /// # Errors
    /// When the metadata service does not answer.
    pub async fn vendors(&self) -> Result<Vec<(VendorRow, Vec<(String, SpaceRow)>)>, Error> {
        let mut vendors = self.vendors_in_fat().await?;
        for (vendor, rooms) in &mut vendors {
            if vendor.state != VendorState::Healthy {
                rooms.iter_mut().for_each(|(_, room)| room.discard_free());
                vendor.devices.iter_mut().for_each(|device| device.free = 0);
            }
        }
        Ok(vendors)
    }

    async fn vendors_in_fat(&self) -> Result<Vec<(VendorRow, Vec<(String, SpaceRow)>)>, Error> {
        if self.view().format_level >= SpaceRow::LEVEL {
            return expect_answer!(self.query(Query::Rooms).await?, QueryResponse::Rooms(vendors) => vendors, "rooms");
        }
        // A metadata node of an earlier release may answer.
        let vendors = expect_answer!(self.query(Query::Vendors).await?, QueryResponse::Vendors(vendors) => vendors, "vendors")?;
        let known = |(name, room): (String, SpaceRow1)| (name, SpaceRow::from(room));
        let known = |(row, rooms): (VendorRow, Vec<_>)| (row, rooms.into_iter().map(known).collect());
        Ok(vendors.into_iter().map(known).collect())
    }

    /// All defined classes.
    ///
    /// # Errors
    /// When the metadata service does not answer.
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

    /// The class of this name, defined or built in.
    ///
    /// # Errors
    /// When the metadata service does not answer.
    pub async fn class(&self, name: &str) -> Result<Option<ClassRow>, Error> {
        self.refresh().await?;
        Ok(self.view().classes.get(name).map(|class| ClassRow::clone(class)))
    }

    /// Encrypts a listing cursor for `user`. Every gateway of the cluster can open it.
    pub(crate) fn seal_cursor(&self, user: UserId, cursor: &[u8]) -> bytes::Bytes {
        let context = &self.engine.context;
        context
            .kek
            .seal_cursor(&user.0.to_be_bytes(), cursor, &*context.random)
    }

    /// The inverse of [`Store::seal_cursor`]. Returns `None` if the cursor was modified or belongs to another user.
    pub(crate) fn open_cursor(&self, user: UserId, sealed: &[u8]) -> Option<zeroize::Zeroizing<Vec<u8>>> {
        self.engine
            .context
            .kek
            .open_cursor(&user.0.to_be_bytes(), sealed)
            .ok()
    }

    /// The FAT of one user's objects. See `Query::UserObjects`.
    ///
    /// # Errors
    /// When the metadata service does not answer.
    pub async fn user_objects(
        &self,
        user: UserId,
        after: Option<UserObjectsCursor>,
        limit: usize,
    ) -> Result<UserObjects, Error> {
        let answer = self.query(Query::UserObjects { user, after, limit }).await?;
        expect_answer!(answer, QueryResponse::UserObjects(rows, next) => (rows, next), "a user's objects")
    }

    /// Versions of objects with chunks of which no copy can be read now. Below [`UNREADABLE_LEVEL`], only those with lost
    /// chunks are found.
    ///
    /// # Errors
    /// When the metadata service does not answer.
    pub async fn unreadable_objects(
        &self,
        after: Option<UserObjectsCursor>,
        limit: usize,
    ) -> Result<(Vec<UnreadableObject>, Option<UserObjectsCursor>), Error> {
        if self.view().format_level >= UNREADABLE_LEVEL {
            let answer = self.query(Query::UnreadableObjects { after, limit }).await?;
            return expect_answer!(answer, QueryResponse::UnreadableObjects(rows, next) => (rows, next), "unreadable objects");
        }
        let lost = |(bucket, key, version)| UnreadableObject {
            bucket,
            key,
            version,
            is_lost: true,
        };
        let answer = self.query(Query::LostObjects { after, limit }).await?;
        expect_answer!(answer, QueryResponse::UserObjects(rows, next) => (rows.into_iter().map(lost).collect(), next), "lost objects")
    }

    /// Copies that the FAT says a vendor holds, in the order of their names, those after `after`; and whether there
    /// are more.
    ///
    /// # Errors
    /// When the metadata service does not answer.
    pub async fn copies(
        &self,
        vendor: VendorId,
        after: Option<CopyId>,
        limit: usize,
    ) -> Result<(Vec<(CopyId, ChunkLocation)>, bool), Error> {
        let query = Query::Copies { vendor, after, limit };
        expect_answer!(self.query(query).await?, QueryResponse::Copies(copies, more) => (copies, more), "copies")
    }

    /// How many of a vendor's copies are the only ones that can be read now, of those behind `after` that one answer looks
    /// at, and where to go on.
    ///
    /// # Errors
    /// When the metadata service does not answer.
    pub async fn sole_copies(
        &self,
        vendor: VendorId,
        after: Option<CopyId>,
    ) -> Result<(u64, Option<CopyId>), Error> {
        let query = Query::SoleCopies { vendor, after };
        expect_answer!(self.query(query).await?, QueryResponse::SoleCopies(sole, next) => (sole, next), "sole copies")
    }

    /// Makes or changes a class, and takes it over. Before its format level has risen, the cluster does not know with how
    /// many copies a write succeeds: it is refused if the class `says_least`, else dropped. Bounds that it does not know are
    /// refused.
    ///
    /// # Errors
    /// A refusal, or that the metadata service does not answer.
    pub async fn set_class(&self, class: ClassRow, says_least: bool) -> Result<(), Error> {
        let command = match self.upkeep().await?.chunks {
            // One that has been at its level for a moment only may not have told yet.
            Some(_)
                if self.view().format_level >= BOUNDS_LEVEL
                    || class.bounds != PlacementConstraints::default() =>
            {
                Command::SetClassBounds(ClassRow3::from(&class))
            }
            Some(_) => Command::SetClassRow(ClassRow2::from(&class)),
            None if class.bounds != PlacementConstraints::default() => {
                let why = "bounds of regions, latency and availability are kept from the format level of this release on: \
                           `ullage admin upgrade finalize`";
                return Err(Error::Rejected(Rejection::Invalid(why.to_owned())));
            }
            None if says_least => {
                let why = "`least` is kept from the format level of this release on: `ullage admin upgrade finalize`";
                return Err(Error::Rejected(Rejection::Invalid(why.to_owned())));
            }
            None => Command::SetClass(ClassRow1::from(&class)),
        };
        self.operate(command, "set class").await
    }

    /// How copies are kept up.
    ///
    /// # Errors
    /// When the metadata service does not answer.
    pub async fn upkeep(&self) -> Result<RepairStatusReply, Error> {
        Ok(self.engine.context.metad.repair_status().await?)
    }

    /// Starts a scrub of all devices of `vendor`.
    ///
    /// # Errors
    /// When the vendor is unknown or revoked, or the metadata service does not respond.
    pub async fn request_scrub(&self, vendor: VendorId) -> Result<ScrubResponse, Error> {
        let metad = &self.engine.context.metad;
        Ok(metad.request_scrub(ScrubRequest { vendor }).await?)
    }

    /// A backup of the metadata: see [`BackupBytes`].
    ///
    /// # Errors
    /// When no metadata node answers.
    pub async fn backup(&self) -> Result<BackupBytes, Error> {
        Ok(self.engine.context.metad.backup().await?)
    }

    /// The last moves of chunks, in the order asked, at most `limits::LOCATE_PAGE_CHUNKS`.
    ///
    /// # Errors
    /// When the metadata service does not answer.
    pub async fn moves(&self, places: Vec<ChunkLocation>) -> Result<Vec<Vec<MoveRecord>>, Error> {
        expect_answer!(self.query(Query::Moves(places)).await?, QueryResponse::Moves(moves) => moves, "moves")
    }

    /// How the vendors of chunks were selected, in the order asked, at most `limits::LOCATE_PAGE_CHUNKS`.
    ///
    /// # Errors
    /// When the metadata service does not answer.
    pub async fn selections(&self, places: Vec<ChunkLocation>) -> Result<Vec<Vec<Selection>>, Error> {
        let query = match self.view().format_level >= TRUST_LEVEL {
            true => Query::Trust(TrustQuery::Selections(places)),
            false => Query::Selections(places),
        };
        let answer = self.query(query).await?;
        expect_answer!(answer, QueryResponse::Selections(selections) => selections, "selections")
    }

    /// What would be if …: nothing is stored.
    ///
    /// # Errors
    /// `Rejected` when there could be no such class, or that the metadata service does not answer.
    pub async fn what_if(&self, asked: WhatIf) -> Result<WhatIfResult, Error> {
        let level = self.view().format_level;
        let query = if level >= TRUST_LEVEL || asked.class.bounds.max_copies_per_owner.is_some() {
            check_level(level, TRUST_LEVEL)?;
            Query::Trust(TrustQuery::WhatIf(Box::new(asked)))
        } else {
            Query::WhatIf(Box::new(WhatIf1 {
                class: ClassRow3::from(&asked.class),
                bytes: asked.bytes,
                without: asked.without,
            }))
        };
        let answer = self.query(query).await?;
        let told = expect_answer!(answer, QueryResponse::WhatIf(told) => told, "what if")?;
        Ok(*told.map_err(Error::Rejected)?)
    }

    /// Has a vendor emptied, or not any more.
    ///
    /// # Errors
    /// A refusal, when a class could not be kept without it, or that the metadata service does not answer.
    pub async fn drain_vendor(&self, vendor: VendorId, drain: bool, forced: bool) -> Result<(), Error> {
        let command = Command::DrainVendor {
            vendor,
            drain,
            forced,
        };
        self.operate(command, "drain vendor").await
    }

    /// Announces that a vendor will be away for `life_ms`; 0 ends that.
    ///
    /// # Errors
    /// A refusal, or that the metadata service does not answer.
    pub async fn maintain_vendor(&self, vendor: VendorId, life_ms: u64) -> Result<(), Error> {
        let command = Command::MaintainVendor { vendor, life_ms };
        self.operate(command, "maintain vendor").await
    }

    /// Sets how long a vendor may be offline before it is declared lost; 0 returns to the cluster's timeout.
    ///
    /// # Errors
    /// Rejected below the format level; or the metadata service does not respond.
    pub async fn set_lost_after(&self, vendor: VendorId, offline_ms: u64) -> Result<(), Error> {
        let command = Command::SetLostAfter { vendor, offline_ms };
        Box::pin(self.refresh()).await?;
        ullage_model::rejection::check_level(self.view().format_level, command.level())?;
        self.operate(command, "set a vendor's lost-after time").await
    }

    /// Notes that a backup is complete that was begun at `time`.
    ///
    /// # Errors
    /// A refusal below format level 4, or that the metadata service does not answer.
    pub async fn note_backup(&self, time: WallTime) -> Result<(), Error> {
        self.operate(Command::NoteBackup { time }, "note a backup").await
    }

    /// Lets vendors erase copies of earlier epochs that the FAT does not name.
    ///
    /// # Errors
    /// As [`Store::note_backup`]; and a refusal while chunks are lost, unless it is `forced`.
    pub async fn end_quarantine(&self, forced: bool) -> Result<(), Error> {
        let command = Command::EndQuarantine { forced };
        self.operate(command, "end the quarantine").await
    }

    /// Raises the cluster's format level.
    ///
    /// # Errors
    /// A refusal, when a metadata node does not know it, or that the metadata service does not answer.
    pub async fn raise_format(&self, to: u32) -> Result<(), Error> {
        self.operate(Command::RaiseFormat { to }, "raise format").await
    }

    pub(super) async fn operate(&self, command: Command, what: &'static str) -> Result<(), Error> {
        match self.engine.context.metad.operate(command).await? {
            Reply::Done => self.refresh().await,
            Reply::Refused(rejection) => Err(rejection.into()),
            _ => Err(Error::UnexpectedAnswer(what)),
        }
    }

    /// Tells or changes the metadata service's own members.
    ///
    /// # Errors
    /// A refusal; `OutcomeUnknown` when a change may have been made; or that the service does not answer.
    pub async fn members(&self, request: MembersRequest) -> Result<MembersReply, Error> {
        Ok(self.engine.context.metad.members(request).await?)
    }

    /// Makes a token with which one vendor may join within `life_ms` of cluster time.
    ///
    /// # Errors
    /// A refusal, or that the metadata service does not answer.
    pub async fn invite(&self, life_ms: u64) -> Result<JoinToken, Error> {
        let request = InviteRequest { life_ms };
        Ok(self.engine.context.metad.invite(request).await?.token)
    }

    /// Shuts a vendor out, for good.
    ///
    /// # Errors
    /// `Rejected(NoSuchVendor)`, or that the metadata service does not answer.
    pub async fn revoke_vendor(&self, vendor: VendorId) -> Result<(), Error> {
        self.operate(Command::RevokeVendor { vendor }, "revoke vendor")
            .await
    }

    /// Sets what a bucket may hold.
    ///
    /// # Errors
    /// `Rejected(NoSuchBucket)`, or that the metadata service does not answer.
    pub async fn set_quota(&self, bucket: &BucketRow, quota: Quota) -> Result<(), Error> {
        let command = SessionCommand::SetBucketQuota {
            bucket: bucket.bucket,
            quota,
        };
        let set = self.submit(command, None).await;
        self.engine.directory.invalidate_bucket(&bucket.name);
        expect_answer!(set?, Reply::Done => (), "set a quota")
    }

    /// State of the metadata service.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn status(&self) -> Result<StatusReply, Error> {
        Ok(self.engine.context.metad.status().await?)
    }
}
