//! Writes a plan to a directory that only its owner can read. The document refers to the secret keys by file name, so it can be
//! shared for review.

use super::identities::{Identities, User};
use crate::escape;
use anyhow::Context as _;
use serde_json::{Value, json};
use std::fs::{DirBuilder, File};
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use ullage_admin_api::iam::NO_BOUNDARY;
use ullage_s3_translate::statement::{self, Statement};

/// Returns the path of the document. It is written last, so an interrupted run leaves nothing to apply.
pub(super) fn write(identities: &Identities, directory: &Path) -> anyhow::Result<PathBuf> {
    let secrets = std::path::absolute(directory.join("secrets")).context("cannot resolve --output")?;
    for path in [directory, &secrets] {
        DirBuilder::new().mode(0o700).create(path).with_context(|| {
            format!(
                "cannot create {}; --output must name a new directory in an existing one",
                path.display()
            )
        })?;
    }
    let mut users = Vec::new();
    for (name, user) in &identities.users {
        let file = secrets.join(name);
        write_private(&file, &user.secret_key)?;
        users.push(user_entry(
            name,
            user,
            file.to_str()
                .context("the path of --output must be valid UTF-8")?,
        ));
    }
    let notes = identities.notes.iter();
    let notes = notes.map(|it| escape::line(&format!("{} {}: {}", it.kind, it.name, it.reason)) + "\n");
    write_private(&directory.join("notes.txt"), &String::from_iter(notes))?;
    let policies = identities
        .policies
        .iter()
        .map(|(name, all)| json!({ "name": name, "statements": all }));
    let groups = identities
        .groups
        .iter()
        .map(|(name, all)| json!({ "name": name, "policies": all }));
    let document = json!({
        "managed_policies": Value::from_iter(policies),
        "groups": Value::from_iter(groups),
        "users": users,
    });
    let path = directory.join("identities.json");
    write_private(&path, &format!("{document:#}\n"))?;
    Ok(path)
}

/// Every setting is explicit, so that applying a later plan also removes permissions.
fn user_entry(name: &str, user: &User, secret_key_file: &str) -> Value {
    let expiry = user.expires.map(|time| {
        let deny = Statement::deny_all().when("DateGreaterThanEquals", "aws:CurrentTime", &[&time.iso8601()]);
        statement::document(&[deny])
    });
    json!({
        "name": name,
        "access_key": user.access_key,
        "secret_key_file": secret_key_file,
        "enabled": user.enabled,
        "policy": expiry.unwrap_or_else(|| "none".into()),
        "policies": user.policies,
        "groups": user.groups,
        "boundary": user.boundary.as_deref().unwrap_or(NO_BOUNDARY),
        "tags": user.tags,
    })
}

fn write_private(path: &Path, text: &str) -> anyhow::Result<()> {
    let file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path);
    file.and_then(|mut file| file.write_all(text.as_bytes()))
        .with_context(|| format!("cannot write {}", path.display()))
}
