//! `quorate flow tables`: the SQL that creates what flows write into.
//!
//! Owns: the flags, the choice of flows. Does not: connect to a cluster or a database.

use std::path::PathBuf;

use clap::Args;
use quorate_flow::definition::{Flow, TableFlow, Work};
use quorate_flow::server;
use serde_json::json;

use super::database::{engine_key, engine_name};
use super::files;
use crate::access::store::some_of;
use crate::exit::{Failure, Outcome};
use crate::output::{self, Output};

/// Flags of `quorate flow tables`.
#[derive(Args, Debug)]
#[command(after_help = "\
For each flow it prints the statements for the flow's own table and for the tables of positions and of dead letters. They leave \
existing tables unchanged. The command needs no cluster and no database.")]
pub struct TablesArgs {
    /// TOML files with definitions
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Only this flow; may be repeated
    #[arg(long = "flow", value_name = "NAME")]
    flows: Vec<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    output: Output,
}

/// Runs the command.
pub fn run(args: &TablesArgs) -> Outcome {
    let mut flows = files::read(&args.files)?;
    let names: Vec<String> = flows.iter().map(|flow| flow.name.clone()).collect();
    if let Some(absent) = args.flows.iter().find(|name| !names.contains(name)) {
        return Err(Failure::usage(format!("the files define no flow {absent:?}"))
            .hint(format!("they define {}", some_of(&names))));
    }
    flows.retain(|flow| args.flows.is_empty() || args.flows.contains(&flow.name));
    let bridges: Vec<String> = flows
        .iter()
        .filter(|flow| !matches!(flow.work, Work::Table(_)))
        .map(|flow| flow.name.clone())
        .collect();
    let flows: Vec<TableFlow> = flows.into_iter().filter_map(Flow::into_table).collect();
    if flows.is_empty() {
        return Err(Failure::usage(format!("a bridge or an archive has no tables: {}", some_of(&bridges)))
            .hint("it needs nothing before `quorate apply FILE`"));
    }
    if !bridges.is_empty() {
        eprintln!("left out, because a bridge or an archive has no tables: {}", some_of(&bridges));
    }
    let differ = |(a, b): (&TableFlow, &TableFlow)| a.target.primary != b.target.primary;
    if args.output == Output::Text && flows.iter().zip(flows.iter().skip(1)).any(differ) {
        eprintln!("warning: the flows name different connections; --flow NAME prints the SQL of one flow");
    }
    let sql = |flow: &TableFlow| server::tables(flow.target.engine, &flow.table());
    let document = |flow: &TableFlow| json!({ "name": flow.name, "engine": engine_key(flow.target.engine), "sql": sql(flow) });
    let text = |flow: &TableFlow| {
        format!("-- Flow {}, {}\n{}", flow.name, engine_name(flow.target.engine), sql(flow))
    };
    let documents: Vec<_> = flows.iter().map(document).collect();
    output::show(
        args.output,
        &json!({ "flows": documents }),
        flows.iter().map(text).collect::<Vec<_>>().join("\n"),
    )
}
