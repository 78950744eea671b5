//! The owner's requests to the metadata service. They use the certificate in the data directory and take no
//! lock, so they work whether or not the agent is running.

use super::OwnerError;
use crate::config::Config;
use crate::environment::{RunEnvironment, random_u64};
use crate::membership::enrol::EnrolmentState;
use crate::network::NetworkMetad;
use crate::storage::device::data_dir::DataDir;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_model::cluster_time::WallTime;
use ullage_protocol::calls::{self, Call};
use ullage_protocol::metad::{EmptyMessage, MetadError};
use ullage_protocol::owner::{DepartureRequest, EarningsRequest, OwnStatus};
use ullage_transport::client::{Client, ClientLimits};
use ullage_transport::credentials::Credentials;
use ullage_transport::metad_call::Message;

const RATE_LIMIT_PAUSE: Duration = Duration::from_millis(500);

/// A metadata service client that authenticates as one vendor.
pub struct OwnerClient {
    metad: NetworkMetad,
    pub(super) credentials: Credentials,
}

impl OwnerClient {
    /// Creates a client from the credentials in the data directory of `config`.
    ///
    /// # Errors
    /// Fails if the directory has no valid certificate.
    pub fn open(config: &Config, environment: &RunEnvironment) -> Result<Self, OwnerError> {
        let stored = DataDir::read_credentials(&config.data)?.ok_or(OwnerError::NotJoined)?;
        let entry = EnrolmentState::new(config, Some(stored), None, None)?;
        let credentials = entry.valid_credentials(&environment.wall);
        let credentials = credentials.ok_or(OwnerError::CertificateExpired)?;
        let network = Arc::clone(&environment.network);
        let client = Client::new(network, credentials.clone(), ClientLimits::default());
        Ok(Self {
            metad: NetworkMetad::new(client, entry.addresses, random_u64(&environment.random)),
            credentials,
        })
    }

    pub(super) async fn call<Req: Message + Clone, Resp: Message>(
        &self,
        call: Call<Req, Resp>,
        request: &Req,
    ) -> Result<Resp, MetadError> {
        let deadline = Instant::now() + call.spec.timeout;
        loop {
            match self.metad.nodes().call(call, request).await {
                Err(MetadError::Overloaded) if Instant::now() < deadline => sleep(RATE_LIMIT_PAUSE).await,
                response => return response,
            }
        }
    }

    /// Returns the vendor's status.
    pub fn status(&self) -> BoxFuture<'_, Result<OwnStatus, MetadError>> {
        Box::pin(self.call(calls::OWN_STATUS, &EmptyMessage))
    }

    /// Starts or cancels the vendor's departure, and returns its new status.
    pub fn set_leaving(&self, leave: bool) -> BoxFuture<'_, Result<OwnStatus, MetadError>> {
        Box::pin(async move { self.call(calls::DEPARTURE, &DepartureRequest { leave }).await })
    }

    /// Returns the opening time of each of the vendor's ledger periods, with the amount earned in millionths
    /// of the currency unit.
    pub fn earnings(&self) -> BoxFuture<'_, Result<Vec<(WallTime, u64)>, MetadError>> {
        Box::pin(async move {
            let (mut periods, mut next) = (Vec::new(), Some(WallTime(0)));
            while let Some(from) = next {
                let page = self.call(calls::OWN_EARNINGS, &EarningsRequest { from }).await?;
                periods.extend(page.accounts);
                next = page.next;
            }
            Ok(periods)
        })
    }
}
