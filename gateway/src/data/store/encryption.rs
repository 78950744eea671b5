//! Commands and questions of keys, and how objects are encrypted.
