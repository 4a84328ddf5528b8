//! `acknowledge = "both"`: a promotion loses nothing, and without the standby nothing is acknowledged.

use quorate_codec::QoS;
use quorate_tests::device::{Device, message};
use quorate_tests::sites::{Plan, Sites};
use quorate_tests::wait_for;

use super::lost::rejoin;
use super::traffic::{Traffic, assert_delivered};
use super::{FULL, SINGLE, take_site_section};

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn site_mirrored() {
    lose_in_turn("site_mirrored", FULL, 10, 1000);
}

#[test]
fn promotion_loses_nothing_and_keeps_exactly_once() {
    lose_in_turn("one_mirror_lost", SINGLE, 1, 200);
}

#[test]
fn site_without_its_standby_continues_once_it_is_set_to_local() {
    let mut sites = start("mirror_alone", SINGLE);
    let ports = sites.site(0).ports_from(0);
    let subscriber = Device::start("subscriber", &ports, &["alone"]).unwrap();
    let publisher = Device::start("publisher", &ports, &[]).unwrap();
    sites.site_mut(1).kill_all().unwrap();
    publisher.publish(message("alone", "held"), QoS::ExactlyOnce);
    let state = sites.wait(0, "to miss the other one", |state| state.other.is_none()).unwrap();
    assert!(state.problems.iter().any(|problem| problem.contains("site.acknowledge")), "{state:?}");
    assert_eq!((publisher.open(), subscriber.lines().len()), (1, 0));

    sites.site_mut(0).kill_all().unwrap();
    sites.site(0).configure(0, |text| text.replace("\"both\"", "\"local\"")).unwrap();
    sites.restart(0).unwrap();
    publisher.wait_published().unwrap();
    wait_for("the message", || (subscriber.lines() == ["alone held"]).then_some(())).unwrap();
    assert!(!sites.state(0, 0, false).unwrap().acknowledges_both);
}

#[test]
fn restored_site_waits_for_no_standby() {
    let mut sites = start("mirror_restored", SINGLE);
    let ports = sites.site(0).ports_from(0);
    let subscriber = Device::start("subscriber", &ports, &["alone"]).unwrap();
    sites.run(0, "backup east.backup").unwrap();
    (0..2).for_each(|site| sites.site_mut(site).kill_all().unwrap());
    sites.site(0).wipe(0).unwrap();
    take_site_section(sites.site(0), 0);
    sites.site(0).run("restore east.backup --config n1/quorate.toml").unwrap();
    sites.restart(0).unwrap();

    let publisher = Device::start("publisher", &ports, &[]).unwrap();
    publisher.publish(message("alone", "restored"), QoS::ExactlyOnce);
    publisher.wait_published().unwrap();
    wait_for("the message", || (subscriber.lines() == ["alone restored"]).then_some(())).unwrap();
}

fn start(test: &str, plan: Plan) -> Sites {
    let mut sites = Sites::prepare(test, plan).unwrap();
    for site in 0..2 {
        for place in sites.places() {
            sites.site(site).configure(place, |text| format!("{text}acknowledge = \"both\"\n")).unwrap();
        }
        sites.restart(site).unwrap();
    }
    sites.wait_paired(0).unwrap();
    wait_mirrored(&sites, 0);
    sites
}

fn wait_mirrored(sites: &Sites, active: usize) {
    sites.wait(active, "to wait for both sites", |state| state.acknowledges_both).unwrap();
}

fn lose_in_turn(test: &str, plan: Plan, rounds: usize, rate: usize) {
    let mut sites = start(test, plan);
    let ports = sites.mqtt_ports();
    let subscriber = Device::start_with("online", &ports, &["load/#"], 1000).unwrap();
    let traffic = Traffic::start("load", &ports, rate);
    for round in 0..rounds {
        let (active, standby) = (round % 2, 1 - round % 2);
        traffic.wait_progress(rate / 4);
        // In half of the rounds the link goes first, and the old site commits much that the standby never gets.
        if round % 4 < 2 {
            sites.cut_link();
            sites.wait(active, "to miss the other one", |state| state.other.is_none()).unwrap();
        }
        sites.site_mut(active).kill_all().unwrap();
        sites
            .wait(standby, "to miss the other one", |state| state.other.is_none() && state.has_quorum)
            .unwrap();
        sites.run(standby, "site promote --yes").unwrap();
        sites.heal();
        sites.restart(active).unwrap();
        let file = sites.site(active).dir().join(format!("rest-{round}.jsonl"));
        rejoin(&sites, active, &format!("--rest {}", file.display()));
        wait_mirrored(&sites, standby);
    }
    traffic.wait_progress(rate / 4);
    let (sent, repeats) = assert_delivered(&subscriber, &traffic.finish(), true);
    sites.check_logs().unwrap();
    println!("{test}: {rounds} sites killed, {sent} messages in order, 0 lost, {repeats} of QoS 1 repeated");
}
