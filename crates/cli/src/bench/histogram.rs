//! Latency histograms.
//!
//! Limits: latencies are kept to three digits, from 1 µs to 10 minutes; longer ones count as 10 minutes.

use std::time::Duration;

use hdrhistogram::Histogram;

const LATENCY_NS_MIN: u64 = 1_000;

const LATENCY_NS_MAX: u64 = 600_000_000_000;

/// An empty histogram; all have the same bounds, so that they can be added.
pub fn latency_histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(LATENCY_NS_MIN, LATENCY_NS_MAX, 3).expect("the bounds are constants that fit")
}

/// Records a latency, cut to the bounds.
pub fn record(histogram: &mut Histogram<u64>, nanoseconds: u64) {
    histogram.saturating_record(nanoseconds.clamp(LATENCY_NS_MIN, LATENCY_NS_MAX));
}

/// As [`record`].
pub fn record_duration(histogram: &mut Histogram<u64>, took: Duration) {
    record(histogram, u64::try_from(took.as_nanos()).unwrap_or(u64::MAX));
}
