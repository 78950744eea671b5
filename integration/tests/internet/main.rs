//! Vendors on the open internet: slow lines, NAT, owners' limits and limited trust, on real processes.

mod limits;
mod links;
mod nat;
mod outbound;
mod owner;
mod reads;
mod trust;
mod writes;
