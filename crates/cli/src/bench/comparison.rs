//! The same measurement of two brokers in turn, and the ratios of their figures.
//!
//! Owns: which figures are compared, their medians, how certain a ratio is, and the text form. Does not: measure.
//! Invariants: a figure is compared only if every run of both brokers has it.

use serde::Serialize;

use super::summary::{Latency, Summary};
use crate::table::Table;

/// The chance that the true ratio lies outside its interval, on each side.
const TAIL: f64 = 0.025;

/// The result with `--peer`.
#[derive(Debug, Serialize)]
pub struct Comparison {
    /// Medians of the runs.
    pub figures: Vec<Figure>,
    /// Each run against `--brokers`.
    pub runs: Vec<Summary>,
    /// Each run against `--peer`.
    pub peer_runs: Vec<Summary>,
}

/// One figure of both brokers.
#[derive(PartialEq, Debug, Serialize)]
pub struct Figure {
    /// What it is, with its unit.
    pub name: String,
    /// At `--brokers`.
    pub value: f64,
    /// At `--peer`.
    pub peer: f64,
    /// The median of each turn's first figure divided by its second; absent if one of the second is 0.
    pub ratio: Option<f64>,
    /// Its 95 % confidence interval; absent with fewer than six turns.
    pub interval: Option<[f64; 2]>,
}

type Figures = Vec<(String, f64)>;

impl Comparison {
    pub fn of(runs: Vec<Summary>, peer_runs: Vec<Summary>) -> Comparison {
        let all = |runs: &[Summary]| runs.iter().map(figures).collect::<Vec<_>>();
        Comparison { figures: compare(&all(&runs), &all(&peer_runs)), runs, peer_runs }
    }

    /// The text form.
    pub fn render(&self) -> String {
        let mut table = Table::new(&["FIGURE", ">BROKERS", ">PEER", ">RATIO", ">95% INTERVAL"]);
        let number = |value: f64| format!("{value:.*}", if value < 100.0 { 2 } else { 0 });
        for Figure { name, value, peer, ratio, interval } in &self.figures {
            let ratio = ratio.map_or_else(|| "-".to_owned(), number);
            let interval = interval.map_or_else(|| "-".to_owned(), |ends| ends.map(number).join(" to "));
            table.row(vec![name.clone(), number(*value), number(*peer), ratio, interval]);
        }
        let title = self.runs.first().map(Summary::title).unwrap_or_default();
        let turns = match self.runs.len() {
            1 => "one turn".to_owned(),
            count => format!("medians of {count} turns"),
        };
        format!("{title}, {turns}\n{}", table.render())
    }
}

fn compare(runs: &[Figures], peer_runs: &[Figures]) -> Vec<Figure> {
    let figure = |(name, _): &(String, f64)| {
        let (values, peers) = (values_of(runs, name)?, values_of(peer_runs, name)?);
        // The two runs of a turn find the machine at about the same speed.
        let ratios = values.iter().zip(&peers).map(|(value, peer)| (*peer > 0.0).then(|| value / peer));
        let ratios = sorted(ratios.collect::<Option<_>>().unwrap_or_default());
        Some(Figure {
            name: name.clone(),
            value: median(&sorted(values))?,
            peer: median(&sorted(peers))?,
            ratio: median(&ratios),
            interval: median_interval(&ratios),
        })
    };
    runs.first().into_iter().flatten().filter_map(figure).collect()
}

fn values_of(runs: &[Figures], name: &str) -> Option<Vec<f64>> {
    runs.iter().map(|run| Some(run.iter().find(|(other, _)| other == name)?.1)).collect()
}

fn sorted(mut values: Vec<f64>) -> Vec<f64> {
    values.sort_by(f64::total_cmp);
    values
}

fn median(sorted: &[f64]) -> Option<f64> {
    let (lower, upper) = (sorted.get(sorted.len().checked_sub(1)? / 2)?, sorted.get(sorted.len() / 2)?);
    Some(lower.midpoint(*upper))
}

/// By the sign test, which assumes no distribution: the number of values below the true median is binomial.
fn median_interval(sorted: &[f64]) -> Option<[f64; 2]> {
    let count = sorted.len() as f64;
    // This underflows beyond 1,022 values, more than `--turns` allows.
    let (mut exactly, mut at_most) = ((-count).exp2(), 0.0);
    let mut interval = None;
    for (below, (low, high)) in sorted.iter().zip(sorted.iter().rev()).enumerate() {
        at_most += exactly;
        if at_most > TAIL {
            break;
        }
        interval = Some([*low, *high]);
        exactly *= (count - below as f64) / (below + 1) as f64;
    }
    interval
}

fn figures(summary: &Summary) -> Figures {
    let Summary { load, idle, storm, subscribe, rounds, .. } = summary;
    let (load, idle, subscribe) = (load.as_ref(), idle.as_ref(), subscribe.as_ref());
    let numbers = [
        ("published per second", load.map(|load| load.publish_rate)),
        ("delivered per second", load.map(|load| load.delivery_rate)),
        ("messages not delivered", load.map(|load| load.expected.saturating_sub(load.delivered) as f64)),
        ("all connections opened, ms", idle.map(|idle| idle.connect_ms as f64)),
        ("bytes per connection", idle.and_then(|idle| Some(idle.server_bytes_per_connection? as f64))),
        ("retained per second", subscribe.and_then(|subscribed| subscribed.retained_rate)),
        ("round trips per second", rounds.as_ref().and_then(|rounds| rounds.rate)),
        ("server CPU, % of a core", summary.server_cpu_percent),
    ];
    let latencies = [
        ("acknowledgement", load.map(|load| load.ack_latency)),
        ("delivery", load.map(|load| load.delivery_latency)),
        ("return", storm.as_ref().map(|storm| storm.latency)),
        ("last SUBACK", subscribe.map(|subscribed| subscribed.subacks)),
        ("last retained message", subscribe.and_then(|subscribed| subscribed.messages)),
        ("round trip", rounds.as_ref().map(|rounds| rounds.latency)),
    ];
    let mut all: Figures =
        numbers.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect();
    for (name, latency) in latencies {
        if let Some(latency) = latency.filter(|latency| *latency != Latency::default()) {
            all.extend([
                (format!("{name} p50, ms"), latency.p50_ms),
                (format!("{name} p99, ms"), latency.p99_ms),
            ]);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(figures: &[(&str, f64)]) -> Figures {
        figures.iter().map(|(name, value)| ((*name).to_owned(), *value)).collect()
    }

    #[test]
    fn ratio_survives_a_machine_that_slows_down_within_a_turn() {
        let runs = [80.0, 80.0, 20.0].map(|rate| run(&[("rate", rate)]));
        let peer_runs = [40.0, 10.0, 10.0].map(|rate| run(&[("rate", rate)]));
        let figure =
            Figure { name: "rate".to_owned(), value: 80.0, peer: 10.0, ratio: Some(2.0), interval: None };
        assert_eq!(compare(&runs, &peer_runs), [figure]);
    }

    #[test]
    fn interval_ends_at_the_ranks_of_the_sign_test() {
        let of = |count: u32| median_interval(&(1..=count).map(f64::from).collect::<Vec<_>>());
        assert_eq!([of(0), of(5)], [None, None]);
        for (count, ranks) in [(6, [1, 6]), (9, [2, 8]), (30, [10, 21]), (100, [40, 61]), (1000, [469, 532])]
        {
            assert_eq!(of(count), Some(ranks.map(f64::from)), "{count} turns");
        }
    }

    #[test]
    fn figure_that_the_peer_lacks_is_left_out_and_zero_gives_no_ratio() {
        let figures = compare(&[run(&[("cpu", 5.0), ("lost", 1.0)])], &[run(&[("lost", 0.0)])]);
        assert_eq!(
            figures,
            [Figure { name: "lost".to_owned(), value: 1.0, peer: 0.0, ratio: None, interval: None }]
        );
    }
}
