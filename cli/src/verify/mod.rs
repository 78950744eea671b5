//! `ullage verify`: verifies vendor-signed storage proofs and deletion receipts offline.

mod contents;
mod deletion;
mod layout;
mod signed;
mod storage;
#[cfg(test)]
mod stripe_tests;
#[cfg(test)]
mod tests;

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use deletion::DeletionReceipts;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use storage::Proof;
use ullage_files::whole_file;

/// Options of `ullage verify`.
#[derive(Debug, Args)]
pub struct Options {
    /// A storage proof from `ullage admin fat proof`, or deletion receipts from `ullage admin checkout`.
    document: PathBuf,
    /// With a storage proof: your copy of the object, to check that it matches the data that the vendors
    /// store. With deletion receipts: an earlier storage proof, to check that the copies listed in it were
    /// deleted.
    #[arg(value_name = "FILE")]
    with: Option<PathBuf>,
    /// The nonce that you supplied when requesting the proof. A proof with a different nonce, such as an
    /// older one, is rejected [default: accept any nonce].
    #[arg(long, value_name = "64 HEX DIGITS")]
    nonce: Option<String>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Reads a JSON document, and returns it with its kind and format version.
fn read(path: &Path) -> anyhow::Result<(Value, Option<String>, Option<u64>)> {
    let name = path.display();
    let text =
        whole_file::read_text(path, whole_file::LARGE).with_context(|| format!("cannot read {name}"))?;
    let document: Value =
        serde_json::from_str(&text).with_context(|| format!("{name} is not valid JSON, or is truncated"))?;
    let kind = document["ullage"].as_str().map(str::to_owned);
    let version = document["version"].as_u64();
    Ok((document, kind, version))
}

/// Runs `ullage verify`: describes what the document proves, or fails with the inconsistency that was found.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let name = options.document.display();
    let failed = || format!("{name} failed verification");
    let (document, kind, version) = read(&options.document)?;
    let mut output = json!({ "kind": kind, "summary": null, "compared": null });
    let mut report = |field: &str, text: &str| match options.json {
        true => output[field] = text.into(),
        false => println!("{text}"),
    };
    match (kind.as_deref(), version) {
        (Some("storage proof"), Some(1)) => {
            let proof = Proof::verify(document, options.nonce.as_deref()).with_context(failed)?;
            report("summary", &proof.summary());
            if let Some(file) = &options.with {
                report("compared", &proof.file_comparison(file)?);
            }
        }
        (Some("erasure receipts"), Some(1)) => {
            ensure!(options.nonce.is_none(), "--nonce applies only to storage proofs");
            let receipts = DeletionReceipts::verify(document).with_context(failed)?;
            if let Some(path) = &options.with {
                report("summary", &receipts.summary());
                let (proof, kind, _) = read(path)?;
                let name = path.display();
                ensure!(
                    kind.as_deref() == Some("storage proof"),
                    "{name} is not a storage proof; deletion receipts can be compared only with a storage proof"
                );
                let proof =
                    Proof::verify(proof, None).with_context(|| format!("{name} failed verification"))?;
                report("compared", &receipts.compare(&proof)?);
            } else {
                report("summary", &receipts.summary_without_proof());
            }
        }
        (Some(kind @ ("storage proof" | "erasure receipts")), version) => {
            let version = version.map_or_else(|| "unknown".to_owned(), |version| version.to_string());
            bail!(
                "{name} uses version {version} of the \"{kind}\" format, which this release does not support"
            );
        }
        _ => bail!("{name} is neither a storage proof nor a document of deletion receipts"),
    }
    if options.json {
        println!("{output:#}");
    }
    Ok(())
}
