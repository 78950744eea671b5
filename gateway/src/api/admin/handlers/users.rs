//! Users, their policies and their access keys.

use super::accounts;
use super::documents::document;
use crate::api::admin::Call;
use crate::api::admin::error::{AdminError, Result};
use crate::api::admin::user_views::{
    Key, KeyDeleted, NewPolicy, NewUser, User, UserDeleted, UserMade, UserPolicyView,
};
use crate::api::audit::{AUDIT, AuditLine};
use crate::api::s3::call::{ANONYMOUS_NAME, ROOT_NAME};
use crate::api::s3::limits::ACCESS_KEY_BYTES_MAX;
use http::StatusCode;
use tracing::info;
use ullage_model::limits::NAME_BYTES_MAX;
use ullage_model::namespace::identity::{AccountId, IdentityCommand};
use ullage_model::namespace::rows::{ROOT_USER, UserRow};

/// Shortest secret key.
const SECRET_BYTES_MIN: usize = 8;
/// Shortest access key.
const ACCESS_KEY_BYTES_MIN: usize = 3;

/// All users.
pub(super) async fn list(call: &Call) -> Result<Vec<User>> {
    let rows = call.store.users().await?;
    Ok(rows.into_iter().map(User::from).collect())
}

/// Makes a user with an access key, which cannot be the root user's.
pub(super) async fn create(call: &Call, root_access_key: &str) -> Result<UserMade> {
    let new: NewUser = document(call)?;
    let secret = zeroize::Zeroizing::new(new.secret_key);
    check_name(&new.name)?;
    check_keys(&new.access_key, &secret, root_access_key)?;
    let policy = new.policy.read(&call.store).await?;
    if matches!(new.name.as_str(), ROOT_NAME | ANONYMOUS_NAME) {
        return Err(taken());
    }
    let account = match &new.account {
        Some(named) => accounts::find(call, named).await?.account,
        None => AccountId::FIRST,
    };
    if new
        .name
        .split_once('/')
        .is_some_and(|(first, _)| account != AccountId::FIRST || AccountId::parse(first).is_some())
    {
        return Err(AdminError::invalid(
            "give the user's name without a slash, and its account by --account",
        ));
    }
    // What the line of the request cannot say, because it stands in the document. Never the secret.
    let line = AuditLine::new(|outcome| {
        info!(
            target: AUDIT,
            user = call.name,
            made = new.name,
            %account,
            access_key = new.access_key,
            outcome,
            "a user and its access key"
        );
    });
    let made = async {
        let store = &call.store;
        if account != AccountId::FIRST {
            let (name, key) = (new.name.clone(), store.new_access_key(&new.access_key, &secret));
            return Ok(store
                .make_identity(IdentityCommand::CreateUser {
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
    Ok(UserMade {
        user: user.0,
        name: new.name,
        access_key: new.access_key,
    })
}

/// A user's policy.
pub(super) async fn policy(call: &Call) -> Result<UserPolicyView> {
    let row = find(call, call.required("user")?).await?;
    Ok(row.into())
}

/// The user of this name.
pub(super) async fn find(call: &Call, name: &str) -> Result<UserRow> {
    let users = call.store.users().await?;
    users.into_iter().find(|row| row.name == name).ok_or_else(|| {
        let hint = match name.split_once('/') {
            Some((account, _)) if AccountId::parse(account).is_none() => {
                ": a user of another account is called NUMBER/NAME, as `ullage admin user list` shows"
            }
            _ => "",
        };
        AdminError::not_found(format!("there is no user {name:?}{hint}"))
    })
}

/// Changes a user's policy, and answers what it is then.
pub(super) async fn set_policy(call: &Call) -> Result<UserPolicyView> {
    let new: NewPolicy = document(call)?;
    let policy = new.policy.read(&call.store).await?;
    let row = find(call, &new.user).await?;
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, of = row.name, outcome, "a user's policy");
    });
    let set = async { Ok(call.store.set_user_policy(row.user, policy.clone()).await?) };
    line.during(set, |error: &AdminError| error.code).await?;
    Ok(UserRow { policy, ..row }.into())
}

/// Deletes a user with its access keys and policies.
pub(super) async fn delete(call: &Call) -> Result<UserDeleted> {
    let name = call.required("user")?;
    let user = match name {
        ROOT_NAME => ROOT_USER,
        name => find(call, name).await?.user,
    };
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, deleted = name, outcome, "user deletion");
    });
    let deleted = async { Ok(call.store.delete_user(user).await?) };
    line.during(deleted, |error: &AdminError| error.code).await?;
    Ok(UserDeleted {
        deleted: name.to_owned(),
    })
}

/// All access keys.
pub(super) async fn keys(call: &Call) -> Result<Vec<Key>> {
    let keys = call.store.access_keys().await?;
    Ok(keys.into_iter().map(Key::from).collect())
}

/// Takes an access key from its user.
pub(super) async fn delete_key(call: &Call, access_key: String) -> Result<KeyDeleted> {
    call.store.delete_access_key(&access_key).await?;
    Ok(KeyDeleted { deleted: access_key })
}

fn check_name(name: &str) -> Result<()> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX || name.chars().any(char::is_control) {
        return Err(AdminError::invalid(format!(
            "a user's name has 1 to {NAME_BYTES_MAX} bytes and no control characters"
        )));
    }
    Ok(())
}

/// A key pair for somebody else than the cluster's root.
pub(super) fn check_keys(access_key: &str, secret: &str, root_access_key: &str) -> Result<()> {
    check_access_key(access_key)?;
    if secret.len() < SECRET_BYTES_MIN || secret.len() > NAME_BYTES_MAX {
        return Err(AdminError::invalid(format!(
            "a secret key has {SECRET_BYTES_MIN} to {NAME_BYTES_MAX} bytes"
        )));
    }
    if access_key == root_access_key {
        return Err(taken());
    }
    Ok(())
}

fn taken() -> AdminError {
    AdminError::new(
        StatusCode::CONFLICT,
        "Refused",
        "the name or the access key is taken by the system",
    )
}

/// Access keys stand in headers, between slashes and commas.
fn check_access_key(access_key: &str) -> Result<()> {
    let valid = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.');
    let length = (ACCESS_KEY_BYTES_MIN..=ACCESS_KEY_BYTES_MAX).contains(&access_key.len());
    if length && access_key.bytes().all(valid) {
        return Ok(());
    }
    Err(AdminError::invalid(format!(
        "an access key has {ACCESS_KEY_BYTES_MIN} to {ACCESS_KEY_BYTES_MAX} letters, digits, _, - and ."
    )))
}

#[cfg(test)]
mod tests {
    use super::check_access_key;

    #[test]
    fn access_keys_can_stand_in_headers() {
        for good in ["abc", "AKIA0123", "a.b-c_d"] {
            assert!(check_access_key(good).is_ok(), "{good}");
        }
        for bad in ["", "ab", "a/b", "a b", "a,b", "a=b", "äbc", &"a".repeat(129)] {
            assert!(check_access_key(bad).is_err(), "{bad}");
        }
    }
}
