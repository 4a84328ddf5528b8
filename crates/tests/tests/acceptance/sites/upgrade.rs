//! A cluster of the previous release is upgraded under load, finalized, and gets a standby.

use quorate_tests::device::Device;
use quorate_tests::sites::Sites;

use super::FULL;
use super::switch::switch;
use super::traffic::{Traffic, assert_delivered};
use crate::upgrade::previous_release;

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn site_after_upgrade() {
    let Some(previous) = previous_release() else {
        println!("site_after_upgrade: skipped: the previous release's commit is not here");
        return;
    };
    let mut sites = Sites::prepare("site_after_upgrade", FULL).unwrap();
    let sections: Vec<String> =
        sites.places().map(|place| super::take_site_section(sites.site(0), place)).collect();
    sites.places().for_each(|place| sites.site_mut(0).restart_with(place, &previous).unwrap());
    sites.site(0).wait_settled().unwrap();
    let ports = sites.mqtt_ports();
    let start = |client_id, filter| Device::start_with(client_id, &ports, &[filter], 1000).unwrap();
    let subscriber = start("online", "load/#");
    drop(start("offline", "load/1/#"));
    let traffic = Traffic::start("load", &ports, 200);

    restart_in_turn(&mut sites, &traffic);
    sites.run(0, "cluster finalize").unwrap();
    sites.places().for_each(|place| sites.site(0).configure(place, |text| text + &sections[place]).unwrap());
    restart_in_turn(&mut sites, &traffic);
    sites.restart(1).unwrap();
    switch(&sites, 0);
    traffic.wait_progress(100);

    let records = traffic.finish();
    let (sent, repeats) = assert_delivered(&subscriber, &records, true);
    assert_delivered(&start("offline", "load/1/#"), &records[1..2], false);
    sites.wait_equal().unwrap();
    sites.check_logs().unwrap();
    println!(
        "site_after_upgrade: upgraded, finalized, paired and switched; {sent} messages in order, 0 refused or lost, \
         {repeats} repeats of QoS 1, equal hashes"
    );
}

fn restart_in_turn(sites: &mut Sites, traffic: &Traffic) {
    for place in sites.places() {
        traffic.wait_progress(100);
        let cluster = sites.site_mut(0);
        cluster.stop(place).unwrap();
        cluster.restart(place).unwrap();
        cluster.wait_settled().unwrap();
    }
}
