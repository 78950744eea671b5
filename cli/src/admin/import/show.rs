//! Prints imports, their passes and their problems.

use crate::admin::client::{Client, Raw};
use crate::admin::print::{self, Cell, Printer, Table, ToCell as _};
use crate::admin::units::Unit;
use crate::escape;
use ullage_admin_api::imports::{Import, ImportPass, ImportProblem, ListImportProblems, ListImports};
use ullage_model::units::{count, format_bytes};

/// How many problems are shown with the state of an import.
const PROBLEMS_SHOWN: usize = 20;

pub(super) async fn all(client: &Client, out: Printer) -> anyhow::Result<()> {
    let imports = client.call_raw(&ListImports {}).await?;
    let table = Table::rows::<Import>(
        &imports.typed,
        &[
            ("NAME", |it| it.name.cell()),
            ("SOURCE", |it| it.url.cell()),
            ("STATE", |it| it.state.cell()),
            ("PROBLEMS", |it| latest(it).map(|pass| pass.problems).cell()),
            ("PROGRESS", |it| progress(it).cell()),
        ],
    );
    out.table(&imports.json, &table)
}

pub(super) async fn one(client: &Client, raw: &Raw<Import>, out: Printer) -> anyhow::Result<()> {
    if out.is_json() {
        return print::json(&raw.json);
    }
    let import @ Import { name, url, state, .. } = &raw.typed;
    let mut above = vec![format!(
        "Import {name} from {url} is {state}: {}.",
        progress(import)
    )];
    if let Some(limit) = import.limit_bytes_per_second.filter(|_| import.read_only) {
        above.push(format!(
            "It is limited to {}.",
            Unit::BytesPerSecond.format(limit)
        ));
    }
    above.push(match import.read_only {
        true if import.restored => format!(
            "Its buckets are read-only, and this store was restored during the import. Unless the source is still intact, \
             run `ullage admin import cancel {name}`, which keeps what was copied."
        ),
        true => format!("Its buckets are read-only until `ullage admin import finish {name}`."),
        false => "Its buckets accept writes.".to_owned(),
    });
    let mut below = String::new();
    if let Some(pass) = latest(import).filter(|pass| pass.problems > 0) {
        let request = ListImportProblems {
            name: name.clone(),
            pass: None,
            warnings: false,
            after: None,
        };
        let mut problems = client.call(&request).await?.problems;
        problems.truncate(PROBLEMS_SHOWN);
        below = format!(
            "\nProblems of pass {}:\n{}",
            pass.number,
            problem_table(&problems).to_text(out.numbers())
        );
        if pass.problems > PROBLEMS_SHOWN as u64 {
            // The next copy pass soon replaces the last one, but not the last check.
            let flag = if pass.kind == "copy" {
                String::new()
            } else {
                format!(" --pass {}", pass.number)
            };
            below += &format!(
                "`ullage admin import problems {name}{flag}` lists all {}.\n",
                pass.problems
            );
        }
    }
    if import.warnings > 0 {
        below += &format!(
            "\nImported with a warning: {}. See `ullage admin import problems {name} --warnings`.\n",
            count(import.warnings, "version")
        );
    }
    let above: Vec<String> = above.iter().map(|line| escape::line(line)).collect();
    out.report(
        &raw.json,
        &(above.join("\n") + "\n\n"),
        &pass_table(import),
        &below,
    )
}

pub(super) fn removed(raw: &Raw<Import>, out: Printer) -> anyhow::Result<()> {
    match out.is_json() {
        true => print::json(&raw.json),
        false => print::print(&format!(
            "Removed import {} and the source's keys. Its buckets are unchanged.\n",
            raw.typed.name
        )),
    }
}

pub(super) async fn problems(
    client: &Client,
    name: &str,
    pass: Option<u64>,
    warnings: bool,
    out: Printer,
) -> anyhow::Result<()> {
    let problems = client
        .pages(ListImportProblems {
            name: name.to_owned(),
            pass,
            warnings,
            after: None,
        })
        .await?;
    out.table(&problems.json, &problem_table(&problems.typed))
}

/// Describes how far the current pass has come, or else the result of the last one.
pub(super) fn progress(import: &Import) -> String {
    if let Some(error) = &import.error {
        return format!("retrying, because {error}");
    }
    let Some(pass) = import.pass.as_ref().filter(|pass| pass.bucket.is_some()) else {
        return match latest(import).and_then(|pass| Some((pass, pass.ended.as_ref()?))) {
            Some((pass, ended)) if pass.kind == "verify" => format!(
                "the verification at {ended} found {}",
                count(pass.problems, "difference")
            ),
            Some((pass, ended)) => format!(
                "the last pass ended at {ended} with {}",
                count(pass.problems, "problem")
            ),
            None if import.state == "copying" => "the first pass is starting".to_owned(),
            None => "no pass is complete".to_owned(),
        };
    };
    let (versions, bytes) = (pass.checked_versions, format_bytes(pass.checked_bytes));
    let done = match pass.total_versions.zip(pass.total_bytes) {
        Some((all, all_bytes)) => format!(
            "{versions} of {}, {bytes} of {}",
            count(all, "version"),
            format_bytes(all_bytes)
        ),
        None => format!(
            "{}, {bytes}; still counting the source",
            count(versions, "version")
        ),
    };
    match pass.remaining_s {
        Some(seconds) => format!("{done}, about {} left", Unit::Seconds.format(seconds.max(1))),
        None if import.state == "paused" && !import.restored => {
            format!("{done}, waiting for `ullage admin import resume`")
        }
        None => done,
    }
}

/// Returns the last complete pass, or the current one if none is complete.
fn latest(import: &Import) -> Option<&ImportPass> {
    let complete = import.last_copy.iter().chain(&import.last_check);
    complete.max_by_key(|pass| pass.number).or(import.pass.as_ref())
}

fn pass_table(import: &Import) -> Table {
    let mut passes: Vec<ImportPass> = [&import.last_copy, &import.last_check, &import.pass]
        .into_iter()
        .flatten()
        .cloned()
        .collect();
    passes.sort_by_key(|pass| pass.number);
    passes.dedup();
    passes.retain(|pass| pass.number == 1 || pass.bucket.is_some() || pass.ended.is_some());
    Table::rows(
        &passes,
        &[
            ("PASS", |it| it.number.cell()),
            ("KIND", |it| it.kind.cell()),
            ("VERSIONS", |it| it.checked_versions.cell()),
            ("BYTES", |it| Cell::bytes(it.checked_bytes)),
            ("COPIED", |it| it.copied_versions.cell()),
            ("DELETED", |it| it.deleted_versions.cell()),
            ("PROBLEMS", |it| it.problems.cell()),
            ("TIME ms", |it| Cell::with_unit(it.elapsed_ms, Unit::Milliseconds)),
            ("ENDED", |it| it.ended.cell()),
        ],
    )
}

fn problem_table(problems: &[ImportProblem]) -> Table {
    Table::rows(
        problems,
        &[
            ("BUCKET", |it| it.bucket.cell()),
            ("KEY", |it| it.key.cell()),
            ("VERSION", |it| it.version_id.cell()),
            ("REASON", |it| it.reason.cell()),
        ],
    )
}
