//! The File Allocation Table: vendors, their space, who holds each part of it, and where every chunk is
//! stored.
//!
//! A vendor's space is tracked per device class. Its bytes move through one cycle, which [`space`]
//! implements:
//!
//! ```text
//!             allocate                 commit             garbage collection
//!   free ───────────────► leased ───────────────► used ───────────────► deleting
//!    ▲                      │                                              │
//!    │  shrink, or          │                                              │
//!    ├──────────────────────┘                                              │
//!    │  confirmed close                                                    │
//!    └─────────────────────────────────────────────────────────────────────┘
//!                                acknowledge
//! ```
//!
//! A lease starts open. It becomes closing when it is returned, its deadline passes or its session ends, and
//! from then on nothing can be committed under it. It is deleted once all of its vendors have confirmed the
//! close. A copy stays in the FAT, good or not, while its blob is referenced. After that it waits in the
//! garbage queue, becomes a deletion order, and is removed when the vendor acknowledges the deletion. These
//! steps are never reversed. A live chunk may also gain and lose copies ([`copies`]), and each copy that it
//! loses is deleted in the same way. With a deletion delay, an unreferenced blob is [`retained`] first, and
//! can be revived until its deletion is ordered.
//!
//! Each kind of transition has its own file: [`cluster`], [`vendor`], [`class`] (settings), [`allocate`],
//! [`commit`], [`close`], [`garbage`], [`checkout`], [`damage`], [`copies`], [`conversion`], [`plan`], [`placement_scan`],
//! [`invite`], [`trust`] and [`member`]. [`epoch`] takes over the table after metadata nodes were lost, and
//! [`adopt`] and [`salvage`] recover copies that a restored table does not reference. [`ledger`] records the service that
//! vendors provided, [`history`] records changes to copies, and [`off_site`] keeps a copy at other owners. The read-only code is in [`query`],
//! [`placement`], [`choice`], [`moves`], [`names`], [`selection`] and [`what_if`]. Only [`chunks`] writes
//! chunk rows. The namespace interacts with the FAT only when space is committed and during garbage
//! collection.
//!
//! `model/test-utils/` checks that the following hold after every command:
//! - The leased, used and deleting bytes of each space row equal the sums over unconfirmed leases, chunk rows
//!   and deletion orders, and its capacity matches the vendor's devices.
//! - The copies index lists exactly the copies in chunk rows.
//! - Every chunk that is not being deleted belongs to one version, building blob, shared blob or garbage
//!   queue entry.
//! - Nothing is both garbage and referenced.
//! - Unhealthy chunks are in the repair queue, and all chunks are counted by health.

pub mod adopt;
pub mod allocate;
pub mod at_home;
pub mod audit;
pub mod backup_progress;
pub mod capacity;
pub mod checkout;
pub mod choice;
pub mod chunks;
pub mod class;
pub mod close;
pub mod cluster;
pub mod cluster_ca;
pub mod commit;
pub mod conversion;
pub mod copies;
pub mod damage;
pub mod departure;
pub mod epoch;
pub mod garbage;
pub mod history;
pub mod invite;
pub mod keys;
pub mod layout;
pub mod ledger;
pub mod legacy;
pub mod lineage;
pub mod lost_after;
pub mod machines;
pub mod margin;
pub mod member;
pub mod move_controls;
pub mod moves;
pub mod names;
pub mod off_site;
pub mod off_site_queue;
pub mod off_site_transition;
pub mod offline;
pub mod placement;
pub mod placement_scan;
pub mod plan;
pub mod prices;
pub mod query;
pub mod rebuild_check;
pub mod replacement;
pub mod reservation;
pub mod restore;
pub mod retained;
pub mod rows;
pub mod salvage;
pub mod selection;
pub mod session;
pub mod shortage;
pub mod site;
pub mod space;
mod stripes;
pub mod tolerance;
pub mod trust;
pub mod usable;
pub mod vendor;
pub mod vendor_backup;
pub mod what_if;
pub mod written_off;
