//! File operations that the services share: durable writes, calls to disks that may hang, and what the kernel reports about
//! mounts, file systems and drives. Code that uses [`vfs`] also runs on the in-memory file system in `files/test-utils/`.

pub mod atomic;
pub mod detached;
pub mod directory_lock;
pub mod drive;
pub mod file_system;
pub mod fsync;
pub mod limits;
pub mod lock_id;
pub mod mounts;
pub mod rocksdb_records;
pub mod spin_up;
pub mod vfs;
pub mod whole_file;
