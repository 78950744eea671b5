//! Access logs and inventories: what the gateway writes into buckets by itself.

pub(crate) mod access_log;
pub(crate) mod inventory;
mod metrics;

use crate::api::context::ApiContext;
use crate::api::s3::call::level::KnownLevel;
use access_log::AccessLogs;
use futures::future::BoxFuture;
use metrics::ReportMetrics;
use prometheus::Registry;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::error;

/// What requests and the work beside them share.
#[derive(Debug)]
pub(crate) struct Reports {
    /// Told when an inventory was set through this gateway.
    pub(crate) inventory_due: Notify,
    /// The cluster's format level, as far as deliveries have asked for it.
    pub(crate) level: KnownLevel,
    logs: AccessLogs,
    metrics: ReportMetrics,
}

impl Reports {
    /// Nothing gathered yet; access logs are to be written every `log_interval`.
    ///
    /// # Errors
    /// When `registry` has their metrics already.
    pub(crate) fn new(registry: &Registry, log_interval: Duration) -> prometheus::Result<Self> {
        let metrics = ReportMetrics::register(registry)?;
        Ok(Self {
            inventory_due: Notify::new(),
            level: KnownLevel::default(),
            logs: AccessLogs::new(log_interval, metrics.clone()),
            metrics,
        })
    }
}

/// Works until requests have `ended` and their records are written. An inventory that is being made is left to other gateways then.
pub(crate) fn work(shared: Arc<ApiContext>, ended: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut tasks = JoinSet::new();
        tasks.spawn(access_log::work(Arc::clone(&shared), ended.clone()));
        tasks.spawn(async move {
            ended
                .run_until_cancelled(Box::pin(inventory::work(&shared)))
                .await;
        });
        while let Some(ended) = tasks.join_next().await {
            if let Err(error) = ended {
                error!(%error, "access logs or inventories are not written any more; restart the gateway");
            }
        }
    })
}

/// `LastModifiedDate` as `last_modified_date`.
fn snake_case(name: &str) -> String {
    let mut snake = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !snake.is_empty() {
            snake.push('_');
        }
        snake.push(letter.to_ascii_lowercase());
    }
    snake
}
