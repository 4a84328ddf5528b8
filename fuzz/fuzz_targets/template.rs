//! Any text as a template of the publisher, and any text as its values: a fault, or a topic and a payload that the values have not shaped.
//!
//! Input: the template, a line feed, the value.
#![cfg_attr(not(test), no_main)]

use quorate_flow::publisher::template::{Bare, Template};
use serde_json::{Value, json};

#[cfg(not(test))]
libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz(input));

pub(crate) fn fuzz(input: &[u8]) {
    let Ok(input) = str::from_utf8(input) else { return };
    render(input);
}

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
