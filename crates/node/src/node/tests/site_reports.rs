//! When a node reports to the other site.

use quorate_state::SiteId;

use super::*;
use crate::limits::{SITE_REPORT_EVERY, TICK};
use crate::site::{Report, SiteConfig, SitePeer};

const OTHER: SitePeer = SitePeer::Node(SiteId(9), NodeId(1));

/// A site of one node, with a link to a node of another.
fn linked_site() -> World {
    let mut world = World::new(1);
    world.until("readiness", World::ready);
    world.members.get_mut(&NodeId(1)).unwrap().node.config.site = Some(SiteConfig {
        name: text("east"),
        has_arbiter: false,
        waits_for_both: false,
        automatic: None,
        return_time: Duration::ZERO,
    });
    world.event(NodeId(1), Event::SiteUp(OTHER));
    world
}

fn hear(world: &mut World, at_ms: u64, lag_ms: Option<u64>) {
    let report = Report {
        name: text("west"),
        partitions: cluster_config().partitions,
        level: quorate_state::LEVEL,
        standing: None,
        at_ms,
        echo_ms: None,
        serves: false,
        lag_ms,
        listeners: Vec::new(),
        groups: Vec::new(),
    };
    world.event(NodeId(1), Event::Site(OTHER, SiteMessage::Report(Box::new(report))));
}

fn tick(world: &mut World, after: Duration) {
    world.now += after;
    world.event(NodeId(1), Event::Tick);
}

/// What each report since the last call has echoed.
fn echoes(world: &mut World) -> Vec<Option<u64>> {
    let echo = |message| if let SiteMessage::Report(report) = message { Some(report.echo_ms) } else { None };
    world.site_messages.drain(..).filter_map(echo).collect()
}

#[test]
fn reports_keep_their_period_when_a_tick_is_less_late_than_the_one_before() {
    let mut world = linked_site();
    (0..20).for_each(|_| tick(&mut world, TICK - Duration::from_micros(10)));
    assert_eq!(echoes(&mut world).len() as u128, 20 * TICK.as_millis() / SITE_REPORT_EVERY.as_millis());
}

#[test]
fn standbys_report_is_answered_at_once_and_in_place_of_the_periodic_one() {
    let mut world = linked_site();
    for at_ms in [100, 200, 300] {
        hear(&mut world, at_ms, Some(0));
        assert_eq!(echoes(&mut world), [Some(at_ms)]);
        (0..2).for_each(|_| tick(&mut world, TICK));
        assert_eq!(echoes(&mut world), []);
    }
    (0..4).for_each(|_| tick(&mut world, TICK));
    assert_eq!(echoes(&mut world), [Some(300); 2], "a silent standby still gets reports");
}

#[test]
fn report_without_a_lag_is_not_answered() {
    let mut world = linked_site();
    hear(&mut world, 100, None);
    assert_eq!(echoes(&mut world), []);
    (0..2).for_each(|_| tick(&mut world, TICK));
    assert_eq!(echoes(&mut world), [Some(100)]);
}
