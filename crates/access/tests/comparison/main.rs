//! Compares decisions on random rules with two judges: a naive evaluator, and Mosquitto itself.
//!
//! Owns: the size of a run. `QUORATE_ACCESS_SCALE=100` makes it a campaign; every run is seeded.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

mod broker;
mod mosquitto;
mod naive;
mod topics;

fn scale() -> u64 {
    std::env::var("QUORATE_ACCESS_SCALE").map_or(1, |text| text.parse().expect("a whole number"))
}
