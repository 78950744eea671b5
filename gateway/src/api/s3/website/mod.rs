//! Buckets as websites.
