//! Machines with `--disk`, where each disk is a failure domain.

mod alerts;
mod bad_sectors;
mod capacity;
mod drives;
mod failures;
mod full_data_disks;
mod full_system_disk;
mod host;
mod inputs;
mod key_shares;
mod layout;
mod metadata_space;
mod mirror;
mod node;
mod operator;
mod placement;
mod replacement;
mod returning;
mod slow_start;
mod small_objects;
mod start_guards;
mod trial;
mod wrong_clock;
