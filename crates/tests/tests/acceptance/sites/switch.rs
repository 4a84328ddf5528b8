//! Planned switches under load lose nothing and repeat nothing.

use std::time::{Duration, Instant};

use quorate_tests::device::Device;
use quorate_tests::raw::{Connect, Raw, Will};
use quorate_tests::sites::{Plan, Sites};
use quorate_tests::wait_for;

use super::traffic::{Traffic, assert_delivered};
use super::{FULL, SMALL};

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn site_switch() {
    switch_back_and_forth("site_switch", FULL, 20, 1000);
}

#[test]
fn two_switches_lose_and_repeat_nothing() {
    switch_back_and_forth("two_switches", SMALL, 2, 100);
}

/// Hands over, and waits until the old site follows.
pub fn switch(sites: &Sites, active: usize) {
    let term = sites.wait_paired(active).unwrap();
    sites.run(active, "site switch --yes").unwrap();
    assert!(sites.wait_paired(1 - active).unwrap() > term, "a switch begins a term");
}

fn switch_back_and_forth(test: &str, plan: Plan, switches: usize, rate: usize) {
    let sites = Sites::start(test, plan).unwrap();
    let ports = sites.mqtt_ports();
    let start = |client_id, filter| Device::start_with(client_id, &ports, &[filter], 1000).unwrap();
    let (subscriber, wills) = (start("online", "load/#"), start("wills", "will/#"));
    drop(start("offline", "load/1/#"));
    let traffic = Traffic::start("load", &ports, rate);
    for round in 0..switches {
        let active = round % 2;
        traffic.wait_progress(rate / 4);
        let (gone, back) = (format!("gone-{round}"), format!("back-{round}"));
        let _connections = [&gone, &back].map(|client_id| with_will(&sites, active, client_id));
        assert!(Raw::is_turned_away(sites.site(1 - active).node(0).mqtt_port, &Connect::transient("early")));
        switch(&sites, active);
        let (returned, is_present) = with_will(&sites, 1 - active, &back);
        assert!(is_present, "the session of {back}");
        returned.disconnect().unwrap();
        let will = format!("will/{gone} off");
        wait_for(&will, || wills.lines().contains(&will).then_some(())).unwrap();
    }
    traffic.wait_progress(rate / 4);
    let records = traffic.finish();

    // A node of an overloaded machine may lose its lease and its clients. QoS 1 may repeat then, as without a switch.
    let connections = records.iter().map(|record| record.connections).chain([subscriber.connections()]);
    let unplanned: usize = connections.map(|count| count - 1 - switches).sum();
    let (sent, repeats) =
        assert_delivered(&subscriber, &records, unplanned > 0 && plan.partitions < FULL.partitions);
    assert_delivered(&start("offline", "load/1/#"), &records[1..2], false);
    let mut published = wills.lines();
    published.sort();
    assert!(published.windows(2).all(|pair| pair[0] != pair[1]), "a will came twice: {published:?}");
    sites.wait_equal().unwrap();
    sites.check_logs().unwrap();
    let gap = |times: &[Instant]| times[1] - times[0];
    let longest: Duration =
        records.iter().flat_map(|record| record.acked_by.windows(2).map(gap)).max().unwrap();
    println!(
        "{test}: {switches} switches, {sent} messages in order, 0 lost, {repeats} repeated, {unplanned} further reconnects; \
         {} wills, each once; longest ack gap {} ms",
        published.len(),
        longest.as_millis()
    );
}

/// Connects a durable session with a will. Returns Session Present too.
fn with_will(sites: &Sites, site: usize, client_id: &str) -> (Raw, bool) {
    let will = Will { topic: format!("will/{client_id}"), payload: b"off".to_vec(), delay_s: 0 };
    let connect = Connect { will: Some(will), ..Connect::durable(client_id) };
    wait_for("a connection", || Raw::connect(sites.site(site).node(0).mqtt_port, &connect).ok()).unwrap()
}
