//! Renames, appends and ACL changes. Each must change only what it specifies and preserve the rest of the
//! version.

use super::key_name;
use crate::cluster::{Cluster, ROOT};
use proptest::prelude::{Strategy, any, prop_oneof};
use ullage_model::command::SessionCommand;
use ullage_model::namespace::edit::{Append, EditCommand, Rename, RenameEntry, fingerprint};
use ullage_model::namespace::grants::{GrantsCommand, SetObjectGrants};
use ullage_model::namespace::request::Body;
use ullage_model::namespace::rows::{Content, Grantee, OWNER_GRANT, Permission, VersionEntry, VersionRow};
use ullage_model::namespace::version;

#[derive(Clone, Debug)]
pub enum Action {
    /// The target may be another object or the source itself.
    Rename { object: u8, to: u8 },
    /// Sends a last chunk using the lease and vendor mask in `sent`, and appends the building blob to the
    /// object.
    Append { object: u8, sent: (u8, u8), bytes: u64 },
    /// Sets an ACL, which may be equivalent to a canned one.
    Grant { object: u8, is_canned: bool },
}

pub fn action() -> impl Strategy<Value = Action> {
    prop_oneof![
        2 => any::<(u8, u8)>().prop_map(|(object, to)| Action::Rename { object, to }),
        4 => (any::<u8>(), any::<(u8, u8)>(), 1..50_000_u64).prop_map(|(object, sent, bytes)| {
            Action::Append { object, sent, bytes }
        }),
        1 => any::<(u8, bool)>().prop_map(|(object, is_canned)| Action::Grant { object, is_canned }),
    ]
}

impl Cluster {
    pub(super) fn edit(&mut self, at: usize, action: &Action) {
        let (Action::Rename { object, .. } | Action::Append { object, .. } | Action::Grant { object, .. }) =
            *action;
        let Some(object) = self.pick_object(object) else {
            return;
        };
        match *action {
            Action::Rename { to, .. } => self.rename(at, object, to),
            Action::Append { sent, bytes, .. } => {
                let body = self.body(at, sent, bytes);
                self.append(at, object, body);
            }
            Action::Grant { is_canned, .. } => self.grant(at, object, is_canned),
        }
    }

    fn rename(&mut self, at: usize, (from, old): (u8, VersionRow), to: u8) {
        let rename = Rename {
            actor: ROOT,
            bucket: self.bucket,
            objects: vec![RenameEntry {
                from: key_name(from),
                seen: fingerprint(&old),
                to: key_name(to),
                replaces: self.versions(to).first().map(VersionEntry::version),
            }],
            emptied: None,
            request: None,
            random: 2,
            now: self.now(),
        };
        if self.try_submit(
            at,
            SessionCommand::Edit(Box::new(EditCommand::Rename(Box::new(rename)))),
        ) {
            assert!(self.versions(from).is_empty());
            let new = self.only_version(to);
            // A renamed blob becomes shared, so that the old key can be recovered.
            let content = match old.content.clone() {
                Content::Single(extent) => Content::Shared(extent),
                other => other,
            };
            assert_eq!(
                new,
                VersionRow {
                    version: new.version,
                    content,
                    ..old
                }
            );
        }
    }

    fn append(&mut self, at: usize, (key, old): (u8, VersionRow), body: Body) {
        let Body::Chunks { plaintext_bytes, .. } = body else {
            return;
        };
        let SessionCommand::FinalizeObject(finalize) = self.finalize_object(body, key) else {
            unreachable!()
        };
        let append = Append {
            to: old.version,
            finalize,
            checksum: None,
        };
        if self.try_submit(
            at,
            SessionCommand::Edit(Box::new(EditCommand::Append(Box::new(append)))),
        ) {
            self.next_blob(at);
            let kept = if Append::rewrites(&old) { 0 } else { old.bytes };
            let new = self.only_version(key);
            assert_eq!((new.bytes, new.metadata), (kept + plaintext_bytes, old.metadata));
        }
    }

    fn grant(&mut self, at: usize, (key, old): (u8, VersionRow), is_canned: bool) {
        let permission = if is_canned {
            Permission::Read
        } else {
            Permission::ReadAcp
        };
        let grants = vec![OWNER_GRANT, (Grantee::AllUsers, permission)];
        let set = GrantsCommand::SetObject(SetObjectGrants {
            actor: ROOT,
            bucket: self.bucket,
            key: key_name(key),
            version: Some(old.name()),
            stored_for: None,
            seen: None,
            grants: grants.clone(),
        });
        if self.try_submit(at, SessionCommand::Grants(Box::new(set))) {
            let Some(VersionEntry::Object(new)) = self.all_versions().remove(&(key, old.version)) else {
                panic!("{old:?} no longer exists")
            };
            assert_eq!(new.metadata.grants(), grants);
            assert_eq!(new.content, old.content);
        }
    }

    fn only_version(&self, key: u8) -> VersionRow {
        *version::only(&self.world.rows, self.bucket.bucket, &key_name(key))
            .unwrap()
            .unwrap()
    }
}
