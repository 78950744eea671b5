//! A gateway converts the chunks whose layout differs from that of their class.

use super::{Cluster, pick};
use ullage_model::command::SessionCommand;
use ullage_model::fat::chunks;
use ullage_model::fat::conversion::{self, ConversionCommand, Recode};
use ullage_model::fat::rows::{ChunkNote, CopyState};
use ullage_model::reply::Reply;

impl Cluster {
    /// Stores the selected chunk in its class's layout, and commits that unless the gateway crashes first. The
    /// new layout is sometimes incomplete or misplaced, and must then be rejected.
    pub(super) fn convert(&mut self, at: usize, number: u8, sent: (u8, u8), crashes: bool) {
        let queued = conversion::queued(&self.world.rows, None, usize::MAX).unwrap();
        let Some(place) = pick(&queued, number).map(|at| queued[at]) else {
            return;
        };
        let old = chunks::get(&self.world.rows, place).unwrap().unwrap().row;
        if old.count_distinct(|copy| copy.state.is_readable()) < old.needed() {
            return;
        }
        let Some(mut chunk) = self.send(at, sent, old.plaintext_bytes).filter(|_| !crashes) else {
            return;
        };
        chunk.digest = old.digest;
        let recode = Recode {
            place,
            from: old.chunk,
            class: self.world.class_ref(),
            chunk,
            note: ChunkNote::default(),
        };
        let reply = self.submit(
            at,
            SessionCommand::Conversion(Box::new(ConversionCommand::Recode(recode))),
        );
        let now = chunks::get(&self.world.rows, place).unwrap().unwrap();
        if reply != Reply::Done {
            assert_eq!(now.row, old, "a rejected conversion changed the chunk");
            return;
        }
        let good = now.row.count_distinct(|copy| copy.state == CopyState::Good);
        assert_eq!(
            good - now.row.needed(),
            self.class().parity_shards() as usize,
            "{now:?}"
        );
        assert!(!now.unconverted, "{now:?}");
        match now.row.stripe {
            Some(_) => self.coverage.conversions_to_shards += 1,
            None => self.coverage.conversions_to_copies += 1,
        }
    }
}
