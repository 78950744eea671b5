//! Website.
