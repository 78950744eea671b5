//! Which table shows which answer.

use super::accounts;
use super::apply;
use super::buckets::BucketCommand;
use super::classes;
use super::encryption;
use super::print::Table;
use super::reserve;
use super::settlement;
use super::vendors;
use super::{ClassCommand, Command, FatCommand, KeyCommand, LeaseCommand, UserCommand, VendorCommand};
use super::{what_if, why};
use serde_json::Value;

/// The table for what a command was answered.
pub(super) fn table(command: &Command, answer: &Value) -> Table {
    match command {
        // Tells by itself.
        Command::Doctor(_) | Command::Status | Command::Fat(FatCommand::Proof(_)) => Table::default(),
        Command::Target(_) | Command::Replication(_) => super::targets::table(answer),
        Command::Backup(_) => super::backup::table(answer),
        Command::Checkout(_) | Command::Release(_) => super::checkout::summary(answer).1,
        Command::Fat(FatCommand::History { .. }) => Table::rows(
            answer,
            &[
                ("CHUNK", "/chunk"),
                ("WHEN", "/at"),
                ("AGO s", "/ago_s"),
                ("WHAT", "/event"),
                ("FROM", "/from"),
                ("TO", "/to"),
                ("WHY", "/reason"),
            ],
        ),
        Command::Vendor(VendorCommand::List { all }) => Table::rows(
            &vendors::shown(answer, *all),
            &[
                ("VENDOR", "/vendor"),
                ("NAME", "/name"),
                ("STATE", "/state"),
                ("PLAN", "/plan"),
                ("ADDRESS", "/address"),
                ("REGION", "/region"),
                ("ZONE", "/zone"),
                ("PRICE", "/price"),
                ("DEVICES", "/devices/*/state"),
                ("FREE", "/room/free"),
                ("RESERVED", "/room/reserved"),
                ("LEASED", "/room/leased"),
                ("USED", "/room/used"),
                ("ERASING", "/room/erasing"),
                ("QUARANTINED", "/quarantined_bytes"),
                ("LIMITS", "/limits"),
                ("OWNER", "/owner"),
                ("PROBATION", "/probation"),
            ],
        ),
        Command::Vendor(VendorCommand::Scrub { .. }) => super::scrub::table(answer),
        Command::Vendor(VendorCommand::Audits) => Table::rows(
            answer,
            &[
                ("VENDOR", "/vendor"),
                ("NAME", "/name"),
                ("PASSED", "/passed"),
                ("WRONG", "/wrong"),
                ("SLOW", "/slow"),
                ("OFFLINE", "/offline"),
                ("CANNOT TELL", "/cannot_tell"),
                ("LAST AGO s", "/last_ago_s"),
                ("WRONG AGO s", "/last_wrong_ago_s"),
                ("DISTRUSTED", "/distrusted"),
                ("TAKES PART", "/takes_part"),
            ],
        ),
        Command::Vendor(VendorCommand::LocalFat { .. }) => Table::rows(
            answer,
            &[
                ("CHUNK", "/chunk"),
                ("LEASE", "/lease"),
                ("BYTES", "/length"),
                ("PIECES", "/pieces"),
            ],
        ),
        Command::Fat(FatCommand::Copies { .. }) => {
            Table::rows(answer, &[("CHUNK", "/chunk"), ("LEASE", "/lease")])
        }
        Command::Fat(FatCommand::WhatIf(_)) => what_if::table(answer),
        Command::Fat(FatCommand::Why(why)) => why::table(why, answer),
        Command::Class(ClassCommand::List) => Table::rows(
            &answer
                .as_array()
                .into_iter()
                .flatten()
                .map(classes::shown)
                .collect(),
            &[
                ("CLASS", "/name"),
                ("COPIES", "/copies"),
                ("LEAST", "/least"),
                ("ZONES", "/zones"),
                ("DEVICE CLASS", "/device_class"),
                ("MAX PRICE", "/max_price"),
                ("REGIONS", "/regions"),
                ("MAX ms", "/max_latency_ms"),
                ("MIN THERE", "/min_availability"),
                ("MAX PER OWNER", "/max_copies_per_owner"),
                ("PIECES", "/pieces"),
                ("CHUNK", "/chunk_bytes"),
            ],
        ),
        Command::Fat(FatCommand::Show { .. }) => Table::object(answer),
        Command::Fat(FatCommand::Lost) => Table::rows(
            answer,
            &[
                ("BUCKET", "/bucket"),
                ("KEY", "/key"),
                ("VERSION", "/version"),
                ("BYTES", "/length"),
                ("CLASS", "/class"),
                ("WHERE", "/place"),
                ("STATE", "/state"),
            ],
        ),
        Command::Fat(FatCommand::List { .. }) => Table::rows(
            answer,
            &[
                ("BUCKET", "/bucket"),
                ("KEY", "/key"),
                ("VERSION", "/version"),
                ("BYTES", "/length"),
                ("CLASS", "/class"),
                ("WHERE", "/place"),
            ],
        ),
        Command::Reserve(command) => reserve::table(command, answer),
        Command::Lease(LeaseCommand::List) => Table::rows(
            answer,
            &[
                ("LEASE", "/lease"),
                ("SESSION", "/session"),
                ("CLASS", "/class"),
                ("STATE", "/state"),
                ("LEFT ms", "/left_ms"),
                ("VENDORS", "/rows/*/vendor"),
                ("LOCKED", "/rows/*/locked"),
                ("SETTLED", "/rows/*/settled"),
            ],
        ),
        Command::Path { .. } => Table::rows(
            answer,
            &[
                ("VENDOR", "/vendor"),
                ("SCORE", "/score"),
                ("RTT us", "/rtt_us"),
                ("HOPS", "/hops"),
                ("LATENCY us", "/latency_us"),
                ("BYTES/s", "/bytes_per_second"),
                ("FAILURES", "/failure_rate"),
                ("IN FLIGHT", "/in_flight"),
                ("DISCARDED", "/discarded"),
                ("NAME", "/name"),
            ],
        ),
        Command::Settlement(_) => settlement::table(answer),
        Command::Metad(_) => Table::rows(
            answer.get("members").unwrap_or(&Value::Null),
            &[
                ("NODE", "/node"),
                ("ADDRESS", "/address"),
                ("VOTES", "/voter"),
                ("LEADS", "/leads"),
                ("HAS UP TO", "/matched_index"),
                ("SILENT ms", "/silent_ms"),
            ],
        ),
        Command::Kms(_) => encryption::kms_table(answer),
        Command::Kek(_) => encryption::kek_table(answer),
        Command::Upgrade(_) => Table::rows(
            answer.get("members").unwrap_or(&Value::Null),
            &[
                ("NODE", "/node"),
                ("ADDRESS", "/address"),
                ("RELEASE", "/release"),
                ("KNOWS LEVEL", "/format_level"),
            ],
        ),
        Command::Bucket(BucketCommand::List) => Table::rows(
            answer,
            &[
                ("BUCKET", "/name"),
                ("OBJECTS", "/objects"),
                ("VERSIONS", "/versions"),
                ("BYTES", "/bytes"),
                ("UPLOADS", "/uploads"),
                ("PART BYTES", "/part_bytes"),
                ("QUOTA BYTES", "/quota_bytes"),
                ("QUOTA OBJECTS", "/quota_objects"),
            ],
        ),
        Command::Account(command) => accounts::table(command, answer),
        Command::User(UserCommand::List) => Table::rows(
            answer,
            &[("USER", "/user"), ("NAME", "/name"), ("POLICY", "/policy")],
        ),
        Command::Key(KeyCommand::List) => Table::rows(
            answer,
            &[
                ("ACCESS KEY", "/access_key"),
                ("USER", "/user"),
                ("NAME", "/name"),
            ],
        ),
        Command::Apply(_) => apply::table(answer),
        // Its policy is a document: JSON for programs has it.
        Command::Bucket(BucketCommand::Show { .. } | BucketCommand::Quota(_)) => {
            Table::facts(&without(answer, &["policy"]))
        }
        Command::Class(ClassCommand::Set(_) | ClassCommand::Update(_)) => {
            Table::facts(&classes::shown(answer))
        }
        Command::User(UserCommand::Create(_) | UserCommand::Delete { .. } | UserCommand::Policy { .. })
        | Command::Class(ClassCommand::Delete { .. })
        | Command::Invite(_)
        | Command::Repair(_)
        | Command::Rebalance(_)
        | Command::Vendor(
            VendorCommand::Revoke { .. }
            | VendorCommand::Drain { .. }
            | VendorCommand::Cancel { .. }
            | VendorCommand::Maintenance { .. }
            | VendorCommand::Set { .. }
            | VendorCommand::Remove { .. }
            | VendorCommand::CheckEmpty { .. }
            | VendorCommand::ApprovePrice { .. }
            | VendorCommand::PriceApproval { .. }
            | VendorCommand::SetOwner { .. }
            | VendorCommand::Probation { .. }
            | VendorCommand::EraseQuarantined { .. },
        )
        | Command::Key(KeyCommand::Delete { .. }) => Table::facts(answer),
    }
}

/// An object without some of its fields.
fn without(object: &Value, fields: &[&str]) -> Value {
    let kept = object.as_object().into_iter().flatten();
    let kept = kept.filter(|(name, _)| !fields.contains(&name.as_str()));
    Value::Object(kept.map(|(name, value)| (name.clone(), value.clone())).collect())
}
