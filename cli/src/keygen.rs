//! `ullage keygen`: generates a secret of 64 hexadecimal digits, and stores it in a Kubernetes
//! Secret or in a new file that only its owner can read.

mod api_server;
mod kubernetes;

use std::path::PathBuf;
use ullage_node::key_shares::recovery;
use ullage_node::secrets::{create_for_cluster, generate_dated_secret, write_private};

/// Options of `ullage keygen`.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// The file to create. An existing file is never overwritten.
    file: Option<PathBuf>,
    /// Write all secrets of a new cluster to the file, for `ullage node --secret-file`.
    #[arg(long, requires = "file", conflicts_with = "kubernetes")]
    node: bool,
    /// With --node: keep the key-encryption key and the root keys of the standalone store in this directory, so that it can become
    /// a cluster [default: none].
    #[arg(long, value_name = "DIR", requires = "node")]
    from_standalone: Option<PathBuf>,
    /// With --node: recover a single server's lost secret file from the shares on its data disks, instead of creating a new one
    /// [default: none].
    #[arg(long, value_name = "PATH", num_args = 1.., requires = "node", conflicts_with = "from_standalone")]
    from_disks: Vec<PathBuf>,
    #[command(flatten)]
    kubernetes: kubernetes::Options,
}

/// Runs `ullage keygen`.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let Some(file) = &options.file else {
        return kubernetes::run(&options.kubernetes);
    };
    if !options.from_disks.is_empty() {
        recovery::recover(file, &options.from_disks)?;
        println!("recovered {} from its shares on the disks", file.display());
        return Ok(());
    }
    if options.node {
        create_for_cluster(file, options.from_standalone.as_deref())?;
        println!(
            "wrote the cluster's secrets to {}; copy the file to every node, and keep a copy in a safe place",
            file.display()
        );
        return Ok(());
    }
    // Any single secret may become a cluster secret.
    write_private(file, format!("{}\n", generate_dated_secret()?).as_bytes())?;
    println!(
        "wrote a new secret to {}; keep a copy in a safe place",
        file.display()
    );
    Ok(())
}
