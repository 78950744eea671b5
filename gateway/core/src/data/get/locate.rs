//! Looks up where an object's bytes are stored. Spans are queried one page at a time as they are needed, and
//! queried again if they turn out to be stale.

use crate::cluster::session::Session;
use crate::error::{AbortReason, Error};
use std::collections::VecDeque;
use std::sync::Arc;
use ullage_model::namespace::lookup::{LocateSource, LocatedSpan};
use ullage_model::namespace::rows::Content;
use ullage_model::typed::query;

/// A cursor over the spans of one version.
#[derive(Debug)]
pub struct Locator {
    source: Option<LocateSource>,
    spans: VecDeque<LocatedSpan>,
    /// The exclusive end of the requested plaintext range.
    end: u64,
}

impl Locator {
    /// Creates a locator for `content` up to `end`, starting with the `spans` that are already known.
    #[must_use]
    pub fn new(content: &Content, spans: Vec<LocatedSpan>, end: u64) -> Self {
        let source = match content {
            Content::Empty => None,
            Content::Single(extent) | Content::Shared(extent) | Content::Held(extent, _) => {
                Some(LocateSource::Extent(extent.clone()))
            }
            Content::Manifest(manifest) => Some(LocateSource::Manifest(*manifest)),
        };
        Self {
            source,
            spans: spans.into(),
            end,
        }
    }

    /// Returns the span that contains byte `offset`, and discards the spans before it.
    ///
    /// # Errors
    /// `Error::ReadAborted` if the version's data has been deleted, or an error if the metadata service does
    /// not respond.
    pub async fn span_at(&mut self, session: &Arc<Session>, offset: u64) -> Result<LocatedSpan, Error> {
        while self
            .spans
            .front()
            .is_some_and(|span| span.offset + span.bytes <= offset)
        {
            self.spans.pop_front();
        }
        if self.spans.front().is_none_or(|span| span.offset > offset) {
            self.spans = self
                .query_spans(session, offset, self.end.saturating_sub(offset))
                .await?
                .into();
        }
        match self.spans.front() {
            Some(span) if span.offset <= offset && offset < span.offset + span.bytes => Ok(span.clone()),
            Some(_) => Err(Error::UnexpectedResponse("a chunk location query")),
            None => Err(Error::ReadAborted(AbortReason::DataDeleted)),
        }
    }

    /// Queries the current span for byte `offset`, ignoring any cached location.
    ///
    /// # Errors
    /// As [`Locator::span_at`].
    pub async fn relocate(
        source: &LocateSource,
        session: &Arc<Session>,
        offset: u64,
    ) -> Result<LocatedSpan, Error> {
        let mut fresh = Self {
            source: Some(source.clone()),
            spans: VecDeque::new(),
            end: offset + 1,
        };
        fresh.span_at(session, offset).await
    }

    /// Returns the source that later queries use, or `None` for an empty object.
    #[must_use]
    pub fn source(&self) -> Option<&LocateSource> {
        self.source.as_ref()
    }

    async fn query_spans(
        &self,
        session: &Arc<Session>,
        offset: u64,
        bytes: u64,
    ) -> Result<Vec<LocatedSpan>, Error> {
        let Some(source) = self.source.clone() else {
            return Ok(Vec::new());
        };
        let query = query::Locate {
            source,
            offset,
            bytes,
        };
        session.read(query).await
    }
}
