//! S3 Select, as pure code on top of [`std::io`]. It runs one SQL statement over the records of one object,
//! one record at a time.
//!
//! `sql` parses the statement, `input` decodes bytes into records, `evaluate` computes with the types in
//! `value`, and `output` writes the result. This crate knows nothing about the gateway, clocks or threads; it
//! relies on the [`Host`] for those. Both the statement and the object are untrusted; see [`limits`].

mod error;
mod evaluate;
mod input;
pub mod limits;
mod names;
pub mod options;
mod output;
mod sql;
#[cfg(test)]
mod tests;
mod value;

pub use error::{Code, Error, Result};

use evaluate::{Accumulator, Evaluator};
use input::{Record, Scan};
use options::{Format, Request};
use output::Writer;
use sql::tree::{Projection, Statement};
use std::io::Read;
use std::ops::{ControlFlow, Range};
use value::Value;

/// The services that a query needs from its caller. Any method may block, and any error aborts the query.
pub trait Host {
    /// Returns the length of the object.
    fn object_bytes(&self) -> u64;

    /// Returns a reader for exactly this range, which is within the object.
    fn read(&self, range: Range<u64>) -> Box<dyn Read + '_>;

    /// Reports progress in decompressed bytes. Also called for every record, so that the host can abort the
    /// query at any time.
    fn advance(&self, processed_bytes: usize) -> Result<()>;

    /// Reserves additional memory for a Parquet file's footer and pages, until the query ends.
    fn reserve(&self, bytes: usize) -> Result<()>;

    /// Receives a batch of complete result records.
    fn send(&self, records: Vec<u8>) -> Result<()>;
}

/// Runs a query to completion. `UTCNOW()` returns `now_ms`, in milliseconds since the Unix epoch.
///
/// # Errors
/// Fails if the statement or the object is invalid, or if the host fails. Some records may already have been
/// sent.
pub fn run(request: &Request, now_ms: u64, host: &dyn Host) -> Result<()> {
    let statement = sql::parse(&request.expression)?;
    let is_csv = matches!(request.format, Format::Csv(_));
    let mut select = Select {
        statement: &statement,
        evaluator: Evaluator::new(now_ms, is_csv),
        totals: statement.aggregates.iter().map(Accumulator::new).collect(),
        writer: Writer::new(&request.output, host),
    };
    let mut left = statement.limit.unwrap_or(u64::MAX);
    if left == 0 {
        return Ok(());
    }
    let mut number = 0_u64;
    let scan = Scan {
        request,
        statement: &statement,
        host,
    };
    scan.records(&mut |record| {
        host.advance(0)?;
        number += 1;
        let written = select.process(record).map_err(|error| error.in_record(number))?;
        left -= u64::from(written);
        Ok(if left == 0 {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        })
    })?;
    select.finish()
}

struct Select<'a> {
    statement: &'a Statement,
    evaluator: Evaluator,
    totals: Vec<Accumulator<'a>>,
    writer: Writer<'a>,
}

impl Select<'_> {
    /// Processes one input record. Returns whether it produced an output record.
    fn process(&mut self, record: Record<'_>) -> Result<bool> {
        self.evaluator.begin_record();
        if let Some(condition) = &self.statement.condition
            && self.evaluator.truth(condition, record)? != Some(true)
        {
            return Ok(false);
        }
        if self.totals.is_empty() {
            return self.write(record).map(|()| true);
        }
        for total in &mut self.totals {
            total.add(&self.evaluator, record)?;
        }
        Ok(false)
    }

    fn write(&mut self, record: Record<'_>) -> Result<()> {
        for projection in &self.statement.projections {
            match projection {
                Projection::Named(name, expression) => {
                    self.writer
                        .field(name, &self.evaluator.value(expression, record)?)?;
                }
                Projection::Fields(path) => match self.evaluator.follow(path, record)? {
                    Value::Object(fields) => {
                        for (name, value) in fields.iter() {
                            self.writer.field(name, value)?;
                        }
                    }
                    other => self.writer.field("_1", &other)?,
                },
            }
        }
        self.writer.end_record()
    }

    fn finish(mut self) -> Result<()> {
        if !self.totals.is_empty() {
            self.evaluator.begin_totals(&self.totals)?;
            self.write(Record::Value(&Value::Missing))?;
        }
        self.writer.flush()
    }
}
