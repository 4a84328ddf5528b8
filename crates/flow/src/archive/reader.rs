//! Reads the messages of a shelf between two times or positions.
//!
//! Owns: the search for the first object, and the rule for messages of QoS 0. Does not: wait for a shelf to grow.
//! Invariants: the search reads only headers, and a number of them that grows with the logarithm of the shelf; an object that cannot
//! be read is never passed over in silence. Limits: `CLOCK_DIFFERENCE_MAX`.

use std::fmt;
use std::ops::Range;

use jiff::Timestamp;

use super::limits::CLOCK_DIFFERENCE_MAX;
use super::{Fault, Header, Shelf};
use crate::message::Message;
use crate::position::Position;

/// One end of a span.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bound {
    /// When a worker received the message.
    Time(Timestamp),
    /// Its position. A message of QoS 0 is within such bounds only if it lies between two messages that are, or behind the last.
    Position(Position),
}

/// Which messages to read. Both ends are included.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Span {
    /// `None` for the oldest.
    pub from: Option<Bound>,
    /// `None` for the newest.
    pub to: Option<Bound>,
}

/// Reads one object after another.
pub struct Reader {
    shelf: Shelf,
    span: Span,
    numbers: Range<u64>,
    /// Messages are passed over until one has this position or a later one.
    start: Option<Position>,
}

impl fmt::Display for Bound {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Bound::Time(time) => time.fmt(formatter),
            Bound::Position(position) => position.fmt(formatter),
        }
    }
}

impl Reader {
    /// Finds the first object. Objects that are added later are not read. `resume` is the last position that the caller has had.
    ///
    /// # Errors
    /// The store's, or the manifest's.
    pub async fn open(mut shelf: Shelf, span: Span, resume: Option<Position>) -> Result<Reader, Fault> {
        let (time, position) = match span.from {
            Some(Bound::Time(time)) => (Some(time), None),
            Some(Bound::Position(position)) => (None, Some(position)),
            None => (None, None),
        };
        let start = position.max(resume.map(Position::successor));
        let end = shelf.last().await?.map_or(0, |last| last + 1);
        let first = match shelf.manifest().await? {
            Some(manifest) => manifest.first,
            None if end == 0 => 0,
            None => {
                return Err(Fault::Lasting(format!("{} has no manifest.json; restore it", shelf.place())));
            }
        };
        let is_early = |header: &Header| Some(header.latest) < time || Some(header.last) < start;
        let numbers = search(&mut shelf, first..end, is_early).await?..end;
        Ok(Reader { shelf, span, numbers, start })
    }

    /// A reader of all messages from this object on. It knows of no object until it is [extended](Reader::extend).
    pub fn at(shelf: Shelf, number: u64) -> Reader {
        Reader { shelf, span: Span::default(), numbers: number..number, start: None }
    }

    /// The shelf has had so many objects by now.
    pub fn extend(&mut self, objects: u64) {
        self.numbers.end = self.numbers.end.max(objects);
    }

    /// Passes over the objects before this one.
    pub fn skip_to(&mut self, number: u64) {
        self.numbers.start = self.numbers.start.max(number);
    }

    /// The numbers of the objects that are still to be read, at most.
    pub fn numbers(&self) -> Range<u64> {
        self.numbers.clone()
    }

    /// The next object's header, and those of its messages that are in the span.
    ///
    /// # Errors
    /// After a fault [of one object](Fault::is_of_one_object) the next call continues behind it. After any other it tries again.
    pub async fn next(&mut self) -> Result<Option<(Header, Vec<Message>)>, Fault> {
        let Some(number) = self.numbers.clone().next() else { return Ok(None) };
        let read = self.shelf.read(number).await;
        let (header, messages) =
            read.inspect_err(|fault| self.numbers.start += u64::from(fault.is_of_one_object()))?;
        Ok(Some(self.pass(header, messages)))
    }

    /// As [`Reader::next`], for a caller that has that object already.
    pub fn pass(&mut self, header: Header, mut messages: Vec<Message>) -> (Header, Vec<Message>) {
        self.numbers.start = header.number + 1;
        if let Some(start) = self.start {
            let first = messages.iter().position(|message| message.position >= Some(start));
            messages.drain(..first.unwrap_or(messages.len()));
            self.start.take_if(|_| first.is_some());
        }
        if let Some(Bound::Time(from)) = self.span.from {
            messages.retain(|message| message.received >= from);
        }
        let is_last = match self.span.to {
            Some(Bound::Time(to)) => {
                messages.retain(|message| message.received <= to);
                to.checked_add(CLOCK_DIFFERENCE_MAX).is_ok_and(|end| header.earliest > end)
            }
            Some(Bound::Position(to)) => {
                let beyond = messages.iter().position(|message| message.position > Some(to));
                messages.truncate(beyond.unwrap_or(messages.len()));
                header.last > to
            }
            None => false,
        };
        if is_last {
            self.numbers.end = self.numbers.start;
        }
        (header, messages)
    }
}

/// The number behind the last object that is early. Objects that cannot be read are early only if a later one is.
pub async fn search(
    shelf: &mut Shelf,
    mut numbers: Range<u64>,
    is_early: impl Fn(&Header) -> bool,
) -> Result<u64, Fault> {
    while !numbers.is_empty() {
        let middle = numbers.start.midpoint(numbers.end);
        let mut found = None;
        for number in middle..numbers.end {
            match shelf.header(number).await {
                Ok(header) => {
                    found = Some(header);
                    break;
                }
                Err(fault) if fault.is_of_one_object() => {}
                Err(fault) => return Err(fault),
            }
        }
        match found.filter(&is_early) {
            Some(early) => numbers.start = early.number + 1,
            None => numbers.end = middle,
        }
    }
    Ok(numbers.start)
}
