//! Any lines as rules: they print as they parse, and decide a topic as the reference matcher does, one rule at a time.
//!
//! Input, one per line: user name, client identifier, topic, filter, client binding, rules. All of it is also a JSON payload.
#![cfg_attr(not(test), no_main)]

use quorate_access::{
    Action, Applicant, Audience, Changes, Identity, Name, Offer, Permission, Policy, Role, Rule, TopicRule,
    WallTime,
};
use quorate_codec::{QoS, Text, TopicFilter, TopicName};

#[cfg(not(test))]
libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz(input));

pub(crate) fn fuzz(input: &[u8]) {
    judge_as_payload(input);
    let Ok(text) = std::str::from_utf8(input) else { return };
    let lines: Vec<&str> = text.split('\n').collect();
    let [user, client_id, topic, filter, binding, rules @ ..] = lines.as_slice() else { return };
    let rules: Vec<Rule> = rules.iter().filter_map(|rule| rule.parse().ok()).collect();
    for rule in &rules {
        assert_eq!(rule.to_string().parse().as_ref(), Ok(rule));
    }
    let name: Name = "role".parse().unwrap();
    let role =
        Role { rules: rules.iter().cloned().collect(), client_id: binding.parse().ok(), ..Role::default() };
    let grants = [(Audience::Everyone, [name.clone()].into())].into();
    let mut policy = Policy::default();
    policy.apply(Changes { roles: [(name, Some(role))].into(), grants, ..Changes::default() }).unwrap();

    let identity = user.parse().map_or(Identity::Anonymous, |name| Identity::Certificate { name });
    let applicant = Applicant { identity: &identity, client_id, address: None };
    let Ok(rights) = policy.admit(&applicant, WallTime(0)) else { return };
    let Some(topic) = Text::parse(topic).ok().and_then(|text| TopicName::new(text).ok()) else { return };
    let allows = |action| {
        let matching =
            || rules.iter().filter(|rule| rule.action == action && matches(rule, &applicant, &topic));
        matching().count() > 0 && matching().all(|rule| rule.permission == Permission::Allow)
    };
    assert_eq!(rights.publish(&topic).is_allowed(), allows(Action::Publish));
    assert_eq!(rights.receive(&topic).is_allowed(), allows(Action::Subscribe));
    // A share group must never hand a member a message that the member may not receive.
    if let Some(shared) = parse_filter(&format!("$share/g/{filter}"))
        && shared.matches(&topic)
        && rights.subscribe(&shared).is_allowed()
    {
        assert!(allows(Action::Subscribe));
    }
}

fn matches(rule: &Rule, applicant: &Applicant<'_>, topic: &TopicName) -> bool {
    let pattern = rule.pattern.to_string();
    let levels = pattern.split('/').map(|level| match level {
        "%u" => applicant.identity.principal().map(Name::to_string),
        "%c" => Some(applicant.client_id.to_owned()),
        other => Some(other.replace("%%", "%")),
    });
    let filter = levels.collect::<Option<Vec<String>>>().and_then(|levels| parse_filter(&levels.join("/")));
    filter.is_some_and(|filter| filter.matches(topic))
}

fn parse_filter(text: &str) -> Option<TopicFilter> {
    TopicFilter::new(Text::parse(text).ok()?).ok()
}

/// A payload that is accepted is an object, and mentions the required key at least in escaped form.
fn judge_as_payload(payload: &[u8]) {
    let rule = TopicRule { require: ["v".into()].into(), ..TopicRule::default() };
    let mut policy = Policy::default();
    policy
        .apply(Changes {
            topic_rules: [(parse_filter("#").unwrap(), Some(rule))].into(),
            ..Changes::default()
        })
        .unwrap();
    let topic = &TopicName::new(Text::from_static("t")).unwrap();
    if policy.judge(&Offer { topic, qos: QoS::AtMostOnce, retain: false, payload }).is_ok() {
        let text = std::str::from_utf8(payload).unwrap().trim();
        assert!(text.starts_with('{') && text.ends_with('}'));
        assert!(text.contains("\"v\"") || text.contains("\"\\u0076\""));
    }
}
