//! S3 Select, as pure code.
