//! Actions that report on an access key or on the caller's account. None of them returns a name from another
//! account.

use super::call::{Call, not_authorized};
use super::error::{IamError, Result};
use super::views;
use ullage_model::ids::AccountId;
use ullage_model::ids::UserId;
use ullage_model::namespace::identity::{AccountSummary, KeyUseRow, Kind, Rights, quota};
use ullage_model::namespace::rows::ROOT_USER;
use ullage_model::typed::identity_query;

/// The shortest access key that Amazon accepts. Operators can choose shorter ones, which are usually people's
/// names.
const AMAZON_KEY_LENGTH_MIN: usize = 16;
/// The value that Amazon returns as the service and region of a key that was never used.
const NOT_APPLICABLE: &str = "N/A";

/// The report that an action requests.
#[derive(Clone, Copy, Debug)]
pub(super) enum Report {
    KeyLastUsed,
    /// The only report that belongs to STS.
    KeyInfo,
    AccountSummary,
}

pub(super) async fn report(call: &Call<'_>, report: Report) -> Result<String> {
    match report {
        Report::KeyLastUsed => key_last_used(call).await,
        Report::KeyInfo => key_info(call).await,
        Report::AccountSummary => account_summary(call).await,
    }
}

/// Returns the owner of a long-term key, and its last use by that owner.
async fn look_up(call: &Call<'_>, access_key: &str) -> Result<Option<(UserId, Option<KeyUseRow>)>> {
    let query = identity_query::AccessKey(access_key.to_owned());
    let (stored, used) = call.store.query(query).await?;
    let owner = (access_key == call.shared.root.get().access_key)
        .then_some(ROOT_USER)
        .or(stored);
    Ok(owner.map(|owner| (owner, used.filter(|it| it.user == owner))))
}

async fn key_last_used(call: &Call<'_>) -> Result<String> {
    let access_key = call.parameters.required("AccessKeyId")?;
    // Flush first, so that a client that uses a single gateway sees its own requests immediately.
    call.store.report_key_uses().await?;
    let found = look_up(call, access_key).await?;
    let found = found.filter(|(owner, _)| AccountId::of(*owner) == call.user.account());
    let owner = match &found {
        Some((ROOT_USER, _)) => Some(Rights::of_first_root().entity),
        Some((owner, _)) => call.store.entity_by_id(*owner).await?.map(|it| it.row),
        None => None,
    };
    let allowed = match &owner {
        Some(owner) => call.authorize_on(owner, call.facts()),
        None => call.authorize(
            &format!("arn:aws:iam::{}:user/*", call.user.account()),
            &call.facts(),
        ),
    };
    // The usual message contains the owner's ARN, which this caller is not allowed to learn.
    let resource = format!("access key {access_key}");
    allowed.map_err(|_| not_authorized(call.user.principal(), "iam:GetAccessKeyLastUsed", &resource))?;
    let (owner, (_, used)) = owner.zip(found).ok_or_else(|| IamError::missing(resource))?;
    Ok(call.response(|xml| {
        if !owner.is_root() {
            xml.text("UserName", &owner.name);
        }
        xml.open("AccessKeyLastUsed");
        if let Some(used) = &used {
            views::date(xml, "LastUsedDate", used.time);
        }
        xml.text(
            "ServiceName",
            used.as_ref().map_or(NOT_APPLICABLE, |it| &it.service),
        );
        xml.text("Region", used.as_ref().map_or(NOT_APPLICABLE, |it| &it.region));
        xml.close("AccessKeyLastUsed");
    }))
}

/// As at Amazon, this also returns the account number for keys of other accounts. Temporary keys are not
/// stored, so only the caller's own can be resolved.
async fn key_info(call: &Call<'_>) -> Result<String> {
    let access_key = call.parameters.required("AccessKeyId")?;
    call.authorize("*", &call.facts())?;
    let account = if access_key == call.user.access_key {
        Some(call.user.account())
    } else {
        look_up(call, access_key)
            .await?
            .map(|(owner, _)| AccountId::of(owner))
    };
    let account = account
        .filter(|account| *account == call.user.account() || access_key.len() >= AMAZON_KEY_LENGTH_MIN)
        .ok_or_else(|| {
            IamError::validation("The access key ID is not valid: no such long-term key was found.")
        })?;
    Ok(call.response(|xml| xml.text("Account", &account.to_string())))
}

async fn account_summary(call: &Call<'_>) -> Result<String> {
    call.authorize("*", &call.facts())?;
    let query = identity_query::Summary(call.user.account());
    let summary = call.store.query(query).await?;
    Ok(call.response(|xml| {
        xml.open("SummaryMap");
        for (key, value) in summary_map(&summary) {
            xml.open("entry");
            xml.text("key", key);
            xml.number("value", value as u64);
            xml.close("entry");
        }
        xml.close("SummaryMap");
    }))
}

/// The keys follow Amazon's API reference. Unsupported resources have a count and a quota of 0.
fn summary_map(summary: &AccountSummary) -> impl Iterator<Item = (&'static str, usize)> {
    let holders =
        quota::per_account(Kind::User) + quota::per_account(Kind::Role) + quota::per_account(Kind::Group);
    let supported = [
        ("Users", summary.users),
        ("UsersQuota", quota::per_account(Kind::User)),
        ("Groups", summary.groups),
        ("GroupsQuota", quota::per_account(Kind::Group)),
        ("Roles", summary.roles),
        ("RolesQuota", quota::per_account(Kind::Role)),
        ("Policies", summary.policies),
        ("PoliciesQuota", quota::per_account(Kind::Policy)),
        ("Providers", summary.providers),
        ("PolicyVersionsInUse", summary.policies_in_use),
        ("PolicyVersionsInUseQuota", holders * quota::POLICIES_PER_ENTITY),
        ("AccountAccessKeysPresent", usize::from(summary.root_has_keys)),
        ("AccessKeysPerUserQuota", quota::KEYS_PER_USER),
        ("GroupsPerUserQuota", quota::GROUPS_PER_USER),
        ("VersionsPerPolicyQuota", quota::VERSIONS_PER_POLICY),
        ("AttachedPoliciesPerUserQuota", quota::POLICIES_PER_ENTITY),
        ("AttachedPoliciesPerGroupQuota", quota::POLICIES_PER_ENTITY),
        ("AttachedPoliciesPerRoleQuota", quota::POLICIES_PER_ENTITY),
        ("PolicySizeQuota", quota::MANAGED_CHARACTERS_MAX),
        ("UserPolicySizeQuota", quota::inline_characters_max(Kind::User)),
        ("GroupPolicySizeQuota", quota::inline_characters_max(Kind::Group)),
        ("RolePolicySizeQuota", quota::inline_characters_max(Kind::Role)),
        ("AssumeRolePolicySizeQuota", quota::TRUST_CHARACTERS_MAX),
        // Version 2 means that session tokens are valid in every region.
        ("GlobalEndpointTokenVersion", 2),
    ];
    let unsupported = [
        "AccountMFAEnabled",
        "AccountPasswordPresent",
        "AccountSigningCertificatesPresent",
        "InstanceProfiles",
        "InstanceProfilesQuota",
        "MFADevices",
        "MFADevicesInUse",
        "ServerCertificates",
        "ServerCertificatesQuota",
        "SigningCertificatesPerUserQuota",
    ];
    supported.into_iter().chain(unsupported.map(|key| (key, 0)))
}
