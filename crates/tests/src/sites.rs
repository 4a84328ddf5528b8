//! Two clusters that are sites of each other, and their arbiter, with a [`Relay`] on every link between the three.
//!
//! Owns: their configurations, ports and processes; all end with the value. Does not: speak MQTT.
//! Invariants: each site has an authority of its own; `east` begins as the active one. Limits: three nodes in a site.

use std::fs;
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_api::site::{ArbiterState, SiteRole, SiteState};

use crate::relay::Relay;
use crate::{Cluster, Node, binary, wait_at_most, wait_for};

/// The names of the sites 0 and 1.
pub const NAMES: [&str; 2] = ["east", "west"];

/// The first port of all pairs, far below those of [`Cluster::start`].
const FIRST_PORT: u16 = 14_000;
/// Ports of one pair: a claim, the arbiter with two relays, and five for each node.
const PAIR_PORTS: u16 = 40;
const PAIRS_MAX: u16 = 100;

/// Seven processes of a debug build take long to start on a busy machine.
const CHANGE_DEADLINE: Duration = Duration::from_secs(180);

/// What a pair consists of.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// Nodes of each site.
    pub nodes: u16,
    /// `cluster.partitions`.
    pub partitions: u16,
    /// Whether there is an arbiter.
    pub has_arbiter: bool,
}

/// A pair of sites, each known by its index in [`NAMES`].
pub struct Sites {
    clusters: Vec<Cluster>,
    arbiter: Option<Child>,
    /// In front of every node's `site.bind`.
    link: Vec<Relay>,
    /// Between each site and the arbiter.
    to_arbiter: Vec<Relay>,
    plan: Plan,
    base: u16,
    /// Keeps other tests out of these ports while nodes are down.
    _claim: TcpListener,
}

/// The ports of a node.
struct Ports {
    mqtt: u16,
    admin: u16,
    peer: u16,
    site: u16,
    relay: u16,
}

impl Sites {
    /// Starts a pair, and returns when the standby follows.
    ///
    /// # Errors
    /// When that does not happen in time.
    pub fn start(test: &str, plan: Plan) -> Result<Sites> {
        let mut sites = Sites::prepare(test, plan)?;
        sites.restart(0)?;
        sites.restart(1)?;
        sites.wait_paired(0)?;
        Ok(sites)
    }

    /// Writes the files of a pair, and starts only its relays and its arbiter. `[site]` is the last section of each configuration.
    ///
    /// # Errors
    /// When there are no free ports, or a file cannot be made.
    pub fn prepare(test: &str, plan: Plan) -> Result<Sites> {
        ensure!(plan.nodes <= 3, "a pair has ports for three nodes in each site");
        let (base, _claim) = claim_ports()?;
        let (clusters, link, to_arbiter) = (Vec::new(), Vec::new(), Vec::new());
        let mut sites = Sites { clusters, arbiter: None, link, to_arbiter, plan, base, _claim };
        let dir =
            |name| std::env::temp_dir().join(format!("quorate-test-{}-{test}-{name}", std::process::id()));
        let [east, west] = NAMES.map(dir);
        sites.lay_out(0, east.clone(), west.clone())?;
        sites.lay_out(1, west, east)?;
        if plan.has_arbiter {
            sites.site(0).run("cert node arbiter --dir tls")?;
            sites.start_arbiter()?;
        }
        Ok(sites)
    }

    fn ports(&self, site: u16, place: u16) -> Ports {
        let mqtt = self.base + 5 + (site * 3 + place) * 5;
        Ports { mqtt, admin: mqtt + 1, peer: mqtt + 2, site: mqtt + 3, relay: mqtt + 4 }
    }

    fn lay_out(&mut self, site: u16, dir: PathBuf, other_dir: PathBuf) -> Result<()> {
        let Plan { nodes, partitions, has_arbiter } = self.plan;
        let site_name = NAMES.get(usize::from(site)).context("one of two sites")?;
        let arbiter = Relay::start(self.base + 2 + site, self.base + 1)?;
        let mut site_keys = format!("ca_file = \"{}/tls/ca.pem\"\nreturn = \"3s\"\n", other_dir.display());
        site_keys.extend(has_arbiter.then(|| format!("arbiter = \"127.0.0.1:{}\"\n", arbiter.port())));
        self.to_arbiter.push(arbiter);
        let peers: Vec<_> =
            (0..nodes).map(|at| format!("127.0.0.1:{}", self.ports(1 - site, at).relay)).collect();
        let member =
            |at| format!("{{ name = \"n{}\", peer = \"127.0.0.1:{}\" }}", at + 1, self.ports(site, at).peer);
        let members = (0..nodes).map(member).collect::<Vec<_>>().join(", ");
        let mut listed = Vec::new();
        for at in 0..nodes {
            let (name, Ports { mqtt, admin, peer, site: bind, relay }) =
                (format!("n{}", at + 1), self.ports(site, at));
            let text = format!(
                "[node]\nname = \"{name}\"\ndata_dir = \"./data\"\n\
                 [[listener]]\nkind = \"tcp\"\nbind = \"127.0.0.1:{mqtt}\"\n\
                 [admin]\nbind = \"127.0.0.1:{admin}\"\n[log]\nformat = \"text\"\n\
                 [peer]\nbind = \"127.0.0.1:{peer}\"\nca_file = \"../tls/ca.pem\"\n\
                 cert_file = \"../tls/{name}.pem\"\nkey_file = \"../tls/{name}.key\"\n\
                 [cluster]\nname = \"test\"\npartitions = {partitions}\nbootstrap = [{members}]\n\
                 [site]\nname = \"{site_name}\"\nbind = \"127.0.0.1:{bind}\"\npeers = {peers:?}\n{site_keys}"
            );
            fs::create_dir_all(dir.join(&name))?;
            fs::write(dir.join(&name).join("quorate.toml"), text)?;
            self.link.push(Relay::start(relay, bind)?);
            // No process has this number.
            listed.push(Node { name, pid: u32::MAX, mqtt_port: mqtt, admin: format!("127.0.0.1:{admin}") });
        }
        let cluster = Cluster::unstarted(dir, listed)?;
        cluster.run("cert ca --dir tls")?;
        for node in &cluster.nodes {
            cluster.run(&format!("cert node {} --dir tls", node.name))?;
        }
        self.clusters.push(cluster);
        Ok(())
    }

    /// A site.
    ///
    /// # Panics
    /// When it is neither 0 nor 1.
    pub fn site(&self, site: usize) -> &Cluster {
        self.clusters.get(site).expect("one of two sites")
    }

    /// The same, to start and kill its nodes.
    ///
    /// # Panics
    /// When it is neither 0 nor 1.
    pub fn site_mut(&mut self, site: usize) -> &mut Cluster {
        self.clusters.get_mut(site).expect("one of two sites")
    }

    /// The places of a site's nodes.
    pub fn places(&self) -> std::ops::Range<usize> {
        0..self.plan.nodes.into()
    }

    /// The MQTT ports of both sites.
    pub fn mqtt_ports(&self) -> Vec<u16> {
        self.clusters.iter().flat_map(|cluster| cluster.ports_from(0)).collect()
    }

    /// Starts all nodes of a site.
    ///
    /// # Errors
    /// When one cannot be started.
    pub fn restart(&mut self, site: usize) -> Result<()> {
        self.places().try_for_each(|place| self.site_mut(site).restart(place))
    }

    /// Bytes between the sites take so long. Call it before their nodes start.
    pub fn set_distance(&self, milliseconds: u64) {
        self.link.iter().for_each(|relay| relay.set_distance(milliseconds));
    }

    /// The directory of the arbiter's file.
    pub fn arbiter_dir(&self) -> PathBuf {
        self.site(0).dir().join("arbiter")
    }

    /// Starts the arbiter, which writes to the log of site 0.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn start_arbiter(&mut self) -> Result<()> {
        let log = fs::File::options().append(true).open(self.site(0).dir().with_extension("log"))?;
        let mut command = Command::new(binary()?);
        command.args(["arbiter", "--bind", &format!("127.0.0.1:{}", self.base + 1), "--data-dir", "arbiter"]);
        command.args(["--cert-file", "tls/arbiter.pem", "--key-file", "tls/arbiter.key"]);
        for cluster in &self.clusters {
            command.arg("--ca-file").arg(cluster.dir().join("tls/ca.pem"));
        }
        command.current_dir(self.site(0).dir()).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        self.kill_arbiter();
        self.arbiter = Some(command.spawn()?);
        Ok(())
    }

    /// kill -9 of the arbiter, if it runs.
    pub fn kill_arbiter(&mut self) {
        if let Some(mut arbiter) = self.arbiter.take() {
            let _ = arbiter.kill();
            let _ = arbiter.wait();
        }
    }

    /// Sends a signal by name to the arbiter.
    ///
    /// # Errors
    /// When it does not run.
    pub fn signal_arbiter(&self, signal: &str) -> Result<()> {
        let pid = self.arbiter.as_ref().context("the arbiter runs")?.id();
        let status = Command::new("kill").args([format!("-{signal}"), pid.to_string()]).status()?;
        ensure!(status.success(), "kill -{signal} of the arbiter");
        Ok(())
    }

    /// From now on nothing passes between the sites, and neither is told.
    pub fn cut_link(&self) {
        self.link.iter().for_each(Relay::hold);
    }

    /// The same, and between one site and the arbiter.
    pub fn isolate(&self, site: usize) {
        self.cut_link();
        self.to_arbiter.get(site).into_iter().for_each(Relay::hold);
    }

    /// Ends all cuts. Bytes that were held arrive late.
    pub fn heal(&self) {
        self.link.iter().chain(&self.to_arbiter).for_each(Relay::release);
    }

    /// `GET /v1/site` of a node, with or without hashes.
    ///
    /// # Errors
    /// When the node does not answer with a state.
    pub fn state(&self, site: usize, place: usize, with_hash: bool) -> Result<SiteState> {
        let (status, body) = self.site(site).get(place, &format!("/v1/site?hash={with_hash}"))?;
        ensure!(status == 200, "/v1/site: {status} {body}");
        Ok(serde_json::from_str(&body)?)
    }

    /// Waits until the state of every node of a site meets a condition, and returns that of the first.
    ///
    /// # Errors
    /// With the states of all nodes, when that does not happen in time.
    pub fn wait(&self, site: usize, what: &str, condition: impl Fn(&SiteState) -> bool) -> Result<SiteState> {
        let meets = |place| self.state(site, place, false).ok().filter(&condition);
        wait_at_most(CHANGE_DEADLINE, &format!("site {site} {what}"), || {
            self.places().map(meets).collect::<Option<Vec<_>>>()?.into_iter().next()
        })
        .with_context(|| self.describe())
    }

    /// Waits until one site serves, the other follows, and the arbiter knows both. Returns the term.
    ///
    /// # Errors
    /// As for [`Sites::wait`].
    pub fn wait_paired(&self, active: usize) -> Result<u64> {
        let is_paired = |state: &SiteState, own, other| {
            let is_fenced = state.is_fencing && state.arbiter == ArbiterState::Up;
            state.role == own
                && state.has_quorum
                && state.other.as_ref().is_some_and(|site| site.role == other && site.term == state.term)
                && state.lag_seconds.is_some()
                && is_fenced == self.plan.has_arbiter
        };
        self.wait(1 - active, "to follow", |state| is_paired(state, SiteRole::Standby, SiteRole::Active))?;
        let serves =
            |state: &SiteState| state.serves && is_paired(state, SiteRole::Active, SiteRole::Standby);
        Ok(self.wait(active, "to serve", serves)?.term)
    }

    /// Waits until all nodes of both sites have each group at the same position, with the same hash. Needs a pause in the load.
    ///
    /// # Errors
    /// As for [`Sites::wait`].
    pub fn wait_equal(&self) -> Result<()> {
        wait_for("equal states at both sites", || {
            let groups = self.state(0, 0, true).ok()?.groups;
            let is_whole =
                groups.iter().filter_map(|group| group.hash.as_ref()).count() > self.plan.partitions.into();
            let is_equal =
                |(site, place)| self.state(site, place, true).is_ok_and(|state| state.groups == groups);
            (is_whole && self.places().flat_map(|place| [(0, place), (1, place)]).all(is_equal)).then_some(())
        })
        .with_context(|| self.describe())
    }

    /// Runs a command in a site's directory against its first node, and returns what it prints.
    ///
    /// # Errors
    /// When the command fails.
    pub fn run(&self, site: usize, arguments: &str) -> Result<String> {
        let cluster = self.site(site);
        cluster.run(&format!("{arguments} --admin http://{}", cluster.node(0).admin))
    }

    /// Fails when a node or the arbiter panicked or logged an error.
    ///
    /// # Errors
    /// With the first such lines.
    pub fn check_logs(&self) -> Result<()> {
        self.clusters.iter().try_for_each(Cluster::check_log)
    }

    fn describe(&self) -> String {
        let line = |(site, place)| match self.site(site).get(place, "/v1/site?hash=true") {
            Ok((_, body)) => format!("\n{body}"),
            Err(error) => format!("\n{error}"),
        };
        [0, 1].into_iter().flat_map(|site| self.places().map(move |place| (site, place))).map(line).collect()
    }
}

impl Drop for Sites {
    fn drop(&mut self) {
        self.kill_arbiter();
    }
}

/// The first of [`PAIR_PORTS`] ports on which nothing listens, and a listener on it.
fn claim_ports() -> Result<(u16, TcpListener)> {
    let bind = |port| TcpListener::bind(("127.0.0.1", port)).ok();
    let claim = |base| {
        let listener = bind(base)?;
        (base + 1..base + PAIR_PORTS).all(|port| bind(port).is_some()).then_some((base, listener))
    };
    (0..PAIRS_MAX)
        .map(|pair| FIRST_PORT + pair * PAIR_PORTS)
        .find_map(claim)
        .context("free ports for two sites")
}
