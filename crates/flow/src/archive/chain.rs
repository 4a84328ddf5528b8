//! Adds objects to the end of a shelf.
//!
//! Owns: what is known of the last object, and the race for the next. Does not: gather messages, or wait between attempts.
//! Invariants: when `append` returns, each of its messages is in exactly one object, whoever else writes and however often it failed.

use std::sync::Arc;

use tokio::task::spawn_blocking;

use super::object::{self, Header};
use super::{Fault, Shelf};
use crate::message::Message;
use crate::position::Position;

/// The end of a shelf, as one writer knows it.
pub struct Chain {
    shelf: Shelf,
    head: Option<Header>,
    /// No message up to this position is offered any more.
    acknowledged: Position,
}

/// An object that this writer has added.
#[derive(Clone, Debug)]
pub struct Appended {
    /// Its header.
    pub header: Header,
    /// Its messages.
    pub messages: Arc<Vec<Message>>,
}

impl Chain {
    /// Finds the end of a shelf, or begins one. `acknowledged` is the last position that the flow's session no longer has.
    ///
    /// # Errors
    /// The store's; or the shelf cannot be continued.
    pub async fn open(mut shelf: Shelf, partition: u32, acknowledged: Position) -> Result<Chain, Fault> {
        let stored = shelf.begin(partition, acknowledged).await?.partition;
        if stored != partition {
            return Err(Fault::Lasting(format!(
                "the positions in {} count in partition {stored}, but the flow's session is in partition {partition}; \
                 give the flow a new name",
                shelf.place()
            )));
        }
        let head = match shelf.last().await? {
            Some(number) => Some(shelf.header(number).await?),
            None => None,
        };
        Ok(Chain { shelf, head, acknowledged })
    }

    /// The last object.
    pub fn head(&self) -> Option<&Header> {
        self.head.as_ref()
    }

    /// No message up to this position will be added.
    pub fn position(&self) -> Position {
        self.head.as_ref().map_or(self.acknowledged, |head| head.last.max(self.acknowledged))
    }

    /// Stores the messages that the shelf lacks. Returns their object; `None` if it had them all.
    ///
    /// # Errors
    /// The store's. Offer the same messages again: the object may exist nevertheless, and is then recognised.
    pub async fn append(&mut self, offered: &[Message]) -> Result<Option<Appended>, Fault> {
        loop {
            let (before, after) = (self.head.clone(), self.position());
            let fresh = Message::fresh(offered.iter(), after).into_iter().map(|(_, message)| message.clone());
            let messages = Arc::new(fresh.collect::<Vec<_>>());
            if messages.is_empty() {
                return Ok(None);
            }
            // It takes long enough for a connection to miss its keep-alive.
            let shared = messages.clone();
            let encoded = spawn_blocking(move || object::encode(before.as_ref(), after, &shared)).await;
            let (header, bytes) = encoded.map_err(|error| Fault::Passing(error.to_string()))?;
            let stored = if self.shelf.create(self.head.as_ref(), bytes).await? {
                header.clone()
            } else {
                self.shelf.header(header.number).await.map_err(|fault| match fault {
                    // S3 also refuses a write while another one is under way.
                    Fault::Missing { .. } => {
                        Fault::Passing("another process is writing the archive".to_owned())
                    }
                    other => other,
                })?
            };
            if *self.head.insert(stored) == header {
                return Ok(Some(Appended { header, messages }));
            }
        }
    }
}
