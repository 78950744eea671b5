//! `ullage admin import plan`: translates the identities of MinIO or Garage into a document for `ullage admin apply`.
//!
//! Every access key of the source becomes a user with the same key pair. Where a permission has no exact equivalent, the
//! translation allows less and adds a note. The command only reads the source, and does not contact Ullage.

mod garage;
mod identities;
mod minio;
mod output;

use crate::admin::print::{Printer, Table, ToCell as _};
use crate::{BadConfiguration, escape};
use anyhow::bail;
use clap::{ArgGroup, Args};
use identities::{Identities, Note};
use serde_json::json;
use std::path::PathBuf;
use ullage_s3_client::signing::system_time;

/// Options of `ullage admin import plan`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("source").required(true)))]
pub struct PlanArguments {
    /// The zip file that `mc admin cluster iam export` wrote [default: none].
    #[arg(long, value_name = "FILE", group = "source")]
    minio_export: Option<PathBuf>,
    /// The name of MinIO's root user, which the export does not record. Without it, that user's service accounts are disabled
    /// [default: none].
    #[arg(long, value_name = "NAME", conflicts_with = "garage_admin")]
    minio_root_user: Option<String>,
    /// The address of Garage's admin API, such as http://garage:3903 [default: none].
    #[arg(long, value_name = "URL", group = "source", requires = "garage_token_file")]
    garage_admin: Option<String>,
    /// A file with a Garage admin token that may call ListKeys and GetKeyInfo [default: none].
    #[arg(long, value_name = "FILE", conflicts_with = "minio_export")]
    garage_token_file: Option<PathBuf>,
    /// A PEM file with the CA certificates of Garage's admin API [default: the system's].
    #[arg(long, value_name = "FILE", conflicts_with = "minio_export")]
    ca: Option<PathBuf>,
    /// A new directory for the document, the secret keys and the notes.
    #[arg(long, value_name = "DIR")]
    output: PathBuf,
}

pub async fn run(arguments: &PlanArguments, out: Printer) -> anyhow::Result<()> {
    let mut identities = Identities::new(system_time());
    match (
        &arguments.minio_export,
        &arguments.garage_admin,
        &arguments.garage_token_file,
    ) {
        (Some(export), ..) => {
            minio::translate(export, arguments.minio_root_user.as_deref(), &mut identities)?
        }
        (None, Some(url), Some(token_file)) => {
            garage::translate(url, token_file, arguments.ca.as_deref(), &mut identities).await?;
        }
        _ => bail!(BadConfiguration(
            "specify --minio-export, or --garage-admin with --garage-token-file".to_owned()
        )),
    }
    identities.check_limits()?;
    let document = output::write(&identities, &arguments.output)?;
    print(&identities, &document.to_string_lossy(), out)
}

fn print(identities: &Identities, document: &str, out: Printer) -> anyhow::Result<()> {
    let (users, groups, policies) = (
        identities.users.len(),
        identities.groups.len(),
        identities.policies.len(),
    );
    let notes = Vec::from_iter(identities.notes.iter().cloned());
    let json = json!({ "document": document, "users": users, "groups": groups, "policies": policies, "notes": notes });
    let document = escape::line(document);
    let mut above = format!("Wrote {document} (users: {users}, groups: {groups}, policies: {policies}).\n");
    let mut table = Table::default();
    if !notes.is_empty() {
        above.push_str("\nNot translated, or translated with changes:\n");
        table = Table::rows::<Note>(
            &notes,
            &[
                ("KIND", |it| it.kind.cell()),
                ("NAME", |it| it.name.cell()),
                ("REASON", |it| it.reason.cell()),
            ],
        );
    }
    let below = format!(
        "\nA policy for all buckets also covers those that this store already has.\nReview the document, then run: ullage admin apply {}\n",
        escape::for_shell(&document)
    );
    out.report(&json, &above, &table, &below)
}
