//! A Mosquitto process on a Unix socket, and an MQTT 5 client that observes its decisions.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_codec::{
    Connect, Limits, Packet, PacketId, ProtocolVersion, Publish, PublishQoS, QoS, ReasonCode, RetainHandling,
    Role, Subscribe, SubscriptionOptions, Text, decode, encode,
};

use crate::topics::{filter, topic};

const VERSION: ProtocolVersion = ProtocolVersion::V5;
const ANSWER_WAIT: Duration = Duration::from_secs(60);

pub struct Broker {
    process: Child,
    socket: PathBuf,
}

pub struct Client {
    stream: UnixStream,
    input: BytesMut,
}

impl Broker {
    /// Starts Mosquitto with the files `passwords` and `acl` of a folder; `None` if it is not installed.
    pub fn start(folder: &Path) -> Option<Broker> {
        let (at, file) = (folder.display(), folder.join("mosquitto.conf"));
        // Started by root, Mosquitto would change to a user who cannot read the folder. Other users ignore the key.
        let configuration = format!(
            "user root\nlistener 0 {at}/socket\nallow_anonymous true\npassword_file {at}/passwords\nacl_file {at}/acl\n\
             sys_interval 0\nconnection_messages false\n"
        );
        fs::write(&file, configuration).unwrap();
        let spawn = |program| Command::new(program).arg("-c").arg(&file).stderr(Stdio::piped()).spawn();
        let process = match spawn("mosquitto").or_else(|_| spawn("/usr/sbin/mosquitto")) {
            Err(error) if error.kind() == ErrorKind::NotFound => return None,
            started => started.unwrap(),
        };
        let mut broker = Broker { process, socket: folder.join("socket") };
        let mut log = String::new();
        let mut reader = BufReader::new(broker.process.stderr.as_mut().unwrap());
        while !log.ends_with(" running\n") {
            assert!(reader.read_line(&mut log).unwrap() > 0, "Mosquitto did not start:\n{log}");
        }
        Some(broker)
    }

    /// Connects with a user name and password, or anonymously.
    pub fn connect(&self, login: Option<(&str, &str)>, client_id: &str) -> Client {
        let stream = UnixStream::connect(&self.socket).unwrap();
        stream.set_read_timeout(Some(ANSWER_WAIT)).unwrap();
        let mut client = Client { stream, input: BytesMut::new() };
        let connect = Connect {
            username: login.map(|(user, _)| Text::parse(user).unwrap()),
            password: login.map(|(_, password)| Bytes::copy_from_slice(password.as_bytes())),
            ..Connect::new(VERSION, Text::parse(client_id).unwrap())
        };
        let answer = client.ask(&Packet::Connect(Box::new(connect)));
        assert!(matches!(&answer, Packet::ConnAck(ack) if ack.reason == ReasonCode::SUCCESS), "{answer:?}");
        client
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Client {
    /// Whether the broker accepts a message on this topic.
    pub fn publish(&mut self, text: &str) -> bool {
        let qos = PublishQoS::AtLeastOnce(PacketId::new(1).unwrap());
        let topic = Some(topic(text));
        let publish =
            Publish { dup: false, qos, retain: false, topic, properties: None, payload: Bytes::new() };
        match self.ask(&Packet::Publish(publish)) {
            Packet::PubAck(ack) => ack.reason != ReasonCode::NOT_AUTHORIZED,
            other => panic!("expected PUBACK, got {other:?}"),
        }
    }

    /// Whether the broker grants this subscription.
    pub fn subscribe(&mut self, text: &str) -> bool {
        let options = SubscriptionOptions {
            qos: QoS::AtMostOnce,
            no_local: false,
            retain_as_published: false,
            retain_handling: RetainHandling::Never,
        };
        let filters = vec![(filter(text), options)];
        let packet_id = PacketId::new(1).unwrap();
        match self.ask(&Packet::Subscribe(Subscribe {
            packet_id,
            identifier: None,
            user_properties: Vec::new(),
            filters,
        })) {
            Packet::SubAck(ack) => ack.reasons == [ReasonCode::SUCCESS],
            other => panic!("expected SUBACK, got {other:?}"),
        }
    }

    /// The topics of all messages that the broker has queued so far: they arrive before the answer to a ping.
    pub fn received(&mut self) -> BTreeSet<String> {
        let mut topics = BTreeSet::new();
        let mut packet = self.ask(&Packet::PingReq);
        while let Packet::Publish(publish) = packet {
            topics.insert(publish.topic.unwrap().to_string());
            packet = self.read();
        }
        assert_eq!(packet, Packet::PingResp);
        topics
    }

    fn ask(&mut self, packet: &Packet) -> Packet {
        let mut bytes = BytesMut::new();
        encode(packet, VERSION, &mut bytes).unwrap();
        self.stream.write_all(&bytes).unwrap();
        self.read()
    }

    fn read(&mut self) -> Packet {
        loop {
            if let Some(packet) = decode(&mut self.input, VERSION, Role::Server, &Limits::default()).unwrap()
            {
                return packet;
            }
            let mut chunk = [0; 4096];
            let count = match self.stream.read(&mut chunk) {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                read => read.unwrap(),
            };
            assert!(count > 0, "Mosquitto closed the connection");
            self.input.extend_from_slice(&chunk[..count]);
        }
    }
}
