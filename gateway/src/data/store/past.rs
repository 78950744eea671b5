//! What happened to copies and vendors, as the metadata service remembers it.

use super::Store;
use crate::error::Error;
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::history::HISTORY_LEVEL;
use ullage_model::fat::history::HistoryPage;
use ullage_model::fat::rows::{CopyState, HistorySubject};
use ullage_model::limits::{HISTORY_PAGE_EVENTS, HISTORY_SUBJECTS_PER_QUERY};
use ullage_model::query::{Query, QueryResponse};

impl Store {
    /// From when on everything is remembered; `None` while the cluster is below the format level for it.
    ///
    /// # Errors
    /// When the metadata service does not answer.
    pub async fn past_since(&self) -> Result<Option<WallTime>, Error> {
        match self.view().format_level >= HISTORY_LEVEL {
            true => Ok(self.ask_past(Vec::new()).await?.1),
            false => Ok(None),
        }
    }

    /// The pasts of chunks or vendors in the order asked, back to `time` at least: each as it is now, with all events since, the
    /// last ones first. Below the format level for that only the last moves of chunks are known.
    ///
    /// # Errors
    /// When the metadata service does not answer.
    pub async fn past(&self, of: &[HistorySubject], time: WallTime) -> Result<Vec<HistoryPage>, Error> {
        let mut pasts = Vec::with_capacity(of.len());
        if self.view().format_level < HISTORY_LEVEL {
            for of in of {
                let moves = match of {
                    HistorySubject::Chunk(place) => self.moves(vec![*place]).await?.pop(),
                    HistorySubject::Vendor(_) => None,
                };
                pasts.push(HistoryPage {
                    copies: Vec::new(),
                    moves: moves.unwrap_or_default(),
                    counts_as: CopyState::Good,
                    events: Vec::new(),
                    next: None,
                });
            }
            return Ok(pasts);
        }
        for of in of.chunks(HISTORY_SUBJECTS_PER_QUERY) {
            let first = pasts.len();
            let asked = of.iter().map(|of| (*of, None)).collect();
            pasts.extend(self.ask_past(asked).await?.0);
            loop {
                // One of the last page may be dated before `time` by a clock that was behind.
                let goes_on = |past: &HistoryPage| {
                    let mut page = past.events.iter().rev().take(HISTORY_PAGE_EVENTS);
                    page.any(|event| event.at > time)
                };
                let open = pasts[first..].iter().zip(of).enumerate();
                let open = open.filter(|(_, (past, _))| past.next.is_some() && goes_on(past));
                let (at, asked): (Vec<usize>, Vec<_>) = open
                    .map(|(at, (past, of))| (first + at, (*of, past.next)))
                    .unzip();
                if asked.is_empty() {
                    break;
                }
                // What was answered first is the state that all these events lead to: later ones are not wanted.
                for (at, page) in at.into_iter().zip(self.ask_past(asked).await?.0) {
                    pasts[at].events.extend(page.events);
                    pasts[at].next = page.next;
                }
            }
        }
        Ok(pasts)
    }

    async fn ask_past(
        &self,
        asked: Vec<(HistorySubject, Option<u64>)>,
    ) -> Result<(Vec<HistoryPage>, Option<WallTime>), Error> {
        let count = asked.len();
        let answer = self.query(Query::Past(asked)).await?;
        let (pages, since) =
            expect_answer!(answer, QueryResponse::Past(pages, since) => (pages, since), "the past")?;
        match pages.len() == count {
            true => Ok((pages, since)),
            false => Err(Error::UnexpectedAnswer("the past")),
        }
    }
}
