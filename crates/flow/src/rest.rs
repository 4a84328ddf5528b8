//! The file of `quorate site rejoin`: messages that only a lost site had, one line of JSON each.
//!
//! Owns: the fields that such a line has besides those of an archive. Invariants: every message reads back as it was.
//! See: docs/operations/sites.md.

use serde::{Deserialize, Serialize};

use crate::line;
use crate::message::Message;
use crate::position::History;

/// A message of the rest.
#[derive(Clone, PartialEq, Debug)]
pub struct RestLine {
    /// The history of its position.
    pub history: History,
    /// The partition of its position.
    pub partition: u32,
    /// The hash of its publisher's client identifier.
    pub publisher: u64,
    /// It was for the subscriptions of that partition.
    pub is_routed: bool,
    /// Another line has the same message, for another partition.
    pub is_copy: bool,
    /// The message.
    pub message: Message,
}

#[derive(Serialize, Deserialize)]
struct Head {
    history: String,
    partition: u32,
    publisher: String,
    routed: bool,
    copy: bool,
}

impl RestLine {
    /// Appends the line and a line end.
    pub fn write(&self, out: &mut Vec<u8>) {
        let head = Head {
            history: self.history.to_string(),
            partition: self.partition,
            publisher: format!("{:016x}", self.publisher),
            routed: self.is_routed,
            copy: self.is_copy,
        };
        serde_json::to_writer(&mut *out, &head).expect("a head has only strings, numbers and flags");
        // The two objects become one.
        out.pop();
        let joint = out.len();
        line::write(&self.message, out);
        if let Some(brace) = out.get_mut(joint) {
            *brace = b',';
        }
    }

    /// Reads a line.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn read(text: &[u8]) -> Result<RestLine, String> {
        let message = line::read(text)?;
        let head: Head = serde_json::from_slice(text).map_err(|_| "not a line of `quorate site rejoin`")?;
        message.position.ok_or("no position")?;
        Ok(RestLine {
            history: head.history.parse().map_err(|_| "invalid history")?,
            partition: head.partition,
            publisher: u64::from_str_radix(&head.publisher, 16).map_err(|_| "invalid publisher")?,
            is_routed: head.routed,
            is_copy: head.copy,
            message,
        })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use quorate_client::{text, topic_name};
    use quorate_codec::{PublishProperties, QoS};

    use super::*;
    use crate::position::Position;

    fn plain() -> RestLine {
        let message = Message {
            position: Some(Position { index: 7, offset: 42 }),
            topic: topic_name("plant/\"press\"").unwrap(),
            qos: QoS::AtLeastOnce,
            retain: false,
            properties: Vec::new(),
            more: None,
            payload: Bytes::from_static(b"{\"copy\":true}\n"),
            received: "2026-01-02T03:04:05.678Z".parse().unwrap(),
            origin: None,
        };
        RestLine { history: History(1), partition: 3, publisher: 0, is_routed: true, is_copy: false, message }
    }

    fn written(line: &RestLine) -> Vec<u8> {
        let mut out = Vec::new();
        line.write(&mut out);
        out
    }

    #[test]
    fn lines_of_one_file_read_back() {
        let more = PublishProperties {
            content_type: Some(text("image/png").unwrap()),
            correlation_data: Some(Bytes::from_static(&[0, 255])),
            ..PublishProperties::default()
        };
        let message = Message {
            qos: QoS::ExactlyOnce,
            retain: true,
            properties: vec![(text("line").unwrap(), text("4").unwrap())],
            more: Message::more_of(more),
            payload: Bytes::from_static(&[255, b'\n', 0]),
            ..plain().message
        };
        let (history, publisher) = (History(u64::MAX), u64::MAX);
        let lines =
            [plain(), RestLine { history, publisher, is_routed: false, is_copy: true, message, ..plain() }];
        let mut file = Vec::new();
        lines.iter().for_each(|line| line.write(&mut file));
        let read: Result<Vec<_>, _> =
            file.split_inclusive(|byte| *byte == b'\n').map(RestLine::read).collect();
        assert_eq!(read.unwrap(), lines);
    }

    #[test]
    fn line_of_an_archive_or_without_a_position_or_cut_short_is_refused() {
        let mut archived = Vec::new();
        line::write(&plain().message, &mut archived);
        assert!(RestLine::read(&archived).unwrap_err().starts_with("not a line of"));
        let unplaced = RestLine { message: Message { position: None, ..plain().message }, ..plain() };
        assert_eq!(RestLine::read(&written(&unplaced)).unwrap_err(), "no position");
        let whole = written(&plain());
        assert!((0..whole.len() - 1).all(|length| RestLine::read(&whole[..length]).is_err()));
    }
}
