//! Copies a full backup from the gateway to its destination.

use super::download::Download;
use crate::admin::client::Client;
use crate::progress::{Measure, Progress};
use anyhow::Context as _;
use bytes::Bytes;
use ullage_admin_api::Request as _;
use ullage_admin_api::backups::GetBackup;
use ullage_metad::backup::{BackupError, Header, Reader, StreamVerifier};
use ullage_node::backups::encryption::Encryptor;
use ullage_node::backups::place::Destination;

const HEADER_BYTES_MAX: usize = 64 * 1024;

/// A full backup whose header has arrived.
pub(super) struct IncomingBackup {
    pub(super) header: Header,
    first: Bytes,
    download: Download,
}

impl IncomingBackup {
    pub(super) async fn request(client: &Client) -> anyhow::Result<Self> {
        let mut download = Download::from_response(client.stream(GetBackup {}.encode()?).await?);
        let mut first = Vec::new();
        let header = loop {
            match Reader::open(&first[..]) {
                Ok(reader) => break reader.header().clone(),
                Err(BackupError::Truncated(_) | BackupError::NotABackup)
                    if first.len() < HEADER_BYTES_MAX => {}
                Err(error) => {
                    return Err(
                        anyhow::Error::from(error).context("the gateway sent an invalid backup header")
                    );
                }
            }
            let piece = download
                .next()
                .await?
                .context("the backup stream ended before its header was complete")?;
            first.extend_from_slice(&piece);
        };
        Ok(Self {
            header,
            first: first.into(),
            download,
        })
    }

    /// Returns the backup's name and its size before encryption. After an error, the caller must abort `destination`.
    pub(super) async fn save(
        mut self,
        destination: &mut Destination,
        mut encryptor: Encryptor,
    ) -> anyhow::Result<(String, u64)> {
        let mut verifier = StreamVerifier::default();
        let mut progress = Progress::new("Saving", Measure::Bytes(None));
        let write = async |bytes: Bytes| {
            verifier.update(&bytes);
            destination.write(&encryptor.update(&bytes)?).await?;
            progress.set_position(verifier.total_bytes());
            Ok(())
        };
        self.download.copy_to(self.first, write).await?;
        verifier
            .finish()
            .context("the received backup is incomplete or corrupt")?;
        destination.write(&encryptor.finish()?).await?;
        Ok((destination.complete().await?, verifier.total_bytes()))
    }
}
