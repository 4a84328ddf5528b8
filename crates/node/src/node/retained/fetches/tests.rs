//! Fetches of messages that each fill the room of a partition.

use quorate_codec::{Text, TopicName};
use quorate_state::MessageRef;

use super::*;

const BYTES: usize = 100;
const ROOM: Room = Room { group_bytes: BYTES, total_bytes: 3 * BYTES };
const HOME: GroupId = GroupId(9);

/// A message is known by its index, and its source is a tenth of that.
#[derive(Default)]
struct Rig {
    fetches: Fetches,
    /// The message of each question.
    asked: Vec<u64>,
    now: Duration,
}

impl Rig {
    fn join(&mut self, conn: u64, home: Home, index: u32) {
        let stored = MessageRef { index: LogIndex(index.into()), offset: 0, bytes: 100 };
        let topic = TopicName::new(Text::parse("t").unwrap()).unwrap();
        self.fetches.join((home, ConnId(conn)), GroupId(index / 10), &LargeRetained { topic, stored });
    }

    fn ask(&mut self) -> &[u64] {
        let before = self.asked.len();
        while let Some(source) = self.fetches.next_source(ROOM) {
            let large = self.fetches.begin(source, self.asked.len() as u64, self.now).unwrap();
            self.asked.push(large.stored.index.0);
        }
        &self.asked[before..]
    }

    fn answer(&mut self, index: u64) -> Vec<Vec<u64>> {
        let query = self.asked.iter().rposition(|asked| *asked == index).unwrap() as u64;
        self.fetches.answered(
            query,
            Some(RetainedMessage { filter: 0, body: "m".into(), expiry_s: None }),
            self.now,
        );
        self.handouts()
    }

    fn handouts(&mut self) -> Vec<Vec<u64>> {
        let all = std::iter::from_fn(|| self.fetches.next_handout(ROOM));
        all.map(|handout| handout.conns.iter().map(|conn| conn.0).collect()).collect()
    }

    /// Returns how many questions are repeated.
    fn wait(&mut self, time: Duration) -> usize {
        self.now += time;
        self.fetches.tick(self.now).len()
    }
}

#[test]
fn waiters_share_a_question_and_gather_while_their_home_is_busy() {
    let mut rig = Rig::default();
    rig.fetches.enqueued(HOME, BYTES);
    rig.join(1, Some(HOME), 10);
    assert_eq!(rig.ask(), [10]);
    rig.join(2, None, 10);
    rig.join(3, Some(GroupId(8)), 10);
    assert_eq!(rig.answer(10), [[2], [3]]);
    rig.join(4, Some(HOME), 10);
    assert!(rig.ask().is_empty());
    rig.fetches.applied(HOME, BYTES);
    assert_eq!(rig.handouts(), [[1, 4]]);
    assert!(rig.fetches.is_idle());
}

#[test]
fn silent_source_keeps_only_its_own_room_and_the_others_take_turns() {
    let mut rig = Rig::default();
    (1..).zip([10, 11, 20, 30, 40, 21]).for_each(|(conn, index)| rig.join(conn, None, index));
    assert_eq!(rig.ask(), [10, 20, 30]);
    assert_eq!([rig.wait(ASK_AGAIN_AFTER), rig.wait(ASK_AGAIN_AFTER / 2)], [3, 0]);
    assert!(rig.ask().is_empty());
    for (answered, next) in [(20, 40), (30, 21)] {
        rig.answer(answered);
        assert_eq!(rig.ask(), [next]);
    }
}

#[test]
fn message_for_a_silent_home_gives_way_and_is_read_again() {
    let mut rig = Rig::default();
    rig.fetches.enqueued(HOME, BYTES);
    rig.join(1, Some(HOME), 10);
    rig.join(2, None, 11);
    assert_eq!(rig.ask(), [10]);
    assert!(rig.answer(10).is_empty());
    rig.wait(RETAINED_HELD_MAX);
    rig.fetches.applied(HOME, BYTES);
    assert!(rig.answer(10).is_empty(), "a late copy of the first answer");
    assert_eq!(rig.ask(), [11]);
    assert_eq!(rig.answer(11), [[2]]);
    assert_eq!(rig.ask(), [10]);
    assert_eq!(rig.answer(10), [[1]]);
}

#[test]
fn closed_connections_leave_nothing_behind() {
    let mut rig = Rig::default();
    rig.fetches.enqueued(HOME, BYTES);
    (1..).zip([10, 11, 20]).for_each(|(conn, index)| rig.join(conn, Some(HOME), index));
    rig.ask();
    rig.answer(20);
    (1..=3).for_each(|conn| rig.fetches.leave(ConnId(conn)));
    rig.fetches.forget_enqueued();
    assert_eq!(rig.wait(ASK_AGAIN_AFTER.max(RETAINED_HELD_MAX)), 0);
    assert!(rig.fetches.is_idle());
}

#[test]
fn handout_has_a_limit() {
    let mut rig = Rig::default();
    (0..=RETAINED_RECEIVERS_MAX as u64).for_each(|conn| rig.join(conn, None, 10));
    rig.ask();
    assert!(rig.answer(10).iter().map(Vec::len).eq([RETAINED_RECEIVERS_MAX, 1]));
    assert!(rig.fetches.is_idle());
}
