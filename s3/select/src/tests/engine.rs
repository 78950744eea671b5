//! Runs the engine on an object in memory.

use crate::options::{CsvDialect, CsvInput, Format, Header, Output, Request};
use crate::{Host, Result, run};
use std::cell::{Cell, RefCell};
use std::io::{Read, Write as _};
use std::ops::Range;

const NOW_MS: u64 = 1_507_910_531_123;

#[derive(Default)]
pub struct InMemory<'a> {
    pub object: &'a [u8],
    pub read_bytes: Cell<u64>,
    pub reserved_bytes: Cell<usize>,
    pub records: RefCell<Vec<u8>>,
}

impl Host for InMemory<'_> {
    fn object_bytes(&self) -> u64 {
        self.object.len() as u64
    }

    fn read(&self, range: Range<u64>) -> Box<dyn Read + '_> {
        self.read_bytes.update(|bytes| bytes + range.end - range.start);
        Box::new(&self.object[range.start as usize..range.end as usize])
    }

    fn advance(&self, _: usize) -> Result<()> {
        Ok(())
    }

    fn reserve(&self, bytes: usize) -> Result<()> {
        self.reserved_bytes.update(|before| before + bytes);
        Ok(())
    }

    fn send(&self, records: Vec<u8>) -> Result<()> {
        self.records.borrow_mut().extend(records);
        Ok(())
    }
}

impl InMemory<'_> {
    /// Returns the output records, or the error code.
    pub fn outcome(&self, request: &Request) -> String {
        match run(request, NOW_MS, self) {
            Ok(()) => String::from_utf8(self.records.take()).unwrap(),
            Err(error) => error.code.as_str().to_owned(),
        }
    }
}

pub fn outcome(request: &Request, object: impl AsRef<[u8]>) -> String {
    InMemory {
        object: object.as_ref(),
        ..InMemory::default()
    }
    .outcome(request)
}

/// Builds a request with JSON output and no record delimiter.
pub fn request(sql: &str, format: Format) -> Request {
    let output = Output::Json {
        record_delimiter: String::new(),
    };
    Request {
        expression: sql.to_owned(),
        format,
        compression: None,
        range: None,
        output,
    }
}

pub fn dialect() -> CsvDialect {
    CsvDialect {
        field_delimiter: ",".to_owned(),
        record_delimiter: "\n".to_owned(),
        quote: Some('"'),
        escape: None,
    }
}

/// Returns a CSV format that uses a header row, with `change` applied.
pub fn csv(change: impl FnOnce(&mut CsvInput)) -> Format {
    let mut input = CsvInput {
        dialect: dialect(),
        header: Header::Use,
        comment: Some('#'),
        quoted_record_delimiter: false,
    };
    change(&mut input);
    Format::Csv(input)
}

pub fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

pub fn bzip2(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::best());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}
