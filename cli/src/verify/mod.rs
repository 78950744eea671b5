//! `ullage verify`: checks documents that vendors have signed, without any cluster.

mod contents;
mod erasure;
mod signed;
mod storage;
#[cfg(test)]
mod tests;

use crate::text_file;
use anyhow::{Context as _, bail, ensure};
use clap::Args;
use erasure::Receipts;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use storage::Proof;

/// Options of `ullage verify`.
#[derive(Debug, Args)]
pub struct Options {
    /// What `ullage admin fat proof` or `ullage admin checkout` wrote.
    document: PathBuf,
    /// To compare a storage proof with, the object as you have it: is it what the vendors hold? To compare erasure receipts
    /// with, a storage proof from before: are the copies that it names erased?
    #[arg(value_name = "FILE")]
    with: Option<PathBuf>,
    /// The number that the proof was asked for with, if you gave one: older proofs are refused.
    #[arg(long, value_name = "64 HEX DIGITS")]
    nonce: Option<String>,
    /// Print JSON for programs.
    #[arg(long)]
    json: bool,
}

/// A document, if it is one, with its kind and the version of its layout.
fn read(path: &Path) -> anyhow::Result<(Value, Option<String>, Option<u64>)> {
    let name = path.display();
    let text = text_file::read(path).with_context(|| format!("cannot read {name}"))?;
    let document: Value = serde_json::from_str(&text)
        .with_context(|| format!("{name} is no JSON document, or not all of it"))?;
    let kind = document["ullage"].as_str().map(str::to_owned);
    let version = document["version"].as_u64();
    Ok((document, kind, version))
}

/// Runs `ullage verify`: says in words what is proven, or fails with what does not fit.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let name = options.document.display();
    let nothing = || format!("{name} proves nothing");
    let (document, kind, version) = read(&options.document)?;
    let mut answer = json!({ "kind": kind, "summary": null, "compared": null });
    let mut tell = |field: &str, words: &str| match options.json {
        true => answer[field] = words.into(),
        false => println!("{words}"),
    };
    match (kind.as_deref(), version) {
        (Some("storage proof"), Some(1)) => {
            let proof = Proof::verified(document, options.nonce.as_deref()).with_context(nothing)?;
            tell("summary", &proof.words());
            if let Some(file) = &options.with {
                tell("compared", &proof.compared(file)?);
            }
        }
        (Some("erasure receipts"), Some(1)) => {
            ensure!(options.nonce.is_none(), "--nonce is for storage proofs");
            let receipts = Receipts::verified(document).with_context(nothing)?;
            tell("summary", &receipts.words());
            if let Some(path) = &options.with {
                let (proof, kind, _) = read(path)?;
                let name = path.display();
                ensure!(
                    kind.as_deref() == Some("storage proof"),
                    "{name} is no storage proof, with which erasure receipts are compared"
                );
                let proof = Proof::verified(proof, None).with_context(|| format!("{name} proves nothing"))?;
                tell("compared", &receipts.compared(&proof)?);
            }
        }
        (Some(kind @ ("storage proof" | "erasure receipts")), version) => {
            let version = version.map_or_else(|| "no".to_owned(), |version| version.to_string());
            bail!("{name} is a {kind} of version {version}, which this release does not know");
        }
        _ => bail!("{name} is neither a storage proof nor a document of erasure receipts"),
    }
    if options.json {
        println!("{answer:#}");
    }
    Ok(())
}
