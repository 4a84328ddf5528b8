//! The messages in entries that the other site never got.
//!
//! Owns: which commands carry a published message, and which of them a stream has repeated.
//! Does not: know whether the partition took a message, or whether its publisher saw the acknowledgement.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::command::Message;
use crate::encode::CommandView;
use crate::entry::{BatchView, Item};
use crate::ids::{GroupId, LogIndex, MessagePosition, StreamId, StreamSeq, Timestamp};

/// A message in an entry.
#[derive(Clone, PartialEq, Debug)]
pub struct RestMessage {
    /// Where it stands.
    pub position: MessagePosition,
    /// The entry's stamp.
    pub stamp: Timestamp,
    /// The partition that has passed it on; `None` if it comes from its publisher's node.
    pub via: Option<GroupId>,
    /// It is for the subscriptions of this partition. Otherwise it is only retained or passed on here.
    pub fans_out: bool,
    /// Its bytes, which are the same in every partition.
    pub encoded: Bytes,
    /// The message.
    pub message: Message,
}

/// Reads the entries of one partition, in order.
#[derive(Default, Debug)]
pub struct RestReader {
    last: BTreeMap<StreamId, StreamSeq>,
}

impl RestReader {
    /// The messages of the entry at this position.
    pub fn read(&mut self, position: LogIndex, data: &Bytes) -> Vec<RestMessage> {
        let Ok(batch) = BatchView::new(data) else { return Vec::new() };
        let mut found = Vec::new();
        for item in batch.items() {
            let Ok(Item::Segment(segment)) = item else { continue };
            let last = self.last.entry(segment.stream).or_default();
            let via = match segment.stream {
                StreamId::Group(group) => Some(group),
                StreamId::Node(..) => None,
            };
            for (seq, command) in segment.commands().flatten() {
                if std::mem::replace(last, seq.max(*last)) >= seq {
                    continue;
                }
                let (view, fans_out) = match CommandView::read(command) {
                    Ok(CommandView::Publish { message, fan_out, .. }) => (message, fan_out),
                    Ok(
                        CommandView::PublishOnce { message, .. }
                        | CommandView::PublishIdentified { message, .. },
                    ) => (message, false),
                    Ok(_) | Err(_) => continue,
                };
                let encoded = data.slice(view.offset..view.offset + view.bytes);
                if let (Ok(message), Ok(offset)) = (Message::decode(&encoded), u32::try_from(view.offset)) {
                    let position = MessagePosition { index: position, offset };
                    found.push(RestMessage {
                        position,
                        stamp: batch.stamp(),
                        via,
                        fans_out,
                        encoded,
                        message,
                    });
                }
            }
        }
        found
    }
}
