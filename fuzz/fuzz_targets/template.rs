//! Any text as a template of the publisher, and any text as its values: a fault, or a topic and a payload that the values have not shaped.
//!
//! Input: the template, a line feed, the value.
#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_flow::publisher::template::{Bare, Template};
use serde_json::{Value, json};

fuzz_target!(|input: &str| {
    render(input);
});

fn render(input: &str) {
    let (text, value) = input.rsplit_once('\n').unwrap_or((input, ""));
    let Ok(template) = Template::parse(text) else { return };
    let variables = json!({ "id": 1, "name": value, "user": { "name": value } });
    if let Ok(topic) = template.topic(&variables) {
        assert!(!topic.as_str().contains(char::is_control));
        assert!(topic.levels().count() <= text.matches('/').count() + 1);
    }
    if let Ok(payload) = template.message(&variables, Bare::Quoted)
        && text.starts_with("{\"")
        && let Ok(Value::Object(fields)) = serde_json::from_str(&payload)
    {
        assert!(fields.len() <= text.matches(':').count());
    }
}
