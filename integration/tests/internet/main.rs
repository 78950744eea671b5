//! Vendors on the open internet, tested with real processes: slow links, NAT, owners' traffic limits and
//! limited trust.

#[path = "../cluster/health/advice/shell.rs"]
mod advice;
mod limits;
mod links;
mod nat;
mod off_site;
mod outbound;
mod owner;
mod reads;
mod rebuilds;
mod trust;
mod writes;
