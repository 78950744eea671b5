//! The website endpoint: which object answers a visitor. Visitors are anonymous whatever they send, each object is judged as their
