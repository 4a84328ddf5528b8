//! The messages of a campaign, and the judgement of what a flow has made of them.
//!
//! Owns: each message's topic and content, which follow from its number. Does not: do any input or output.

use std::collections::{BTreeMap, BTreeSet};

/// Every publisher uses all topics in turn.
pub const TOPICS: u64 = 3;

/// The length of every payload.
pub const PAYLOAD_BYTES: usize = 128;

/// One message in so many does not fit the table.
const UNFIT_EVERY: u64 = 500;

/// A published message.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Reading {
    pub publisher: u64,
    /// From 0, in the order of publishing.
    pub sequence: u64,
}

impl Reading {
    pub fn topic(self) -> String {
        format!("plant/line-{}/temp", self.sequence % TOPICS)
    }

    pub fn payload(self) -> String {
        let Reading { publisher, sequence } = self;
        let head =
            format!(r#"{{"publisher":{publisher},"sequence":{sequence},"value":{},"note":""#, self.value());
        format!("{head:x<width$}\"}}", width = PAYLOAD_BYTES - 2)
    }

    fn is_unfit(self) -> bool {
        self.sequence % UNFIT_EVERY == UNFIT_EVERY - 1
    }

    /// As JSON. Of the unfit values, the flow refuses the text and the database refuses the negative number.
    fn value(self) -> String {
        match (self.is_unfit(), (self.sequence / UNFIT_EVERY).is_multiple_of(2)) {
            (false, _) => (self.sequence * 31 + self.publisher).to_string(),
            (true, true) => "\"broken\"".to_owned(),
            (true, false) => "-1".to_owned(),
        }
    }
}

/// A row or a dead letter.
#[derive(Clone, Debug)]
pub struct Found {
    pub reading: Reading,
    pub topic: String,
    /// As JSON.
    pub value: String,
    /// The log index, above 32 bits of offset.
    pub position: u128,
}

/// What a flow has written, each table in the order of its identity column.
#[derive(Clone, Default, Debug)]
pub struct Tables {
    pub rows: Vec<Found>,
    pub dead: Vec<Found>,
}

/// A broken promise.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Flag {
    /// It was acknowledged, and is in neither table.
    Missing(Reading),
    Twice(Reading),
    /// It follows a later message of its publisher and topic.
    OutOfOrder(Reading),
    /// It was never published, or the broker refused it.
    Unacknowledged(Reading),
    /// It has another topic or value than was published, or is in the wrong table.
    Altered(Reading),
}

/// Everything that is wrong with the tables.
pub fn judge(acknowledged: &BTreeSet<Reading>, tables: &Tables) -> BTreeSet<Flag> {
    let mut flags = BTreeSet::new();
    let mut seen = BTreeSet::new();
    for (table, is_dead) in [(&tables.rows, false), (&tables.dead, true)] {
        for Found { reading, topic, value, .. } in table {
            if !seen.insert(*reading) {
                flags.insert(Flag::Twice(*reading));
            }
            if *topic != reading.topic() || *value != reading.value() || is_dead != reading.is_unfit() {
                flags.insert(Flag::Altered(*reading));
            }
        }
        flags.extend(out_of_order(table));
    }
    flags.extend(acknowledged.difference(&seen).copied().map(Flag::Missing));
    flags.extend(seen.difference(acknowledged).copied().map(Flag::Unacknowledged));
    // Only their positions put rows and dead letters into one order.
    let mut both: Vec<&Found> = tables.rows.iter().chain(&tables.dead).collect();
    both.sort_by_key(|found| found.position);
    flags.extend(out_of_order(both));
    flags
}

fn out_of_order<'a>(found: impl IntoIterator<Item = &'a Found>) -> Vec<Flag> {
    let mut last = BTreeMap::new();
    let is_late = |found: &&'a Found| {
        let before = last.insert((found.reading.publisher, found.topic.as_str()), found.reading.sequence);
        before.is_some_and(|before| before > found.reading.sequence)
    };
    found.into_iter().filter(is_late).map(|found| Flag::OutOfOrder(found.reading)).collect()
}

type Doctor<'a> = &'a dyn Fn(&mut Tables);

/// Doctors sound tables in several ways, and requires exactly the right flag for each. Returns the number of ways.
pub fn assert_doctoring_is_flagged(acknowledged: &BTreeSet<Reading>, sound: &Tables) -> usize {
    let first = sound.rows.len() / 3;
    let row = &sound.rows[first];
    let is_same_stream =
        |other: &Found| other.reading.publisher == row.reading.publisher && other.topic == row.topic;
    let second = first + 1 + sound.rows[first + 1..].iter().position(is_same_stream).expect("a later row");
    let letter = sound.dead.first().expect("a dead letter");
    let stranger = written(Reading { publisher: u64::from(u32::MAX), sequence: 0 }, 0);
    let ways: [(Flag, Doctor); 6] = [
        (Flag::Missing(row.reading), &|tables| drop(tables.rows.remove(first))),
        (Flag::Missing(letter.reading), &|tables| drop(tables.dead.remove(0))),
        (Flag::Twice(row.reading), &|tables| tables.rows.insert(first, row.clone())),
        (Flag::OutOfOrder(row.reading), &|tables| tables.rows[first..=second].rotate_left(1)),
        (Flag::Unacknowledged(stranger.reading), &|tables| tables.rows.push(stranger.clone())),
        (Flag::Altered(row.reading), &|tables| tables.rows[first].value.push('0')),
    ];
    for (flag, doctor) in ways {
        let mut tables = sound.clone();
        doctor(&mut tables);
        assert_eq!(judge(acknowledged, &tables), BTreeSet::from([flag]), "a doctored result");
    }
    ways.len()
}

/// A message as a sound flow writes it.
fn written(reading: Reading, position: u128) -> Found {
    Found { reading, topic: reading.topic(), value: reading.value(), position }
}

/// Two publishers that take turns, with two dead letters each.
fn sound_run() -> (BTreeSet<Reading>, Tables) {
    let readings = (0..2_400).map(|count| Reading { publisher: count % 2, sequence: count / 2 });
    let found = readings.clone().zip(1..).map(|(reading, position)| written(reading, position));
    let (dead, rows) = found.partition(|found| found.reading.is_unfit());
    (readings.collect(), Tables { rows, dead })
}

/// The flags of a sound run after a change.
fn flags_after(doctor: impl FnOnce(&mut Tables)) -> Vec<Flag> {
    let (acknowledged, mut tables) = sound_run();
    doctor(&mut tables);
    judge(&acknowledged, &tables).into_iter().collect()
}

const FIRST_ROW: Reading = Reading { publisher: 0, sequence: 0 };
const FIRST_DEAD: Reading = Reading { publisher: 0, sequence: UNFIT_EVERY - 1 };

#[test]
fn sound_run_has_no_flag_however_publishers_and_topics_interleave() {
    assert_eq!(flags_after(|_| {}), []);
    assert_eq!(flags_after(|tables| tables.rows.sort_by_key(|row| (row.topic.clone(), row.reading))), []);
}

#[test]
fn row_that_is_missing_twice_out_of_order_or_never_published_is_flagged() {
    let (acknowledged, tables) = sound_run();
    assert_doctoring_is_flagged(&acknowledged, &tables);
}

#[test]
fn row_twice_does_not_make_up_for_a_missing_one() {
    let flags = flags_after(|tables| tables.rows[1] = tables.rows[0].clone());
    assert_eq!(flags, [Flag::Missing(Reading { publisher: 1, sequence: 0 }), Flag::Twice(FIRST_ROW)]);
}

#[test]
fn missing_end_and_empty_tables_are_flagged() {
    let last = Reading { publisher: 1, sequence: 1_199 };
    assert_eq!(flags_after(|tables| drop(tables.rows.pop())), [Flag::Missing(last)]);
    assert_eq!(flags_after(|tables| *tables = Tables::default()).len(), 2_400);
}

#[test]
fn row_that_is_also_a_dead_letter_is_flagged() {
    let flags = flags_after(|tables| tables.dead.insert(0, tables.rows[0].clone()));
    assert_eq!(flags, [Flag::Twice(FIRST_ROW), Flag::Altered(FIRST_ROW)]);
}

#[test]
fn dead_letter_out_of_order_among_the_rows_is_flagged() {
    assert_eq!(flags_after(|tables| tables.dead[0].position = u128::MAX), [Flag::OutOfOrder(FIRST_DEAD)]);
}

#[test]
fn payloads_are_json_of_one_length() {
    for sequence in [0, UNFIT_EVERY - 1, 2 * UNFIT_EVERY - 1, 1_000_000] {
        let reading = Reading { publisher: 4, sequence };
        let json: serde_json::Value = serde_json::from_str(&reading.payload()).unwrap();
        assert_eq!((reading.payload().len(), json["value"].to_string()), (PAYLOAD_BYTES, reading.value()));
    }
}
