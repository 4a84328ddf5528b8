//! A partition that continues from an earlier state than its clients: after a promotion, a restore or a rescue.
//!
//! If only the receiver of a QoS 2 message thinks that its packet identifier is in use, it drops the message as a repeat. So the partition
//! forgets the identifiers of its clients' publishes, and avoids all that it may have given.
//! Owns: that rule, for a running partition and for stored records. Does not: decide that entries are missing.
//! Spec: contract D1, D17. See: docs/decisions/0081-packet-identifiers-after-a-rewind.md.

use bytes::Bytes;

use super::Partition;
use crate::ids::SessionId;
use crate::inflight::BAND;
use crate::record::kind;
use crate::session::dirty;

/// A delivery record has the head and tail of the queue before the packet cursor.
const CURSOR_OFFSET: usize = 2 * size_of::<u64>();

impl Partition {
    pub(super) fn rewound(&mut self) {
        let all: Vec<SessionId> = self.sessions.iter_by_id().map(|session| session.id).collect();
        for id in all {
            let Some((session, marks)) = self.sessions.get_mut(id) else { continue };
            session.inbound.clear();
            session.inflight.leave_band();
            marks.mark(session, dirty::INBOUND | dirty::DELIVERY);
        }
    }

    /// What a restore stores for one record of a backup; `None` if nothing.
    #[must_use]
    pub fn rewound_record((key, content): (Bytes, Bytes)) -> Option<(Bytes, Bytes)> {
        match key.first() {
            Some(&kind::INBOUND) => None,
            Some(&kind::DELIVERY) => {
                let mut content = content.to_vec();
                // A record that is too short stays as it is, for the start to refuse.
                if let Some(cursor) = content.get_mut(CURSOR_OFFSET..).and_then(<[u8]>::first_chunk_mut) {
                    *cursor = u64::from_le_bytes(*cursor).saturating_add(BAND).to_le_bytes();
                }
                Some((key, content.into()))
            }
            _ => Some((key, content)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::command::{Command, Identity, Voucher};
    use crate::effect::Reply;
    use crate::testing::*;

    fn subscriber(voucher: Voucher) -> (Driven<Partition>, Held) {
        let (mut group, mut command) = (Driven::partition(config()), connect("c", 1));
        if let Command::Connect { principal, .. } = &mut command {
            *principal = Identity::new(text(""), voucher);
        }
        let held = held(&group.one(command)).unwrap();
        group.subscribe(held, &[wanted("t")]);
        (group, held)
    }

    /// The packet identifiers of more messages than a band has.
    fn packet_ids(mut group: Driven<Partition>, held: Held) -> BTreeSet<u16> {
        let mut all = BTreeSet::new();
        for _ in 0..22_000 {
            let packet_id = deliveries(&group.one(publish("t", "")))[0].packet_id.get();
            group.acknowledge(held, &[packet_id]);
            all.insert(packet_id);
        }
        all
    }

    #[test]
    fn two_rewinds_avoid_every_packet_identifier_of_the_lost_entries() {
        let (mut group, held) = subscriber(Voucher::Nothing);
        let mut given = BTreeSet::new();
        for _ in 0..3 {
            let lost = packet_ids(group.clone(), held);
            assert!(lost.is_disjoint(&given));
            given.extend(lost);
            group.machine.rewound();
        }
    }

    #[test]
    fn session_below_level_3_counts_like_the_released_program() {
        let (group, held) = subscriber(Voucher::Unsaid);
        assert!(packet_ids(group, held).into_iter().eq(1..=22_000));
    }

    #[test]
    fn rewound_records_are_those_of_a_rewound_partition() {
        let (mut group, Held { session, epoch, .. }) = subscriber(Voucher::Nothing);
        let once = Command::PublishOnce {
            session,
            epoch,
            packet_id: id(1),
            targets: Vec::new(),
            message: message("t", ""),
        };
        group.run(&[publish("t", "inflight"), once.clone()]);
        assert_eq!(replies(&group.one(once.clone())), [Reply::Duplicate]);
        let records = |partition: &Partition| -> Vec<(Bytes, Bytes)> {
            partition.records().map(|(key, content)| (key.into(), content.into())).collect()
        };
        let stored: Vec<_> =
            records(&group.machine).into_iter().filter_map(Partition::rewound_record).collect();
        group.machine.rewound();
        assert_eq!(stored, records(&group.machine));
        assert_eq!(replies(&group.one(once)), []);
    }
}
