//! The publisher: from an event of a resource to its messages.
//!
//! Owns: which messages an event has, the variables of their templates, and the trial of templates when they are saved.
//! Does not: queue or send; the partition and `bridge::lanes` do.
//! Invariants: a forbidden field reaches no template. Limits: `EVENT_BYTES_MAX`, `RESOURCE_SERVERS_MAX`.
//! See: docs/decisions/0062-publisher.md.

pub mod template;
#[cfg(test)]
mod tests;

use std::fmt;
use std::str::FromStr;

use jiff::Timestamp;
use quorate_api::publisher::{EventKind, Resource, ResourceServer};
use quorate_codec::{QoS, TopicName};
use serde_json::{Map, Value, json};

use self::template::{Bare, Template};
use crate::limits::{EVENT_BYTES_MAX, RESOURCE_SERVERS_MAX};

/// The name with which templates are tried when they are saved.
pub const TRIAL_NAME: &str = r#"Laser "Big" & +/# cutter"#;

/// The variables that hold users.
const USERS: [&str; 2] = ["user", "previousUser"];

/// An event, as templates see it.
#[derive(Clone, Debug)]
pub struct Event {
    /// The resource.
    pub resource: u64,
    /// Its name.
    pub name: String,
    /// What has happened.
    pub kind: EventKind,
    /// The event's id.
    pub id: Option<Value>,
    /// When it happened.
    pub time: Timestamp,
    /// Who uses the resource, or has used it.
    pub user: Option<Map<String, Value>>,
    /// From whom it was taken over.
    pub previous_user: Option<Map<String, Value>>,
}

/// A message for a broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Announcement {
    /// Its topic there.
    pub topic: TopicName,
    /// Its payload.
    pub payload: String,
    /// Whether it says "not in use".
    pub switches_off: bool,
}

/// A template that cannot be used.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fault {
    /// Its place in the resource's document: `["servers", "0", "inUseTopic"]`.
    pub path: Vec<String>,
    /// What is wrong.
    pub message: String,
    /// What to do, with an example.
    pub hint: String,
}

/// What a worker needs to know of a message. It travels as the property `quorate-event`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Tag {
    /// Its resource.
    pub resource: u64,
    /// Its QoS at the broker.
    pub qos: QoS,
    /// Whether a later "not in use" replaces it.
    pub is_replaceable: bool,
}

/// The templates of one message.
#[derive(Clone, Copy)]
struct Step<'a> {
    /// What the names of its two fields begin with.
    stem: &'static str,
    topic: &'a str,
    message: &'a str,
    is_plain_text: bool,
}

const NOT_IN_USE: &str = "notInUse";

/// The messages of an event for one broker, in order.
///
/// # Errors
/// The first template that makes nothing valid of these values.
pub fn announce(
    resource: &Resource,
    server: u64,
    forbidden: &[String],
    event: &Event,
) -> Result<Vec<Announcement>, Fault> {
    let (mut all, mut bytes) = (Vec::new(), 0);
    for (place, entry) in resource.servers.iter().enumerate().filter(|(_, entry)| entry.server_id == server) {
        for step in steps(entry, event.kind) {
            let announcement = step.render(place, &event.variables(step, forbidden), Bare::Quoted)?;
            bytes += announcement.topic.as_str().len() + announcement.payload.len();
            if bytes > EVENT_BYTES_MAX {
                let message = format!("the messages of this event have more than {EVENT_BYTES_MAX} bytes");
                return Err(step.fault(place, "Message", message));
            }
            all.push(announcement);
        }
    }
    Ok(all)
}

/// What is wrong with a resource. `forbidden` gives the forbidden fields of a broker, or `None` if there is no such broker.
pub fn faults<'a>(
    id: u64,
    resource: &Resource,
    forbidden: impl Fn(u64) -> Option<&'a [String]>,
) -> Vec<Fault> {
    let fault = |path: &[&str], message: String, hint: &str| Fault {
        path: path.iter().map(|key| (*key).to_owned()).collect(),
        message,
        hint: hint.to_owned(),
    };
    if resource.servers.len() > RESOURCE_SERVERS_MAX {
        return vec![fault(
            &["servers"],
            format!("it has more than {RESOURCE_SERVERS_MAX} entries"),
            "remove some",
        )];
    }
    let mut found = Vec::from_iter(
        (resource.qos > 2).then(|| fault(&["qos"], "there is no such QoS".to_owned(), "write 0, 1 or 2")),
    );
    for (place, entry) in resource.servers.iter().enumerate() {
        let at = place.to_string();
        let Some(forbidden) = forbidden(entry.server_id) else {
            let message = format!("there is no server {}", entry.server_id);
            found.push(fault(&["servers", &at, "serverId"], message, "GET /mqtt/servers lists the servers"));
            continue;
        };
        if takeover(entry).is_none() && entry.takeover_message.as_ref().is_some_and(|text| !text.is_empty()) {
            let message = "it is missing, so `takeoverMessage` would never be sent".to_owned();
            found.push(fault(&["servers", &at, "takeoverTopic"], message, "add it, or remove the message"));
        }
        let all = [Some(in_use(entry)), Some(not_in_use(entry)), takeover(entry)];
        found.extend(
            all.into_iter()
                .flatten()
                .filter_map(|step| step.try_out(place, (id, &resource.name), forbidden).err()),
        );
    }
    found
}

/// Whether a variable can be forbidden.
pub fn is_field(name: &str) -> bool {
    match name.split_once('.') {
        Some((user, field)) => USERS.contains(&user) && !field.is_empty() && !field.contains('.'),
        None => USERS.contains(&name) || ["id", "name", "event", "eventId", "timestamp"].contains(&name),
    }
}

fn steps(entry: &ResourceServer, kind: EventKind) -> impl Iterator<Item = Step<'_>> {
    let chosen = match kind {
        EventKind::Started => [None, None, Some(in_use(entry))],
        EventKind::Ended => [Some(not_in_use(entry)), None, None],
        EventKind::TakenOver => [
            entry.on_takeover_send_stop.then(|| not_in_use(entry)),
            takeover(entry).filter(|_| entry.on_takeover_send_takeover),
            entry.on_takeover_send_start.then(|| in_use(entry)),
        ],
    };
    chosen.into_iter().flatten()
}

fn in_use(entry: &ResourceServer) -> Step<'_> {
    Step {
        stem: "inUse",
        topic: &entry.in_use_topic,
        message: &entry.in_use_message,
        is_plain_text: entry.plain_text,
    }
}

fn not_in_use(entry: &ResourceServer) -> Step<'_> {
    Step {
        stem: NOT_IN_USE,
        topic: &entry.not_in_use_topic,
        message: &entry.not_in_use_message,
        ..in_use(entry)
    }
}

/// Forms send an empty string for a template that was left blank.
fn takeover(entry: &ResourceServer) -> Option<Step<'_>> {
    let topic = entry.takeover_topic.as_deref().filter(|topic| !topic.is_empty())?;
    Some(Step {
        stem: "takeover",
        topic,
        message: entry.takeover_message.as_deref().unwrap_or_default(),
        ..in_use(entry)
    })
}

impl Step<'_> {
    fn render(self, place: usize, variables: &Value, bare: Bare) -> Result<Announcement, Fault> {
        let topic = Template::parse(self.topic).and_then(|template| template.topic(variables));
        let payload = Template::parse(self.message).and_then(|template| {
            if self.is_plain_text { template.text(variables) } else { template.message(variables, bare) }
        });
        Ok(Announcement {
            topic: topic.map_err(|why| self.fault(place, "Topic", why))?,
            payload: payload.map_err(|why| self.fault(place, "Message", why))?,
            switches_off: self.stem == NOT_IN_USE,
        })
    }

    /// An event may name no user, so it is tried with and without.
    fn try_out(self, place: usize, (resource, name): (u64, &str), forbidden: &[String]) -> Result<(), Fault> {
        let named = forbidden.iter().filter_map(|field| Some(field.split_once('.')?.1));
        let mut user: Map<String, Value> =
            named.chain(["name", "username"]).map(|field| (field.to_owned(), json!(TRIAL_NAME))).collect();
        user.insert("id".to_owned(), json!(1));
        let full = Event {
            resource,
            name: TRIAL_NAME.to_owned(),
            kind: match self.stem {
                "inUse" => EventKind::Started,
                NOT_IN_USE => EventKind::Ended,
                _ => EventKind::TakenOver,
            },
            id: Some(json!(1)),
            time: Timestamp::UNIX_EPOCH,
            user: Some(user.clone()),
            previous_user: Some(user),
        };
        let render =
            |event: &Event, forbidden| self.render(place, &event.variables(self, forbidden), Bare::Refused);
        let whole = render(&full, &[])?;
        for field in forbidden {
            let part = match render(&full, std::slice::from_ref(field)) {
                Ok(without) if without == whole => continue,
                Ok(without) if without.topic == whole.topic => "Message",
                Ok(_) | Err(_) => "Topic",
            };
            let hint = "remove it from the template, or from the server's `forbiddenFields`".to_owned();
            return Err(Fault {
                hint,
                ..self.fault(place, part, format!("it uses `{field}`, which the server forbids"))
            });
        }
        let bare = render(
            &Event { name: name.to_owned(), id: None, user: None, previous_user: None, ..full },
            forbidden,
        );
        bare.map(drop).map_err(|fault| Fault {
            message: format!(
                "with the resource's own name and without a user or an event id, {}",
                fault.message
            ),
            ..fault
        })
    }

    fn fault(self, place: usize, part: &str, message: String) -> Fault {
        let example = match part {
            "Topic" => "a topic looks like resources/{{id}}/status",
            _ => {
                r#"a message looks like {"id": {{id}}, "name": "{{name}}"}; with "plainText": true it need not be JSON"#
            }
        };
        let path = vec!["servers".to_owned(), place.to_string(), format!("{}{part}", self.stem)];
        Fault { path, message, hint: example.to_owned() }
    }
}

impl Event {
    fn variables(&self, step: Step<'_>, forbidden: &[String]) -> Value {
        // The "not in use" of a takeover is about the user who has left.
        let is_of_previous = self.kind == EventKind::TakenOver && step.stem == NOT_IN_USE;
        let user = if is_of_previous { &self.previous_user } else { &self.user };
        let mut variables = json!({
            "id": self.resource,
            "name": self.name,
            "event": self.kind,
            "eventId": self.id,
            "timestamp": format!("{:.3}", self.time),
            "user": user.as_ref().map(|user| permitted(user, forbidden)),
            "previousUser": self.previous_user.as_ref().map(|user| permitted(user, forbidden)),
        });
        let is_forbidden = |name: &str| forbidden.iter().any(|field| field == name);
        let hides_users = USERS.into_iter().any(is_forbidden);
        if let Some(all) = variables.as_object_mut() {
            all.retain(|name, _| !(is_forbidden(name) || hides_users && USERS.contains(&name.as_str())));
        }
        variables
    }
}

/// A field that is forbidden for one user is so for both. Access systems differ in what they call a user's name.
fn permitted(user: &Map<String, Value>, forbidden: &[String]) -> Map<String, Value> {
    const NAMES: [&str; 2] = ["name", "username"];
    let is_permitted = |key: &str| {
        !forbidden.iter().any(|field| field.split_once('.').is_some_and(|(_, field)| field == key))
    };
    let mut user = user.clone();
    user.retain(|key, _| is_permitted(key));
    if NAMES.into_iter().all(is_permitted)
        && let Some(name) = NAMES.into_iter().find_map(|key| user.get(key)).cloned()
    {
        for key in NAMES {
            user.entry(key).or_insert_with(|| name.clone());
        }
    }
    user
}

impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.path.join("."), self.message)
    }
}

impl fmt::Display for Tag {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {} {}", self.resource, self.qos as u8, self.is_replaceable)
    }
}

impl FromStr for Tag {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Tag, &'static str> {
        let mut words = text.split(' ');
        let mut read = || {
            Some(Tag {
                resource: words.next()?.parse().ok()?,
                qos: QoS::from_value(words.next()?.parse().ok()?)?,
                is_replaceable: words.next()?.parse().ok()?,
            })
        };
        read().ok_or("a publisher's message has no valid tag")
    }
}
