//! Samples of keys, and how objects are encrypted.
