//! Tests of the namespace. All commands go through `decide`, and every invariant is checked after each one.

mod access;
mod account_quota;
mod admin;
mod bounds;
mod buckets;
mod checkouts;
mod copies;
mod counter_limits;
mod garbage_collection;
mod imports;
mod levels;
mod listing;
mod listing_uploads;
mod location;
mod locks;
mod lost;
mod objects;
mod parts;
mod reasons;
mod reference_model;
mod tags;
mod unreadable;
mod uploads;
mod users;
mod versions;
mod world;
