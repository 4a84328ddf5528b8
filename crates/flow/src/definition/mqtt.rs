//! The keys of a bridge to an MQTT broker: `remote` and `topics`.
//!
//! Owns: their defaults, and how they must fit together. Does not: read a single rule or URL, or know a service's rules.
//! See: docs/operations/bridges.md.

use quorate_codec::{ProtocolVersion, QoS, TopicFilter};
use serde_json::Value;

use crate::definition::endpoint::{Endpoint, Scheme, TlsFiles};
use crate::definition::fields::{Fields, Read, flag, list, problem, seconds, size, text, whole, word};
use crate::definition::limits::{
    AWS_INFLIGHT_MAX, AWS_KEEP_ALIVE_S_MIN, FLOW_TOPICS_MAX, REMOTE_ADDRESSES_MAX,
};
use crate::definition::once::{self, Identifier, Once};
use crate::definition::profile::{self, Given, Profile};
use crate::definition::publisher::{self, Publisher};
use crate::definition::rule::{self, Direction, Rule, overlap};
use crate::definition::target::secret;
use crate::secret::Secret;

/// An example of the key `remote`.
pub const REMOTE_EXAMPLE: &str = r#"{ mqtt = "ssl://broker.example.com" }"#;

/// What stands for a sealed password in a definition that is shown. In a stored one, `:` and the sealed password follow.
pub const SEALED: &str = "sealed";

/// The schemes of a broker's URL.
pub const SCHEMES: &[Scheme] = &[
    Scheme { name: "tcp", port: 1883, is_tls: false, has_path: false },
    Scheme { name: "ssl", port: 8883, is_tls: true, has_path: false },
    Scheme { name: "ws", port: 80, is_tls: false, has_path: true },
    Scheme { name: "wss", port: 443, is_tls: true, has_path: true },
    Scheme { name: "mqtt", port: 1883, is_tls: false, has_path: false },
    Scheme { name: "mqtts", port: 8883, is_tls: true, has_path: false },
];

/// A bridge to an MQTT broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MqttBridge {
    /// Where the remote listens. They are tried in turn, and share their sessions.
    pub addresses: Vec<Endpoint>,
    /// The cloud service whose rules it keeps.
    pub profile: Option<Profile>,
    /// The version of MQTT.
    pub version: ProtocolVersion,
    /// `None` for one made from the names of the flow and the cluster.
    pub client_id: Option<String>,
    /// The user name.
    pub username: Option<String>,
    /// Where the password is.
    pub password: Option<Secret>,
    /// The files of TLS.
    pub tls: TlsFiles,
    /// Whether the remote forgets the session with each connection.
    pub clean_start: bool,
    /// The keep-alive.
    pub keep_alive_s: u16,
    /// Whether CONNECT of MQTT 3 has Mosquitto's bridge bit, which asks for No Local and Retain As Published.
    pub bridge_bit: bool,
    /// Most unacknowledged messages; `None` for the remote's Receive Maximum.
    pub inflight_max: Option<u16>,
    /// The largest payload that the remote takes.
    pub payload_bytes_max: Option<u32>,
    /// Whether the remote is part of a ring of bridges; `None` if that is to be found out.
    pub ring: Option<bool>,
    /// The client identifier of the remote's own bridge to the cluster, which this one replaces.
    pub replaces: Option<String>,
    /// How it recognises a message that it has brought before.
    pub once: Option<Once>,
    /// What travels. The first rule that covers a topic decides.
    pub rules: Vec<Rule>,
    /// Set if it carries the events of resources. It then has no rules.
    pub publisher: Option<Publisher>,
}

impl MqttBridge {
    /// The rules for messages that leave the cluster.
    pub fn outbound(&self) -> impl Iterator<Item = &Rule> {
        self.rules.iter().filter(|rule| rule.direction != Direction::In)
    }

    /// The rules for messages that enter it.
    pub fn inbound(&self) -> impl Iterator<Item = &Rule> {
        self.rules.iter().filter(|rule| rule.direction != Direction::Out)
    }

    /// The highest QoS that the remote is known to take, before it has said anything.
    pub fn qos_max(&self) -> QoS {
        if self.profile.is_some() { QoS::AtLeastOnce } else { QoS::ExactlyOnce }
    }

    /// Whether the remote is an IoT hub, which carries a message's topic and properties in a topic of its own.
    pub fn is_hub(&self) -> bool {
        matches!(self.profile, Some(Profile::AzureIotHub(_)))
    }

    /// The filter to which the bridge subscribes for an inbound rule.
    pub fn subscription(&self, rule: &Rule) -> String {
        match &self.profile {
            Some(Profile::AzureIotHub(device)) => format!("devices/{}/messages/devicebound/#", device.id),
            Some(Profile::AwsIot(_)) | None => rule.remote.as_str().to_owned(),
        }
    }

    /// The TLS for one of the addresses. On port 443, AWS IoT tells MQTT from HTTP by ALPN.
    pub fn tls_for(&self, address: &Endpoint) -> TlsFiles {
        let is_aws = matches!(self.profile, Some(Profile::AwsIot(_)));
        let protocol = if self.tls.identity.is_some() { "x-amzn-mqtt-ca" } else { "mqtt" };
        let needed = (is_aws && address.port == 443 && !address.scheme.has_path).then(|| protocol.to_owned());
        TlsFiles { alpn: self.tls.alpn.clone().or(needed), ..self.tls.clone() }
    }

    /// Whether a message that passes one of the two bridges could enter the cluster by the other. Such bridges count copies together.
    pub fn meets(&self, other: &MqttBridge) -> bool {
        let brings = |one: &MqttBridge, other: &MqttBridge| {
            one.inbound().any(|rule| other.rules.iter().any(|passing| overlap(&rule.local, &passing.local)))
        };
        self.ring != Some(false) && other.ring != Some(false) && (brings(self, other) || brings(other, self))
    }

    pub(super) fn outbound_filters(&self) -> Vec<TopicFilter> {
        let mut filters: Vec<TopicFilter> = self.outbound().map(|rule| rule.local.clone()).collect();
        filters.sort();
        filters.dedup();
        filters
    }
}

/// Reads both keys of a flow's document.
pub(super) fn read(fields: &mut Fields<'_>) -> Option<MqttBridge> {
    let bridge = fields.required("remote", REMOTE_EXAMPLE, remote);
    let qos_default = bridge.as_ref().map_or(QoS::ExactlyOnce, MqttBridge::qos_max);
    let rules = fields.required("topics", &format!("[{}]", rule::EXAMPLE), |value| {
        list(value, FLOW_TOPICS_MAX, |value| rule::read(value, qos_default))
    });
    if rules.as_ref().is_some_and(Vec::is_empty) {
        fields.note(&["topics"], problem("the array is empty", format!("add {}", rule::EXAMPLE)));
    }
    let bridge = MqttBridge { rules: rules?, ..bridge? };
    if let Some(profile) = &bridge.profile {
        profile.check_rules(&bridge.rules, fields);
    }
    if bridge.once.is_some() && bridge.inbound().next().is_none() {
        let what = "it applies to messages that enter the cluster, and this bridge brings none";
        fields.note(&["remote", "once"], problem(what, "remove it"));
    }
    Some(bridge)
}

/// Reads `remote` and `publisher` of a flow's document.
pub(super) fn read_publisher(name: &str, document: &Value, fields: &mut Fields<'_>) -> Option<MqttBridge> {
    let (bridge, publisher) =
        (fields.required("remote", REMOTE_EXAMPLE, remote), publisher::read(name, document, fields));
    let (bridge, publisher) = (bridge?, publisher?);
    if bridge.is_hub() || bridge.once.is_some() || bridge.replaces.is_some() {
        fields.note(&["remote"], problem("`once`, `replaces` and IoT Hub are for bridges", "remove the key"));
    }
    Some(MqttBridge { publisher: Some(publisher), ring: Some(false), bridge_bit: false, ..bridge })
}

fn password(value: &Value) -> Read<Secret> {
    match value.as_str().map(|text| text.split_once(':').unwrap_or((text, ""))) {
        Some((SEALED, sealed)) => Ok(Secret::Sealed(sealed.to_owned())),
        Some(_) | None => secret(value),
    }
}

fn remote(value: &Value) -> Read<MqttBridge> {
    let versions =
        [("5", ProtocolVersion::V5), ("3.1.1", ProtocolVersion::V311), ("3.1", ProtocolVersion::V31)];
    let owned = |value| text(value).map(str::to_owned);
    let mut fields = Fields::of(value, REMOTE_EXAMPLE);
    let addresses = fields.required("mqtt", "\"ssl://broker.example.com\"", addresses).unwrap_or_default();
    let client_id = fields.optional("client_id", text);
    let profile = profile::read(&mut fields, &addresses, client_id);
    let (usual_version, usual_keep_alive_s, usual_inflight) = match profile {
        None => (ProtocolVersion::V5, 20, None),
        Some(Profile::AwsIot(_)) => (ProtocolVersion::V5, AWS_KEEP_ALIVE_S_MIN, Some(AWS_INFLIGHT_MAX)),
        Some(Profile::AzureIotHub(_)) => (ProtocolVersion::V311, 30, None),
    };
    let version = fields.optional("version", word(&versions)).unwrap_or(usual_version);
    let keep_alive_s =
        fields.optional("keep_alive", seconds("18h")).and_then(|given| u16::try_from(given).ok());
    let given = Given {
        addresses: &addresses,
        version,
        client_id,
        keep_alive_s: keep_alive_s.unwrap_or(usual_keep_alive_s),
        inflight_max: fields.optional("inflight_max", whole(1, u16::MAX)),
        payload_bytes_max: fields.optional("payload_bytes_max", size),
        bridge_bit: fields.optional("bridge_bit", flag),
    };
    if let Some(profile) = &profile {
        profile.check(&given, &mut fields);
    }
    let bridge = MqttBridge {
        version,
        client_id: client_id.map(str::to_owned),
        username: fields.optional("username", owned),
        password: fields.optional("password", password),
        tls: TlsFiles::read(&mut fields, addresses.iter().all(|address| address.scheme.is_tls)),
        clean_start: fields.optional("clean_start", flag).unwrap_or_default(),
        keep_alive_s: given.keep_alive_s,
        bridge_bit: given.bridge_bit.unwrap_or(profile.is_none()) && version != ProtocolVersion::V5,
        inflight_max: given.inflight_max.or(usual_inflight),
        payload_bytes_max: given.payload_bytes_max.or(profile.as_ref().map(Profile::payload_bytes_max)),
        ring: fields.optional("ring", flag),
        replaces: fields.optional("replaces", replaces),
        once: once::read(&mut fields),
        rules: Vec::new(),
        publisher: None,
        addresses,
        profile,
    };
    if bridge.client_id.as_deref() == Some("") {
        fields.note(&["client_id"], problem("it is empty", "remove the key to get the default"));
    }
    if version != ProtocolVersion::V5 && !bridge.is_hub() {
        if fields.has("password") && !fields.has("username") {
            fields
                .note(&["password"], problem("MQTT 3 has no password without a user name", "add `username`"));
        }
        if bridge.once.as_ref().is_some_and(|once| once.by != Identifier::Content) {
            fields.note(&["once"], problem("MQTT 3 has no properties", "add `once_by = \"content\"`"));
        }
    }
    fields.finish(Some(bridge))
}

fn addresses(value: &Value) -> Read<Vec<Endpoint>> {
    let address = |value| Endpoint::parse(text(value)?, SCHEMES);
    match value.as_array() {
        Some(all) if all.is_empty() => Err(problem("the array is empty", "add a URL")),
        Some(_) => list(value, REMOTE_ADDRESSES_MAX, address),
        None => Ok(vec![address(value)?]),
    }
}

fn replaces(value: &Value) -> Read<String> {
    let client_id = text(value)?;
    let fixed = client_id.strip_prefix("*.").unwrap_or(client_id);
    if fixed.is_empty() || fixed.contains('*') {
        return Err(problem(
            "it is not a client identifier",
            "write one, or \"*.NAME\" for any that ends so",
        ));
    }
    Ok(client_id.to_owned())
}
