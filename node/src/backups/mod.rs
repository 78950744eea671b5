//! The storage of metadata backups, shared by `ullage admin backup` and by the services that restore one.
//!
//! A *place* is a directory or an S3 prefix. Its files are immutable, and their names describe them completely, so there is no
//! index file to lock or to lose. `ullage_metad::backup` defines their contents.

mod bucket;
pub mod catalog;
pub mod encryption;
pub mod file;
pub mod local;
pub mod name;
pub mod place;
pub mod prune;
pub mod source;
pub mod store_keys;
pub mod upload;
