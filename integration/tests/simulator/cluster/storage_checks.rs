//! Checks of the replicas and devices in runs with storage faults.

use super::ClusterScenario;
use crate::plan::{Host, METADS};
use crate::stripes::live_chunks;
use crate::traffic::CANARY_BYTES;
use anyhow::{Context, ensure};
use ullage_model::fat::lineage::{self, RollbackRow};
use ullage_model::fat::query;
use ullage_model::fat::rows::CopyState;
use ullage_model::ids::CopyId;

/// A copy that the FAT lists as good.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedCopy {
    pub vendor: usize,
    pub copy: CopyId,
    pub is_canary: bool,
}

impl ClusterScenario {
    /// Returns the good copies of live chunks in the state of metadata node `number`.
    pub fn listed_copies(&self, number: usize) -> anyhow::Result<Vec<ListedCopy>> {
        let metad = self.metads[number].metad();
        let state = metad
            .with_context(|| format!("metad-{number} is not running"))?
            .rows();
        let rows = state.snapshot();
        let mut listed = Vec::new();
        for chunk in live_chunks(&rows)? {
            for copy in chunk
                .row
                .copies
                .iter()
                .filter(|copy| copy.state == CopyState::Good)
            {
                let name = query::vendor(&rows, copy.vendor)?.map(|row| row.name);
                let vendor =
                    (0..self.vendors.len()).find(|&vendor| Some(Host::Vendor(vendor).to_string()) == name);
                listed.push(ListedCopy {
                    vendor: vendor.context("a copy is on an unknown vendor")?,
                    copy: chunk.row.copy_id(copy),
                    is_canary: chunk.row.plaintext_bytes == CANARY_BYTES,
                });
            }
        }
        Ok(listed)
    }

    pub fn check_stored(&self, copies: &[ListedCopy]) -> anyhow::Result<()> {
        for vendor in &self.vendors {
            let intact = vendor.intact_copies()?;
            for listed in copies.iter().filter(|listed| listed.vendor == vendor.number) {
                ensure!(
                    intact.contains(&listed.copy),
                    "a committed copy is erased or damaged: {listed:?}"
                );
            }
        }
        Ok(())
    }

    /// Returns the rollback that the leader has recorded.
    pub fn rollback(&self) -> Option<RollbackRow> {
        let (_, leader) = self.leading_metad()?;
        lineage::rollback(&**leader.rows()).expect("read the lineage")
    }

    pub fn has_closed_leases_of(&self, copies: &[ListedCopy]) -> bool {
        self.leading_metad().is_some_and(|(_, leader)| {
            let closed = query::closed_leases(&**leader.rows()).expect("read the closed leases");
            copies.iter().all(|listed| closed.is_closed(listed.copy.lease))
        })
    }

    /// Checks what must hold at every moment.
    pub(super) fn check_damage_is_contained(&self) -> anyhow::Result<()> {
        let corrupt = self.metads.iter().filter(|host| host.disk.is_state_corrupt());
        ensure!(corrupt.count() <= 1, "a damaged snapshot was installed");
        if !self
            .plan
            .storage
            .is_some_and(|storage| storage.incident.is_rollback())
        {
            let rollback = self.rollback();
            ensure!(
                rollback.is_none(),
                "the leader lacks committed entries: {rollback:?}"
            );
        }
        Ok(())
    }

    /// Checks that the cluster has its full redundancy again.
    pub fn check_healed(&self) -> anyhow::Result<()> {
        let (leader, _) = self.leading_metad().context("there is no leader")?;
        let voters = self.metads[leader].voters();
        ensure!(voters.len() == METADS, "the voters are {voters:?}");
        for host in &self.metads {
            let number = host.number;
            ensure!(
                !host.disk.is_state_corrupt(),
                "the state of metad-{number} is corrupt"
            );
            ensure!(
                host.metad().is_some_and(|metad| voters.contains(&metad.node())),
                "metad-{number} is no voter"
            );
        }
        self.check_stored(&self.listed_copies(leader)?)
    }
}
