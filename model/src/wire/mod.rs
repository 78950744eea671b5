//! Messages between services, as plain values.

pub mod address_check;
pub mod agent;
pub mod audit;
pub mod chunk;
pub mod disks;
pub mod enrol;
pub mod leader;
pub mod line;
pub mod members;
pub mod metad;
pub mod outbound;
pub mod owner;
pub mod probe;
pub mod proof;
pub mod reachability;
pub mod routes;
pub mod scrub;
pub mod traffic;
pub mod trust;
pub mod upkeep;
