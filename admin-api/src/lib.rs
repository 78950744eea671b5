//! The contract of the admin API: its routes, their requests and responses, and the pure conversions from the model's rows.
//!
//! Each route is declared once, with `routes!` in the module of its family. The declaration generates a struct that implements
//! [`Request`]. Clients encode that struct, and the gateway routes, authorizes and decodes by it. `docs/openapi.json`, the route
//! table in `docs/reference/admin-api.md` and the console's TypeScript types are generated from the declarations by a test of this crate,
//! so doc comments on routes and fields are user documentation.
//!
//! A client must work with older and newer gateways. Responses therefore have a default for every field, ignore unknown fields,
//! and use strings for states. Gateways reject unknown fields in a request body, so a body omits the fields that are not set.

pub mod accounts;
pub mod backups;
pub mod buckets;
pub mod classes;
#[cfg(test)]
mod contract_tests;
pub mod date;
pub mod deletion_delay;
pub mod disks;
pub mod encryption;
mod error;
pub mod explain;
pub mod fat;
mod format;
pub mod gateway;
pub mod health;
pub mod history;
pub mod iam;
pub mod imports;
pub mod members;
pub mod moves;
pub mod off_site;
mod parse;
pub mod prices;
pub mod protection;
pub mod recovery;
pub mod redundancy;
pub mod repair;
pub mod reservations;
pub mod restore;
mod route;
mod router;
pub mod scrubs;
pub mod secret;
pub mod settlement;
pub mod status;
mod summary;
pub mod targets;
pub mod trace;
pub mod trust;
pub mod undo;
pub mod upgrade;
pub mod users;
pub mod vendor_backup;
pub mod vendors;
mod verdicts;
pub mod what_if;

pub use error::{ErrorBody, InvalidRequest};
pub use parse::json as parse_json;
pub use route::{Access, EncodedRequest, JsonRequest, PagedRequest, ReceivedRequest, Request, Route};
pub use router::{RouteError, find_route, routes};

/// The service name in the Signature Version 4 signatures of the admin API.
pub const SERVICE: &str = "ullage";
