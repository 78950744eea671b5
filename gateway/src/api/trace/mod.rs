//! Records the requests to the S3 port, for the request log and for live traces.
//!
//! A request is recorded if a log or a trace exists when it arrives, which costs one atomic load to find out. The record is
//! task-local, so the code that learns a fact adds it with [`note`]. It is published when the response ends or is dropped.
//! Publishing only appends to bounded queues: a slow destination loses records, which are counted, and delays no request.
//!
//! A record never has the query or, apart from the user agent and the host, a header's value, because those carry secrets.

mod log_file;
mod reason;
mod recorder;
mod recording;

pub(crate) use recorder::Recorder;
pub(crate) use recording::{Recording, is_recorded, note, note_error, note_head};
