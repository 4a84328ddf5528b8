//! Events and templates, with the names that people give and those that they should not.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

fn resource(entry: &Value) -> Resource {
    let mut whole = json!({
        "serverId": 1,
        "inUseTopic": "r/{{id}}", "inUseMessage": "on {{user.name}}",
        "notInUseTopic": "r/{{id}}", "notInUseMessage": "off {{user.username}}",
    });
    whole.as_object_mut().unwrap().extend(entry.as_object().unwrap().clone());
    serde_json::from_value(json!({ "servers": [whole] })).unwrap()
}

fn event(kind: EventKind) -> Event {
    let user = |name| json!({ "id": 3, "username": name }).as_object().cloned();
    let time = Timestamp::from_second(60).unwrap();
    Event {
        resource: 7,
        name: "saw".to_owned(),
        kind,
        id: None,
        time,
        user: user("ada"),
        previous_user: user("bob"),
    }
}

fn payloads(entry: &Value, kind: EventKind, forbidden: &[&str]) -> Vec<String> {
    let forbidden: Vec<String> = forbidden.iter().map(|field| (*field).to_owned()).collect();
    announce(&resource(entry), 1, &forbidden, &event(kind))
        .unwrap()
        .into_iter()
        .map(|one| one.payload)
        .collect()
}

#[test]
fn takeover_sends_what_is_chosen_in_order() {
    assert!(
        payloads(&json!({ "takeoverTopic": "", "takeoverMessage": "" }), EventKind::TakenOver, &[])
            .is_empty()
    );
    let all = json!({
        "takeoverTopic": "t", "takeoverMessage": "{{previousUser.name}} to {{user.name}} at {{timestamp}}",
        "onTakeoverSendStop": true, "onTakeoverSendStart": true,
    });
    assert_eq!(
        payloads(&all, EventKind::TakenOver, &[]),
        ["off bob", "bob to ada at 1970-01-01T00:01:00.000Z", "on ada"]
    );
    assert_eq!(payloads(&all, EventKind::Ended, &[]), ["off ada"]);
}

#[test]
fn forbidden_field_is_reached_by_no_spelling() {
    let entry = json!({ "inUseMessage": "{{user.name}}|{{lookup user 'username'}}|{{#with previousUser}}{{username}}{{/with}}|{{user.id}}" });
    assert_eq!(payloads(&entry, EventKind::Started, &[]), ["ada|ada|bob|3"]);
    assert_eq!(payloads(&entry, EventKind::Started, &["user.username"]), ["|||3"]);
    assert_eq!(payloads(&entry, EventKind::Started, &["user"]), ["|||"]);
}

#[test]
fn value_outside_a_json_string_is_a_number_null_or_quoted() {
    let entry = json!({ "inUseMessage": r#"{"a": {{user.id}}, "b": {{user.none}}, "c": {{eventId}}, "d": {{user.name}}, "e": {{id}}}"# });
    assert_eq!(
        payloads(&entry, EventKind::Started, &[]),
        [r#"{"a": 3, "b": null, "c": null, "d": "ada", "e": 7}"#]
    );
}

#[test]
fn trial_names_the_place_and_the_fault() {
    let deep = format!("{}{}", "{{#if id}}".repeat(40), "{{/if}}".repeat(40));
    for (field, template, expected) in [
        ("inUseTopic", "a/{{name", "cannot be parsed at line 1, column"),
        ("inUseTopic", "a/+/{{name}}", "no valid topic"),
        ("inUseTopic", "a/b\n", "line break"),
        ("notInUseTopic", "{{user.id}}", "without a user"),
        ("notInUseTopic", "", "no valid topic"),
        ("inUseMessage", r#"{"name": {{name}} }"#, r#"outside quotes after {"name":"#),
        ("inUseMessage", r#"{"name": "{{name}}",}"#, "at line 1 column 39 of {"),
        ("inUseMessage", r#"{"a": "\\{{name}}"}"#, "backslash"),
        ("inUseMessage", "{{upper name}}", "upper"),
        ("inUseMessage", "{{#each user}}x{{/each}}", "each"),
        ("inUseMessage", r#"{{#*inline "a"}}{{> a}}{{/inline}}{{> a}}"#, "not supported"),
        ("inUseMessage", &deep, "nested"),
        ("inUseMessage", "{{user.email}}", "uses `user.email`"),
        ("takeoverTopic", "a/{{previousUser.email}}", "uses `user.email`"),
    ] {
        let forbidden = ["user.email".to_owned()];
        let found = faults(7, &resource(&json!({ field: template })), |_| Some(&forbidden));
        let told: Vec<String> = found.iter().map(ToString::to_string).collect();
        let is_right =
            |text: &String| text.starts_with(&format!("servers.0.{field}: ")) && text.contains(expected);
        assert!(told.len() == 1 && told.iter().all(is_right), "{template}: {told:?}");
    }
    let text = json!({ "inUseMessage": "[on] {{name}}", "plainText": true });
    assert_eq!(faults(7, &resource(&text), |_| Some(&[])), []);
    assert_eq!(faults(7, &resource(&text), |_| None)[0].path, ["servers", "0", "serverId"]);
}

#[test]
fn deepest_templates_fit_the_stack() {
    for (open, count) in [("(a ", 64), ("[", 64), ("{\"a\":", 250), ("}}{{#if a", 127)] {
        assert!(Template::parse(&format!("{{{{a {}}}}}", open.repeat(count))).is_err());
    }
    let nested = format!("{{{{not {}id{}}}}}", "(not ".repeat(64), ")".repeat(64));
    assert_eq!(Template::parse(&nested).unwrap().text(&json!({ "id": 1 })).unwrap(), "false");
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(23), ..ProptestConfig::default() })]

    #[test]
    fn any_name_stays_one_level_and_one_string(name in r#"(?s)([/+#$"\\{}\x00-\x1f\x7f-\u{9f}\u{fdd0}\u{ffff}]|.){1,20}"#) {
        let variables = json!({ "name": name });
        for spelling in ["{{name}}", "{{{name}}}", "{{&name}}", "{{lookup this 'name'}}"] {
            let topic = Template::parse(&format!("{spelling}/x")).unwrap().topic(&variables).unwrap();
            prop_assert_eq!(topic.levels().count(), 2);
            prop_assert!(!topic.is_dollar() && !topic.as_str().contains(char::is_control));
            let message = Template::parse(&format!(r#"{{"a\"": "<{spelling}>"}}"#)).unwrap();
            let read: Value = serde_json::from_str(&message.message(&variables, Bare::Quoted).unwrap()).unwrap();
            prop_assert_eq!(read, json!({ "a\"": format!("<{name}>") }));
        }
    }
}
