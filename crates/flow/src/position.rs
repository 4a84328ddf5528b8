//! Where a message stands in the log, and in which history.
//!
//! Owns: positions, their text and their order. Does not: store them; see `database`.
//! Invariants: within one session and history, positions only grow; text order is message order.

use std::fmt;
use std::str::FromStr;

/// A message's place in its partition's log. The index alone is not unique: an entry holds many messages.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct Position {
    /// Index of the entry. It never exceeds `i64::MAX`, so a `bigint` holds it.
    pub index: u64,
    /// Offset of the message in the entry.
    pub offset: u32,
}

/// A run of the log that nobody has cut. A restored cluster begins a new one, and gives old indices to other messages.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct History(pub u64);

/// A text that is not a position or a history.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("expected {digits} hexadecimal digits")]
pub struct NotHexadecimal {
    digits: usize,
}

impl Position {
    /// Before every message.
    pub const START: Position = Position { index: 0, offset: 0 };

    /// The first position that a later message can have.
    pub fn successor(self) -> Position {
        match self.offset.checked_add(1) {
            Some(offset) => Position { offset, ..self },
            None => Position { index: self.index.saturating_add(1), offset: 0 },
        }
    }

    /// Behind every message of an entry.
    pub fn end_of(index: u64) -> Position {
        Position { index, offset: u32::MAX }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:016x}{:08x}", self.index, self.offset)
    }
}

impl FromStr for Position {
    type Err = NotHexadecimal;

    fn from_str(text: &str) -> Result<Position, NotHexadecimal> {
        let wrong = NotHexadecimal { digits: 24 };
        let number = hexadecimal(text, wrong.digits).ok_or(wrong.clone())?;
        let index = i64::try_from(number >> 32).map_err(|_| wrong.clone())?.unsigned_abs();
        Ok(Position { index, offset: u32::try_from(number & u128::from(u32::MAX)).map_err(|_| wrong)? })
    }
}

impl fmt::Display for History {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:016x}", self.0)
    }
}

impl FromStr for History {
    type Err = NotHexadecimal;

    fn from_str(text: &str) -> Result<History, NotHexadecimal> {
        let number = hexadecimal(text, 16).and_then(|number| u64::try_from(number).ok());
        number.map(History).ok_or(NotHexadecimal { digits: 16 })
    }
}

/// `from_str_radix` alone would take a sign.
fn hexadecimal(text: &str, digits: usize) -> Option<u128> {
    let is_sound = text.len() == digits && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    u128::from_str_radix(text, 16).ok().filter(|_| is_sound)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_reads_back_and_sorts_as_the_positions_do() {
        let positions = [(0, 0), (9, 255), (9, 256), (10, 0), (u64::MAX >> 1, u32::MAX)]
            .map(|(index, offset)| Position { index, offset });
        let texts = positions.map(|position| position.to_string());
        assert_eq!(texts[2], "000000000000000900000100");
        assert!(positions.is_sorted() && texts.is_sorted());
        assert_eq!(texts.map(|text| text.parse::<Position>().unwrap()), positions);
        assert_eq!(History(0xab).to_string().parse(), Ok(History(0xab)));
    }

    #[test]
    fn other_texts_are_refused() {
        for text in
            ["", "9", "+00000000000000900000100", "800000000000000000000000", "00000000000000090000010é"]
        {
            assert!(text.parse::<Position>().is_err(), "{text}");
        }
        assert!("000000000000000900000100".parse::<History>().is_err());
    }
}
