//! The metadata nodes as the leader sees them, and how close they are to losing their quorum.

#[derive(Debug, Default)]
pub struct Node {
    pub address: String,
    pub is_leader: bool,
    pub is_voter: bool,
    pub is_offline: bool,
    pub is_full: bool,
    pub is_filling: bool,
    /// The number of log entries that it lacks, if it is far behind.
    pub entries_behind: Option<u64>,
}

impl Node {
    pub(crate) fn acknowledges_writes(&self) -> bool {
        !self.is_offline && self.entries_behind.is_none()
    }
}

#[derive(Debug, Default)]
pub struct Nodes(pub Vec<Node>);

impl Nodes {
    /// Whether a quorum can only be formed with a voter whose disk is full.
    #[must_use]
    pub fn quorum_needs_full_disk(&self) -> bool {
        self.voters(|node| node.is_full) > 0
            && self.voters(|node| !node.is_full && node.acknowledges_writes()) < self.majority()
    }

    /// Returns the number of voters that may fail before the quorum is lost.
    pub(crate) fn spare_voters(&self) -> u32 {
        let working = self.voters(Node::acknowledges_writes);
        u32::try_from(working.saturating_sub(self.majority())).unwrap_or(0)
    }

    pub(crate) fn voters(&self, wanted: impl Fn(&Node) -> bool) -> usize {
        self.0.iter().filter(|node| node.is_voter && wanted(node)).count()
    }

    pub(crate) fn majority(&self) -> usize {
        self.voters(|_| true) / 2 + 1
    }
}
