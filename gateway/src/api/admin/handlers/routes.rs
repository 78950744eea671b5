//! The routes of the admin API, and which one a request asks for. What each answers is said in `handlers.rs`.

use super::targets::TargetRoute;
use crate::api::admin::error::{AdminError, Result};
use crate::api::admin::members;
use crate::api::admin::upkeep::Word;
use http::{Method, StatusCode};
use ullage_model::fat::move_controls::MoveKind;
use ullage_model::ids::VendorId;

/// A route of the API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::api::admin) enum Route {
    Status,
    Vendors,
    RevokeVendor(VendorId),
    TellVendor(VendorId, Word),
    Scrub(VendorId),
    StartScrub(VendorId),
    Upkeep,
    MoveControl(MoveKind),
    ChangeMoveControl(MoveKind),
    Audits,
    Targets(TargetRoute),
    Settlement,
    Invite,
    Members,
    AddMember,
    RemoveMember(u64),
    TransferLeadership,
    Backup,
    NoteBackup,
    EndQuarantine,
    KmsKeys,
    ChangeKmsKey,
    Kek,
    RotateKek,
    Upgrade,
    FinalizeUpgrade,
    LocalFat(VendorId),
    FatOfVendor(VendorId),
    FatOfObject,
    FatOfUser,
    FatLost,
    FatHistory,
    FatWhy,
    FatWhatIf,
    FatProof,
    Classes,
    SetClass(String),
    UpdateClass(String),
    DeleteClass(String),
    ApprovePrice(VendorId),
    SetOwner(VendorId),
    SetProbation(VendorId),
    PriceApproval,
    SetPriceApproval,
    Leases,
    Reservations,
    Reserve,
    Reservation(String),
    ExtendReservation(String),
    ReturnReservation(String),
    ReservationLimits,
    SetReservationLimit,
    Paths,
    Rates,
    Accounts,
    CreateAccount,
    DeleteAccount,
    ReplaceAccountKey,
    SetAccountQuota,
    Users,
    CreateUser,
    DeleteUser,
    PolicyOfUser,
    SetPolicyOfUser,
    Keys,
    DeleteKey(String),
    Buckets,
    Bucket(String),
    SetBucket(String),
    SetQuota(String),
}

/// Every route of the API, by method and path, `{}` standing for one name or number: none that is missing here is
/// answered. All are the root user's, but for [`USER_ROUTES`].
pub const ROUTES: &[(&str, &str)] = &[
    ("GET", "/v1/status"),
    ("GET", "/v1/vendors"),
    ("POST", "/v1/vendors/{}/revoke"),
    ("POST", "/v1/vendors/{}/drain"),
    ("POST", "/v1/vendors/{}/cancel"),
    ("POST", "/v1/vendors/{}/maintenance"),
    ("POST", "/v1/vendors/{}/lost-after"),
    ("POST", "/v1/vendors/{}/remove"),
    ("GET", "/v1/vendors/{}/scrub"),
    ("POST", "/v1/vendors/{}/scrub"),
    ("GET", "/v1/upkeep"),
    ("GET", "/v1/repair"),
    ("PUT", "/v1/repair"),
    ("GET", "/v1/rebalance"),
    ("PUT", "/v1/rebalance"),
    ("GET", "/v1/audits"),
    ("GET", "/v1/targets"),
    ("PUT", "/v1/targets/{}"),
    ("DELETE", "/v1/targets/{}"),
    ("POST", "/v1/targets/{}/test"),
    ("GET", "/v1/replication/{}"),
    ("POST", "/v1/replication/{}/resync"),
    ("GET", "/v1/settlement"),
    ("GET", "/v1/vendors/{}/copies"),
    ("POST", "/v1/invitations"),
    ("GET", "/v1/metad"),
    ("POST", "/v1/metad"),
    ("DELETE", "/v1/metad/{}"),
    ("POST", "/v1/metad/transfer"),
    ("GET", "/v1/backup"),
    ("POST", "/v1/backup"),
    ("DELETE", "/v1/quarantine"),
    ("GET", "/v1/kms"),
    ("POST", "/v1/kms"),
    ("GET", "/v1/kek"),
    ("POST", "/v1/kek"),
    ("GET", "/v1/upgrade"),
    ("POST", "/v1/upgrade"),
    ("GET", "/v1/fat/vendor/{}"),
    ("GET", "/v1/fat/object"),
    ("GET", "/v1/fat/user"),
    ("GET", "/v1/fat/lost"),
    ("GET", "/v1/fat/history"),
    ("GET", "/v1/fat/why"),
    ("GET", "/v1/fat/what-if"),
    ("GET", "/v1/fat/proof"),
    ("GET", "/v1/classes"),
    ("PUT", "/v1/classes/{}"),
    ("POST", "/v1/classes/{}"),
    ("DELETE", "/v1/classes/{}"),
    ("POST", "/v1/vendors/{}/approve-price"),
    ("POST", "/v1/vendors/{}/owner"),
    ("POST", "/v1/vendors/{}/probation"),
    ("GET", "/v1/price-approval"),
    ("PUT", "/v1/price-approval"),
    ("GET", "/v1/leases"),
    ("GET", "/v1/reservations"),
    ("POST", "/v1/reservations"),
    ("GET", "/v1/reservations/{}"),
    ("PUT", "/v1/reservations/{}"),
    ("DELETE", "/v1/reservations/{}"),
    ("GET", "/v1/reservation-limits"),
    ("PUT", "/v1/reservation-limits"),
    ("GET", "/v1/paths"),
    ("GET", "/v1/rates"),
    ("GET", "/v1/accounts"),
    ("POST", "/v1/accounts"),
    ("DELETE", "/v1/accounts"),
    ("PUT", "/v1/accounts/key"),
    ("PUT", "/v1/accounts/quota"),
    ("GET", "/v1/users"),
    ("POST", "/v1/users"),
    ("DELETE", "/v1/users"),
    ("GET", "/v1/users/policy"),
    ("PUT", "/v1/users/policy"),
    ("GET", "/v1/keys"),
    ("DELETE", "/v1/keys/{}"),
    ("GET", "/v1/buckets"),
    ("GET", "/v1/buckets/{}"),
    ("PUT", "/v1/buckets/{}"),
    ("PUT", "/v1/buckets/{}/quota"),
];

/// Those of [`ROUTES`] that answer every user, of what is the user's own.
pub const USER_ROUTES: &[(&str, &str)] = &[
    ("GET", "/v1/fat/user"),
    ("GET", "/v1/reservations"),
    ("GET", "/v1/reservations/{}"),
];

impl Route {
    /// Its line in [`ROUTES`].
    pub(super) fn entry(&self) -> (&'static str, &'static str) {
        match self {
            Self::Status => ("GET", "/v1/status"),
            Self::Vendors => ("GET", "/v1/vendors"),
            Self::RevokeVendor(_) => ("POST", "/v1/vendors/{}/revoke"),
            Self::TellVendor(_, Word::Drain) => ("POST", "/v1/vendors/{}/drain"),
            Self::TellVendor(_, Word::Cancel) => ("POST", "/v1/vendors/{}/cancel"),
            Self::TellVendor(_, Word::Maintenance) => ("POST", "/v1/vendors/{}/maintenance"),
            Self::TellVendor(_, Word::LostAfter) => ("POST", "/v1/vendors/{}/lost-after"),
            Self::TellVendor(_, Word::Remove) => ("POST", "/v1/vendors/{}/remove"),
            Self::Scrub(_) => ("GET", "/v1/vendors/{}/scrub"),
            Self::StartScrub(_) => ("POST", "/v1/vendors/{}/scrub"),
            Self::Upkeep => ("GET", "/v1/upkeep"),
            Self::MoveControl(MoveKind::Repair) => ("GET", "/v1/repair"),
            Self::ChangeMoveControl(MoveKind::Repair) => ("PUT", "/v1/repair"),
            Self::MoveControl(MoveKind::Rebalance) => ("GET", "/v1/rebalance"),
            Self::ChangeMoveControl(MoveKind::Rebalance) => ("PUT", "/v1/rebalance"),
            Self::Targets(route) => route.entry(),
            Self::Audits => ("GET", "/v1/audits"),
            Self::Settlement => ("GET", "/v1/settlement"),
            Self::Invite => ("POST", "/v1/invitations"),
            Self::Members => ("GET", "/v1/metad"),
            Self::AddMember => ("POST", "/v1/metad"),
            Self::RemoveMember(_) => ("DELETE", "/v1/metad/{}"),
            Self::TransferLeadership => ("POST", "/v1/metad/transfer"),
            Self::Backup => ("GET", "/v1/backup"),
            Self::NoteBackup => ("POST", "/v1/backup"),
            Self::EndQuarantine => ("DELETE", "/v1/quarantine"),
            Self::KmsKeys => ("GET", "/v1/kms"),
            Self::ChangeKmsKey => ("POST", "/v1/kms"),
            Self::Kek => ("GET", "/v1/kek"),
            Self::RotateKek => ("POST", "/v1/kek"),
            Self::Upgrade => ("GET", "/v1/upgrade"),
            Self::FinalizeUpgrade => ("POST", "/v1/upgrade"),
            Self::LocalFat(_) => ("GET", "/v1/vendors/{}/copies"),
            Self::FatOfVendor(_) => ("GET", "/v1/fat/vendor/{}"),
            Self::FatOfObject => ("GET", "/v1/fat/object"),
            Self::FatOfUser => ("GET", "/v1/fat/user"),
            Self::FatLost => ("GET", "/v1/fat/lost"),
            Self::FatHistory => ("GET", "/v1/fat/history"),
            Self::FatWhy => ("GET", "/v1/fat/why"),
            Self::FatWhatIf => ("GET", "/v1/fat/what-if"),
            Self::FatProof => ("GET", "/v1/fat/proof"),
            Self::Classes => ("GET", "/v1/classes"),
            Self::SetClass(_) => ("PUT", "/v1/classes/{}"),
            Self::UpdateClass(_) => ("POST", "/v1/classes/{}"),
            Self::DeleteClass(_) => ("DELETE", "/v1/classes/{}"),
            Self::ApprovePrice(_) => ("POST", "/v1/vendors/{}/approve-price"),
            Self::SetOwner(_) => ("POST", "/v1/vendors/{}/owner"),
            Self::SetProbation(_) => ("POST", "/v1/vendors/{}/probation"),
            Self::PriceApproval => ("GET", "/v1/price-approval"),
            Self::SetPriceApproval => ("PUT", "/v1/price-approval"),
            Self::Leases => ("GET", "/v1/leases"),
            Self::Reservations => ("GET", "/v1/reservations"),
            Self::Reserve => ("POST", "/v1/reservations"),
            Self::Reservation(_) => ("GET", "/v1/reservations/{}"),
            Self::ExtendReservation(_) => ("PUT", "/v1/reservations/{}"),
            Self::ReturnReservation(_) => ("DELETE", "/v1/reservations/{}"),
            Self::ReservationLimits => ("GET", "/v1/reservation-limits"),
            Self::SetReservationLimit => ("PUT", "/v1/reservation-limits"),
            Self::Paths => ("GET", "/v1/paths"),
            Self::Rates => ("GET", "/v1/rates"),
            Self::Accounts => ("GET", "/v1/accounts"),
            Self::CreateAccount => ("POST", "/v1/accounts"),
            Self::DeleteAccount => ("DELETE", "/v1/accounts"),
            Self::ReplaceAccountKey => ("PUT", "/v1/accounts/key"),
            Self::SetAccountQuota => ("PUT", "/v1/accounts/quota"),
            Self::Users => ("GET", "/v1/users"),
            Self::CreateUser => ("POST", "/v1/users"),
            Self::DeleteUser => ("DELETE", "/v1/users"),
            Self::PolicyOfUser => ("GET", "/v1/users/policy"),
            Self::SetPolicyOfUser => ("PUT", "/v1/users/policy"),
            Self::Keys => ("GET", "/v1/keys"),
            Self::DeleteKey(_) => ("DELETE", "/v1/keys/{}"),
            Self::Buckets => ("GET", "/v1/buckets"),
            Self::Bucket(_) => ("GET", "/v1/buckets/{}"),
            Self::SetBucket(_) => ("PUT", "/v1/buckets/{}"),
            Self::SetQuota(_) => ("PUT", "/v1/buckets/{}/quota"),
        }
    }
}

/// The route of a path: its first segment and the rest, decoded.
///
/// # Errors
/// 404 for other paths, 405 for other methods of known ones.
pub(in crate::api::admin) fn route(
    method: &Method,
    first: Option<&str>,
    rest: Option<&str>,
) -> Result<Route> {
    let rest = rest.filter(|_| first == Some("v1")).unwrap_or("");
    let known = match rest.split_once('/').unwrap_or((rest, "")) {
        ("status", "") => Route::Status,
        ("vendors", "") => Route::Vendors,
        ("vendors", of) if of.ends_with("/copies") => {
            Route::LocalFat(vendor(of.trim_end_matches("/copies"))?)
        }
        ("vendors", of) if of.ends_with("/revoke") => {
            Route::RevokeVendor(vendor(of.trim_end_matches("/revoke"))?)
        }
        ("vendors", of) if of.ends_with("/scrub") => match vendor(of.trim_end_matches("/scrub"))? {
            vendor if method == Method::POST => Route::StartScrub(vendor),
            vendor => Route::Scrub(vendor),
        },
        ("vendors", of) if told_of(of).is_some() => match told_of(of) {
            Some((id, word)) => Route::TellVendor(vendor(id)?, word),
            None => return Err(no_route()),
        },
        ("upkeep", "") => Route::Upkeep,
        ("repair", "") if method == Method::PUT => Route::ChangeMoveControl(MoveKind::Repair),
        ("repair", "") => Route::MoveControl(MoveKind::Repair),
        ("rebalance", "") if method == Method::PUT => Route::ChangeMoveControl(MoveKind::Rebalance),
        ("rebalance", "") => Route::MoveControl(MoveKind::Rebalance),
        (family @ ("targets" | "replication"), of) => Route::Targets(TargetRoute::of(method, family, of)),
        ("audits", "") => Route::Audits,
        ("settlement", "") => Route::Settlement,
        ("invitations", "") => Route::Invite,
        ("metad", "") if method == Method::POST => Route::AddMember,
        ("metad", "") => Route::Members,
        ("metad", "transfer") => Route::TransferLeadership,
        ("metad", node) => Route::RemoveMember(members::node(node)?),
        ("backup", "") if method == Method::POST => Route::NoteBackup,
        ("backup", "") => Route::Backup,
        ("quarantine", "") => Route::EndQuarantine,
        ("kek", "") if method == Method::POST => Route::RotateKek,
        ("kek", "") => Route::Kek,
        ("kms", "") if method == Method::POST => Route::ChangeKmsKey,
        ("kms", "") => Route::KmsKeys,
        ("upgrade", "") if method == Method::POST => Route::FinalizeUpgrade,
        ("upgrade", "") => Route::Upgrade,
        ("fat", of) => fat_route(of)?,
        ("classes", "") => Route::Classes,
        ("classes", name) if method == Method::POST => Route::UpdateClass(name.to_owned()),
        ("classes", name) if method == Method::DELETE => Route::DeleteClass(name.to_owned()),
        ("classes", name) => Route::SetClass(name.to_owned()),
        ("vendors", of) if of.ends_with("/approve-price") => {
            Route::ApprovePrice(vendor(of.trim_end_matches("/approve-price"))?)
        }
        ("vendors", of) if of.ends_with("/owner") => Route::SetOwner(vendor(of.trim_end_matches("/owner"))?),
        ("vendors", of) if of.ends_with("/probation") => {
            Route::SetProbation(vendor(of.trim_end_matches("/probation"))?)
        }
        ("price-approval", "") if method == Method::PUT => Route::SetPriceApproval,
        ("price-approval", "") => Route::PriceApproval,
        ("leases", "") => Route::Leases,
        ("reservations", "") if method == Method::POST => Route::Reserve,
        ("reservations", "") => Route::Reservations,
        ("reservations", name) if method == Method::PUT => Route::ExtendReservation(name.to_owned()),
        ("reservations", name) if method == Method::DELETE => Route::ReturnReservation(name.to_owned()),
        ("reservations", name) => Route::Reservation(name.to_owned()),
        ("reservation-limits", "") if method == Method::PUT => Route::SetReservationLimit,
        ("reservation-limits", "") => Route::ReservationLimits,
        ("paths", "") => Route::Paths,
        ("rates", "") => Route::Rates,
        ("accounts", "") if method == Method::POST => Route::CreateAccount,
        ("accounts", "") if method == Method::DELETE => Route::DeleteAccount,
        ("accounts", "") => Route::Accounts,
        ("accounts", "key") => Route::ReplaceAccountKey,
        ("accounts", "quota") => Route::SetAccountQuota,
        ("users", "") if method == Method::POST => Route::CreateUser,
        ("users", "") if method == Method::DELETE => Route::DeleteUser,
        ("users", "") => Route::Users,
        ("users", "policy") if method == Method::PUT => Route::SetPolicyOfUser,
        ("users", "policy") => Route::PolicyOfUser,
        ("buckets", "") => Route::Buckets,
        ("buckets", of) => match of.strip_suffix("/quota") {
            Some(name) => Route::SetQuota(name.to_owned()),
            None if method == Method::PUT => Route::SetBucket(of.to_owned()),
            None => Route::Bucket(of.to_owned()),
        },
        ("keys", "") => Route::Keys,
        ("keys", access_key) => Route::DeleteKey(access_key.to_owned()),
        _ => return Err(no_route()),
    };
    let entry = known.entry();
    if !ROUTES.contains(&entry) {
        return Err(no_route());
    }
    if method.as_str() == entry.0 {
        Ok(known)
    } else {
        let message = format!("this route takes {}", entry.0);
        Err(AdminError::new(
            StatusCode::METHOD_NOT_ALLOWED,
            "MethodNotAllowed",
            message,
        ))
    }
}

/// The route of a path below `/v1/fat/`.
fn fat_route(path: &str) -> Result<Route> {
    Ok(match path {
        "object" => Route::FatOfObject,
        "user" => Route::FatOfUser,
        "lost" => Route::FatLost,
        "history" => Route::FatHistory,
        "why" => Route::FatWhy,
        "what-if" => Route::FatWhatIf,
        "proof" => Route::FatProof,
        of if of.starts_with("vendor/") => Route::FatOfVendor(vendor(of.trim_start_matches("vendor/"))?),
        _ => return Err(no_route()),
    })
}

fn no_route() -> AdminError {
    AdminError::not_found("there is no such route")
}

/// The vendor and the word of a path like `3/drain`.
fn told_of(path: &str) -> Option<(&str, Word)> {
    Word::ALL
        .iter()
        .find_map(|(end, word)| Some((path.strip_suffix(end)?, *word)))
}

fn vendor(text: &str) -> Result<VendorId> {
    text.parse()
        .map(VendorId)
        .map_err(|_| AdminError::invalid(format!("{text:?} is not a vendor's number")))
}

#[cfg(test)]
mod tests {
    use super::{Route, route};
    use http::Method;
    use ullage_model::ids::VendorId;

    fn check(method: Method, path: &str, expected: std::result::Result<Route, u16>) {
        let (first, rest) = path
            .split_once('/')
            .map_or((path, None), |(first, rest)| (first, Some(rest)));
        let got = route(&method, Some(first), rest).map_err(|error| error.status.as_u16());
        assert_eq!(got, expected, "{method} {path}");
    }

    #[test]
    fn routes_are_told_apart() {
        check(Method::GET, "v1/status", Ok(Route::Status));
        check(Method::POST, "v1/status", Err(405));
        check(
            Method::GET,
            "v1/vendors/12/copies",
            Ok(Route::LocalFat(VendorId(12))),
        );
        check(Method::GET, "v1/vendors/x/copies", Err(400));
        check(Method::GET, "v1/vendors/12", Err(404));
        check(
            Method::GET,
            "v1/fat/vendor/3",
            Ok(Route::FatOfVendor(VendorId(3))),
        );
        check(
            Method::POST,
            "v1/vendors/3/revoke",
            Ok(Route::RevokeVendor(VendorId(3))),
        );
        check(Method::GET, "v1/vendors/3/revoke", Err(405));
        check(Method::GET, "v1/metad", Ok(Route::Members));
        check(Method::POST, "v1/metad", Ok(Route::AddMember));
        check(Method::DELETE, "v1/metad/1f", Ok(Route::RemoveMember(31)));
        check(Method::DELETE, "v1/metad/node", Err(400));
        check(Method::POST, "v1/metad/transfer", Ok(Route::TransferLeadership));
        check(Method::POST, "v1/invitations", Ok(Route::Invite));
        check(Method::PUT, "v1/classes/COLD", Ok(Route::SetClass("COLD".into())));
        check(Method::GET, "v1/users", Ok(Route::Users));
        check(Method::POST, "v1/users", Ok(Route::CreateUser));
        check(Method::GET, "v1/users/policy", Ok(Route::PolicyOfUser));
        check(Method::PUT, "v1/users/policy", Ok(Route::SetPolicyOfUser));
        check(Method::DELETE, "v1/keys/AK", Ok(Route::DeleteKey("AK".into())));
        check(Method::GET, "v1/buckets/b", Ok(Route::Bucket("b".into())));
        check(Method::PUT, "v1/buckets/b", Ok(Route::SetBucket("b".into())));
        check(Method::PUT, "v1/buckets/b/quota", Ok(Route::SetQuota("b".into())));
        check(Method::GET, "v1", Err(404));
        check(Method::GET, "v2/status", Err(404));
        check(Method::GET, "v1/nothing", Err(404));
    }
}
