//! Many retained messages that expire at the same time.

use super::*;
use crate::limits::RETAINED_EXPIRED_AT_ONCE_MAX as STEP;

const EXPIRY_S: u32 = 10;

fn store(number: usize, expiry_s: Option<u32>) -> Command {
    let message = Message { retain: true, expiry_s, ..message(&format!("t/{number}"), "on") };
    Command::Publish { message, store_retained: true, fan_out: false }
}

/// A partition with four steps of messages that are about to expire.
fn filled(retained_max: usize) -> Driven<Partition> {
    let mut group = with(|config| config.retained_max = 4 * STEP);
    group.run(&Vec::from_iter((0..4 * STEP).map(|number| store(number, Some(EXPIRY_S)))));
    group.machine.config.retained_max = retained_max;
    group.wait_s(EXPIRY_S.into());
    assert_eq!(group.machine.retained.len(), 4 * STEP, "none expires early");
    group
}

#[test]
fn leader_is_asked_for_entries_until_all_are_gone_and_none_is_read_until_then() {
    let mut group = filled(usize::MAX);
    let due = Timestamp(group.stamp.0 + 1);
    group.stamp = due;
    for steps_left in (0..4).rev() {
        assert_eq!(group.machine.next_deadline(), Some(due));
        group.wait_s(0);
        assert_eq!(group.machine.retained.len(), steps_left * STEP);
        assert_eq!(
            group.machine.retained.slice("#", None, (1, usize::MAX), due, LogIndex(u64::MAX)).items,
            []
        );
        group.machine.check();
    }
    assert_eq!((group.machine.next_deadline(), group.machine.live_from(LogIndex(0))), (None, None));
}

#[test]
fn removal_keeps_up_with_a_publisher() {
    let mut group = filled(usize::MAX);
    group.stamp.0 += 1;
    group.run(&Vec::from_iter((0..3 * STEP).map(|number| store(10_000 + number, None))));
    assert_eq!((group.machine.retained.len(), group.machine.next_deadline()), (3 * STEP, None));
}

/// Version 0.2 removes them all in one entry, and may be a replica of the same partition.
#[test]
fn replica_that_removes_all_at_once_gives_the_same_answers_and_hash() {
    for seed in 1..=20 {
        let mut random = Random(seed);
        let mut stepping = filled([3, 300, 4 * STEP][random.below(3) as usize]);
        let mut at_once = stepping.clone();
        for _ in 0..6 {
            let commands = Vec::from_iter((0..random.below(400)).map(|_| {
                let number = random.below(5 * STEP as u64) as usize;
                match random.below(4) {
                    0 => retain(&format!("t/{number}"), ""),
                    1 => store(number, None),
                    _ => store(number, Some(1)),
                }
            }));
            stepping.stamp.0 += 1 + random.below(1500);
            (at_once.stamp, at_once.machine.state.now) = (stepping.stamp, stepping.stamp);
            at_once.machine.expire_retained(usize::MAX);
            assert_eq!(stepping.run(&commands), at_once.run(&commands), "seed {seed}");
            assert_eq!(stepping.machine.hash(), at_once.machine.hash(), "seed {seed}");
            stepping.machine.check();
        }
    }
}

#[test]
fn replica_that_restarts_between_steps_removes_the_rest() {
    let (mut group, mut checkpoint) = (filled(4 * STEP), Store::new());
    for _ in 0..4 {
        group.wait_s(1);
        write_changes(&mut checkpoint, group.machine.changes());
        assert_eq!(checkpoint, group.machine.records().collect());
        group.machine =
            Partition::restore(config(), group.machine.applied(), read_records(&checkpoint)).unwrap();
    }
    assert_eq!(group.machine.counts().retained, 0);
}
