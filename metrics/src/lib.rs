//! Declares each metric of a service once.
//!
//! [`metrics!`] turns a struct with documented fields into Prometheus metrics. The fields have the types of the
//! `prometheus` crate, so the macro adds nothing to the cost of an update. A service either registers the struct and
//! updates it as events occur, or has it filled on each scrape by [`collect_on_scrape`]. A test in this crate generates the
//! tables of `docs/reference/metrics.md` from the declarations.

mod declaration;
mod declare;
mod scrape;
mod values;

pub use declaration::{Declaration, Declared, Metric};
pub use scrape::collect_on_scrape;
pub use values::{GaugeSeries, doubling, to_i64};
