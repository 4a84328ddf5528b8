//! A site that is replaced while it runs, or stands still, acknowledges nothing after its successor has.
//!
//! Stopping the clocks of a majority is the known gap of D17, so it serves as the control. Needs `cc` for the library that stops clocks.

use std::collections::BTreeMap;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use quorate_tests::raw::{Connect, Packet, Raw};
use quorate_tests::sites::{Plan, Sites};
use quorate_tests::{let_pass, pause, wait_for};

use super::{FULL, SINGLE, SMALL, leader, lost};

const STOPPED_CLOCK: &str = include_str!("../../../../faults/src/nemesis/stopped_clock.c");

/// A probe sends its next publish so long after the last one, whether that was answered or not.
const PROBE_EVERY: Duration = Duration::from_millis(100);
/// Unanswered publishes of a probe.
const PROBE_WINDOW: usize = 64;

/// What happens to the active site before the other one is promoted.
#[derive(Clone, Copy, Debug)]
enum Fault {
    /// It reaches neither the standby nor the arbiter.
    Isolated,
    /// It still reaches the arbiter.
    LinkCut,
    /// All its nodes stand still, one with its clocks, and continue after the promotion, cut off.
    Stopped,
    /// The same, but they continue with all their links.
    StoppedAndLinked,
    /// It is isolated, and all seven processes stand still for a while during the promotion.
    AllStopped,
    /// As `Stopped`, but the clocks of all its nodes stand still: the site ignores that its lease has ended.
    LeaseIgnored,
}

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn site_fenced() {
    use Fault::{AllStopped, Isolated, LinkCut, Stopped, StoppedAndLinked};
    fence("site_fenced", FULL, &[Isolated, LinkCut, Stopped, StoppedAndLinked, AllStopped].repeat(20));
}

#[test]
fn replaced_site_acknowledges_nothing() {
    fence("two_fences", SMALL, &[Fault::LinkCut, Fault::Stopped]);
}

/// The control of `site_fenced`: its check finds a violation.
#[test]
fn site_fenced_with_the_lease_ignored_is_reported() {
    let late = Pair::start("lease_ignored", SINGLE).replace(0, Fault::LeaseIgnored, false);
    assert!(late > 0, "two sites have acknowledged, and the check has not noticed");
    println!(
        "site_fenced_with_the_lease_ignored_is_reported: violation: {late} acknowledgements under the old term"
    );
}

#[test]
fn site_fenced_by_a_false_word_is_reported() {
    let mut pair = Pair::start("no_fence", Plan { has_arbiter: false, ..SINGLE });
    assert!(!pair.sites.state(0, 0, false).unwrap().is_fencing);
    let late = pair.replace(0, Fault::Isolated, true);
    assert!(late > 0, "two sites have acknowledged, and the check has not noticed");
    println!(
        "site_fenced_by_a_false_word_is_reported: violation: {late} acknowledgements under the old term"
    );
}

fn fence(test: &str, plan: Plan, faults: &[Fault]) {
    let mut pair = Pair::start(test, plan);
    for (round, fault) in faults.iter().enumerate() {
        let late = pair.replace(round % 2, *fault, false);
        assert_eq!(late, 0, "round {round}, {fault:?}: acknowledgements under the old term");
    }
    pair.sites.wait_equal().unwrap();
    pair.sites.check_logs().unwrap();
    println!(
        "{test}: {} promotions, no acknowledgement under an old term after the first under a new one",
        faults.len()
    );
}

/// Two sites whose nodes have clocks that can stand still.
struct Pair {
    sites: Sites,
    /// How far the monotonic clock of each node is behind.
    behind: [[Duration; 3]; 2],
}

impl Pair {
    fn start(test: &str, plan: Plan) -> Pair {
        let mut pair = Pair { sites: Sites::prepare(test, plan).unwrap(), behind: Default::default() };
        let (source, library) =
            (pair.sites.site(0).dir().join("clock.c"), pair.sites.site(0).dir().join("clock.so"));
        std::fs::write(&source, STOPPED_CLOCK).unwrap();
        let built = Command::new("cc")
            .args(["-O2", "-shared", "-fPIC", "-o"])
            .args([&library, &source])
            .arg("-ldl")
            .status();
        assert!(built.unwrap().success(), "build the library");
        for (site, place) in pair.sites.places().flat_map(|place| [(0, place), (1, place)]) {
            let file = pair.clock_file(site, place);
            std::fs::write(&file, [0; 16]).unwrap();
            let variables =
                [("LD_PRELOAD", library.to_str().unwrap()), ("QUORATE_CLOCK_FILE", file.to_str().unwrap())];
            pair.sites.site_mut(site).restart_in(place, &variables).unwrap();
        }
        pair.sites.wait_paired(0).unwrap();
        pair
    }

    fn clock_file(&self, site: usize, place: usize) -> PathBuf {
        self.sites.site(site).dir().join(format!("clock-behind-{place}"))
    }

    /// Promotes the standby during a fault, and pairs the sites again. Returns how many acknowledgements the old site has given
    /// after the first one of the new site.
    fn replace(&mut self, old: usize, fault: Fault, is_forced: bool) -> usize {
        let begun_at = Instant::now();
        let (new, probes) = (1 - old, [0, 1].map(|site| Probes::start(&self.sites, site)));
        wait_for("acknowledgements at every node", || probes[old].are_all_served().then_some(())).unwrap();
        let control_leader = leader(self.sites.site(old), 0);
        let is_stopped = matches!(fault, Fault::Stopped | Fault::StoppedAndLinked | Fault::LeaseIgnored);
        let ignores_lease = matches!(fault, Fault::LeaseIgnored);
        match fault {
            Fault::Isolated | Fault::AllStopped => self.sites.isolate(old),
            Fault::LinkCut => self.sites.cut_link(),
            Fault::Stopped | Fault::StoppedAndLinked | Fault::LeaseIgnored => self.signal(old, "STOP"),
        }
        let stopped_at = Instant::now();
        // At once: news of the promotion would wait in its sockets, and fence it without the lease's help.
        if matches!(fault, Fault::Stopped | Fault::LeaseIgnored) {
            self.sites.isolate(old);
        }
        // No process can take back an answer that it was about to write when it was stopped. That is like a late packet.
        let since = if is_stopped { stopped_at } else { begun_at };
        self.sites
            .wait(new, "to miss the other one", |state| state.other.is_none() && state.has_quorum)
            .unwrap();
        let body = format!("{{\"old_site_is_off\":{is_forced}}}");
        let (status, said) = self.sites.site(new).request(0, "POST", "/v1/site/promote", &body).unwrap();
        assert_eq!(status, 200, "{fault:?}: {said}");
        if matches!(fault, Fault::AllStopped) {
            self.stop_all_for_a_while(old, control_leader);
        }
        self.sites.wait(new, "to serve", |state| state.serves).unwrap();
        let first = wait_for("an acknowledgement under the new term", || probes[new].first()).unwrap();
        if is_stopped {
            for place in self.sites.places().filter(|place| ignores_lease || *place == control_leader) {
                self.set_back(old, place, stopped_at.elapsed());
            }
            self.signal(old, "CONT");
        }
        let_pass(Duration::from_secs(2));
        if is_forced || ignores_lease {
            wait_for("the old site to go on", || (probes[old].count_after(first, since) > 0).then_some(()))
                .unwrap();
        }
        self.sites.heal();
        lost::rejoin(&self.sites, old, "--discard-rest");
        probes[old].count_after(first, since)
    }

    fn stop_all_for_a_while(&mut self, old: usize, with_clocks: usize) {
        const WHILE: Duration = Duration::from_secs(4);
        let signal = |pair: &Pair, signal| {
            (0..2).for_each(|site| pair.signal(site, signal));
            pair.sites.signal_arbiter(signal).unwrap();
        };
        signal(self, "STOP");
        let_pass(WHILE);
        self.set_back(old, with_clocks, WHILE);
        signal(self, "CONT");
    }

    fn signal(&self, site: usize, signal: &str) {
        self.sites.places().for_each(|place| self.sites.site(site).signal(place, signal).unwrap());
    }

    /// The clocks of a stopped node have not run for this long.
    fn set_back(&mut self, site: usize, place: usize, stood: Duration) {
        self.behind[site][place] += stood;
        let bytes = [stood, self.behind[site][place]].map(|time| (time.as_nanos() as i64).to_ne_bytes());
        let file = std::fs::File::options().write(true).open(self.clock_file(site, place)).unwrap();
        file.write_all_at(bytes.as_flattened(), 0).unwrap();
    }
}

/// One publisher for each node of a site, which never gives up and never leaves its node.
struct Probes {
    /// For each node.
    acks: Vec<Arc<Mutex<Vec<Ack>>>>,
    is_running: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

struct Ack {
    sent_at: Instant,
    /// It has arrived between these two times.
    earliest: Instant,
    latest: Instant,
}

impl Probes {
    fn start(sites: &Sites, site: usize) -> Probes {
        let mut probes =
            Probes { acks: Vec::new(), is_running: Arc::new(AtomicBool::new(true)), threads: Vec::new() };
        for port in sites.site(site).ports_from(0) {
            let (acks, is_running) = (Arc::<Mutex<Vec<_>>>::default(), probes.is_running.clone());
            probes.acks.push(acks.clone());
            probes.threads.push(std::thread::spawn(move || {
                while is_running.load(Ordering::Relaxed) {
                    probe(port, &acks, &is_running);
                    pause();
                }
            }));
        }
        probes
    }

    fn are_all_served(&self) -> bool {
        self.acks.iter().all(|acks| !acks.lock().unwrap().is_empty())
    }

    /// A time by which the first acknowledgement had arrived.
    fn first(&self) -> Option<Instant> {
        self.acks.iter().filter_map(|acks| Some(acks.lock().unwrap().first()?.latest)).min()
    }

    /// How many acknowledgements have certainly arrived after a time, for publishes since another one.
    fn count_after(&self, time: Instant, since: Instant) -> usize {
        let is_late = |ack: &&Ack| ack.earliest > time && ack.sent_at >= since;
        self.acks.iter().map(|acks| acks.lock().unwrap().iter().filter(is_late).count()).sum()
    }
}

impl Drop for Probes {
    fn drop(&mut self) {
        self.is_running.store(false, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

/// One connection. It subscribes to its own topic, so that each message must be stored.
fn probe(port: u16, acks: &Mutex<Vec<Ack>>, is_running: &AtomicBool) -> Option<()> {
    let (mut raw, topic) = (Raw::open(port).ok()?, format!("probe/{port}"));
    let (mut unanswered, mut due_at, mut earliest) = (BTreeMap::new(), None, Instant::now());
    raw.send(&Connect::durable(&format!("probe-{port}")).encode()).ok()?;
    while is_running.load(Ordering::Relaxed) {
        let now = Instant::now();
        if due_at.is_some_and(|due_at| now >= due_at) && unanswered.len() < PROBE_WINDOW {
            let packet_id = raw.next_packet_id();
            raw.publish(&topic, b"", false, Some(packet_id)).ok()?;
            unanswered.insert(packet_id, now);
            due_at = Some(now + PROBE_EVERY);
        }
        let Some(packet) = raw.read_within(Duration::from_millis(20)).ok()? else {
            earliest = now;
            continue;
        };
        match packet? {
            Packet::Connack { reason: 0, .. } => _ = raw.send_subscribe(&topic).ok()?,
            Packet::Suback { reason: ..0x80, .. } => due_at = Some(now),
            Packet::Puback { packet_id, reason: ..0x80 } => {
                let sent_at = unanswered.remove(&packet_id)?;
                acks.lock().unwrap().push(Ack { sent_at, earliest, latest: Instant::now() });
            }
            Packet::Publish(publish) => raw.puback(publish.packet_id?).ok()?,
            _ => return None,
        }
    }
    Some(())
}
