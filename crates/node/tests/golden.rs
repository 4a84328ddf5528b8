//! Golden files: frames between nodes that earlier versions wrote stay readable, and this version writes the same.
//!
//! A failure here means a format change: it needs a new version byte, a decision record and a new golden file; the
//! old file stays. The file is hexadecimal, one frame per line without its length, `#` begins a comment.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_codec::{PacketId, QoS, ReasonCode, Text, TopicFilter, TopicName};
use quorate_node::RequestNumber;
use quorate_node::action::PeerAddress;
use quorate_node::consensus::log::{Place, Position};
use quorate_node::consensus::time::ToldTime;
use quorate_node::edge::{DirectMessage, SessionDelivery};
use quorate_node::peer::{
    LargeRetained, Omission, PayloadPiece, PeerMessage, Pull, RetainedFound, RetainedMessage, RetainedRoom,
    RetainedWish, Source, Wanted,
};
use quorate_node::pending_retain::Lull;
use quorate_node::routing::Draw;
use quorate_state::{
    ConnId, DeliverySeq, GroupId, Incarnation, LogIndex, Message, MessageRef, NodeId, Reply, SessionId,
    StreamId, StreamSeq, Timestamp,
};
use raft::eraftpb::{Entry, EntryType, MessageType};

fn topic() -> TopicName {
    TopicName::new(Text::from_static("plant/7/état")).unwrap()
}

fn message() -> Message {
    Message {
        topic: topic(),
        qos: QoS::AtLeastOnce,
        retain: true,
        expiry_s: Some(90),
        publisher: 0x0102_0304_0506_0708,
        properties: Bytes::from_static(&[1, 1]),
        payload: Bytes::from_static(b"{\"t\":21.5}"),
    }
}

fn share(text: &'static str) -> TopicFilter {
    TopicFilter::new(Text::from_static(text)).unwrap()
}

fn raft_messages() -> Vec<raft::eraftpb::Message> {
    let mut entry = Entry::default();
    entry.set_entry_type(EntryType::EntryConfChangeV2);
    (entry.term, entry.index) = (3, 9);
    (entry.data, entry.context) = (Bytes::from_static(b"data"), Bytes::from_static(b"context"));
    let mut append = raft::eraftpb::Message::default();
    append.set_msg_type(MessageType::MsgAppend);
    (append.to, append.from, append.term, append.log_term) = (2, 1, 3, 2);
    (append.index, append.commit, append.reject_hint, append.priority) = (8, 7, 5, -4);
    append.reject = true;
    append.set_entries(vec![entry].into());
    let mut snapshot = raft::eraftpb::Message::default();
    snapshot.set_msg_type(MessageType::MsgSnapshot);
    let metadata = snapshot.mut_snapshot().mut_metadata();
    (metadata.index, metadata.term) = (77, 6);
    metadata.mut_conf_state().voters = vec![1, 2, 3];
    metadata.mut_conf_state().learners = vec![4];
    metadata.mut_conf_state().auto_leave = true;
    vec![append, snapshot]
}

fn delivery() -> SessionDelivery {
    SessionDelivery {
        seq: DeliverySeq(8),
        packet_id: PacketId::new(65_535).unwrap(),
        qos: QoS::AtLeastOnce,
        retain: true,
        dup: true,
        identifiers: vec![1, 268_435_455],
        expiry_s: Some(90),
        message: Some(message()),
        position: None,
        origin: None,
        leaves_room: false,
        missing_bytes: 0,
    }
}

fn frames() -> Vec<PeerMessage> {
    let (group, incarnation, conn) = (GroupId(3), Incarnation(5), ConnId(77));
    let stream = StreamId::Node(NodeId(2), incarnation);
    let commands = vec![Bytes::from_static(b"one"), Bytes::from_static(b"two")];
    let delivery = delivery();
    let plain = SessionDelivery {
        seq: DeliverySeq(9),
        packet_id: PacketId::new(1).unwrap(),
        retain: false,
        dup: false,
        identifiers: vec![],
        expiry_s: None,
        ..delivery.clone()
    };
    let replies =
        vec![(StreamSeq(9), Reply::Rejected(ReasonCode::QUOTA_EXCEEDED)), (StreamSeq(10), Reply::Fenced)];
    let filter = TopicFilter::new(Text::from_static("plant/+/état")).unwrap();
    let query = 5 << 40 | 1;
    let mut encoded = BytesMut::new();
    message().encode(&mut encoded);
    let body = encoded.freeze();
    let raft = raft_messages().into_iter().map(|message| PeerMessage::Raft(group, Box::new(message)));
    let (first, confirmed) = (StreamSeq(100), StreamSeq(98));
    let others = vec![
        PeerMessage::StreamAppend { group, stream, first, confirmed, commands },
        PeerMessage::StreamAppend {
            group,
            stream: StreamId::Group(GroupId(0)),
            first,
            confirmed,
            commands: vec![],
        },
        PeerMessage::StreamApplied {
            group,
            stream,
            after: None,
            applied: StreamSeq(12),
            replies: replies.clone(),
        },
        PeerMessage::StreamApplied {
            group,
            stream,
            after: Some(StreamSeq(8)),
            applied: StreamSeq(12),
            replies,
        },
        PeerMessage::StreamReject { group, stream, expected: StreamSeq(7), leader: None },
        PeerMessage::StreamReject { group, stream, expected: StreamSeq(0), leader: Some(NodeId(2)) },
        PeerMessage::Deliver {
            group,
            incarnation,
            items: vec![(conn, SessionId(9), delivery), (conn, SessionId(9), plain)],
            omissions: Vec::new(),
        },
        PeerMessage::Resync { group, session: SessionId(9), from: DeliverySeq(8) },
        PeerMessage::CloseConn { incarnation, conn, reason: 0x8e },
        PeerMessage::ConnClosed { incarnation, conn },
        PeerMessage::LeaseRequest {
            incarnation,
            number: RequestNumber(1234),
            applied: LogIndex(44),
            confirms: None,
        },
        PeerMessage::LeaseGrant { incarnation, number: RequestNumber(1234) },
        PeerMessage::ControlApplied(LogIndex(44)),
        PeerMessage::Barrier(LogIndex(43)),
        PeerMessage::RetainedBoundQuery { group, query, filters: Vec::new(), confirms: None },
        PeerMessage::RetainedBound { query, index: LogIndex(44) },
        PeerMessage::RetainedQuery { group, query, filter: filter.clone(), after: None, until: LogIndex(44) },
        PeerMessage::RetainedQuery { group, query, filter, after: Some(topic()), until: LogIndex(u64::MAX) },
        PeerMessage::RetainedPage { query, messages: vec![(body, Some(3))], next: Some(topic()) },
        PeerMessage::RetainedPage { query, messages: vec![], next: None },
        PeerMessage::Forward(Arc::new(DirectMessage::new(message()))),
        PeerMessage::ForwardShared {
            draw: Draw(0x1112_1314_1516_1718),
            shares: vec![share("$share/workers/plant/#"), share("$share/audit/plant/+/état")],
            message: Arc::new(DirectMessage::new(message())),
        },
        PeerMessage::Counters {
            values: vec![("uptime".to_owned(), 7), ("bytes/received".to_owned(), u64::MAX)],
        },
        PeerMessage::Mark { conn: ConnId(0x3132), number: 0x3334 },
        PeerMessage::MarkAnswer { conn: ConnId(0x3132), number: 0x3334 },
        PeerMessage::Inquiry { number: 0x2122_2324, body: Bytes::from_static(b"{}") },
        PeerMessage::InquiryAnswer { number: 0x2122_2324, body: Bytes::from_static(b"null") },
    ];
    raft.chain(others).collect()
}

/// What nodes say to each other from level 2 on, besides the marks.
fn frames_of_level_2() -> Vec<PeerMessage> {
    let address = |node: u64, name: &str, address: &str| PeerAddress {
        node: NodeId(node),
        name: name.to_owned(),
        address: address.to_owned(),
    };
    let nodes = vec![address(1, "n1", "10.0.0.1:7000"), address(0x0102, "n4", "[::1]:7000")];
    vec![
        PeerMessage::DiskUnfit,
        PeerMessage::Nodes { index: LogIndex(44), nodes },
        PeerMessage::Nodes { index: LogIndex(u64::MAX), nodes: vec![] },
    ]
}

/// Frames that only nodes of level 3 write.
fn frames_of_level_3() -> Vec<PeerMessage> {
    let wish = |filter, until| RetainedWish { filter: share(filter), until: LogIndex(until) };
    let filters = vec![wish("plant/+/état", 44), wish("#", u64::MAX)];
    let room = RetainedRoom { messages: 64, bytes: 16_384 };
    let mut body = BytesMut::new();
    message().encode(&mut body);
    let found = |filter, expiry_s| RetainedMessage { filter, body: body.clone().freeze(), expiry_s };
    vec![
        PeerMessage::RetainedRead { group: GroupId(3), query: 6, filters, after: Some(topic()), room },
        PeerMessage::RetainedFound {
            query: 6,
            found: RetainedFound {
                messages: vec![found(0, Some(90)), found(1, None)],
                done: 1,
                after: Some(topic()),
                large: Some(Box::new(LargeRetained {
                    topic: topic(),
                    stored: MessageRef { index: LogIndex(43), offset: 50, bytes: 20_000 },
                })),
            },
        },
        PeerMessage::RetainedFound { query: 7, found: RetainedFound { done: 2, ..RetainedFound::default() } },
        PeerMessage::LeaseRequest {
            incarnation: Incarnation(2),
            number: RequestNumber(1234),
            applied: LogIndex(44),
            confirms: Some(7),
        },
        PeerMessage::RetainedBoundQuery {
            group: GroupId(3),
            query: 9,
            filters: vec![TopicFilter::new(Text::parse("a/#").unwrap()).unwrap()],
            confirms: Some(7),
        },
        PeerMessage::RetainedFlush {
            query: 10,
            routes: vec![
                (StreamId::Node(NodeId(2), Incarnation(3)), StreamSeq(4)),
                (StreamId::Group(GroupId(5)), StreamSeq(6)),
            ],
            groups: vec![GroupId(7), GroupId(8)],
            precedes_read: true,
        },
        PeerMessage::OutboxFlush { group: GroupId(3), to: GroupId(4), query: 11 },
        PeerMessage::Flushed { query: 11, lull: None },
        PeerMessage::Flushed { query: 11, lull: Some(Lull { incarnation: Incarnation(2), routed: 5 }) },
        pull(Wanted::Deliveries(7)),
        pull(Wanted::Piece { offset: 7, bytes: 8 }),
        PeerMessage::PayloadPiece(Box::new(PayloadPiece {
            incarnation: Incarnation(2),
            conn: ConnId(5),
            offset: 7,
            delivery: delivery(),
        })),
        PeerMessage::GiveWay(vec![
            (0x0102_0304_0506_0708, Duration::from_millis(2)),
            (9, Duration::from_millis(100)),
        ]),
        PeerMessage::FlowAwaited(Text::from_static("flow/f")),
        PeerMessage::FlowFree(Text::from_static("flow/f")),
    ]
}

fn pull(wanted: Wanted) -> PeerMessage {
    let (group, session, conn, from) = (GroupId(3), SessionId(4), ConnId(5), DeliverySeq(6));
    PeerMessage::Pull(Incarnation(2), Pull { group, session, conn, from, wanted })
}

/// What nodes tell each other of replicated time, from level 3 on.
fn frames_of_times() -> Vec<PeerMessage> {
    let told = |time, ran| ToldTime { time: Timestamp(time), ran };
    vec![
        PeerMessage::Times(vec![
            (GroupId(0), told(0x0102_0304_0506, true)),
            (GroupId(0x0708), told(0, false)),
        ]),
        PeerMessage::Times(vec![]),
    ]
}

fn encoded(message: &PeerMessage) -> String {
    let mut out = BytesMut::new();
    message.encode(&mut out);
    out.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn unhex(hex: &str) -> Bytes {
    let digits: Vec<u8> =
        hex.chars().map(|digit| u8::try_from(digit.to_digit(16).unwrap()).unwrap()).collect();
    digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect::<Vec<u8>>().into()
}

#[test]
fn frames_of_version_1_are_written_and_read_alike() {
    check_golden("peer-frames-1.hex", include_str!("golden/peer-frames-1.hex"), &frames());
}

#[test]
fn frames_of_times_are_written_and_read_alike() {
    check_golden("peer-frames-times.hex", include_str!("golden/peer-frames-times.hex"), &frames_of_times());
}

#[test]
fn frames_of_level_2_are_written_and_read_alike() {
    check_golden("peer-frames-2.hex", include_str!("golden/peer-frames-2.hex"), &frames_of_level_2());
}

#[test]
fn frames_of_level_3_are_written_and_read_alike() {
    check_golden("peer-frames-3.hex", include_str!("golden/peer-frames-3.hex"), &frames_of_level_3());
}

fn check_golden(name: &str, golden: &str, frames: &[PeerMessage]) {
    let lines: Vec<&str> = golden.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    let written: Vec<String> = frames.iter().map(encoded).collect();
    assert_eq!(lines, written, "{name} should be:\n{}\n", written.join("\n"));
    for line in lines {
        assert_eq!(encoded(&PeerMessage::decode(unhex(line)).unwrap()), line);
    }
}

#[test]
fn every_kind_of_frame_is_in_the_golden_file() {
    let all =
        frames().into_iter().chain(frames_of_level_2()).chain(frames_of_level_3()).chain(frames_of_times());
    let kinds: std::collections::BTreeSet<String> =
        all.map(|frame| encoded(&frame)[2..4].to_owned()).collect();
    let expected: Vec<String> =
        (1..=26).chain([28]).chain(30..=43).map(|kind| format!("{kind:02x}")).collect();
    assert_eq!(kinds.into_iter().collect::<Vec<_>>(), expected);
}

#[test]
fn frame_cut_short_or_with_more_behind_is_malformed() {
    // The payload of a forwarded message goes to the end of its frame.
    let open_ended =
        |frame: &PeerMessage| matches!(frame, PeerMessage::Forward(_) | PeerMessage::ForwardShared { .. });
    let all =
        frames().into_iter().chain(frames_of_level_2()).chain(frames_of_level_3()).chain(frames_of_times());
    for frame in all.filter(|frame| !open_ended(frame)) {
        let whole = unhex(&encoded(&frame));
        for length in 0..whole.len() {
            assert!(PeerMessage::decode(whole.slice(..length)).is_err(), "{length} bytes of {frame:?}");
        }
        let longer: Bytes = [&whole[..], &[0]].concat().into();
        assert!(PeerMessage::decode(longer).is_err(), "a byte behind {frame:?}");
    }
}

#[test]
fn delivery_with_its_position_is_written_and_read_alike() {
    let mut frames = frames();
    frames.retain(|frame| matches!(frame, PeerMessage::Deliver { .. }));
    if let [PeerMessage::Deliver { items, .. }] = &mut frames[..] {
        items[0].2.position = Some(quorate_state::MessagePosition { index: LogIndex(9), offset: 256 });
    }
    check_golden("peer-frames-positions.hex", include_str!("golden/peer-frames-positions.hex"), &frames);
}

#[test]
fn repeated_message_is_written_once_and_must_name_an_earlier_delivery() {
    let repeating = |carrier| {
        let mut frame =
            frames().into_iter().find(|frame| matches!(frame, PeerMessage::Deliver { .. })).unwrap();
        if let PeerMessage::Deliver { omissions, .. } = &mut frame {
            omissions.push(Omission { item: 1, source: Source::Item(carrier) });
        }
        frame
    };
    check_golden("peer-frames-repeats.hex", include_str!("golden/peer-frames-repeats.hex"), &[repeating(0)]);
    for carrier in [1, 2] {
        assert!(PeerMessage::decode(unhex(&encoded(&repeating(carrier)))).is_err(), "{carrier}");
    }
}

#[test]
fn place_in_the_log_is_written_instead_of_the_message() {
    let mut frames = frames();
    frames.retain(|frame| matches!(frame, PeerMessage::Deliver { .. }));
    if let [PeerMessage::Deliver { items, omissions, .. }] = &mut frames[..] {
        let place = Place { entry: Position { term: 3, index: 9 }, offset: 256, bytes: 4096 };
        items[0].2.message = None;
        omissions.push(Omission { item: 0, source: Source::Log(place) });
    }
    check_golden("peer-frames-places.hex", include_str!("golden/peer-frames-places.hex"), &frames);
}
