//! Commands and questions of lifecycle rules.
