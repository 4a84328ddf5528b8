//! The link is cut for long, and the standby loses its leaders. It shows its lag, and catches up to an equal state.

use std::time::{Duration, Instant};

use quorate_tests::device::Device;
use quorate_tests::sites::{Plan, Sites};
use quorate_tests::{let_pass, wait_at_most};

use super::traffic::{Traffic, assert_delivered, assert_same, numbers};
use super::{FULL, SMALL, switch};

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn site_link() {
    let (least, most) = cut("site_link", FULL, 60, Duration::from_secs(10), 500);
    assert!(least >= 0.9 && most <= 1.1, "the lag shown is {least:.2} to {most:.2} of the measured one");
}

#[test]
fn standby_catches_up_after_a_cut_and_kills() {
    cut("short_cut", SMALL, 2, Duration::from_secs(3), 100);
}

/// Returns the least and the greatest ratio of the lag shown at the end to the time for which the link was cut.
fn cut(test: &str, plan: Plan, kills: usize, every: Duration, rate: usize) -> (f64, f64) {
    let mut sites = Sites::start(test, plan).unwrap();
    let ports = sites.mqtt_ports();
    let start = |client_id, filter| Device::start_with(client_id, &ports, &[filter], 1000).unwrap();
    let subscriber = start("online", "load/#");
    drop(start("offline", "load/1/0"));
    let traffic = Traffic::start("load", &ports, rate);
    traffic.wait_progress(rate / 4);
    sites.cut_link();
    let cut_at = Instant::now();
    for kill in 1..=kills {
        kill_leader(&mut sites, kill);
        let_pass((every * kill as u32).saturating_sub(cut_at.elapsed()));
    }
    traffic.wait_progress(1);
    sites.wait(1, "to have a quorum", |state| state.has_quorum).unwrap();
    let mut ratios = Vec::new();
    for (site, place) in sites.places().flat_map(|place| [(0, place), (1, place)]) {
        let measured = cut_at.elapsed().as_secs_f64();
        let shown = sites.state(site, place, false).unwrap().lag_seconds.unwrap();
        // Too much lag is safe, and depends on the machine. Too little would understate a loss.
        assert!(
            shown >= measured * 0.9,
            "site {site}, place {place}: a lag of {shown:.1} s after {measured:.1} s"
        );
        ratios.push(shown / measured);
    }
    let (lasted, healed_at) = (cut_at.elapsed(), Instant::now());
    sites.heal();
    kill_leader(&mut sites, 0);
    // Whether the standby gains on a running load depends on the machine, so CI does not demand it.
    if plan.partitions == FULL.partitions {
        let lag = || sites.state(0, 0, false).ok()?.lag_seconds;
        let is_close =
            wait_at_most(lasted, "the standby to catch up under load", || lag().filter(|lag| *lag < 1.0));
        assert!(is_close.is_ok(), "{is_close:?}: the lag is {:?} s", lag());
    }
    let records = traffic.finish();
    sites.wait(1, "to catch up", |state| state.lag_seconds.is_some_and(|lag| lag < 1.0)).unwrap();
    let caught_up = healed_at.elapsed();
    let (sent, _) = assert_delivered(&subscriber, &records, true);
    sites.wait_equal().unwrap();
    let refills = |place| sites.site(1).metric(place, "quorate_site_refills_total").unwrap()[""];
    assert!(sites.places().all(|place| refills(place) < 1.0), "the standby was filled again");

    // The copy is of use: it delivers what was queued during the cut.
    switch::switch(&sites, 0);
    let (topic, queued) = records[1].topics().next().unwrap();
    let offline = start("offline", "load/1/0");
    offline.wait_received(queued.len()).unwrap();
    assert_same(&numbers(offline.lines())[&topic], &queued, &topic);
    sites.check_logs().unwrap();
    ratios.sort_by(f64::total_cmp);
    let (least, most) = (ratios[0], ratios[ratios.len() - 1]);
    println!(
        "{test}: cut for {} s, {kills} leaders killed, {sent} messages; lag shown {least:.2} to {most:.2} of the measured one; \
         caught up after {:.1} s, equal hashes",
        lasted.as_secs(),
        caught_up.as_secs_f64()
    );
    (least, most)
}

/// Kills and restarts the standby's leader of a group; the groups take turns.
fn kill_leader(sites: &mut Sites, turn: usize) {
    sites.wait(1, "to have a quorum", |state| state.has_quorum).unwrap();
    let place = super::leader(sites.site(1), turn / 2);
    sites.site_mut(1).kill(place).unwrap();
    sites.site_mut(1).restart(place).unwrap();
}
