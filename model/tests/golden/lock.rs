//! Samples of lock.
