//! `ullage admin vendor`: what is said of vendors, by their names or numbers.

use super::client::Client;
use anyhow::{Context as _, bail};
use clap::Subcommand;
use serde_json::{Value, json};
use ullage_model::fat::names::{self, Named};
use ullage_model::ids::VendorId;
use ullage_model::units::{in_words, parse_milliseconds};

#[derive(Debug, Subcommand)]
pub(super) enum VendorCommand {
    /// All vendors with their devices and room.
    List {
        /// Those that were removed too. JSON has them always.
        #[arg(long)]
        all: bool,
    },
    /// How often each vendor could prove that it has what it is to have.
    Audits,
    /// Empty a vendor: its copies go to others, and it can be switched off when it has none.
    Drain {
        /// Its name or number, as `vendor list` shows them.
        vendor: String,
        /// Even if a class cannot have all its copies without it.
        #[arg(long)]
        force: bool,
        /// Wait until it is empty, and show how far it is. Ctrl+C ends only the waiting.
        #[arg(long)]
        wait: bool,
    },
    /// Read and verify all copies of a vendor now. Damaged copies are repaired. A scrub that is running starts over.
    Scrub {
        /// Its name or number.
        vendor: String,
        /// Wait until the scrub has ended, and show its progress and result. Ctrl+C ends only the waiting.
        #[arg(long)]
        wait: bool,
    },
    /// Keep a vendor after all: ends its draining and its maintenance.
    Cancel {
        /// Its name or number.
        vendor: String,
    },
    /// Announce that a vendor will be away for a while: its copies are not made again until then.
    Maintenance {
        /// Its name or number.
        vendor: String,
        /// For how long, from now on.
        #[arg(long = "for", value_name = "TIME", value_parser = parse_milliseconds)]
        for_ms: u64,
    },
    /// Change a vendor's settings.
    Set {
        /// Its name or number.
        vendor: String,
        /// How long it may be offline before it is declared lost, such as 14h, or `default` for the cluster's timeout.
        /// Chunks on their last copy do not wait for this, so it helps only classes with three or more copies.
        #[arg(long = "lost-after", value_name = "TIME", value_parser = super::vendor_limits::parse_lost_after)]
        lost_after_ms: u64,
    },
    /// Take out a vendor that never comes back: its copies are made again elsewhere.
    Remove {
        /// Its name or number.
        vendor: String,
        /// Even if it is there and has copies.
        #[arg(long)]
        force: bool,
    },
    /// Shut a vendor out, for good: nothing is stored at it or read from it any more, and its copies are made again
    /// elsewhere. As `remove --force`.
    Revoke {
        /// Its name or number.
        vendor: String,
    },
    /// Let all vendors erase what they keep of the time before a restore or a recovery and the metadata do not know. What a
    /// later backup might still know of is gone then.
    EraseQuarantined {
        /// Do it.
        #[arg(long, required = true)]
        yes: bool,
        /// Even while chunks are lost. Their last copies may be among what is erased.
        #[arg(long)]
        force: bool,
    },
    /// Approve a vendor's price increase: the higher price applies to billing and placement from now on.
    ApprovePrice {
        /// Its name or number.
        vendor: String,
        /// Approve only this price. Required if the vendor has raised its price more than once since the last approval.
        #[arg(long, value_name = "MILLIONTHS", value_parser = super::price)]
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
        /// Its name or number.
        vendor: String,
        /// The owner's name.
        #[arg(required_unless_present = "clear")]
        owner: Option<String>,
        /// Withdraw the assignment.
        #[arg(long, conflicts_with = "owner")]
        clear: bool,
    },
    /// Start or end a vendor's probation. All vendors on probation together hold at most one copy of a chunk.
    Probation {
        /// Its name or number.
        vendor: String,
        /// Start a probation, which ends when the vendor has passed this many more audits.
        #[arg(long, value_name = "N", required_unless_present = "end")]
        audits: Option<u32>,
        /// End the probation now.
        #[arg(long, conflicts_with = "audits")]
        end: bool,
    },
    /// The copies that a vendor says it holds: its local FAT.
    LocalFat {
        /// Its name or number.
        vendor: String,
    },
    /// Ask whether the last of numbered vendors can go: exits with 1 if one called PREFIX and a number from N on holds
    /// anything, and says how to empty it.
    CheckEmpty {
        /// What their names begin with: `store-` for store-0, store-1 and so on.
        prefix: String,
        /// The first of them that is to go.
        #[arg(long, value_name = "N")]
        from: u64,
    },
}

pub(super) async fn ask(client: &Client, command: &VendorCommand) -> anyhow::Result<Value> {
    match command {
        VendorCommand::List { .. } => client.get("/v1/vendors", &[]).await,
        VendorCommand::Audits => client.get("/v1/audits", &[]).await,
        VendorCommand::Revoke { vendor } => {
            let number = number_or_name(client, vendor).await?;
            client
                .post(&format!("/v1/vendors/{number}/revoke"), &json!({}))
                .await
        }
        VendorCommand::Drain { vendor, force, wait } => {
            let began = tell(client, vendor, "drain", &json!({ "forced": force })).await?;
            match wait {
                true => super::drain::wait(client, &began).await,
                false => Ok(began),
            }
        }
        VendorCommand::Scrub { vendor, wait } => {
            let started = tell(client, vendor, "scrub", &json!({})).await?;
            match wait {
                true => super::scrub::wait(client, &started).await,
                false => Ok(started),
            }
        }
        VendorCommand::Cancel { vendor } => tell(client, vendor, "cancel", &json!({})).await,
        VendorCommand::Maintenance { vendor, for_ms } => {
            tell(client, vendor, "maintenance", &json!({ "for_ms": for_ms })).await
        }
        VendorCommand::Set {
            vendor,
            lost_after_ms,
        } => tell(client, vendor, "lost-after", &json!({ "for_ms": lost_after_ms })).await,
        VendorCommand::Remove { vendor, force } => {
            tell(client, vendor, "remove", &json!({ "forced": force })).await
        }
        VendorCommand::EraseQuarantined { force, .. } => {
            let forced = if *force { "true" } else { "false" };
            client.delete_with("/v1/quarantine", &[("forced", forced)]).await
        }
        VendorCommand::ApprovePrice { vendor, price } => {
            tell(client, vendor, "approve-price", &json!({ "price": price })).await
        }
        VendorCommand::SetOwner { vendor, owner, .. } => {
            tell(client, vendor, "owner", &json!({ "owner": owner })).await
        }
        VendorCommand::Probation { vendor, audits, .. } => {
            tell(client, vendor, "probation", &json!({ "audits": audits })).await
        }
        VendorCommand::PriceApproval { mode: None } => client.get("/v1/price-approval", &[]).await,
        VendorCommand::PriceApproval { mode: Some(mode) } => {
            client
                .put("/v1/price-approval", &json!({ "required": mode == "required" }))
                .await
        }
        VendorCommand::LocalFat { vendor } => {
            let number = number_or_name(client, vendor).await?;
            client
                .pages(&format!("/v1/vendors/{number}/copies"), &[], "copies")
                .await
        }
        VendorCommand::CheckEmpty { prefix, from } => {
            check_empty(&client.get("/v1/vendors", &[]).await?, prefix, *from)
        }
    }
}

/// Says `word` of the vendor of this name or number.
async fn tell(client: &Client, vendor: &str, word: &str, terms: &Value) -> anyhow::Result<Value> {
    let vendors = client.get("/v1/vendors", &[]).await?;
    let number = find(&vendors, vendor).with_context(|| unknown(vendor))?;
    client.post(&format!("/v1/vendors/{number}/{word}"), terms).await
}

fn unknown(vendor: &str) -> String {
    format!("there is no vendor {vendor}: see `ullage admin vendor list --all`")
}

/// The number of the vendor of this number or name, for commands that took numbers alone once: a number means what it
/// meant then, whatever others are called.
///
/// # Errors
/// When there is none, or the gateway does not answer.
pub(super) async fn number_or_name(client: &Client, vendor: &str) -> anyhow::Result<u64> {
    let vendors = client.get("/v1/vendors", &[]).await?;
    by_number(&vendors, vendor)
        .or_else(|| find(&vendors, vendor))
        .with_context(|| unknown(vendor))
}

fn by_number(vendors: &Value, asked: &str) -> Option<u64> {
    names::by_number(named(vendors), asked).map(|vendor| vendor.0)
}

/// Who has the name now, else who has the number, else who had the name last.
fn find(vendors: &Value, vendor: &str) -> Option<u64> {
    names::find(named(vendors), vendor).map(|vendor| vendor.0)
}

fn named(vendors: &Value) -> impl Iterator<Item = Named<'_>> + Clone {
    let rows = vendors.as_array().map(Vec::as_slice).unwrap_or_default();
    rows.iter().filter_map(|row| {
        Some(Named {
            vendor: VendorId(row["vendor"].as_u64()?),
            name: row["name"].as_str()?,
            is_removed: is_removed(row),
        })
    })
}

fn is_removed(row: &Value) -> bool {
    row["state"] == "revoked"
}

/// Refuses if a vendor whose name is `prefix` and a number from `from` on holds something.
fn check_empty(vendors: &Value, prefix: &str, from: u64) -> anyhow::Result<Value> {
    let rows = vendors.as_array().map(Vec::as_slice).unwrap_or_default();
    let (mut empty, mut full) = (Vec::new(), Vec::new());
    for row in rows.iter().filter(|row| !is_removed(row)) {
        let name = row["name"].as_str().unwrap_or_default();
        let digits = name.strip_prefix(prefix).unwrap_or_default();
        let is_meant = digits.bytes().all(|digit| digit.is_ascii_digit())
            && digits.parse::<u64>().is_ok_and(|number| number >= from);
        if !is_meant {
            continue;
        }
        let room = |state: &str| row["room"][state].as_u64().unwrap_or_default();
        match (room("used"), room("leased")) {
            (0, 0) => empty.push(name),
            (0, _) => full.push((name, "is empty, but gateways may still store there".to_owned())),
            (used, _) => full.push((name, format!("holds {}", in_words(used)))),
        }
    }
    if full.is_empty() {
        return Ok(json!({ "empty": true, "vendors": empty }));
    }
    let lines: Vec<String> = full
        .iter()
        .map(|(name, why)| format!("{name} {why}:\n    ullage admin vendor drain {name}"))
        .collect();
    bail!(
        "not all of them are empty. Have their copies moved, wait until `ullage admin vendor list` shows nothing used or \
         leased, and ask again.\n{}",
        lines.join("\n")
    )
}

/// The list as people read it: removed vendors only if `all` are asked for.
pub(super) fn shown(vendors: &Value, all: bool) -> Value {
    let rows = vendors.as_array().map(Vec::as_slice).unwrap_or_default();
    let rows = rows.iter().filter(|row| all || !is_removed(row));
    let in_table = |row: &Value| {
        let mut row = row.clone();
        if row["unreachable"] == true {
            row["state"] = json!("unreachable");
        }
        if !row["leaving"].is_null() {
            row["plan"] = json!("stopping");
        }
        if let Some(requested) = row["requested_price"].as_u64() {
            row["price"] = json!(format!("{} (requests {requested})", row["price"]));
        } else if let Some(previous) = row["previous_price"].as_u64() {
            row["price"] = json!(format!("{} (was {previous})", row["price"]));
        }
        if let Some(owner) = row["owner"].as_str().filter(|owner| !owner.is_empty()) {
            let source = if row["owner_assigned"] == true {
                "assigned"
            } else {
                "claimed"
            };
            row["owner"] = json!(format!("{owner} ({source})"));
        }
        if row["probation"].is_object() {
            let (passed, required) = (&row["probation"]["passed"], &row["probation"]["required"]);
            row["probation"] = json!(format!("{passed}/{required}"));
        }
        row["limits"] = json!(super::vendor_limits::in_table(&row));
        row
    };
    rows.map(in_table).collect()
}

#[cfg(test)]
mod tests {
    use super::{by_number, check_empty, find, shown};
    use serde_json::{Value, json};

    fn vendor(number: u64, name: &str, state: &str, used: u64, leased: u64) -> Value {
        let room = json!({ "free": 3_u64 << 30, "leased": leased, "used": used, "erasing": 0 });
        json!({ "vendor": number, "name": name, "state": state, "plan": "stay", "leaving": null, "room": room })
    }

    #[test]
    fn a_name_means_the_vendor_that_has_it_now() {
        let vendors = json!([
            vendor(1, "a", "revoked", 0, 0),
            vendor(2, "a", "alive", 0, 0),
            vendor(3, "b", "revoked", 0, 0),
            vendor(4, "b", "revoked", 0, 0),
            vendor(5, "1", "alive", 0, 0),
        ]);
        for (asked, number) in [("a", 2), ("2", 2), ("3", 3), ("b", 4), ("1", 5)] {
            assert_eq!(find(&vendors, asked), Some(number), "{asked}");
        }
        assert_eq!(find(&vendors, "c"), None);
        assert_eq!(by_number(&vendors, "1"), Some(1));
        assert_eq!((by_number(&vendors, "9"), by_number(&vendors, "a")), (None, None));
    }

    #[test]
    fn only_what_is_to_go_has_to_be_empty() -> anyhow::Result<()> {
        let mut vendors = vec![
            vendor(1, "v-0", "alive", 7, 7),
            vendor(2, "v-1", "alive", 7, 0),
            vendor(3, "v-2", "alive", 0, 0),
            vendor(4, "v-3", "revoked", 7, 0),
            vendor(5, "v-+9", "alive", 7, 0),
            vendor(6, "v-x9", "alive", 7, 0),
            vendor(7, "v-", "alive", 7, 0),
        ];
        let checked = check_empty(&Value::from(vendors.clone()), "v-", 2)?;
        assert_eq!(checked["vendors"], json!(["v-2"]));
        check_empty(&Value::from(vendors.clone()), "w-", 0)?;
        let refused = check_empty(&Value::from(vendors.clone()), "v-", 1);
        let refused = refused.expect_err("v-1 has copies").to_string();
        assert!(
            refused.contains("vendor drain v-1") && !refused.contains("v-0"),
            "{refused}"
        );
        vendors[2] = vendor(3, "v-2", "alive", 0, 5);
        let refused = check_empty(&Value::from(vendors), "v-", 2);
        assert!(refused.is_err_and(|error| error.to_string().contains("v-2 is empty, but")));
        Ok(())
    }

    #[test]
    fn the_table_leaves_out_removed_vendors() {
        let mut leaving = vendor(2, "b", "alive", 5 << 20, 0);
        leaving["leaving"] = json!("it may end now");
        let vendors = json!([vendor(1, "a", "revoked", 0, 0), leaving]);
        let table = shown(&vendors, false);
        assert_eq!(table.as_array().map(Vec::len), Some(1));
        assert_eq!(table[0]["plan"], "stopping");
        assert_eq!(shown(&vendors, true).as_array().map(Vec::len), Some(2));
    }
}
