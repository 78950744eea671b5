//! Iam.
