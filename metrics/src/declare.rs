//! The macro that declares a struct of metrics.

/// Declares a struct whose fields are metrics, implements [`Declared`](crate::Declared) for it, and gives it the
/// constructor `register`.
///
/// ```text
/// /// Duration of a read, by outcome.
/// ///
/// /// It includes [retries](tuning.md).
/// #[metric("ullage_read_seconds", labels("outcome" = ["good", "failed"]), buckets = SECONDS)]
/// pub read_seconds: HistogramVec,
/// ```
///
/// The first paragraph of the comment is the help text. Further paragraphs appear only in `docs/reference/metrics.md`, so
/// links are relative to that file.
///
/// If every label lists its values, all their combinations are exported as 0 from the start. Otherwise the first increment
/// of a series would look like a process start. A vector without labels is a single series that is absent until it is set.
///
/// Other fields go into a block `internal { … }` after the struct. Their initial values can use the metrics by their field
/// names, for example to resolve a series in advance, so that a hot path does not take the lock of the vector.
#[macro_export]
macro_rules! metrics {
    (@slice) => { &[] };
    (@slice $items:expr) => { &$items[..] };
    (
        $(#[$attribute:meta])*
        $visibility:vis struct $name:ident {
            $(
                $(#[doc = $doc:literal])+
                #[metric(
                    $metric:literal
                    $(, labels($($label:literal $(= $values:expr)?),+))?
                    $(, buckets = $buckets:expr)?
                )]
                $field_visibility:vis $field:ident: $ty:ty,
            )+
        }
        $(internal {
            $(
                $(#[$internal_attribute:meta])*
                $internal_visibility:vis $internal:ident: $internal_ty:ty = $initial:expr,
            )+
        })?
    ) => {
        $(#[$attribute])*
        $visibility struct $name {
            $($(#[doc = $doc])+ $field_visibility $field: $ty,)+
            $($($(#[$internal_attribute])* $internal_visibility $internal: $internal_ty,)+)?
        }

        impl $name {
            /// Creates the metrics and registers them.
            ///
            /// # Errors
            /// Fails if `registry` already has a metric with one of the names.
            #[allow(dead_code, reason = "a struct that is filled on each scrape is not registered")]
            $visibility fn register(registry: &::prometheus::Registry) -> ::prometheus::Result<Self> {
                let metrics = <Self as $crate::Declared>::create(&[])?;
                $crate::Declared::export(&metrics, registry)?;
                Ok(metrics)
            }
        }

        impl $crate::Declared for $name {
            fn create(constants: &[(&str, &str)]) -> ::prometheus::Result<Self> {
                $(
                    let $field = <$ty as $crate::Metric>::create(&$crate::Declaration {
                        name: $metric,
                        comment: &[$($doc),+],
                        labels: &[$($(($label, $crate::metrics!(@slice $($values)?))),+)?],
                        buckets: $crate::metrics!(@slice $($buckets)?),
                        constants,
                    })?;
                )+
                Ok(Self { $($($internal: $initial,)+)? $($field,)+ })
            }

            fn collectors(&self) -> Vec<Box<dyn ::prometheus::core::Collector>> {
                vec![$(Box::new(self.$field.clone())),+]
            }
        }
    };
}
