//! What the operator needs to know about a restored state before accepting it.
