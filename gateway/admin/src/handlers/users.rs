//! Users, their policies and their access keys.

use super::accounts;
use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use http::StatusCode;
use tracing::info;
use ullage_admin_api::users::{
    ACCESS_KEY_BYTES_MIN, AccessKey, AdminAccess, CreateUser, CreatedUser, DeleteAccessKey, DeleteUser,
    Deleted, GetUserPolicy, ListAccessKeys, ListUsers, SECRET_BYTES_MIN, SetUserPolicy, SetUserRights, User,
    UserPolicy as UserPolicyView, UserRights, is_access_key_character,
};
use ullage_gateway::api::audit::{AUDIT, AuditLine};
use ullage_model::ids::AccountId;
use ullage_model::limits::NAME_BYTES_MAX;
use ullage_model::namespace::identity::IdentityCommand;
use ullage_model::namespace::identity::{AdminRights, SetAdminRights};
use ullage_model::namespace::rows::{ROOT_USER, UserPolicy, UserRow};
use ullage_s3_policy::{Policy, PolicyKind, quote_inexact_numbers};
use ullage_s3_protocol::limits::ACCESS_KEY_BYTES_MAX;
use ullage_s3_protocol::owners::{ANONYMOUS_NAME, ROOT_NAME};

pub(super) const HANDLERS: &[Handler] = &[
    handler!(ListUsers => list),
    handler!(CreateUser => create),
    handler!(DeleteUser => delete),
    handler!(GetUserPolicy => policy),
    handler!(SetUserPolicy => set_policy),
    handler!(SetUserRights => set_rights),
    handler!(ListAccessKeys => keys),
    handler!(DeleteAccessKey => delete_key),
];

async fn list(call: &Call, _: ListUsers) -> Result<Vec<User>> {
    let rows = call.store.users().await?;
    let operators = call.store.operators().await?;
    let with_rights = |row: UserRow| User {
        admin: AdminAccess::from(operators.get(&row.user).copied().unwrap_or_default())
            .name()
            .to_owned(),
        ..User::from(row)
    };
    Ok(rows.into_iter().map(with_rights).collect())
}

async fn create(call: &Call, CreateUser { body: new }: CreateUser) -> Result<CreatedUser> {
    let secret = zeroize::Zeroizing::new(new.secret_key);
    check_name(&new.name)?;
    check_keys(call, &new.access_key, &secret)?;
    let policy = parse_policy(new.policy.get())?;
    if matches!(new.name.as_str(), ROOT_NAME | ANONYMOUS_NAME) {
        return Err(reserved_by_system());
    }
    let account = match &new.account {
        Some(name_or_id) => accounts::find(call, name_or_id).await?.account,
        None => AccountId::FIRST,
    };
    if new
        .name
        .split_once('/')
        .is_some_and(|(first, _)| account != AccountId::FIRST || AccountId::parse(first).is_some())
    {
        return Err(AdminError::invalid(
            "the user name must not contain a slash: specify the account with --account",
        ));
    }
    // The generic audit record for the request lacks these values, because they are in the body. Never log
    // the secret.
    let line = AuditLine::new(|outcome| {
        info!(
            target: AUDIT,
            user = call.name,
            made = new.name,
            %account,
            access_key = new.access_key,
            outcome,
            "user and access key creation"
        );
    });
    let made = async {
        let store = &call.store;
        if account != AccountId::FIRST {
            let (name, key) = (new.name.clone(), store.new_access_key(&new.access_key, &secret));
            return Ok(store
                .create_identity(IdentityCommand::CreateUser {
                    account,
                    name,
                    policy,
                    key,
                })
                .await?);
        }
        let made = store.create_user(&new.name, policy, &new.access_key, &secret);
        Ok(made.await?)
    };
    let user = line.during(made, |error: &AdminError| error.code).await?;
    Ok(CreatedUser {
        user: user.0,
        name: new.name,
        access_key: new.access_key,
    })
}

async fn policy(call: &Call, request: GetUserPolicy) -> Result<UserPolicyView> {
    Ok(with_policy(find(call, &request.user).await?))
}

/// Looks up a user by name.
pub(super) async fn find(call: &Call, name: &str) -> Result<UserRow> {
    let users = call.store.users().await?;
    users.into_iter().find(|row| row.name == name).ok_or_else(|| {
        let hint = match name.split_once('/') {
            Some((account, _)) if AccountId::parse(account).is_none() => {
                ": users in another account are named NUMBER/NAME, as shown by `ullage admin user list`"
            }
            _ => "",
        };
        AdminError::not_found(format!("there is no user {name:?}{hint}"))
    })
}

async fn set_policy(call: &Call, SetUserPolicy { body: new }: SetUserPolicy) -> Result<UserPolicyView> {
    let policy = parse_policy(new.policy.get())?;
    let row = find(call, &new.user).await?;
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, of = row.name, outcome, "user policy change");
    });
    let set = async { Ok(call.store.set_user_policy(row.user, policy.clone()).await?) };
    line.during(set, |error: &AdminError| error.code).await?;
    Ok(with_policy(UserRow { policy, ..row }))
}

async fn set_rights(call: &Call, SetUserRights { body: new }: SetUserRights) -> Result<UserRights> {
    let row = find(call, &new.user).await?;
    if AccountId::of(row.user) != AccountId::FIRST {
        return Err(AdminError::invalid(
            "only users of the first account can have admin rights: create a user without --account",
        ));
    }
    // The keys are read after the user's row, so a concurrent change to them makes the command stale.
    let keys = call.store.access_keys().await?.into_iter();
    let access_keys: Vec<String> = keys
        .filter(|(_, user)| *user == row.user)
        .map(|(key, _)| key)
        .collect();
    let rights = AdminRights::from(new.admin);
    if let Some(expected) = &new.only_key
        && let Some(other) = access_keys.iter().find(|key| *key != expected)
        && rights > call.store.admin_rights(row.user).await?
    {
        return Err(AdminError::invalid(format!(
            "the user's access key {other} would also get admin rights: delete that key, or grant the rights with `ullage admin user rights`"
        )));
    }
    let command = SetAdminRights {
        caller: call.user,
        user: row.user,
        settings_version: row.settings_version,
        rights,
    };
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, of = row.name, admin = new.admin.name(), outcome, "admin rights change");
    });
    let set = async { Ok(call.store.set_admin_rights(command).await?) };
    line.during(set, |error: &AdminError| error.code).await?;
    Ok(UserRights {
        name: row.name,
        admin: new.admin.name().to_owned(),
        access_keys,
    })
}

/// Parses JSON that holds the name of a built-in policy or a policy document.
///
/// # Errors
/// 400 for an unknown name or a document that is not fully understood.
pub(super) fn parse_policy(text: &str) -> Result<UserPolicy> {
    match text {
        r#""readwrite""# => return Ok(UserPolicy::ReadWrite),
        r#""readonly""# => return Ok(UserPolicy::ReadOnly),
        r#""none""# => return Ok(UserPolicy::None),
        "null" => {
            return Err(AdminError::invalid(
                "`policy` is required: specify readwrite, readonly, none, or a policy document",
            ));
        }
        _ if text.starts_with('"') => {
            return Err(AdminError::invalid(format!(
                "{text} is not a valid policy: expected readwrite, readonly, none, or a policy document"
            )));
        }
        _ => {}
    }
    Policy::parse(text, PolicyKind::User)
        .map_err(|error| AdminError::invalid(format!("invalid policy: {error}")))?;
    Ok(UserPolicy::Document(text.to_owned()))
}

fn with_policy(row: UserRow) -> UserPolicyView {
    let document: Option<serde_json::Value> = match &row.policy {
        UserPolicy::Document(text) => serde_json::from_str(&quote_inexact_numbers(text)).ok(),
        UserPolicy::ReadWrite | UserPolicy::ReadOnly | UserPolicy::None => None,
    };
    let User {
        user, name, policy, ..
    } = User::from(row);
    UserPolicyView {
        user,
        name,
        policy: document.unwrap_or_else(|| policy.into()),
    }
}

async fn delete(call: &Call, request: DeleteUser) -> Result<Deleted> {
    let name = request.user.as_str();
    let user = match name {
        ROOT_NAME => ROOT_USER,
        name => find(call, name).await?.user,
    };
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, deleted = name, outcome, "user deletion");
    });
    let deleted = async { Ok(call.store.delete_user(user).await?) };
    line.during(deleted, |error: &AdminError| error.code).await?;
    Ok(Deleted {
        deleted: name.to_owned(),
    })
}

async fn keys(call: &Call, _: ListAccessKeys) -> Result<Vec<AccessKey>> {
    let keys = call.store.access_keys().await?.into_iter();
    Ok(keys
        .map(|(access_key, user)| AccessKey {
            access_key,
            user: user.0,
        })
        .collect())
}

async fn delete_key(call: &Call, DeleteAccessKey { access_key }: DeleteAccessKey) -> Result<Deleted> {
    call.store.delete_access_key(&access_key).await?;
    Ok(Deleted { deleted: access_key })
}

fn check_name(name: &str) -> Result<()> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX || name.chars().any(char::is_control) {
        return Err(AdminError::invalid(format!(
            "a user name must be 1 to {NAME_BYTES_MAX} bytes long and must not contain control characters"
        )));
    }
    Ok(())
}

/// Validates a new key pair. Its access key must differ from that of the cluster's root.
pub(super) fn check_keys(call: &Call, access_key: &str, secret: &str) -> Result<()> {
    check_access_key(access_key)?;
    if secret.len() < SECRET_BYTES_MIN || secret.len() > NAME_BYTES_MAX {
        return Err(AdminError::invalid(format!(
            "a secret key must be {SECRET_BYTES_MIN} to {NAME_BYTES_MAX} bytes long"
        )));
    }
    if access_key == call.shared.root.get().access_key {
        return Err(reserved_by_system());
    }
    Ok(())
}

fn reserved_by_system() -> AdminError {
    AdminError::new(
        StatusCode::CONFLICT,
        "Refused",
        "the name or the access key is reserved by the system",
    )
}

fn check_access_key(access_key: &str) -> Result<()> {
    let length = (ACCESS_KEY_BYTES_MIN..=ACCESS_KEY_BYTES_MAX).contains(&access_key.len());
    if length && access_key.chars().all(is_access_key_character) {
        return Ok(());
    }
    Err(AdminError::invalid(format!(
        "an access key must be {ACCESS_KEY_BYTES_MIN} to {ACCESS_KEY_BYTES_MAX} characters long and contain only letters, digits and _-.@+"
    )))
}

#[cfg(test)]
mod tests {
    use super::check_access_key;

    #[test]
    fn accepts_only_access_keys_that_are_safe_in_headers() {
        for good in ["abc", "AKIA0123", "a.b-c_d", "ann+ci@example.com"] {
            assert!(check_access_key(good).is_ok(), "{good}");
        }
        for bad in ["", "ab", "a/b", "a b", "a,b", "a=b", "äbc", &"a".repeat(129)] {
            assert!(check_access_key(bad).is_err(), "{bad}");
        }
    }
}
