//! The whole active site is killed under load. The other one lacks only the newest messages, and `rejoin` saves exactly those.

use std::time::{Duration, Instant};

use quorate_api::site::SiteRole;
use quorate_codec::QoS;
use quorate_tests::device::Device;
use quorate_tests::sites::{Plan, Sites};
use quorate_tests::{flows, wait_for};
use serde_json::Value;

use super::traffic::{Numbers, Record, Traffic, assert_same, firsts, numbers};
use super::{FULL, SINGLE, SMALL};

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn site_lost() {
    lose_in_turn("site_lost", FULL, 50, 1000);
}

#[test]
fn rest_of_a_lost_site_has_exactly_the_missing_messages() {
    lose_in_turn("one_site_lost", SMALL, 1, 100);
}

#[test]
fn rest_is_given_although_the_active_site_is_heard_only_after_the_request() {
    let sites = Sites::start("early_rest", SINGLE).unwrap();
    sites.cut_link();
    sites.wait(1, "to miss the other one", |state| state.other.is_none() && state.has_quorum).unwrap();
    sites.run(1, "site promote --yes").unwrap();
    sites.wait(0, "to be fenced", |state| state.role == SiteRole::Fenced && state.has_quorum).unwrap();
    sites.heal();
    let (status, said) = sites.site(0).request(0, "POST", "/v1/site/rest", "{}").unwrap();
    assert_eq!(status, 200, "{said}");
}

#[test]
fn lag_includes_the_time_that_the_standby_was_off() {
    let mut sites = Sites::start("lag_off", SMALL).unwrap();
    (0..2).for_each(|site| sites.site_mut(site).kill_all().unwrap());
    let off_at = Instant::now();
    wait_for("time to pass", || (off_at.elapsed() > Duration::from_secs(4)).then_some(())).unwrap();
    // Alone, the node has no quorum to agree on the time.
    sites.site_mut(1).restart(0).unwrap();
    wait_for("a lag", || sites.state(1, 0, false).ok()?.lag_seconds).unwrap();
    assert!(complete_at(&sites, 1, 0) <= off_at);
}

/// What became of the messages of a lost site.
pub struct Loss {
    /// What the other site has.
    pub survived: Numbers,
    /// What the file has.
    pub rest: Numbers,
    pub file: String,
    /// Acknowledged messages that the other site lacks.
    missing: usize,
}

fn lose_in_turn(test: &str, plan: Plan, rounds: usize, rate: usize) {
    let mut sites = Sites::start(test, plan).unwrap();
    let count = |numbers: &Numbers| numbers.values().map(Vec::len).sum::<usize>();
    let (mut survived, mut missing, mut saved) = (0, 0, 0);
    for round in 0..rounds {
        // In every third round the link works until the end.
        let names = (&*format!("lost/{round}"), &*format!("lost-{round}"));
        let loss = lose(&mut sites, round % 2, names, rate, [rate / 5, rate / 50, 0][round % 3]);
        (survived, missing, saved) =
            (survived + count(&loss.survived), missing + loss.missing, saved + count(&loss.rest));
    }
    assert!(missing > 0, "nothing was lost, so nothing was tested");
    sites.wait_equal().unwrap();
    sites.check_logs().unwrap();
    println!(
        "{test}: {rounds} sites killed; {survived} messages survived, {missing} acknowledged ones were missing, all within the lag; \
         the files have these and {} unacknowledged ones",
        saved - missing
    );
}

/// Kills the active site under a load below `name`, promotes the other one, and lets the first rejoin. Before the kill the link
/// is cut for `unshipped` messages of each publisher. `id` is the client that shows what has survived in its partition.
pub fn lose(
    sites: &mut Sites,
    active: usize,
    (name, id): (&str, &str),
    rate: usize,
    unshipped: usize,
) -> Loss {
    let (standby, filter) = (1 - active, format!("{name}/#"));
    // It stays offline, so it gets only what the other site has.
    let witness = |sites: &Sites, site| {
        Device::start_with(id, &sites.site(site).ports_from(0), &[&filter], 1000).unwrap()
    };
    drop(witness(sites, active));
    sites.wait_equal().unwrap();
    let traffic = Traffic::start(name, &sites.site(active).ports_from(0), rate);
    traffic.wait_progress(rate / 2);
    if unshipped > 0 {
        sites.cut_link();
        traffic.wait_progress(unshipped);
    }
    sites.site_mut(active).kill_all().unwrap();
    let records = traffic.abandon();
    let complete_at = sites.places().map(|place| complete_at(sites, standby, place)).max().unwrap();

    sites.wait(standby, "to miss the other one", |state| state.other.is_none() && state.has_quorum).unwrap();
    let asked = Instant::now();
    let promoted: Value =
        serde_json::from_str(&sites.run(standby, "site promote --yes --output json").unwrap()).unwrap();
    let complete_at =
        complete_at.max(asked - Duration::from_secs_f64(promoted["lag_seconds"].as_f64().unwrap()));
    sites.heal();
    sites.restart(active).unwrap();
    let file = sites.site(active).dir().join(format!("{id}.jsonl")).display().to_string();
    rejoin(sites, active, &format!("--rest {file}"));

    let survived = drain(&witness(sites, standby), sites.site(standby).node(0).mqtt_port, &records);
    let mut loss = Loss { survived, rest: read_rest(&file), file, missing: 0 };
    loss.missing = records.iter().map(|record| judge(record, &loss, complete_at)).sum();
    loss
}

/// Waits until a site knows that it is fenced, and makes it the standby.
pub fn rejoin(sites: &Sites, site: usize, flags: &str) {
    sites
        .wait(site, "to be fenced", |state| {
            let is_replaced = state
                .other
                .as_ref()
                .is_some_and(|other| other.role == SiteRole::Active && other.term == state.term);
            state.role == SiteRole::Fenced && state.has_quorum && is_replaced
        })
        .unwrap();
    sites.run(site, &format!("site rejoin --yes {flags}")).unwrap();
    sites.wait_paired(1 - site).unwrap();
}

/// By the lag that a node of the standby reports, it has everything that was acknowledged before this time.
fn complete_at(sites: &Sites, standby: usize, place: usize) -> Instant {
    let asked = Instant::now();
    asked - Duration::from_secs_f64(sites.state(standby, place, false).unwrap().lag_seconds.unwrap())
}

/// What was queued for the witness. A last message to each topic shows where its queue ends.
fn drain(witness: &Device, port: u16, records: &[Record]) -> Numbers {
    let topics: Vec<String> = records.iter().flat_map(Record::topics).map(|(topic, _)| topic).collect();
    flows::publish(port, topics.iter().map(|topic| (topic.clone(), "-1".to_owned()))).unwrap();
    wait_for("the end of the queue", || {
        let lines = witness.lines();
        topics.iter().all(|topic| lines.contains(&format!("{topic} -1"))).then(|| numbers(lines))
    })
    .unwrap()
}

fn read_rest(file: &str) -> Numbers {
    let text = std::fs::read_to_string(file).unwrap();
    let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let word = |line: &Value, key: &str| line[key].as_str().unwrap().to_owned();
    numbers(
        lines
            .filter(|line| line["copy"] == false)
            .map(|line| format!("{} {}", word(&line, "topic"), word(&line, "payload"))),
    )
}

/// For each topic, the file must continue where the surviving messages end, up to the last acknowledged one or beyond.
/// Returns how many acknowledged messages have not survived.
fn judge(record: &Record, loss: &Loss, complete_at: Instant) -> usize {
    let mut missing = 0;
    for (topic, sent) in record.topics() {
        let [survived, rest] =
            [&loss.survived, &loss.rest].map(|all| all.get(&topic).cloned().unwrap_or_default());
        let mut both = [&survived[..], &rest].concat();
        if record.qos == QoS::AtLeastOnce && record.connections > 1 {
            both = firsts(&both);
        }
        let acked = sent.iter().filter(|number| **number < record.acked_by.len()).count();
        let what = format!(
            "{topic}, {:?}: {} survived and {} saved, {acked} acknowledged",
            record.qos,
            survived.len(),
            rest.len()
        );
        assert_same(&both, &sent[..both.len().clamp(acked, sent.len())], &what);
        let lacking = sent[..acked].get(firsts(&survived).len()..).unwrap_or_default();
        if let Some(oldest) = lacking.first() {
            let excess = complete_at.saturating_duration_since(record.acked_by[*oldest]);
            assert!(excess.is_zero(), "{what}: {oldest} is missing, and {excess:?} older than the lag");
        }
        missing += lacking.len();
    }
    missing
}
