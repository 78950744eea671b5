//! Tests of what spinning disks need: few seeks and syncs, shared disk time, and no work while the store is idle.
