//! Compares two endpoints in interleaved rounds. The machine's performance drifts, so only results from the
//! same minute are comparable.

use serde::Serialize;

use crate::run::PreparedWorkload;
use crate::stats::{Summary, median};
use crate::target::Target;
use crate::workload::{Spec, Workload};

/// The results of all rounds of one workload.
#[derive(Clone, Debug, Serialize)]
pub struct Comparison {
    pub name: String,
    pub spec: Spec,
    /// A description of the goal, if the row has one.
    pub goal: Option<String>,
    /// The results of the first endpoint, by round.
    pub a: Vec<Summary>,
    /// The results of the second endpoint. Empty if there is none.
    pub b: Vec<Summary>,
    /// The first endpoint's rate divided by the second's, for each round.
    pub ratios: Vec<f64>,
}

impl Comparison {
    /// Measures both endpoints in each round, alternating which goes first. Deletes the objects at the end
    /// unless `keep` is set.
    pub fn measure(
        name: &str,
        a: &Target,
        b: Option<&Target>,
        spec: &Spec,
        rounds: u32,
        keep: bool,
    ) -> anyhow::Result<Self> {
        let mut first = PreparedWorkload::new(a, spec, name)?;
        let mut second = b
            .map(|target| PreparedWorkload::new(target, spec, name))
            .transpose()?;
        let result = Self::of_prepared(name, &mut first, second.as_mut(), rounds)?;
        if !keep {
            first.clean_up()?;
            if let Some(mut second) = second {
                second.clean_up()?;
            }
        }
        Ok(result)
    }

    /// Like [`Comparison::measure`], for workloads whose objects are used again afterwards.
    pub fn of_prepared(
        name: &str,
        first: &mut PreparedWorkload,
        second: Option<&mut PreparedWorkload>,
        rounds: u32,
    ) -> anyhow::Result<Self> {
        Self::of_turns(name, first, second, rounds, PreparedWorkload::run)
    }

    /// Like [`Comparison::of_prepared`], but `turn` runs and measures a workload.
    pub fn of_turns(
        name: &str,
        first: &mut PreparedWorkload,
        mut second: Option<&mut PreparedWorkload>,
        rounds: u32,
        turn: impl Fn(&mut PreparedWorkload) -> anyhow::Result<Summary>,
    ) -> anyhow::Result<Self> {
        let mut result = Self {
            name: name.to_owned(),
            spec: first.spec().clone(),
            goal: None,
            a: Vec::new(),
            b: Vec::new(),
            ratios: Vec::new(),
        };
        for round in 0..rounds {
            let (mine, theirs) = match &mut second {
                None => (turn(first)?, None),
                Some(second) if round % 2 == 0 => {
                    let mine = turn(first)?;
                    (mine, Some(turn(second)?))
                }
                Some(second) => {
                    let theirs = turn(second)?;
                    (turn(first)?, Some(theirs))
                }
            };
            if let Some(theirs) = theirs {
                if theirs.operations_per_second > 0.0 {
                    result
                        .ratios
                        .push(mine.operations_per_second / theirs.operations_per_second);
                }
                result.b.push(theirs);
            }
            result.a.push(mine);
        }
        Ok(result)
    }

    /// Returns the median ratio, if two endpoints were compared.
    #[must_use]
    pub fn ratio(&self) -> Option<f64> {
        (!self.ratios.is_empty()).then(|| median(&self.ratios))
    }

    /// Returns whether the rate is reported in bytes per second, as it is for large objects.
    #[must_use]
    pub fn in_bytes(&self) -> bool {
        let moves_bodies = matches!(
            self.spec.workload,
            Workload::Put | Workload::Get | Workload::Multipart
        );
        moves_bodies && self.spec.size >= 1 << 20
    }
}
