//! Work beside requests: access logs and inventories.
