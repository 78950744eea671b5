//! Queries the placement history: the events that the metadata service has recorded for copies and vendors.

use super::Store;
use crate::error::Error;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::history::HistoryPage;
use ullage_model::fat::rows::HistorySubject;
use ullage_model::limits::{HISTORY_PAGE_EVENTS, HISTORY_SUBJECTS_PER_QUERY};
use ullage_model::typed::query;

impl Store {
    /// Returns the time since which the history is complete, or `None` if it has not begun yet.
    pub async fn history_since(&self) -> Result<Option<WallTime>, Error> {
        Ok(self.query_history(Vec::new()).await?.1)
    }

    /// Returns the history of each chunk or vendor in request order, back to at least `time`. Each history
    /// consists of the current state and all events since then, newest first.
    pub async fn placement_history(
        &self,
        of: &[HistorySubject],
        time: WallTime,
    ) -> Result<Vec<HistoryPage>, Error> {
        let mut histories = Vec::with_capacity(of.len());
        for of in of.chunks(HISTORY_SUBJECTS_PER_QUERY) {
            let first = histories.len();
            let requests = of.iter().map(|of| (*of, None)).collect();
            histories.extend(self.query_history(requests).await?.0);
            loop {
                // Check the whole last page, because a clock that was behind may have dated one of its events
                // before `time`.
                let needs_more = |past: &HistoryPage| {
                    let mut page = past.events.iter().rev().take(HISTORY_PAGE_EVENTS);
                    page.any(|event| event.at > time)
                };
                let open = histories[first..].iter().zip(of).enumerate();
                let open = open.filter(|(_, (past, _))| past.next.is_some() && needs_more(past));
                let (at, requests): (Vec<usize>, Vec<_>) = open
                    .map(|(at, (past, of))| (first + at, (*of, past.next)))
                    .unzip();
                if requests.is_empty() {
                    break;
                }
                // Keep the state from the first response, which is the one that these events lead to, and
                // ignore later states.
                for (at, page) in at.into_iter().zip(self.query_history(requests).await?.0) {
                    histories[at].events.extend(page.events);
                    histories[at].next = page.next;
                }
            }
        }
        Ok(histories)
    }

    async fn query_history(
        &self,
        requests: Vec<(HistorySubject, Option<u64>)>,
    ) -> Result<(Vec<HistoryPage>, Option<WallTime>), Error> {
        let count = requests.len();
        let (pages, since) = self.query(query::PlacementHistory(requests)).await?;
        match pages.len() == count {
            true => Ok((pages, since)),
            false => Err(Error::UnexpectedResponse("get placement history")),
        }
    }
}
