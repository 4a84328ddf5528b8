//! The manual's commands for publishing over HTTP.

use std::path::Path;

use quorate_tests::Serve;
use quorate_tests::access::Administer;
use quorate_tests::fault::lacking;

use crate::foreign::{Shell, quoted};
use crate::{Scenario, sources};

pub const EXAMPLE: Scenario =
    Scenario { test: "curl_publishes_once_as_the_manual_shows", commands: &["curl --fail-with-body -i -u"] };

pub const LOAD: Scenario =
    Scenario { test: "apache_bench_publishes_on_connections_that_stay_open", commands: &["ab"] };

#[test]
fn curl_publishes_once_as_the_manual_shows() {
    if lacking("publishing with curl", &["curl"]) {
        return;
    }
    let mut serve = Serve::new("advice-http-publish").unwrap();
    let page = sources::read(Path::new("docs/operations/http-publish.md"))
        .replace(":1883", &format!(":{}", serve.port))
        .replace(":8080", &format!(":{}", serve.port + 1));
    let of = |wanted| {
        sources::blocks(&page).filter(move |(language, _)| *language == wanted).map(|(_, text)| text)
    };
    serve.start(of("toml").next().unwrap()).unwrap();
    serve.add_role("sensor", &["allow publish plant/%u/#"]).unwrap();
    std::fs::write(serve.dir().join("bob.secret"), serve.add_user("bob", &["sensor"]).unwrap()).unwrap();
    serve.enforce().unwrap();
    let mut shell = Shell::new(&EXAMPLE, serve.dir());
    for shown in of("text") {
        let printed = shell.run(of("sh").next().unwrap());
        let printed: Vec<&str> =
            printed.lines().filter(|line| !line.is_empty() && !line.starts_with("date:")).collect();
        assert_eq!(printed, shown.lines().collect::<Vec<_>>());
    }
}

#[test]
fn apache_bench_publishes_on_connections_that_stay_open() {
    if lacking("publishing with ApacheBench", &["ab"]) {
        return;
    }
    let mut serve = Serve::new("advice-http-load").unwrap();
    let address = format!("127.0.0.1:{}", serve.port + 1);
    serve
        .start(&format!(
            "[[listener]]\nbind = \"127.0.0.1:{}\"\n[[listener]]\nkind = \"http\"\nbind = \"{address}\"\n",
            serve.port
        ))
        .unwrap();
    std::fs::write(serve.dir().join("PAYLOAD_FILE"), "21.5").unwrap();
    let command =
        quoted("docs/benchmarks.md", "ab ").replace("127.0.0.1:8080", &address).replace("20000", "200");
    let report = Shell::new(&LOAD, serve.dir()).run(&command);
    let figure = |name| report.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
    let figures = ["Keep-Alive requests:", "Failed requests:", "Non-2xx responses:"].map(figure);
    assert_eq!(figures, [Some("200"), Some("0"), None], "{report}");
}
