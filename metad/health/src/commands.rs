//! Every `ullage admin` command that a finding advises. `integration/tests/cluster/health/advice.rs` requires a test that follows each.

use std::fmt;
use ullage_model::fat::names;
use ullage_model::fat::rows::VendorRow;
use ullage_model::health::Advice;

/// The arguments of a command. A word that starts with a capital is a placeholder, and is displayed unless it is given a value.
#[derive(Clone, Copy, Debug)]
pub struct Command(&'static str);

impl Command {
    /// Replaces the first placeholders with `values`.
    #[must_use]
    pub fn with(self, values: &[&str]) -> Advice {
        let mut values = values.iter().copied();
        let words = self
            .0
            .split(' ')
            .map(|word| match word.starts_with(char::is_uppercase) {
                true => values.next().unwrap_or(word),
                false => word,
            });
        Advice::new(&Vec::from_iter(words))
    }

    /// Replaces the first placeholder with a vendor.
    pub(crate) fn of(self, row: &VendorRow) -> Advice {
        self.with(&[&names::argument(row.vendor, &row.name)])
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.with(&[]).fmt(f)
    }
}

macro_rules! commands {
    ($($name:ident = $arguments:literal;)+) => {
        $(pub const $name: Command = Command($arguments);)+
        pub const ALL: &[Command] = &[$($name),+];
        pub const NAMES: &[&str] = &[$(stringify!($name)),+];
    };
}

commands! {
    ABANDON_OFF_SITE = "off-site abandon --yes";
    APPROVE_PRICE = "vendor approve-price NAME --price N";
    AUDITS = "vendor audits";
    BACK_UP = "backup DIRECTORY --keep 14";
    CANCEL_DISK = "disk cancel NAME";
    CANCEL_IMPORT = "import cancel NAME";
    CANCEL_VENDOR = "vendor cancel NAME";
    CLASSES = "class list";
    CONFIRM_DATE = "confirm-date YYYY-MM-DD";
    CONVERSION_STATUS = "conversion status";
    DELAY_DELETION = "deletion-delay set 14d";
    DELETE_LOST = "fat delete-lost --yes";
    DELETE_QUARANTINED = "vendor delete-quarantined --yes";
    DISKS = "disk list";
    DRAIN_DISK = "disk drain NAME";
    DRAIN_VENDOR = "vendor drain NAME";
    ENABLE_BACKUP = "backup enable";
    END_PROBATION = "vendor probation NAME --end";
    FINALIZE = "upgrade finalize";
    FINISH_IMPORT = "import finish NAME";
    FOLLOW_BACKUP = "backup PLACE --follow";
    FORCE_DELETE_LOST = "fat delete-lost --yes --force";
    FORCE_FORGET_DISK = "disk forget NAME --force";
    FORCE_REMOVE_VENDOR = "vendor remove NAME --force";
    FORGET_DISK = "disk forget NAME";
    IMPORT_PROBLEMS = "import problems NAME";
    INIT_DISK = "disk init PATH";
    INVITE = "invite vendor";
    INVITE_FRIEND = "invite vendor --owner NAME --off-site";
    INVITE_OWNER = "invite vendor --owner NAME";
    LIMIT_CONVERSION = "conversion limit RATE";
    LIMIT_OFF_SITE = "off-site limit RATE";
    LIMIT_REPAIR = "repair limit RATE";
    LOST = "fat lost";
    OFF_SITE_STATUS = "off-site status";
    PATHS = "path";
    REMOVE_VENDOR = "vendor remove NAME";
    REPLICATION_STATUS = "replication status BUCKET";
    REQUIRE_APPROVAL = "vendor price-approval required";
    RESTORE_STATUS = "restore status";
    RESUME_CONVERSION = "conversion resume";
    RESUME_IMPORT = "import resume NAME --source-access-key KEY --source-secret-file FILE";
    RESUME_REBALANCING = "rebalance resume";
    RESUME_REPAIR = "repair resume";
    RESYNC = "replication resync BUCKET";
    RETIRE_SECRET = "secret retire";
    ROTATE_KEK = "kek rotate";
    ROTATE_SECRET = "secret rotate";
    SCRUB = "vendor scrub NAME";
    SECRET_STATUS = "secret status";
    SET_COPIES = "class update CLASS --copies N --clear write-quorum";
    SET_COPY_LAYOUT = "class update CLASS --copies N --write-quorum N --zones N --chunk SIZE";
    SET_ONE_ZONE = "class update CLASS --zones 1";
    SET_OWNER = "vendor set-owner NAME OWNER";
    SET_OWNER_LIMIT = "class update CLASS --max-copies-per-owner N";
    SET_SHARDS = "class update CLASS --data-shards K --parity-shards M";
    SET_SHARD_LAYOUT = "class update CLASS --data-shards K --parity-shards M --zones N --chunk SIZE";
    START_PROBATION = "vendor probation NAME --audits N";
    STATUS = "status";
    STOP_MONITORING = "backup stop-monitoring";
    TARGETS = "target list";
    TEST_ALERT = "alert test";
    VENDORS = "vendor list";
    VERIFY_IMPORT = "import verify NAME";
}

/// Returns the command that lists what the operator knows as a `noun`.
pub(crate) fn list(noun: &str) -> Command {
    if noun == "disk" { DISKS } else { VENDORS }
}

pub(crate) fn drain(row: &VendorRow) -> Advice {
    row.characteristics
        .disk()
        .map_or(DRAIN_VENDOR, |_| DRAIN_DISK)
        .of(row)
}
