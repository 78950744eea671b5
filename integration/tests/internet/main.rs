//! Vendors on the open internet: slow lines, NAT, owners' limits and limited trust, on real processes.
