//! Creates a metric of each type from its declaration.

use prometheus::core::{
    Atomic, Collector, GenericCounter, GenericCounterVec, GenericGauge, GenericGaugeVec, MetricVec,
    MetricVecBuilder,
};
use prometheus::{Histogram, HistogramOpts, HistogramVec, Opts, Registry, Result};

/// A struct that [`metrics!`](crate::metrics) has declared.
pub trait Declared: Sized {
    /// Creates the metrics without registering them. Each pair in `constants` is a key and its value. The value replaces
    /// `<key>` in the names, and a label called `key` becomes a constant label with that value.
    ///
    /// # Errors
    /// Fails if a name is invalid, or the labels or buckets do not suit a metric's type.
    fn create(constants: &[(&str, &str)]) -> Result<Self>;

    /// Returns a handle of each metric.
    fn collectors(&self) -> Vec<Box<dyn Collector>>;

    /// Registers the metrics.
    ///
    /// # Errors
    /// Fails if `registry` already has a metric with one of the names.
    fn export(&self, registry: &Registry) -> Result<()> {
        self.collectors()
            .into_iter()
            .try_for_each(|metric| registry.register(metric))
    }
}

/// A type that a field in [`metrics!`](crate::metrics) can have.
pub trait Metric: Sized {
    /// # Errors
    /// Fails if the name is invalid, or the labels or buckets do not suit the type.
    fn create(declaration: &Declaration<'_>) -> Result<Self>;
}

/// What [`metrics!`](crate::metrics) states about one metric.
#[derive(Debug)]
pub struct Declaration<'a> {
    pub name: &'a str,
    /// The lines of the field's comment.
    pub comment: &'a [&'a str],
    /// The name of each label, and the values that are known in advance.
    pub labels: &'a [(&'a str, &'a [&'a str])],
    pub buckets: &'a [f64],
    /// See [`Declared::create`].
    pub constants: &'a [(&'a str, &'a str)],
}

impl Declaration<'_> {
    fn options(&self) -> Opts {
        let lines = self.comment.iter().map(|line| line.trim());
        let help: Vec<&str> = lines.take_while(|line| !line.is_empty()).collect();
        let mut options = Opts::new(self.name, help.join(" "));
        for (key, value) in self.constants {
            options.name = options.name.replace(&format!("<{key}>"), value);
        }
        for (label, _) in self.labels {
            options = match self.constant(label) {
                Some(value) => options.const_label(*label, value),
                None => options.variable_label(*label),
            };
        }
        options
    }

    fn constant(&self, label: &str) -> Option<&str> {
        let constant = self.constants.iter().find(|(key, _)| *key == label);
        constant.map(|(_, value)| *value)
    }

    fn histogram_options(&self) -> HistogramOpts {
        HistogramOpts::from(self.options()).buckets(self.buckets.to_vec())
    }

    /// Creates a vector with `new`, and a series for each combination of the labels' values.
    fn vector<B: MetricVecBuilder>(
        &self,
        new: impl FnOnce(&[&str]) -> Result<MetricVec<B>>,
    ) -> Result<MetricVec<B>> {
        let labels = self
            .labels
            .iter()
            .filter(|(name, _)| self.constant(name).is_none());
        let names: Vec<&str> = labels.clone().map(|(name, _)| *name).collect();
        let vector = new(&names)?;
        if names.is_empty() {
            return Ok(vector);
        }
        let mut combinations: Vec<Vec<&str>> = vec![Vec::new()];
        for (_, values) in labels {
            combinations = combinations
                .iter()
                .flat_map(|start| values.iter().map(move |value| [&start[..], &[*value]].concat()))
                .collect();
        }
        for values in combinations {
            vector.get_metric_with_label_values(&values)?;
        }
        Ok(vector)
    }
}

impl<P: Atomic> Metric for GenericCounter<P> {
    fn create(declaration: &Declaration<'_>) -> Result<Self> {
        Self::with_opts(declaration.options())
    }
}

impl<P: Atomic> Metric for GenericGauge<P> {
    fn create(declaration: &Declaration<'_>) -> Result<Self> {
        Self::with_opts(declaration.options())
    }
}

impl Metric for Histogram {
    fn create(declaration: &Declaration<'_>) -> Result<Self> {
        Self::with_opts(declaration.histogram_options())
    }
}

impl<P: Atomic> Metric for GenericCounterVec<P> {
    fn create(declaration: &Declaration<'_>) -> Result<Self> {
        declaration.vector(|labels| Self::new(declaration.options(), labels))
    }
}

impl<P: Atomic> Metric for GenericGaugeVec<P> {
    fn create(declaration: &Declaration<'_>) -> Result<Self> {
        declaration.vector(|labels| Self::new(declaration.options(), labels))
    }
}

impl Metric for HistogramVec {
    fn create(declaration: &Declaration<'_>) -> Result<Self> {
        declaration.vector(|labels| Self::new(declaration.histogram_options(), labels))
    }
}
