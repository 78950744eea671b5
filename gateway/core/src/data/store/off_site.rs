//! Configures and checks the off-site copy.

use super::Store;
use crate::data::get::sealed::read_sealed_chunk;
use crate::error::Error;
use futures::future::BoxFuture;
use ullage_model::command::Command;
use ullage_model::fat::off_site::{OffSiteCommand, OffSiteRow};
use ullage_model::levels::STORE_WIDE_OFF_SITE_LEVEL;
use ullage_model::namespace::off_site_check::Sample;
use ullage_model::rejection::Rejection;
use ullage_model::typed::query;
use ullage_protocol::off_site::{CheckRequest, CheckResponse};

impl Store {
    /// Returns the settings of the off-site copy.
    pub async fn off_site(&self) -> Result<OffSiteRow, Error> {
        self.query(query::OffSite).await
    }

    /// Returns the size of the data that has no off-site copy because of its class, or `None` if it has not been counted.
    pub async fn bytes_at_home(&self) -> Result<Option<u64>, Error> {
        if self.view().format_level < STORE_WIDE_OFF_SITE_LEVEL {
            return Ok(None);
        }
        self.query(query::BytesAtHome).await
    }

    pub fn change_off_site(&self, command: OffSiteCommand) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            self.operate(Command::OffSite(command), "change the off-site copy")
                .await
        })
    }

    /// Returns the leader's part of the next step of a check.
    pub fn check_off_site(&self, request: CheckRequest) -> BoxFuture<'_, Result<CheckResponse, Error>> {
        Box::pin(async move { Ok(self.engine.context.metad.check_off_site(request).await?) })
    }

    /// Reads a chunk from its friend, and verifies its digest and that the store's keys open its data key. A damaged copy is reported.
    pub fn read_off_site_sample<'a>(&'a self, sample: &'a Sample) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            match self
                .engine
                .context
                .kek
                .unwrap_data_key(sample.place.blob, &sample.key, None)
            {
                // Only the client has the key of an SSE-C object.
                Ok(_) | Err(Error::Rejected(Rejection::Encryption(_))) => {}
                Err(error) => return Err(error),
            }
            let session = self.engine.keeper.session();
            read_sealed_chunk(&self.engine, &session, &sample.row)
                .await
                .map(drop)
        })
    }
}
