//! The mapping from a message to a row.
//!
//! Owns: conditions, required fields, and the value of each column. Does not: read a definition (see [`crate::definition`]),
//! know a column's length or precision, or use a clock or any input and output.
//! Invariants: a value is read as the mapping says or not at all; nothing is guessed. A row has one value for each column, null or of
//! the table's kind. A reason never quotes the message.
//! Limits: see [`limits`].

pub(crate) mod column;
pub(crate) mod condition;
pub(crate) mod encoding;
pub(crate) mod input;
pub(crate) mod json;
pub mod limits;
pub(crate) mod number;
pub(crate) mod source;
#[cfg(test)]
mod tests;
pub(crate) mod time;
pub(crate) mod unfit;

use crate::map::column::Column;
use crate::map::condition::Condition;
use crate::map::encoding::Encoding;
use crate::map::json::{Pointer, Tree};
use crate::map::source::View;
use crate::map::unfit::Cause;
pub use crate::map::unfit::Unfit;
use crate::message::Message;
use crate::value::{Kind, Row};

/// Which messages become rows, and how.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Mapping {
    conditions: Vec<Condition>,
    required: Vec<Pointer>,
    columns: Vec<Column>,
    encoding: Encoding,
    /// The pointers of all three.
    tree: Tree,
}

impl Mapping {
    pub(crate) fn new(
        conditions: Vec<Condition>,
        required: Vec<Pointer>,
        columns: Vec<Column>,
        encoding: Encoding,
    ) -> Mapping {
        let sources = conditions.iter().map(|condition| &condition.source);
        let sources = sources.chain(columns.iter().map(|column| &column.source));
        let tree = Tree::of(sources.filter_map(|source| source.pointer()).chain(&required));
        Mapping { conditions, required, columns, encoding, tree }
    }

    /// The columns in the order of a row, each with the kind that the definition names or suggests.
    pub fn columns(&self) -> impl Iterator<Item = (&str, Kind)> {
        self.columns.iter().map(|column| (column.name.as_str(), column.kind))
    }

    /// The column that holds the time at which the flow received a message.
    pub fn received_column(&self) -> Option<&str> {
        self.columns
            .iter()
            .find(|column| column.source == source::Source::Received)
            .map(|column| column.name.as_str())
    }

    /// Checks the kinds that a table has, before any message.
    ///
    /// # Errors
    /// The first column that cannot take its source or its default. That is a fault of the table or the definition, and no reason for
    /// dead letters.
    ///
    /// # Panics
    /// If there is not one kind for each column.
    pub fn check(&self, kinds: &[Kind]) -> Result<(), Unfit> {
        self.with_kinds(kinds).try_for_each(|(column, kind)| {
            let checked = column.check_source(kind).and_then(|()| column.fallback(kind));
            checked.map(drop).map_err(|cause| column.unfit(cause))
        })
    }

    /// The row of a message, for a table with these kinds. `None` if a condition leaves the message out.
    ///
    /// # Errors
    /// The first condition, required field or column that cannot be read from the message.
    ///
    /// # Panics
    /// If there is not one kind for each column.
    pub fn row(&self, message: &Message, kinds: &[Kind]) -> Result<Option<Row>, Unfit> {
        let text = self.encoding.decode(&message.payload);
        let view = View::new(message, text.as_deref(), &self.tree);
        if !self.takes(&view)? {
            return Ok(None);
        }
        for pointer in &self.required {
            require(&view, pointer).map_err(|cause| cause.at(format!("required field {pointer}")))?;
        }
        let mut row = Row::with_capacity(kinds.len());
        for (column, kind) in self.with_kinds(kinds) {
            row.push(column.value(&view, kind).map_err(|cause| column.unfit(cause))?);
        }
        Ok(Some(row))
    }

    /// A condition that fails settles it, even if another cannot be tested. So their order does not matter.
    fn takes(&self, view: &View<'_>) -> Result<bool, Unfit> {
        let mut untested = None;
        for condition in &self.conditions {
            match condition.holds(view) {
                Ok(true) => {}
                Ok(false) => return Ok(false),
                Err(cause) => untested = untested.or(Some((cause, &condition.source))),
            }
        }
        untested.map_or(Ok(true), |(cause, source)| Err(cause.at(format!("condition on {source}"))))
    }

    fn with_kinds(&self, kinds: &[Kind]) -> impl Iterator<Item = (&Column, Kind)> {
        assert_eq!(kinds.len(), self.columns.len(), "a table has one kind for each column of its mapping");
        self.columns.iter().zip(kinds.iter().copied())
    }
}

fn require(view: &View<'_>, pointer: &Pointer) -> Result<(), Cause> {
    let missing =
        || Cause::new("it is missing or null", "correct the publisher, or take it out of `require`");
    view.find(pointer)?.map(drop).ok_or_else(|| view.emptiness().unwrap_or_else(missing))
}
