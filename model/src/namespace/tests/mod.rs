//! Tests of the namespace, all through `decide`: each command is followed by a check of every invariant.

mod access;
mod account_quota;
mod admin;
mod bounds;
mod buckets;
mod checkouts;
mod copies;
mod levels;
mod listing;
mod listing_uploads;
mod location;
mod locks;
mod lost;
mod objects;
mod parts;
mod reference_model;
mod releases;
mod sums;
mod tags;
mod unreadable;
mod uploads;
mod users;
mod versions;
mod world;
