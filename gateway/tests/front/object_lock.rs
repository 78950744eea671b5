//! Object_lock.
