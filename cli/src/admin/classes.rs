//! `ullage admin class`: manages storage classes, the rules for placing chunks.

use super::class_capacity::capacity_shortfall;
use super::client::{Client, Raw};
use super::doctor::fault::Fault;
use super::off_site::{self, OffSiteFlag};
use super::print::{self, Cell, Printer, Table, ToCell as _};
use super::units::Unit;
use super::vendors::LIST_WITHOUT_PATHS;
use crate::BadConfiguration;
use anyhow::Context as _;
use clap::{Arg, Args};
use std::collections::BTreeSet;
use ullage_admin_api::classes::{self as api, Class, DeleteClass, ListClasses, SetClass, UpdateClass};
use ullage_admin_api::redundancy::Redundancy;
use ullage_admin_api::vendors::Vendor;
use ullage_metad::node::DEFAULT_CLASS;
use ullage_model::fat::class::BUILT_IN;
use ullage_model::fat::rows::majority;
use ullage_model::limits::CHUNK_BYTES_DEFAULT;
use ullage_model::units::{self, parse_bytes};

/// The values of `--clear`, with their names in the admin API.
const CONSTRAINTS: [(&str, &str); 8] = [
    ("write-quorum", "least"),
    ("zones", "zones"),
    ("device-class", "device_class"),
    ("max-price", "max_price"),
    ("regions", "regions"),
    ("max-latency", "max_latency_ms"),
    ("min-availability", "min_availability"),
    ("max-copies-per-owner", "max_copies_per_owner"),
];

#[derive(Debug, Args)]
#[command(mut_arg("copies", |copies| copies.required_unless_present_any(["data_shards", "parity_shards"])))]
pub(super) struct ClassRule {
    /// The name of the class. S3 clients specify it as the storage class.
    name: String,
    #[command(flatten)]
    settings: Settings,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

#[derive(Debug, Args)]
#[command(mut_args(|flag| match flag.get_long() {
    None | Some("clear" | "off-site" | "yes") => flag,
    Some(_) => with_shown_default(flag, "unchanged"),
}))]
pub(super) struct ClassUpdate {
    /// The name of the class.
    name: String,
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    off_site: OffSiteFlag,
    /// Remove these constraints (comma-separated). Clearing `write-quorum` resets it to its default
    /// [default: none].
    #[arg(
        long,
        value_delimiter = ',',
        value_name = "CONSTRAINT",
        value_parser = CONSTRAINTS.map(|(flag, _)| flag)
    )]
    clear: Vec<String>,
}

/// The flags of `class set` and `class update`.
#[derive(Debug, Args)]
struct Settings {
    /// Number of copies of each chunk (replication factor). Each copy is stored on a different vendor. For
    /// erasure coding, use --data-shards and --parity-shards instead [default: none].
    #[arg(long)]
    copies: Option<u32>,
    /// Erasure coding: split each chunk into K data shards, at least 2. Each shard is stored on a different vendor,
    /// and any K shards suffice to read the chunk [default: none].
    #[arg(long, value_name = "K")]
    data_shards: Option<u32>,
    /// Erasure coding: add M parity shards, so that a chunk survives the loss of M vendors. A zone holds at most M
    /// shards of a chunk, unless --zones is 1 [default: none].
    #[arg(long, value_name = "M")]
    parity_shards: Option<u32>,
    /// Write quorum: the number of copies or shards that a write must store to succeed while vendors are offline.
    /// The others are created later. Converting a class resets it [default: a majority of the copies, or K plus half
    /// of M, rounded up].
    #[arg(long, value_name = "COPIES")]
    write_quorum: Option<u32>,
    /// Minimum number of distinct zones that the copies must span [default: 0, or 1 for shards on disks that are
    /// all in one zone].
    #[arg(long)]
    zones: Option<u32>,
    /// Device class on which the copies must be stored [default: any].
    #[arg(long)]
    device_class: Option<String>,
    /// Maximum vendor price per GiB-month, in millionths of the currency [default: no limit].
    #[arg(long, value_name = "MILLIONTHS", value_parser = super::parse_price)]
    max_price: Option<u64>,
    #[command(flatten)]
    bounds: PlacementConstraints,
    /// Minimum number of pieces into which a vendor splits a chunk [default: 1].
    #[arg(long)]
    pieces: Option<u32>,
    /// Plaintext size of a chunk: a multiple of 32 KiB between 1 and 16 MiB [default: 4MiB].
    #[arg(long = "chunk", value_name = "SIZE", value_parser = parse_bytes)]
    chunk_bytes: Option<u64>,
}

impl Settings {
    /// Returns the layout that the flags specify, if any. Fails with `BadConfiguration` if they do not form one.
    fn redundancy(&self) -> Result<Option<Redundancy>, BadConfiguration> {
        Redundancy::from_settings(self.copies, self.data_shards, self.parity_shards).map_err(|error| {
            BadConfiguration(format!(
                "{}\nWhat to do: use either `--copies N` or `--data-shards K --parity-shards M`",
                error.0
            ))
        })
    }
}

/// Constraints on the vendors that may store copies.
#[derive(Debug, Args)]
pub(super) struct PlacementConstraints {
    /// Regions in which copies may be stored (comma-separated). `eu-*` matches every region that starts with
    /// `eu-` [default: any].
    #[arg(long, value_delimiter = ',', value_name = "REGION")]
    pub(super) regions: Vec<String>,
    /// Maximum round-trip time between the writing gateway and a vendor, such as 40ms [default: no limit].
    #[arg(long, value_name = "TIME", value_parser = super::units::duration_ms)]
    pub(super) max_latency: Option<u64>,
    /// Minimum availability of a vendor over the last 7 days, such as 99.9% [default: no minimum].
    #[arg(long, value_name = "SHARE", value_parser = share)]
    pub(super) min_availability: Option<f64>,
    /// Maximum number of copies of a chunk on vendors with the same owner. Vendors without an assigned owner
    /// count as one owner [default: no limit].
    #[arg(long, value_name = "N")]
    pub(super) max_copies_per_owner: Option<u32>,
}

/// Replaces the default in a flag's help. The help of the shared flags shows the defaults of `class set`.
pub(super) fn with_shown_default(flag: Arg, default: &str) -> Arg {
    let help = flag.get_help().map(ToString::to_string).unwrap_or_default();
    let description = help.split(" [default: ").next().unwrap_or_default();
    flag.help(format!("{description} [default: {default}]"))
}

/// Parses a fraction or a percentage into a number from 0 to 1.
fn share(text: &str) -> Result<f64, String> {
    units::parse_share(text).map(units::as_share)
}

impl PlacementConstraints {
    /// Returns `None` without `--regions`, so that the request omits the field.
    fn given_regions(&self) -> Option<Vec<String>> {
        (!self.regions.is_empty()).then(|| self.regions.clone())
    }
}

pub(super) async fn list(client: &Client, out: Printer) -> anyhow::Result<()> {
    let classes = client.call_raw(&ListClasses {}).await?;
    let table = Table::rows::<Class>(
        &classes.typed,
        &[
            ("CLASS", |it| it.name.cell()),
            ("LAYOUT", |it| match it.written_as {
                Some(_) => format!("{} (written as {})", it.redundancy(), it.written_redundancy()).cell(),
                None => it.redundancy().to_string().cell(),
            }),
            ("OVERHEAD", |it| it.written_redundancy().overhead().cell()),
            ("LOSSES SURVIVED", |it| {
                it.written_redundancy().losses_survived().cell()
            }),
            ("WRITE QUORUM", |it| it.least.cell()),
            ("ZONES", |it| it.zones.cell()),
            ("DEVICE CLASS", |it| it.device_class.cell()),
            ("MAX PRICE", |it| it.max_price.cell()),
            ("REGIONS", |it| it.regions.cell()),
            ("MAX LATENCY ms", |it| {
                Cell::with_unit(it.max_latency_ms.map(u64::from), Unit::Milliseconds)
            }),
            ("MIN AVAILABILITY", |it| availability_in_percent(it).cell()),
            ("MAX PER OWNER", |it| it.max_copies_per_owner.cell()),
            ("PIECES", |it| it.pieces.cell()),
            ("CHUNK", |it| units::format_bytes(it.chunk_bytes).cell()),
            ("OFF-SITE", |it| it.off_site.cell()),
        ],
    );
    out.table(&classes.json, &table)
}

pub(super) async fn show(client: &Client, name: &str, out: Printer) -> anyhow::Result<()> {
    let classes = client.call_raw(&ListClasses {}).await?;
    let rows = classes.json.as_array().into_iter().flatten();
    let found = classes
        .typed
        .into_iter()
        .zip(rows)
        .find(|(class, _)| class.name == name);
    let (typed, json) = found.with_context(|| {
        format!("class {name} is not defined\nWhat to do: `ullage admin class list` shows the classes")
    })?;
    let json = json.clone();
    print_class(&Raw { json, typed }, out)
}

/// Creates a class, or sets its layout. The API replaces a rule as a whole, so omitted settings are sent with their stored values.
pub(super) async fn set(client: &Client, rule: &ClassRule, out: Printer) -> anyhow::Result<()> {
    let (settings, constraints) = (&rule.settings, &rule.settings.bounds);
    let redundancy = settings.redundancy()?;
    let classes = client.call(&ListClasses {}).await?;
    if !rule.yes {
        confirm_loss_of_redundancy(client, &classes, &rule.name, redundancy).await?;
    }
    let stored = classes.iter().find(|class| class.name == rule.name);
    // A write quorum that was chosen for one layout has a different meaning in another.
    let same_layout = stored.filter(|class| Some(class.redundancy()) == redundancy);
    let chosen_quorum = same_layout.filter(|class| class.least != class.redundancy().default_write_quorum());
    let stored_zones = stored.map_or(0, |class| class.zones);
    let zones = match settings.zones {
        Some(zones) => zones,
        None if stored_zones == 0 && settings.data_shards.is_some() => {
            default_zones_for_shards(client).await?
        }
        None => stored_zones,
    };
    let body = api::ClassRule {
        copies: settings.copies,
        data_shards: settings.data_shards,
        parity_shards: settings.parity_shards,
        least: settings.write_quorum.or_else(|| Some(chosen_quorum?.least)),
        zones,
        device_class: settings
            .device_class
            .clone()
            .or_else(|| stored?.device_class.clone()),
        max_price: settings.max_price.or_else(|| stored?.max_price),
        pieces: settings.pieces.unwrap_or(stored.map_or(1, |class| class.pieces)),
        chunk_bytes: settings
            .chunk_bytes
            .unwrap_or(stored.map_or(CHUNK_BYTES_DEFAULT, |class| class.chunk_bytes)),
        regions: constraints
            .given_regions()
            .or_else(|| Some(stored?.regions.clone())),
        max_latency_ms: constraints
            .max_latency
            .or_else(|| stored?.max_latency_ms.map(u64::from)),
        min_availability: constraints.min_availability.or_else(|| stored?.min_availability),
        // The gateway keeps this limit unless the request includes it.
        max_copies_per_owner: constraints.max_copies_per_owner.map(Some),
    };
    let name = rule.name.clone();
    let class = client.call_raw(&SetClass { name, body }).await?;
    match stored {
        Some(before) => eprint!("{}", differences(before, &class.typed)),
        None => eprintln!(
            "Created class {}. S3 clients select it by using its name as the storage class.",
            rule.name
        ),
    }
    announce_conversion(&classes, &class.typed);
    warn_about_inline_objects(constraints);
    warn_if_unsatisfiable(client, &class.typed).await;
    print_class(&class, out)
}

/// Lifts the limit of shards per zone in a store whose disks are all in one zone, where it would reject every write.
async fn default_zones_for_shards(client: &Client) -> anyhow::Result<u32> {
    let mut vendors = client.call(&LIST_WITHOUT_PATHS).await?;
    vendors.retain(|vendor| vendor.state != "revoked" && !vendor.off_site);
    let zones: BTreeSet<_> = vendors.iter().map(|it| (&it.region, &it.zone)).collect();
    if zones.len() > 1 || vendors.iter().all(|vendor| vendor.machine.is_none()) {
        return Ok(0);
    }
    eprintln!(
        "Note: all disks are in one zone, so the class gets `--zones 1`. Shards are still spread over machines."
    );
    Ok(1)
}

/// Changes only the settings that were given.
pub(super) async fn update(client: &Client, update: &ClassUpdate, out: Printer) -> anyhow::Result<()> {
    let (settings, constraints) = (&update.settings, &update.settings.bounds);
    let classes = match settings.redundancy()? {
        Some(_) => client.call(&ListClasses {}).await?,
        None => Vec::new(),
    };
    if !update.off_site.yes {
        confirm_loss_of_redundancy(client, &classes, &update.name, settings.redundancy()?).await?;
    }
    if update.off_site.needs_confirmation() {
        off_site::confirm_opt_out(client, &update.name).await?;
    }
    let cleared = CONSTRAINTS
        .into_iter()
        .filter(|(flag, _)| update.clear.iter().any(|given| given == flag));
    let body = api::ClassUpdate {
        copies: settings.copies,
        data_shards: settings.data_shards,
        parity_shards: settings.parity_shards,
        least: settings.write_quorum,
        zones: settings.zones,
        device_class: settings.device_class.clone(),
        max_price: settings.max_price,
        pieces: settings.pieces,
        chunk_bytes: settings.chunk_bytes,
        regions: constraints.given_regions(),
        max_latency_ms: constraints.max_latency,
        min_availability: constraints.min_availability,
        max_copies_per_owner: constraints.max_copies_per_owner,
        off_site: update.off_site.off_site,
        clear: cleared.map(|(_, field)| field.to_owned()).collect(),
    };
    let name = update.name.clone();
    let class = client.call_raw(&UpdateClass { name, body }).await?;
    if update.off_site.off_site == Some(true) {
        off_site::announce_coverage(client).await?;
    }
    let write_quorum = class.typed.least;
    if let (Some(copies), None) = (settings.copies, settings.write_quorum)
        && write_quorum < majority(copies)
    {
        eprintln!(
            "Note: writes still succeed with {write_quorum} of {copies} copies. Use `--clear write-quorum` to require a majority."
        );
    }
    announce_conversion(&classes, &class.typed);
    warn_about_inline_objects(constraints);
    warn_if_unsatisfiable(client, &class.typed).await;
    print_class(&class, out)
}

/// Deletes an unused class. In a large store, the search for its uses takes several requests.
pub(super) async fn delete(client: &Client, name: &str, out: Printer) -> anyhow::Result<()> {
    let request = DeleteClass {
        name: name.to_owned(),
    };
    let deleting = async {
        loop {
            let response = client.call_raw(&request).await?;
            if response.typed.deleted {
                return anyhow::Ok(response.json);
            }
        }
    };
    out.facts(&crate::progress::during("Checking that the class is unused", deleting).await?)
}

/// Returns the layout that the objects of class `name` have now.
fn layout_of(classes: &[Class], name: &str) -> Option<Redundancy> {
    let find = |name: &str| classes.iter().find(|class| class.name == name);
    // Objects of a built-in class follow the default class until it is defined.
    let inherited = || find(DEFAULT_CLASS).filter(|_| BUILT_IN.contains(&name));
    find(name).or_else(inherited).map(Class::redundancy)
}

/// Asks before stored data is reduced to a single copy.
async fn confirm_loss_of_redundancy(
    client: &Client,
    classes: &[Class],
    name: &str,
    new: Option<Redundancy>,
) -> anyhow::Result<()> {
    let old = layout_of(classes, name).filter(|old| old.losses_survived() > 0);
    let Some(old) = old.filter(|_| new == Some(Redundancy::Copies(1))) else {
        return Ok(());
    };
    let vendors = client.call(&LIST_WITHOUT_PATHS).await?;
    if vendors.iter().all(|vendor| vendor.room.used == 0) {
        return Ok(());
    }
    print::confirm(&format!(
        "The objects of class {name} will be reduced from {old} to a single copy. The failure of any one disk then loses data."
    ))
}

/// Reports that existing data will be rewritten, if the layout of `after` differs from the one in `before`.
fn announce_conversion(before: &[Class], after: &Class) {
    let Some(old) = layout_of(before, &after.name) else {
        return;
    };
    let new = after.redundancy();
    if old.needs_conversion_to(new) {
        eprintln!(
            "Note: existing objects of class {} will be converted from {old} to {new} in the background. They \
             stay readable, and `{}` shows the progress.",
            after.name,
            super::suggestion::connect("ullage admin conversion status")
        );
    }
}

/// Returns a line for each setting that `class set` removed, changed or added.
fn differences(before: &Class, after: &Class) -> String {
    let mut lines = String::new();
    let (old, new) = (before.redundancy(), after.redundancy());
    let is_converted = old.needs_conversion_to(new);
    if is_converted {
        lines = format!("Changed the layout from {old} to {new}\n");
    }
    for ((flag, old), (_, new)) in flag_values(before).into_iter().zip(flag_values(after)) {
        let line = match (old, new) {
            (old, new) if old == new || (is_converted && flag == "--copies") => continue,
            (Some(old), None) => format!("Dropped {flag} {old}"),
            (Some(old), Some(new)) => format!("Changed {flag} from {old} to {new}"),
            (None, new) => format!("Added {flag} {}", new.unwrap_or_default()),
        };
        lines.extend([&*crate::escape::line(&line), "\n"]);
    }
    lines
}

/// Returns each flag with the class's value for it, or `None` if the constraint is not set.
fn flag_values(class: &Class) -> [(&'static str, Option<String>); 11] {
    let per_owner = class.max_copies_per_owner.flatten();
    [
        ("--copies", Some(class.copies.to_string())),
        ("--write-quorum", Some(class.least.to_string())),
        ("--zones", (class.zones > 0).then(|| class.zones.to_string())),
        ("--device-class", class.device_class.clone()),
        ("--max-price", class.max_price.map(|price| price.to_string())),
        ("--regions", Some(class.regions.join(","))),
        ("--max-latency", class.max_latency_ms.map(|ms| format!("{ms}ms"))),
        ("--min-availability", availability_in_percent(class)),
        ("--max-copies-per-owner", per_owner.map(|limit| limit.to_string())),
        ("--pieces", Some(class.pieces.to_string())),
        ("--chunk", Some(units::format_bytes(class.chunk_bytes))),
    ]
    .map(|(flag, value)| (flag, value.filter(|value| !value.is_empty())))
}

/// Operators set regions to meet data residency rules, so they need to know which data is exempt.
fn warn_about_inline_objects(constraints: &PlacementConstraints) {
    if !constraints.regions.is_empty() {
        eprintln!(
            "Note: --regions does not apply to the metadata and its backups, which include small (inline) objects. \
             To store new small objects on this class's vendors, set `inline_bytes = 0` on every node and gateway."
        );
    }
}

async fn warn_if_unsatisfiable(client: &Client, class: &Class) {
    // The class has already been saved, so a failure of this advisory check is ignored.
    let Ok(mut vendors) = client.call(&LIST_WITHOUT_PATHS).await else {
        return;
    };
    vendors.retain(|vendor| !vendor.off_site);
    if let Some(warning) = unknown_device_class(class, &vendors) {
        eprintln!("Note: {warning}");
    } else if let Some(Fault { problem, remedy }) = capacity_shortfall(class, &vendors) {
        eprintln!(
            "Note: {problem}. Writes to this class may be rejected until that changes.\nWhat to do: {remedy}"
        );
    }
}

/// Returns a warning if no vendor has the rule's device class, which is often a typo.
fn unknown_device_class(rule: &Class, vendors: &[Vendor]) -> Option<String> {
    let wanted = rule.device_class.as_deref().filter(|class| !class.is_empty())?;
    let vendors = vendors.iter().filter(|vendor| vendor.state != "revoked");
    let devices = vendors.flat_map(|vendor| &vendor.devices);
    let available: BTreeSet<&str> = devices.map(|device| device.class.as_str()).collect();
    if available.is_empty() || available.contains(wanted) {
        return None;
    }
    Some(format!(
        "no vendor has devices of class {wanted}, so writes to class {} will be rejected.\nWhat to do: \
         add such devices, or set --device-class to an existing device class: {}",
        rule.name,
        Vec::from_iter(available).join(", ")
    ))
}

/// Prints every field of a class. The table shows the availability and the chunk size as their flags accept them,
/// and adds the consequences of the layout.
fn print_class(class: &Raw<Class>, out: Printer) -> anyhow::Result<()> {
    let mut facts = class.json.clone();
    for (field, text) in [
        ("min_availability", availability_in_percent(&class.typed)),
        ("chunk_bytes", Some(units::format_bytes(class.typed.chunk_bytes))),
    ] {
        if let Some(fact) = facts.get_mut(field) {
            *fact = text.into();
        }
    }
    if let Some(facts) = facts.as_object_mut() {
        let redundancy = class.typed.written_redundancy();
        if let Some(fact) = facts.get_mut("written_as") {
            *fact = redundancy.to_string().into();
        }
        if class.typed.data_shards.is_some() {
            facts.retain(|field, _| field != "copies");
        }
        facts.insert("storage_overhead".to_owned(), redundancy.overhead().into());
        facts.insert("losses_survived".to_owned(), redundancy.losses_survived().into());
    }
    out.table(&class.json, &Table::facts(&facts))
}

fn availability_in_percent(class: &Class) -> Option<String> {
    let parts = units::parse_share(&class.min_availability?.to_string()).ok()?;
    Some(units::percent(parts))
}
