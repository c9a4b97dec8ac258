use std::time::Duration;

use serde::Serialize;

/// Measured value.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Figure {
    /// Name of the measurement.
    pub metric: &'static str,
    /// Value in `unit`.
    pub value: f64,
    /// Unit of the value.
    pub unit: &'static str,
}

impl Figure {
    /// Creates a figure.
    pub const fn new(metric: &'static str, value: f64, unit: &'static str) -> Self {
        Self { metric, value, unit }
    }

    /// Creates a figure in seconds.
    pub const fn seconds(metric: &'static str, duration: Duration) -> Self {
        Self::new(metric, duration.as_secs_f64(), "s")
    }

    /// Creates a figure in milliseconds.
    pub const fn millis(metric: &'static str, duration: Duration) -> Self {
        Self::new(metric, duration.as_secs_f64() * 1e3, "ms")
    }
}
