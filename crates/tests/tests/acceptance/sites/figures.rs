//! The lag of a distant standby, for docs/benchmarks.md. It is printed, and not judged.

use std::time::{Duration, Instant};

use quorate_tests::device::Device;
use quorate_tests::let_pass;
use quorate_tests::sites::Sites;

use super::FULL;
use super::traffic::{Traffic, assert_delivered};

const DISTANCE_MS: u64 = 50;
const RATE: usize = 2000;
const SAMPLES: usize = 1000;

#[test]
#[ignore = "a measurement; see CONTRIBUTING.md"]
fn site_lag() {
    let mut sites = Sites::prepare("site_lag", FULL).unwrap();
    sites.set_distance(DISTANCE_MS);
    (0..2).for_each(|site| sites.restart(site).unwrap());
    sites.wait_paired(0).unwrap();
    let ports = sites.site(0).ports_from(0);
    let subscriber = Device::start_with("online", &ports, &["load/#"], 1000).unwrap();
    let (traffic, begun_at) = (Traffic::start("load", &ports, RATE), Instant::now());
    let sample = |number: usize| {
        let_pass(Duration::from_millis(30));
        sites.state(1, number % 3, false).unwrap().lag_seconds.unwrap() * 1000.0
    };
    let mut lags: Vec<f64> = (0..SAMPLES).map(sample).collect();
    let seconds = begun_at.elapsed().as_secs_f64();
    let (sent, _) = assert_delivered(&subscriber, &traffic.finish(), true);
    sites.wait_equal().unwrap();
    lags.sort_by(f64::total_cmp);
    println!(
        "site_lag: {:.0} messages per second, {DISTANCE_MS} ms each way: lag p50 {:.0} ms, p99 {:.0} ms",
        sent as f64 / seconds,
        lags[SAMPLES / 2],
        lags[SAMPLES * 99 / 100]
    );
}
