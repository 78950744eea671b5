//! The users' admin rights in a document. They are applied last, because the caller may revoke its own.

use super::document::Document;
use super::plan::Change;
use crate::admin::client::Client;
use ullage_admin_api::Request as _;
use ullage_admin_api::users::{ListUsers, NewRights, SetUserRights};

pub(super) async fn changes(client: &Client, document: &Document) -> anyhow::Result<Vec<Change>> {
    let mut changes = Vec::new();
    if document.users.iter().all(|user| user.admin.is_none()) {
        return Ok(changes);
    }
    let stored = client.call(&ListUsers {}).await?;
    for user in &document.users {
        let Some(admin) = user.admin else { continue };
        let existing = stored.iter().find(|it| it.name == user.name());
        let current = existing.map(|it| it.admin.as_str());
        if admin.name() != current.unwrap_or("none") {
            let body = NewRights {
                user: user.name().to_owned(),
                admin,
                // An IAM administrator may have added a key of its own to this user.
                only_key: Some(user.access_key.clone()),
            };
            changes.push(Change::setting(
                "user",
                user.name(),
                "admin",
                SetUserRights { body }.encode()?,
            ));
        }
    }
    Ok(changes)
}
