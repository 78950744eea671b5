//! The translated users, groups and policies, and the rules that fit them into IAM's limits on names, sizes and counts.

use anyhow::ensure;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use ullage_admin_api::iam::{NO_BOUNDARY, is_name_character};
use ullage_admin_api::users::{ACCESS_KEY_BYTES_MIN, SECRET_BYTES_MIN, is_access_key_character};
use ullage_model::limits::NAME_BYTES_MAX;
use ullage_model::namespace::identity::{Kind, POLICIES_PER_ENTITY, quota};
use ullage_model::text;
use ullage_s3_client::signing::sha256_hex;
use ullage_s3_protocol::limits::ACCESS_KEY_BYTES_MAX;
use ullage_s3_protocol::owners::{ANONYMOUS_NAME, ROOT_NAME};
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_translate::statement::{self, Statement};

/// The managed policy that denies everything, and replaces restrictions that cannot be translated.
pub(super) const NO_ACCESS: &str = "import-no-access";
/// IAM's limit for users. Other entities may have longer names.
const NAME_CHARACTERS_MAX: usize = 64;
const NAME_SUFFIX_CHARACTERS: usize = 8;

pub(super) struct Identities {
    pub(super) policies: BTreeMap<String, Vec<Statement>>,
    /// The managed policies of each group.
    pub(super) groups: BTreeMap<String, BTreeSet<String>>,
    pub(super) users: BTreeMap<String, User>,
    pub(super) notes: BTreeSet<Note>,
    /// The kind and the lower-case name of each entity.
    taken: BTreeSet<(&'static str, String)>,
    now: UnixMs,
}

#[derive(Clone, Default)]
pub(super) struct User {
    pub(super) access_key: String,
    pub(super) secret_key: String,
    pub(super) enabled: bool,
    pub(super) expires: Option<UnixMs>,
    pub(super) policies: BTreeSet<String>,
    pub(super) groups: BTreeSet<String>,
    pub(super) boundary: Option<String>,
    pub(super) tags: BTreeMap<&'static str, String>,
}

/// Something that was not translated, or was translated with a change.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Note {
    /// `user`, `group`, `policy`, `bucket` or `file`.
    pub(super) kind: &'static str,
    /// The name in the source.
    pub(super) name: String,
    pub(super) reason: String,
}

impl Identities {
    pub(super) fn new(now: UnixMs) -> Self {
        let reserved = [
            ("user", ROOT_NAME),
            ("user", ANONYMOUS_NAME),
            ("policy", NO_BOUNDARY),
            ("policy", NO_ACCESS),
        ];
        Self {
            policies: BTreeMap::new(),
            groups: BTreeMap::new(),
            users: BTreeMap::new(),
            notes: BTreeSet::new(),
            taken: reserved.map(|(kind, name)| (kind, name.to_owned())).into(),
            now,
        }
    }

    pub(super) fn note(&mut self, kind: &'static str, name: &str, reason: impl Into<String>) {
        let (name, reason) = (name.to_owned(), reason.into());
        self.notes.insert(Note { kind, name, reason });
    }

    /// Adds the policy that denies everything, and returns its name.
    pub(super) fn no_access(&mut self) -> String {
        self.policies
            .insert(NO_ACCESS.to_owned(), vec![Statement::deny_all()]);
        NO_ACCESS.to_owned()
    }

    /// Stores statements in at most `parts_max` managed policies, and returns their names.
    pub(super) fn add_policy(
        &mut self,
        name: &str,
        statements: Vec<Statement>,
        parts_max: usize,
    ) -> BTreeSet<String> {
        let parts = statement::pack(&statement::merged(statements));
        let Some(parts) = parts.filter(|parts| parts.len() <= parts_max) else {
            let reason = format!(
                "It exceeds IAM's size limits, so {NO_ACCESS} replaces it. Shorten it with wildcards."
            );
            self.note("policy", name, reason);
            return [self.no_access()].into();
        };
        if parts.len() > 1 {
            let reason = format!(
                "It is split into {} policies to fit IAM's size limit. Always attach them together.",
                parts.len()
            );
            self.note("policy", name, reason);
        }
        let mut names = BTreeSet::new();
        for (index, part) in parts.into_iter().enumerate() {
            let name = match index {
                0 => self.claim_name("policy", name),
                _ => self.claim_name("policy", &format!("{name}-part{}", index + 1)),
            };
            self.policies.insert(name.clone(), part);
            names.insert(name);
        }
        names
    }

    /// Adds a group, and returns its name in Ullage.
    pub(super) fn add_group(&mut self, source_name: &str, policies: BTreeSet<String>) -> String {
        let policies = self.fit_policies("group", source_name, policies);
        let name = self.claim_name("group", source_name);
        self.groups.insert(name.clone(), policies);
        name
    }

    /// Adds a user that is named after its access key. Disabled and expired keys are included, so that applying a later plan
    /// revokes a key that an earlier one has enabled.
    pub(super) fn add_user(&mut self, mut user: User) {
        let key = user.access_key.clone();
        if let Err(reason) = check_key_pair(&key, &user.secret_key) {
            return self.note(
                "user",
                &key,
                format!("It is not imported: {reason}. Issue a new key pair."),
            );
        }
        if user.expires.is_some_and(|time| time <= self.now) {
            user.enabled = false;
            self.note(
                "user",
                &key,
                "The key has expired, so it is imported as inactive.",
            );
        }
        while user.groups.len() > quota::GROUPS_PER_USER
            && let Some(group) = user.groups.pop_last()
        {
            user.policies
                .extend(self.groups.get(&group).into_iter().flatten().cloned());
            let reason =
                format!("It has more groups than IAM allows, so it gets the policies of {group} directly.");
            self.note("user", &key, reason);
        }
        let inherited = user.groups.iter().filter_map(|it| self.groups.get(it)).flatten();
        let is_denied = inherited
            .chain(&user.policies)
            .chain(&user.boundary)
            .any(|it| it == NO_ACCESS);
        user.policies = self.fit_policies("user", &key, user.policies);
        if is_denied || user.policies.contains(NO_ACCESS) {
            let reason = format!(
                "It has no access, because {NO_ACCESS} applies to it. See the notes on its groups and policies."
            );
            self.note("user", &key, reason);
        }
        let name = self.claim_name("user", &key);
        self.users.insert(name, user);
    }

    pub(super) fn check_limits(&self) -> anyhow::Result<()> {
        for (kind, plural, count) in [
            (Kind::User, "users", self.users.len()),
            (Kind::Group, "groups", self.groups.len()),
            (Kind::Policy, "managed policies", self.policies.len()),
        ] {
            let max = quota::per_account(kind);
            ensure!(
                count <= max,
                "the source needs {count} {plural}, but an account can have only {max}; remove unused ones from the source"
            );
        }
        Ok(())
    }

    /// Combines an entity's policies if there are too many to attach.
    fn fit_policies(&mut self, kind: &'static str, owner: &str, names: BTreeSet<String>) -> BTreeSet<String> {
        if names.len() <= POLICIES_PER_ENTITY {
            return names;
        }
        let statements = names
            .iter()
            .filter_map(|it| self.policies.get(it))
            .flatten()
            .cloned()
            .collect();
        let combined = format!("{owner}-combined");
        self.note(
            kind,
            owner,
            format!("It has more policies than IAM allows, so they are copied into {combined}."),
        );
        self.add_policy(&combined, statements, POLICIES_PER_ENTITY)
    }

    /// Returns a valid, unused name. A replacement is derived from the original, so that a later plan chooses the same one.
    fn claim_name(&mut self, kind: &'static str, original: &str) -> String {
        let is_valid = |name: &str| {
            (1..=NAME_CHARACTERS_MAX).contains(&name.len()) && name.chars().all(is_name_character)
        };
        let mut name = original.to_owned();
        while !is_valid(&name) || !self.taken.insert((kind, name.to_lowercase())) {
            let stem = original
                .chars()
                .map(|it| if is_name_character(it) { it } else { '-' });
            let stem = String::from_iter(stem.take(NAME_CHARACTERS_MAX - NAME_SUFFIX_CHARACTERS - 1));
            name = format!(
                "{stem}-{}",
                &sha256_hex(name.as_bytes())[..NAME_SUFFIX_CHARACTERS]
            );
        }
        if name != original {
            self.note(
                kind,
                original,
                format!("It is renamed to {name}, because its name is invalid or taken in IAM."),
            );
        }
        name
    }
}

impl User {
    /// Records the key's display name in a tag.
    pub(super) fn set_label(&mut self, label: &str) {
        if !label.is_empty() {
            let label = label
                .chars()
                .map(|it| if it.is_alphanumeric() { it } else { '-' });
            self.tags
                .insert("name", label.take(NAME_CHARACTERS_MAX).collect());
        }
    }
}

fn check_key_pair(access_key: &str, secret_key: &str) -> Result<(), String> {
    if !(ACCESS_KEY_BYTES_MIN..=ACCESS_KEY_BYTES_MAX).contains(&access_key.len())
        || !access_key.chars().all(is_access_key_character)
    {
        return Err(format!(
            "an access key must consist of {ACCESS_KEY_BYTES_MIN} to {ACCESS_KEY_BYTES_MAX} ASCII letters, digits or the characters _-.@+"
        ));
    }
    // `apply` trims the text of a secret file.
    if !(SECRET_BYTES_MIN..=NAME_BYTES_MAX).contains(&secret_key.len())
        || text::trimmed(secret_key) != secret_key
    {
        return Err(format!(
            "a secret key must be {SECRET_BYTES_MIN} to {NAME_BYTES_MAX} bytes long, without white space at either end"
        ));
    }
    Ok(())
}
