//! Sends metrics to the recorders of both versions of the crate `metrics` that programs use.
//!
//! Each version has a global recorder of its own, and a program installs only one of them. The
//! macros evaluate their arguments twice.

use std::time::Duration;

pub use {::metrics as v24, ::metrics_25 as v25};

/// A counter in both recorders.
#[derive(Clone, Debug)]
pub struct Counter(pub v24::Counter, pub v25::Counter);

/// A gauge in both recorders.
#[derive(Clone, Debug)]
pub struct Gauge(pub v24::Gauge, pub v25::Gauge);

/// A histogram of seconds in both recorders.
#[derive(Clone, Debug)]
pub struct Histogram(pub v24::Histogram, pub v25::Histogram);

impl Counter {
    /// Adds `count`.
    pub fn increment(&self, count: u64) {
        self.0.increment(count);
        self.1.increment(count);
    }
}

impl Gauge {
    /// Adds `amount`, which can be negative.
    pub fn add(&self, amount: impl Into<f64> + Copy) {
        self.0.increment(amount.into());
        self.1.increment(amount.into());
    }

    /// Replaces the value.
    pub fn set(&self, value: impl Into<f64> + Copy) {
        self.0.set(value.into());
        self.1.set(value.into());
    }
}

impl Histogram {
    /// Adds a sample.
    pub fn record(&self, time: Duration) {
        self.0.record(time);
        self.1.record(time);
    }
}

/// Registers a metric with a name and labels, as in `metric!(Counter, "name", "label" => "value")`.
#[macro_export]
#[doc(hidden)]
macro_rules! metric {
    (Counter, $($key:tt)*) => { $crate::metric!(@both Counter, counter, $($key)*) };
    (Gauge, $($key:tt)*) => { $crate::metric!(@both Gauge, gauge, $($key)*) };
    (Histogram, $($key:tt)*) => { $crate::metric!(@both Histogram, histogram, $($key)*) };
    (@both $kind:ident, $register:ident, $($key:tt)*) => {
        $crate::metrics::$kind($crate::metrics::v24::$register!($($key)*), $crate::metrics::v25::$register!($($key)*))
    };
}
