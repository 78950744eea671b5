//! Tests of what spinning disks need: few seeks and syncs, shared disk time, and no work while the store is idle.
mod idle_clock;
mod idle_threads;
mod metadata_reads;
mod metadata_syncs;
mod repair;
mod segments;
mod sleep;
mod writes;
