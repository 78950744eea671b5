//! Stores logs and inventories in their buckets, as a PutObject of the service that makes them. Two must be allowed to write there:
