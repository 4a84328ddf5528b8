//! One figure of both builds: its medians, their ratio, and what that reaches.
//!
//! Invariants: the ratio is the median of each turn's ratio, because the two runs of a turn find the machine at about the same speed.

use std::fmt;

use anyhow::{Context, Result};
use serde_json::Value;

use super::workloads::{Better, Figure};

pub const HEADER: &str = "\
| workload | figure | release | this build | ratio | floor, goal | reached |
|---|---|---|---|---|---|---|";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reached {
    Neither,
    Floor,
    Goal,
}

pub struct Outcome<'a> {
    figure: &'a Figure,
    release: Sample,
    ours: Sample,
    ratio: Sample,
}

impl<'a> Outcome<'a> {
    /// From the results of the release and of this build in each turn.
    pub fn of(figure: &'a Figure, turns: &[[Value; 2]]) -> Result<Self> {
        let read = |result: &Value| {
            let value = result.pointer(figure.pointer).and_then(Value::as_f64).filter(|value| *value > 0.0);
            let value = value.with_context(|| format!("find a positive {} in {result}", figure.pointer));
            value.map(|value| value / figure.unit)
        };
        let pairs = turns.iter().map(|[release, ours]| Ok((read(release)?, read(ours)?)));
        let pairs: Vec<(f64, f64)> = pairs.collect::<Result<_>>()?;
        let sample = |value: fn(&(f64, f64)) -> f64| {
            Sample::of(pairs.iter().map(value).collect()).context("measure at least one turn")
        };
        Ok(Outcome {
            figure,
            release: sample(|(release, _)| *release)?,
            ours: sample(|(_, ours)| *ours)?,
            ratio: sample(|(release, ours)| ours / release)?,
        })
    }

    pub fn reached(&self) -> Reached {
        let holds = |bound: f64| match self.figure.better {
            Better::Higher => self.ratio.median >= bound,
            Better::Lower => self.ratio.median <= bound,
        };
        match (holds(self.figure.floor), self.figure.goal.is_some_and(holds)) {
            (false, _) => Reached::Neither,
            (true, false) => Reached::Floor,
            (true, true) => Reached::Goal,
        }
    }
}

/// Its cells in a row of the table.
impl fmt::Display for Outcome<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Outcome { figure: Figure { name, floor, goal, .. }, release, ours, ratio } = self;
        let goal = goal.map(|goal| format!(", {goal:.2}")).unwrap_or_default();
        let reached = match self.reached() {
            Reached::Neither => "**neither**",
            Reached::Floor => "floor",
            Reached::Goal => "goal",
        };
        write!(out, "| {name} | {release} | {ours} | {ratio} | {floor:.2}{goal} | {reached} |")
    }
}

struct Sample {
    median: f64,
    range: [f64; 2],
}

impl Sample {
    fn of(mut values: Vec<f64>) -> Option<Sample> {
        values.sort_by(f64::total_cmp);
        let (lower, upper) = (values.get(values.len().checked_sub(1)? / 2)?, values.get(values.len() / 2)?);
        Some(Sample { median: lower.midpoint(*upper), range: [*values.first()?, *values.last()?] })
    }
}

impl fmt::Display for Sample {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Sample { median, range: [least, most] } = self;
        let decimals = usize::from(*median < 100.0) + usize::from(*median < 10.0);
        write!(out, "{median:.decimals$} ({least:.decimals$}–{most:.decimals$})")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const RATE: Figure = Figure::rate("rate", 1000.0, 1.1, Some(1.5));
    const TIME: Figure = Figure::cost("time", "/load/delivery_rate", 0.5, Some(0.2));

    fn outcome<'a>(figure: &'a Figure, turns: &[[f64; 2]]) -> Result<Outcome<'a>> {
        let result = |value| json!({ "load": { "delivery_rate": value } });
        Outcome::of(figure, &turns.iter().map(|turn| turn.map(result)).collect::<Vec<_>>())
    }

    #[test]
    fn rate_must_be_above_its_bounds_and_cost_below() {
        for (figure, ours, expected) in [
            (&RATE, 109.0, Reached::Neither),
            (&RATE, 149.0, Reached::Floor),
            (&RATE, 151.0, Reached::Goal),
            (&TIME, 51.0, Reached::Neither),
            (&TIME, 21.0, Reached::Floor),
            (&TIME, 19.0, Reached::Goal),
        ] {
            let reached = outcome(figure, &[[100.0, ours]]).unwrap().reached();
            assert_eq!(reached, expected, "{} {ours}", figure.name);
        }
    }

    #[test]
    fn ratio_pairs_the_runs_of_each_turn() {
        let turns = [[40_000.0, 80_000.0], [10_000.0, 80_000.0], [10_000.0, 20_000.0]];
        assert_eq!(
            outcome(&RATE, &turns).unwrap().to_string(),
            "| rate | 10.0 (10.0–40.0) | 80.0 (20.0–80.0) | 2.00 (2.00–8.00) | 1.10, 1.50 | goal |"
        );
    }

    #[test]
    fn run_that_measured_nothing_reaches_no_goal() {
        assert!(outcome(&TIME, &[[100.0, 0.0]]).is_err());
    }
}
