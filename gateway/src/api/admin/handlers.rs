//! Which function answers each route of the admin API. The functions are in one file for each family of routes, in this
//! module and beside it.

mod accounts;
mod backups;
mod classes;
mod documents;
mod encryption;
mod fat;
mod own_objects;
mod prices;
mod proof;
mod reservation_limits;
mod reservations;
mod room;
mod routes;
mod settlement;
pub(super) mod targets;
mod trust;
mod users;

use super::error::{AdminError, Result};
use super::{
    AdminApi, Call, JSON, audits, buckets, history, members, move_controls, upgrade, upkeep, what_if, whole,
    why,
};
use crate::api::s3::io::answer_body::AnswerBody;
use crate::cluster::metad_client::BackupBytes;
use http::{HeaderValue, Response, StatusCode, header};
use ullage_transport::vendor_names::VendorNames;

pub(super) use documents::{document, json, read};
pub(super) use fat::{SpanPages, object_named};
use routes::Route;
pub(super) use routes::route;
pub use routes::{ROUTES, USER_ROUTES};

/// Bytes that stream.
fn bytes(bytes: BackupBytes) -> Response<AnswerBody> {
    let mut response = Response::new(AnswerBody::Streamed(bytes));
    let kind = HeaderValue::from_static("application/octet-stream");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}

/// Adds the vendors' names to the ids in an error message for the operator.
fn with_vendor_names(call: &Call, mut error: AdminError) -> AdminError {
    if call.caller.is_root() {
        let view = call.store.view();
        let names = view.vendors.iter().map(|(id, info)| (*id, info.row.name.clone()));
        error.message = names.collect::<VendorNames>().annotate(&error.message);
    }
    error
}

impl AdminApi {
    /// Does what is asked.
    pub(super) async fn handle(&self, route: Route, call: &Call) -> Result<Response<AnswerBody>> {
        if !USER_ROUTES.contains(&route.entry()) {
            call.require_root()?;
        }
        if route == Route::Backup {
            return Ok(bytes(call.store.backup().await?));
        }
        let document = self.document(route, call).await;
        let document = document.map_err(|error| with_vendor_names(call, error))?;
        Ok(whole(StatusCode::OK, JSON, document.into()))
    }

    /// Does what is asked, and answers with a JSON document.
    async fn document(&self, route: Route, call: &Call) -> Result<Vec<u8>> {
        let local_fats = &*self.local_fats;
        match route {
            Route::Status => json(&room::status(call, self.shared.s3.url(&call.host)).await?),
            Route::Vendors => json(&room::vendors(call, local_fats).await?),
            Route::RevokeVendor(vendor) => json(&members::revoke(call, vendor).await?),
            Route::TellVendor(vendor, word) => json(&upkeep::told(call, vendor, word).await?),
            Route::Scrub(vendor) => json(&super::scrubs::show(call, vendor).await?),
            Route::StartScrub(vendor) => json(&super::scrubs::start(call, vendor).await?),
            Route::Targets(route) => Box::pin(route.answer(call, &self.shared)).await,
            Route::Audits => json(&audits::list(call).await?),
            Route::Upkeep => json(&upkeep::upkeep(call).await?),
            Route::MoveControl(kind) => json(&move_controls::show(call, kind).await?),
            Route::ChangeMoveControl(kind) => json(&move_controls::change(call, kind).await?),
            Route::Settlement => json(&settlement::accounts(call).await?),
            Route::FatHistory => json(&history::history(call).await?),
            Route::FatWhatIf => json(&what_if::answer(call).await?),
            Route::FatWhy => json(&why::of_object(call).await?),
            Route::FatProof => json(&proof::page(call).await?),
            Route::Invite => json(&members::invite(call).await?),
            Route::Members => json(&members::list(call).await?),
            Route::AddMember => json(&members::add(call).await?),
            Route::RemoveMember(node) => json(&members::remove(call, node).await?),
            Route::TransferLeadership => json(&members::transfer(call).await?),
            Route::NoteBackup => json(&backups::note(call).await?),
            Route::EndQuarantine => json(&backups::end_quarantine(call).await?),
            Route::Backup => Err(AdminError::not_found("a backup is no document")),
            Route::KmsKeys => json(&encryption::keys(call, &self.shared.region).await?),
            Route::ChangeKmsKey => json(&encryption::change_key(call, &self.shared.region).await?),
            Route::Kek => json(&encryption::kek(call).await?),
            Route::RotateKek => json(&encryption::rotate_kek(call).await?),
            Route::Upgrade => json(&upgrade::status(call).await?),
            Route::FinalizeUpgrade => json(&upgrade::finalize(call).await?),
            Route::LocalFat(vendor) => json(&fat::local_fat(call, local_fats, vendor).await?),
            Route::FatOfVendor(vendor) => json(&fat::of_vendor(call, vendor).await?),
            Route::FatOfObject => json(&fat::of_object(call).await?),
            Route::FatOfUser => json(&fat::of_user(call, &*self.shared.random).await?),
            Route::FatLost => json(&fat::lost(call).await?),
            Route::Classes => json(&classes::list(call).await?),
            Route::SetClass(name) => json(&classes::set(call, name).await?),
            Route::UpdateClass(name) => json(&classes::update(call, name).await?),
            Route::DeleteClass(name) => json(&classes::delete(call, name).await?),
            Route::ApprovePrice(vendor) => json(&prices::approve(call, vendor).await?),
            Route::SetOwner(vendor) => json(&trust::set_owner(call, vendor).await?),
            Route::SetProbation(vendor) => json(&trust::set_probation(call, vendor).await?),
            Route::PriceApproval => json(&prices::setting(call).await?),
            Route::SetPriceApproval => json(&prices::configure(call).await?),
            Route::Reservations => json(&reservations::list(call).await?),
            Route::Reserve => json(&reservations::make(call).await?),
            Route::Reservation(name) => json(&reservations::show(call, &name).await?),
            Route::ExtendReservation(name) => json(&reservations::extend(call, &name).await?),
            Route::ReturnReservation(name) => json(&reservations::give_back(call, &name).await?),
            Route::ReservationLimits => json(&reservation_limits::list(call).await?),
            Route::SetReservationLimit => json(&reservation_limits::set(call).await?),
            Route::Leases => json(&room::leases(call).await?),
            Route::Rates => json(&self.counters.totals(&self.shared)),
            Route::Paths => json(&room::paths(call)),
            Route::Accounts => json(&accounts::list(call).await?),
            Route::CreateAccount => json(&accounts::create(call, &self.shared.root.get().access_key).await?),
            Route::DeleteAccount => json(&accounts::delete(call).await?),
            Route::SetAccountQuota => json(&accounts::set_quota(call).await?),
            Route::ReplaceAccountKey => {
                json(&accounts::replace_key(call, &self.shared.root.get().access_key).await?)
            }
            Route::Users => json(&users::list(call).await?),
            Route::CreateUser => json(&users::create(call, &self.shared.root.get().access_key).await?),
            Route::DeleteUser => json(&users::delete(call).await?),
            Route::PolicyOfUser => json(&users::policy(call).await?),
            Route::SetPolicyOfUser => json(&users::set_policy(call).await?),
            Route::Keys => json(&users::keys(call).await?),
            Route::DeleteKey(access_key) => json(&users::delete_key(call, access_key).await?),
            Route::Buckets => json(&buckets::list(call).await?),
            Route::Bucket(name) => json(&buckets::show(call, &name).await?),
            Route::SetBucket(name) => json(&buckets::set(call, &name, &self.shared.region).await?),
            Route::SetQuota(name) => json(&buckets::set_quota(call, &name).await?),
        }
    }
}
