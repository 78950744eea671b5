//! The namespace: buckets, versions, manifests, blobs, uploads and users.
//!
//! The namespace interacts with the FAT in two places. [`blob`] commits space through `fat::commit`.
//! [`mod@refcount`] queues garbage through `fat::garbage`, and is called back as that queue is drained. The
//! namespace knows nothing about a blob's chunks except their number.
//!
//! ```text
//!   Slice ──▶ building blob ──FinalizeObject──▶ version ──replaced, deleted──▶ garbage
//!                  │  └──────FinalizePart──▶ shared blob ◀── part, extents of manifests
//!                  └──abandoned, session ended──▶ garbage     last reference dropped ──▶ garbage
//!
//!   CreateUpload ──▶ Open ──CompleteSlice──▶ Completing ──CompleteUpload──▶ Completed ──one day──▶ deleted
//!                     └──────AbortUpload───────┘└─▶ deleted; parts and manifest become garbage
//! ```
//!
//! A copied object references the source's manifest, or converts the source's exclusively owned blob into a
//! shared one. A copied part has its own extents, which reference the source's blobs.
//!
//! `model/test-utils/` checks that the following holds after every command:
//!
//! - The newest version of a key is the live one, unless a delete marker is newer.
//! - At most one version of a key is `null`.
//! - The blob of a single extent belongs exclusively to its version.
//! - A shared blob counts references from parts, extents and versions, and a manifest counts references from
//!   versions.
//! - A reference count that has reached 0 stays at 0, unless [`recovery`] revives a retained blob.
//! - Bucket usage and the total of inline bytes are exact.
//! - Every chunk either has an owner or is garbage.

pub mod access;
pub mod blob;
pub mod bounds;
pub mod bucket;
pub mod checkout;
pub mod class_usage;
pub mod complete;
pub mod copy;
pub mod copy_part;
pub mod delete;
pub mod document;
pub mod edit;
pub mod encryption;
pub mod features;
pub mod finalize;
pub mod grants;
pub mod identity;
pub mod import;
pub mod keys;
pub mod legacy;
pub mod lifecycle;
pub mod list;
pub mod list_uploads;
pub mod list_versions;
pub mod locate;
pub mod lock;
pub mod lookup;
pub mod objects;
pub mod off_site_check;
pub mod outbox;
pub mod parts;
pub mod query;
pub mod recovery;
pub mod refcount;
pub mod reports;
pub mod request;
pub(crate) mod reservation;
pub mod revalidate;
pub mod rows;
pub mod successor;
pub mod tags;
pub mod tenant_limits;
pub mod upload;
pub mod usage;
pub mod user;
pub mod version;

#[cfg(test)]
mod tests;
