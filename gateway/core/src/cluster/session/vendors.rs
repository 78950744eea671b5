//! The vendors that a gateway of a large cluster uses. Its view contains only those, so that its renewals,
//! probes and memory do not grow with the cluster.
//!
//! A request declares the vendors that it needs, and the missing ones are looked up. Concurrent requests share
//! a lookup. Renewals keep a vendor in the view until it has not been needed for [`IDLE_TIMEOUT`].

use super::{ClusterView, Session};
use crate::cluster::class_verdicts::ClassVerdictCache;
use crate::error::Error;
use crate::limits::SUBMIT_TIMEOUT;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::ids::VendorId;
use ullage_protocol::metad::{MetadError, RenewSessionReply, RenewSessionRequest, VendorSelection};

const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Debug, Default)]
pub(crate) struct VendorsInUse {
    /// When each vendor in the view was last needed.
    last_needed: Mutex<BTreeMap<VendorId, MonotonicTime>>,
    /// The vendors for the next lookup.
    missing: Mutex<BTreeSet<VendorId>>,
    /// Held during a renewal or a lookup, so that neither discards the result of the other.
    pub(crate) updating: tokio::sync::Mutex<()>,
}

impl VendorsInUse {
    /// Forgets idle vendors, and returns the others for a renewal.
    pub(crate) fn selection(&self, now: MonotonicTime) -> VendorSelection {
        let mut last_needed = self.last_needed.lock();
        last_needed.retain(|_, at| now.since(*at) < IDLE_TIMEOUT);
        VendorSelection::InUse(last_needed.keys().copied().collect())
    }

    fn record(&self, vendors: impl Iterator<Item = VendorId>, now: MonotonicTime) {
        self.last_needed
            .lock()
            .extend(vendors.map(|vendor| (vendor, now)));
    }
}

impl Session {
    /// Ensures that a partial view contains those of `vendors` that exist. Returns whether any was missing.
    ///
    /// # Errors
    /// If the metadata service does not respond, or the session has ended.
    pub async fn use_vendors(&self, vendors: &[VendorId]) -> Result<bool, Error> {
        if !self.queue_missing(vendors) {
            return Ok(false);
        }
        let lookup = async {
            let _updating = self.vendors_in_use.updating.lock().await;
            if self.queue_missing(vendors) {
                self.look_up_missing().await?;
            }
            Ok(true)
        };
        let timed_out = |_| Err(Error::Unavailable("timed out looking up vendors".to_owned()));
        Box::pin(tokio::time::timeout(SUBMIT_TIMEOUT, lookup))
            .await
            .unwrap_or_else(timed_out)
    }

    /// Records the use of the known `vendors`, queues the others, and returns whether there are any.
    fn queue_missing(&self, vendors: &[VendorId]) -> bool {
        let view = self.view();
        if !view.is_partial {
            return false;
        }
        let (known, missing): (Vec<VendorId>, Vec<VendorId>) = vendors
            .iter()
            .partition(|vendor| view.vendors.contains_key(vendor));
        self.vendors_in_use
            .record(known.into_iter(), self.context.clock.monotonic());
        self.vendors_in_use.missing.lock().extend(&missing);
        !missing.is_empty()
    }

    async fn look_up_missing(&self) -> Result<(), Error> {
        let missing = std::mem::take(&mut *self.vendors_in_use.missing.lock());
        let request = RenewSessionRequest {
            session: self.id,
            acknowledged_below: 0,
            observed_index: 0,
            vendors: VendorSelection::Lookup(missing.into_iter().collect()),
        };
        let mut backoff = super::RetryBackoff::new(&*self.context.clock, SUBMIT_TIMEOUT);
        let reply = loop {
            match self.context.metad.renew_session(request.clone()).await {
                Ok(reply) => break reply,
                Err(MetadError::Refused(rejection)) => return Err(self.rejection_to_error(rejection)),
                Err(error) => backoff.wait(error).await?,
            }
        };
        let found = reply.vendors.iter().map(|info| info.row.vendor);
        self.vendors_in_use.record(found, self.context.clock.monotonic());
        self.context.agents.add_vendors(&reply.vendors, &[]);
        let view = ClusterView::clone(&self.view()).with_vendors(reply);
        let traffic: Vec<_> = view.traffic.clone().into_iter().collect();
        self.set_view(view);
        self.context.paths.update_traffic(&traffic);
        Ok(())
    }
}

impl ClusterView {
    fn with_vendors(mut self, reply: RenewSessionReply) -> Self {
        for info in reply.vendors {
            ullage_transport::vendor_names::record(info.row.vendor, &info.row.name);
            self.vendors.insert(info.row.vendor, Arc::new(info));
        }
        self.traffic.extend(reply.traffic);
        for (list, more) in [
            (&mut self.trust.on_probation, reply.trust.on_probation),
            (&mut self.trust.owner_assigned, reply.trust.owner_assigned),
        ] {
            list.extend(more);
            list.sort();
        }
        self.class_verdicts = ClassVerdictCache::new(self.classes.keys().cloned());
        self
    }
}

#[cfg(test)]
mod tests {
    use super::{IDLE_TIMEOUT, VendorId, VendorSelection, VendorsInUse};
    use ullage_model::cluster_time::MonotonicTime;

    #[test]
    fn renewals_omit_idle_vendors() {
        let in_use = VendorsInUse::default();
        in_use.record([VendorId(1), VendorId(2)].into_iter(), MonotonicTime::ORIGIN);
        in_use.record(
            [VendorId(2)].into_iter(),
            MonotonicTime::ORIGIN + IDLE_TIMEOUT / 2,
        );
        assert_eq!(
            in_use.selection(MonotonicTime::ORIGIN + IDLE_TIMEOUT),
            VendorSelection::InUse(vec![VendorId(2)])
        );
    }
}
