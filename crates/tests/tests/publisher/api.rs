//! Every path, asked with curl, against the transcripts in `golden/` and against the OpenAPI description.
//!
//! In a transcript, `> METHOD PATH BODY` is a request, `<` begins a line of its answer, and `!` an event in between.
//! With `QUORATE_BLESS=1` the answers are written again.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use quorate_tests::access::Administer;
use quorate_tests::fault::lacking;
use quorate_tests::flows::PASSWORD;
use quorate_tests::mosquitto::Mosquitto;
use quorate_tests::{Cluster, wait_for};
use serde_json::Value;

struct Conversation {
    cluster: Cluster,
    broker: Mosquitto,
    description: Value,
    token: Option<String>,
    /// Method and path of the operations that have succeeded.
    succeeded: BTreeSet<(String, String)>,
}

impl Conversation {
    fn replay(&mut self, name: &str) {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/publisher/golden").join(name);
        let (golden, mut written) = (std::fs::read_to_string(&file).unwrap(), String::new());
        for line in golden.lines().filter(|line| !line.starts_with('<')) {
            written += &format!("{line}\n");
            if let Some(request) = line.strip_prefix("> ") {
                written.extend(self.ask(request).lines().map(|line| format!("< {line}\n")));
            } else if let Some(what) = line.strip_prefix("! ") {
                self.bring_about(what);
            }
        }
        if std::env::var_os("QUORATE_BLESS").is_some() {
            std::fs::write(&file, written).unwrap();
        } else {
            assert!(golden == written, "{name} differs; the answers are:\n{written}");
        }
    }

    fn bring_about(&mut self, what: &str) {
        match what.split_once(' ').unwrap() {
            ("published", count) => {
                let status = self.cluster.wait_flow("server-1", "to publish", |status| {
                    status.connected && status.counts.sent.to_string() == count
                });
                status.and_then(|_| self.cluster.wait_flow_dry("server-1")).unwrap();
            }
            ("token", "wrong") => self.token = Some("qat_wrong".to_owned()),
            ("token", "none") => self.token = None,
            ("token", role) => self.token = Some(self.cluster.add_token(role, role).unwrap()),
            ("no", "quorum") => {
                (1..3).for_each(|place| self.cluster.kill(place).unwrap());
                let is_fenced = || self.cluster.metric(0, "quorate_lease_fenced").unwrap()[""] > 0.0;
                wait_for("the lease to end", || is_fenced().then_some(())).unwrap();
            }
            _ => panic!("a transcript cannot bring about {what:?}"),
        }
    }

    fn ask(&mut self, request: &str) -> String {
        let port = self.broker.port().to_string();
        let request = request
            .replace("$PORT", &port)
            .replace("$PASSWORD", PASSWORD)
            .replace("$64KIB", &"x".repeat(65_536));
        let mut words = request.splitn(3, ' ');
        let (method, path, body) = (words.next().unwrap(), words.next().unwrap(), words.next());
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--noproxy", "*", "-X", method, "-w", "\n%{http_code} %header{retry-after}"]);
        match body.map(|body| body.split_once("form:").unwrap_or(("json", body))) {
            Some(("", form)) => curl.args(["-d", form]),
            Some((_, json)) => curl.args(["--json", json]),
            None => &mut curl,
        };
        curl.args(self.token.iter().flat_map(|token| ["--oauth2-bearer", token]));
        let output = curl.arg(format!("http://{}{path}", self.cluster.node(0).admin)).output().unwrap();
        let printed = String::from_utf8(output.stdout).unwrap();
        assert!(output.status.success() && !printed.contains(PASSWORD), "{request}: {printed}");
        let (body, head) = printed.rsplit_once('\n').unwrap();
        let (status, retry_after) = head.split_once(' ').unwrap();
        let mut body: Option<Value> = (!body.is_empty()).then(|| serde_json::from_str(body).unwrap());
        self.check_described(method, path, status, body.as_ref());
        body.iter_mut().for_each(|body| level(body, &port));
        let head = if retry_after.is_empty() {
            status.to_owned()
        } else {
            format!("{status}, Retry-After: {retry_after}")
        };
        format!("{head}\n{}", body.map(|body| format!("{body:#}")).unwrap_or_default())
    }

    fn check_described(&mut self, method: &str, path: &str, status: &str, body: Option<&Value>) {
        let mut segments: Vec<&str> = path.split('?').next().unwrap().split('/').collect();
        let id = segments.get_mut(if path.starts_with("/mqtt") { 3 } else { 2 });
        if let Some(id) = id.filter(|id| **id != "status" && !path.starts_with("/v1")) {
            *id = "{id}";
        }
        let (method, route) = (method.to_lowercase(), segments.join("/"));
        if route.starts_with("/v1") {
            return;
        }
        let response = &self.description["paths"][&route][&method]["responses"][status];
        assert!(response.is_object(), "{method} {route}: {status} is not described");
        let schema = response.pointer("/content/application~1json/schema");
        assert_eq!(schema.is_some(), body.is_some(), "{method} {route}: {status}");
        assert!(
            schema.zip(body).is_none_or(|(schema, body)| self.fits(schema, body)),
            "{method} {route}: {body:?}"
        );
        if status.starts_with('2') {
            self.succeeded.insert((method, route));
        }
    }

    /// The part of JSON Schema that the description uses. A property that it does not name is a misfit.
    fn fits(&self, schema: &Value, value: &Value) -> bool {
        if let Some(reference) = schema["$ref"].as_str() {
            return self.fits(self.description.pointer(&reference[1..]).expect(reference), value);
        }
        if let Some(choices) = schema["oneOf"].as_array() {
            return choices.iter().any(|choice| self.fits(choice, value));
        }
        let (kind, parts_fit) = match value {
            Value::Null => ("null", true),
            Value::Bool(_) => ("boolean", true),
            Value::Number(_) => ("integer", true),
            Value::String(_) => {
                ("string", schema["enum"].as_array().is_none_or(|words| words.contains(value)))
            }
            Value::Array(items) => ("array", items.iter().all(|item| self.fits(&schema["items"], item))),
            Value::Object(fields) => {
                let of = |key| schema["properties"].get(key).unwrap_or(&schema["additionalProperties"]);
                let mut required = schema["required"].as_array().into_iter().flatten();
                let is_whole = required.all(|key| fields.contains_key(key.as_str().unwrap()));
                ("object", is_whole && fields.iter().all(|(key, field)| self.fits(of(key), field)))
            }
        };
        parts_fit
            && (schema["type"] == kind
                || schema["type"].as_array().is_some_and(|kinds| kinds.contains(&kind.into())))
    }
}

/// Replaces what differs from run to run.
fn level(value: &mut Value, port: &str) {
    let is_time = |word: &str| word.starts_with("202") && word.contains('T') && word.ends_with('Z');
    match value {
        Value::Number(number) if number.to_string() == port => *value = "$PORT".into(),
        Value::String(text) => {
            let words = text.split(' ').map(|word| if is_time(word) { "$TIME" } else { word });
            *text = words.collect::<Vec<_>>().join(" ").replace(port, "$PORT");
        }
        Value::Array(items) => items.iter_mut().for_each(|item| level(item, port)),
        Value::Object(fields) => fields.values_mut().for_each(|field| level(field, port)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

#[test]
fn every_path_answers_curl_as_the_transcripts_and_the_description_say() {
    if lacking("the publisher's API", &["curl"]) {
        return;
    }
    let Some(broker) = Mosquitto::start("publisher-api", "").unwrap() else { return };
    let cluster = Cluster::start("publisher-api", 3).unwrap();
    let description = cluster.demand("GET /v1/openapi.json", &Value::Null).unwrap();
    let mut conversation =
        Conversation { cluster, broker, description, token: None, succeeded: BTreeSet::new() };
    ["servers.txt", "resources.txt", "refusals.txt"].into_iter().for_each(|name| conversation.replay(name));
    let paths = conversation.description["paths"].as_object().unwrap().iter();
    let described = paths.filter(|(path, _)| path.starts_with("/mqtt") || path.starts_with("/resources"));
    let operations = described.flat_map(|(path, item)| {
        item.as_object().unwrap().keys().map(|method| (method.clone(), path.clone()))
    });
    assert_eq!(conversation.succeeded, operations.collect());
    assert!(!conversation.cluster.log().unwrap().contains(PASSWORD));
}
