//! `ullage admin vendor`: inspects and manages vendors, which are selected by name, number or `id:NUMBER`.

use super::client::Client;
use super::print::{self, Cell, Printer, Table, ToCell as _};
use super::units::{Unit, duration_ms};
use super::{drain, scrub, vendor_limits};
use anyhow::{Context as _, bail};
use clap::Subcommand;
use serde_json::{Value, json};
use ullage_admin_api::backups::EndQuarantine;
use ullage_admin_api::fat::{ListLocalCopies, LocalCopy};
use ullage_admin_api::off_site::{OffSiteRole, SetOffSiteRole};
use ullage_admin_api::prices::{
    Approval, ApprovePrice, GetPriceApproval, NewPriceApproval, SetPriceApproval,
};
use ullage_admin_api::repair::{
    CancelVendorPlan, DrainVendor, RemoveVendor, SetLostAfter, StartMaintenance, VendorPlanOptions,
};
use ullage_admin_api::trust::{ListAudits, NewOwner, NewProbation, SetOwner, SetProbation, VendorAudits};
use ullage_admin_api::vendors::{ListVendors, RevokeVendor, Vendor};
use ullage_model::fat::names::{self, VendorIdentifiers};
use ullage_model::ids::VendorId;
use ullage_model::units::format_bytes;

const FORCED_REMOVAL_WARNING: &str =
    "The vendor can never return, and objects that cannot be read without its copies will be lost.";

/// Lists the vendors without a call to each of them.
pub(super) const LIST_WITHOUT_PATHS: ListVendors = ListVendors {
    device_paths: Some(false),
};

#[derive(Debug, Subcommand)]
pub(super) enum VendorCommand {
    /// List vendors with their devices and space.
    List {
        /// Include removed vendors. JSON output always includes them.
        #[arg(long)]
        all: bool,
        /// Query every vendor for the paths of its devices, which JSON output includes [default: true with up to
        /// 4,096 vendors].
        #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
        device_paths: Option<bool>,
    },
    /// Show each vendor's storage audit results.
    Audits,
    /// Move all copies off a vendor. It can be shut down once it is empty.
    Drain {
        /// The vendor's name or number, as shown by `vendor list`.
        vendor: String,
        /// Drain the vendor even if a class cannot keep its full number of copies without it.
        #[arg(long)]
        force: bool,
        /// Wait until the vendor is empty, and show progress. Ctrl+C stops waiting, but the drain continues.
        #[arg(long)]
        wait: bool,
    },
    /// Read and verify all of a vendor's copies now. Damaged copies are repaired. A scrub that is already
    /// running starts over.
    Scrub {
        /// The vendor's name or number, or a machine's name for all of its disks.
        vendor: String,
        /// Wait until the scrub finishes, and show its progress and result. Ctrl+C stops waiting, but the
        /// scrub continues.
        #[arg(long)]
        wait: bool,
    },
    /// Cancel a vendor's drain or maintenance.
    Cancel {
        /// The vendor's name or number.
        vendor: String,
    },
    /// Announce planned downtime for a vendor. Its chunks are not re-replicated during that time.
    Maintenance {
        /// The vendor's name or number.
        vendor: String,
        /// Duration of the maintenance, counted from now.
        #[arg(long = "for", value_name = "TIME", value_parser = duration_ms)]
        for_ms: u64,
    },
    /// Change a vendor's settings.
    Set {
        /// The vendor's name or number.
        vendor: String,
        /// How long the vendor may be offline before it is declared lost, such as 14h, or `default` for the
        /// cluster's timeout. Chunks on their last copy do not wait for this, so it helps only classes with
        /// three or more copies [default: unchanged].
        #[arg(long = "lost-after", value_name = "TIME", value_parser = vendor_limits::parse_lost_after, required_unless_present = "off_site")]
        lost_after_ms: Option<u64>,
        #[command(flatten)]
        off_site: super::off_site::OffSiteFlag,
    },
    /// Permanently remove a vendor that will not return. Its chunks are re-replicated to other vendors.
    Remove {
        /// The vendor's name or number.
        vendor: String,
        /// Remove the vendor even if it is online and stores copies, has the only readable copy of a chunk, or
        /// may have quarantined copies.
        #[arg(long)]
        force: bool,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Permanently revoke a vendor: nothing more is written to it or read from it, and its chunks are
    /// re-replicated to other vendors. Equivalent to `remove --force`.
    Revoke {
        /// The vendor's name or number.
        vendor: String,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Delete the quarantined copies on all vendors: copies that have not been in the metadata since a restore,
    /// rollback or crash. Data that a newer backup might still refer to is then lost.
    DeleteQuarantined {
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
        /// Delete them even while chunks are lost, or vendors have not checked their copies since the restore. The
        /// last copies of some chunks may be among the deleted ones.
        #[arg(long)]
        force: bool,
    },
    /// Approve a vendor's price increase: the higher price applies to billing and placement from now on.
    ApprovePrice {
        /// The vendor's name or number.
        vendor: String,
        /// Approve only this price. Required if the vendor has raised its price more than once since the last
        /// approval [default: the price that the vendor requests].
        #[arg(long, value_name = "MILLIONTHS", value_parser = super::parse_price)]
        price: Option<u64>,
    },
    /// Show or configure whether price increases wait for `approve-price`.
    PriceApproval {
        /// `required`: increases wait for approval. `automatic`: they apply at once, and are reported.
        #[arg(value_parser = ["required", "automatic"])]
        mode: Option<String>,
    },
    /// Assign a vendor's owner. It overrides the vendor's own claim, and copies move if a class limits copies per owner.
    SetOwner {
        /// The vendor's name or number.
        vendor: String,
        /// The owner's name.
        #[arg(required_unless_present = "clear")]
        owner: Option<String>,
        /// Remove the assignment.
        #[arg(long, conflicts_with = "owner")]
        clear: bool,
    },
    /// Start or end a vendor's probation. All vendors on probation together hold at most one copy of a chunk.
    Probation {
        /// The vendor's name or number.
        vendor: String,
        /// Start a probation, which ends when the vendor has passed this many more audits. Required unless
        /// --end is given.
        #[arg(long, value_name = "N", required_unless_present = "end")]
        audits: Option<u32>,
        /// End the probation now.
        #[arg(long, conflicts_with = "audits")]
        end: bool,
    },
    /// List the copies that a vendor reports in its local FAT.
    LocalFat {
        /// The vendor's name or number.
        vendor: String,
    },
    /// Check that the highest-numbered vendors are empty before scaling down. Exits with status 1, and shows
    /// how to drain them, if any vendor named PREFIX followed by a number of at least N stores data.
    CheckEmpty {
        /// The prefix of the vendors' or machines' names: `store-` for store-0, store-1 and so on.
        prefix: String,
        /// The lowest number that will be removed.
        #[arg(long, value_name = "N")]
        from: u64,
    },
}

pub(super) async fn run(client: &Client, command: &VendorCommand, out: Printer) -> anyhow::Result<()> {
    let forced = |forced: bool| VendorPlanOptions { forced, for_ms: None };
    let for_duration = |ms: u64| VendorPlanOptions {
        forced: false,
        for_ms: Some(ms),
    };
    let facts = match command {
        VendorCommand::List { all, device_paths } => {
            let device_paths = *device_paths;
            let vendors = client.call_raw(&ListVendors { device_paths }).await?;
            return out.in_units().table(&vendors.json, &table(&vendors.typed, *all));
        }
        VendorCommand::Audits => {
            let audits = client.call_raw(&ListAudits {}).await?;
            return out.table(&audits.json, &audits_table(&audits.typed));
        }
        VendorCommand::LocalFat { vendor } => {
            let vendor = number_or_name(client, vendor).await?;
            let copies = client.pages(ListLocalCopies { vendor, after: None }).await?;
            return out.table(&copies.json, &copies_table(&copies.typed));
        }
        VendorCommand::Scrub { vendor, wait } => {
            let mut vendors = client.call(&LIST_WITHOUT_PATHS).await?;
            let found = names::find(name_entries(&vendors), vendor);
            if let Some(vendor) = found {
                return scrub::run(client, vendor, *wait, out).await;
            }
            vendors.retain(|row| !is_removed(row) && row.machine.as_ref() == Some(vendor));
            if vendors.is_empty() {
                bail!(not_found_message(vendor));
            }
            return scrub::run_on_disks(client, &vendors, *wait, out).await;
        }
        VendorCommand::Revoke { vendor, yes } => {
            let vendor = number_or_name(client, vendor).await?;
            if !yes {
                confirm_removal(client, vendor, true).await?;
            }
            client.call_raw(&RevokeVendor { vendor }).await?.json
        }
        VendorCommand::Drain { vendor, force, wait } => {
            let (vendor, body) = (name_or_number(client, vendor).await?, forced(*force));
            let started = client.call_raw(&DrainVendor { vendor, body }).await?;
            match wait {
                true => drain::wait(client, &started.typed).await?.json,
                false => started.json,
            }
        }
        VendorCommand::Cancel { vendor } => {
            let (vendor, body) = (
                name_or_number(client, vendor).await?,
                VendorPlanOptions::default(),
            );
            client.call_raw(&CancelVendorPlan { vendor, body }).await?.json
        }
        VendorCommand::Maintenance { vendor, for_ms } => {
            let (vendor, body) = (name_or_number(client, vendor).await?, for_duration(*for_ms));
            client.call_raw(&StartMaintenance { vendor, body }).await?.json
        }
        VendorCommand::Set {
            vendor,
            lost_after_ms,
            off_site,
        } => {
            let vendor = name_or_number(client, vendor).await?;
            if off_site.needs_confirmation()
                && let Some(loss) = super::off_site::loss_without(client, vendor).await?
            {
                print::confirm(&loss)?;
            }
            let mut facts = serde_json::Value::Null;
            if let Some(off_site) = off_site.off_site {
                let body = OffSiteRole { off_site };
                client.call(&SetOffSiteRole { vendor, body }).await?;
                facts = serde_json::json!({"vendor": vendor.0, "off_site": off_site});
            }
            match lost_after_ms.map(for_duration) {
                Some(body) => client.call_raw(&SetLostAfter { vendor, body }).await?.json,
                None => facts,
            }
        }
        VendorCommand::Remove { vendor, force, yes } => {
            let (vendor, body) = (name_or_number(client, vendor).await?, forced(*force));
            if !yes {
                confirm_removal(client, vendor, *force).await?;
            }
            client.call_raw(&RemoveVendor { vendor, body }).await?.json
        }
        VendorCommand::DeleteQuarantined { force, yes } => {
            if !yes {
                print::confirm(
                    "The quarantined copies will be erased, and a newer backup can then no longer restore their objects.",
                )?;
            }
            let facts = client.call_raw(&EndQuarantine { forced: *force }).await?.json;
            let note = "The quarantined copies are being deleted in the background. `ullage admin status --all` shows what remains.\n";
            return out.report(&facts, "", &Table::facts(&facts), note);
        }
        VendorCommand::ApprovePrice { vendor, price } => {
            let vendor = name_or_number(client, vendor).await?;
            let body = Approval { price: *price };
            client.call_raw(&ApprovePrice { vendor, body }).await?.json
        }
        VendorCommand::SetOwner { vendor, owner, .. } => {
            let vendor = name_or_number(client, vendor).await?;
            let body = NewOwner { owner: owner.clone() };
            client.call_raw(&SetOwner { vendor, body }).await?.json
        }
        VendorCommand::Probation { vendor, audits, .. } => {
            let vendor = name_or_number(client, vendor).await?;
            let body = NewProbation { audits: *audits };
            client.call_raw(&SetProbation { vendor, body }).await?.json
        }
        VendorCommand::PriceApproval { mode: None } => client.call_raw(&GetPriceApproval {}).await?.json,
        VendorCommand::PriceApproval { mode: Some(mode) } => {
            let required = mode == "required";
            let body = NewPriceApproval { required };
            client.call_raw(&SetPriceApproval { body }).await?.json
        }
        VendorCommand::CheckEmpty { prefix, from } => {
            let checked = check_empty(&client.call(&LIST_WITHOUT_PATHS).await?, prefix, *from)?;
            drain::check_backup_remains(client, &checked["vendors"]).await?;
            checked
        }
    };
    out.facts(&facts)
}

/// Asks before a removal that is forced, or that the off-site copy would suffer from.
async fn confirm_removal(client: &Client, vendor: VendorId, is_forced: bool) -> anyhow::Result<()> {
    let off_site_loss = super::off_site::loss_without(client, vendor).await?;
    let forced_loss = is_forced.then_some(FORCED_REMOVAL_WARNING);
    let losses = Vec::from_iter(off_site_loss.as_deref().into_iter().chain(forced_loss));
    match losses.is_empty() {
        true => Ok(()),
        false => print::confirm(&losses.join(" ")),
    }
}

/// Returns the ID of the vendor with this name or, if there is none, with this number.
async fn name_or_number(client: &Client, vendor: &str) -> anyhow::Result<VendorId> {
    let vendors = client.call(&LIST_WITHOUT_PATHS).await?;
    names::find(name_entries(&vendors), vendor).with_context(|| not_found_message(vendor))
}

fn not_found_message(vendor: &str) -> String {
    format!("there is no vendor {vendor}: see `ullage admin vendor list --all`")
}

/// Returns the ID of the vendor with this number or, if there is none, with this name. The number takes
/// precedence for compatibility with scripts that pass numbers, even if another vendor has that number as its
/// name.
///
/// # Errors
/// No vendor matches, or the request to the gateway fails.
pub(super) async fn number_or_name(client: &Client, vendor: &str) -> anyhow::Result<VendorId> {
    let vendors = client.call(&LIST_WITHOUT_PATHS).await?;
    names::by_number(name_entries(&vendors), vendor)
        .or_else(|| names::find(name_entries(&vendors), vendor))
        .with_context(|| not_found_message(vendor))
}

fn name_entries(vendors: &[Vendor]) -> impl Iterator<Item = VendorIdentifiers<'_>> + Clone {
    vendors.iter().map(|row| VendorIdentifiers {
        vendor: VendorId(row.vendor),
        name: &row.name,
        is_removed: is_removed(row),
    })
}

fn is_removed(row: &Vendor) -> bool {
    row.state == "revoked"
}

/// Fails if a vendor whose name is `prefix` followed by a number of at least `from` has used or leased space.
fn check_empty(vendors: &[Vendor], prefix: &str, from: u64) -> anyhow::Result<Value> {
    let (mut empty, mut not_empty) = (Vec::new(), Vec::new());
    for row in vendors.iter().filter(|row| !is_removed(row)) {
        let name = row.name.as_str();
        let digits = row
            .machine
            .as_deref()
            .unwrap_or(name)
            .strip_prefix(prefix)
            .unwrap_or_default();
        let is_selected = digits.bytes().all(|digit| digit.is_ascii_digit())
            && digits.parse::<u64>().is_ok_and(|number| number >= from);
        if !is_selected {
            continue;
        }
        match (row.room.used, row.room.leased) {
            (0, 0) => empty.push(name),
            (0, _) => not_empty.push((row, "is empty, but gateways may still write to it".to_owned())),
            (used, _) => not_empty.push((row, format!("stores {}", format_bytes(used)))),
        }
    }
    if not_empty.is_empty() {
        return Ok(json!({ "empty": true, "vendors": empty }));
    }
    let lines: Vec<String> = not_empty
        .iter()
        .map(|(row, reason)| {
            let argument = names::argument(VendorId(row.vendor), &row.name);
            format!("{} {reason}:\n    ullage admin vendor drain {argument}", row.name)
        })
        .collect();
    bail!(
        "some of these vendors are not empty. Drain them, wait until `ullage admin vendor list` shows \
         no used or leased space, and run this command again.\n{}",
        lines.join("\n")
    )
}

/// Returns the table of `vendor list`. Removed vendors are included only with `all`.
fn table(vendors: &[Vendor], all: bool) -> Table {
    Table::rows(
        &Vec::from_iter(vendors.iter().filter(|row| all || !is_removed(row))),
        &[
            ("VENDOR", |row| row.vendor.cell()),
            ("NAME", |row| row.name.cell()),
            ("STATE", |row| match row.unreachable {
                true => "unreachable".cell(),
                false => row.state.cell(),
            }),
            ("PLAN", |row| match row.leaving {
                Some(_) => "stopping".cell(),
                None => Cell::term("plan", &row.plan),
            }),
            ("ADDRESS", |row| row.address.cell()),
            ("REGION", |row| row.region.cell()),
            ("ZONE", |row| row.zone.cell()),
            ("PRICE", |row| price(row).cell()),
            ("DEVICES", |row| {
                Cell::joined(
                    row.devices
                        .iter()
                        .map(|device| Cell::term("state", &device.state)),
                )
            }),
            ("FREE", |row| Cell::bytes(row.room.free)),
            ("RESERVED", |row| Cell::bytes(row.room.reserved)),
            ("LEASED", |row| Cell::bytes(row.room.leased)),
            ("USED", |row| Cell::bytes(row.room.used)),
            ("DELETING", |row| Cell::bytes(row.room.erasing)),
            ("QUARANTINED", |row| Cell::bytes(row.quarantined_bytes)),
            ("LIMITS", |row| vendor_limits::in_table(row).cell()),
            ("OWNER", |row| owner(row).cell()),
            ("PROBATION", |row| probation(row).cell()),
        ],
    )
}

fn price(row: &Vendor) -> String {
    match (row.requested_price, row.previous_price) {
        (Some(requested), _) => format!("{} (requests {requested})", row.price),
        (None, Some(previous)) => format!("{} (was {previous})", row.price),
        (None, None) => row.price.to_string(),
    }
}

fn owner(row: &Vendor) -> Option<String> {
    let source = if row.owner_assigned { "assigned" } else { "claimed" };
    (!row.owner.is_empty()).then(|| format!("{} ({source})", row.owner))
}

fn probation(row: &Vendor) -> Option<String> {
    let probation = row.probation.as_ref()?;
    Some(format!("{}/{}", probation.passed, probation.required))
}

fn audits_table(audits: &[VendorAudits]) -> Table {
    Table::rows(
        audits,
        &[
            ("VENDOR", |row| row.vendor.cell()),
            ("NAME", |row| row.name.cell()),
            ("PASSED", |row| row.passed.cell()),
            ("WRONG", |row| row.wrong.cell()),
            ("SLOW", |row| row.slow.cell()),
            ("OFFLINE", |row| row.offline.cell()),
            ("INCONCLUSIVE", |row| row.cannot_tell.cell()),
            ("SINCE LAST AUDIT s", |row| {
                Cell::with_unit(row.last_ago_s, Unit::Seconds)
            }),
            ("SINCE LAST WRONG s", |row| {
                Cell::with_unit(row.last_wrong_ago_s, Unit::Seconds)
            }),
            ("DISTRUSTED", |row| row.distrusted.cell()),
        ],
    )
}

fn copies_table(copies: &[LocalCopy]) -> Table {
    Table::rows(
        copies,
        &[
            ("CHUNK", |copy| copy.chunk.cell()),
            ("LEASE", |copy| copy.lease.cell()),
            ("BYTES", |copy| Cell::bytes(copy.length)),
            ("PIECES", |copy| copy.pieces.cell()),
        ],
    )
}

#[cfg(test)]
mod tests {
    use super::{check_empty, name_entries, table};
    use crate::admin::client::decoded;
    use crate::admin::print::Numbers;
    use serde_json::json;
    use ullage_admin_api::vendors::{ListVendors, Vendor};
    use ullage_model::fat::names;

    fn vendor(number: u64, name: &str, state: &str, used: u64, leased: u64) -> Vendor {
        let space = json!({ "free": 3_u64 << 30, "leased": leased, "used": used, "erasing": 0 });
        let vendor = json!({ "vendor": number, "name": name, "state": state, "plan": "stay", "leaving": null, "room": space });
        decoded::<ListVendors>(json!([vendor])).typed.remove(0)
    }

    #[test]
    fn name_resolves_to_the_vendor_that_currently_has_it() {
        let vendors = [
            vendor(1, "a", "revoked", 0, 0),
            vendor(2, "a", "alive", 0, 0),
            vendor(3, "b", "revoked", 0, 0),
            vendor(4, "b", "revoked", 0, 0),
            vendor(5, "1", "alive", 0, 0),
        ];
        let find = |query: &str| names::find(name_entries(&vendors), query).map(|vendor| vendor.0);
        let by_number = |query: &str| names::by_number(name_entries(&vendors), query).map(|vendor| vendor.0);
        for (query, number) in [("a", 2), ("2", 2), ("3", 3), ("b", 4), ("1", 5)] {
            assert_eq!(find(query), Some(number), "{query}");
        }
        assert_eq!(find("c"), None);
        assert_eq!(by_number("1"), Some(1));
        assert_eq!((by_number("9"), by_number("a")), (None, None));
    }

    #[test]
    fn check_empty_considers_only_the_selected_vendors() -> anyhow::Result<()> {
        let mut vendors = [
            vendor(1, "v-0", "alive", 7, 7),
            vendor(2, "v-1", "alive", 7, 0),
            vendor(3, "v-2", "alive", 0, 0),
            vendor(4, "v-3", "revoked", 7, 0),
            vendor(5, "v-+9", "alive", 7, 0),
            vendor(6, "v-x9", "alive", 7, 0),
            vendor(7, "v-", "alive", 7, 0),
        ];
        let checked = check_empty(&vendors, "v-", 2)?;
        assert_eq!(checked["vendors"], json!(["v-2"]));
        check_empty(&vendors, "w-", 0)?;
        let result = check_empty(&vendors, "v-", 1);
        let result = result.expect_err("v-1 has copies").to_string();
        assert!(
            result.contains("vendor drain v-1") && !result.contains("v-0"),
            "{result}"
        );
        vendors[2] = vendor(3, "v-2:/a@12ab", "alive", 7, 0);
        vendors[2].machine = Some("v-2".to_owned());
        assert!(
            check_empty(&vendors, "v-", 2)
                .is_err_and(|error| error.to_string().contains("drain v-2:/a@12ab"))
        );
        vendors[2] = vendor(3, "v-2", "alive", 0, 5);
        let result = check_empty(&vendors, "v-", 2);
        assert!(result.is_err_and(|error| error.to_string().contains("v-2 is empty, but")));
        Ok(())
    }

    #[test]
    fn table_omits_removed_vendors_by_default() {
        let mut leaving = vendor(2, "b", "alive", 5 << 20, 0);
        leaving.leaving = Some("approved by the leader".to_owned());
        let vendors = [vendor(1, "a", "revoked", 0, 0), leaving];
        let text = table(&vendors, false).to_text(Numbers::Exact);
        let rows = text.lines().skip(1);
        let plans = Vec::from_iter(rows.map(|row| row.split_whitespace().nth(3)));
        assert_eq!(plans, [Some("stopping")], "{text}");
        let text = table(&vendors, true).to_text(Numbers::Exact);
        assert_eq!(text.lines().skip(1).count(), 2, "{text}");
    }
}
