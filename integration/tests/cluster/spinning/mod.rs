//! Tests of what spinning disks need: few seeks and syncs, shared disk time, and no work while the store is idle.
mod metadata_syncs;
mod repair;
mod sleep;
mod writes;
mod idle_clock;
mod segments;
