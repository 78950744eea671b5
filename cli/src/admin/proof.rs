//! `ullage admin fat proof`: collects signed receipts from an object's vendors into a document for `ullage
//! verify`.

use super::client::Client;
use super::{parse_object_path, print};
use crate::progress::{Measure, Progress};
use anyhow::{Context as _, bail, ensure};
use clap::Args;
use serde_json::json;
use std::collections::BTreeMap;
use std::io::IsTerminal as _;
use ullage_admin_api::fat::GetProof;
use ullage_admin_api::{JsonRequest as _, Request as _};
use ullage_node::backups::encryption::random_bytes;
use ullage_protocol::proof_document::Object;

/// Options of `ullage admin fat proof`.
#[derive(Debug, Args)]
pub struct Proof {
    /// The object, as BUCKET/KEY.
    object: String,
    /// A version ID, or `null` [default: the current version].
    #[arg(long)]
    version: Option<String>,
    /// Omit the data key. The recipient can still verify the vendors' signatures, but cannot read the object
    /// or compare a file with it.
    #[arg(long)]
    without_key: bool,
    /// A nonce chosen by a third party who wants to be sure that the proof is fresh [default: random].
    #[arg(long, value_name = "64 HEX DIGITS")]
    nonce: Option<String>,
}

/// Prints the document, fetching one page of the object at a time.
pub(super) async fn print(client: &Client, options: &Proof) -> anyhow::Result<()> {
    let nonce = match &options.nonce {
        Some(nonce) => nonce.trim().to_ascii_lowercase(),
        None => hex::encode(random_bytes().context("cannot generate a random nonce")?),
    };
    let (bucket, key) = parse_object_path(&options.object)?;
    let mut request = GetProof {
        offset: None,
        nonce,
        bucket,
        key,
        version: options.version.clone(),
        keys: !options.without_key,
    };
    let (mut object, mut keys, mut missing) = (None::<Object>, BTreeMap::new(), 0);
    let mut progress = None;
    loop {
        let offset = request.offset.unwrap_or(0);
        let body = client.send(request.encode()?).await?;
        let response =
            GetProof::decode_response(&body).context("the gateway's response is not a storage proof")?;
        // On a terminal, the output of the document already shows progress.
        if !std::io::stdout().is_terminal() {
            let total = Measure::Bytes(Some(response.object.bytes));
            progress
                .get_or_insert_with(|| Progress::new("Collecting receipts", total))
                .set_position(offset);
        }
        let is_first_page = object.is_none();
        match &object {
            Some(first) => ensure!(
                *first == response.object,
                "the object was replaced while the proof was being collected; try again"
            ),
            None => {
                let head = serde_json::to_string(&response.object)?;
                print::print(&format!(
                    "{{\"ullage\":\"storage proof\",\"version\":1,\n\"object\":{head},\n\"pages\":["
                ))?;
                // Pin the version, in case a newer one becomes current.
                request.version = Some(response.object.version.clone());
                object = Some(response.object);
            }
        }
        keys.extend(response.keys);
        missing += response.proved.missing.len();
        if !response.proved.page.spans.is_empty() {
            let comma = if is_first_page { "\n" } else { ",\n" };
            print::print(&format!("{comma}{}", serde_json::to_string(&response.proved)?))?;
        }
        match response.next {
            Some(next) if next > offset => request.offset = Some(next),
            Some(_) => bail!("the gateway returned an invalid proof page: its next offset does not advance"),
            None => break,
        }
    }
    drop(progress);
    print::print(&format!("],\n\"keys\":{}}}\n", json!(keys)))?;
    if missing > 0 {
        eprintln!("Note: {missing} copies have no signed receipt; run `ullage verify` to see why.");
    }
    if !keys.is_empty() && !std::io::stdout().is_terminal() {
        eprintln!(
            "Note: the document contains the object's data key. To share a proof without granting access to the object, create it with --without-key."
        );
    }
    Ok(())
}
