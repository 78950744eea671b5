//! Samples of access logs and inventories.
