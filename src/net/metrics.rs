//! Declaration of the metrics of a component as a table.

use std::fmt;
use std::hash::Hash;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::encoding::{EncodeLabelValue, EncodeMetric, MetricEncoder};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;

/// Declares a struct of metrics, with `Default` and a method `register`. Clones share the metrics.
///
/// ```text
/// pub struct ProxyMetrics, prefix "proxy" { // The prefix is optional.
///     // A field, its name, its help, and its initial value unless that is the default.
///     pub open: Gauge = "connections", "Open connections";
///     ends: CounterBy<End> = "ends", "Ended connections", CounterBy::new("reason");
///     // A field without a name is not exported. A name without a field is made of other fields.
///     sent: Traffic;
///     "sent_bytes", "Bytes sent", |metrics| metrics.sent.bytes.clone();
/// }
/// ```
///
/// `deploy/site/reference.py` reads the rows of metrics with labels.
#[macro_export]
macro_rules! metrics {
    (
        $(#[$doc:meta])*
        $vis:vis struct $table:ident $(, prefix $prefix:literal)? {$(
            $(#[$field_doc:meta])*
            $field_vis:vis $field:ident: $kind:ty
                $(= $name:literal, $help:literal)? $(, $initial:expr)?;
            $($view_name:literal, $view_help:literal, $view:expr;)*
        )*}
    ) => {
        $(#[$doc])*
        #[derive(Clone, Debug)]
        $vis struct $table {
            $($(#[$field_doc])* $(#[doc = $help])? $field_vis $field: $kind,)*
        }

        impl Default for $table {
            fn default() -> Self {
                Self { $($field: $crate::metrics!(@initial $($initial)?),)* }
            }
        }

        impl $table {
            /// Adds all metrics to `registry`.
            $vis fn register(&self, registry: &mut prometheus_client::registry::Registry) {
                $(let registry = registry.sub_registry_with_prefix($prefix);)?
                $(
                    $(registry.register($name, $help, self.$field.clone());)?
                    $(
                        let view: fn(&Self) -> _ = $view;
                        registry.register($view_name, $view_help, view(self));
                    )*
                )*
            }
        }
    };
    (@initial) => { Default::default() };
    (@initial $initial:expr) => { $initial };
}

/// Creates a family with one series, because an empty one is not exported.
pub fn family_with<L: Clone + Eq + Hash>(labels: &L) -> Family<L, Counter> {
    let family = Family::<L, Counter>::default();
    family.get_or_create(labels).inc_by(0);
    family
}

/// Counter with one label, whose values are of the type `V`. Clones share it.
#[derive(Clone, Debug)]
pub struct CounterBy<V> {
    label: &'static str,
    series: Family<[(&'static str, V); 1], Counter>,
    statics: Vec<(V, &'static AtomicU64)>,
}

impl<V: Clone + Eq + Hash> CounterBy<V> {
    /// Creates a counter without series. It is not exported until it has one.
    pub fn new(label: &'static str) -> Self {
        let series = Family::default();
        Self { label, series, statics: Vec::new() }
    }

    /// Adds a series with the count 0.
    pub fn with(self, value: V) -> Self {
        self.get(value);
        self
    }

    /// Adds a series that exports a counter of the whole process.
    pub fn with_static(mut self, value: V, count: &'static AtomicU64) -> Self {
        self.statics.push((value.clone(), count));
        self.with(value)
    }

    /// Adds 1 to a series.
    pub fn inc(&self, value: V) {
        self.series.get_or_create(&[(self.label, value)]).inc();
    }

    /// Returns the count of a series, which is exported from now on, also with 0.
    pub fn get(&self, value: V) -> u64 {
        self.series.get_or_create(&[(self.label, value)]).get()
    }
}

impl<V: Clone + Eq + Hash + EncodeLabelValue> EncodeMetric for CounterBy<V> {
    fn encode(&self, encoder: MetricEncoder<'_>) -> fmt::Result {
        for (value, count) in &self.statics {
            let series = self.series.get_or_create(&[(self.label, value.clone())]);
            series.inner().fetch_max(count.load(Ordering::Relaxed), Ordering::Relaxed);
        }
        self.series.encode(encoder)
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Counter
    }

    fn is_empty(&self) -> bool {
        EncodeMetric::is_empty(&self.series)
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode;
    use prometheus_client::registry::Registry;

    use super::*;

    #[test]
    fn a_static_counter_is_exported_with_its_current_value() {
        static WAITS: AtomicU64 = AtomicU64::new(0);
        let mut registry = Registry::default();
        registry.register("hits", "Hits", CounterBy::new("bound").with_static("Waits", &WAITS));
        WAITS.store(3, Ordering::Relaxed);
        let mut text = String::new();
        encode(&mut text, &registry).unwrap();
        assert!(text.contains(r#"hits_total{bound="Waits"} 3"#), "{text}");
    }
}
