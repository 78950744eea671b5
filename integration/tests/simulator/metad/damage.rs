//! Damages the storage of a stopped metadata node, and checks the evidence that the node keeps.

use super::MetadHost;
use crate::plan::storage::ReplicaDamage;
use crate::plan::{Defect, sub_generator};
use anyhow::{Context, ensure};
use rand::RngExt;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use ullage_metad::backup::vendors::FromVendors;
use ullage_metad::store::quarantine;
use ullage_metad_test_utils::DiskCopy;

const MARKER: &str = "ullage-metad";

impl MetadHost {
    pub fn damage(&self, damage: ReplicaDamage, earlier: &DiskCopy) -> anyhow::Result<()> {
        match damage {
            ReplicaDamage::TruncatedLog => self.disk.truncate_log(earlier),
            ReplicaDamage::CorruptLog => self.disk.corrupt_log(earlier),
            ReplicaDamage::CorruptLogAndMark => {
                self.disk.corrupt_log(earlier);
                self.disk.lose_high_water();
            }
            ReplicaDamage::CorruptMarker => {
                let marker = self.data.join(MARKER);
                let mut bytes = fs::read(&marker)?;
                let fields = str::from_utf8(&bytes)?
                    .find("checksum")
                    .context("the marker has no checksum")?;
                bytes[sub_generator(self.plan.seed, 5).random_range(0..fields)] ^= 1;
                fs::write(&marker, bytes)?;
            }
            ReplicaDamage::CorruptState => self.disk.corrupt_state(),
            ReplicaDamage::OlderDirectory => self.disk.roll_back_directory(earlier),
            ReplicaDamage::OlderMachine => self.disk.roll_back_machine(earlier),
            ReplicaDamage::Wiped => {
                fs::remove_dir_all(&self.data)?;
                self.disk.clear();
            }
        }
        match self.plan.defect {
            Some(Defect::SilentTruncation) => self.disk.lose_high_water(),
            Some(Defect::RejoinsWithOldId) => self.disk.clear(),
            _ => {}
        }
        Ok(())
    }

    /// Empties the node, and gives it `--restore-from` for all further starts.
    pub fn wipe_for_restore(&self, from: FromVendors) -> anyhow::Result<()> {
        *self.restore_from.lock() = Some(Arc::new(from));
        self.damage(ReplicaDamage::Wiped, &self.disk.copy())
    }

    /// Checks that the node has moved exactly one replica aside.
    pub fn check_rebuilt(&self) -> anyhow::Result<()> {
        let kept = quarantine::kept(&self.data);
        ensure!(kept.len() == 1, "metad-{} has kept {kept:?}", self.number);
        self.check_evidence(&kept[0])
    }

    /// Checks that the node has stopped, and has left its replica in place.
    pub fn check_stopped(&self) -> anyhow::Result<()> {
        ensure!(
            self.metad().is_none(),
            "metad-{} runs with a damaged replica",
            self.number
        );
        self.check_evidence(&self.data)
    }

    fn check_evidence(&self, replica: &Path) -> anyhow::Result<()> {
        ensure!(replica.join(MARKER).exists(), "{replica:?} has no replica");
        let reason = quarantine::reason(replica)?.context("the damaged replica is not quarantined")?;
        let disk = self.data.parent().context("the data directory has no parent")?;
        ensure!(
            reason.contains(&*disk.to_string_lossy()),
            "no file is named in: {reason}"
        );
        Ok(())
    }
}
