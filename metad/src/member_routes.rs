//! The paths and the connection channel for calls between metadata nodes that are not part of Raft.

/// A metadata node requests that the leader commit its member row: `Command` → `EmptyMessage`.
pub(crate) const PUBLISH: &str = "/v1/member/publish";
/// The leader polls the disk of another node: `EmptyMessage` → `EmptyMessage`, or `MetadError::NoSpace` while
/// it is full.
pub(crate) const DISK: &str = "/v1/member/disk";
/// The leader of a new store queries whether a peer was started with `--disk`: `EmptyMessage` → `HasDisks`.
pub(crate) const HAS_DISKS: &str = "/v1/member/has-disks";
/// A metadata node reports its CAs to the leader: `CaReport` → `CaReply`.
pub(crate) const MEMBER_CAS: &str = "/v1/member/cas";
/// The channel whose connections carry calls that are forwarded to the leader. The other channels carry
/// Raft's traffic.
pub(crate) const FORWARD_CHANNEL: u8 = 16;
